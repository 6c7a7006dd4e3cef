//! Builds this server's report on itself: for its own surveys, for `srvr zooid`, and for an administrator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use zooid_config::AdminHttps;
use zooid_health::{
    AccessReport, FullReport, IsolationReport, MemberFacts, MemberSample, Observation,
    PasswordReport, ProbeFailure, ReportRequest, SelfReport, ServerImplementation, ServerReport,
    Version,
};
use zooid_node::PasswordSetting;
use zooid_proto::path::CONFIG;
use zooid_proto::records::{Acl, perms};
use zooid_store::OsFileSystem;

use crate::Server;
use crate::admin::context::CommandContext;
use crate::admin::metrics::MetricsSnapshot;
use crate::admin::{data_metrics, health_metrics, member, prometheus, responses, sequences, text};
use crate::security::logins::random;
use crate::security::visibility::ReadPermissions;
use crate::state::events;
use std::sync::LazyLock;
use zooid_node::{has_secret_password, write_fences};
use zooid_proto::reserved::CLOSED;

const MAX_FENCED_PATHS: usize = 5;

/// Returns what another member would collect from this one.
pub(super) fn observe(server: &Server, address: String) -> Observation {
    let (shared, own) = (&server.shared, describe(server, false));
    let at = MetricsSnapshot::now(server, server.clock.now());
    let (id, zxid) = (own.id, shared.tree.read().last_processed_zxid());
    // A leader with `leaderServes=no` runs without serving.
    let report = (shared.is_serving() || shared.is_running()).then(|| {
        let kind = ServerImplementation::Zooid(crate::VERSION.to_owned());
        let version = Version::parse(crate::COMPATIBLE_VERSION);
        // Separate statements, so that no two locks are held at once.
        let mut report = ServerReport::new(kind, version, member::mode(server), zxid);
        report.nodes = shared.tree.read().node_count() as u64;
        report.connections = shared.handles.read().len() as u64;
        report.outstanding = Some(shared.outstanding.load(Relaxed) as i64);
        report.mismatches = Some(shared.digest_mismatches.load(Relaxed) as i64);
        (report.server_id, report.role_since_ms) = (id, Some(member::since_ms(server)));
        let sequences = sequences::numbers_left(server).into_iter();
        let lowest = sequences.min_by_key(|(_, left)| *left);
        report.sequence = lowest.map(|(path, left)| (path, left.into()));
        report.health_metrics = health_metrics::by_name(&health_metrics::collect(&at));
        report
    });
    Observation {
        sample: MemberSample {
            address,
            id,
            report: report.ok_or(ProbeFailure::NotServing),
        },
        reported_id: id,
        zxid: Some(zxid),
        data: Some(data_metrics::describe(&at)),
        peer_states: data_metrics::peers(&at),
        membership: own.membership(),
        own: Some(own),
    }
}

/// Returns the response to `srvr zooid`. With `is_serving`, it has the role and the counters.
pub(super) fn srvr(server: &Server, is_serving: bool) -> String {
    response(server, is_serving, &describe(server, false))
}

/// Returns everything that `status`, `top` and `doctor` can use.
pub(crate) fn full(server: &Server, request: &ReportRequest) -> FullReport {
    let mut own = describe(server, true);
    own.chain = server.security.member_chain();
    for (id, chain) in request.chains.iter().filter(|(id, _)| Some(**id) != own.id) {
        let refusal = server.security.judge_member_chain(chain).err();
        own.distrusted.extend(refusal.map(|why| (*id, why)));
    }
    let is_serving = server.shared.is_serving();
    let mut full = FullReport::default();
    full.srvr = response(server, is_serving, &own);
    if is_serving {
        let ask = context(server, b"");
        let mut at = MetricsSnapshot::now(server, ask.now);
        at.is_for_administrator = true;
        let mut metrics = responses::monitor(&ask);
        prometheus::zooid_lines(&at, &mut metrics);
        full.mntr = text::lines(&metrics, "zk_", "\t");
        full.conf = text::conf(&responses::configuration(&ask));
        full.hash = text::hash(&responses::digests(&ask));
    }
    full
}

fn response(server: &Server, is_serving: bool, own: &SelfReport) -> String {
    if !is_serving {
        return text::NOT_SERVING.to_owned() + &health_metrics::idle_lines(server) + &own.line();
    }
    let mut stats = responses::server_stats(&context(server, responses::ZOOID_ARGUMENT));
    stats.add("report", own.line());
    text::srvr(&stats)
}

