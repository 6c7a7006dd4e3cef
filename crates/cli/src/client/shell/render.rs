//! Formats results, events and errors as zkCli.sh 3.9.5 does.

use std::fmt::Write as _;

use zooid_client::{
    Acl, Error, ErrorCode, FailedAttempt, NoReplyReason, SessionState, WatchedEvent, perms,
};
use zooid_proto::path::{PathError, parent};
use zooid_proto::reserved::{CLOSED, is_guarded};
use zooid_subtree::Problem;

use crate::terminal::advice;
use crate::terminal::causes::read_only_cause;
use crate::terminal::text::shown;

/// Escapes control characters other than newline and tab, if the text is for a terminal.
pub(super) fn escape_if(is_terminal: bool, text: &str) -> String {
    if !is_terminal {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len());
    for segment in text.split_inclusive(['\n', '\t']) {
        let content = segment.trim_end_matches(['\n', '\t']);
        out += &shown(content);
        out += &segment[content.len()..];
    }
    out
}

pub(super) fn nodes(count: u64) -> String {
    format!("{count} node{}", if count == 1 { "" } else { "s" })
}

pub(super) fn acl_entry(entry: &Acl<'_>) -> String {
    let letters: String = perms::letters(entry.perms).collect();
    format!("'{},'{}\n: {letters}", entry.id.scheme(), entry.id.name())
}

/// Draws Netty's hex dump, with 16 bytes per row.
pub(super) fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return "\n".to_owned();
    }
    let line = "-".repeat(49);
    let head: String = (0..16).map(|column| format!("  {column:x}")).collect();
    let mut out = format!(
        "         +{line}+\n         |{head} |\n+--------+{line}+{}+\n",
        "-".repeat(16)
    );
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let is_printable = |byte: &u8| (0x20..0x7f).contains(byte);
        let text = bytes.iter().map(|byte| {
            if is_printable(byte) {
                char::from(*byte)
            } else {
                '.'
            }
        });
        let text: String = text.collect();
        let _ = writeln!(out, "|{:08x}|{hex:48} |{text:16}|", row * 16);
    }
    let _ = writeln!(out, "+--------+{line}+{}+", "-".repeat(16));
    out
}

pub(super) fn event(event: &WatchedEvent) -> String {
    format!(
        "WatchedEvent state:SyncConnected type:{} path:{} zxid: {}",
        event.kind, event.path, event.zxid
    )
}

pub(super) fn session_event(state: SessionState) -> String {
    let name = match state {
        SessionState::Disconnected => "Disconnected",
        SessionState::Connected => "SyncConnected",
        SessionState::ConnectedReadOnly => "ConnectedReadOnly",
        SessionState::Expired => "Expired",
        SessionState::AuthFailed => "AuthFailed",
        SessionState::Closed => "Closed",
    };
    format!("WatchedEvent state:{name} type:None path:null zxid: -1")
}

pub(super) fn prompt_state(state: SessionState) -> &'static str {
    match state {
        SessionState::Disconnected => "CONNECTING",
        SessionState::Connected => "CONNECTED",
        SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
        SessionState::AuthFailed => "AUTH_FAILED",
        SessionState::Expired | SessionState::Closed => "CLOSED",
    }
}

/// Describes a problem with one node, and how to resolve it.
pub(super) fn problem(problem: &Problem) -> String {
    shown(&match problem {
        Problem::Unreadable(path) => format!("Insufficient permission : {path}"),
        Problem::CreateRejected(cause @ Error::Refused { path, .. })
            if cause.code() == Some(ErrorCode::NoAuth) =>
        {
            let (text, parent) = (error(cause), parent(path).unwrap_or("/"));
            format!(
                "{text} (the ACL of {parent} denies CREATE: authenticate as a user who has it, or as super)"
            )
        }
        Problem::CreateRejected(cause) | Problem::Rejected(cause) => error(cause),
        Problem::Conflict { .. } => format!("{problem} (-f overwrites it)"),
        Problem::TypeConflict(_) => format!("{problem} (-f keeps that type)"),
        _ => problem.to_string(),
    })
}

