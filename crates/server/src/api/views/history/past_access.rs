//! Applies the rule for past values in [`visibility`](crate::api::visibility) to the nodes of a replay.

use crate::api::changes::{ReadRestrictions, path_hash};
use crate::api::visibility::ReadPermissions;
use std::cell::RefCell;
use std::sync::Arc;
use zooid_history::{EffectKind, ReadAccess, ReplaySource, parts};
use zooid_node::acl::masked;
use zooid_proto::Jute as _;
use zooid_proto::records::Acl;
use zooid_runtime::Server;

/// The number of denying ACL changes that are remembered. Beyond it, the last ACL of every deleted node counts as unknown.
const MAX_RESTRICTIONS: usize = 100_000;

/// The permissions of a caller who is not a super user.
pub(super) struct PastAccess<'a> {
    server: &'a Server,
    visibility: &'a ReadPermissions<'a>,
    source: &'a ReplaySource<'a>,
    /// Read on demand, because only deleted nodes need it.
    later: RefCell<Option<LaterAcls>>,
}

/// The ACL changes that follow a position in the log.
struct LaterAcls {
    after: i64,
    restrictions: ReadRestrictions,
    /// ACL changes up to this zxid may be missing.
    unknown_upto: i64,
}

impl<'a> PastAccess<'a> {
    pub(super) fn new(
        server: &'a Server,
        visibility: &'a ReadPermissions<'a>,
        source: &'a ReplaySource<'a>,
    ) -> PastAccess<'a> {
        PastAccess {
            server,
            visibility,
            source,
            later: RefCell::default(),
        }
    }

    fn last_acl_allows(&self, path: &str, czxid: i64, zxid: i64) -> bool {
        {
            let tree = self.server.shared.tree.read();
            if let Some(node) = tree.get(path).filter(|it| it.persisted().czxid == czxid) {
                return self.visibility.allows(tree.acl(node.acl()));
            }
        }
        let mut later = self.later.borrow_mut();
        later.take_if(|later| later.after > zxid);
        let later = later.get_or_insert_with(|| self.read_later_acls(zxid));
        later.unknown_upto <= zxid
            && (later.restrictions).allow(path_hash(path), zxid, self.visibility)
    }

    fn read_later_acls(&self, after: i64) -> LaterAcls {
        let (mut restrictions, mut unknown_upto) = (ReadRestrictions::default(), after);
        // All denying ACLs are alike to one caller, so one copy stands for them.
        let mut denied: Option<Arc<[Acl<'static>]>> = None;
        let scanned = self.source.scan(after, &mut |zxid, txn| {
            let Some(txn) = txn.filter(|_| restrictions.len() < MAX_RESTRICTIONS) else {
                unknown_upto = zxid;
                return;
            };
            for part in parts(txn) {
                match (EffectKind::of(part), part.path()) {
                    (Some(EffectKind::SetAcl { acl, .. }), Some(path)) => {
                        let copy = || acl.iter().map(owned).collect();
                        let denying = (!self.visibility.allows(acl))
                            .then(|| denied.get_or_insert_with(copy).clone());
                        restrictions.set_acl(path_hash(path), zxid, denying);
                    }
                    (Some(EffectKind::Create { .. }), Some(path)) => {
                        restrictions.create(path_hash(path));
                    }
                    _ => {}
                }
            }
        });
        LaterAcls {
            after,
            restrictions,
            unknown_upto: scanned.map_or(i64::MAX, |()| unknown_upto),
        }
    }
}

impl ReadAccess for PastAccess<'_> {
    fn may_read(&self, path: &str, czxid: i64, acl: &[Acl<'_>], zxid: i64) -> bool {
        self.visibility.allows(acl)
            && self.visibility.may_reach(path, path)
            && self.last_acl_allows(path, czxid, zxid)
    }

    /// The caller's own hash is no secret to it, and a revert of its own node needs it.
    fn mask(&self, acl: &mut [Acl<'static>]) {
        for entry in acl {
            if !self.visibility.ids().contains(&entry.id) {
                let hidden = owned(&masked(std::slice::from_ref(entry))[0]);
                *entry = hidden;
            }
        }
    }
}

fn owned(entry: &Acl<'_>) -> Acl<'static> {
    entry.clone().into_owned()
}
