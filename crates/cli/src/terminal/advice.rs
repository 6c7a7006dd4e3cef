//! Tells the user what to check after a client error, in the same words for every command.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use zooid_client::internal::is_srv;
use zooid_client::{Error, ErrorCode, FailedAttempt, FailureKind};
use zooid_options::context::ContextFile;
use zooid_options::context_file_path;
use zooid_proto::defaults;

pub(crate) const LOG_IN: &str =
    "The ensemble requires a login: pass --sasl USER, --kerberos or an administrator's --context.";

/// Whether a retry can help: no server accepted the connection, and some host name resolves.
pub(crate) fn may_pass(error: &anyhow::Error) -> bool {
    let resolves = |attempt: &FailedAttempt| attempt.kind != FailureKind::Unresolved;
    matches!(error.downcast_ref(), Some(Error::Connect { attempts }) if attempts.iter().any(resolves))
}

/// Where the packages of Zooid and Apache ZooKeeper, and their images, keep the configuration.
const INSTALLED_CONFIGS: [&str; 3] = [
    "/etc/zooid/zoo.cfg",
    "/etc/zookeeper/conf/zoo.cfg",
    "/conf/zoo.cfg",
];

/// Names the option that reaches the member which the user probably meant, given that nothing answers at `address`.
pub(crate) fn for_silent_address(address: &str) -> Option<String> {
    let named = std::env::var_os("ZOOCFGDIR").map(|dir| Path::new(&dir).join("zoo.cfg"));
    let mut configs = named
        .into_iter()
        .chain(INSTALLED_CONFIGS.map(PathBuf::from));
    if address == defaults::SERVER
        && let Some(config) = configs.find(|file| file.is_file())
    {
        let config = config.display();
        return Some(format!(
            "The member on this host may have another address or need TLS: add -c {config}"
        ));
    }
    let contexts = context_file_path().and_then(|it| ContextFile::load_or_default(&it));
    let (name, listed) = context_with_other_port(&contexts.ok()?, address)?;
    Some(format!(
        "The context {name} lists {listed}: use --context {name}"
    ))
}

/// Finds a context that has the host of `address` with another port, unless one has that very address.
fn context_with_other_port(file: &ContextFile, address: &str) -> Option<(String, String)> {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    // Advice is not worth a DNS lookup for each context.
    let contexts = file.contexts().iter().filter(|it| !is_srv(&it.server));
    let listed = Vec::from_iter(contexts.flat_map(|context| {
        let servers = zooid_client::servers(&context.server).unwrap_or_default();
        servers.into_iter().map(|it| (context.name.clone(), it))
    }));
    let is_listed = listed.iter().any(|(_, it)| it == address);
    let mut others = listed.into_iter().filter(|_| !is_listed);
    others.find(|(_, it)| host(it) == host(address))
}

/// Returns what to check after a failed connection attempt, unless its reason says so already.
pub(crate) fn for_attempt(attempt: &FailedAttempt) -> Option<Cow<'static, str>> {
    let other = attempt
        .refused
        .then(|| for_silent_address(&attempt.address));
    (other.flatten().map(Cow::Owned)).or_else(|| for_reason(attempt).map(Cow::Borrowed))
}

fn for_reason(attempt: &FailedAttempt) -> Option<&'static str> {
    Some(match attempt.kind {
        _ if is_srv(&attempt.address) => {
            "Check the name with `dig +search SRV NAME`, or list the servers as host:port."
        }
        FailureKind::NeedsCertificate => "Pass a client certificate (--cert FILE).",
        FailureKind::Tls => return None,
        FailureKind::HttpPort => "Use the server's clientPort (2181 by default).",
        FailureKind::NotServing => {
            "An ensemble needs a majority of its voters. `zooid status` shows which members are down."
        }
        _ if attempt.refused => {
            "Nothing listens there. Check that the server is running (`zooid serve` starts one) and \
         that the port is its clientPort; --server HOST:PORT names another server."
        }
        FailureKind::Unresolved => {
            "The host name does not resolve. Check its spelling, or use an IP address."
        }
        FailureKind::Closed => {
            "The server closed the connection. Check in its log that it is serving, that the port is its \
         clientPort, and that this host is below maxClientCnxns and not blocked by `zooid limit`."
        }
        FailureKind::TimedOut => "Check the address and any firewalls.",
        _ => "Check the address and the network.",
    })
}

/// Returns the client error that has caused `error`.
pub(crate) fn client_error(error: &anyhow::Error) -> Option<&Error> {
    error.chain().find_map(|cause| match cause.downcast_ref() {
        Some(zooid_recipes::Error::Client(error)) => Some(error),
        _ => cause.downcast_ref(),
    })
}

/// Returns the lines to print after an error, each with a leading newline.
pub(crate) fn for_error(error: &anyhow::Error) -> String {
    let mut lines: Vec<Cow<'_, str>> = match client_error(error) {
        Some(Error::Connect { attempts }) => attempts.iter().filter_map(for_attempt).collect(),
        Some(error) if error.code() == Some(ErrorCode::QuotaExceeded) => vec![
            "A capacity alarm, a hard quota or a watch limit refuses this. Check `zooid status` and \
             `zooid cli listquota PATH`.".into(),
        ],
        Some(error) if error.code() == Some(ErrorCode::SessionClosedRequireSaslAuth) => {
            vec![LOG_IN.into()]
        }
        _ => Vec::new(),
    };
    lines.sort_unstable();
    lines.dedup();
    lines.iter().flat_map(|line| ["\n", line]).collect()
}
