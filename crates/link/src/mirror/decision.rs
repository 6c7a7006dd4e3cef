//! Decides, without I/O, what becomes of each write of a rejected multi.

use zooid_client::Acl;
use zooid_subtree::acl::transitional;

use super::batch::{Action, Expected, Write};

/// A target node, as the preceding writes of the multi leave it.
#[derive(Debug, Clone, Default)]
pub(super) struct TargetNode {
    pub(super) data: Option<Vec<u8>>,
    /// `None` until a decision needs it.
    pub(super) acl: Option<Vec<Acl<'static>>>,
    /// `None` if this multi creates the node.
    pub(super) version: Option<i32>,
    pub(super) children: i32,
    pub(super) is_ephemeral: bool,
    /// Set once a write of this multi has been resolved in favour of the source.
    pub(super) is_resolved: bool,
    /// Set if another client's version is kept.
    pub(super) is_foreign: bool,
}

impl TargetNode {
    /// Returns whether another client has written to the node.
    pub(super) fn is_foreign(&self, write: &Write) -> bool {
        let differs = |own: Expected| self.version.is_none_or(|found| !own.matches(found));
        self.is_foreign || !self.is_resolved && write.version.is_some_and(differs)
    }
}

/// What the target has at the path of a write.
#[derive(Debug, Default)]
pub(super) struct Existing {
    pub(super) node: Option<TargetNode>,
    pub(super) parent: Option<TargetNode>,
    /// For a delete: the children that the link did not expect.
    pub(super) children: Vec<String>,
    /// For a delete: whether the only child names the owner of a copied ephemeral node.
    pub(super) has_owner: bool,
    /// For a set: whether the source has since deleted or hidden the node, and with it its ACL.
    pub(super) is_gone_from_source: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Policy {
    pub(super) overwrites: bool,
    /// A replayed change may already be in effect, or superseded.
    pub(super) is_replay: bool,
    /// Set if ephemeral nodes are skipped, and the source cannot be asked for a node's mode.
    pub(super) skips_unknown_nodes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resolution {
    /// Sends the write. A delete removes the node's children first.
    Apply,
    /// Creates the missing ancestors, and sends the write.
    CreateAncestors,
    /// Creates the node that was to be set.
    Recreate,
    /// Sets the data of the existing node.
    SetData,
    /// Sets its data and its ACL.
    SetDataAndAcl,
    /// Drops a write that is already in effect. Later writes apply to the node.
    Adopt,
    /// Drops the write, and leaves the node to another client.
    Keep,
    /// Drops the write.
    Skip,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConflictKind {
    Exists,
    Changed,
    Missing,
    Children,
}

impl ConflictKind {
    /// Returns its name in the log, the state and the metrics.
    pub(super) fn word(self) -> &'static str {
        match self {
            ConflictKind::Exists => "exists",
            ConflictKind::Changed => "changed",
            ConflictKind::Missing => "missing",
            ConflictKind::Children => "children",
        }
    }
}

/// Returns what to do with a write, and the conflict to report.
pub(super) fn decide(
    write: &Write,
    existing: &Existing,
    policy: Policy,
) -> (Resolution, Option<ConflictKind>) {
    use ConflictKind::{Changed, Children, Exists, Missing};
    use Resolution::{Adopt, Apply, CreateAncestors, Keep, Recreate, SetData, SetDataAndAcl, Skip};

    let node = existing.node.as_ref();
    let is_foreign = node.is_some_and(|node| node.is_foreign(write));
    // A node that the full sync left to the target is not overwritten by replayed changes either.
    let is_kept =
        write.version == Some(Expected::Foreign) || node.is_some_and(|node| node.is_foreign);
    let wins = policy.overwrites || policy.is_replay && !is_kept;
    let may_create = wins && !policy.is_replay;
    let (resolution, kind) = match (&write.action, node) {
        (Action::Create { data, acl, .. }, Some(node)) => match node.acl.as_ref() == Some(acl) {
            true if node.data == *data => return (Adopt, None),
            _ if !wins => (Keep, Exists),
            true => (SetData, Exists),
            false => (SetDataAndAcl, Exists),
        },
        (Action::Create { .. }, None) => match &existing.parent {
            Some(parent) if !parent.is_ephemeral => return (Apply, None),
            None if may_create => (CreateAncestors, Missing),
            _ => (Skip, Missing),
        },
        (Action::Set { .. }, Some(_)) if !is_foreign => return (Apply, None),
        (Action::Set { .. }, Some(_)) if existing.is_gone_from_source => (Keep, Changed),
        (Action::Set { data, acl }, Some(node)) => {
            let acls = node.acl.as_ref().zip(acl.as_ref());
            let has_other_readers =
                acls.is_some_and(|(current, wanted)| transitional(current, wanted).is_some());
            match has_other_readers {
                false if node.data == *data => return (Adopt, None),
                _ if !wins => (Keep, Changed),
                false => (Apply, Changed),
                true => (SetDataAndAcl, Changed),
            }
        }
        // Most likely a skipped ephemeral node that was created before this instance started.
        (Action::Set { acl: None, .. }, None)
            if write.version.is_none() && policy.skips_unknown_nodes =>
        {
            return (Skip, None);
        }
        (Action::Set { acl, .. }, None) => match &existing.parent {
            Some(_) if may_create && acl.is_some() => (Recreate, Missing),
            _ => (Skip, Missing),
        },
        (Action::Delete, Some(_)) if existing.children.is_empty() => match is_foreign {
            true => (if wins { Apply } else { Keep }, Changed),
            false => return (Apply, None),
        },
        // In a replay, the children belong to a later incarnation of the node or to another client.
        (Action::Delete, Some(_)) if policy.overwrites => (Apply, Children),
        // Children alone do not make a node another client's: a full sync may still delete it.
        (Action::Delete, Some(_)) => (if is_foreign && !wins { Keep } else { Skip }, Children),
        (Action::Delete, None) | (Action::Acl(..), _) => return (Skip, None),
    };
    (resolution, (!policy.is_replay).then_some(kind))
}

#[cfg(test)]
mod tests {
    use super::ConflictKind::*;
    use super::Expected::{Foreign, Version};
    use super::Resolution::*;
    use super::*;
    use zooid_client::{CreateMode, acl, perms};

    #[test]
    fn each_write_has_one_resolution_per_policy() {
        let (open, private) = (&acl::open()[..], &[Acl::new(perms::ALL, "sasl", "ann")][..]);
        let write = |action, version| Write {
            version,
            ..Write::new("/a".to_owned(), action)
        };
        let create = |data: &str, acl: &[Acl<'static>]| {
            let (data, acl, mode) = (Some(data.into()), acl.to_vec(), CreateMode::Persistent);
            write(Action::Create { data, acl, mode }, None)
        };
        let set = |data: &str, acl: Option<&[Acl<'static>]>, version| {
            let (data, acl) = (Some(data.into()), acl.map(Vec::from));
            write(Action::Set { data, acl }, version)
        };
        let delete = |version| write(Action::Delete, Some(version));
        let node = TargetNode {
            data: Some("old".into()),
            acl: Some(open.to_vec()),
            version: Some(1),
            ..TargetNode::default()
        };
        let orphan = Existing::default;
        let below = |is_ephemeral| Existing {
            parent: Some(TargetNode {
                is_ephemeral,
                ..node.clone()
            }),
            ..orphan()
        };
        let leaf = || Existing {
            node: Some(node.clone()),
            ..below(false)
        };
        let branch = || Existing {
            children: vec!["child".to_owned()],
            ..leaf()
        };
        // The resolutions are for `refuse`, `overwrite`, and a replay with each.
        #[rustfmt::skip]
        let table = [
            (create("new", open), below(false), None, [Apply; 4]),
            (create("new", open), below(true), Some(Missing), [Skip; 4]),
            (create("new", open), orphan(), Some(Missing), [Skip, CreateAncestors, Skip, Skip]),
            (create("old", open), leaf(), None, [Adopt; 4]),
            (create("new", open), leaf(), Some(Exists), [Keep, SetData, SetData, SetData]),
            (create("old", private), leaf(), Some(Exists), [Keep, SetDataAndAcl, SetDataAndAcl, SetDataAndAcl]),
            (set("new", None, None), leaf(), None, [Apply; 4]),
            (set("new", None, Some(Version(1))), leaf(), None, [Apply; 4]),
            (set("old", Some(open), Some(Version(0))), leaf(), None, [Adopt; 4]),
            (set("new", Some(open), Some(Version(0))), leaf(), Some(Changed), [Keep, Apply, Apply, Apply]),
            (set("new", Some(open), Some(Foreign)), leaf(), Some(Changed), [Keep, Apply, Keep, Apply]),
            (set("new", None, None), below(false), None, [Skip; 4]),
            (set("old", Some(private), Some(Foreign)), leaf(), Some(Changed), [Keep, SetDataAndAcl, Keep, SetDataAndAcl]),
            (set("new", None, Some(Version(0))), Existing { is_gone_from_source: true, ..leaf() }, Some(Changed), [Keep; 4]),
            (set("new", None, Some(Version(0))), below(false), Some(Missing), [Skip; 4]),
            (set("new", Some(private), None), below(false), Some(Missing), [Skip, Recreate, Skip, Skip]),
            (set("new", Some(private), None), orphan(), Some(Missing), [Skip; 4]),
            (delete(Version(1)), below(false), None, [Skip; 4]),
            (delete(Version(1)), leaf(), None, [Apply; 4]),
            (delete(Version(0)), leaf(), Some(Changed), [Keep, Apply, Apply, Apply]),
            (delete(Version(1)), branch(), Some(Children), [Skip, Apply, Skip, Apply]),
            (delete(Version(0)), branch(), Some(Children), [Keep, Apply, Skip, Apply]),
            (delete(Foreign), branch(), Some(Children), [Keep, Apply, Keep, Apply]),
        ];
        for (write, existing, conflict, resolutions) in table {
            let policies = [(false, false), (true, false), (false, true), (true, true)];
            for ((overwrites, is_replay), resolution) in policies.into_iter().zip(resolutions) {
                let policy = Policy {
                    overwrites,
                    is_replay,
                    skips_unknown_nodes: true,
                };
                assert_eq!(
                    decide(&write, &existing, policy),
                    (resolution, conflict.filter(|_| !is_replay)),
                    "{write:?} {existing:?} {policy:?}"
                );
            }
        }
    }
}
