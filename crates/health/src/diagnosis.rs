//! Groups the verdict's findings by topic and adds the checks of a deployment's setup.

use serde::Serialize;
use zooid_proto::address;
use zooid_proto::zxid::counter;

use crate::checks::access::protects_root;
use crate::checks::backup::backup_health;
use crate::checks::resources::{self, Problem};
use crate::checks::{agreement, integrity};
use crate::finding::{Finding, Level, merge, worst};
use crate::quorum::Presence;
use crate::reports::report::ServerReport;
use crate::survey::Survey;
use crate::verdict::{HealthState, Verdict};

/// Every write waits for a log sync.
const MAX_MEAN_SYNC_MS: f64 = 50.0;
/// The first syncs create files and are not representative.
const MIN_SYNC_SAMPLES: i64 = 100;
/// 15/16 of the 32-bit transaction counter of an epoch.
const HIGH_ZXID_COUNTER: u32 = 0xf000_0000;

/// What a client without TLS or credentials can do at a client port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnonymousAccess {
    /// The server rejected it.
    Denied,
    /// It has a session, but the ACL of `/` does not let it write.
    Session,
    /// The ACL of `/` lets it write.
    Write,
    /// The attempt failed for another reason.
    Unknown,
}

/// Inputs that are not part of the members' reports.
#[derive(Debug, Clone, Default)]
pub struct DiagnosisInputs {
    /// The findings about the configuration file, if one was given.
    pub config_file: Option<Vec<Finding>>,
    /// The result for each known plaintext client address.
    pub plaintext: Vec<(String, AnonymousAccess)>,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckOutcome {
    /// Nothing was found.
    Ok,
    /// There are only notes.
    Note,
    /// There is at least one warning.
    Warning,
    /// The data for the check is unavailable.
    Skipped,
}

/// The findings on one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Check {
    /// The topic.
    pub name: &'static str,
    /// The result.
    pub outcome: CheckOutcome,
    /// What was examined, or why the check was skipped.
    pub detail: String,
    /// The findings, the most severe first.
    pub findings: Vec<Finding>,
}

impl Check {
    /// `examined` is `Err` with the reason if there was nothing to examine.
    fn new(name: &'static str, examined: Result<String, &str>, findings: Vec<Finding>) -> Check {
        let outcome = match worst(&findings) {
            level if level.is_warning() => CheckOutcome::Warning,
            _ if examined.is_err() => CheckOutcome::Skipped,
            Level::Ok => CheckOutcome::Ok,
            _ => CheckOutcome::Note,
        };
        Check {
            name,
            outcome,
            detail: examined.unwrap_or_else(str::to_owned),
            findings: merge(findings),
        }
    }

    fn add(&mut self, finding: Finding) {
        self.outcome = match self.outcome {
            _ if finding.level.is_warning() => CheckOutcome::Warning,
            CheckOutcome::Ok => CheckOutcome::Note,
            outcome => outcome,
        };
        let at = self
            .findings
            .partition_point(|one| one.level >= finding.level);
        self.findings.insert(at, finding);
    }
}

/// The results of all checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The verdict's state, lowered to degraded if any other check has a warning.
    pub state: HealthState,
    /// The result in one line.
    pub summary: String,
    /// The checks, in a fixed order.
    pub checks: Vec<Check>,
}

