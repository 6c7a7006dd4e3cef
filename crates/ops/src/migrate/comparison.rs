//! Rates the differences between the settings of the running Java members and those of Zooid.

use std::collections::BTreeSet;

use serde::Serialize;
use zooid_config::{ConfigSources, SettingDifference, SettingImpact, examine};
use zooid_health::{Finding, Level, Survey, Version, merge_findings};
use zooid_probe::Prober;
use zooid_proto::members::Member;

use super::java_server::{self, JavaServer};
use super::limits;

/// The name by which a difference in the `server.N` lines is accepted.
const MEMBERSHIP_KEY: &str = "server";

/// The result of comparing Zooid's configuration with the running Java members.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct SettingsComparison {
    /// The findings, most severe first.
    #[serde(skip)]
    pub findings: Vec<Finding>,
    /// The client addresses of the Java members whose settings could not be read completely.
    pub unread: Vec<String>,
    /// The lines that give Zooid the settings of the Java members.
    pub additions: Vec<ConfigAddition>,
}

/// Lines to append to a file on the hosts of some members.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ConfigAddition {
    /// The members' client addresses.
    pub members: Vec<String>,
    /// `zoo.cfg`, or the `java.env` in the same directory.
    pub file: &'static str,
    /// The lines. One that omits a secret is a comment.
    pub lines: Vec<String>,
}

/// Compares each serving Java member with `sources`. A difference in one of the `accepted` keys is only a note.
pub async fn compare_settings(
    prober: &Prober,
    ensemble: &Survey,
    sources: Option<&ConfigSources>,
    accepted: &[String],
) -> SettingsComparison {
    let mut result = SettingsComparison::default();
    let mut required_max_buffer = 0;
    for (member, report, server) in java_server::read_all(prober, ensemble).await {
        let coverage = coverage(member.name(), &server);
        if coverage.level.is_warning() {
            result.unread.push(member.address.clone());
        }
        result.findings.push(coverage);
        let Ok(JavaServer { settings, .. }) = server else {
            continue;
        };
        required_max_buffer = settings.required_max_buffer().max(required_max_buffer);
        let Version(major, minor, patch) = report.version;
        let id = member.id.filter(|_| !ensemble.is_standalone());
        let mut lines = Vec::new();
        for difference in settings.differences((major, minor, patch), id, sources) {
            let (level, advice) = if accepted.contains(&difference.key) {
                (Level::Note, String::new())
            } else {
                lines.extend(difference.line.clone());
                rate(&difference, sources.is_some())
            };
            result
                .findings
                .push(Finding::new(level, member.name(), difference.text, advice));
        }
        result.add_lines(&member.address, lines);
    }
    result
        .findings
        .extend(small_buffers(ensemble, required_max_buffer));
    result.findings.extend(limits::compare(ensemble, sources));
    let unaccepted = sources.filter(|_| !accepted.iter().any(|key| key == MEMBERSHIP_KEY));
    result
        .findings
        .extend(unaccepted.and_then(|sources| changed_membership(ensemble, sources)));
    result.findings = merge_findings(result.findings);
    result
}

