//! Produces audit log entries for client writes (`AuditHelper` in Java). Entries borrow the data
//! that the core already holds. With auditing disabled, a write costs one branch.

use crate::Settings;
use crate::access::auth::{display_user, is_credential, user_of};
use std::net::IpAddr;
use std::sync::Arc;
use zooid_proto::OpCode;
use zooid_proto::client::create_mode;
use zooid_proto::records::{Acl, Id, perms};

/// Receives audit log entries.
pub trait Auditor: Send + Sync {
    /// Whether a write may start. Returns `false` if the operator requires every write to be
    /// audited and the audit log is currently unwritable.
    fn admits(&self) -> bool;

    /// Records an entry. This must not block, because it would stall the whole server.
    fn note(&self, line: &AuditEntry<'_>);

    /// Records an entry for an extension, which has no [`Operation`] of its own, under `name`.
    fn note_extension(&self, _name: &'static str, line: &AuditEntry<'_>) {
        self.note(line);
    }

    /// The numbers of entries written and dropped since startup.
    fn counts(&self) -> [u64; 2];

    /// Reports a reload, which can enable a scheme whose users the log must name.
    fn reload(&self, _settings: &Settings) {}
}

/// Writes the actions of administrators to the server's log while auditing is disabled. It omits
/// their writes of application data, of which a restore makes millions.
pub(crate) struct ServerLog;

impl Auditor for ServerLog {
    fn admits(&self) -> bool {
        true
    }

    fn note(&self, line: &AuditEntry<'_>) {
        let is_system = line
            .path
            .is_some_and(|path| path.starts_with("/zookeeper/"));
        if matches!(line.operation, Operation::Reconfig | Operation::SetAcl)
            || is_system && line.outcome == Outcome::Success
        {
            self.note_extension(line.operation.name(), line);
        }
    }

    fn note_extension(&self, operation: &'static str, line: &AuditEntry<'_>) {
        if let Some((ids, ip)) = line.client
            && let Some(id) = ids.iter().find(|id| is_credential(id))
        {
            tracing::info!(user = id.name(), %ip, operation, subject = line.path, result = line.outcome.name(), "administrator action");
        }
    }

    fn counts(&self) -> [u64; 2] {
        [0; 2]
    }
}

/// One audit log entry.
#[derive(Debug, Clone, Copy)]
pub struct AuditEntry<'a> {
    /// The session that made the request, or that owned the ephemeral node.
    pub session: Option<i64>,
    /// The client's identities and address, or `None` for an action of the server itself.
    pub client: Option<(&'a Arc<[Id<'static>]>, IpAddr)>,
    /// The audited operation.
    pub operation: Operation,
    /// The path of the affected node.
    pub path: Option<&'a str>,
    /// The create mode that a create requested.
    pub node_type: Option<&'static str>,
    /// The ACL that the client set.
    pub acl: Option<&'a str>,
    /// The result of the operation.
    pub outcome: Outcome,
}

/// The result of an audited operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Outcome {
    Success,
    Failure,
    /// The operation has started, and its result will not be logged.
    Invoked,
}

/// An audited operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Operation {
    Create,
    Delete,
    SetData,
    SetAcl,
    /// A failed multi. A successful multi is logged as its individual operations.
    Multi,
    Reconfig,
    /// An ephemeral node was deleted because its session ended.
    EndOfSession,
    /// An operator closed a session.
    CloseSession,
    Start,
    Stop,
}

impl Operation {
    /// The operation's name in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Operation::Create => "create",
            Operation::Delete => "delete",
            Operation::SetData => "setData",
            Operation::SetAcl => "setAcl",
            Operation::Multi => "multiOperation",
            Operation::Reconfig => "reconfig",
            Operation::EndOfSession => "ephemeralZNodeDeletionOnSessionCloseOrExpire",
            Operation::CloseSession => "closeSession",
            Operation::Start => "serverStart",
            Operation::Stop => "serverStop",
        }
    }

    pub(crate) fn of(op: OpCode) -> Option<Operation> {
        Some(match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                Operation::Create
            }
            OpCode::Delete => Operation::Delete,
            OpCode::SetData => Operation::SetData,
            OpCode::SetAcl => Operation::SetAcl,
            OpCode::Multi => Operation::Multi,
            OpCode::Reconfig => Operation::Reconfig,
            _ => return None,
        })
    }
}

impl Outcome {
    /// The result's name in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Outcome::Success => "success",
            Outcome::Failure => "failure",
            Outcome::Invoked => "invoked",
        }
    }
}

/// Returns the user names of `ids` for the audit log, skipping identities of disabled schemes.
pub fn users<'a>(settings: &'a Settings, ids: &'a [Id<'_>]) -> impl Iterator<Item = &'a str> {
    let names = ids.iter().map(|id| display_user(settings, id));
    names.filter(|name| !name.trim().is_empty())
}

impl AuditEntry<'_> {
    /// Creates an entry for an action of the server itself.
    pub fn for_server(operation: Operation, outcome: Outcome) -> Self {
        AuditEntry {
            session: None,
            client: None,
            operation,
            path: None,
            node_type: None,
            acl: None,
            outcome,
        }
    }
}

/// The names of `CreateMode` in Java.
pub(crate) fn type_name(flags: i32) -> Option<&'static str> {
    Some(match flags {
        create_mode::PERSISTENT => "persistent",
        create_mode::EPHEMERAL => "ephemeral",
        create_mode::PERSISTENT_SEQUENTIAL => "persistent_sequential",
        create_mode::EPHEMERAL_SEQUENTIAL => "ephemeral_sequential",
        create_mode::CONTAINER => "container",
        create_mode::PERSISTENT_WITH_TTL => "persistent_with_ttl",
        create_mode::PERSISTENT_SEQUENTIAL_WITH_TTL => "persistent_sequential_with_ttl",
        _ => return None,
    })
}

/// Formats an ACL as Java does, with no separator between entries, but masks password hashes.
pub(crate) fn format_acl(acl: &[Acl<'_>]) -> String {
    let mut shown = String::new();
    for entry in acl {
        let (scheme, name) = (entry.id.scheme(), user_of(&entry.id));
        shown.extend([scheme, ":", name, ":"]);
        if name.len() < entry.id.name().len() {
            shown.push_str("x:");
        }
        shown.extend(perms::letters(entry.perms));
    }
    shown
}
