//! Decides whether a recovery is safe, which data it starts from, and what may be lost.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use zooid_proto::members::{Membership, Role};
use zooid_runtime::is_quorum;

use super::RecoverOptions;
use super::choices::RecoveryChoices;
use super::member_data::MemberData;
use crate::addresses::members::RunningMember;

/// The state of a failed ensemble, and what a recovery would do.
#[derive(Debug)]
pub struct Assessment {
    /// The old membership.
    pub membership: Membership,
    /// The available data directories.
    pub data: Vec<MemberData>,
    /// The members that may still be running, by server ID.
    pub running: BTreeMap<i64, RunningMember>,
    /// The most recent data, from which the new ensemble would start.
    pub latest: MemberData,
    /// The voters whose data is not available.
    pub absent: Vec<i64>,
    /// The absent voters that the operator has not declared lost.
    pub unconfirmed: Vec<i64>,
    /// Set if the absent and the recovering voters form a quorum, and so may have acknowledged later writes.
    pub may_lose_writes: bool,
    /// Why a recovery must not run now, each with a remedy.
    pub blockers: Vec<String>,
}

impl Assessment {
    /// `recovering` names the running members that are recovering. They join the new ensemble by themselves.
    ///
    /// # Errors
    /// The options contradict each other or the membership.
    pub(super) fn new(
        membership: Membership,
        data: Vec<MemberData>,
        running: BTreeMap<i64, RunningMember>,
        mut recovering: BTreeSet<i64>,
        (options, choices): (&RecoverOptions, RecoveryChoices),
    ) -> anyhow::Result<Assessment> {
        // These choices have an effect on an intact quorum too, such as that of an earlier recovery.
        let is_wanted = choices.is_alone || choices.above_zxid.is_some();
        let mut lost = options.lost.clone();
        lost.retain(|id| !is_wanted || membership.members.contains_key(id));
        let available: BTreeSet<i64> = data.iter().map(|member| member.id).collect();
        if available.len() < data.len() {
            bail!(
                "two of the directories have the same server ID in `myid`: specify one directory per member"
            );
        }
        if let Some(id) = available
            .iter()
            .chain(&lost)
            .find(|id| !membership.members.contains_key(id))
        {
            let known: Vec<String> = membership.members.keys().map(i64::to_string).collect();
            bail!("{id} is not a member: the members are {}", known.join(", "));
        }
        if let Some(id) = lost.iter().find(|id| available.contains(id)) {
            bail!(
                "--lost {id}: that member cannot be declared lost, because its data directory was given"
            );
        }
        recovering.extend(data.iter().filter(|it| it.is_recovering).map(|it| it.id));
        let latest = data.iter().max_by_key(|member| member.vote()).cloned();
        let voters = membership
            .members
            .values()
            .filter(|member| member.role == Role::Participant);
        let absent: BTreeSet<i64> = voters
            .map(|member| member.id)
            .filter(|id| !available.contains(id) && !recovering.contains(id))
            .collect();
        let mut assessment = Assessment {
            latest: latest.context("specify the data directory of a member")?,
            unconfirmed: absent
                .iter()
                .copied()
                .filter(|id| !lost.contains(id))
                .collect(),
            may_lose_writes: is_quorum(&membership, &(&absent | &recovering)),
            absent: absent.into_iter().collect(),
            blockers: Vec::new(),
            membership,
            data,
            running,
        };
        let intact = &available - &recovering;
        if is_quorum(&assessment.membership, &intact) && !is_wanted {
            assessment.blockers.push(format!(
                "{} are available and form a quorum, so nothing is lost: start each of them on a host with its address",
                server_names(&intact)
            ));
        }
        let blockers = assessment.find_blockers(&available, &recovering, options.despite_running);
        assessment.blockers.extend(blockers);
        Ok(assessment)
    }

    /// Returns the running member with the highest zxid, if that exceeds the available data.
    pub fn newer_running_member(&self) -> Option<i64> {
        let zxids = self
            .running
            .iter()
            .filter_map(|(id, member)| Some((member.zxid?, *id)));
        let (zxid, id) = zxids.max()?;
        (zxid > self.latest.last_zxid).then_some(id)
    }

