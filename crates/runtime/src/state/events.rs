//! Dates a server's repairs and its changes of members and settings, for the console's timeline.
//!
//! `srvr zooid` shows the events without authentication, so they contain no values, user names or addresses.

use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use zooid_model::api::members::ServerEvent;
use zooid_proto::members::{Membership, Role};

use crate::Server;
use crate::settings::reload::summary::USERS;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Every report has all events, which must keep it small.
const MAX_EVENTS: usize = 30;

/// The most recent events, oldest first.
#[derive(Default)]
pub(crate) struct EventLog(Mutex<Vec<ServerEvent>>);

impl EventLog {
    pub(crate) fn record(&self, time_ms: i64, kind: &str, subject: &str) {
        let (mut events, new) = (self.0.lock(), event(time_ms, kind, subject));
        if !events.contains(&new) {
            events.push(new);
            events.sort_by_key(|it| it.time_ms);
        }
        if events.len() > MAX_EVENTS {
            events.remove(0);
        }
    }
}

fn event(time_ms: i64, kind: &str, subject: &str) -> ServerEvent {
    let mut event = ServerEvent::default();
    (event.time_ms, event.kind, event.subject) = (time_ms, kind.to_owned(), subject.to_owned());
    event
}

/// Returns the server's start, and its most recent events.
pub(crate) fn list(server: &Server) -> Vec<ServerEvent> {
    let start_ms = server.started.wall_ms - server.started.mono_ms;
    let mut events = vec![event(start_ms, "started", "")];
    events.extend_from_slice(&server.events.0.lock());
    events
}

/// Records the changes in the server's published state, until the server is dropped.
pub(crate) async fn sample(server: Weak<Server>) {
    let (mut recoveries, mut rewrites, mut policy_version) = (0, 0, 0);
    let mut membership = Membership::default();
    while let Some(server) = server.upgrade() {
        let (log, now_ms) = (&server.events, server.clock.now().wall_ms);
        let recovered = server.data_status().map_or(0, |it| it.repairs);
        if std::mem::replace(&mut recoveries, recovered) < recovered {
            log.record(now_ms, "data_recovered", "");
        }
        let rewritten = server.shared.storage.scrub_stats().repairs;
        if std::mem::replace(&mut rewrites, rewritten) < rewritten {
            log.record(now_ms, "files_repaired", "");
        }
        let committed = (server.member()).and_then(|it| it.membership.lock().committed.clone());
        if let Some(new) = committed {
            for (kind, id) in member_changes(&membership, &new) {
                log.record(now_ms, kind, &format!("server.{id}"));
            }
            membership = new;
        }
        // Without a leader, the policy may be uncommitted. Its versions are times, also from before the start.
        let policy = (server.shared.is_running()).then(|| server.shared.policy.current());
        if let Some(policy) = policy.filter(|it| it.version != policy_version) {
            for (key, entry) in &policy.settings {
                log.record(entry.version, "setting_changed", key);
            }
            if let Some(version) = policy.users.values().map(|it| it.version).max() {
                log.record(version, "setting_changed", USERS);
            }
            policy_version = policy.version;
        }
        drop(server);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

fn member_changes(old: &Membership, new: &Membership) -> Vec<(&'static str, i64)> {
    // Version 0 is the provisional membership of a founding or joining server.
    if old.version == 0 || old.version == new.version {
        return Vec::new();
    }
    let changed = new.members.values().filter_map(|member| {
        let kind = match old.members.get(&member.id) {
            None => "member_added",
            Some(old) if old == member => return None,
            Some(old) if old.role == member.role => "member_address_changed",
            Some(_) if member.role == Role::Participant => "member_promoted",
            Some(_) => "member_demoted",
        };
        Some((kind, member.id))
    });
    let removed = old
        .members
        .keys()
        .filter(|id| !new.members.contains_key(id));
    changed
        .chain(removed.map(|id| ("member_removed", *id)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_the_newest_events_once() {
        let log = EventLog::default();
        for time_ms in (0..100).rev().chain(90..100) {
            log.record(time_ms, "setting_changed", "maxCnxns");
        }
        let times = Vec::from_iter(log.0.lock().iter().map(|it| it.time_ms));
        assert_eq!(times, Vec::from_iter(100 - MAX_EVENTS as i64..100));
    }

    #[test]
    fn each_change_of_a_committed_membership_is_named() {
        let [mut old, new] = [
            "server.1=a:1:2 server.2=b:1:2 server.3=c:1:2:observer server.4=d:1:2 server.5=e:1:2 version=1",
            "server.1=a:1:2 server.2=x:1:2 server.3=c:1:2 server.4=d:1:2:observer server.6=f:1:2 version=2",
        ]
        .map(|text| Membership::parse(&text.replace(' ', "\n"), true).unwrap());
        let expected = [
            ("member_address_changed", 2),
            ("member_promoted", 3),
            ("member_demoted", 4),
            ("member_added", 6),
            ("member_removed", 5),
        ];
        assert_eq!(member_changes(&old, &new), expected);
        old.version = 0;
        assert_eq!(member_changes(&old, &new), []);
    }
}
