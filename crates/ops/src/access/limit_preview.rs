//! Compares a new limit rule with the connected clients.

use std::collections::BTreeSet;
use std::net::IpAddr;

use zooid_node::limit_rules::{Action, Subject};

use crate::access::limits;
use crate::administrator::Administrator;
use crate::clients::sessions::{self, Session};

/// A shorter network prefix covers more than any one organisation has, so it may be a typing mistake.
const MIN_PLAUSIBLE_PREFIX: u32 = 8;

/// What a rule would affect.
pub struct LimitPreview {
    /// The subject, as the servers spell it.
    pub subject: Subject,
    /// The connected sessions that it matches.
    pub sessions: Vec<Session>,
    /// The members whose sessions are unknown, with the reason.
    pub failures: Vec<String>,
    /// Why the rule needs the operator's confirmation.
    pub objection: Option<&'static str>,
}

impl LimitPreview {
    /// Lists the sessions of all members.
    ///
    /// # Errors
    /// The existing rules cannot be read.
    pub async fn new(
        admin: &Administrator,
        typed: &Subject,
        action: Action,
    ) -> anyhow::Result<LimitPreview> {
        let rules = limits::list(admin.session().await?).await?;
        let listed = sessions::list(admin, None).await;
        let listed = listed.map(|it| (it.sessions, it.failures));
        let (mut sessions, failures) =
            listed.unwrap_or_else(|error| (Vec::new(), vec![format!("all members: {error:#}")]));
        let users = sessions
            .iter()
            .flat_map(|it| &it.details.connection)
            .flat_map(|it| it.users.clone());
        let subject = canonical_subject(
            typed,
            users.chain(rules.iter().map(|it| it.subject.to_string())),
        );
        sessions.retain(|one| applies(&subject, one));

        let now_ms = jiff::Timestamp::now().as_millisecond();
        let is_repeated = rules
            .iter()
            .any(|it| it.subject == subject && it.action == action && it.is_active(now_ms));
        let prefix = network(&subject.to_string()).map(|(_, bits)| bits);
        let objection = match prefix.filter(|_| action == Action::Block && !is_repeated) {
            Some(_) if !sessions.is_empty() => {
                Some("has connected clients, which would be locked out")
            }
            Some(..MIN_PLAUSIBLE_PREFIX) => Some("is wide enough to lock out every client"),
            Some(_) if !failures.is_empty() => Some("may have clients on the skipped members"),
            _ => None,
        };
        Ok(LimitPreview {
            subject,
            sessions,
            failures,
            objection,
        })
    }
}

/// Returns the address and the prefix length of a subject that is a network.
fn network(subject: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = subject.strip_prefix("ip:")?.split_once('/')?;
    Some((address.parse().ok()?, bits.parse().ok()?))
}

/// Whether an implausibly short prefix has cut off the address that was typed, as in `ip:10.0.0.0/2` for `/24`.
pub fn is_mistyped_network(typed: &str, subject: &Subject) -> bool {
    let typed = network(typed).filter(|(_, bits)| *bits < MIN_PLAUSIBLE_PREFIX);
    typed.is_some() && typed != network(&subject.to_string())
}

/// No rule applies to an administrator.
fn applies(subject: &Subject, session: &Session) -> bool {
    session
        .details
        .connection
        .as_ref()
        .is_some_and(|connection| {
            let mut users = connection.users.iter().filter_map(|it| it.split_once(':'));
            users.clone().all(|(scheme, _)| scheme != "admin")
                && (subject.matches(&[zooid_proto::records::Acl::new(
                    0,
                    "ip",
                    &connection.client.ip().to_string(),
                )
                .id])
                    || users.any(|(scheme, name)| {
                        subject.matches(&[zooid_proto::records::Acl::new(0, scheme, name).id])
                    }))
        })
}

/// Converts a certificate's subject from OpenSSL's forms, or from a bare common name, to the RFC 2253 form that the
/// servers compare. The order of the attributes can be ambiguous, so the only one of `known` that has them decides.
pub fn canonical_subject(typed: &Subject, known: impl Iterator<Item = String>) -> Subject {
    let (text, known) = (typed.to_string(), BTreeSet::from_iter(known));
    let Some(name) = text.strip_prefix("x509:") else {
        return typed.clone();
    };
    let wanted = attributes(name);
    let similar = known
        .iter()
        .filter_map(|it| it.strip_prefix("x509:"))
        .filter(|other| {
            let has = attributes(other);
            wanted.iter().all(|it| has.contains(it))
                && (has.len() == wanted.len() || !name.contains('='))
        });
    // A stored rule may have a spelling that never matched.
    let name = match Vec::from_iter(similar.filter(|it| attributes(it).join(",") == *it))[..] {
        [only] => only.to_owned(),
        _ => wanted.join(","),
    };
    format!("x509:{name}")
        .parse()
        .unwrap_or_else(|_| typed.clone())
}

/// Returns each `TYPE=value`, the most specific first.
pub(crate) fn attributes(name: &str) -> Vec<String> {
    let name = name.trim_start_matches("subject=").trim_start();
    if !name.contains('=') {
        return vec![format!("CN={name}")];
    }
    let separator = if name.starts_with('/') { '/' } else { ',' };
    let (mut is_escaped, mut is_quoted) = (false, false);
    let parts = name.trim_start_matches('/').split(|c| {
        is_quoted ^= c == '"' && !is_escaped;
        let ends = c == separator && !is_escaped && !is_quoted;
        is_escaped = c == '\\' && !is_escaped;
        ends
    });
    let mut all = Vec::from_iter(parts.map(|part| {
        let Some((kind, value)) = part.split_once('=') else {
            return part.to_owned();
        };
        let (kind, value) = (kind.trim().to_uppercase(), value.trim_start());
        match separator == '/' || value.starts_with('"') {
            true => format!("{kind}={}", value.trim_matches('"').replace(',', "\\,")),
            false => format!("{kind}={value}"),
        }
    }));
    // OpenSSL prints the encoded order, which is the reverse. Since 3.2 it omits the spaces around `=`.
    let ends_with_name = all
        .last()
        .is_some_and(|it| name.ends_with(&format!(", {it}")) && it.starts_with("CN="));
    if separator == '/' || name.contains(" = ") || ends_with_name {
        all.reverse();
    }
    all
}

#[cfg(test)]
mod tests {
    fn canonical(typed: &str, known: &[&str]) -> String {
        let known = known.iter().map(|it| format!("x509:{it}"));
        super::canonical_subject(&format!("x509:{typed}").parse().unwrap(), known).to_string()
    }

    #[test]
    fn printed_subjects_get_the_form_of_the_servers() {
        for typed in [
            r"CN=app,O=A\, B",
            r"cn=app, O=A\, B",
            "/O=A, B/CN=app",
            r#"subject=O = "A, B", CN = app"#,
            r#"O="A, B", CN=app"#,
        ] {
            assert_eq!(canonical(typed, &[]), r"x509:CN=app,O=A\, B", "{typed}");
        }
    }

    #[test]
    fn only_an_unambiguous_client_completes_a_subject() {
        assert_eq!(canonical("CN=app, O=A", &["O=A,CN=app"]), "x509:O=A,CN=app");
        assert_eq!(
            canonical("app", &["CN=app,O=A", "CN=other"]),
            "x509:CN=app,O=A"
        );
        assert_eq!(
            canonical("app", &["CN=app,O=A", "CN=app,O=B"]),
            "x509:CN=app"
        );
        assert_eq!(canonical("O=A", &["CN=app,O=A"]), "x509:O=A");
    }
}
