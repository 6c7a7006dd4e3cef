//! Evaluates an inspection: what blocks a migration, and what puts it at risk.

use std::collections::BTreeSet;

use zooid_health::{
    Finding, Level, MemberSample, ServerImplementation, Survey, refused_words, rolling_checks,
};
use zooid_node::auth::{SUPER, Scheme};
use zooid_node::capacity::memory_for_tree;
use zooid_proto::reserved::CLOSED;

use super::health::unknown_address;
use super::inspection::Inspection;
use super::limits::{number, tree_bytes};
use super::settings::Severity;
use super::{Target, releases};

/// Returns the risks and blockers that waiting does not resolve, most severe first.
///
/// Health blockers are left out: they pass on their own or with the next step, and
/// [`follow`](super::follow()) waits for them.
pub fn obstacles(inspection: &Inspection, to: Target) -> Vec<Finding> {
    let transient = rolling_checks(&inspection.ensemble, None);
    let mut findings = assess(inspection, to);
    findings.retain(|finding| match finding.level {
        Level::Blocker => !transient.contains(finding),
        level => level == Level::Risk,
    });
    findings
}

/// Returns all findings for a migration, most severe first.
pub fn assess(inspection: &Inspection, to: Target) -> Vec<Finding> {
    let ensemble = &inspection.ensemble;
    let mut findings = rolling_checks(ensemble, None);
    quorum(ensemble, &mut findings);
    for (member, server) in ensemble.serving() {
        match &server.kind {
            ServerImplementation::Java => findings.extend(releases::assess(member, server, to)),
            ServerImplementation::Unknown => findings.push(Finding::new(
                Level::Blocker,
                member.name(),
                "cannot determine whether it runs Java or Zooid",
                "check that its client port answers srvr",
            )),
            ServerImplementation::Zooid(_) => findings.push(Finding::new(
                Level::Ok,
                member.name(),
                format!("{server}, as Java {}", server.version),
                "",
            )),
        }
    }
    if to == Target::Zooid {
        settings(inspection, &mut findings);
        schemes(inspection, &mut findings);
        findings.extend(closed_node(inspection));
        findings.extend(super::access::to_zooid(ensemble, inspection.has_policy));
        memory(ensemble, &mut findings);
    } else {
        findings.extend(super::access::to_java(ensemble));
        findings.extend(inspection.links.clone());
        findings.push(Finding::new(
            Level::Note,
            "features",
            "Java has no change stream or continuous backup: they stop with the last Zooid member, as do links from this ensemble",
            "if you use them, switch over or retire those links, and schedule `zooid backup`",
        ));
        findings.push(Finding::new(
            Level::Note,
            "Java",
            "a Java server takes seconds to start, so each step takes longer. 3.9.4 and later do not have \
             the known synchronisation bugs",
            "start the release that ran before, or 3.9.4 or newer",
        ));
    }
    clients(ensemble, &mut findings);
    findings.extend(refused_words(ensemble));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    findings
}

fn quorum(ensemble: &Survey, findings: &mut Vec<Finding>) {
    findings.extend(ensemble.unknown().iter().map(|id| unknown_address(*id)));
    if ensemble.is_standalone() {
        return findings.push(Finding::new(
            Level::Risk,
            "ensemble",
            "a single server: its clients wait while it is replaced",
            "do it when they can wait. Sessions survive if the server is back within their timeouts",
        ));
    }
    if ensemble.membership().is_none() {
        findings.push(Finding::new(
            Level::Risk,
            "members",
            "cannot read the list of members (/zookeeper/config), so only those in the command are checked",
            "list all members in the command",
        ));
    }
    let critical: Vec<String> = ensemble
        .members()
        .filter(|member| !ensemble.is_observer(member) && !ensemble.has_quorum_without(&[member]))
        .map(MemberSample::name)
        .collect();
    if critical.is_empty() && ensemble.evaluate().survives_one_loss {
        findings.push(Finding::new(
            Level::Ok,
            "quorum",
            "any single member can be stopped without losing it",
            "",
        ));
    } else if !critical.is_empty() {
        findings.push(Finding::new(
            Level::Risk,
            "quorum",
            format!(
                "the quorum is lost without {}: writes are unavailable while that member is replaced",
                critical.join(", or without ")
            ),
            "add a voter first, or do it when clients can wait",
        ));
    }
}

