//! Lists and closes client sessions across an ensemble.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use anyhow::Context as _;
use serde::Serialize;
use zooid_model::id::parse_hex;
use zooid_runtime::control::sessions::{CloseSession, ListSessions, ListedSession};

use crate::administrator::{Administrator, MemberEndpoint};

/// Selects sessions by ID, client address or user.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Selector {
    /// `0x` and hexadecimal digits, or a decimal number.
    Id(i64),
    /// `ip:ADDRESS`.
    Address(IpAddr),
    /// `SCHEME:NAME`.
    User(String),
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Selector, &'static str> {
        let selector = match text.split_once(':') {
            Some(("ip", address)) => address.parse().ok().map(Selector::Address),
            Some(("digest" | "sasl" | "x509" | "admin", _)) => {
                Some(Selector::User(text.to_owned()))
            }
            _ => parse_session_id(text).map(Selector::Id),
        };
        selector.ok_or("expected a session ID such as 0x1000a2b, ip:ADDRESS, digest:USER, sasl:USER, x509:SUBJECT or admin:NAME")
    }
}

/// Parses a session ID as clients log it: Java's and C's in hexadecimal, Go's and kazoo's in decimal.
///
/// A decimal ID has a sign or at least 17 digits, so it is never also a hexadecimal one.
fn parse_session_id(text: &str) -> Option<i64> {
    let unsigned = || text.trim().parse().ok().map(u64::cast_signed);
    parse_hex(text)
        .or_else(|| text.trim().parse().ok())
        .or_else(unsigned)
}

impl Selector {
    fn matches(&self, session: &ListedSession) -> bool {
        let connection = session.connection.as_ref();
        match self {
            Selector::Id(id) => session.session.0 == *id,
            Selector::Address(ip) => {
                connection.is_some_and(|it| it.client.ip() == ip.to_canonical())
            }
            Selector::User(user) => connection.is_some_and(|it| it.users.contains(user)),
        }
    }
}

/// A session of the ensemble.
#[derive(Debug, Serialize)]
pub struct Session {
    /// What its member reports.
    #[serde(flatten)]
    pub details: ListedSession,
    /// The server ID of the member that its client is connected to.
    pub member: Option<i64>,
    #[serde(skip)]
    reporter: MemberEndpoint,
}

/// The result of [`list`].
#[derive(Debug)]
pub struct SessionList {
    /// The selected sessions, the busiest first.
    pub sessions: Vec<Session>,
    /// A message for each member that did not answer.
    pub failures: Vec<String>,
    /// Whether a member has a leader. The list may be outdated otherwise.
    pub has_quorum: bool,
}

/// Lists the selected sessions, except the administrator's own.
///
/// # Errors
/// No member answers.
pub async fn list(
    admin: &Administrator,
    selector: Option<&Selector>,
) -> anyhow::Result<SessionList> {
    let (mut replies, mut failures) = admin.gather(&ListSessions::default()).await?;
    let has_quorum = replies.iter().any(|(_, reply)| reply.is_running);
    // A member outside the quorum keeps sessions that have ended.
    if has_quorum {
        let stale = replies.extract_if(.., |(_, reply)| !reply.is_running);
        failures.extend(stale.map(|(member, _)| format!("{member}: it has no leader")));
    } else {
        failures.push("recent changes: no member has a leader".to_owned());
    }
    let since_ms = |one: &ListedSession| one.connection.as_ref().map(|it| it.since_ms);
    let mut by_id = BTreeMap::<i64, Session>::new();
    for (reporter, reply) in replies {
        for details in reply.sessions {
            let id = details.session.0;
            // A member may not have noticed yet that its client has moved.
            if by_id
                .get(&id)
                .is_none_or(|known| since_ms(&known.details) < since_ms(&details))
            {
                let member = reporter.id.filter(|_| details.connection.is_some());
                by_id.insert(
                    id,
                    Session {
                        details,
                        member,
                        reporter: reporter.clone(),
                    },
                );
            }
        }
    }
    by_id.retain(|id, one| {
        Some(*id) != admin.session_id() && selector.is_none_or(|it| it.matches(&one.details))
    });
    let mut sessions = Vec::from_iter(by_id.into_values());
    sessions.sort_by_key(|one| {
        Reverse(
            one.details
                .connection
                .as_ref()
                .map(|it| it.requests_per_second),
        )
    });
    Ok(SessionList {
        sessions,
        failures,
        has_quorum,
    })
}

/// Closes a listed session, unless it has ended since.
///
/// # Errors
/// Its member does not answer, or has no quorum.
pub async fn close(admin: &Administrator, session: &Session) -> anyhow::Result<()> {
    let (id, member) = (session.details.session, &session.reporter);
    let closed = admin.call(member, &CloseSession::new(id)).await;
    closed
        .map(drop)
        .with_context(|| format!("cannot close session {id} on {member}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_id_is_read_as_each_client_logs_it() {
        // Server IDs above 127 set the top bit, which Go and kazoo print as a sign.
        for id in [0x0200_004c_1a2b_0003, -0x37ff_ffb3_e5d4_fffd_i64] {
            let unsigned = id.cast_unsigned();
            for text in [
                format!("{id:#x}"),
                format!("{id:x}"),
                id.to_string(),
                unsigned.to_string(),
            ] {
                assert_eq!(parse_session_id(&text), Some(id), "{text}");
            }
        }
        assert_eq!(parse_session_id("0x"), None);
    }
}
