//! Tells the user what to check after a client error, in the same words for every command.

use zooid_client::{Error, ErrorCode, FailedAttempt};
use zooid_proto::internal::connect_reason as reason;

pub(crate) const LOG_IN: &str =
    "The ensemble requires a login: pass --sasl USER, --kerberos or an administrator's --context.";

const UNRESOLVED: [&str; 2] = ["lookup", "name or service"];

/// Whether a retry can help: no server accepted the connection, and some host name resolves.
pub(crate) fn may_pass(error: &anyhow::Error) -> bool {
    let resolves =
        |attempt: &FailedAttempt| !UNRESOLVED.iter().any(|word| attempt.reason.contains(word));
    matches!(error.downcast_ref(), Some(Error::Connect { attempts }) if attempts.iter().any(resolves))
}

/// Returns what to check after a failed connection attempt, unless its reason says so already.
pub(crate) fn for_attempt(attempt: &FailedAttempt) -> Option<&'static str> {
    // Literals match the text of the operating system, or of any TLS filter.
    let says = |words: &[&str]| words.iter().any(|word| attempt.reason.contains(word));
    Some(if says(&[reason::NEEDS_CERTIFICATE]) {
        "Pass a client certificate (--cert FILE)."
    } else if says(&["TLS", "certificate"]) {
        return None;
    } else if says(&[reason::HTTP_PORT]) {
        "Use the server's clientPort (2181 by default)."
    } else if says(&[reason::NOT_SERVING, reason::READ_ONLY]) {
        "An ensemble needs a majority of its voters. `zooid status` shows which members are down."
    } else if attempt.refused {
        "Nothing listens there. Check that the server is running (`zooid serve` starts one) and \
         that the port is its clientPort; --server HOST:PORT names another server."
    } else if says(&UNRESOLVED) {
        "The host name does not resolve. Check its spelling, or use an IP address."
    } else if says(&[reason::CLOSED, "reset"]) {
        "The server closed the connection. Check in its log that it is serving, that the port is its \
         clientPort, and that this host is below maxClientCnxns and not blocked by `zooid limit`."
    } else if says(&[reason::NO_ANSWER, reason::SASL_TIMEOUT, "timed out"]) {
        "Check the address and any firewalls."
    } else {
        "Check the address and the network."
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
    let mut lines = match client_error(error) {
        Some(Error::Connect { attempts }) => attempts.iter().filter_map(for_attempt).collect(),
        Some(error) if error.code() == Some(ErrorCode::QuotaExceeded) => vec![
            "A capacity alarm, a hard quota or a watch limit refuses this. Check `zooid status` and \
             `zooid cli listquota PATH`.",
        ],
        Some(error) if error.code() == Some(ErrorCode::SessionClosedRequireSaslAuth) => {
            vec![LOG_IN]
        }
        _ => Vec::new(),
    };
    lines.sort_unstable();
    lines.dedup();
    lines.into_iter().flat_map(|line| ["\n", line]).collect()
}
