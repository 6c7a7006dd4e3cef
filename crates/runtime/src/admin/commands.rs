//! Defines the table of four-letter words and AdminServer commands.

use crate::admin::context::CommandContext;
use crate::admin::json_responses;
use crate::admin::responses::{
    configuration, digests, directories, monitor, reset_connections, reset_server, server_stats,
    set_trace_mask, stats, trace_mask, watch_summary, watches_by_path, watches_by_session,
};
use crate::admin::text::NOT_SERVING;
use crate::admin::value::{Fields, fields};
use crate::admin::{connections, environment, text};

/// An admin command.
pub struct Command {
    /// The four-letter word, or empty for an HTTP-only command.
    pub word: &'static str,
    /// The HTTP names. Responses use the first one.
    pub names: &'static [&'static str],
    /// Whether the command requires a serving server.
    pub serving: ServingRequirement,
    /// The command's effect, which determines who may run it.
    pub kind: CommandEffect,
    /// A one-line description.
    pub purpose: &'static str,
    /// Builds the response. `None` closes the connection without one.
    pub answer: fn(&CommandContext<'_>) -> Option<Fields>,
    /// Formats the response for the four-letter word.
    pub text: fn(&Fields) -> String,
    /// Builds the HTTP response, if it differs.
    pub json: Option<fn(&CommandContext<'_>) -> Fields>,
}

/// Whether a command requires the server to be serving.
pub enum ServingRequirement {
    /// Required. Holds the four-letter word's response while the server is not serving.
    Needed(&'static str),
    /// Required only over HTTP.
    NeededByHttp,
    /// Not required.
    NotNeeded,
}

/// The effect of a command.
pub enum CommandEffect {
    /// Has no side effects.
    Reads,
    /// Changes server state, so cross-site requests are rejected.
    Changes,
    /// Sends the whole tree to an authorized caller.
    Snapshot,
    /// Replaces the whole tree.
    Restore,
}

use CommandEffect::{Changes, Reads, Restore, Snapshot};
use ServingRequirement::{Needed, NeededByHttp, NotNeeded};

macro_rules! commands {
    ($($word:literal, [$($name:literal),*], $serving:expr, $kind:expr, $purpose:literal, $answer:expr, $text:expr $(, $json:expr)?;)*) => {
        /// All commands, sorted by four-letter word, followed by the HTTP-only ones.
        pub const COMMANDS: &[Command] = &[$(Command {
            word: $word,
            names: &[$($name),*],
            serving: $serving,
            kind: $kind,
            purpose: $purpose,
            answer: $answer,
            text: $text,
            json: commands!(@json $($json)?),
        }),*];
    };
    (@json) => { None };
    (@json $json:expr) => { Some($json) };
}

commands! {
    "conf", ["configuration", "conf", "config"], Needed(NOT_SERVING), Reads, "The configuration that the server runs with.", |ask| Some(configuration(ask)), text::conf, |ask| json_responses::configuration(&configuration(ask));
    "cons", ["connections", "cons"], Needed(NOT_SERVING), Reads, "All connections, with their sessions and counters.", |ask| Some(fields! { "connections": connections::all(ask, true) }), text::cons, |ask| json_responses::connections(ask, true);
    "crst", ["connection_stat_reset", "crst"], Needed(NOT_SERVING), Changes, "Resets the counters of all connections.", |ask| Some(reset_connections(ask)), |_| "Connection stats reset.\n".to_owned();
    "dirs", ["dirs"], Needed(NOT_SERVING), Reads, "Bytes in the snapshot and the log directory.", |ask| Some(directories(ask)), |dirs| text::lines(dirs, "", ": ");
    "dump", ["dump"], Needed(NOT_SERVING), Reads, "Sessions, ephemeral nodes and connections, by expiry time.", |ask| Some(connections::dump(ask)), text::dump, json_responses::dump;
    "envi", ["environment", "env", "envi"], NotNeeded, Reads, "The environment of the process.", |_| Some(environment::fields()), text::envi;
    "gtmk", ["get_trace_mask", "gtmk"], NotNeeded, Reads, "The trace mask.", |_| Some(trace_mask()), |mask| mask["tracemask"].to_string();
    "hash", ["hash"], Needed(NOT_SERVING.trim_ascii_end()), Reads, "The history of digests of the tree.", |ask| Some(digests(ask)), text::hash;
    "isro", ["is_read_only", "isro"], Needed("null"), Reads, "Whether the server takes writes (rw) or is read-only (ro).", |ask| Some(fields! { "read_only": ask.server.shared.is_read_only() }), text::isro;
    "mntr", ["monitor", "mntr"], Needed(NOT_SERVING), Reads, "All metrics, one per line.", |ask| Some(monitor(ask)), |all| text::lines(all, "zk_", "\t");
    "ruok", ["ruok"], NeededByHttp, Reads, "Whether the process answers.", |_| Some(Fields::default()), |_| "imok".to_owned();
    "srst", ["stat_reset", "srst"], Needed(NOT_SERVING), Changes, "Resets the server's counters.", |ask| Some(reset_server(ask)), |_| "Server stats reset.\n".to_owned();
    "srvr", ["server_stats", "srvr"], Needed(NOT_SERVING), Reads, "State and counters of the server.", |ask| Some(server_stats(ask)), text::srvr, json_responses::server;
    "stat", ["stats", "stat"], Needed(NOT_SERVING), Reads, "State and counters of the server, and its connections in brief.", |ask| Some(stats(ask)), text::stat, json_responses::stats;
    "stmk", ["set_trace_mask", "stmk"], NotNeeded, Changes, "Sets the trace mask to the eight bytes after the word. Nothing is traced.", set_trace_mask, |mask| mask["tracemask"].to_string(), json_responses::set_trace_mask;
    "wchc", ["watches", "wchc"], Needed(NOT_SERVING), Reads, "Watches by session. Costly where there are many.", |ask| Some(watches_by_session(ask)), text::wchc;
    "wchp", ["watches_by_path", "wchp"], Needed(NOT_SERVING), Reads, "Watches by path. Costly where there are many.", |ask| Some(watches_by_path(ask)), text::wchp;
    "wchs", ["watch_summary", "wchs"], Needed(NOT_SERVING), Reads, "How many watches there are.", |ask| Some(watch_summary(ask)), text::wchs;
    "", ["initial_configuration", "icfg"], NeededByHttp, Reads, "The configuration file at the start, without passwords and comments.", |ask| Some(json_responses::initial_configuration(ask)), no_text;
    "", ["last_snapshot", "lsnp"], NeededByHttp, Reads, "The newest snapshot.", |ask| Some(json_responses::last_snapshot(ask)), no_text;
    "", ["leader", "lead"], NeededByHttp, Reads, "The current leader.", |ask| Some(json_responses::leader(ask)), no_text;
    "", ["observer_connection_stat_reset", "orst"], NeededByHttp, Changes, "Resets the counters of observer connections.", |ask| Some(json_responses::reset_observers(ask)), no_text;
    "", ["observers", "obsr"], NeededByHttp, Reads, "The observers of this server.", |ask| Some(json_responses::observers(ask)), no_text;
    "", ["restore", "rest"], NeededByHttp, Restore, "Replaces the server's state with a snapshot.", |_| None, no_text;
    "", ["shed_connections", "shed"], NeededByHttp, Changes, "Closes a percentage of the client connections. Only for administrators.", |_| None, no_text;
    "", ["snapshot", "snap"], NeededByHttp, Snapshot, "Takes a snapshot and sends it.", |_| None, no_text;
    "", ["system_properties", "sysp"], NotNeeded, Reads, "What a Java server would have as system properties, without passwords.", |ask| Some(json_responses::system_properties(ask)), no_text;
    "", ["voting_view"], NeededByHttp, Reads, "The members that vote.", |ask| Some(json_responses::voting_view(ask)), no_text;
    "", ["zabstate"], NotNeeded, Reads, "This member's role and Zab state.", |ask| Some(json_responses::zab_state(ask)), no_text;
}

fn no_text(_: &Fields) -> String {
    String::new()
}

/// Looks up a command by its HTTP name.
pub fn by_name(name: &str) -> Option<&'static Command> {
    COMMANDS
        .iter()
        .find(|command| command.names.contains(&name))
}

/// Looks up a command by its four-letter word.
pub fn find(word: &str) -> Option<&'static Command> {
    let commands = COMMANDS.iter().filter(|command| !command.word.is_empty());
    commands.into_iter().find(|command| command.word == word)
}