impl Survey {
    /// Runs all checks, and adds the `further` findings to the checks that they name. `verdict` must be the evaluation
    /// of this survey.
    pub fn diagnose(
        &self,
        verdict: &Verdict,
        setup: &DiagnosisInputs,
        further: &[(&str, Finding)],
    ) -> Diagnosis {
        let mut checks = vec![
            configuration(self, setup),
            certificates(self),
            exposure(self, setup),
            memory(self),
            disk_space(self),
            disk_sync(self),
            volumes(self),
            descriptors(self),
            backup(self),
            counters(self),
            data(self),
        ];
        // The first check takes whatever the verdict found that has no topic of its own.
        let has_topic = |finding: &Finding| {
            let mut all = checks.iter().flat_map(|check| &check.findings);
            all.any(|one| (&one.about, &one.text) == (&finding.about, &finding.text))
        };
        let remaining = verdict
            .findings
            .iter()
            .filter(|one| !has_topic(one))
            .cloned();
        let mut quorum = Check::new("quorum", Ok(verdict.quorum.clone()), remaining.collect());
        // The data check may have taken the finding that explains a member's absence.
        let has_absentee = verdict
            .members
            .iter()
            .any(|one| one.presence == Presence::Down);
        if verdict.state == HealthState::Unavailable || has_absentee {
            quorum.outcome = CheckOutcome::Warning;
        }
        checks.insert(0, quorum);
        for (name, finding) in further {
            let at = checks.iter().position(|check| check.name == *name);
            checks[at.unwrap_or(0)].add(finding.clone());
        }

        let count = |outcome| checks.iter().filter(|one| one.outcome == outcome).count();
        let (warnings, skipped) = (count(CheckOutcome::Warning), count(CheckOutcome::Skipped));
        let state = match verdict.state {
            HealthState::Healthy if warnings > 0 => HealthState::Degraded,
            state => state,
        };
        let passed = checks.len() - warnings - skipped;
        let summary = match state {
            HealthState::Unavailable => verdict.summary.clone(),
            _ => format!(
                "{state}: {passed} of {} checks passed, {warnings} with warnings, {skipped} skipped.",
                checks.len()
            ),
        };
        Diagnosis {
            state,
            summary,
            checks,
        }
    }
}

/// Builds a check from a value that each member may report. `describe` gets the reported values, at least one.
fn per_member<T>(
    name: &'static str,
    survey: &Survey,
    read: impl Fn(&ServerReport) -> Option<T>,
    describe: impl FnOnce(Vec<T>) -> String,
    check: resources::Check,
) -> Check {
    Check::new(
        name,
        describe_members(survey, read, describe),
        resources::run(survey, check).collect(),
    )
}

fn describe_members<T>(
    survey: &Survey,
    read: impl Fn(&ServerReport) -> Option<T>,
    describe: impl FnOnce(Vec<T>) -> String,
) -> Result<String, &'static str> {
    let values: Vec<T> = survey.serving().filter_map(|(_, one)| read(one)).collect();
    let (reporting, members) = (values.len(), survey.members.len() + survey.unknown.len());
    match reporting {
        0 => Err("no member reports it"),
        _ if reporting == members => Ok(describe(values)),
        _ => Ok(format!(
            "{} (on {reporting} of {members} members)",
            describe(values)
        )),
    }
}

fn lowest(values: Vec<i64>) -> i64 {
    values.into_iter().min().unwrap_or_default()
}

fn configuration(survey: &Survey, setup: &DiagnosisInputs) -> Check {
    let mut findings = setup.config_file.clone().unwrap_or_default();
    let compared = survey.members.iter().filter(|one| {
        one.own.is_some()
            || one
                .report
                .as_ref()
                .is_ok_and(|one| one.conf.get().is_some())
    });
    findings.extend(agreement::settings(survey, Level::Risk));
    findings.extend(crate::checks::access::findings(survey));
    findings.extend(members_without_fast_failover(survey));
    findings.extend(members_with_small_buffer(survey));
    let examined = match (&setup.config_file, compared.count()) {
        (Some(_), _) => Ok("validated the configuration file".to_owned()),
        (None, count @ 2..) => Ok(format!("compared the settings of {count} members")),
        (None, _) => Err("pass -c zoo.cfg to validate a configuration file"),
    };
    Check::new("configuration", examined, findings)
}

/// Reports the members that have disabled `fastFailover`, unless all have.
fn members_without_fast_failover(survey: &Survey) -> Vec<Finding> {
    let members_with = |value| {
        let serving = survey.serving();
        serving.filter(move |(_, one)| one.metric("fast_failover_enabled") == Some(value))
    };
    if members_with(1).next().is_none() {
        return Vec::new();
    }
    let text =
        "has fastFailover=false, unlike other members; while it leads, no member has fast failover";
    let advice = "use the same value in every zoo.cfg";
    members_with(0)
        .map(|(member, _)| Finding::new(Level::Risk, member.name(), text, advice))
        .collect()
}

