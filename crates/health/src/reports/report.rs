//! Parses the responses of one server to `srvr`, `conf`, `cons` and `hash`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use zooid_proto::members::Membership;

use crate::reports::metrics::Metrics;

/// What a serving server reports about itself.
#[derive(Debug, Clone, PartialEq)]
pub struct ServerReport {
    /// The implementation.
    pub kind: ServerImplementation,
    /// The Apache ZooKeeper version that the server reports.
    pub version: Version,
    /// The `Mode` of `srvr`: `leader`, `follower`, `observer`, `standalone` or `read-only`.
    pub mode: String,
    /// The last applied zxid.
    pub zxid: i64,
    /// The number of nodes.
    pub nodes: u64,
    /// The number of client connections.
    pub connections: u64,
    /// The number of requests in flight.
    pub outstanding: Option<i64>,
    /// The server ID. Only a Zooid member reports it in `srvr`.
    pub server_id: Option<i64>,
    /// When the server took its role, as Unix time in ms. Only Zooid reports it.
    pub role_since_ms: Option<i64>,
    /// The number of transactions since startup after which the digest differed from the leader's.
    pub mismatches: Option<i64>,
    /// The parent with the fewest sequence numbers left and that number, if one is running out.
    pub sequence: Option<(String, i64)>,
    /// An earlier sample, which shows whether `mismatches` is still growing.
    pub before: Option<DigestMismatchBaseline>,
    /// The metrics for health checks that Zooid includes in `srvr zooid`. Empty for Apache ZooKeeper.
    pub health_metrics: Metrics,
    /// The response to `mntr`.
    pub metrics: FourLetterReply<Metrics>,
    /// The response to `hash`: tree digests by zxid.
    pub digests: FourLetterReply<BTreeMap<i64, i64>>,
    /// The response to `conf`.
    pub conf: FourLetterReply<BTreeMap<String, String>>,
    /// The response to `cons`.
    pub clients: FourLetterReply<Clients>,
    /// The size of the data directories.
    pub disk: Option<DiskUsage>,
}

impl ServerReport {
    /// Creates a report that contains only the fields that every server provides.
    pub fn new(
        kind: ServerImplementation,
        version: Version,
        mode: &str,
        zxid: i64,
    ) -> ServerReport {
        ServerReport {
            kind,
            version,
            mode: mode.to_owned(),
            zxid,
            nodes: 0,
            connections: 0,
            outstanding: None,
            server_id: None,
            role_since_ms: None,
            mismatches: None,
            sequence: None,
            before: None,
            health_metrics: Metrics::default(),
            metrics: FourLetterReply::Missing,
            digests: FourLetterReply::Missing,
            conf: FourLetterReply::Missing,
            clients: FourLetterReply::Missing,
            disk: None,
        }
    }

    /// Whether the server is the leader.
    pub fn is_leader(&self) -> bool {
        self.mode == "leader"
    }

    /// Whether the server serves only reads because it has no quorum.
    pub fn is_read_only(&self) -> bool {
        self.mode == "read-only"
    }

    /// Returns a metric from `mntr`, or else from `srvr zooid`.
    pub fn metric(&self, name: &str) -> Option<i64> {
        let from_mntr = self.metrics.get().and_then(|all| all.number(name));
        from_mntr.or_else(|| self.health_metrics.number(name))
    }

    /// Whether the metrics that the health checks need are available from either source.
    pub fn has_metrics(&self) -> bool {
        self.metrics.get().is_some() || !self.health_metrics.0.is_empty()
    }

    /// Stores the response to `mntr`.
    pub fn set_metrics(&mut self, metrics: FourLetterReply<Metrics>) {
        self.metrics = metrics;
        self.mismatches = self.metric("digest_mismatches_count").or(self.mismatches);
    }

