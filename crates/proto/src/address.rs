//! Parses hosts and `host:port` pairs, including IPv6 literals with brackets or a zone (`[fe80::1%eth0]`).

use std::io;
use std::net::{IpAddr, Ipv6Addr};

/// Returns the IP address of a literal host, without its zone, or `None` for a host name.
pub fn ip(host: &str) -> Option<IpAddr> {
    match split_zone(host) {
        Some((address, _)) => address.parse::<Ipv6Addr>().ok().map(IpAddr::V6),
        None => without_brackets(host).parse().ok(),
    }
}

/// Returns the zone of an IPv6 literal: an interface name or index.
pub fn zone(host: &str) -> Option<&str> {
    ip(host).and(split_zone(host)).map(|(_, zone)| zone)
}

/// Returns whether the host is a wildcard address such as `0.0.0.0` or `[::]`.
pub fn is_wildcard(host: &str) -> bool {
    ip(host).is_some_and(|ip| ip.is_unspecified())
}

/// Returns whether the host is `localhost` or a loopback address, which no other machine can listen on.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || ip(host).is_some_and(|ip| ip.to_canonical().is_loopback())
}

/// Removes the brackets around an IPv6 literal.
pub fn without_brackets(host: &str) -> &str {
    let inner = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    inner.unwrap_or(host)
}

/// Returns the host in the form that the system resolver accepts.
///
/// Java accepts a zone on any IPv6 address. The kernel uses it only for link-local addresses, and
/// `getaddrinfo` rejects an interface name on all others, so it is removed there.
pub fn resolvable(host: &str) -> &str {
    match (ip(host), split_zone(host)) {
        (Some(IpAddr::V6(ip)), Some((address, _))) if !ip.is_unicast_link_local() => address,
        _ => without_brackets(host),
    }
}

/// Splits `host:port` at the last colon. The host has no brackets and keeps its zone.
pub fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((without_brackets(host), port.parse().ok()?))
}

/// Converts `host:port` into an argument for `connect`, `bind` or a name lookup.
///
/// # Errors
/// The address has no valid port.
pub fn endpoint(address: &str) -> io::Result<(&str, u16)> {
    let (host, port) = split(address).ok_or_else(|| {
        let text = format!("invalid address {address:?}: expected host:port");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })?;
    Ok((resolvable(host), port))
}

/// Formats `host:port`, with brackets around an IPv6 literal.
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

fn split_zone(host: &str) -> Option<(&str, &str)> {
    let parts = without_brackets(host).split_once('%');
    parts.filter(|(_, zone)| !zone.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_reaches_the_resolver_only_for_link_local_addresses() {
        for (host, address, expected_zone, resolved) in [
            ("::1%lo", Some("::1"), Some("lo"), "::1"),
            ("[::1%1]", Some("::1"), Some("1"), "::1"),
            ("fd00::2%eth0", Some("fd00::2"), Some("eth0"), "fd00::2"),
            (
                "[fe80::1%eth0]",
                Some("fe80::1"),
                Some("eth0"),
                "fe80::1%eth0",
            ),
            ("fe80::1%4", Some("fe80::1"), Some("4"), "fe80::1%4"),
            ("[::1]", Some("::1"), None, "::1"),
            ("127.0.0.1", Some("127.0.0.1"), None, "127.0.0.1"),
            ("::1%", None, None, "::1%"),
            ("127.0.0.1%lo", None, None, "127.0.0.1%lo"),
            ("zk1", None, None, "zk1"),
        ] {
            let address = address.map(|address| address.parse().unwrap());
            assert_eq!(ip(host), address, "{host}");
            assert_eq!(zone(host), expected_zone, "{host}");
            assert_eq!(resolvable(host), resolved, "{host}");
        }
    }

    #[test]
    fn the_port_follows_the_last_colon() {
        assert_eq!(split("zk1:2888"), Some(("zk1", 2888)));
        assert_eq!(split("[::1%lo]:2888"), Some(("::1%lo", 2888)));
        assert_eq!(split("::1:2888"), Some(("::1", 2888)));
        assert_eq!(split("zk1"), None);
        assert_eq!(endpoint("[::1%lo]:1").unwrap(), ("::1", 1));
        assert!(endpoint("zk1:x").is_err());
        assert_eq!(join("::1%lo", 1), "[::1%lo]:1");
    }
}