/// Reports the members whose `jute.maxbuffer` is below that of another. Apache ZooKeeper does not report it.
fn members_with_small_buffer(survey: &Survey) -> Vec<Finding> {
    let limits = || {
        survey
            .serving()
            .filter_map(|(member, one)| Some((member, one.metric("max_buffer_bytes")?)))
    };
    let highest = limits().map(|(_, limit)| limit).max().unwrap_or_default();
    let small = limits().filter(|(_, limit)| *limit < highest);
    let findings = small.map(|(member, limit)| {
        Finding::new(
            Level::Risk,
            member.name(),
            format!("has jute.maxbuffer={limit}, less than another member: after a large write it cannot follow the leader"),
            format!("restart it with -Djute.maxbuffer={highest}"),
        )
    });
    findings.collect()
}

fn certificates(survey: &Survey) -> Check {
    let days = |report: &ServerReport| {
        resources::certificate_days(report)
            .map(|(_, days)| days)
            .min()
    };
    let describe = |days| format!("{} days until the first expiry", lowest(days));
    let mut check = per_member(
        "certificates",
        survey,
        days,
        describe,
        resources::certificates,
    );
    merge(agreement::certificates(survey))
        .into_iter()
        .for_each(|finding| check.add(finding));
    check
}

fn exposure(survey: &Survey, setup: &DiagnosisInputs) -> Check {
    let findings = setup.plaintext.iter().filter_map(|(address, access)| {
        let host = address::split(address).map_or("", |(host, _)| host);
        let is_loopback = host == "localhost" || address::ip(host).is_some_and(|ip| ip.is_loopback());
        let (level, text) = match access {
            AnonymousAccess::Unknown => return None,
            AnonymousAccess::Denied => (Level::Note, "accepts connections without TLS"),
            // A connection over loopback does not show whether other hosts can reach the port.
            AnonymousAccess::Write if !protects_root(survey) => (
                if is_loopback { Level::Note } else { Level::Risk },
                "lets any client write to / without TLS or credentials",
            ),
            AnonymousAccess::Session | AnonymousAccess::Write => (Level::Note, "opens sessions without TLS or credentials"),
        };
        let advice = "restrict the port with a firewall, or enable TLS and authentication (zooid tls init, docs/reference/security.md)";
        Some(Finding::new(level, address, text, advice))
    });
    let findings: Vec<Finding> = findings.collect();
    let examined = if survey.serving().next().is_none() {
        Err("no member is serving")
    } else if setup.plaintext.is_empty() {
        Ok("connected over TLS; no plaintext client port is known".to_owned())
    } else if findings.is_empty() {
        Err("no plaintext client port responded")
    } else {
        Ok("connected without TLS or credentials".to_owned())
    };
    Check::new("exposure", examined, findings)
}

fn memory(survey: &Survey) -> Check {
    let describe = |usage: Vec<(i64, i64)>| {
        let (percent, _) = usage.into_iter().max().unwrap_or_default();
        format!("the tree uses at most {percent}% of maxTreeBytes")
    };
    per_member(
        "memory",
        survey,
        resources::tree_usage,
        describe,
        resources::memory,
    )
}

fn disk_space(survey: &Survey) -> Check {
    let free = |report: &ServerReport| {
        resources::per_directory(report, "disk_free_bytes")
            .map(|(_, free)| free)
            .min()
    };
    let describe = |free| match lowest(free) {
        bytes @ ..1_000_000_000 => format!("at least {} MB free", bytes / 1_000_000),
        bytes => format!("at least {:.1} GB free", bytes as f64 / 1e9),
    };
    // A member that waits for space may serve no metrics.
    let findings = resources::run(survey, resources::disk_space)
        .chain(crate::checks::integrity::missing_space(survey));
    Check::new(
        "disk space",
        describe_members(survey, free, describe),
        findings.collect(),
    )
}

fn mean_sync_ms(report: &ServerReport) -> Option<f64> {
    let count = report.metric("cnt_fsynctime").filter(|count| *count > 0)?;
    Some(report.metric("sum_fsynctime")? as f64 / count as f64)
}

