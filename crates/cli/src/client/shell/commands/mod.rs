//! The command table, from which dispatch, help and completion are derived.

mod edit;
mod export;
mod members;
mod nodes;
mod quota;
mod remove;
mod search;
mod session;
mod transfer;

use std::fmt::Write as _;
use std::io::Write as _;
use std::pin::Pin;
use std::sync::atomic::Ordering;

use zooid_subtree::ProgressTracker;
use zooid_subtree::export::ExportFile;

use super::args::{Args, resolve_path};
use super::failure::{ShellError, ShellResult, fail};
use super::render;
use super::state::{InputMode, Shell};

/// The width of the usage column in the help.
const USAGE_WIDTH: usize = 32;
/// Commands that zkCli.sh has removed, with their replacements.
const REPLACED: [(&str, &str); 2] = [("ls2", "ls -s path"), ("rmr", "deleteall path")];

type CommandFuture<'a> = Pin<Box<dyn Future<Output = ShellResult> + 'a>>;

pub(super) struct Command {
    pub(super) name: &'static str,
    /// For a command of zkCli.sh, this is its exact text. Additional options appear in `about`.
    usage: &'static str,
    about: &'static str,
    /// The options, as [`Args::parse`] takes them.
    pub(super) options: &'static str,
    /// One letter per argument: `p` is a node path, `d` a node path whose trailing slash matters, and
    /// `-` anything else. With `*`, all arguments are node paths.
    pub(super) arguments: &'static str,
    pub(super) needs_session: bool,
    run: for<'a> fn(&'a mut Shell, Args) -> CommandFuture<'a>,
}

macro_rules! commands {
    ($($name:literal $usage:literal [$options:literal $arguments:literal] $session:ident $run:path, $about:literal;)*) => {
        /// All commands, sorted by name.
        pub(super) const COMMANDS: &[Command] = &[$(Command {
            name: $name,
            usage: $usage,
            about: $about,
            options: $options,
            arguments: $arguments,
            needs_session: $session,
            run: |shell, args| Box::pin($run(shell, args)),
        }),*];
    };
}

const SESSION: bool = true;
const LOCAL: bool = false;

