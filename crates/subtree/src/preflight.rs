//! Asks a server what it would accept of a copy, with transactions that always fail and so change nothing.

use std::collections::{HashMap, HashSet};

use zooid_client::internal::expecting_denial;
use zooid_client::{Acl, Client, CreateMode, Error, ErrorCode, NoReplyReason, Op, perms};

use crate::acl;
use crate::path::child;
use crate::sequence::CounterFailure;
use crate::tracker::Problem;
use crate::write::{MAX_BATCH_BYTES, STEP_NODE, Write, jump_writes};

/// What the entries that a working ACL adds grant: enough to create children, raise the counter and set the final ACL.
const WORKING_PERMISSIONS: i32 = perms::ALL & !perms::WRITE;
/// No new node has this version.
const IMPOSSIBLE_VERSION: i32 = -2;
/// The encoded size of an ACL entry, without its scheme and ID.
const ACL_ENTRY_BYTES: usize = 12;

/// What a copy does below a new node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChildWrites {
    /// Nothing.
    None,
    /// It creates children, or raises the counter in steps.
    Children,
    /// It also raises the counter from the first to the second number, which is too far for steps.
    Jump(u32, u32),
}

/// The answers of one server.
///
/// A node whose ACL would deny this client the writes below it first gets a *working ACL*, and its own at the end. That
/// adds entries for this client or else for the node's readers, so it reveals nothing to anyone else.
pub struct Preflight {
    client: Client,
    /// The combinations of ACL and type that were probed.
    probed: HashSet<(String, bool, bool)>,
    working_acls: HashMap<String, Vec<Acl<'static>>>,
    accepted_bytes: usize,
}

impl Preflight {
    /// Creates one that has asked nothing yet.
    pub fn new(client: &Client) -> Preflight {
        Preflight {
            client: expecting_denial(client),
            probed: HashSet::new(),
            working_acls: HashMap::new(),
            accepted_bytes: MAX_BATCH_BYTES,
        }
    }

