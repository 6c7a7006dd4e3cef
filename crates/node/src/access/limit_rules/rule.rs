//! Defines a rule of `zooid limit` and the node that stores it (`docs/reference/formats.md`).

use crate::access::auth::{SUPER, Scheme, user_of};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::num::NonZeroU32;
use std::str::FromStr;
use zooid_proto::path;
use zooid_proto::records::{Acl, Id, Stat, perms};
use zooid_proto::reserved::LIMITS;

const FORMAT: &str = "format=1";
const QUOTAS: &str = "quotas";

/// Long enough for a certificate's subject.
const MAX_SUBJECT_BYTES: usize = 512;

/// What a rule applies to, in canonical form: an address, a network, a user, or the hard quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject(String);

impl FromStr for Subject {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Subject, &'static str> {
        let subject = Subject(match text.split_once(':') {
            None if text == QUOTAS => text.to_owned(),
            Some(("ip", network)) => canonical_network(network).ok_or(
                "expected an IP address without a port, or a network such as ip:10.0.0.0/24",
            )?,
            Some(("digest", user)) if user.contains(':') => {
                return Err("expected digest:USER, without a password or hash");
            }
            Some(("digest" | "sasl" | "x509", user)) if !user.is_empty() => text.to_owned(),
            _ => return Err("expected ip:ADDRESS, digest:USER, sasl:USER, x509:SUBJECT or quotas"),
        });
        match text.len() <= MAX_SUBJECT_BYTES && path::validate(&subject.path()).is_ok() {
            true => Ok(subject),
            false => Err("the name exceeds 512 bytes, or has a character that a path cannot have"),
        }
    }
}

/// Gives each network one spelling, so that it has one rule.
fn canonical_network(text: &str) -> Option<String> {
    let (address, bits) = match text.split_once('/') {
        Some((address, bits)) => (address, Some(bits.parse::<u32>().ok()?)),
        None => (text, None),
    };
    let address = address.parse::<IpAddr>().ok()?.to_canonical();
    let width: u32 = if address.is_ipv4() { 32 } else { 128 };
    let Some(bits) = bits.filter(|bits| *bits != width) else {
        return Some(format!("ip:{address}"));
    };
    let mask = u128::MAX.checked_shl(width.checked_sub(bits)?).unwrap_or(0);
    let network = match address {
        IpAddr::V4(v4) => IpAddr::V4(v4 & Ipv4Addr::from_bits(mask as u32)),
        IpAddr::V6(v6) => IpAddr::V6(v6 & Ipv6Addr::from_bits(mask)),
    };
    Some(format!("ip:{network}/{bits}"))
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Subject {
    /// The path of the node that holds this subject's rule.
    pub fn path(&self) -> String {
        let name = self.0.replace('%', "%25").replace('/', "%2F");
        format!("{LIMITS}/{name}")
    }

    /// Whether a client with these identities is the subject.
    pub fn matches(&self, ids: &[Id<'_>]) -> bool {
        let Some((scheme, name)) = self.0.split_once(':') else {
            return false;
        };
        let mut ids = ids.iter().filter(|id| id.scheme() == scheme);
        ids.any(|id| match scheme {
            "ip" => Scheme::Ip.matches(id.name(), name),
            _ => user_of(id) == name,
        })
    }
}

/// What a rule does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Delays the subject's connections to this cost per second and member, in small requests.
    Rate(NonZeroU32),
    /// Closes the subject's connections.
    Block,
    /// Enforces hard quotas, as `enforceQuota` does.
    Enforce,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Rate(rate) => write!(f, "rate={rate}"),
            Action::Block => f.write_str("block"),
            Action::Enforce => f.write_str("enforce"),
        }
    }
}

/// A stored rule.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// What it applies to.
    pub subject: Subject,
    /// What it does.
    pub action: Action,
    /// When it ends, in Unix ms.
    pub expires_ms: Option<i64>,
}

impl Rule {
    /// The ACL of every rule and of their parent. Java rejects the scheme
    /// `super` in an ACL even with `skipACL`, so only a leader that has checked for an
    /// administrator can have stored it.
    pub fn acl() -> [Acl<'static>; 2] {
        [("world", "anyone"), (SUPER, "")].map(|(scheme, id)| Acl::new(perms::READ, scheme, id))
    }