commands! {
    "addWatch" "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is PERSISTENT_RECURSIVE" ["m:" "p"] SESSION session::watch,
        "Same as watch";
    "addauth" "scheme auth" ["" ""] SESSION session::addauth,
        "Authenticate, for example with digest user:password";
    "cd" "[path]" ["" ""] SESSION session::cd,
        "Set the node that relative paths start from";
    "close" "" ["" ""] SESSION session::close,
        "Close the session; `connect` starts another";
    "config" "[-c] [-w] [-s]" ["c w s" ""] SESSION members::config,
        "Show the ensemble's membership (-c client addresses only)";
    "connect" "host:port" ["" ""] LOCAL session::connect,
        "Start a new session, on the same servers by default";
    "cp" "[-r] [-f] [-e] from to" ["r f e accept-target-access" "pd"] SESSION transfer::cp,
        "Copy a node with its ACL and type (-r recursively, -f overwrite, -e create ephemeral nodes in this session, --accept-target-access even if no subtree ACL protects the copy)";
    "create" "[-s] [-e] [-c] [-t ttl] path [data] [acl]" ["s e c t: p file: print-path" "d"] SESSION nodes::create,
        "Create a node (-s sequential, -e ephemeral, -c container, -t TTL in ms or with a unit, -p create parents, --file FILE read the data from a file or - for standard input)";
    "delete" "[-v version] path" ["v:" "p"] SESSION nodes::delete,
        "Delete a node that has no children";
    "deleteall" "path [-b batch size]" ["b:" "p"] SESSION remove::deleteall,
        "Delete a subtree";
    "delquota" "[-n|-b|-N|-B] path" ["n b N B" "p"] SESSION quota::delquota,
        "Remove a quota, or one of its limits (see setquota)";
    "diff" "[-q] [-file export] [path] [path]" ["q file:" "*"] SESSION export::diff,
        "Compare two subtrees, or an export with a subtree (-q omit the changed lines)";
    "edit" "path" ["" "p"] SESSION edit::edit,
        "Edit the data in $EDITOR; fails if another client changes it meanwhile";
    "export" "[--delete] path [file]" ["delete" "p"] SESSION export::export,
        "Write a subtree as JSON or, depending on the file name, as .json.gz, .tar, .tar.gz or a directory (dir/; --delete remove its files that have no node)";
    "find" "[-name pattern] [-larger size] [-smaller size] [-newer time] [-older time] [-owner session] [-ephemeral] [-depth levels] [-s] [-delete [-rate n]] path" ["name: larger: smaller: newer: older: owner: ephemeral depth: s delete rate:" "p"] SESSION search::find,
        "List matching nodes (-s with size and time, -delete remove them instead, at 1000 or -rate per second); a time is 2h, 14:03, a date or a zxid";
    "get" "[-s] [-w] [-b] [-x] path" ["s w b x raw" "p"] SESSION nodes::get,
        "Show the data (-s with the stat, -w set a watch, -b as base64, -x as hex, --raw the exact bytes without a newline)";
    "getAcl" "[-s] path" ["s" "p"] SESSION nodes::get_acl,
        "Show the ACL";
    "getAllChildrenNumber" "path" ["" "p"] SESSION nodes::all_children_number,
        "Count the descendants of a node";
    "getEphemerals" "path" ["" "d"] SESSION nodes::get_ephemerals,
        "List this session's ephemeral nodes, optionally by path prefix";
    "grep" "[-i] [-l] regex path" ["i l" "-p"] SESSION search::grep,
        "Search the data of a subtree (-i ignore case, -l paths only)";
    "help" "[command]" ["" ""] LOCAL session::help,
        "List the commands, or describe one";
    "history" "" ["" ""] LOCAL session::history,
        "Show recent commands";
    "import" "[-f] [-e] [--delete] [--dry-run] file [path]" ["f e delete dry-run allow-deletes: accept-target-access" "-p"] SESSION transfer::import,
        "Create the nodes of an export, which can be a directory; - is standard input (-f and -e as for cp, --delete remove nodes that are not in the file, --allow-deletes N even if those are more than half, --dry-run only list the changes, --accept-target-access install no subtree ACLs)";
    "listquota" "path" ["" "p"] SESSION quota::listquota,
        "Show a quota and its usage";
    "ls" "[-s] [-w] [-R] path" ["s w R 1" "p"] SESSION nodes::ls,
        "List children (-1 one per line, -R recursively, -s with the stat, -w set a watch)";
    "mv" "[-r] from to" ["r accept-target-access" "pd"] SESSION transfer::mv,
        "Move a node (-r recursively, --accept-target-access even if it loses a subtree ACL)";
    "printwatches" "on|off" ["" ""] LOCAL session::printwatches,
        "Show or hide watch events";
    "pwd" "" ["" ""] LOCAL session::pwd,
        "Show the node that cd has set";
    "quit" "" ["" ""] LOCAL session::quit,
        "Close the session and exit";
    "reconfig" "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]" ["s v: file: members: add: remove:" ""] SESSION members::reconfig,
        "Change the ensemble's membership";
    "redo" "cmdno" ["" ""] LOCAL session::redo,
        "Repeat a command from the history";
    "removewatches" "path [-c|-d|-a] [-l]" ["c d p r a l" "p"] SESSION session::removewatches,
        "Remove this session's watches (-c child, -d data, -p persistent, -r recursive, -l also while disconnected)";
    "rm" "[-r] [-f] [--dry-run] path..." ["r f dry-run" "*"] SESSION remove::rm,
        "Delete nodes (-r recursively, with confirmation on a terminal; -f no confirmation, ignore missing nodes; --dry-run only list them)";
    "set" "path data [-s] [-v version] [-b]" ["s v: b file: create" "p"] SESSION nodes::set,
        "Replace the data (-v expected version, -b data is base64, --create create a missing node and its parents with an open ACL, --file FILE read the data from a file or - for standard input)";
    "setAcl" "[-s] [-v version] [-R] path acl" ["s v: R" "p"] SESSION nodes::set_acl,
        "Replace the ACL with scheme:id:perms,... (-R recursively)";
    "setquota" "-n|-b|-N|-B val path" ["n: b: N: B:" "p"] SESSION quota::setquota,
        "Limit a subtree (-n nodes and -b bytes are soft limits, -N and -B hard limits)";
    "stat" "[-w] path" ["w" "p"] SESSION nodes::stat,
        "Show the metadata of a node";
    "sync" "path" ["" "p"] SESSION nodes::sync,
        "Wait until this server has caught up with the leader";
    "tree" "[-L levels] path" ["L:" "p"] SESSION search::tree,
        "Draw a subtree with node counts and sizes";
    "version" "" ["" ""] LOCAL session::version,
        "Show the version of this program";
    "watch" "[-m PERSISTENT|PERSISTENT_RECURSIVE] path" ["m:" "p"] SESSION session::watch,
        "Print the changes to a subtree as they happen";
    "whoami" "" ["" ""] SESSION session::whoami,
        "Show this session's identities";
}