    /// Returns the working ACL of a parent with this ACL, if [`Preflight::check_node`] has found that it needs one.
    pub fn working_acl(&self, acl: &[Acl<'_>]) -> Option<Vec<Acl<'static>>> {
        if self.working_acls.is_empty() {
            return None;
        }
        self.working_acls.get(&acl::format(acl)).cloned()
    }

    /// Checks the type and the ACL of the node `path` by creating its like at `site`, a missing child of an existing
    /// node. A denial there proves nothing about the node, and is left to the copy's own writes.
    ///
    /// # Errors
    /// The connection or the session was lost.
    pub async fn check_node(
        &mut self,
        (path, site): (&str, &str),
        acl: &[Acl<'static>],
        mode: CreateMode,
        below: ChildWrites,
    ) -> Result<Option<Problem>, Error> {
        let has_ttl = matches!(mode, CreateMode::Ttl(_));
        let is_jump = matches!(below, ChildWrites::Jump(..));
        let may_deny = below != ChildWrites::None
            && !acl::is_granted_to_anyone(acl, perms::CREATE | perms::DELETE);
        if !(is_jump || has_ttl || may_deny || acl.iter().any(|entry| entry.id.scheme() != "world"))
        {
            return Ok(None);
        }
        // For a leaf, only the schemes matter, and a tree can have as many users as nodes.
        let key = match may_deny {
            true => acl::format(acl),
            false => acl.iter().map(|entry| entry.id.scheme()).collect(),
        };
        if !self.probed.insert((key, may_deny, has_ttl)) && !is_jump {
            return Ok(None);
        }
        let mode = if has_ttl {
            mode
        } else {
            CreateMode::Persistent
        };
        let path = path.to_owned();
        let (first_index, first_code) = self.probe(site, acl, mode, below).await?;
        match (first_index, ErrorCode::from_i32(first_code)) {
            (0, Some(ErrorCode::Unimplemented)) => return Ok(Some(Problem::TtlUnsupported(path))),
            (0, Some(ErrorCode::InvalidAcl)) => return Ok(Some(Problem::InvalidAcl(path))),
            (0, _) | (_, Some(ErrorCode::BadVersion)) => return Ok(None),
            _ if !may_deny && !is_jump => return Ok(None),
            _ => {}
        }
        let readers = acl.iter().filter(|entry| entry.perms & perms::READ != 0);
        let grant = |id| Acl {
            perms: WORKING_PERMISSIONS,
            id,
        };
        let own = vec![Acl::new(WORKING_PERMISSIONS, "auth", "")];
        let mut code = first_code;
        for added in [own, readers.map(|entry| grant(entry.id.clone())).collect()] {
            let working = [acl, &added].concat();
            match self.probe(site, &working, mode, below).await? {
                (_, found) if found == ErrorCode::BadVersion.code() => {
                    self.working_acls.insert(acl::format(acl), working);
                    return Ok(None);
                }
                (0, _) => {}
                (_, found) => code = found,
            }
        }
        Ok(match below {
            ChildWrites::Jump(current, next) => {
                let error = Error::Refused {
                    op: "Multi",
                    path: path.clone(),
                    code,
                };
                Some(Problem::Counter(CounterFailure::new(
                    path,
                    (current, next),
                    error,
                )))
            }
            // The client may create children, and the counter may need no raise.
            _ if first_index > 1 || code != ErrorCode::NoAuth.code() => None,
            _ => Some(Problem::ChildrenDenied(path)),
        })
    }

    /// Returns the index and the error code of the first operation that fails. `BadVersion` means that all passed.
    async fn probe(
        &self,
        site: &str,
        acl: &[Acl<'_>],
        mode: CreateMode,
        below: ChildWrites,
    ) -> Result<(usize, i32), Error> {
        let (step, open) = (child(site, STEP_NODE), zooid_client::acl::open());
        let jump = match below {
            ChildWrites::Jump(_, next) => jump_writes(site, next).to_vec(),
            _ => Vec::new(),
        };
        let mut ops = vec![Op::create(site, "", acl, mode)];
        if below != ChildWrites::None {
            ops.extend([
                Op::create(&step, "", &open, CreateMode::Persistent),
                Op::delete(&step, None),
            ]);
        }
        ops.extend(jump.iter().filter_map(Write::op));
        ops.push(Op::check(site, Some(IMPOSSIBLE_VERSION)));
        match self.client.multi(&ops).await {
            Err(Error::Multi { index, code, .. }) => Ok((index, code)),
            Err(Error::Refused { code, .. }) => Ok((0, code)),
            result => result.map(|_| (0, ErrorCode::Ok.code())),
        }
    }

    /// Checks that the server accepts a request that writes this node. One that does not may close the connection.
    ///
    /// # Errors
    /// The session was lost.
    pub async fn check_size(
        &mut self,
        path: &str,
        data_bytes: usize,
        acl: &[Acl<'_>],
    ) -> Result<Option<Problem>, Error> {
        let entry_bytes =
            |entry: &Acl<'_>| ACL_ENTRY_BYTES + entry.id.scheme().len() + entry.id.name().len();
        let bytes = data_bytes + acl.iter().map(entry_bytes).sum::<usize>();
        if bytes + path.len() <= self.accepted_bytes {
            return Ok(None);
        }
        let padding = vec![0; bytes];
        // A long-lived node can have any version, so this names a child that is most likely missing.
        let missing = child(path, "-");
        let ops = [Op::set(&missing, &padding[..], Some(IMPOSSIBLE_VERSION))];
        let is_oversized = match self.client.multi(&ops).await {
            Err(Error::Lost {
                loss: NoReplyReason::Connection,
                ..
            }) => true,
            Err(error @ Error::Lost { .. }) => return Err(error),
            Err(error) => error.code() == Some(ErrorCode::BadArguments),
            Ok(_) => false,
        };
        if !is_oversized {
            self.accepted_bytes = bytes + path.len();
        }
        Ok(is_oversized.then(|| Problem::TooLarge {
            path: path.to_owned(),
            bytes: data_bytes,
        }))
    }
}

/// Whether `found` is a working ACL for `wanted`, as an interrupted copy leaves it.
pub(crate) fn is_working_acl(found: &[Acl<'_>], wanted: &[Acl<'_>]) -> bool {
    found
        .split_at_checked(wanted.len())
        .is_some_and(|(own, added)| {
            acl::same(own, wanted)
                && !added.is_empty()
                && added.iter().all(|entry| entry.perms == WORKING_PERMISSIONS)
        })
}
