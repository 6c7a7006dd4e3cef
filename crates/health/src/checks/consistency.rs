//! Checks that all members serve, agree on one leader, are in sync and hold the same data.

use std::collections::BTreeSet;

use zooid_model::api::integrity::Integrity;
use zooid_proto::zxid::counter;

use crate::checks::{agreement, impairments, integrity, split_brain, whitelist};
use crate::ensemble::MemberSample;
use crate::finding::{Finding, Level};
use crate::quorum::QuorumStatus;
use crate::reports::report::ServerReport;
use crate::survey::Survey;

/// A server records a digest for every so many transactions.
const DIGEST_INTERVAL: u32 = 128;

impl Survey {
    /// Whether the reports fit together. If not, the ensemble may have changed while they were collected.
    pub fn is_settled(&self) -> bool {
        let mut followers = self.serving().filter(|(_, one)| one.mode == "follower");
        agreement::memberships(self).is_none()
            && self.named_leaders().len() <= 1
            && impairments::disconnected_pairs(self).is_empty()
            && followers.all(|(one, _)| one.id.and_then(|id| self.is_in_sync(id)) != Some(false))
    }
}

/// Returns the faults that a restart makes worse. The verdict and a rolling operation both begin with them.
pub(crate) fn faults(survey: &Survey, data: &Integrity, quorum: &QuorumStatus) -> Vec<Finding> {
    let split = (quorum.is_split).then(|| split_brain::finding(&split_brain::groups(survey)));
    let findings = split.into_iter().chain(integrity::verdict(survey, data));
    let findings = findings.chain(impairments::stalled(survey));
    findings.chain(agreement::certificates(survey)).collect()
}

/// Runs the strict checks for a rolling operation: any blocker means that no member may stop.
///
/// If `min_zxid` is given, every member must have applied it.
pub fn rolling_checks(survey: &Survey, min_zxid: Option<i64>) -> Vec<Finding> {
    let data = survey.integrity();
    let mut findings = faults(survey, &data, &QuorumStatus::of(survey, &data));
    findings.retain(|one| one.level == Level::Blocker);
    let failed = survey.members.iter().filter_map(|member| {
        let failure = integrity::unexplained_failure(&data, member)?;
        let advice = match member.is_unknown() {
            true => "",
            false => "restart it before you stop another member",
        };
        Some(Finding::new(
            Level::Blocker,
            member.name(),
            failure.to_string(),
            advice,
        ))
    });
    findings.extend(failed);
    findings.extend(shared_addresses(survey, Level::Blocker));
    // The leader may be a member whose address is unknown.
    if !survey.is_standalone() && survey.unknown.is_empty() {
        findings.extend(roles(survey));
    }
    findings.extend(min_zxid.map(|zxid| caught_up(survey, zxid)));
    if survey.has_digests {
        let (differences, coverage) = digests(survey);
        findings.extend(differences.into_iter().chain(coverage));
    }
    findings
}

/// Reports two servers with one ID as a blocker. Other addresses that do not map to one member each have `level`.
pub(crate) fn shared_addresses(survey: &Survey, level: Level) -> impl Iterator<Item = Finding> {
    survey.shared.iter().map(move |(addresses, ids)| {
        let reports = addresses.iter().filter_map(|one| survey.at(one)?.own.as_ref());
        let processes = BTreeSet::from_iter(reports.map(|own| own.events.first().map(|it| it.time_ms)));
        if let ([id], 2..) = (ids.as_slice(), processes.len()) {
            return Finding::new(
                Level::Blocker,
                addresses.join(" and "),
                format!("different servers have the server ID {id}"),
                "compare `myid` in each dataDir with the server.N lines, and stop the server whose ID is wrong",
            );
        }
        let ids: Vec<String> = ids.iter().map(|id| format!("server.{id}")).collect();
        Finding::new(
            level,
            addresses.join(" and "),
            format!(
                "{} responds at these addresses, but each member needs its own address",
                ids.join(" or ")
            ),
            "give the address of each member, not that of a load balancer or a name for all members",
        )
    })
}