/// Looks up a command by its name or an alias.
pub(super) fn find(name: &str) -> Option<&'static Command> {
    let name = match name {
        "exit" => "quit",
        "?" => "help",
        name => name,
    };
    COMMANDS.iter().find(|command| command.name == name)
}

/// Runs one command, prints its failure, and returns its exit code.
pub(super) async fn run(shell: &mut Shell, words: &[String]) -> u8 {
    let mut interrupts = shell.interrupts.take();
    let (in_editor, client) = (shell.in_editor.clone(), shell.client.clone());
    let interrupted = async {
        let Some(interrupts) = &mut interrupts else {
            return std::future::pending().await;
        };
        while interrupts.recv().await.is_some() && in_editor.swap(false, Ordering::Relaxed) {}
        match client.last_error() {
            Some(reason) => fail(format!("no connection to {reason}\ninterrupted")),
            None => fail("interrupted"),
        }
    };
    let outcome = tokio::select! {
        outcome = execute(shell, words) => outcome,
        outcome = interrupted => outcome,
    };
    in_editor.store(false, Ordering::Relaxed);
    shell.interrupts = interrupts;
    let flushed = shell.out.flush().map_err(ShellError::Output);
    outcome.and(flushed).map_or_else(ShellError::report, |()| 0)
}

async fn execute(shell: &mut Shell, words: &[String]) -> ShellResult {
    let Some((name, rest)) = words.split_first() else {
        return Ok(());
    };
    let command = find(name).ok_or_else(|| unknown(name, shell.mode))?;
    if is_help_request(rest) {
        return Ok(shell.out.text(&command.help())?);
    }
    let args = Args::parse(rest, &format!("{} json", command.options));
    let mut args = args.map_err(|reason| command.usage_error(&reason))?;
    shell.out.is_json = shell.json || args.has("json");
    if shell.cwd.is_some() || shell.mode == InputMode::Terminal {
        command.resolve_paths(&mut args, shell.cwd.as_deref());
    }
    if command.needs_session {
        shell.ensure_session().await?;
    }
    match (command.run)(shell, args).await {
        Err(ShellError::Usage(reason)) => Err(command.usage_error(&reason)),
        Err(ShellError::QuotaExceeded(text)) => fail(text + &quota::describe_alarms(shell).await),
        // Commands that write subtrees have printed each node's error, and fail with a count.
        Err(ShellError::Message(text))
            if matches!(command.name, "cp" | "mv" | "import" | "setAcl") =>
        {
            fail(text + &quota::describe_alarms(shell).await)
        }
        outcome => outcome,
    }
}

/// Returns the output of a command line that needs no server.
pub(super) fn offline(words: &[String], json: bool) -> Option<ShellResult<String>> {
    let (name, rest) = words.split_first()?;
    if is_help_request(rest) {
        return Some(help(&words[..1], InputMode::OneCommand));
    }
    let args = Args::parse(rest, "json").ok()?;
    match (name.as_str(), &args.plain[..]) {
        ("version", []) => Some(Ok(session::version_text(json || args.has("json")))),
        ("help", names @ ([] | [_])) => Some(help(names, InputMode::OneCommand)),
        _ => None,
    }
}

fn is_help_request(words: &[String]) -> bool {
    matches!(words, [word] if word == "--help" || word == "-h")
}

impl Command {
    fn help(&self) -> String {
        format!("{} {}\n  {}\n", self.name, self.usage, self.about)
    }