impl SettingsComparison {
    /// Members that need the same lines in a file share one entry.
    fn add_lines(&mut self, member: &str, mut lines: Vec<(&'static str, String)>) {
        lines.sort_by_key(|(file, _)| *file);
        for group in lines.chunk_by(|one, other| one.0 == other.0) {
            let (file, lines) = (
                group[0].0,
                Vec::from_iter(group.iter().map(|(_, line)| line.clone())),
            );
            let mut known = self.additions.iter_mut();
            match known.find(|one| one.file == file && one.lines == lines) {
                Some(addition) => addition.members.push(member.to_owned()),
                None => self.additions.push(ConfigAddition {
                    members: vec![member.to_owned()],
                    file,
                    lines,
                }),
            }
        }
    }
}

/// Returns a blocker if Zooid would start with other members than the running ensemble has.
fn changed_membership(ensemble: &Survey, sources: &ConfigSources) -> Option<Finding> {
    let running = &ensemble.membership()?.members;
    let mut sources = sources.clone();
    sources.is_afar = true;
    // An invalid configuration is a blocker of its own.
    let configured = examine(sources)
        .config?
        .membership
        .unwrap_or_default()
        .members;
    // Each member may name its own host by a wildcard, and have its client port outside its line.
    let is_same = |old: &Member, new: &Member| {
        let ports = |member: &Member| {
            BTreeSet::from_iter(
                member
                    .addresses
                    .iter()
                    .map(|it| (it.quorum_port, it.election_port)),
            )
        };
        let clients = old.plaintext_client().zip(new.plaintext_client());
        old.role == new.role
            && ports(old) == ports(new)
            && clients.is_none_or(|(old, new)| old.port == new.port)
    };
    let mut ids: BTreeSet<i64> = running.keys().chain(configured.keys()).copied().collect();
    ids.retain(|id| {
        running
            .get(id)
            .zip(configured.get(id))
            .is_none_or(|(old, new)| !is_same(old, new))
    });
    let names = Vec::from_iter(ids.iter().map(|id| format!("server.{id}")));
    (!names.is_empty()).then(|| Finding::new(
        Level::Blocker,
        "membership",
        format!("the configuration differs from the running ensemble in {}: Zooid could serve apart from the other members", names.join(", ")),
        format!("use the server.N lines of the running servers, or pass --accept-setting {MEMBERSHIP_KEY}"),
    ))
}

/// Reports whether all settings of a member were read.
fn coverage(member: String, server: &Result<JavaServer, String>) -> Finding {
    let (level, text, advice) = match server {
        Ok(JavaServer {
            source, gap: None, ..
        }) => (
            Level::Ok,
            format!("read the running settings from {source}"),
            "",
        ),
        Ok(JavaServer {
            source,
            gap: Some(gap),
            ..
        }) => (
            Level::Risk,
            format!("the running settings that were read from {source} may be incomplete: {gap}"),
            "compare the configuration that the server started with against `zooid check-config`",
        ),
        Err(reason) => (
            Level::Risk,
            format!(
                "cannot read the running settings, so Zooid may lack -D options such as jute.maxbuffer or those \
                 for authentication: its AdminServer does not answer over HTTP, and {reason}"
            ),
            "pass the AdminServer's port with --admin-port, or run `zooid migrate plan` on the member's host \
             as the server's user",
        ),
    };
    Finding::new(level, member, text, advice)
}

/// Without a configuration, it is unknown which options Zooid gets, so no difference is certain.
fn rate(difference: &SettingDifference, has_config: bool) -> (Level, String) {
    let level = match difference.impact {
        SettingImpact::Minor => return (Level::Note, String::new()),
        SettingImpact::Critical if has_config => Level::Blocker,
        _ => Level::Risk,
    };
    let remedy = match &difference.line {
        Some((file, _)) => format!("add the line below to {file}"),
        None => "remove the setting".to_owned(),
    };
    (
        level,
        format!(
            "{remedy}, or pass --accept-setting {}",
            difference.key.escape_debug()
        ),
    )
}

/// Returns a blocker for each Zooid member that cannot replicate the largest write that a Java member accepts.
pub async fn check_max_buffer(prober: &Prober, ensemble: &Survey) -> Vec<Finding> {
    if !ensemble.serving().any(|(_, one)| one.kind.is_zooid()) {
        return Vec::new();
    }
    let servers = java_server::read_all(prober, ensemble).await.into_iter();
    let required =
        servers.filter_map(|(.., server)| Some(server.ok()?.settings.required_max_buffer()));
    small_buffers(ensemble, required.max().unwrap_or(0))
}

fn small_buffers(ensemble: &Survey, required: i64) -> Vec<Finding> {
    let small = ensemble.serving().filter_map(|(member, report)| {
        let limit = report.metric("max_buffer_bytes").filter(|limit| *limit < required)?;
        Some(Finding::new(
            Level::Blocker,
            member.name(),
            format!("has jute.maxbuffer={limit}, less than a Java member: after a large write it cannot follow the leader"),
            format!("restart it with -Djute.maxbuffer={required}, and with the other options that `zooid migrate plan` prints on its host"),
        ))
    });
    small.collect()
}