    /// Whether the digest mismatches have continued since the baseline, or `None` if nothing was written since.
    pub(crate) fn still_differs(&self) -> Option<bool> {
        let (count, before) = self.mismatches.zip(self.before)?;
        // A restart resets the counter, which invalidates the baseline.
        let is_valid = before.mismatches <= count && before.zxid < self.zxid;
        is_valid.then_some(before.mismatches < count)
    }

    /// Returns this sample as a baseline for a later one.
    pub fn baseline(&self) -> Option<DigestMismatchBaseline> {
        Some(DigestMismatchBaseline {
            zxid: self.zxid,
            mismatches: self.mismatches?,
        })
    }
}

impl fmt::Display for ServerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            ServerImplementation::Java => write!(f, "Java {}", self.version),
            ServerImplementation::Zooid(version) => write!(f, "Zooid {version}"),
            ServerImplementation::Unknown => write!(f, "{}", self.version),
        }
    }
}

/// Why a member has no [`ServerReport`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeFailure {
    /// The host refused the connection, so no server is listening.
    Refused(String),
    /// There was no response. The host may be down or the process may be stalled.
    Unreachable(String),
    /// The server is running but not serving: it has no quorum or has just started.
    NotServing,
    /// The response is not that of a ZooKeeper server.
    Unexpected(String),
    /// The caller could not query the server, for example because it has no certificate. The server may be healthy.
    Unknown(String),
}

/// The only request that a client port answers while its server loads the data. It is plaintext on a TLS port too.
pub const STARTING_QUERY: &str = "srvr starting\n";
/// The response to [`STARTING_QUERY`], and the reason in that member's [`ProbeFailure::Unreachable`].
pub const STARTING_REPLY: &str = "it is starting, and loading its data";

impl ProbeFailure {
    pub(crate) fn is_starting(&self) -> bool {
        matches!(self, ProbeFailure::Unreachable(why) if why == STARTING_REPLY)
    }
}

impl fmt::Display for ProbeFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProbeFailure::Refused(why) | ProbeFailure::Unreachable(why) => {
                write!(f, "does not answer: {why}")
            }
            ProbeFailure::NotServing => f.write_str(
                "runs but does not serve: it has no leader, or it leads with leaderServes=no",
            ),
            ProbeFailure::Unexpected(why) | ProbeFailure::Unknown(why) => f.write_str(why),
        }
    }
}

/// An earlier sample of a member's digest mismatch counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DigestMismatchBaseline {
    /// The last applied zxid at that time.
    pub zxid: i64,
    /// The counter at that time.
    pub mismatches: i64,
}

/// The total file size in the snapshot and log directories. Preallocated log segments count in full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    /// Bytes in `dataDir`.
    pub data_bytes: u64,
    /// Bytes in `dataLogDir`.
    pub log_bytes: u64,
    /// Whether both settings name the same directory.
    pub is_one_directory: bool,
}

impl DiskUsage {
    /// Extracts the sizes from the response to `conf`.
    pub fn from_conf(conf: &BTreeMap<String, String>) -> Option<DiskUsage> {
        Some(DiskUsage {
            data_bytes: conf.get("dataDirSize")?.parse().ok()?,
            log_bytes: conf.get("dataLogSize")?.parse().ok()?,
            is_one_directory: conf.get("dataDir")? == conf.get("dataLogDir")?,
        })
    }

    /// Returns the total size, counting a shared directory once.
    pub fn total(self) -> u64 {
        match self.is_one_directory {
            true => self.data_bytes.max(self.log_bytes),
            false => self.data_bytes.saturating_add(self.log_bytes),
        }
    }
}

/// The server implementation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerImplementation {
    /// Apache ZooKeeper.
    Java,
    /// Zooid, with its own version.
    Zooid(String),
    /// The report came from the HTTP port, where both implementations respond alike.
    Unknown,
}