    fn usage_error(&self, reason: &str) -> ShellError {
        let usage = format!("{} {}", self.name, self.usage);
        ShellError::Message(match reason {
            "" => usage,
            reason => format!("{reason}\nusage: {usage}"),
        })
    }

    fn resolve_paths(&self, args: &mut Args, cwd: Option<&str>) {
        if args.plain.is_empty() && matches!(self.name, "ls" | "tree" | "find") {
            args.plain.extend(cwd.map(str::to_owned));
        }
        for (index, argument) in args.plain.iter_mut().enumerate() {
            match (self.arguments, self.arguments.as_bytes().get(index)) {
                ("*", _) | (_, Some(b'p')) => *argument = resolve_path(argument, cwd, false),
                (_, Some(b'd')) => *argument = resolve_path(argument, cwd, true),
                _ => {}
            }
        }
    }
}

fn help(names: &[String], mode: InputMode) -> ShellResult<String> {
    match names {
        [] => {}
        [name] => return Ok(find(name).ok_or_else(|| unknown(name, mode))?.help()),
        _ => return Err(argument_count_error()),
    }
    let mut text = String::from("Commands (all take --json):\n");
    for command in COMMANDS {
        let (usage, about) = (format!("{} {}", command.name, command.usage), command.about);
        let _ = match usage.len() > USAGE_WIDTH {
            true => writeln!(text, "  {usage}\n  {:USAGE_WIDTH$} {about}", ""),
            false => writeln!(text, "  {usage:USAGE_WIDTH$} {about}"),
        };
    }
    Ok(text)
}

fn unknown(name: &str, mode: InputMode) -> ShellError {
    let replacement = REPLACED.iter().find(|(old, _)| *old == name);
    ShellError::UnknownCommand(match (replacement, mode) {
        (Some((_, new)), _) => format!("Command not found: {name} (use `{new}`)"),
        (None, InputMode::Terminal) => {
            format!("Command not found: {name} (`help` lists the commands)")
        }
        // The text of zkCli.sh, including its repetition.
        (None, _) => {
            let mut text = String::from(
                "ZooKeeper -server host:port -client-configuration properties-file cmd args\n",
            );
            for command in COMMANDS {
                let _ = writeln!(text, "\t{} {}", command.name, command.usage);
            }
            format!("{text}Command not found: Command not found {name}")
        }
    })
}

/// Returns the arguments, of which there must be `N`.
fn exactly<const N: usize>(args: &Args) -> ShellResult<[&str; N]> {
    let plain: Vec<&str> = args.plain.iter().map(String::as_str).collect();
    plain.try_into().map_err(|_| argument_count_error())
}

/// Prints only the usage, as zkCli.sh does.
fn argument_count_error() -> ShellError {
    ShellError::Usage(String::new())
}

/// Fails unless standard input is free for data.
fn require_stdin(shell: &Shell) -> ShellResult {
    match shell.mode {
        InputMode::OneCommand => Ok(()),
        _ => fail("cannot read -: standard input holds the commands. Name a file instead"),
    }
}

/// Opens and validates an export. `-` is standard input.
fn open_export(shell: &Shell, name: &str) -> ShellResult<ExportFile> {
    if name != "-" {
        return Ok(ExportFile::open(name)?);
    }
    require_stdin(shell)?;
    Ok(ExportFile::read(name, std::io::stdin())?)
}

/// Fails if an operation had problems. `what` completes a message such as "3 nodes not copied".
fn check_problems(tracker: &ProgressTracker, what: &str) -> ShellResult {
    let summary = tracker.summary();
    crate::terminal::progress::clear();
    match (summary.failed, summary.counters_failed) {
        (0, 0) => Ok(()),
        (0, count) => fail(format!(
            "{} with a lower sequence counter than the original",
            render::nodes(count)
        )),
        (count, _) => fail(format!("{} {what}", render::nodes(count))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_sorted_and_listed_in_the_help() {
        assert!(COMMANDS.is_sorted_by_key(|command| command.name));
        let help = help(&[], InputMode::Terminal).unwrap();
        for Command { name, .. } in COMMANDS {
            assert!(help.contains(&format!("\n  {name} ")), "{name}");
        }
    }
}