/// Describes a client error. The spaces before some colons are those of zkCli.sh.
pub(super) fn error(error: &Error) -> String {
    match error {
        Error::Refused { path, .. } | Error::Multi { path, .. } => rejection(error, path),
        Error::Lost { path, loss, .. } => match loss {
            NoReplyReason::Connection => format!(
                "KeeperErrorCode = ConnectionLoss for {path}: the connection was lost before the \
                 reply, so the request may or may not have been applied"
            ),
            NoReplyReason::Expired => format!("KeeperErrorCode = Session expired for {path}"),
            NoReplyReason::AuthFailed => format!("KeeperErrorCode = AuthFailed for {path}"),
            NoReplyReason::Closed => "Not connected".to_owned(),
        },
        Error::Path { path, source, .. } => path_error(path, *source),
        Error::Connect { attempts } => {
            let each: Vec<String> = attempts.iter().map(attempt).collect();
            each.join("\n")
        }
        other => other.to_string(),
    }
}

fn rejection(error: &Error, path: &str) -> String {
    match error.code() {
        Some(ErrorCode::NoNode) => format!("Node does not exist: {path}"),
        Some(ErrorCode::NodeExists) => format!("Node already exists: {path}"),
        Some(ErrorCode::NotEmpty) => format!("Node not empty: {path}"),
        Some(ErrorCode::NoChildrenForEphemerals) => {
            format!("Ephemerals cannot have children: {path}")
        }
        Some(ErrorCode::NoAuth) if path == CLOSED => {
            format!(
                "Insufficient permission : {path} (a fence needs ADMIN from the subtree ACLs that it affects, and when ACLs protect other nodes, only super may change this one: connect as an administrator, or run `addauth` first)"
            )
        }
        Some(ErrorCode::NoAuth) if is_guarded(path) => {
            format!(
                "Insufficient permission : {path} (only `zooid admin`, `limit`, `user` and `reload` change this node)"
            )
        }
        Some(ErrorCode::NoAuth) => format!("Insufficient permission : {path}"),
        Some(ErrorCode::InvalidAcl) => format!("Acl is not valid : {path}"),
        Some(ErrorCode::BadArguments) => format!("Arguments are not valid : {path}"),
        Some(ErrorCode::BadVersion) => format!("version No is not valid : {path}"),
        Some(ErrorCode::NotReadOnly) => {
            format!("Not a read-only call: {path}{}", read_only_cause(error))
        }
        Some(ErrorCode::QuotaExceeded) => format!("Quota has exceeded : {path}"),
        Some(ErrorCode::ReconfigInProgress) => "Another reconfiguration is in progress -- \
             concurrent reconfigs not supported (yet)"
            .to_owned(),
        Some(ErrorCode::NewConfigNoQuorum) => "No quorum of new config is connected and \
             up-to-date with the leader of last commmitted config - try invoking reconfiguration \
             after new servers are connected and synced"
            .to_owned(),
        Some(ErrorCode::ReconfigDisabled) => "KeeperErrorCode = Reconfig is disabled".to_owned(),
        Some(ErrorCode::NoWatcher) => format!("KeeperErrorCode = No such watcher for {path}"),
        Some(code @ ErrorCode::SessionClosedRequireSaslAuth) if !path.is_empty() => {
            format!(
                "KeeperErrorCode = {} for {path}\n{}",
                code.name(),
                advice::LOG_IN
            )
        }
        Some(code) if path.is_empty() => format!("KeeperErrorCode = {}", code.name()),
        Some(code) => format!("KeeperErrorCode = {} for {path}", code.name()),
        None => error.to_string(),
    }
}

fn path_error(path: &str, error: PathError) -> String {
    match error {
        PathError::Empty => "Path length must be > 0".to_owned(),
        PathError::NoLeadingSlash => format!("Path must start with / character: {path}"),
        PathError::TrailingSlash => format!("Path must not end with / character: {path}"),
        other => format!("Invalid path {path}: {other}"),
    }
}

/// Describes a failed connection attempt, and what to check.
fn attempt(attempt: &FailedAttempt) -> String {
    let (address, reason) = (&attempt.address, &attempt.reason);
    match advice::for_attempt(attempt) {
        Some(advice) => format!("Cannot connect to {address}: {reason}.\n{advice}"),
        None => format!("Cannot connect to {address}: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_connection_names_the_server_and_what_to_check() {
        let text = error(&Error::Connect {
            attempts: vec![FailedAttempt {
                address: "h:1".into(),
                reason: "connection refused".into(),
                refused: true,
                kind: zooid_client::FailureKind::Other,
            }],
        });
        assert!(text.starts_with("Cannot connect to h:1: connection refused.\n"));
        assert!(text.contains("zooid serve"), "{text}");
    }
}