    fn find_blockers(
        &self,
        available: &BTreeSet<i64>,
        recovering: &BTreeSet<i64>,
        despite_running: bool,
    ) -> Vec<String> {
        let mut blockers = Vec::new();
        if self.latest.last_zxid <= 0 && self.latest.vote().0 == 0 {
            blockers.push(format!(
                "server.{} has no data, so the new ensemble would be empty: run this on a member with data. To start \
                 empty, run `zooid reset` on every member. If one is gone, also remove version-2/zooid-was-reset from each dataDir",
                self.latest.id
            ));
        }
        let answered = self.running.iter().filter(|(_, it)| it.has_answered());
        let remote: BTreeSet<i64> = answered
            .map(|(id, _)| *id)
            .filter(|id| !available.contains(id) && !despite_running)
            .collect();
        if is_quorum(&self.membership, &(&remote - recovering)) {
            let outlook = match self
                .running
                .values()
                .any(|member| member.is_serving == Some(true))
            {
                true => {
                    "is serving and nothing is lost; run `zooid reset` on this member and start it"
                }
                false => "can resume once they reach each other; see their logs and `zooid status`",
            };
            blockers.push(format!(
                "{} are running and form a quorum: the old ensemble {outlook}",
                server_names(&remote)
            ));
        }
        for (id, member) in &self.running {
            let RunningMember { address, zxid, .. } = member;
            if !member.has_answered() {
                // A process that writes to the directory gets its own blocker below.
                let has_writer = (self.data.iter()).any(|it| it.id == *id && it.writer.is_some());
                if despite_running || has_writer {
                    continue;
                }
                let remedy = match available.contains(id) {
                    true => "If it runs, stop it. If you know that it is stopped",
                    false => {
                        "If it runs, stop it, copy its data directory here and specify that too. If you know that it \
                         is stopped or recovering"
                    }
                };
                blockers.push(format!(
                    "{}. {remedy}, add --despite-running",
                    member.silence(*id)
                ));
            } else if available.contains(id) {
                blockers.push(format!("server.{id} runs ({address}): stop it"));
            } else if remote.contains(id) {
                let data = match *zxid {
                    Some(zxid) if zxid > self.latest.last_zxid => {
                        format!("it has newer data, up to {zxid:#x}")
                    }
                    Some(_) if recovering.contains(id) => continue,
                    Some(zxid) => format!("it has no newer data, up to {zxid:#x}"),
                    None => "it may have newer data".to_owned(),
                };
                blockers.push(format!(
                    "server.{id} runs ({address}): {data}, and could be part of the old quorum; stop it, \
                     copy its data directory here and specify that too, or abandon it with --despite-running"
                ));
            }
        }
        for member in &self.data {
            let (id, dir) = (member.id, member.dirs.data_dir().display());
            if let Some(writer) = member.writer.as_ref().filter(|_| {
                !self
                    .running
                    .get(&id)
                    .is_some_and(RunningMember::has_answered)
            }) {
                blockers.push(format!("server.{id} runs: stop it; {writer}"));
            }
            if member.is_log_missing {
                blockers.push(format!(
                    "{dir} has snapshots and no log: server.{id} may have much newer data; copy the files \
                     version-2/log.* of its dataLogDir into {dir}/version-2 first"
                ));
            }
        }
        blockers
    }
}