fn disk_sync(survey: &Survey) -> Check {
    fn slow(report: &ServerReport) -> Vec<Problem> {
        let is_significant = report.metric("cnt_fsynctime") >= Some(MIN_SYNC_SAMPLES);
        let mean = mean_sync_ms(report).filter(|mean| is_significant && *mean > MAX_MEAN_SYNC_MS);
        Vec::from_iter(mean.map(|mean| {
            (
                format!("log syncs take {mean:.0} ms on average, and every write waits for one"),
                "move dataLogDir to a dedicated or faster disk",
            )
        }))
    }
    let describe = |means: Vec<f64>| {
        let slowest = means.into_iter().fold(0.0, f64::max);
        format!("mean log sync of at most {slowest:.1} ms")
    };
    per_member("disk sync", survey, mean_sync_ms, describe, slow)
}

fn volumes(survey: &Survey) -> Check {
    fn volatile(report: &ServerReport) -> Vec<Problem> {
        let directories = resources::per_directory(report, "disk_volatile");
        let volatile = directories.filter(|(_, is_volatile)| *is_volatile != 0);
        let problems = volatile.map(|(setting, _)| {
            (
                format!("{setting} is in memory or in a container's writable layer, so its data can be lost"),
                "mount a persistent volume there",
            )
        });
        problems.collect()
    }
    let read = |report: &ServerReport| resources::per_directory(report, "disk_volatile").next();
    let describe = |_| "checked the file systems of dataDir and dataLogDir".to_owned();
    per_member("volumes", survey, read, describe, volatile)
}

fn descriptors(survey: &Survey) -> Check {
    let spare = |report: &ServerReport| {
        if let Some(limit) = report.metric("client_connections_limit") {
            return Some(limit.saturating_sub_unsigned(report.connections).max(0));
        }
        let max = report.metric("max_file_descriptor_count")?;
        Some(max.saturating_sub(report.metric("open_file_descriptor_count")?))
    };
    let describe = |spare| format!("room for {} more client connections", lowest(spare));
    per_member(
        "descriptors",
        survey,
        spare,
        describe,
        resources::descriptors,
    )
}

fn backup(survey: &Survey) -> Check {
    if let Some(backup) = backup_health(survey) {
        return Check::new("backup", Ok(backup.to_string()), backup.findings());
    }
    if !survey
        .serving()
        .any(|(_, one)| one.kind.is_zooid() && one.has_metrics())
    {
        return Check::new("backup", Err("no member reports it"), Vec::new());
    }
    let advice =
        "set backup.location in zoo.cfg, unless you schedule zooid backup (docs/guides/backup.md)";
    let note = Finding::new(
        Level::Note,
        "backup",
        "no member writes a continuous backup",
        advice,
    );
    Check::new("backup", Ok("No backups configured".to_owned()), vec![note])
}

fn counters(survey: &Survey) -> Check {
    let mut findings: Vec<Finding> = resources::run(survey, resources::sequences).collect();
    let leader = survey.leader();
    if let Some((leader, _)) = leader.filter(|(_, one)| counter(one.zxid) >= HIGH_ZXID_COUNTER) {
        findings.push(Finding::new(
            Level::Note,
            leader.name(),
            "the zxid counter of its epoch is nearly exhausted, which forces an election",
            "restart the leader at a convenient time",
        ));
    }
    let examined = match survey.serving().any(|(_, one)| one.kind.is_zooid()) {
        true => Ok("checked sequence numbers and the zxid counter".to_owned()),
        false => Err("no member reports its sequence numbers"),
    };
    Check::new("counters", examined, findings)
}

