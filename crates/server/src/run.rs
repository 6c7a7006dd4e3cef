//! Runs the runtime with the HTTP application.

use zooid_config::Config;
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
