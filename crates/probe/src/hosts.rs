//! Derives the members' client addresses from a connect string, a `zoo.cfg` or the membership.

use std::collections::BTreeSet;
use std::path::Path;

use zooid_config::{
    ClientAddress, Member, Membership, MembershipError, properties, read_membership,
};
use zooid_proto::address::{is_wildcard, join, without_brackets};

/// Parses `host:port,host:port` and ignores a chroot suffix, as in Kafka's `zookeeper.connect`.
///
/// # Errors
/// An address is invalid.
pub fn parse(list: &str) -> Result<Vec<String>, String> {
    let mut hosts = Vec::new();
    for address in zooid_client::servers(list).map_err(|error| error.to_string())? {
        // Addresses are substituted into shell commands.
        let plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]%".contains(c);
        if address.starts_with('-') || !address.chars().all(plain) {
            return Err(format!("{address:?}: not a host name or an address"));
        }
        if !hosts.contains(&address) {
            hosts.push(address);
        }
    }
    Ok(hosts)
}

/// Returns the host of a parsed address, without brackets.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    without_brackets(host)
}

/// Returns the port of a parsed address.
pub fn port_of(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(_, port)| port)
}

/// The client addresses that a configuration file implies.
#[derive(Debug, Default, PartialEq)]
pub struct ConfigHosts {
    /// The plaintext client addresses.
    pub hosts: Vec<String>,
    /// `clientPort`, which is usually the same on all members.
    pub client_port: Option<u16>,
    /// `secureClientPort`.
    pub secure_port: Option<u16>,
    /// The TLS client addresses. With `client.portUnification`, the plaintext ones accept TLS too.
    pub secure_hosts: Vec<String>,
    /// The membership.
    pub membership: Membership,
    /// Why `dynamicConfigFile` could not be read. The static file may be a copy from another host.
    pub missing: Option<String>,
}

/// Reads the membership that a server with this configuration file would start with.
///
/// # Errors
/// The file is unreadable or invalid.
pub fn from_file(file: &Path) -> Result<ConfigHosts, String> {
    let bytes = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    if let Some(problem) = zooid_config::encoding_problem(&bytes) {
        return Err(format!("{}: {problem}", file.display()));
    }
    let bytes = bytes.trim_prefix("\u{feff}".as_bytes());
    let text = properties::latin1(bytes);
    let entries = properties::parse_text(&text)
        .map_err(|malformed| format!("{}: {}", file.display(), malformed[0]))?;
    let (membership, missing) = match read_membership(file, bytes) {
        Ok(membership) => (membership, None),
        Err(MembershipError::Unreadable(why)) => (Membership::default(), Some(why)),
        Err(MembershipError::Invalid(why)) => return Err(why),
    };
    let value = |key| {
        let entry = entries.iter().rev().find(|entry| entry.key == key);
        entry.map(|entry| entry.value.trim())
    };
    let port = |key| value(key)?.parse().ok();
    let (client_port, secure_port) = (port("clientPort"), port("secureClientPort"));
    let (mut hosts, mut secure_hosts) = (Vec::new(), Vec::new());
    for member in membership.members.values() {
        hosts.extend(client_address(member, client_port));
        secure_hosts.extend(address_of(member, member.secure_client(), secure_port));
    }
    // Members on one host yield the same address from the common port.
    for list in [&mut hosts, &mut secure_hosts] {
        let mut unique = BTreeSet::new();
        list.retain(|address| unique.insert(address.clone()));
    }
    if membership.members.is_empty() && missing.is_none() {
        let address = |key, port: Option<u16>| {
            let host = value(key).map(without_brackets);
            let host = host.filter(|host| parse(&join(host, 1)).is_ok() && !is_wildcard(host));
            Some(join(host.unwrap_or("localhost"), port?))
        };
        hosts.extend(address("clientPortAddress", client_port));
        secure_hosts.extend(address("secureClientPortAddress", secure_port));
    }
    let is_unified =
        value("client.portUnification").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if is_unified && secure_hosts.is_empty() {
        secure_hosts.clone_from(&hosts);
    }
    Ok(ConfigHosts {
        hosts,
        client_port,
        secure_port,
        secure_hosts,
        membership,
        missing,
    })
}

