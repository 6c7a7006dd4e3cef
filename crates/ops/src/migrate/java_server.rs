//! Reads the settings of running Apache ZooKeeper servers, from their AdminServer or their process on this host.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::time::Duration;

use tokio::task::{JoinSet, spawn_blocking};
use zooid_config::JavaSettings;
use zooid_health::{MemberSample, ServerImplementation, ServerReport, Survey};
use zooid_probe::Prober;
use zooid_runtime::platform::{self, ListeningProcess};

/// The main classes that take all settings from the JVM's options and from the file in their only argument.
const MAIN_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];

const EMBEDDED: &str = "it was not started with ZooKeeper's main class and a configuration file";

/// A script may write the configuration file and then replace itself with the JVM, which keeps its start time.
const STARTUP_INTERVAL: Duration = Duration::from_secs(2);

/// What is known of a server's settings.
pub(super) struct JavaServer {
    pub(super) settings: JavaSettings,
    /// Where they were read.
    pub(super) source: &'static str,
    /// Why they may be incomplete.
    pub(super) gap: Option<&'static str>,
}

/// Returns each serving Java member with its settings, or with the reason that its process cannot be read.
pub(super) async fn read_all<'e>(
    prober: &Prober,
    ensemble: &'e Survey,
) -> Vec<(
    &'e MemberSample,
    &'e ServerReport,
    Result<JavaServer, String>,
)> {
    let serving = ensemble.serving();
    let members: Vec<_> = serving
        .filter(|(_, one)| one.kind == ServerImplementation::Java)
        .collect();
    let mut tasks = JoinSet::new();
    for (at, (member, _)) in members.iter().enumerate() {
        let address = member.address.clone();
        let request = prober.startup_settings(&address);
        tasks.spawn(async move {
            let response = request.await;
            let read = spawn_blocking(move || match response {
                Some((file, properties)) => Ok(from_admin_server(&address, file, properties)),
                None => from_process(&address),
            });
            (
                at,
                read.await.unwrap_or_else(|error| Err(error.to_string())),
            )
        });
    }
    let mut servers = tasks.join_all().await;
    servers.sort_by_key(|(at, _)| *at);
    let all = members.into_iter().zip(servers);
    all.map(|((member, report), (_, server))| (member, report, server))
        .collect()
}

/// The properties include most keys of the file. The others cannot be `-D` options, so Zooid gets them from the same
/// file, and it is no gap that only a standalone server reports its text.
fn from_admin_server(
    address: &str,
    file: Option<String>,
    properties: BTreeMap<String, String>,
) -> JavaServer {
    let file = file.map(String::into_bytes).or_else(|| {
        let (process, words) = find_jvm(address).ok()?;
        let (file, gap) = read_file(&process, &words);
        file.filter(|_| gap.is_none())
    });
    let command = properties.get("sun.java.command");
    let main = command.and_then(|command| command.split(' ').next());
    let is_embedded = !MAIN_CLASSES.contains(&main.unwrap_or_default());
    JavaServer {
        settings: JavaSettings::from_properties(file, properties),
        source: "the AdminServer",
        gap: is_embedded.then_some(EMBEDDED),
    }
}

fn from_process(address: &str) -> Result<JavaServer, String> {
    let (process, words) = find_jvm(address)?;
    let (file, gap) = read_file(&process, &words);
    let options = words
        .into_iter()
        .map(|word| resolve_options_file(process.id, &word).unwrap_or(word));
    Ok(JavaServer {
        settings: JavaSettings::from_process(file, options.collect(), &process.environment)?,
        source: "the process",
        gap,
    })
}

/// Returns the process that listens on a client address, and its command line.
fn find_jvm(address: &str) -> Result<(ListeningProcess, Vec<String>), String> {
    let addresses = address
        .to_socket_addrs()
        .map_err(|error| error.to_string())?;
    let process = addresses
        .filter(is_local)
        .find_map(platform::listening_process);
    let process = process.ok_or("its process is not visible to this user on this host")?;
    let words = platform::command_line(process.id);
    // The port can belong to a proxy or a tunnel.
    if !words
        .first()
        .is_some_and(|program| Path::new(program).ends_with("java"))
    {
        return Err("the process at its client port is not a JVM".to_owned());
    }
    Ok((process, words))
}

/// The route to an address of this host has that address as its source. Connecting a UDP socket sends nothing.
fn is_local(address: &SocketAddr) -> bool {
    let source = || {
        let socket = UdpSocket::bind(if address.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        })?;
        socket.connect(address)?;
        socket.local_addr()
    };
    address.ip().is_loopback() || source().is_ok_and(|source| source.ip() == address.ip())
}

/// Returns the configuration file of a process, and why the process may have read other content.
fn read_file(
    process: &ListeningProcess,
    words: &[String],
) -> (Option<Vec<u8>>, Option<&'static str>) {
    let name = match words {
        [.., main, name] if MAIN_CLASSES.contains(&main.as_str()) => name,
        _ => return (None, Some(EMBEDDED)),
    };
    let path = platform::path_in_process(process.id, name).filter(|path| path.is_file());
    let file = path.and_then(|path| {
        Some((
            fs::read(&path).ok()?,
            path.metadata().ok()?.modified().ok()?,
        ))
    });
    let Some((bytes, modified)) = file else {
        return (None, Some("its configuration file cannot be read"));
    };
    let has_changed = modified > process.started + STARTUP_INTERVAL;
    (
        Some(bytes),
        has_changed.then_some("its configuration file has changed since it started"),
    )
}

/// Rewrites an option that names a file of further options, so that this process finds the same file.
fn resolve_options_file(pid: u32, word: &str) -> Option<String> {
    ["@", "-XX:VMOptionsFile="].into_iter().find_map(|prefix| {
        let path = platform::path_in_process(pid, word.strip_prefix(prefix)?)?;
        Some(format!("{prefix}{}", path.display()))
    })
}