fn data(survey: &Survey) -> Check {
    let integrity = survey.integrity();
    let known = &integrity.members;
    let intact = known.iter().filter(|one| !one.state.is_fault()).count();
    let members = known.len().max(survey.members.len() + survey.unknown.len());
    let examined = match known.is_empty() {
        true => Err("no member reports it"),
        false => Ok(format!("{intact} of {members} members report intact data")),
    };
    Check::new(
        "data",
        examined,
        integrity::findings(&integrity, survey.has_quorum()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{change, ensemble, set_metric, stop};
    use crate::{FourLetterReply, Metrics, parse_conf};

    fn names(diagnosis: &Diagnosis, outcome: CheckOutcome) -> Vec<&'static str> {
        let matching = diagnosis.checks.iter().filter(|one| one.outcome == outcome);
        matching.map(|one| one.name).collect()
    }

    fn run(sample: &Survey, setup: &DiagnosisInputs) -> Diagnosis {
        sample.diagnose(&sample.evaluate(), setup, &[])
    }

    #[test]
    fn a_check_without_data_does_not_pass() {
        let mut sample = ensemble();
        let passed = names(&run(&sample, &DiagnosisInputs::default()), CheckOutcome::Ok);
        assert_eq!(passed, ["quorum", "configuration", "exposure"]);
        for id in 1..=4 {
            stop(&mut sample, id);
        }
        let diagnosis = run(&sample, &DiagnosisInputs::default());
        assert_eq!(diagnosis.state, HealthState::Unavailable);
        assert_eq!(
            names(&diagnosis, CheckOutcome::Skipped).len(),
            diagnosis.checks.len() - 1
        );
    }

    #[test]
    fn each_problem_appears_once_under_its_topic_with_a_remedy() {
        let mut sample = ensemble();
        for (name, value) in [
            ("clients_certificate_days_left", "4"),
            ("certificate_renewal_overdue{key=\"clients\"}", "1"),
            ("disk_free_bytes{dir=\"log\"}", "5000000"),
            ("capacity_level{resource=\"disk\"}", "1"),
            ("tree_memory_bytes", "90000000"),
            ("tree_memory_limit_bytes", "100000000"),
            ("capacity_level{resource=\"memory\"}", "1"),
            ("cnt_fsynctime", "100"),
            ("sum_fsynctime", "9000"),
            ("disk_volatile{dir=\"data\"}", "1"),
            ("open_file_descriptor_count", "99"),
            ("max_file_descriptor_count", "100"),
        ] {
            set_metric(&mut sample, 1, name, value);
            set_metric(&mut sample, 2, name, value);
        }
        for id in [1, 2] {
            change(&mut sample, id, |report| {
                report.conf = FourLetterReply::Received(parse_conf(&format!("tickTime={id}000")));
                report.sequence = Some(("/queue".to_owned(), 7));
                report.health_metrics = Metrics::parse("data_state{state=\"disputed\"}\t1");
            });
        }
        let mut own = crate::SelfReport::default();
        (own.id, own.state) = (Some(3), "leader".to_owned());
        own.backup = Some(crate::BackupReport {
            writes: true,
            age_seconds: 4000,
            ..Default::default()
        });
        sample.add_response("host3:2181", &own.line());
        let setup = DiagnosisInputs {
            config_file: None,
            plaintext: vec![("host1:2181".to_owned(), AnonymousAccess::Write)],
        };
        let diagnosis = run(&sample, &setup);
        assert_eq!(
            diagnosis.summary,
            "Degraded: 1 of 12 checks passed, 11 with warnings, 0 skipped."
        );
        for check in &diagnosis.checks[1..] {
            assert_eq!(check.findings.len(), 1, "{check:?}");
            assert_ne!(check.findings[0].advice, "");
        }
        assert_eq!(diagnosis.checks[0].findings, []);
    }

    #[test]
    fn an_alarm_degrades_the_ensemble_but_allows_a_rolling_restart() {
        for (metric, topic) in [
            ("capacity_alarm{resource=\"memory\"}", "memory"),
            ("capacity_alarm{resource=\"disk\"}", "disk space"),
            ("capacity_level{resource=\"disk\"}", "disk space"),
        ] {
            let mut sample = ensemble();
            set_metric(&mut sample, 3, "disk_free_bytes{dir=\"log\"}", "5000000000");
            set_metric(&mut sample, 3, metric, "1");
            let diagnosis = run(&sample, &DiagnosisInputs::default());
            assert_eq!(names(&diagnosis, CheckOutcome::Warning), [topic]);
            let verdict = sample.evaluate();
            assert!(verdict.state == HealthState::Degraded && verdict.survives_one_loss);
        }
    }

    #[test]
    fn an_open_port_is_a_warning_only_beyond_loopback() {
        for (address, state) in [
            ("[::1]:2181", HealthState::Healthy),
            ("localhost:2181", HealthState::Healthy),
            ("10.0.0.1:2181", HealthState::Degraded),
        ] {
            let setup = DiagnosisInputs {
                config_file: None,
                plaintext: vec![(address.to_owned(), AnonymousAccess::Write)],
            };
            assert_eq!(run(&ensemble(), &setup).state, state, "{address}");
        }
    }
}