fn settings(inspection: &Inspection, findings: &mut Vec<Finding>) {
    for setting in inspection.settings.iter().flatten() {
        let (level, advice) = match setting.severity {
            Severity::Refused => (
                Level::Blocker,
                "Zooid cannot apply this setting. Correct or remove it, or keep Java",
            ),
            Severity::Danger => (
                Level::Risk,
                "decide whether you can do without this setting",
            ),
            Severity::Note => (Level::Note, ""),
        };
        findings.push(Finding::new(
            level,
            "settings",
            setting.text.clone(),
            advice,
        ));
    }
    if inspection.settings.is_none() {
        findings.push(Finding::new(
            Level::Risk,
            "settings",
            "no configuration file was given, so it is unknown which settings Zooid gets and whether it accepts them",
            "add --config with a member's zoo.cfg, or run `zooid check-config zoo.cfg` on each host",
        ));
    } else if inspection.settings.as_ref().is_some_and(Vec::is_empty) {
        findings.push(Finding::new(
            Level::Ok,
            "settings",
            "Zooid supports the configuration file",
            "",
        ));
    }
}

/// A smaller tree fits wherever a JVM does.
const NOTABLE_TREE_BYTES: u64 = 32 << 20;

/// Java does not report its host's memory, so only members that run Zooid can be checked.
fn memory(ensemble: &Survey, findings: &mut Vec<Finding>) {
    let Some(tree_bytes) = tree_bytes(ensemble) else {
        return;
    };
    let size = format!("the tree takes about {} MiB in Zooid", tree_bytes >> 20);
    let advice = format!(
        "give each member at least {} MiB of memory, and leave maxTreeBytes unset (docs/guides/capacity.md)",
        memory_for_tree(tree_bytes) >> 20
    );
    for (member, server) in ensemble.serving() {
        if number(server, "tree_memory_limit_bytes").is_some_and(|limit| tree_bytes >= limit) {
            let text = format!(
                "{size}, more than its maxTreeBytes: under a Zooid leader, writes that add data can fail"
            );
            findings.push(Finding::new(Level::Risk, member.name(), text, &advice));
        }
    }
    if tree_bytes >= NOTABLE_TREE_BYTES {
        let text = format!("{size}, which refuses to add data beyond maxTreeBytes");
        findings.push(Finding::new(Level::Note, "memory", text, advice));
    }
}

/// On Java the node has no meaning and any client can have created it. Zooid would start to obey it.
fn closed_node(inspection: &Inspection) -> Option<Finding> {
    if inspection
        .ensemble
        .serving()
        .all(|(_, server)| server.kind.is_zooid())
    {
        return None;
    }
    match inspection.has_closed_node.as_ref()? {
        Ok(false) => None,
        Ok(true) => Some(Finding::new(
            Level::Blocker,
            "data",
            format!("{CLOSED} exists: Zooid rejects writes to the subtrees that this node lists"),
            format!("find out who created it, then delete it: zooid cli deleteall {CLOSED}"),
        )),
        Err(reason) => Some(Finding::new(
            Level::Risk,
            "data",
            format!("cannot check whether {CLOSED} exists: {reason}"),
            "pass credentials with --auth: Zooid rejects writes to the subtrees that this node lists",
        )),
    }
}

/// Whether Zooid supports an ACL scheme: it is built in, or has an authentication provider.
fn is_supported(scheme: &str) -> bool {
    let providers = Scheme::ALL.map(|(name, _)| name);
    ["world", "auth", SUPER].contains(&scheme) || providers.contains(&scheme)
}

fn schemes(inspection: &Inspection, findings: &mut Vec<Finding>) {
    let Some(acls) = &inspection.acls else {
        return findings.push(Finding::new(
            Level::Note,
            "ACLs",
            "were not read, so schemes that Zooid does not support may be in use",
            "",
        ));
    };
    for (scheme, nodes) in &acls.schemes {
        let (level, text, advice) = match scheme.as_str() {
            known if is_supported(known) => (Level::Ok, "", ""),
            _ => (
                Level::Blocker,
                ", which needs an authentication provider of your own: Zooid cannot load Java classes",
                "change these ACLs first, or keep Java",
            ),
        };
        let text = format!("scheme {scheme} on {nodes} nodes{text}");
        findings.push(Finding::new(level, "ACLs", text, advice));
    }
    let mut gaps = Vec::new();
    if acls.unreadable > 0 {
        gaps.push(format!("{} cannot be read", acls.unreadable));
    }
    if acls.skipped > 0 {
        gaps.push(format!("at least {} were skipped", acls.skipped));
    }
    gaps.extend(acls.error.clone());
    if !gaps.is_empty() {
        findings.push(Finding::new(
            Level::Note,
            "ACLs",
            format!(
                "{} nodes were read; {}",
                acls.nodes - acls.unreadable,
                gaps.join("; ")
            ),
            "use --auth scheme:id to read protected nodes, and --max-nodes N to read more",
        ));
    }
    if acls.ttl_nodes > 0 {
        findings.push(Finding::new(
            Level::Note,
            "data",
            "there are nodes with a time to live, so each server needs extendedTypesEnabled",
            "if it is set with -D in JVMFLAGS, set it for Zooid as well. Zooid reads JVMFLAGS and java.env",
        ));
    }
}