impl ServerImplementation {
    /// Returns the name used in JSON.
    pub fn name(&self) -> &'static str {
        match self {
            ServerImplementation::Java => "java",
            ServerImplementation::Zooid(_) => "zooid",
            ServerImplementation::Unknown => "unknown",
        }
    }

    /// Whether the server is known to be Zooid.
    pub fn is_zooid(&self) -> bool {
        self.zooid_version().is_some()
    }

    /// Returns Zooid's own version.
    pub fn zooid_version(&self) -> Option<&str> {
        match self {
            ServerImplementation::Zooid(version) => Some(version),
            ServerImplementation::Java | ServerImplementation::Unknown => None,
        }
    }
}

/// An Apache ZooKeeper version, or 0.0.0 if it could not be parsed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32, pub u32, pub u32);

impl Version {
    /// Parses the leading numbers of a text such as `3.9.5-293c895a, built on ...`.
    pub fn parse(text: &str) -> Version {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
        let mut numbers = text[..end.unwrap_or(text.len())]
            .split('.')
            .map(|number| number.parse().unwrap_or(0));
        let mut next = || numbers.next().unwrap_or(0);
        Version(next(), next(), next())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Version(major, minor, patch) = self;
        write!(f, "{major}.{minor}.{patch}")
    }
}

/// The outcome of an optional four-letter word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FourLetterReply<T> {
    /// The server responded.
    Received(T),
    /// The word is not in the whitelist, and the HTTP port was no substitute.
    NotAllowed,
    /// The word was not sent, or there was no response.
    Missing,
}

impl<T> FourLetterReply<T> {
    /// Classifies a response and, if it has content, parses it.
    pub fn parse(response: Option<&str>, parse: impl FnOnce(&str) -> T) -> FourLetterReply<T> {
        match response {
            Some(text) if text.contains("is not executed because it is not in the whitelist") => {
                FourLetterReply::NotAllowed
            }
            Some(text) if !text.starts_with(NOT_SERVING) => FourLetterReply::Received(parse(text)),
            _ => FourLetterReply::Missing,
        }
    }

    /// Returns the response, if there is one.
    pub fn get(&self) -> Option<&T> {
        match self {
            FourLetterReply::Received(value) => Some(value),
            FourLetterReply::NotAllowed | FourLetterReply::Missing => None,
        }
    }

    /// Whether the word is not allowed.
    pub fn is_refused(&self) -> bool {
        matches!(self, FourLetterReply::NotAllowed)
    }
}

/// A client connection that has a session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Connection {
    /// The client's address and port.
    pub client: String,
    /// The fields by name, such as `sid` and `recved`.
    pub fields: BTreeMap<String, String>,
}

impl Connection {
    /// Parses a line of `cons`: ` /10.0.0.7:51514[1](queued=0,recved=68,...)`.
    fn parse(line: &str) -> Connection {
        let (client, rest) = line.split_once("](").unwrap_or((line, ""));
        let client = client.rsplit_once('[').map_or(client, |(client, _)| client);
        let fields = rest.trim_end_matches(')').split(',');
        Connection {
            client: client.trim().trim_start_matches('/').to_owned(),
            fields: fields
                .filter_map(|field| field.split_once('='))
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        }
    }

    /// Returns a numeric field.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.fields.get(name)?.parse().ok()
    }
}

/// The clients of a server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Clients {
    /// The connections that have a session.
    pub connections: Vec<Connection>,
    /// The number of those connections.
    pub sessions: u64,
    /// The shortest session timeout in ms.
    pub shortest_ms: Option<u64>,
    /// The last operation of each connection, as `cons` abbreviates it.
    pub operations: BTreeSet<String>,
}

impl Clients {
    /// Parses the response to `cons`.
    pub fn parse(text: &str) -> Clients {
        let lines = text.lines().filter(|line| line.contains(",sid=0x"));
        let connections: Vec<Connection> = lines.map(Connection::parse).collect();
        let all = || connections.iter();
        Clients {
            sessions: connections.len() as u64,
            shortest_ms: all().filter_map(|one| one.number("to")).min(),
            operations: (all().filter_map(|one| one.fields.get("lop").cloned())).collect(),
            connections,
        }
    }
}

pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving";

/// Returns the value of the line `name: value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines();
    lines.find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.trim()))
}

/// Returns the `Mode` in a response to `srvr`, or `None` if the server is not serving.
pub fn srvr_mode(text: &str) -> Option<&str> {
    field(text, "Mode")
}

/// Returns the zxid in a response to `srvr`. Zooid includes it in `srvr zooid` even while it is not serving.
pub fn srvr_zxid(text: &str) -> Option<i64> {
    zooid_model::id::parse_hex(field(text, "Zxid")?)
}

/// Returns the server ID in a response to `srvr zooid`.
pub(crate) fn srvr_server_id(text: &str) -> Option<i64> {
    field(text, "Server ID")?.parse().ok()
}

/// Parses the response to `srvr` or `srvr zooid`.
///
/// # Errors
/// The server is not serving, or the text is not a complete response.
pub fn parse_srvr(text: &str) -> Result<ServerReport, ProbeFailure> {
    if text.starts_with(NOT_SERVING) {
        return Err(ProbeFailure::NotServing);
    }
    let version = field(text, "Zookeeper version");
    let (Some(version), Some(mode), Some(zxid)) = (version, srvr_mode(text), srvr_zxid(text))
    else {
        let start: String = text.chars().take(60).collect();
        return Err(ProbeFailure::Unexpected(match start.starts_with("HTTP/") {
            true => "this is an HTTP port, not a ZooKeeper client port".to_owned(),
            false => format!(
                "the response is not from a ZooKeeper server: {:?}",
                start.trim_end()
            ),
        }));
    };
    let number = |name: &str| field(text, name)?.parse::<i64>().ok();
    let count = |name: &str| number(name).map_or(0, i64::unsigned_abs);
    let kind = field(text, "Zooid version").map_or(ServerImplementation::Java, |own| {
        ServerImplementation::Zooid(own.to_owned())
    });
    Ok(ServerReport {
        nodes: count("Node count"),
        connections: count("Connections"),
        outstanding: number("Outstanding"),
        server_id: srvr_server_id(text),
        role_since_ms: number("Role since"),
        mismatches: number("Digest mismatches"),
        sequence: field(text, "Sequence numbers left").and_then(|value| {
            let (left, path) = value.split_once(' ')?;
            Some((path.to_owned(), left.parse().ok()?))
        }),
        health_metrics: Metrics::parse(text),
        ..ServerReport::new(kind, Version::parse(version), mode, zxid)
    })
}

/// Parses the response to `hash` into digests by zxid.
pub fn parse_digests(text: &str) -> BTreeMap<i64, i64> {
    let pairs = text.lines().filter_map(|line| line.split_once(": "));
    pairs
        .filter_map(|(zxid, digest)| {
            let zxid = zooid_model::id::parse_hex(zxid.trim())?;
            Some((zxid, digest.trim().parse().ok()?))
        })
        .collect()
}

/// Parses the `key=value` lines of `conf` or `envi`.
pub fn parse_conf(text: &str) -> BTreeMap<String, String> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs
        .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
        .collect()
}