/// Formats server IDs as `server.2, server.3`.
pub fn server_names<'i>(ids: impl IntoIterator<Item = &'i i64>) -> String {
    let names: Vec<String> = ids.into_iter().map(|id| format!("server.{id}")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_store::DataDirs;

    fn data(id: i64, epoch: i64, last_zxid: i64) -> MemberData {
        MemberData {
            dirs: DataDirs::new("/data", None),
            id,
            current_epoch: epoch,
            highest_epoch: epoch,
            last_zxid,
            time_ms: None,
            nodes: 1,
            was_recovered: false,
            membership: String::new(),
            writer: None,
            is_log_missing: false,
            is_recovering: false,
        }
    }

    fn lost(ids: &[i64]) -> RecoverOptions {
        RecoverOptions {
            lost: ids.to_vec(),
            ..RecoverOptions::default()
        }
    }

    fn assess(
        size: i64,
        data: &[MemberData],
        running: &[(i64, Option<i64>)],
        options: &RecoverOptions,
    ) -> anyhow::Result<Assessment> {
        let lines: String = (1..=size)
            .map(|id| format!("server.{id}=h{id}:2888:3888;2181\n"))
            .collect();
        let running = running.iter().map(|&(id, zxid)| {
            let address = format!("h{id}:3888");
            (
                id,
                RunningMember {
                    address,
                    is_serving: Some(false),
                    zxid,
                },
            )
        });
        Assessment::new(
            Membership::parse(&lines, true).unwrap(),
            data.to_vec(),
            running.collect(),
            BTreeSet::new(),
            (options, RecoveryChoices::default()),
        )
    }

    #[test]
    fn the_epoch_ranks_before_the_last_zxid() {
        let data = [data(1, 2, 0x2_0000_0009), data(2, 3, 0x2_0000_0007)];
        let assessment = assess(5, &data, &[], &lost(&[3, 4])).unwrap();
        assert_eq!(assessment.latest.id, 2);
        assert_eq!(assessment.absent, [3, 4, 5]);
        assert_eq!(assessment.unconfirmed, [5]);
        assert!(assessment.may_lose_writes && assessment.blockers.is_empty());
    }

    #[test]
    fn no_write_is_lost_if_every_quorum_includes_an_available_member() {
        let assessment = assess(4, &[data(1, 1, 1), data(2, 1, 1)], &[], &lost(&[3, 4])).unwrap();
        assert!(!assessment.may_lose_writes && assessment.blockers.is_empty());
    }

    #[test]
    fn an_available_quorum_or_a_running_member_blocks_recovery() {
        let data = [data(1, 1, 1), data(2, 1, 1)];
        let blockers = assess(3, &data, &[], &lost(&[])).unwrap().blockers;
        assert!(blockers[0].contains("form a quorum"));
        let blockers = assess(3, &data[..1], &[(2, None)], &lost(&[2, 3]))
            .unwrap()
            .blockers;
        assert!(blockers[0].starts_with("server.2 runs (h2:3888): it may have newer data"));
    }

    #[test]
    fn running_members_are_compared_with_the_available_data() {
        let data = [data(1, 1, 0x1_0000_0005)];
        let running = [
            (2, Some(0x1_0000_0004)),
            (3, Some(0x1_0000_0009)),
            (1, None),
        ];
        let mut options = lost(&[2, 3]);
        let assessment = assess(3, &data, &running[..2], &options).unwrap();
        assert_eq!(assessment.newer_running_member(), Some(3));
        let blockers = assessment.blockers;
        assert!(blockers[0].starts_with("server.2, server.3 are running and form a quorum"));
        assert!(blockers[1].contains("has no newer data, up to 0x100000004"));
        assert!(blockers[2].contains("has newer data, up to 0x100000009"));
        options.despite_running = true;
        let assessment = assess(3, &data, &running[..2], &options).unwrap();
        assert!(assessment.blockers.is_empty() && assessment.may_lose_writes);
        // A member whose directory is in use cannot be abandoned.
        let blockers = assess(3, &data, &running, &options).unwrap().blockers;
        assert_eq!(blockers, ["server.1 runs (h1:3888): stop it"]);
    }

    #[test]
    fn a_port_that_only_accepts_connections_blocks_until_the_operator_overrides_it() {
        let blockers = |writer: Option<&str>, despite_running| {
            let options = RecoverOptions {
                despite_running,
                ..lost(&[2, 3])
            };
            let mut own = data(1, 1, 1);
            own.writer = writer.map(str::to_owned);
            let running = [(1, None), (2, None), (3, None)];
            let mut assessment = assess(3, &[own], &running, &options).unwrap();
            for member in assessment.running.values_mut() {
                member.is_serving = None;
            }
            assessment.find_blockers(&[1].into(), &BTreeSet::new(), despite_running)
        };
        let unconfirmed = blockers(None, false);
        assert_eq!(unconfirmed.len(), 3, "{unconfirmed:?}");
        for blocker in unconfirmed {
            assert!(blocker.contains("accepts connections, but no member answered"));
            assert!(blocker.ends_with("add --despite-running"));
        }
        assert!(blockers(None, true).is_empty());
        assert_eq!(
            blockers(Some("PID 7"), true),
            ["server.1 runs: stop it; PID 7"]
        );
    }

    #[test]
    fn an_empty_member_cannot_replace_the_others() {
        let assessment = assess(3, &[data(2, 0, 0)], &[], &lost(&[1, 3])).unwrap();
        assert!(assessment.blockers[0].starts_with("server.2 has no data"));
    }

    #[test]
    fn invalid_server_ids_are_rejected() {
        for (id, reason) in [
            (7, "7 is not a member: the members are 1, 2, 3"),
            (1, "--lost 1"),
        ] {
            let error = assess(3, &[data(1, 1, 1)], &[], &lost(&[id])).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn a_recovering_member_completes_no_quorum_and_ranks_by_its_data() {
        let mut data = [data(1, 1, 0x1_0000_0009), data(2, 2, 0x1_0000_0007)];
        data[1].is_recovering = true;
        let assessment = assess(3, &data, &[], &lost(&[3])).unwrap();
        assert_eq!(assessment.latest.id, 1);
        assert!(assessment.may_lose_writes && assessment.blockers.is_empty());
    }
}
