//! Compares the load on the running Java members with the limits that only Zooid has.

use zooid_config::{Config, ConfigSources, examine};
use zooid_health::{Finding, Level, ServerImplementation, ServerReport, Survey};
use zooid_node::required_watch_bytes;
use zooid_tree::Tree;

/// The memory of a watch on a path of 112 bytes. Java does not report the paths' lengths.
const WATCH_BYTES: u64 = 200;

/// Watches that need less fit wherever a JVM does.
const NOTABLE_WATCH_BYTES: u64 = 16 << 20;

/// Returns a risk for each limit that the clients may exceed.
///
/// Java reports only totals, so this assumes the worst case: one connection has all watches of its
/// member, and all clients move to one member during the migration.
pub(super) fn compare(ensemble: &Survey, sources: Option<&ConfigSources>) -> Vec<Finding> {
    let servers = || ensemble.serving().map(|(_, server)| server);
    let java = || servers().filter(|it| it.kind == ServerImplementation::Java);
    if java().next().is_none() {
        return Vec::new();
    }
    let largest = |name| java().filter_map(|it| number(it, name)).max();
    let Some(busiest) = largest("watch_count") else {
        return vec![Finding::new(
            Level::Note,
            "limits",
            "the clients' watches and replies were not compared with Zooid's limits, because no Java member answers mntr",
            "add mntr to 4lw.commands.whitelist (docs/reference/limits.md)",
        )];
    };
    let watches = servers().filter_map(|it| number(it, "watch_count"));
    let watches = watches.fold(0, u64::saturating_add);
    let [all, own] = [watches, busiest].map(|count| count.saturating_mul(WATCH_BYTES));
    let watch_bytes = required_watch_bytes(all, own, all);
    // Java reports -1 until its first reply.
    let reply = largest("max_client_response_size").unwrap_or(0);
    let connections = java().map(|it| it.connections).max().unwrap_or(0);

    let config = sources.cloned().and_then(|mut sources| {
        sources.is_afar = true;
        let examined = examine(sources);
        examined.config.filter(|_| examined.problems.is_empty())
    });
    let unknown = |why: &str, advice| {
        let text =
            format!("the clients' load was not fully compared with Zooid's limits, because {why}");
        Finding::new(Level::Note, "limits", text, advice)
    };
    let mut findings = Vec::new();
    if config.is_none() {
        findings.push(unknown(
            "the configuration is missing or invalid",
            "pass a valid zoo.cfg with --config",
        ));
    }
    for name in [
        "approximate_data_size",
        "watch_count",
        "max_client_response_size",
    ] {
        if java().any(|it| it.metric(name).is_none()) {
            let why = format!("a Java member does not report {name}");
            findings.push(unknown(
                &why,
                "allow mntr on every member, or check docs/reference/limits.md",
            ));
        }
    }
    let config = config.unwrap_or_else(Config::default_standalone);
    let limits = &config.settings.client_limits;
    let tls = config.clients_tls.as_ref();
    let handshakes = tls.and_then(|it| it.handshake_limit).map_or(0, u64::from);
    let max_reply = config.settings.multi_read_max_bytes as u64;
    let tree = tree_bytes(ensemble).unwrap_or(0);
    let max_tree = config.max_tree_bytes.unwrap_or(0);
    let table = [
        ("maxTreeBytes", tree, max_tree),
        ("watches.bytes", watch_bytes, limits.watch_bytes),
        ("watches.session", busiest, limits.session_watches),
        ("watches.address", watches, limits.address_watches),
        ("waitingBytes.address", reply, limits.address_bytes),
        ("waitingBytes.all", reply, limits.all_bytes),
        ("multiRead.maxResponseBytes", reply, max_reply),
        (
            "netty.server.outstandingHandshake.limit",
            connections,
            handshakes,
        ),
    ];
    let load = format!(
        "{tree} bytes of nodes, {watches} watches, replies of up to {reply} bytes, and up to {connections} connections per member"
    );
    let risks = table.into_iter().filter_map(|(setting, required, configured)| {
        // Only a member that already runs Zooid knows the defaults that depend on its memory.
        let series = format!("client_limit{{setting=\"{setting}\"}}");
        let limits = servers().filter_map(|it| number(it, &series)).chain([configured]);
        let limit = limits.filter(|&it| it > 0).min().filter(|&it| required > it)?;
        Some(Finding::new(
            Level::Risk,
            "limits",
            format!("the clients may exceed {setting} ({limit}), which Java does not enforce: they have {load}"),
            format!("set {setting} to at least {required} (docs/reference/limits.md)"),
        ))
    });
    findings.extend(risks);
    if findings.is_empty() {
        let text = format!(
            "the configured limits suffice for {load}; Java does not report queued output or identities"
        );
        findings.push(Finding::new(Level::Ok, "limits", text, ""));
    }
    if watch_bytes >= NOTABLE_WATCH_BYTES && limits.watch_bytes == u64::MAX {
        let mib = watch_bytes >> 20;
        findings.push(Finding::new(
            Level::Note,
            "limits",
            format!("{watches} watches need up to about {mib} MiB of watches.bytes, which by default is the memory that the tree leaves"),
            format!("give each member {mib} MiB of memory more than the tree needs (docs/reference/limits.md)"),
        ));
    }
    findings
}

