//! Checks the paths that a write names, before the member prepares or forwards it.

use super::SubtreeCheck;
use super::validation::SEQUENCE_DIGITS;
use crate::protocol::keeper_multi;
use parking_lot::RwLock;
use zooid_proto::client::{MultiOp, SetAclRequest, create_mode};
use zooid_proto::keeper::{Operation, WriteOp};
use zooid_proto::path::{CONFIG, parent};
use zooid_proto::records::perms;
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Str, counter_jump_target};
use zooid_tree::Tree;

/// Returns the position of the first operation that a rule denies. The caller must hold no lock.
///
/// # Errors
/// The request is malformed. It must not reach a leader, which might read it differently.
pub(crate) fn denied_operation(
    check: &SubtreeCheck<'_>,
    tree: &RwLock<Tree>,
    op: OpCode,
    body: &[u8],
) -> Result<Option<usize>, ErrorCode> {
    let (from, malformed) = (&mut Reader::of_request(body), ErrorCode::MarshallingError);
    let is_permitted = match op {
        OpCode::CloseSession | OpCode::Sync => true,
        OpCode::Reconfig => check.requires(CONFIG, perms::WRITE),
        OpCode::SetAcl => {
            let request = SetAclRequest::read(from).map_err(|_| malformed)?;
            let path = text(&request.path);
            may_write(check, path, perms::ADMIN) && check.may_restrict_ancestor(path)
        }
        OpCode::Multi => {
            let parts = keeper_multi::decode(body).ok_or(malformed)?;
            return Ok(parts.iter().position(|it| !permits(check, tree, it)));
        }
        _ => {
            let write = WriteOp::read(op.code(), from).map_err(|_| malformed)?;
            permits(check, tree, &write)
        }
    };
    Ok((!is_permitted).then_some(0))
}

fn permits(check: &SubtreeCheck<'_>, tree: &RwLock<Tree>, write: &WriteOp<'_>) -> bool {
    use MultiOp::{Check, Create, Create2, CreateContainer, CreateTtl, Delete, SetData};
    match write {
        WriteOp::Standard(Create(r) | Create2(r))
            if counter_jump_target(r.acl.as_deref()).is_some() =>
        {
            let path = text(&r.path);
            check.requires(parent(path).unwrap_or("/"), perms::ADMIN)
                && may_create(check, path, r.flags)
        }
        WriteOp::Standard(Create(r) | Create2(r) | CreateContainer(r)) => {
            may_create(check, text(&r.path), r.flags)
        }
        WriteOp::Standard(CreateTtl(r)) => may_create(check, text(&r.path), r.flags),
        WriteOp::CreateIfNotExists(r) => {
            // ClickHouse sends this for every ancestor of its own subtree. For an existing one it is only a read.
            let path = text(&r.path);
            let is_ancestor = !create_mode::is_sequential(r.flags)
                && check.acls.rules_below(path).next().is_some()
                && tree.read().get(path).is_some();
            match is_ancestor {
                true => check.may_read(path),
                false => may_create(check, path, r.flags),
            }
        }
        WriteOp::Standard(Delete(r)) | WriteOp::TryRemove(r) => {
            may_write(check, text(&r.path), perms::DELETE)
        }
        WriteOp::RemoveRecursive(r) => {
            let top = text(&r.path);
            let mut below = check.acls.rules_below(top);
            check.requires(top, perms::DELETE)
                && below.all(|rule| check.requires(&rule.path, perms::DELETE))
                && check.may_remove_quotas(top)
        }
        WriteOp::Standard(SetData(r)) => may_write(check, text(&r.path), perms::WRITE),
        WriteOp::Standard(Check(r)) | WriteOp::CheckNotExists(r) => check.may_read(text(&r.path)),
        WriteOp::CheckStat(r) => check.may_read(text(&r.path)),
        // An operation that is not listed here must not pass unchecked.
        _ => false,
    }
}

/// A sequential create of `/kafka` makes a sibling of that node, which the rule at `/kafka` does not cover.
fn may_create(check: &SubtreeCheck<'_>, path: &str, flags: i32) -> bool {
    match create_mode::is_sequential(flags) {
        true => may_write(
            check,
            &format!("{path}{:0SEQUENCE_DIGITS$}", 0),
            perms::CREATE,
        ),
        false => may_write(check, path, perms::CREATE),
    }
}

fn may_write(check: &SubtreeCheck<'_>, path: &str, wanted: i32) -> bool {
    check.requires(path, wanted) && check.may_change_quota(path)
}

fn text<'p>(path: &'p Str<'_>) -> &'p str {
    path.as_deref().unwrap_or_default()
}
