//! `GET /v1/links`: the links that write to this ensemble, and its write fences.

use crate::api::problem::Problem;
use crate::api::response::MAX_LIST_BYTES;
use crate::api::visibility::ReadPermissions;
use parking_lot::Mutex;
use std::collections::HashMap;
use zooid_model::api::json_len;
use zooid_model::api::links::{ClosedSubtree, Link, LinkProgress, Links};
use zooid_model::id::HexId;
use zooid_model::link::{END, Record, STOPPED_AFTER_MS, SWITCHING};
use zooid_node::{ClockReading, write_fences as closed};
use zooid_proto::ErrorCode;
use zooid_proto::reserved::{CLOSED, LINKS};
use zooid_runtime::Server;
use zooid_tree::{NodeRef, Tree};

// Clients control the number and the size of these nodes, so all of them are bounded.
const MAX_ITEMS: usize = 100;
const MAX_SCANNED_NAMES: usize = 1000;
const MAX_NAME_BYTES: usize = 1024;
const MAX_STATE_BYTES: usize = 64 << 10;
/// Each JSON object or array takes hundreds of bytes once parsed. A real state has a few.
const MAX_STATE_CONTAINERS: usize = 2000;

/// Returns the links and fences, as far as the caller may read their nodes.
pub(super) fn show(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    write_times: &WriteTimes,
) -> Result<Links, Problem> {
    let tree = || server.shared.tree.read();
    let (nodes, mut complete) = list(&tree(), visibility)?;
    let recent = write_times.sample(&nodes, server.clock.now());
    let (mut links, mut bytes) = (Vec::new(), 0);
    for (node, is_recent) in nodes.iter().zip(recent) {
        if bytes >= MAX_LIST_BYTES {
            complete = false;
            break;
        }
        // Only one state at a time exists in parsed form, and the tree lock is released first.
        let mut data = state(&tree(), visibility, &node.name);
        complete &= data.take_if(|data| is_too_dense(data)).is_none();
        let link = describe(node, data.as_deref(), is_recent);
        bytes += json_len(&link);
        links.push(link);
    }
    // A caller who may not read the fences still gets the links.
    let data = |node: NodeRef<'_>| node.data().unwrap_or_default().to_vec();
    let fences =
        readable(&tree(), visibility, CLOSED).map(|node| node.map(data).unwrap_or_default());
    let closed = fences.ok().map(|data| {
        let fences = closed::subtrees(&data);
        complete &= fences.len() <= MAX_ITEMS;
        let fences = fences.into_iter().take(MAX_ITEMS);
        let fences = fences.map(|(path, session)| ClosedSubtree {
            path,
            session: session.map(HexId),
        });
        fences.collect()
    });
    Ok(Links {
        links,
        closed,
        complete,
    })
}

struct LinkNode {
    name: String,
    mzxid: i64,
    /// The time of the last write, by the leader's clock.
    written_ms: i64,
    has_ended: bool,
    is_switching: bool,
}

/// Returns the first links by name, and whether those are all.
fn list(tree: &Tree, visibility: &ReadPermissions<'_>) -> Result<(Vec<LinkNode>, bool), Problem> {
    let Some(parent) = readable(tree, visibility, LINKS)? else {
        return Ok((Vec::new(), true));
    };
    let names = parent.children_bytes().take(MAX_SCANNED_NAMES);
    let mut names: Vec<&[u8]> = names.filter(|name| name.len() <= MAX_NAME_BYTES).collect();
    names.sort_unstable();
    let nodes = names.into_iter().take(MAX_ITEMS).filter_map(|name| {
        let name = std::str::from_utf8(name).ok()?;
        let stat = tree.get(&format!("{LINKS}/{name}"))?.stat();
        let has_child = |child: &str| tree.get(&format!("{LINKS}/{name}/{child}")).is_some();
        Some(LinkNode {
            name: name.to_owned(),
            mzxid: stat.mzxid,
            written_ms: stat.mtime,
            has_ended: has_child(END),
            is_switching: has_child(SWITCHING),
        })
    });
    let nodes: Vec<LinkNode> = nodes.collect();
    let is_complete = nodes.len() == parent.child_count();
    Ok((nodes, is_complete))
}

/// Returns the stored state of a link, if it has one and the caller may read it.
fn state(tree: &Tree, visibility: &ReadPermissions<'_>, name: &str) -> Option<Vec<u8>> {
    let node = readable(tree, visibility, &format!("{LINKS}/{name}")).ok()??;
    let data = node.data()?;
    (1..=MAX_STATE_BYTES)
        .contains(&data.len())
        .then(|| data.to_vec())
}

fn is_too_dense(json: &[u8]) -> bool {
    let containers = json.iter().filter(|byte| matches!(byte, b'{' | b'['));
    containers.count() > MAX_STATE_CONTAINERS
}

/// Tracks when links write their states by this server's clock, because the leader's may be minutes off.
#[derive(Default)]
pub(super) struct WriteTimes(Mutex<HashMap<String, ObservedWrite>>);

#[derive(Clone, Copy)]
struct ObservedWrite {
    mzxid: i64,
    /// The first and the last time that this version was observed, by the monotonic clock.
    first_ms: i64,
    last_ms: i64,
    /// Set if another version was observed shortly before, which proves that this one was recent.
    was_fresh: bool,
}