/// Returns the server ID and the membership in a response to `conf`, or `None` for a standalone server.
pub fn conf_membership(conf: &BTreeMap<String, String>) -> Option<(i64, Membership)> {
    let id = conf.get("serverId")?.parse().ok()?;
    let is_membership = |key: &str| {
        let prefix = key.split_once('.').map_or(key, |(prefix, _)| prefix);
        matches!(prefix, "server" | "group" | "weight" | "version")
    };
    let lines = conf.iter().filter(|(key, _)| is_membership(key));
    let text: String = lines
        .map(|(key, value)| format!("{key}={value}\n"))
        .collect();
    let membership = Membership::parse(&text, true).ok()?;
    (!membership.members.is_empty()).then_some((id, membership))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SRVR: &str = "Zookeeper version: 3.8.4-9316c2a7a97e1666d8f4593f34dd6fc36ecc436c, built on 2024-02-12 22:16 UTC\n\
        Latency min/avg/max: 0/0.0/0\nReceived: 1\nSent: 0\nConnections: 7\nOutstanding: 0\n\
        Zxid: 0x1200000003\nMode: follower\nNode count: 5\n";

    #[test]
    fn srvr_of_both_implementations_is_parsed() {
        let java = parse_srvr(SRVR).unwrap();
        assert_eq!(
            (&java.kind, java.version),
            (&ServerImplementation::Java, Version(3, 8, 4))
        );
        assert_eq!(
            (java.zxid, java.connections, java.nodes),
            (0x12_0000_0003, 7, 5)
        );
        assert!(!java.has_metrics());
        let extra = "Server ID: 2\nzk_quorum_size\t3\nRole since: 9\nZooid version: 0.1.0\n";
        let zooid = parse_srvr(&format!("{SRVR}{extra}")).unwrap();
        assert_eq!(zooid.to_string(), "Zooid 0.1.0");
        assert_eq!((zooid.server_id, zooid.role_since_ms), (Some(2), Some(9)));
        assert_eq!(zooid.metric("quorum_size"), Some(3));
    }

    #[test]
    fn other_responses_are_failures() {
        let idle = "This ZooKeeper instance is not currently serving requests\nZxid: 0x1f\n";
        assert_eq!(parse_srvr(idle), Err(ProbeFailure::NotServing));
        assert_eq!((srvr_mode(idle), srvr_zxid(idle)), (None, Some(0x1f)));
        let error = |text: &str| parse_srvr(text).unwrap_err().to_string();
        assert!(error("HTTP/1.1 400 Bad Request\r\n").contains("HTTP port"));
        assert!(error("SSH-2.0\r\n").contains("SSH-2.0"));
        assert!(parse_srvr(&SRVR.replace("0x1200000003", "?")).is_err());
    }

    #[test]
    fn cons_and_hash_are_parsed() {
        let clients = Clients::parse(
            " /127.0.0.1:1[0](queued=0,recved=1,sent=0)\n \
             /127.0.0.1:2[1](queued=0,recved=68,sent=88,sid=0x300001e725f0000,lop=ADDW,est=1,to=10000,lcxid=0x43,llat=0,maxlat=152)\n \
             /127.0.0.1:3[1](queued=0,recved=6,sent=8,sid=0x300001e725f0001,lop=PING,est=1,to=4000,llat=0,maxlat=1)\n\n",
        );
        assert_eq!((clients.sessions, clients.shortest_ms), (2, Some(4000)));
        let first = &clients.connections[0];
        assert_eq!(
            (first.client.as_str(), first.number("recved")),
            ("127.0.0.1:2", Some(68))
        );
        assert_eq!(Vec::from_iter(clients.operations), ["ADDW", "PING"]);
        assert_eq!(
            parse_digests("80: 28046781116\n100000080: -5\nx: y\n"),
            BTreeMap::from([(0x80, 28_046_781_116), (0x1_0000_0080, -5)])
        );
    }

    #[test]
    fn unusual_versions_are_parsed() {
        assert_eq!(Version::parse("3.10.0-SNAPSHOT-x"), Version(3, 10, 0));
        assert_eq!(Version::parse("3.9"), Version(3, 9, 0));
        assert_eq!(Version::parse("unknown"), Version(0, 0, 0));
    }

    #[test]
    fn a_shared_directory_is_counted_once() {
        let total = |log_dir: &str| {
            let text =
                format!("dataDir=/d\ndataDirSize=70\ndataLogDir={log_dir}\ndataLogSize=70\n");
            DiskUsage::from_conf(&parse_conf(&text)).unwrap().total()
        };
        assert_eq!((total("/d"), total("/log")), (70, 140));
    }
}
