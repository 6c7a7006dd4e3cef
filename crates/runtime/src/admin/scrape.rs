//! Serves `/metrics` on the HTTP port and on the Prometheus provider's port.

use crate::Server;
use crate::admin::metrics::MetricsSnapshot;
use crate::admin::prometheus::{CONTENT_TYPE, MetricNamingVersion, page};
use crate::admin::query::query;
use crate::net::listen::BoundPort;
use crate::resources::descriptors;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use zooid_config::MetricsProvider;
use zooid_http::axum::Router;
use zooid_http::axum::extract::{RawQuery, State};
use zooid_http::axum::http::StatusCode;
use zooid_http::axum::http::header::CONTENT_TYPE as TYPE;
use zooid_http::axum::response::{IntoResponse, Response};
use zooid_http::axum::routing::get;
use zooid_http::{AcceptedProtocols, HttpServer, Options};

/// The idle connection timeout, which matches Jetty's.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the `/metrics` route.
pub fn router(server: Arc<Server>) -> Router {
    let methods = get(scrape).post(scrape);
    Router::new().route("/metrics", methods).with_state(server)
}

async fn scrape(State(server): State<Arc<Server>>, RawQuery(asked): RawQuery) -> Response {
    respond(server, asked, false).await
}

/// Answers a request with the query `asked`. Only an administrator gets the names that need a login.
pub async fn respond(
    server: Arc<Server>,
    asked: Option<String>,
    is_administrator: bool,
) -> Response {
    // Some metrics are read from files.
    let made = tokio::task::spawn_blocking(move || {
        let mut at = MetricsSnapshot::now(&server, server.clock.now());
        at.is_for_administrator = is_administrator;
        page(
            &at,
            MetricNamingVersion::of(&at),
            &names(&asked.unwrap_or_default()),
        )
    });
    match made.await {
        Ok(page) => ([(TYPE, CONTENT_TYPE)], page).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Returns the values of the repeated `name[]` parameter.
fn names(asked: &str) -> Vec<String> {
    let pairs = asked.split('&');
    let names = pairs.filter_map(|pair| query(pair.as_bytes(), "name[]"));
    names.collect()
}

/// Serves the Prometheus provider's ports, if configured. A failure to bind one is not fatal.
pub async fn serve(server: &Arc<Server>) -> Option<HttpServer> {
    let config = &server.config().metrics;
    if config.provider != MetricsProvider::Prometheus {
        return None;
    }
    let http = HttpServer::start()
        .inspect_err(|error| tracing::error!(%error, "cannot serve Prometheus metrics"))
        .ok()?;
    let (host, mut is_serving) = (&config.http_host, false);
    for (port, speaks) in ports(server) {
        match listen(&http, server, port, speaks).await {
            Ok(()) => {
                tracing::info!(host, port, "metrics for Prometheus are at /metrics");
                is_serving = true;
            }
            Err(error) => {
                tracing::error!(host, port, %error, "cannot serve Prometheus metrics: choose another port with metricsProvider.httpPort or httpsPort");
            }
        }
    }
    is_serving.then_some(http)
}

fn ports(server: &Server) -> Vec<(i32, AcceptedProtocols)> {
    use AcceptedProtocols::{Both, Plain, Tls};
    let http = server.config().metrics.http_port;
    let https = server
        .config()
        .metrics
        .https
        .clone()
        .map(|(port, _)| port.into());
    match https.zip(server.security.metrics.clone()) {
        None if http == -1 => {
            tracing::error!(
                "cannot serve Prometheus metrics: set metricsProvider.httpPort, or httpsPort with metricsProvider.ssl.keyStore.location"
            );
            Vec::new()
        }
        None => vec![(http, Plain)],
        Some((https, tls)) if http == -1 => vec![(https, Tls(tls))],
        Some((https, tls)) if http == https => vec![(https, Both(tls))],
        Some((https, tls)) => vec![(http, Plain), (https, Tls(tls))],
    }
}

async fn listen(
    http: &HttpServer,
    server: &Arc<Server>,
    port: i32,
    speaks: AcceptedProtocols,
) -> io::Result<()> {
    let port = u16::try_from(port);
    let port = port.map_err(|_| io::Error::other("the port must be between 0 and 65535"))?;
    let sockets = BoundPort::new(Some(&server.config().metrics.http_host), port)
        .await?
        .into_sockets();
    let options = Options {
        speaks,
        idle: IDLE_TIMEOUT,
        connections: descriptors::for_http(),
        names: Vec::new(),
    };
    http.serve(sockets, router(server.clone()), options)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_from_the_query() {
        let asked = "name%5B%5D=a&x=y&name[]=b%2Fc%&name[]=%C3%A9&none";
        assert_eq!(names(asked), ["a", "b/c%", "é"]);
        assert!(names("").is_empty());
    }
}