/// Checks that one member leads, and that the others have their configured roles and are synchronised.
pub(crate) fn roles(survey: &Survey) -> Vec<Finding> {
    let Some((leader, report)) = survey.leader() else {
        let text = match survey.serving().any(|(_, one)| one.is_leader()) {
            false => "there is no leader",
            true => {
                "more than one member reports that it is the leader: the election is still in progress"
            }
        };
        return vec![Finding::new(Level::Blocker, "leader", text, "wait")];
    };
    let mut findings = Vec::new();
    for (member, one) in survey.serving().filter(|(_, one)| !one.is_leader()) {
        let expected = match survey.is_observer(member) {
            true => "observer",
            false => "follower",
        };
        if one.mode != expected {
            let text = format!("reports the role {}, but should be {expected}", one.mode);
            findings.push(Finding::new(
                Level::Blocker,
                member.name(),
                text,
                "check its log",
            ));
        }
    }
    let observers = survey.members.iter().filter(|one| survey.is_observer(one));
    let observers = observers.count() as i64;
    let followers = survey.members.len() as i64 - 1 - observers;
    let Some(synced_followers) = report.metric("synced_followers") else {
        findings.push(Finding::new(
            Level::Note,
            leader.name(),
            "is the leader, but its mntr is not allowed, so synchronised followers are unknown; zxids are compared instead",
            "",
        ));
        return findings;
    };
    // With observerMasterPort, observers connect to followers, so the total needs every member's metrics.
    let counts = (survey.serving()).filter_map(|(_, one)| one.metric("synced_observers"));
    let synced_observers: i64 = counts.sum();
    let is_partial = survey.serving().any(|(_, one)| !one.has_metrics());
    let text = format!(
        "{synced_followers} of {followers} followers and {synced_observers} of {observers} observers are synchronised"
    );
    let in_sync = synced_followers >= followers && (synced_observers >= observers || is_partial);
    let level = if in_sync { Level::Ok } else { Level::Blocker };
    findings.push(Finding::new(level, leader.name(), text, ""));
    findings
}

fn caught_up(survey: &Survey, zxid: i64) -> Finding {
    let lagging: Vec<String> = survey
        .serving()
        .filter(|(_, one)| one.zxid < zxid)
        .map(|(member, one)| format!("{} is at 0x{:x}", member.name(), one.zxid))
        .collect();
    if lagging.is_empty() {
        return Finding::new(
            Level::Ok,
            "zxid",
            format!("all members have reached zxid 0x{zxid:x}"),
            "",
        );
    }
    let text = format!(
        "not all members have reached zxid 0x{zxid:x}: {}",
        lagging.join(", ")
    );
    Finding::new(
        Level::Blocker,
        "zxid",
        text,
        "wait for them to catch up, or check their logs",
    )
}

/// Evaluates a member's digest mismatch counter.
///
/// Each transaction carries the leader's digest. The counter never decreases, and a fuzzy snapshot can raise it
/// harmlessly. A member whose data has diverged counts every later transaction, so only growth proves divergence.
fn mismatches(member: &MemberSample, report: &ServerReport) -> Option<Finding> {
    let count = report.mismatches.filter(|count| *count > 0)?;
    let past = format!("its digest differed from the leader's after {count} transactions");
    let (level, text, advice) = match report.still_differs() {
        None => (
            Level::Blocker,
            format!("{past}, and there were no transactions since to compare"),
            "write something, then check again",
        ),
        Some(true) => (
            Level::Blocker,
            format!("{past}, and they still DIFFER"),
            "find out which member is right. If this one is wrong, stop it, run `zooid reset -c zoo.cfg` there, \
             and start it. The leader sends it the data",
        ),
        Some(false) => (Level::Note, format!("{past}; it has matched since"), ""),
    };
    Some(Finding::new(level, member.name(), text, advice))
}

/// Checks the mismatch counters, and compares the digests of every pair of members.
///
/// If none differs, it also returns how much that proves.
pub(crate) fn digests(survey: &Survey) -> (Vec<Finding>, Option<Finding>) {
    let serving: Vec<(&MemberSample, &ServerReport)> = survey.serving().collect();
    let counters = serving
        .iter()
        .filter_map(|(member, one)| mismatches(member, one));
    let mut findings: Vec<Finding> = counters.collect();
    let mut last_equal = None;
    for (index, (member, report)) in serving.iter().enumerate() {
        for (peer, peer_report) in &serving[index + 1..] {
            let (Some(ours), Some(theirs)) = (report.digests.get(), peer_report.digests.get())
            else {
                continue;
            };
            // Compare only the newest common zxid: older digests may belong to a truncated history.
            let common = ours
                .iter()
                .rev()
                .find(|(zxid, _)| theirs.contains_key(zxid));
            let Some((zxid, digest)) = common else {
                continue;
            };
            if theirs[zxid] == *digest {
                last_equal = last_equal.max(Some(*zxid));
                continue;
            }
            findings.push(Finding::new(
                Level::Blocker,
                member.name(),
                format!(
                    "has the digest {digest} at zxid 0x{zxid:x}, {} has {}: their data DIFFER",
                    peer.name(),
                    theirs[zxid]
                ),
                "find out which of them is right. Stop the other, run `zooid reset -c zoo.cfg` there, \
                 and start it. The leader sends it the data",
            ));
        }
    }
    let is_equal = serving.len() > 1 && findings.iter().all(|one| one.level < Level::Blocker);
    let coverage = is_equal.then(|| digest_coverage(survey, last_equal));
    (findings, coverage)
}