pub(super) fn number(server: &ServerReport, name: &str) -> Option<u64> {
    u64::try_from(server.metric(name)?).ok()
}

/// The memory that the tree takes in Zooid, as a member reports it, or else estimated from Java's totals.
pub(super) fn tree_bytes(ensemble: &Survey) -> Option<u64> {
    let servers = || ensemble.serving().map(|(_, server)| server);
    let reported = servers().filter_map(|server| number(server, "tree_memory_bytes"));
    let estimated = servers().filter_map(|server| {
        let mean = number(server, "approximate_data_size")?.checked_div(server.nodes)?;
        let mean = u32::try_from(mean).ok()? as usize;
        Some(server.nodes.saturating_mul(Tree::leaf_bytes(0, mean)))
    });
    reported.max().or(estimated.max())
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_health::testing::{at, ensemble, set_metric};

    fn findings(sample: &Survey, text: &str, level: Level) -> Vec<String> {
        let sources = ConfigSources {
            text: Some(format!("dataDir=/data\nclientPort=2181\n{text}").into_bytes()),
            ..ConfigSources::default()
        };
        at(&compare(sample, Some(&sources)), level)
    }

    #[test]
    fn an_unknown_load_or_limit_is_not_ok() {
        let mut sample = ensemble();
        for (name, value) in [
            ("approximate_data_size", "1"),
            ("watch_count", "1"),
            ("max_client_response_size", "-1"),
        ] {
            for id in 1..=4 {
                assert_eq!(findings(&sample, "", Level::Ok), [""; 0], "{id} {name}");
                assert!(!findings(&sample, "", Level::Note).is_empty());
                set_metric(&mut sample, id, name, value);
            }
        }
        assert_eq!(findings(&sample, "", Level::Ok).len(), 1);
        assert_eq!(findings(&sample, "tickTime=few", Level::Ok), [""; 0]);
        assert_eq!(at(&compare(&sample, None), Level::Ok), [""; 0]);
    }

    #[test]
    fn the_load_on_java_is_compared_with_each_limit() {
        let mut sample = ensemble();
        assert!(findings(&sample, "", Level::Note)[0].contains("not compared"));
        set_metric(&mut sample, 1, "approximate_data_size", "5000000");
        set_metric(&mut sample, 1, "watch_count", "400000");
        set_metric(&mut sample, 2, "watch_count", "100000");
        set_metric(&mut sample, 2, "max_client_response_size", "3000000");
        assert_eq!(findings(&sample, "", Level::Risk), [""; 0]);
        assert!(
            findings(&sample, "", Level::Note)
                .concat()
                .contains("500000 watches need up to about 178 MiB")
        );
        for (setting, low, enough) in [
            ("maxTreeBytes", 2_000_000, 20_000_000),
            ("watches.bytes", 100_000_000, 200_000_000),
            ("watches.session", 399_999, 400_000),
            ("watches.address", 499_999, 500_000),
            ("waitingBytes.address", 2_000_000, 3_000_000),
            ("multiRead.maxResponseBytes", 2_000_000, 3_000_000),
        ] {
            let risks = |value| findings(&sample, &format!("{setting}={value}"), Level::Risk);
            assert!(risks(low)[0].contains(&format!("{setting} ({low})")));
            assert_eq!(risks(enough), [""; 0]);
        }
        set_metric(
            &mut sample,
            3,
            "client_limit{setting=\"watches.bytes\"}",
            "7",
        );
        assert!(findings(&sample, "", Level::Risk)[0].contains("watches.bytes (7)"));
    }
}