/// Returns a member's client address from its `server.N` line, or else from `common_port`.
pub fn client_address(member: &Member, common_port: Option<u16>) -> Option<String> {
    address_of(member, member.plaintext_client(), common_port)
}

/// Returns the address at which a client reaches `listed`, or else `common_port` of the member.
pub(crate) fn address_of(
    member: &Member,
    listed: Option<ClientAddress>,
    common_port: Option<u16>,
) -> Option<String> {
    let host = &member.addresses.first()?.host;
    let text = match &listed {
        Some(client) => {
            let is_any = client.host.is_empty() || is_wildcard(&client.host);
            join(if is_any { host } else { &client.host }, client.port)
        }
        None => join(host, common_port?),
    };
    // The membership comes from the network, so it needs the same validation as arguments.
    parse(&text).ok()?.pop()
}

/// Returns a member's TLS client address from its `server.N` line, or else from `port`.
pub fn secure_address(member: &Member, port: u16) -> Option<String> {
    address_of(member, member.secure_client(), Some(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_strings_are_validated() {
        assert_eq!(
            parse("a, b:1 ,[::1]:3,::1,a:2181").unwrap(),
            ["a:2181", "b:1", "[::1]:3", "[::1]:2181"]
        );
        assert_eq!(parse("a:1,::1:2/kafka").unwrap(), ["a:1", "[::1]:2"]);
        for wrong in ["", "a:0", "a:x", ":1", "a b:1", "$(reboot):1", "-x:1"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(host_of("[::1]:3"), "::1");
        assert_eq!((host_of("b:1"), port_of("b:1")), ("b", "1"));
    }

    #[test]
    fn members_are_read_from_files() {
        let dir = tempfile::tempdir().unwrap();
        let (file, dynamic) = (dir.path().join("zoo.cfg"), dir.path().join("dynamic"));
        std::fs::write(
            &dynamic,
            "server.1=a:1:2:participant;0.0.0.0:5\nserver.2=b:1:2;c:6\n",
        )
        .unwrap();
        let text = format!("clientPort=7\ndynamicConfigFile={}\n", dynamic.display());
        std::fs::write(&file, text).unwrap();
        let found = from_file(&file).unwrap();
        assert_eq!(found.hosts, ["a:5", "c:6"]);
        std::fs::write(&file, "clientPort=7\nserver.1=a:1:2\nserver.2=b:1:2\n").unwrap();
        assert_eq!(from_file(&file).unwrap().hosts, ["a:7", "b:7"]);
        std::fs::write(&file, "\u{feff}server.1=a:1:2;7\nserver.2=b:1:2;7\n").unwrap();
        assert_eq!(from_file(&file).unwrap().hosts, ["a:7", "b:7"]);
        std::fs::write(
            &file,
            "secureClientPort=8\nserver.1=a:1:2;5\nserver.2=b:1:2;5\n",
        )
        .unwrap();
        let found = from_file(&file).unwrap();
        assert_eq!(found.hosts, ["a:5", "b:5"]);
        assert_eq!(found.secure_hosts, ["a:8", "b:8"]);
        for (bound, expected) in [
            ("10.0.0.1", "10.0.0.1:7"),
            ("::1", "[::1]:7"),
            ("0.0.0.0", "localhost:7"),
        ] {
            std::fs::write(&file, format!("clientPort=7\nclientPortAddress={bound}\n")).unwrap();
            assert_eq!(from_file(&file).unwrap().hosts, [expected]);
        }
        let missing = from_file(&dir.path().join("none")).unwrap_err();
        assert!(missing.contains("none"), "{missing}");
        // A copy from another host, without its dynamic file.
        std::fs::write(&file, "clientPort=7\ndynamicConfigFile=/not/here\n").unwrap();
        let found = from_file(&file).unwrap();
        assert_eq!((found.hosts.len(), found.client_port), (0, Some(7)));
        assert!(found.missing.unwrap().contains("/not/here"));
    }

    #[test]
    fn a_wildcard_is_replaced_by_the_members_host() {
        // Java writes the last form.
        for everywhere in ["0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]"] {
            let text = format!("server.1=a:1:2:participant;{everywhere}:2181\n");
            let membership = Membership::parse(&text, true).unwrap();
            let found = client_address(&membership.members[&1], None);
            assert_eq!(found.as_deref(), Some("a:2181"), "{everywhere}");
        }
    }
}
