//! Builds the `mntr` response.

use crate::Server;
use crate::admin::context::CommandContext;
use crate::admin::metrics::{MetricsSnapshot, add_all};
use crate::admin::prometheus;
use crate::admin::value::Fields;
use zooid_config::MetricsProvider;

/// The `mntr` argument that adds the Zooid-specific metrics.
const ZOOID_ARGUMENT: &[u8] = b"zooid";

/// Adds the metrics in the format of the configured provider.
pub fn dump(ask: &CommandContext<'_>, out: &mut Fields) {
    let mut at = MetricsSnapshot::now(ask.server, ask.now);
    match at.server.config().metrics.provider {
        MetricsProvider::Prometheus => prometheus::lines(&at, out),
        MetricsProvider::Default => {
            at.is_recent = false;
            add_all(&at, out);
        }
        MetricsProvider::Null => {}
    }
    if ask.argument.trim_ascii() == ZOOID_ARGUMENT {
        prometheus::zooid_lines(&at, out);
    }
}

/// Returns the metrics of `mntr zooid` that name the busiest clients, subtrees and paths.
pub(super) fn traffic(server: &Server) -> Fields {
    let mut all = Fields::default();
    prometheus::zooid_lines(&MetricsSnapshot::now(server, server.clock.now()), &mut all);
    let mut busiest = Fields::default();
    for (name, value) in all.iter().filter(|(name, _)| name.starts_with("hot_")) {
        busiest.add(name.to_owned(), value.clone());
    }
    busiest
}