/// Describes how much the absence of differences proves.
fn digest_coverage(survey: &Survey, last_equal: Option<i64>) -> Finding {
    // The leader has applied every transaction of its epoch, so it must have recorded a digest by now.
    let is_disabled = survey.leader().is_some_and(|(_, one)| {
        counter(one.zxid) >= DIGEST_INTERVAL && one.digests.get().is_some_and(|all| all.is_empty())
    });
    if is_disabled {
        return Finding::new(
            Level::Risk,
            "digests",
            "the leader computes no digests, so the members' data cannot be compared",
            "remove digest.enabled=false, if it is set",
        );
    }
    let unchecked: Vec<String> = survey
        .serving()
        .filter(|(_, one)| one.mismatches.is_none() && one.digests.get().is_none())
        .map(|(member, _)| member.name())
        .collect();
    let text = match last_equal {
        _ if unchecked.len() + 1 >= survey.serving().count() => "cannot be compared".to_owned(),
        Some(zxid) => format!("equal, last at zxid 0x{zxid:x}"),
        None => "no transaction made a member's data differ from the leader's".to_owned(),
    };
    if unchecked.is_empty() {
        return Finding::new(Level::Ok, "digests", text, "");
    }
    let text = format!(
        "{text}; mntr and hash are not allowed on {}",
        unchecked.join(", ")
    );
    Finding::new(Level::Note, "digests", text, whitelist::advice())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::worst;
    use crate::testing::{at, change, ensemble, one_blocker, set_metric, stop};
    use crate::{DigestMismatchBaseline, FourLetterReply, Metrics};

    const MIN_ZXID: Option<i64> = Some(0x1_0000_0007);

    #[test]
    fn a_consistent_ensemble_passes() {
        let found = rolling_checks(&ensemble(), MIN_ZXID);
        assert_eq!(worst(&found), Level::Ok, "{found:?}");
        assert!(at(&found, Level::Ok).iter().any(|one| one.contains("0x80")));
    }

    #[test]
    fn a_rolling_operation_waits_for_the_faults_that_status_reports() {
        let mut survey = ensemble();
        let report = survey.members[0].own.get_or_insert_default();
        report.has_rejected_certificate = true;
        for findings in [survey.evaluate().findings, rolling_checks(&survey, None)] {
            one_blocker(&findings, &["server.1", "TLS files"]);
        }
    }

    #[test]
    fn each_fault_is_one_blocker() {
        let mut sample = ensemble();
        stop(&mut sample, 2);
        one_blocker(&rolling_checks(&sample, MIN_ZXID), &["server.2", "refused"]);

        let mut sample = ensemble();
        set_metric(&mut sample, 3, "synced_followers", "1.0");
        one_blocker(
            &rolling_checks(&sample, MIN_ZXID),
            &["server.3", "1 of 2 followers"],
        );

        let mut sample = ensemble();
        set_metric(&mut sample, 3, "synced_observers", "0");
        one_blocker(&rolling_checks(&sample, MIN_ZXID), &["0 of 1 observers"]);

        let mut sample = ensemble();
        change(&mut sample, 1, |report| report.zxid -= 1);
        one_blocker(
            &rolling_checks(&sample, MIN_ZXID),
            &["server.1", "0x100000006"],
        );
        assert_eq!(worst(&rolling_checks(&sample, None)), Level::Ok);

        let mut sample = ensemble();
        change(&mut sample, 1, |report| {
            report.mode = "read-only".to_owned()
        });
        one_blocker(
            &rolling_checks(&sample, MIN_ZXID),
            &["server.1", "read-only"],
        );
    }

    #[test]
    fn observers_may_connect_to_followers() {
        let mut sample = ensemble();
        set_metric(&mut sample, 3, "synced_observers", "0");
        set_metric(&mut sample, 2, "synced_observers", "1");
        assert_eq!(worst(&rolling_checks(&sample, MIN_ZXID)), Level::Ok);
        let mut sample = ensemble();
        set_metric(&mut sample, 3, "synced_observers", "0");
        change(&mut sample, 2, |report| {
            report.metrics = FourLetterReply::NotAllowed
        });
        assert!(worst(&rolling_checks(&sample, MIN_ZXID)) < Level::Blocker);
        change(&mut sample, 2, |report| {
            report.metrics = FourLetterReply::Received(Metrics::default());
        });
        one_blocker(&rolling_checks(&sample, MIN_ZXID), &["0 of 1 observers"]);
    }

    #[test]
    fn each_member_has_an_address() {
        let mut sample = ensemble();
        let address = sample.members[0].address.clone();
        sample.shared = vec![(vec![address], vec![1, 2])];
        one_blocker(
            &rolling_checks(&sample, MIN_ZXID),
            &["host1", "server.1 or server.2"],
        );
    }

    #[test]
    fn exactly_one_member_leads() {
        let mut sample = ensemble();
        change(&mut sample, 3, |report| report.mode = "follower".to_owned());
        one_blocker(&rolling_checks(&sample, MIN_ZXID), &["there is no leader"]);
        let mut sample = ensemble();
        change(&mut sample, 1, |report| report.mode = "leader".to_owned());
        one_blocker(&rolling_checks(&sample, MIN_ZXID), &["more than one"]);
    }

    #[test]
    fn divergence_is_found_by_counter_and_by_digest() {
        let counted = |zxid, mismatches| {
            let mut sample = ensemble();
            change(&mut sample, 1, |report| {
                report.mismatches = Some(4);
                report.before = Some(DigestMismatchBaseline { zxid, mismatches });
            });
            rolling_checks(&sample, MIN_ZXID)
        };
        let parts = ["server.1", "4 transactions", "DIFFER"];
        one_blocker(&counted(0x1_0000_0004, 1), &parts);
        // Refused requests have no digest: one is enough.
        one_blocker(&counted(0x90, 3), &parts);
        // The counter stopped growing.
        assert_eq!(worst(&counted(0x1_0000_0002, 4)), Level::Note);
        // No writes since, or a restart.
        let parts = ["server.1", "4 transactions", "no transactions since"];
        one_blocker(&counted(0x1_0000_0007, 4), &parts);
        one_blocker(&counted(0x1_0000_0002, 9), &parts);

        let mut sample = ensemble();
        for id in [2, 3] {
            change(&mut sample, id, |report| {
                report.digests = FourLetterReply::NotAllowed;
            });
        }
        change(&mut sample, 4, |report| {
            report.digests = FourLetterReply::Received([(0x80, 6)].into());
        });
        one_blocker(
            &rolling_checks(&sample, MIN_ZXID),
            &["digest 5", "0x80", "has 6"],
        );
        // Only the newest common digest counts.
        for id in [1, 4] {
            change(&mut sample, id, |report| {
                let FourLetterReply::Received(digests) = &mut report.digests else {
                    panic!("the member has no digests");
                };
                digests.insert(0x1_0000_0080, 7);
            });
        }
        assert_eq!(worst(&rolling_checks(&sample, MIN_ZXID)), Level::Ok);
    }

    #[test]
    fn disabled_digests_are_a_risk() {
        let mut sample = ensemble();
        for id in 1..=4 {
            change(&mut sample, id, |report| {
                report.digests = FourLetterReply::Received([].into());
            });
        }
        assert_eq!(worst(&rolling_checks(&sample, MIN_ZXID)), Level::Ok);
        change(&mut sample, 3, |report| report.zxid = 0x1_0000_0080);
        assert_eq!(at(&rolling_checks(&sample, MIN_ZXID), Level::Risk).len(), 1);
    }

    #[test]
    fn skipped_checks_are_noted() {
        let mut sample = ensemble();
        for id in 1..=4 {
            change(&mut sample, id, |report| {
                report.digests = FourLetterReply::NotAllowed;
                report.metrics = FourLetterReply::NotAllowed;
                report.mismatches = None;
            });
        }
        let notes = at(&rolling_checks(&sample, MIN_ZXID), Level::Note);
        assert!(
            notes
                .iter()
                .any(|one| one.contains("synchronised followers are unknown"))
        );
        assert!(notes.iter().any(|one| one.contains("cannot be compared")));
    }
}