/// A session with a shorter timeout may expire while its server restarts.
const SHORT_SESSION_MS: u64 = 4000;

fn clients(ensemble: &Survey, findings: &mut Vec<Finding>) {
    let replies = ensemble.serving().filter_map(|(_, one)| one.clients.get());
    let (mut sessions, mut shortest, mut operations) = (0, None::<u64>, BTreeSet::new());
    for clients in replies {
        sessions += clients.sessions;
        shortest = shortest.into_iter().chain(clients.shortest_ms).min();
        operations.extend(clients.operations.iter().cloned());
    }
    let Some(shortest) = shortest else { return };
    let operations: Vec<String> = operations.into_iter().collect();
    let text = format!(
        "{sessions} sessions, the shortest timeout {shortest} ms; last operations {}",
        operations.join(" ")
    );
    if shortest < SHORT_SESSION_MS {
        findings.push(Finding::new(
            Level::Risk,
            "clients",
            format!("{text}. A session this short may expire while its client looks for a server"),
            "list all members in the clients' connect strings",
        ));
    } else {
        findings.push(Finding::new(Level::Ok, "clients", text, ""));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::{AclScanReport, SettingIssue};
    use zooid_health::testing::{at, change, one_blocker, set_metric, stop};
    use zooid_health::{Clients, FourLetterReply, Version, worst};

    fn healthy() -> Inspection {
        Inspection {
            ensemble: zooid_health::testing::ensemble(),
            acls: Some(AclScanReport::default()),
            has_closed_node: None,
            settings: Some(Vec::new()),
            has_policy: false,
            links: Vec::new(),
        }
    }

    fn findings(inspection: &Inspection) -> Vec<Finding> {
        assess(inspection, Target::Zooid)
    }

    #[test]
    fn a_healthy_ensemble_has_no_findings() {
        let all = findings(&healthy());
        assert_eq!(worst(&all), Level::Ok, "{all:?}");
    }

    #[test]
    fn a_member_that_is_down_is_a_blocker() {
        let mut inspection = healthy();
        let may_stop =
            |it: &Inspection| at(&findings(it), Level::Ok).concat().contains("any single");
        assert!(may_stop(&inspection));
        stop(&mut inspection.ensemble, 1);
        one_blocker(&findings(&inspection), &["server.1"]);
        one_blocker(&assess(&inspection, Target::Java), &["server.1"]);
        set_metric(&mut inspection.ensemble, 3, "synced_followers", "1");
        assert!(!may_stop(&inspection));
        let mut inspection = healthy();
        inspection.ensemble.unknown = vec![5];
        one_blocker(&findings(&inspection), &["server.5", "not known"]);
    }

    #[test]
    fn the_closed_node_blocks_while_java_serves() {
        let mut inspection = healthy();
        inspection.has_closed_node = Some(Err("connection lost".to_owned()));
        assert_eq!(worst(&findings(&inspection)), Level::Risk);
        inspection.has_closed_node = Some(Ok(false));
        assert_eq!(worst(&findings(&inspection)), Level::Ok);
        inspection.has_closed_node = Some(Ok(true));
        one_blocker(&findings(&inspection), &["/zooid/closed exists"]);
        for id in 1..=4 {
            change(&mut inspection.ensemble, id, |server| {
                server.kind = ServerImplementation::Zooid("1".to_owned())
            });
        }
        assert_eq!(closed_node(&inspection), None);
    }

    #[test]
    fn settings_have_the_severity_that_startup_gives_them() {
        let mut inspection = healthy();
        inspection.settings = Some(
            [Severity::Refused, Severity::Danger, Severity::Note]
                .map(|severity| SettingIssue {
                    severity,
                    text: format!("zoo.cfg:1: {severity:?}"),
                })
                .into(),
        );
        let all = findings(&inspection);
        one_blocker(&all, &["zoo.cfg:1: Refused"]);
        assert_eq!(at(&all, Level::Risk), ["settings: zoo.cfg:1: Danger"]);
        assert_eq!(at(&all, Level::Note), ["settings: zoo.cfg:1: Note"]);
        // Zooid's limits do not matter for a rollback.
        assert!(worst(&assess(&inspection, Target::Java)) < Level::Risk);
        let mut inspection = healthy();
        inspection.settings = None;
        assert_eq!(at(&findings(&inspection), Level::Risk).len(), 1);
    }

    #[test]
    fn unsupported_schemes_are_blockers() {
        let mut inspection = healthy();
        let acls = inspection.acls.as_mut().unwrap();
        for scheme in ["world", "digest", "ip", "key", "sasl", "x509", "vendor"] {
            acls.schemes.insert(scheme.to_owned(), 3);
        }
        (acls.nodes, acls.unreadable, acls.skipped) = (10, 2, 5);
        let all = findings(&inspection);
        one_blocker(&all, &["vendor", "3 nodes"]);
        assert_eq!(
            at(&all, Level::Note),
            ["ACLs: 8 nodes were read; 2 cannot be read; at least 5 were skipped"]
        );
        inspection.acls = None;
        assert_eq!(at(&findings(&inspection), Level::Note).len(), 1);
    }

    #[test]
    fn releases_are_rated_by_their_known_bugs() {
        let worst_of = |version, to| {
            let mut inspection = healthy();
            change(&mut inspection.ensemble, 2, |server| {
                server.version = version
            });
            worst(&assess(&inspection, to))
        };
        for (version, expected) in [
            (Version(3, 4, 14), Level::Blocker),
            (Version(3, 5, 10), Level::Risk),
            (Version(3, 8, 4), Level::Risk),
            (Version(3, 8, 6), Level::Note),
            (Version(3, 9, 3), Level::Risk),
            (Version(3, 9, 5), Level::Ok),
            (Version(3, 10, 0), Level::Ok),
            (Version(3, 11, 0), Level::Risk),
        ] {
            assert_eq!(worst_of(version, Target::Zooid), expected, "{version}");
        }
        // That member already runs the target.
        assert_eq!(worst_of(Version(3, 4, 14), Target::Java), Level::Risk);
    }

    #[test]
    fn a_quorum_that_depends_on_one_member_is_a_risk() {
        let mut inspection = healthy();
        zooid_health::testing::omit(&mut inspection.ensemble, 2);
        inspection.ensemble.membership = zooid_config::Membership::parse(
            "server.1=a:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n",
            true,
        )
        .ok();
        set_metric(&mut inspection.ensemble, 3, "synced_followers", "1");
        let risks = at(&findings(&inspection), Level::Risk);
        assert!(
            risks.len() == 1 && risks[0].contains("server.1") && risks[0].contains("server.3"),
            "{risks:?}"
        );
    }

    #[test]
    fn short_sessions_and_missing_commands_are_reported() {
        let mut inspection = healthy();
        let clients = |shortest_ms| Clients {
            connections: Vec::new(),
            sessions: 2,
            shortest_ms: Some(shortest_ms),
            operations: ["ADDW".to_owned()].into(),
        };
        change(&mut inspection.ensemble, 1, |server| {
            server.clients = FourLetterReply::Received(clients(30_000));
        });
        change(&mut inspection.ensemble, 2, |server| {
            server.clients = FourLetterReply::Received(clients(2000));
        });
        let risks = at(&findings(&inspection), Level::Risk);
        assert!(
            risks.len() == 1 && risks[0].contains("4 sessions") && risks[0].contains("2000 ms"),
            "{risks:?}"
        );
        let mut inspection = healthy();
        change(&mut inspection.ensemble, 4, |server| {
            server.clients = FourLetterReply::NotAllowed
        });
        let notes = at(&findings(&inspection), Level::Note);
        assert!(
            notes.len() == 1
                && notes[0].contains("does not answer cons: its clients were not checked"),
            "{notes:?}"
        );
    }

    #[test]
    fn a_large_tree_is_compared_with_the_memory() {
        let mut inspection = healthy();
        change(&mut inspection.ensemble, 3, |it| it.nodes = 1_000_000);
        set_metric(
            &mut inspection.ensemble,
            3,
            "approximate_data_size",
            "140000000",
        );
        let notes = at(&findings(&inspection), Level::Note);
        assert!(notes[0].contains("about 236 MiB"), "{notes:?}");
        for (limit, risks) in [("300000000", 0), ("200000000", 1)] {
            set_metric(
                &mut inspection.ensemble,
                1,
                "tree_memory_limit_bytes",
                limit,
            );
            assert_eq!(obstacles(&inspection, Target::Zooid).len(), risks);
        }
    }
}