impl WriteTimes {
    /// Returns for each link whether it has written its state recently.
    fn sample(&self, nodes: &[LinkNode], now: ClockReading) -> Vec<bool> {
        let mut previous = self.0.lock();
        let mut current = HashMap::new();
        let recent = nodes.iter().map(|node| {
            let before = previous.get(&node.name);
            let observation = match before.filter(|before| before.mzxid == node.mzxid) {
                Some(same) => ObservedWrite {
                    last_ms: now.mono_ms,
                    ..*same
                },
                None => ObservedWrite {
                    mzxid: node.mzxid,
                    first_ms: now.mono_ms,
                    last_ms: now.mono_ms,
                    was_fresh: before
                        .is_some_and(|before| now.mono_ms - before.last_ms < STOPPED_AFTER_MS),
                },
            };
            current.insert(node.name.clone(), observation);
            // Without an earlier observation, only the leader's clock is available.
            let is_fresh =
                observation.was_fresh || now.wall_ms - node.written_ms < STOPPED_AFTER_MS;
            is_fresh && now.mono_ms - observation.first_ms < STOPPED_AFTER_MS
        });
        let recent = recent.collect();
        *previous = current;
        recent
    }
}

fn readable<'t>(
    tree: &'t Tree,
    visibility: &ReadPermissions<'_>,
    path: &str,
) -> Result<Option<NodeRef<'t>>, Problem> {
    match tree.get(path) {
        Some(node) if !visibility.may_read(tree, node) => Err(ErrorCode::NoAuth.into()),
        node => Ok(node),
    }
}

fn describe(node: &LinkNode, data: Option<&[u8]>, is_recent: bool) -> Link {
    let record = data.and_then(|data| Record::parse(&node.name, data).ok());
    let has_failed = record.as_ref().is_some_and(|record| record.problems.failed);
    let works = is_recent && !node.has_ended && !has_failed;
    let progress = record.map(|Record { state, problems }| {
        // The lag of a link that is stopped or syncing is unknown.
        let is_following = works && !state.is_syncing();
        LinkProgress {
            lag_ms: is_following.then(|| state.lag().ms),
            cut_off: is_following && state.cut_off_ms().is_some(),
            time_ms: u64::try_from(state.time).ok(),
            source_heard_ms: u64::try_from(state.source_heard)
                .ok()
                .filter(|time| *time != 0),
            applied: Some(state.applied),
            copies: Some(state.copies),
            cursor: (!state.is_syncing()).then(|| (&state.cursor).into()),
            from: Some(state.from).filter(|id| !id.is_empty()),
            map: state.map,
            conflicts: state.conflicts,
            unreadable: problems.unreadable,
            missing_subtrees: problems.missing_subtrees,
            failed: problems.failed,
        }
    });
    Link {
        name: node.name.clone(),
        works,
        written_ms: node.written_ms,
        ended: node.has_ended,
        switching: node.is_switching,
        progress,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(mzxid: i64) -> LinkNode {
        LinkNode {
            name: "a".to_owned(),
            mzxid,
            written_ms: 1_000_000,
            has_ended: false,
            is_switching: false,
        }
    }

    #[test]
    fn liveness_does_not_depend_on_the_leaders_clock() {
        // This server's clock is a minute ahead of or behind the leader's.
        for (wall_ms, at_first_sight) in [(1_060_000, false), (940_000, true)] {
            let times = WriteTimes::default();
            let is_recent = |mzxid, mono_ms| {
                times.sample(&[node(mzxid)], ClockReading { mono_ms, wall_ms }) == [true]
            };
            assert_eq!(is_recent(1, 0), at_first_sight);
            assert!(is_recent(2, 5000));
            assert!(is_recent(2, 4999 + STOPPED_AFTER_MS));
            assert!(!is_recent(2, 5000 + STOPPED_AFTER_MS));
            assert!(is_recent(3, 6000 + STOPPED_AFTER_MS));
            assert_eq!(is_recent(4, 9 * STOPPED_AFTER_MS), at_first_sight);
        }
    }

    #[test]
    fn lag_is_known_only_while_the_link_follows_its_source() {
        let show = |keys: &str, is_recent| {
            let data = format!(r#"{{{keys},"head":"0x9","time":7000,"heard":9000}}"#);
            let link = describe(&node(1), Some(data.as_bytes()), is_recent);
            (link.works, link.progress.unwrap().lag_ms)
        };
        assert_eq!(show(r#""place":"0x7""#, true), (true, Some(2000)));
        assert_eq!(show(r#""place":{"at":"0x9"}"#, true), (true, Some(0)));
        assert_eq!(show(r#""place":null"#, true), (true, None));
        assert_eq!(show(r#""place":"0x7""#, false), (false, None));
        assert_eq!(show(r#""place":"0x7","failed":true"#, true), (false, None));
        for other in ["[]", "hello", r#"{"map":{"/c":1}}"#] {
            assert_eq!(
                describe(&node(1), Some(other.as_bytes()), true).progress,
                None
            );
        }
    }
}
