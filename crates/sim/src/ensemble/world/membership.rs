//! Gives each server the membership that it starts with, and tracks who votes.

use zooid_config::{
    CARRIED_OVER, MembershipChoice, StoredVersions, choose_membership, list_as_observer,
};
use zooid_proto::members::{Membership, Role};

use super::Simulation;

/// The fewest voters of an episode, so that a single fault leaves an intact quorum.
pub(super) const MIN_EPISODE_VOTERS: usize = 3;

impl Simulation {
    /// The servers that vote in the newest membership.
    pub(super) fn voters(&self) -> Vec<usize> {
        let Some(newest) = self.configurations.newest() else {
            return (0..self.plan.voters).collect();
        };
        let members = parse(newest).members.into_values();
        let voters = members.filter(|member| member.role == Role::Participant);
        voters.map(|member| member.id as usize - 1).collect()
    }

    /// Has a client make another server a voter.
    pub(super) fn add_voter(&mut self, choice: u64) {
        let voters = self.voters();
        let others = Vec::from_iter((0..self.servers.len()).filter(|s| !voters.contains(s)));
        let Some(&s) = others.get(choice as usize % others.len().max(1)) else {
            return;
        };
        // The lowest choice that names this server, and has the bit that keeps it from leaving.
        let mut choices = (1 << 32)..;
        let choice = choices.find(|it| it % self.servers.len() as u64 == s as u64);
        self.reconfigure(choice.expect("every remainder occurs"));
    }

    /// Sets the membership with which server `s` is about to start.
    pub(super) fn load_membership(&mut self, s: usize) {
        if !self.profile.has_read_only_config {
            return self.edit_members(s);
        }
        let (configured, disk) = (parse(&self.plan.members()), &mut self.servers[s].disk);
        let stored = &disk.volume.memberships;
        let (mut membership, next) = match choose_membership(&configured, stored, true) {
            MembershipChoice::Stored(version) => (
                stored[&version].clone().expect("no fault damages it"),
                disk.volume.proposed_membership.clone(),
            ),
            _ => (configured.clone(), None),
        };
        list_as_observer(&mut membership, &configured.members[&(s as i64 + 1)]);
        (disk.config, disk.next_config) = (membership.to_string(), next);
    }

    /// Records a committed membership on the volume of server `s`.
    pub(super) fn store_membership(&mut self, s: usize, text: &str) {
        let (membership, volume) = (parse(text), &mut self.servers[s].disk.volume);
        let origin = || Some(parse(&self.plan.members()));
        volume.memberships.entry(0).or_insert_with(origin);
        (volume.proposed_membership).take_if(|next| parse(next).version <= membership.version);
        (volume.memberships).insert(membership.version, Some(membership));
    }

    /// Keeps the newest of the `stored` memberships on the empty volume of server `s`, as `zooid reset` does.
    pub(super) fn carry_over_membership(&mut self, s: usize, mut stored: StoredVersions) {
        if let Some((CARRIED_OVER.., Some(mut newest))) = stored.pop_last() {
            newest.version = CARRIED_OVER;
            self.store_membership(s, &newest.to_string());
        }
    }

    /// A server cannot start unless its own membership includes it. If it was removed, this adds it
    /// to its configuration file, as an operator does for a joining server.
    fn edit_members(&mut self, s: usize) {
        let own = format!("server.{}=", s + 1);
        let disk = &mut self.servers[s].disk;
        if disk.config.lines().any(|line| line.starts_with(&own)) {
            return;
        }
        let known = self.configurations.newest().unwrap_or(&disk.config);
        let lines = known.lines().filter(|line| !line.starts_with("version="));
        let mut text: String = lines.map(|line| format!("{line}\n")).collect();
        if !text.contains(&own) {
            text += &format!("{own}s{0}:2888:3888:participant;s{0}:2181\n", s + 1);
        }
        disk.config = text;
        disk.next_config = None;
        self.count_coverage("a server that joins");
    }
}

fn parse(text: &str) -> Membership {
    Membership::parse(text, true).expect("the simulator has only valid memberships")
}