fn context<'a>(server: &'a Server, argument: &'a [u8]) -> CommandContext<'a> {
    CommandContext {
        server,
        conn: None,
        is_for_administrator: false,
        argument,
        now: server.clock.now(),
    }
}

fn describe(server: &Server, is_administrator: bool) -> SelfReport {
    let (config, seen) = (server.config(), server.member_state());
    let shows_addresses = is_administrator || is_membership_public(server);
    let is_running = server.shared.is_serving() || server.shared.is_running();
    let mut own = SelfReport::default();
    match seen.as_ref().zip(server.member()) {
        Some((seen, member)) => {
            let view = member.view.lock().clone();
            let facts = MemberFacts {
                status: &seen.status,
                view: &view,
                membership: &member::own_membership(server),
                is_running,
                is_read_only: server.shared.is_read_only(),
            };
            own = facts.report(shows_addresses);
        }
        None if server.shared.is_read_only() => own.state = "read-only".to_owned(),
        None if is_running => own.state = member::mode(server).to_owned(),
        None => own.state = "stopping".to_owned(),
    }
    own.hides_traffic = !is_administrator && config.metrics.hottest > 0 && !config.shows_hottest();
    own.has_rejected_certificate = !server.security.rejected_reloads().is_empty();
    let fences = (server.shared.tree.read().get(CLOSED))
        .and_then(|node| node.data().map(write_fences::subtrees));
    let fences = BTreeSet::from_iter(fences.into_iter().flatten().map(|(path, _)| path));
    own.fences = fences.len();
    own.fenced_paths = fences
        .into_iter()
        .take(if is_administrator {
            MAX_FENCED_PATHS
        } else {
            0
        })
        .collect();
    own.history_start_ms = server.snapshots.history.time_ms();
    own.access = Some(access(server, is_administrator));
    let needs_others = !server.shared.is_running() && server.shared.storage.awaits_all_voters();
    own.is_uninitialised = needs_others || is_uninitialised(server);
    let backup = server.backup.as_ref();
    own.backup = backup.map(|it| it.report(&server.shared, server.clock.now(), is_administrator));
    let contacts = (server.member()).map(|it| it.membership.lock().contacts.clone());
    (own.events, own.contacts) = (events::list(server), contacts.unwrap_or_default());
    let shortage = *server.snapshots.shortage.lock();
    own.missing_bytes
        .extend(shortage.map(|(setting, bytes)| (setting.to_owned(), bytes)));
    if seen.is_some() {
        let mut wait = server.member().and_then(|it| it.wait.lock().clone());
        if let Some(wait) = wait.as_mut().filter(|_| !shows_addresses) {
            wait.hide_addresses();
        }
        own.wait = wait.filter(|_| !server.shared.is_running());
        let removed = server
            .member()
            .map(|it| it.membership.lock().removed.clone());
        own.removed = removed.unwrap_or_default();
        own.settings = settings(server, is_administrator);
    }
    let port = u16::try_from(config.admin.port)
        .ok()
        .filter(|port| config.admin.enabled && *port > 0);
    own.http_port = port.filter(|_| config.admin.https != AdminHttps::Only);
    own.https_port = port.filter(|_| config.admin.https != AdminHttps::None);
    own.instance = instance_id().to_owned();
    own
}

/// Returns a random ID of this process, by which a client sees that two ports belong to one server.
pub fn instance_id() -> &'static str {
    static ID: LazyLock<String> =
        LazyLock::new(|| format!("{:032x}", u128::from_be_bytes(random())));
    &ID
}

/// Whether this member is empty, and has created no database. A new one begins with an empty snapshot.
pub(crate) fn is_uninitialised(server: &Server) -> bool {
    server
        .member()
        .is_some_and(|it| it.state.lock().status.current_epoch == 0)
        && (server.dirs.snapshots(&OsFileSystem)).is_ok_and(|all| all.is_empty())
}

