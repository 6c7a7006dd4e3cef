//! Finds the member whose change stream reaches furthest back.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_model::id::parse_id;

use crate::stream::{SourceEndpoints, Stream, StreamOptions, StreamUpdate};

/// A member loads a snapshot before it answers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

impl SourceEndpoints {
    /// Sorts the members by the start of their history. Those that do not answer come last.
    ///
    /// # Errors
    /// Those of [`Stream::new`].
    pub async fn by_oldest_change(&self) -> anyhow::Result<SourceEndpoints> {
        let mut tasks = JoinSet::new();
        for (index, server) in self.servers.iter().enumerate() {
            let member = SourceEndpoints {
                servers: vec![server.clone()],
                ..self.clone()
            };
            let options = StreamOptions {
                from: "oldest".to_owned(),
                prefixes: Vec::new(),
                data: "none".to_owned(),
                before: false,
                patience: Duration::ZERO,
            };
            let mut stream = Stream::new(&member, options)?;
            tasks.spawn(async move {
                let start = match timeout(ANSWER_TIMEOUT, stream.next()).await {
                    Ok(Ok(StreamUpdate::Events(events))) => {
                        events.first().and_then(|it| parse_id(it.id.as_deref()?))
                    }
                    _ => None,
                };
                (start.unwrap_or(i64::MAX), index)
            });
        }
        let mut starts = tasks.join_all().await;
        starts.sort_unstable();
        let servers = starts
            .iter()
            .map(|(_, index)| self.servers[*index].clone())
            .collect();
        Ok(SourceEndpoints {
            servers,
            ..self.clone()
        })
    }
}
