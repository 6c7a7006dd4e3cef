//! Checks four-letter words against the whitelist and runs them.

use crate::Server;
use crate::admin::commands::{self, ServingRequirement};
use crate::admin::context::CommandContext;
use crate::admin::responses;
use crate::admin::text::NOT_SERVING;
use crate::admin::{keeper, listing, self_report};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::{Handle, RuntimeFlavor};
use zooid_node::ConnHandle;
use zooid_proto::words::{KEEPER_WORDS, OPT_IN_WORDS, TELNET_CLOSE};

/// Java sends a response in chunks of this many characters and counts each as a packet
/// (`BufferedWriter` in `NIOServerCnxn`).
const PACKET_CHARS: usize = 8192;

/// The total length of the paths that `wchc`, `wchp` or `dump` may list.
const MAX_LISTED_PATH_BYTES: usize = 64 << 20;

/// Returns the response to a word, given the bytes that followed it in the same segment. The
/// connection closes after the response, or immediately if it is empty.
pub fn answer(
    server: &Arc<Server>,
    handle: &Arc<ConnHandle>,
    word: [u8; 4],
    rest: &[u8],
) -> Vec<u8> {
    let stats = &server.shared.stats;
    stats.received(handle.id, 1, 4);
    handle.counters.received.fetch_add(1, Ordering::Relaxed);
    let name = match word {
        TELNET_CLOSE => "telnet close",
        _ => std::str::from_utf8(&word).unwrap_or_default(),
    };
    tracing::debug!(word = name, peer = %handle.peer, "four-letter word");
    let ask = CommandContext {
        server,
        conn: Some(handle.id),
        is_for_administrator: false,
        argument: rest,
        now: server.clock.now(),
    };
    let text = match may_stall(&ask, name) {
        true => tokio::task::block_in_place(|| text(&ask, name)),
        false => text(&ask, name),
    };
    let text = text.unwrap_or_default();
    let packets = text.chars().count().div_ceil(PACKET_CHARS) as u64;
    stats.sent(handle.id, packets);
    handle.counters.sent.fetch_add(packets, Ordering::Relaxed);
    text.into_bytes()
}

/// Whether a word would occupy a worker, and so delay writes: it checks many paths, or a separate `dataDir` may stall.
fn may_stall(ask: &CommandContext<'_>, name: &str) -> bool {
    let reads_files = matches!(name, "mntr" | "dirs" | "csnp")
        || name == "srvr" && responses::has_zooid_argument(ask);
    let is_threaded = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    let dirs = &ask.server.dirs;
    (listing::lists_paths(name) || reads_files && dirs.data_dir() != dirs.data_log_dir())
        && Handle::try_current().is_ok_and(is_threaded)
}

fn text(ask: &CommandContext<'_>, name: &str) -> Option<String> {
    let words = &ask.server.config().four_letter_words;
    let is_implied = words.all && !OPT_IN_WORDS.contains(&name);
    if !is_implied && !words.allows(name) {
        return Some(format!(
            "{name} is not executed because it is not in the whitelist.\n"
        ));
    }
    if KEEPER_WORDS.contains(&name) {
        // A leader that accepts no clients (`leaderServes`) must still be able to yield.
        let shared = &ask.server.shared;
        return match shared.is_serving() || shared.is_running() {
            true => keeper::answer(ask.server, name),
            false => Some(NOT_SERVING.to_owned()),
        };
    }
    let command = commands::find(name)?;
    match command.serving {
        _ if name == "srvr" && responses::has_zooid_argument(ask) => Some(self_report::srvr(
            ask.server,
            ask.server.shared.is_serving(),
        )),
        ServingRequirement::Needed(instead) if !ask.server.shared.is_serving() => {
            Some(instead.to_owned())
        }
        _ if listing::paths_exceed(ask.server, name, MAX_LISTED_PATH_BYTES) => Some(format!(
            "{name} is not executed because its paths exceed {MAX_LISTED_PATH_BYTES} bytes. List single sessions with \
             /v1/sessions/ID on the HTTP port.\n"
        )),
        _ => (command.answer)(ask).map(|answer| (command.text)(&answer)),
    }
}
