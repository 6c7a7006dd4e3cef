//! Prepares the create that raises its parent's sequence counter (`counter_jump` in `zooid_proto`).

use super::{PrepContext, validated};
use crate::access::auth::is_administrator;
use zooid_proto::client::{CreateRequest, create_mode};
use zooid_proto::path::parent;
use zooid_proto::records::{Acl, StatPersisted, perms};
use zooid_proto::txn::Txn;
use zooid_proto::{ErrorCode, HIGH_CHILD_COUNTER, OpCode, counter_jump_target};

#[inline]
pub(super) fn is_jump(request: &CreateRequest<'_>) -> bool {
    counter_jump_target(request.acl.as_deref()).is_some()
}

impl PrepContext<'_> {
    /// Creates the child with the open ACL, and raises its parent's counter to the requested value. `earlier` has the
    /// preceding entries of the multi.
    ///
    /// Permissions are checked first. A client can therefore send this operation alone, which changes nothing, and
    /// learn from `BadArguments` that a jump would be permitted.
    #[cold]
    pub(super) fn jump_counter<'b>(
        &mut self,
        op: OpCode,
        mut request: CreateRequest<'b>,
        earlier: &[Txn<'b>],
    ) -> Result<Txn<'b>, ErrorCode> {
        let next = counter_jump_target(request.acl.as_deref()).ok_or(ErrorCode::InvalidAcl)?;
        self.session()?;
        let path = validated(request.path.clone())?;
        let parent_path = parent(&path).ok_or(ErrorCode::BadArguments)?;
        let node = self.existing(parent_path)?;
        for wanted in [perms::ADMIN, perms::CREATE, perms::DELETE] {
            self.allowed(&node, wanted)?;
        }
        // The client's member checks the subtree ACLs, but one without the extension sees only a create here.
        let (settings, ids) = (self.settings, self.requester.ids);
        let rules = self.requester.subtree_acls.and_then(|rules| rules.get());
        if rules.is_some_and(|rules| !rules.permits(settings, parent_path, perms::ADMIN, ids)) {
            return Err(ErrorCode::NoAuth);
        }
        // Nothing lowers a counter, and a parent such as `/` cannot be recreated.
        let is_raise = node.stat.is_some_and(|stat| next > stat.cversion);
        if is_raise && next >= HIGH_CHILD_COUNTER && !is_administrator(ids) {
            return Err(ErrorCode::NoAuth);
        }
        let follows_step = matches!(
            earlier,
            [.., Txn::Create(created) | Txn::Create2(created), Txn::Delete(deleted)]
                if created.path == path && deleted.path == path
        );
        if !follows_step || request.flags != create_mode::PERSISTENT {
            return Err(ErrorCode::BadArguments);
        }

        request.acl = Some(vec![Acl::new(perms::ALL, "world", "anyone")]);
        let mut txn = self.create(op, request.into())?;
        let (Txn::Create(created) | Txn::Create2(created)) = &mut txn else {
            unreachable!("a create yields its own kind of transaction");
        };
        let node = self.existing(parent_path)?;
        let stat = node.stat.expect("an existing node has a state");
        if next > stat.cversion {
            created.parent_cversion = next;
            let cversion = next;
            let stat = StatPersisted { cversion, ..stat };
            self.view.set_stat(self.zxid, parent_path, Some(stat), node);
        }
        Ok(txn)
    }
}
