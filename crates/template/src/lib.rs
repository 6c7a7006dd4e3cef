//! Renders Jinja templates from nodes, and reports when those nodes change.
//!
//! A missing or unreadable value is an error unless the template gives a default.

mod convert;
mod engine;
mod functions;
mod nodes;
mod operators;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::anyhow;
use minijinja::ErrorKind;
use tokio::task::spawn_blocking;
use zooid_client::Client;

use nodes::{Caches, RenderPass};

/// Renders a template, and keeps the nodes that it read cached and watched.
#[derive(Debug, Default)]
pub struct Renderer {
    caches: Caches,
    /// The node visits of each pass so far.
    #[cfg(test)]
    visits: Vec<usize>,
}

/// The output of a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenderOutput {
    /// The text.
    pub text: String,
    /// One message for each node that was left out of a list.
    pub warnings: BTreeSet<String>,
}

impl Renderer {
    /// Renders `source`. `name` identifies the template in errors.
    ///
    /// The nodes that a template needs are known only when it runs. It therefore runs until a pass has loaded nothing
    /// new: twice, unless nodes change in between.
    ///
    /// # Errors
    /// The template is invalid, or it uses a value that is missing or unreadable.
    pub async fn render(
        &mut self,
        client: &Client,
        name: &str,
        source: &str,
    ) -> anyhow::Result<RenderOutput> {
        loop {
            // Changes up to here are visible to this pass, so only later ones need to wake `changed`.
            self.caches.discard_changes();
            let shared = Arc::new(Mutex::new(RenderPass::new(
                client,
                std::mem::take(&mut self.caches),
            )));
            let (template, pass) = ((name.to_owned(), source.to_owned()), shared.clone());
            let text = spawn_blocking(move || {
                let mut environment = engine::environment()?;
                functions::register(&mut environment, &pass);
                engine::render(&environment, &template.0, &template.1)
            });
            let text = text.await?;
            let mut pass = nodes::lock(&shared);
            self.caches = pass.take_caches();
            #[cfg(test)]
            self.visits.push(pass.visits);
            if let Some(error) = pass.failure.take() {
                return Err(error.context(name.to_owned()));
            }
            if pass.has_loaded {
                continue;
            }
            return match text {
                Ok(text) => Ok(RenderOutput {
                    text,
                    warnings: std::mem::take(&mut pass.warnings),
                }),
                Err(error)
                    if error.kind() == ErrorKind::UndefinedError && !pass.missing.is_empty() =>
                {
                    let missing: Vec<&str> = pass.missing.iter().map(String::as_str).collect();
                    Err(anyhow!("{error}; not found: {}", missing.join(", ")))
                }
                Err(error) => Err(anyhow!("{error}")),
            };
        }
    }

    /// Waits until a node that the last rendering read has changed.
    pub async fn changed(&mut self) {
        self.caches.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use zooid_client::{CreateMode, Op, acl};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn rendering_takes_two_passes_that_visit_each_node_once() {
        let server = zooid_test::Server::start().await;
        let (client, acl) = (server.client().await, acl::open());
        for count in [10, 200] {
            let root = format!("/{count}");
            let mut nodes = vec![(root.clone(), String::new())];
            nodes.extend((0..count).map(|n| (format!("{root}/{n}"), (n + 1).to_string())));
            let create = nodes.iter().map(|(path, data)| {
                Op::create(path, data.as_bytes(), &acl, CreateMode::Persistent)
            });
            client.multi(&Vec::from_iter(create)).await.unwrap();
            for (source, visits) in [
                // Each node names the next one, so no pass can know the paths in advance.
                (
                    "{% set at = namespace(n=0) %}{% for _ in range(N) %}{% set at.n = get('/N/' ~ at.n) %}{% endfor %}{{ at.n }}",
                    count,
                ),
                // The listing is repeated inside the loop.
                (
                    "{% for n in children('/N') if get('/N/' ~ n)|int == children('/N')|length %}N{% endfor %}",
                    2 * count,
                ),
            ] {
                let (mut renderer, source) =
                    (Renderer::default(), source.replace('N', &count.to_string()));
                let rendered = renderer.render(&client, "t", &source).await.unwrap();
                assert_eq!(rendered.text, count.to_string());
                assert_eq!(renderer.visits, [visits; 2], "{source}");
            }
        }
    }
}