    /// Returns the data of a rule's node. The duration counts from the node's creation, so the
    /// operator's clock does not matter.
    ///
    /// # Errors
    /// The action or the duration does not apply to the subject.
    pub fn encode(
        subject: &Subject,
        action: Action,
        duration_ms: Option<u64>,
    ) -> Result<String, &'static str> {
        match (subject.0 == QUOTAS, action == Action::Enforce, duration_ms) {
            (true, true, None) | (false, false, None) => Ok(format!("{FORMAT} {action}")),
            (false, false, Some(ms)) => Ok(format!("{FORMAT} {action} for_ms={ms}")),
            (true, ..) => Err("quotas takes no --rate, --block or --for"),
            (false, true, _) => Err("a rule for a client needs --rate or --block"),
        }
    }

    /// Reads the child `name` of [`LIMITS`]. Returns `None` if it has another format, or if an
    /// ordinary client may have written it.
    pub fn decode(name: &str, data: &[u8], acl: &[Acl<'_>], stat: &Stat) -> Option<Rule> {
        // With `skipACL`, a Java leader lets any client change the data and keep the ACL.
        if acl != Rule::acl() || stat.mzxid != stat.czxid {
            return None;
        }
        let subject = name.replace("%2F", "/").replace("%25", "%");
        let subject: Subject = subject.parse().ok()?;
        let mut words = str::from_utf8(data).ok()?.split(' ').skip(1);
        let action = match words.next()? {
            "block" => Action::Block,
            "enforce" => Action::Enforce,
            word => Action::Rate(word.strip_prefix("rate=")?.parse().ok()?),
        };
        let duration_ms =
            (words.next()).and_then(|word| word.strip_prefix("for_ms=")?.parse().ok());
        // This also rejects another format number and unknown words.
        let is_canonical = Rule::encode(&subject, action, duration_ms).ok()?.as_bytes() == data
            && subject.path() == format!("{LIMITS}/{name}");
        is_canonical.then(|| Rule {
            subject,
            action,
            expires_ms: duration_ms.map(|ms| stat.ctime.saturating_add_unsigned(ms)),
        })
    }

    /// Whether the rule has not expired at this Unix time.
    pub fn is_active(&self, wall_ms: i64) -> bool {
        self.expires_ms.is_none_or(|end_ms| wall_ms < end_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::auth::ip_identity;

    fn decode(name: &str, data: &str) -> Option<Rule> {
        let stat = Stat {
            ctime: 7,
            ..Stat::default()
        };
        Rule::decode(name, data.as_bytes(), &Rule::acl(), &stat)
    }

    /// Stored data: later releases must still read these samples.
    #[test]
    fn format_1_is_read() {
        let rate = Action::Rate(NonZeroU32::new(100).unwrap());
        for (name, data, subject, action, expires_ms) in [
            (
                "ip:10.0.0.0%2F24",
                "format=1 rate=100 for_ms=1000",
                "ip:10.0.0.0/24",
                rate,
                Some(1007),
            ),
            (
                "x509:CN=a b%252F",
                "format=1 block",
                "x509:CN=a b%2F",
                Action::Block,
                None,
            ),
            (
                "quotas",
                "format=1 enforce",
                "quotas",
                Action::Enforce,
                None,
            ),
        ] {
            let subject = subject.parse().unwrap();
            assert_eq!(
                decode(name, data),
                Some(Rule {
                    subject,
                    action,
                    expires_ms
                })
            );
        }
        for data in [
            "",
            "format=2 block",
            "format=1 rate=0",
            "format=1 block x",
            "format=1 enforce",
        ] {
            assert_eq!(decode("sasl:bob", data), None, "{data}");
        }
    }

    #[test]
    fn a_network_has_one_spelling() {
        for (text, canonical, member) in [
            ("ip:10.0.0.7/32", "ip:10.0.0.7", "10.0.0.7"),
            ("ip:::ffff:10.0.0.7", "ip:10.0.0.7", "10.0.0.7"),
            ("ip:10.0.0.7/24", "ip:10.0.0.0/24", "10.0.0.9"),
            ("ip:0:0:0:0:0:0:0:1", "ip:::1", "::1"),
            ("ip:FE80::1/0", "ip:::/0", "::2"),
        ] {
            let subject: Subject = text.parse().unwrap();
            assert_eq!(subject.to_string(), canonical);
            let matches = |address: &str| subject.matches(&[ip_identity(address.parse().unwrap())]);
            assert!(matches(member) && !matches("10.0.1.7"), "{text}");
        }
        for text in [
            "10.0.0.7",
            "ip:10.0.0.7:80",
            "ip:10.0.0.7/33",
            "sasl:",
            "sasl:\n",
            "digest:a:pw",
        ] {
            assert!(text.parse::<Subject>().is_err(), "{text}");
        }
    }
}
