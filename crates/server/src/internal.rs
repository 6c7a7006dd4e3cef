//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use zooid_config::{ActiveValues, Config};
use zooid_runtime::StartError;
use zooid_runtime::net::filtered_socket::Filters;

/// Like [`serve`](crate::serve), for a server that can reload and has the process to itself.
/// `config` was loaded together with `values`.
pub async fn serve(
    config: Config,
    values: ActiveValues,
    stop: impl Future<Output = ()>,
) -> Result<(), StartError> {
    let application = |server: std::sync::Arc<_>| {
        zooid_runtime::internal::enable_reload(&server, values);
        zooid_runtime::internal::monitor_memory(&server);
        async move { crate::admin::http::start(&server).await }
    };
    zooid_runtime::startup::run::serve(config, Filters::default(), stop, application).await
}