fn access(server: &Server, is_administrator: bool) -> AccessReport {
    let (state, summary) = (&server.shared.policy, server.access.read().clone());
    // A program that cannot reload has no summary, and reports a conflict unless its files include the policy.
    let version =
        (summary.as_ref()).map_or_else(|| state.current().version, |it| it.report.version);
    let (known, blocked) = (
        &summary.unwrap_or_default().report,
        server.shared.limits.blocked_subjects(server.clock.now()),
    );
    let hidden = |why: Option<String>| {
        why.map(|why| {
            if is_administrator {
                why
            } else {
                "an administrator's context shows why".to_owned()
            }
        })
    };
    let mut report = AccessReport {
        version,
        has_access_rules: known.has_access_rules,
        fingerprint: known.fingerprint,
        is_closed: state.is_closed(),
        invalid: state.invalid(),
        conflict: hidden(state.conflict()),
        save_error: hidden(known.save_error.clone()),
        users_error: hidden(known.users_error.clone()),
        local_changes: known.local_changes.clone(),
        held_lines: known.held_lines.clone(),
        unset: known.unset.clone(),
        stricter: known.stricter.clone(),
        isolation: Some(isolation(server)),
        passwords: Some(password_report(&server.shared)),
        differs_under_java: [&known.java_lines, &known.java_users, &blocked]
            .iter()
            .any(|it| !it.is_empty()),
        ..AccessReport::default()
    };
    let shown = |name: &String| {
        if is_administrator || !name.starts_with("user ") {
            name.clone()
        } else {
            "users".to_owned()
        }
    };
    report.overridden = known.overridden.iter().map(shown).collect();
    report.overridden.dedup();
    if is_administrator {
        (report.rules, report.blocked) = (known.rules.clone(), blocked);
        (report.java_lines, report.java_users) =
            (known.java_lines.clone(), known.java_users.clone());
    }
    report
}

fn isolation(server: &Server) -> IsolationReport {
    let shared = &server.shared;
    let sessions = shared.sessions.all();
    let secret = sessions.iter().filter(|it| has_secret_password(it.id));
    let acls = shared.subtree_acls();
    let lets_anyone_write = |entry: &Acl<'_>| {
        entry.id.scheme() == "world"
            && entry.perms & (perms::WRITE | perms::CREATE | perms::DELETE) != 0
    };
    IsolationReport {
        subtree_acls: acls.as_ref().map_or(0, |acls| acls.rules().count()),
        protects_root: (acls.as_ref().and_then(|acls| acls.enforced("/")))
            .is_some_and(|rule| !rule.acl.iter().any(lets_anyone_write)),
        wants_secret_passwords: shared.password_state().is_enabled(),
        lacks_secret: shared.is_missing_session_secret(),
        secret_sessions: secret.count(),
        sessions: sessions.len(),
    }
}

fn password_report(shared: &zooid_node::ServerState) -> PasswordReport {
    let state = shared.password_state();
    PasswordReport {
        is_off: state.setting == PasswordSetting::Off,
        issues_only_public: state.issues_only_public(),
        secret_sessions: shared.secret_sessions(),
        reconnected_sessions: shared.reconnected_sessions(),
    }
}

/// Whether any client of the port could read the members' addresses with `getConfig`.
fn is_membership_public(server: &Server) -> bool {
    let (settings, tree) = (server.shared.settings(), server.shared.tree.read());
    let anyone = ReadPermissions::on(&server.shared, &[]);
    settings.enforced_schemes.is_empty()
        && tree
            .get(CONFIG)
            .is_some_and(|node| anyone.may_read(&tree, node))
}

fn settings(server: &Server, is_administrator: bool) -> BTreeMap<String, String> {
    let (settings, Some(ensemble)) = (server.shared.settings(), &server.config().ensemble) else {
        return BTreeMap::new();
    };
    let mut all = vec![
        ("tickTime", settings.tick_time_ms.to_string()),
        ("initLimit", ensemble.init_limit.to_string()),
        ("syncLimit", ensemble.sync_limit.to_string()),
        ("reconfigEnabled", settings.reconfig.to_string()),
    ];
    if is_administrator {
        let mut schemes = settings.enforced_schemes.clone();
        schemes.sort();
        all.extend([
            ("enforce.auth.schemes", format!("[{}]", schemes.join(","))),
            ("skipACL", settings.skip_acl.to_string()),
            ("enforceQuota", settings.enforce_quota.to_string()),
            ("extendedTypesEnabled", settings.extended_types.to_string()),
        ]);
    }
    all.into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_observes_itself_as_others_do() {
        let server = crate::state::testing::server(&[]);
        let own = observe(&server, "zk1:2181".to_owned());
        let parsed = Observation::parse("zk1:2181", &srvr(&server, true));
        let [own, parsed] = [own, parsed].map(|mut one| {
            // Concurrent tests change the free space and the open descriptors.
            let metrics = &mut one.sample.report.as_mut().unwrap().health_metrics.0;
            metrics.retain(|name, _| !name.starts_with("open_") && !name.starts_with("disk_free"));
            one
        });
        assert_eq!(own, parsed);
    }
}
