//! Checks the resources of one server.

use crate::finding::{Finding, Level};
use crate::reports::report::ServerReport;
use crate::survey::Survey;

/// A backlog of this size indicates a slow disk, a slow follower or too few CPUs.
const MAX_OUTSTANDING_REQUESTS: i64 = 1000;
const MAX_DESCRIPTOR_PERCENT: i64 = 85;
/// Fewer inodes are named as the cause of a low disk.
const FEW_INODES: i64 = 64;
const MAX_CLIENT_LIMIT_PERCENT: i64 = 80;

/// What is wrong with a server, and the remedy.
pub(crate) type Problem = (String, &'static str);

/// A check of one server.
pub(crate) type Check = fn(&ServerReport) -> Vec<Problem>;

/// The checks that are part of the verdict.
pub(crate) const CHECKS: [Check; 7] = [
    backlog,
    descriptors,
    disk_space,
    memory,
    sequences,
    certificates,
    linearizable_reads,
];

/// Runs `check` on every serving member and returns the problems as warnings.
pub(crate) fn run(survey: &Survey, check: Check) -> impl Iterator<Item = Finding> {
    survey.serving().flat_map(move |(member, report)| {
        let problems = check(report).into_iter();
        problems.map(|(text, advice)| Finding::new(Level::Risk, member.name(), text, advice))
    })
}

fn backlog(report: &ServerReport) -> Vec<Problem> {
    let count = report.metric("outstanding_requests").or(report.outstanding);
    let count = count.filter(|count| *count >= MAX_OUTSTANDING_REQUESTS);
    Vec::from_iter(count.map(|count| {
        (
            format!("has {count} outstanding requests"),
            "run zooid top to find the slow stage and the busiest clients",
        )
    }))
}

fn linearizable_reads(report: &ServerReport) -> Vec<Problem> {
    let is_inactive = report.metric("linearizable_reads_active") == Some(0);
    Vec::from_iter(is_inactive.then(|| {
        (
            "may answer reads with stale data despite linearizableReads, because the leader runs without fastFailover".to_owned(),
            "run zooid transfer-leader, or set fastFailover=true on the leader and restart it",
        )
    }))
}

pub(crate) fn descriptors(report: &ServerReport) -> Vec<Problem> {
    let connections = report.connections as i64;
    if let Some(limit) = report.metric("client_connections_limit")
        && connections.saturating_mul(100) >= limit.saturating_mul(MAX_DESCRIPTOR_PERCENT)
    {
        // The count includes reserved connections, such as the one that asked for it.
        let used = connections.min(limit);
        return vec![(
            format!(
                "has {used} of {limit} client connections open; at the limit it refuses clients"
            ),
            "block a client that leaks connections with zooid limit, or raise maxCnxns and LimitNOFILE (ulimit -n)",
        )];
    }
    let open = report.metric("open_file_descriptor_count");
    let usage = open.zip(report.metric("max_file_descriptor_count"));
    let usage = usage
        .filter(|(open, max)| *max > 0 && open.saturating_mul(100) / max >= MAX_DESCRIPTOR_PERCENT);
    Vec::from_iter(usage.map(|(open, max)| {
        (
            format!("has {open} of {max} file descriptors open; at the limit it refuses clients"),
            "raise LimitNOFILE or ulimit -n, then restart the server",
        )
    }))
}

/// Returns the values of a gauge with a `dir` label, by the setting that names the directory.
pub(crate) fn per_directory(
    report: &ServerReport,
    gauge: &str,
) -> impl Iterator<Item = (&'static str, i64)> {
    let directories = [("data", "dataDir"), ("log", "dataLogDir")].into_iter();
    directories.filter_map(move |(label, setting)| {
        Some((
            setting,
            report.metric(&format!("{gauge}{{dir=\"{label}\"}}"))?,
        ))
    })
}

/// Whether a capacity gauge is above 0. Apache ZooKeeper has none.
pub(crate) fn is_set(report: &ServerReport, gauge: &str, resource: &str) -> bool {
    report.metric(&format!("{gauge}{{resource=\"{resource}\"}}")) > Some(0)
}

pub(crate) fn disk_space(report: &ServerReport) -> Vec<Problem> {
    const ADVICE: &str = "free disk space, enlarge the volume or delete nodes; \
                          the server's log says if a purge is prevented (docs/guides/capacity.md)";
    let alarm = is_set(report, "capacity_alarm", "disk").then(|| {
        "disk alarm: writes other than deletes, sessions and locks fail with QuotaExceeded"
            .to_owned()
    });
    let directories = || per_directory(report, "disk_free_bytes");
    let least = directories().map(|(_, free)| free).min();
    let is_low = report.metric("capacity_level{resource=\"disk\"}") > Some(0);
    // Two directories on one volume are measured at different moments.
    let bytes = directories().filter(|(_, free)| Some(free.saturating_sub(1_000_000)) <= least);
    let inodes = per_directory(report, "disk_free_inodes").filter(|(_, free)| *free < FEW_INODES);
    let inodes = Vec::from_iter(inodes);
    let (low, unit, advice) = match inodes.is_empty() {
        true => (
            Vec::from_iter(bytes.map(|(setting, free)| (setting, free / 1_000_000))),
            "MB",
            ADVICE,
        ),
        false => (
            inodes,
            "inodes",
            "remove other files from the volume; du --inodes finds them",
        ),
    };
    let settings = Vec::from_iter(low.iter().map(|it| it.0)).join(" and ");
    let low = low
        .first()
        .filter(|_| is_low)
        .map(|(_, free)| format!("has {free} {unit} free on the disk of {settings}"));
    let is_full = report.metric("capacity_level{resource=\"disk\"}") > Some(1);
    let full = is_full.then(|| {
        "its disk is full, so stopping another member can raise the disk alarm".to_owned()
    });
    Vec::from_iter(
        alarm
            .or(full)
            .into_iter()
            .chain(low)
            .map(|text| (text, advice)),
    )
}

/// Returns the share of `maxTreeBytes` that the tree uses, in percent, and that limit.
pub(crate) fn tree_usage(report: &ServerReport) -> Option<(i64, i64)> {
    let limit = report.metric("tree_memory_limit_bytes")?;
    let used = report.metric("tree_memory_bytes")?;
    Some((used.saturating_mul(100).checked_div(limit)?, limit))
}

/// Whether the server refuses writes for lack of memory or disk space.
pub fn has_capacity_alarm(report: &ServerReport) -> bool {
    ["memory", "disk"]
        .iter()
        .any(|it| is_set(report, "capacity_alarm", it))
}

pub(crate) fn memory(report: &ServerReport) -> Vec<Problem> {
    const ADVICE: &str = "find the data with zooid top or zooid du, then delete nodes or add memory; if only one member is full, you can stop it (docs/guides/capacity.md)";
    let alarm = is_set(report, "capacity_alarm", "memory")
        .then(|| "memory alarm: writes that add data fail with QuotaExceeded".to_owned());
    let usage = tree_usage(report).filter(|_| is_set(report, "capacity_level", "memory"));
    let low = usage.map(|(percent, limit)| {
        format!(
            "the tree uses {percent}% of maxTreeBytes ({} MB){}",
            limit / 1_000_000,
            memory_uses(report)
        )
    });
    let tree = alarm.into_iter().chain(low).map(|text| (text, ADVICE));
    tree.chain(client_limits(report)).collect()
}

/// Names what takes the memory, largest first, as the end of a sentence.
fn memory_uses(report: &ServerReport) -> String {
    let metrics = &report.health_metrics;
    let uses = metrics
        .series("memory_used_bytes")
        .filter_map(|(name, mut labels)| {
            let megabytes = metrics.number(name)? / 1_000_000;
            (megabytes > 0).then_some((megabytes, labels.remove("use")?))
        });
    let mut uses = Vec::from_iter(uses);
    uses.sort_by(|a, b| b.cmp(a));
    let uses = Vec::from_iter(
        uses.iter()
            .map(|(megabytes, name)| format!("{name} {megabytes} MB")),
    );
    match uses.is_empty() {
        true => String::new(),
        false => format!("; memory in use: {}", uses.join(", ")),
    }
}

/// Checks the limits that Apache ZooKeeper lacks. The server lists them, so a new one needs no check.
fn client_limits(report: &ServerReport) -> Vec<Problem> {
    const ADVICE: &str = "find the client with zooid top, or raise the limit with zooid reload --set (docs/reference/limits.md)";
    let metrics = &report.health_metrics;
    let demands = metrics.series("client_limit_demand");
    let problems = demands.filter_map(|(series, labels)| {
        let setting = labels.get("setting")?;
        let limit = metrics.number(&format!("client_limit{{setting=\"{setting}\"}}"))?;
        let percent = metrics
            .number(series)?
            .saturating_mul(100)
            .checked_div(limit)?;
        let text = format!("clients need {percent}% of {setting} ({limit})");
        (percent >= MAX_CLIENT_LIMIT_PERCENT).then_some((text, ADVICE))
    });
    problems.collect()
}

pub(crate) fn sequences(report: &ServerReport) -> Vec<Problem> {
    Vec::from_iter(report.sequence.as_ref().map(|(path, left)| {
        (
            format!(
                "reports that {path} has {left} sequence numbers left, after which sequential creates below it fail"
            ),
            "delete and recreate that parent while it is unused; the server log has its full path",
        )
    }))
}

/// Returns the days until each of a server's certificates expires, by the peers that it is presented to.
pub(crate) fn certificate_days(report: &ServerReport) -> impl Iterator<Item = (&'static str, i64)> {
    ["clients", "members"].into_iter().filter_map(|peers| {
        // The two metrics providers name the gauge differently.
        let labelled = report.metric(&format!("certificate_days_left{{key=\"{peers}\"}}"));
        let days = labelled.or(report.metric(&format!("{peers}_certificate_days_left")))?;
        Some((peers, days))
    })
}

pub(crate) fn certificates(report: &ServerReport) -> Vec<Problem> {
    let overdue = certificate_days(report).filter(|(peers, _)| {
        report.metric(&format!("certificate_renewal_overdue{{key=\"{peers}\"}}")) == Some(1)
    });
    let problems = overdue.map(|(peers, days)| {
        let text = match days {
            ..0 => format!("its certificate for {peers} has expired"),
            0 => format!("its certificate for {peers} expires within a day"),
            1 => format!("its certificate for {peers} expires in 1 day"),
            _ => format!("its certificate for {peers} expires in {days} days"),
        };
        (
            text,
            "the renewal is overdue: renew the certificate; `zooid tls check zoo.cfg` on that host shows which one",
        )
    });
    problems.collect()
}
