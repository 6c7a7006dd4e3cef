//! Runs the runtime with the HTTP application.

use zooid_config::{ActiveValues, Config};
#[doc(hidden)]
pub use zooid_runtime::StartError;
use zooid_runtime::net::filtered_socket::Filters;

use crate::admin::http;

/// Serves until `stop` completes or the log cannot be written. On return, all acknowledged writes
/// are on disk, and sessions resume on the next start.
pub async fn serve(config: Config, stop: impl Future<Output = ()>) -> Result<(), StartError> {
    serve_with(config, Filters::default(), stop).await
}

/// Like [`serve`], with filters between the sockets and the protocol.
pub async fn serve_with(
    config: Config,
    filters: Filters,
    stop: impl Future<Output = ()>,
) -> Result<(), StartError> {
    let application = |server| async move { http::start(&server).await };
    zooid_runtime::startup::run::serve(config, filters, stop, application).await
}

/// Like [`serve`], for a server that can reload and has the process to itself.
/// `config` was loaded together with `values`.
pub async fn serve_process(
    config: Config,
    values: ActiveValues,
    stop: impl Future<Output = ()>,
) -> Result<(), StartError> {
    let application = |server: std::sync::Arc<_>| {
        zooid_runtime::enable_reload(&server, values);
        zooid_runtime::monitor_memory(&server);
        async move { crate::admin::http::start(&server).await }
    };
    zooid_runtime::startup::run::serve(config, Filters::default(), stop, application).await
}
