//! Parses connect strings of the form `host:port,host:port/chroot`.

use zooid_proto::{address, path};

use crate::error::Error;

/// The port used when a server address does not specify one.
pub const DEFAULT_PORT: u16 = zooid_proto::defaults::CLIENT_PORT;

/// A parsed connect string: the servers and the chroot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectString {
    /// At least one `host:port`. IPv6 addresses are in brackets.
    pub(crate) hosts: Vec<String>,
    /// Empty, or a path without a trailing slash.
    pub(crate) chroot: String,
}

impl ConnectString {
    pub(crate) fn parse(text: &str) -> Result<ConnectString, Error> {
        if text.starts_with("dns-srv://") {
            let reason = "SRV records are not supported: list the servers, or use a name that resolves to all of them";
            return Err(invalid_address(text, reason));
        }
        let (list, chroot) = match text.find('/') {
            Some(at) => text.split_at(at),
            None => (text, ""),
        };
        let chroot = if chroot == "/" { "" } else { chroot };
        if !chroot.is_empty() && path::validate(chroot).is_err() {
            return Err(invalid_address(chroot, "not a valid path"));
        }
        let hosts = list
            .split(',')
            .map(str::trim)
            .filter(|host| !host.is_empty())
            .map(host_and_port)
            .collect::<Result<Vec<_>, _>>()?;
        if hosts.is_empty() {
            return Err(invalid_address(text, "no server named, expected host:port"));
        }
        Ok(ConnectString {
            hosts,
            chroot: chroot.to_owned(),
        })
    }
}

/// Returns the servers of a connect string as `host:port`, without the chroot.
///
/// # Errors
///
/// Returns [`Error::Address`] with the invalid part of the string.
pub fn servers(text: &str) -> Result<Vec<String>, Error> {
    ConnectString::parse(text).map(|addresses| addresses.hosts)
}

fn host_and_port(text: &str) -> Result<String, Error> {
    let (host, port) = split(text)?;
    if host.is_empty() || host == "[]" {
        return Err(invalid_address(text, "the host is missing"));
    }
    let port = match port {
        "" => DEFAULT_PORT,
        digits => digits
            .parse()
            .ok()
            .filter(|port| *port != 0)
            .ok_or_else(|| invalid_address(text, "the port is not a number from 1 to 65535"))?,
    };
    Ok(address::join(host, port))
}

/// Splits an address into host and port. The port is empty if it is omitted.
fn split(text: &str) -> Result<(&str, &str), Error> {
    if text.starts_with('[') {
        let end = text.find(']').map(|at| at + 1);
        let (host, rest) =
            text.split_at(end.ok_or(invalid_address(text, "a bracket is not closed"))?);
        return match rest.strip_prefix(':') {
            Some(port) => Ok((host, port)),
            None if rest.is_empty() => Ok((host, "")),
            None => Err(invalid_address(text, "expected a colon after the bracket")),
        };
    }
    match text.rsplit_once(':') {
        None => Ok((text, "")),
        Some((host, port)) if !host.contains(':') => Ok((host, port)),
        // The port follows the last colon, as in Java, also where brackets are missing.
        Some((host, port)) if is_ipv6(host) && port.parse::<u16>().is_ok() => Ok((host, port)),
        Some(_) if is_ipv6(text) => Ok((text, "")),
        Some(_) => Err(invalid_address(
            text,
            "neither host:port nor an IPv6 address",
        )),
    }
}

fn is_ipv6(text: &str) -> bool {
    address::ip(text).is_some_and(|ip| ip.is_ipv6())
}

fn invalid_address(address: &str, reason: &'static str) -> Error {
    Error::Address {
        address: address.to_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> (Vec<String>, String) {
        let addresses = ConnectString::parse(text).unwrap();
        (addresses.hosts, addresses.chroot)
    }

    #[test]
    fn an_srv_name_is_rejected_with_the_cause() {
        let error = servers("dns-srv://localhost/app").unwrap_err();
        assert!(error.to_string().contains("SRV records"), "{error}");
    }

    #[test]
    fn lists_ports_and_chroots() {
        assert_eq!(parsed("a:1"), (vec!["a:1".into()], String::new()));
        assert_eq!(
            parsed("a, b:2 ,[::1]:3,[::1],::1/x/y"),
            (
                ["a:2181", "b:2", "[::1]:3", "[::1]:2181", "[::1]:2181"]
                    .map(String::from)
                    .to_vec(),
                "/x/y".into()
            )
        );
        assert_eq!(parsed("a/").1, "");
    }

    #[test]
    fn the_port_follows_the_last_colon() {
        for (text, host) in [
            ("::1:2182", "[::1]:2182"),
            ("2001:db8::7:2182", "[2001:db8::7]:2182"),
            ("1:2:3:4:5:6:7:8:2182", "[1:2:3:4:5:6:7:8]:2182"),
            ("fe80::1%eth0:2182", "[fe80::1%eth0]:2182"),
            ("2001:db8::7", "[2001:db8::7]:2181"),
            ("1:2:3:4:5:6:7:8", "[1:2:3:4:5:6:7:8]:2181"),
            ("a:", "a:2181"),
        ] {
            assert_eq!(servers(text).unwrap(), [host], "{text}");
        }
    }

    #[test]
    fn what_cannot_be_understood_is_named() {
        for (text, culprit) in [
            ("", "\"\""),
            ("/x", "\"/x\""),
            ("a:0", "\"a:0\""),
            ("a:x", "\"a:x\""),
            ("a:70000", "\"a:70000\""),
            ("[::1", "\"[::1\""),
            ("[::1]2181", "\"[::1]2181\""),
            ("a:2181:3888", "\"a:2181:3888\""),
            (":2181", "\":2181\""),
            ("a/x//y", "\"/x//y\""),
            ("a/x/", "\"/x/\""),
        ] {
            let message = ConnectString::parse(text).unwrap_err().to_string();
            assert!(message.contains(culprit), "{text}: {message}");
        }
    }
}
