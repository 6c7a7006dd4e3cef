//! Groups the commands in `zooid help`, and gives each one a summary and an example.

use std::fmt::Write as _;

use clap::{Arg, ArgAction, Args as _, Command};

use crate::shared::target::TargetArgs;

/// A heading, and the name and summary of each of its commands.
type CommandGroup = (&'static str, &'static [(&'static str, &'static str)]);

#[rustfmt::skip]
const GROUPS: [CommandGroup; 8] = [
    ("Server", &[
        ("serve", "Run a server (the default command)"),
        ("dev", "Run a temporary three-member ensemble on this machine"),
        ("init", "Write the configuration of a new ensemble"),
        ("check-config", "Check a configuration file and show its settings"),
        ("tls", "Create certificates and diagnose TLS connections"),
        ("user", "Add, list and remove SASL users"),
        ("passwd", "Set a SASL user's password, on all members or in a file"),
        ("subtree-acl", "Restrict who may use a subtree, whatever its nodes' ACLs"),
        ("reload", "Apply configuration changes without a restart"),
        ("live", "Liveness probe for the server in this container"),
        ("ready", "Readiness probe for the server in this container"),
        ("leave", "Remove the server in this container from the ensemble"),
        ("member", "List, add, remove and replace the members of an ensemble"),
        ("transfer-leader", "Move leadership to another member"),
        ("admin", "Add, list and revoke remote administrators"),
        ("session", "List and close client sessions on all members"),
        ("rebalance", "Spread client connections evenly over the members"),
        ("limit", "Throttle or block a client, or enforce quotas, at run time"),
    ]),
    ("Data", &[
        ("ls", "List the children of a node"),
        ("get", "Print the data of a node"),
        ("set", "Replace the data of a node"),
        ("create", "Create a node"),
        ("rm", "Delete nodes"),
        ("tree", "Print a subtree with its sizes"),
        ("watch", "Print each change to a node, or run a command for it"),
        ("mount", "Mount a subtree as a file system (Linux)"),
        ("cli", "Open the shell, or run one zkCli.sh command"),
    ]),
    ("Coordination", &[
        ("lock", "Run a command while holding a lock"),
        ("semaphore", "Run a command on at most N hosts at a time"),
        ("elect", "Run a service on the elected host, with failover"),
        ("barrier", "Make scripts on several hosts wait for each other"),
        ("wait", "Wait until a node meets a condition"),
        ("queue", "Distribute jobs through a queue"),
        ("register", "Register a group member or a service instance"),
        ("members", "List the members of a group or the instances of a service"),
        ("dns", "Serve registered services over DNS"),
        ("config", "Render configuration files from templates and nodes"),
    ]),
    ("Backup and history", &[
        ("backup", "Take, list and verify backups"),
        ("restore", "Restore a backup to a data directory or a running ensemble"),
        ("reset", "Move a member's data aside, so that it synchronises again"),
        ("recover", "Rebuild an ensemble that has permanently lost its quorum"),
        ("log", "Show who changed a node, when and how"),
        ("show", "Show a node at a point in time, or a transaction"),
        ("diff", "Compare a subtree at two points in time"),
        ("undo", "Revert a transaction"),
    ]),
    ("Replication", &[
        ("changes", "Stream committed changes in order"),
        ("link", "Replicate subtrees to another ensemble or to Kafka"),
        ("migrate", "Migrate a live ensemble from Apache ZooKeeper, or back"),
    ]),
    ("Diagnostic", &[
        ("doctor", "Check a deployment and suggest remedies"),
        ("status", "Show the health, roles and replication lag of an ensemble"),
        ("top", "Show live request rates, latencies and the busiest paths"),
        ("du", "Show the largest subtrees and nodes"),
        ("verify", "Check a data directory without changing it"),
        ("truncate", "Discard the damaged part of a standalone server's data"),
        ("bench", "Measure the throughput and latency of a server"),
    ]),
    ("Java-compatible", &[
        ("txnlog", "Print, repair or truncate a transaction log (zkTxnLogToolkit.sh)"),
        ("snapshot", "Print a snapshot (zkSnapShotToolkit.sh)"),
        ("snapshot-compare", "Compare two snapshots (zkSnapshotComparer.sh)"),
        ("snapshot-summary", "Show subtree sizes (zkSnapshotRecursiveSummaryToolkit.sh)"),
        ("purge", "Delete old snapshots and logs (zkCleanup.sh)"),
        ("initialize", "Create one server's data directories (zkServer-initialize.sh)"),
        ("mode", "Print the role of a server (zkServer.sh status)"),
    ]),
    ("Other", &[
        ("context", "Manage the addresses and credentials of named ensembles"),
        ("completions", "Print a shell completion script"),
        ("version", "Print the version"),
    ]),
];

/// The commands in `zooid --help`, which fits 24 lines.
#[rustfmt::skip]
const EVERYDAY: [&str; 14] = [
    "status", "doctor", "top", "ls", "get", "cli", "serve", "dev", "init", "context", "member", "user", "backup", "restore",
];

/// Examples for the commands that define none: the command, and its arguments.
#[rustfmt::skip]
const EXAMPLES: [(&str, &str); 38] = [
    ("serve", "--config zoo.cfg"),
    ("check-config", "/etc/zookeeper/zoo.cfg"),
    ("tls init", "--member zk1 zk2 zk3 --client app"),
    ("tls check", "zk1:2281 --tls-ca tls/ca.pem --cert tls/app.pem"),
    ("passwd", "bob --config zoo.cfg"),
    ("live", "--timeout 5"),
    ("ready", "--timeout 5"),
    ("leave", "--config zoo.cfg"),
    ("ls", "/app -c zoo.cfg"),
    ("get", "/app/config --context prod"),
    ("set", "/app/port 8080"),
    ("create", "-p /app/config --file app.json"),
    ("rm", "-r /app/old"),
    ("tree", "-L 2 /app"),
    ("barrier close", "/gates/deploy"),
    ("barrier open", "/gates/deploy"),
    ("barrier wait", "--wait 10m /gates/deploy"),
    ("backup keygen", "backup.key"),
    ("backup list", "--backup /mnt/backup"),
    ("backup verify", "--backup /mnt/backup"),
    ("link status", "--to b1:2181"),
    ("link verify", "--name standby --from a1:8080 --to b1:2181"),
    ("link switch", "--name standby --from a1:8080 --from-clients a1:2181 --to b1:2181"),
    ("migrate plan", "zk1:2181,zk2:2181,zk3:2181"),
    ("migrate check", "zk1:2181,zk2:2181,zk3:2181"),
    ("migrate follow", "zk1:2181,zk2:2181,zk3:2181"),
    ("verify", "/var/lib/zookeeper"),
    ("bench", "--server zk1:2181 --seconds 30s mixed"),
    ("snapshot-summary", "snapshot.100000005 /app 2"),
    ("initialize", "--configfile zoo.cfg --myid 1"),
    ("mode", "--config zoo.cfg"),
    ("context add", "prod --server zk1:2281,zk2:2281 --tls-ca ca.pem --auth-file prod.auth"),
    ("context use", "prod"),
    ("context current", ""),
    ("context list", "--json"),
    ("context remove", "prod"),
    ("completions", "bash > /etc/bash_completion.d/zooid"),
    ("version", "--json"),
];

/// The shell commands that are also top-level commands, with their arguments.
pub(crate) const DATA_COMMANDS: [(&str, &str); 6] = [
    ("ls", "[-1] [-s] [-R] PATH"),
    ("get", "[-s] [-b] [-x] [--raw] PATH"),
    ("set", "[-v VERSION|--create] PATH DATA|--file FILE"),
    (
        "create",
        "[-p] [-s] [-c] [-t TTL] PATH [DATA|--file FILE] [ACL]",
    ),
    ("rm", "[-r] [-f] PATH..."),
    ("tree", "[-L LEVELS] PATH"),
];

/// Adds the data commands, the summaries, the examples and the grouped command list.
pub(crate) fn decorate(root: Command) -> Command {
    let root = root.subcommands(DATA_COMMANDS.map(data_command));
    let root = root.mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        with_example(with_summary(command), &name)
    });
    let list = command_list(&root);
    let header = *root.get_styles().get_header();
    root.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{header}Server options:{header:#}\n{{options}}{{after-help}}"
    ))
}

/// Replaces the help with one screen of everyday commands.
pub(crate) fn overview(root: Command) -> Command {
    let (header, literal) = (
        *root.get_styles().get_header(),
        *root.get_styles().get_literal(),
    );
    let mut list = String::new();
    for command in EVERYDAY
        .iter()
        .filter_map(|name| root.find_subcommand(name))
    {
        let (name, summary) = (command.get_name(), command.get_about().unwrap_or_default());
        let _ = writeln!(list, "  {literal}{name:<8}{literal:#}  {summary}");
    }
    let about = root.get_about().unwrap_or_default().to_string();
    root.override_help(format!(
        "{about}.\n\n\
         {header}Usage:{header:#} zooid COMMAND [--config zoo.cfg | --context NAME | --server HOST:PORT]\n\n\
         {header}Everyday commands:{header:#}\n{list}\n\
         Without a command, zooid runs a server on port 2181 with its data in ./data.\n\
         `zooid help` lists all commands, and `zooid help COMMAND` describes one."
    ))
}

/// Describes a data command for help, manual pages and completion. The shell parses its arguments.
fn data_command((name, usage): (&'static str, &'static str)) -> Command {
    let arguments = Arg::new("arguments").value_name("ARGUMENT").num_args(0..);
    let json = Arg::new("json").long("json").action(ArgAction::SetTrue);
    let command = Command::new(name)
        .override_usage(format!("zooid {name} [OPTIONS] {usage}"))
        .arg(arguments.help(format!("Described by `zooid cli help {name}`")))
        .arg(json.help("Print JSON instead of text"));
    let command = TargetArgs::augment_args(command);
    match name {
        // Its -c makes a container, as in zkCli.sh.
        "create" => command.mut_arg("config", |arg| arg.short(None)),
        _ => command,
    }
}

/// Replaces the first paragraph of a command's description with its summary.
fn with_summary(command: Command) -> Command {
    let mut entries = GROUPS.iter().flat_map(|(_, commands)| *commands);
    let Some((_, summary)) = entries.find(|(name, _)| *name == command.get_name()) else {
        return command;
    };
    let description = command
        .get_long_about()
        .map(ToString::to_string)
        .unwrap_or_default();
    let details = description
        .split_once("\n\n")
        .map(|(_, details)| format!("\n\n{details}"));
    let description = format!("{summary}.{}", details.unwrap_or_default());
    command.about(*summary).long_about(description)
}

fn with_example(command: Command, path: &str) -> Command {
    let command = command.mut_subcommands(|child| {
        let path = format!("{path} {}", child.get_name());
        with_example(child, &path)
    });
    let footer = command.get_after_help().map(ToString::to_string);
    match EXAMPLES.iter().find(|(name, _)| *name == path) {
        Some((_, arguments)) if !footer.as_ref().is_some_and(|text| text.contains("Example")) => {
            let footer = footer.map(|text| format!("\n\n{text}")).unwrap_or_default();
            let line = format!("zooid {path} {arguments}");
            command.after_help(format!("Examples:\n  {}{footer}", line.trim_end()))
        }
        _ => command,
    }
}

fn command_list(root: &Command) -> String {
    let (header, literal) = (
        root.get_styles().get_header(),
        root.get_styles().get_literal(),
    );
    let mut list = String::new();
    for (heading, commands) in GROUPS {
        let _ = writeln!(list, "{header}{heading} commands:{header:#}");
        for (name, summary) in commands
            .iter()
            .filter(|(name, _)| root.find_subcommand(name).is_some())
        {
            let _ = writeln!(list, "  {literal}{name:<16}{literal:#}  {summary}");
        }
        list.push('\n');
    }
    list
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use regex::Regex;

    use super::*;

    /// They pass `--help` on to zooid-kafka.
    const FORWARDING: [&str; 2] = ["link to-kafka", "link from-kafka"];

    fn visible(command: &Command) -> impl Iterator<Item = &Command> {
        command
            .get_subcommands()
            .filter(|child| !child.is_hide_set())
    }

    #[test]
    fn the_definitions_are_consistent() {
        crate::command().debug_assert();
    }

    #[test]
    fn every_command_is_listed_once_on_one_line() {
        let root = crate::command();
        let list = root.clone().render_long_help().to_string();
        for command in visible(&root) {
            let start = format!("  {} ", command.get_name());
            let lines: Vec<&str> = list
                .lines()
                .filter(|line| line.starts_with(&start))
                .collect();
            assert!(
                matches!(lines[..], [line] if line.len() <= 88),
                "{start}: {lines:?}"
            );
        }
    }

    #[test]
    fn every_command_has_an_example() {
        let root = crate::command();
        let mut pending: Vec<_> = visible(&root)
            .map(|c| (c.get_name().to_owned(), c))
            .collect();
        let mut missing = Vec::new();
        while let Some((path, command)) = pending.pop() {
            pending.extend(visible(command).map(|c| (format!("{path} {}", c.get_name()), c)));
            let footer = command.get_after_help().or(command.get_after_long_help());
            let has_example =
                footer.is_some_and(|text| text.to_string().contains(&format!("zooid {path}")));
            if !has_example && !command.has_subcommands() && !FORWARDING.contains(&&*path) {
                missing.push(path);
            }
        }
        assert_eq!(missing, [""; 0]);
    }

    #[test]
    fn the_overview_fits_one_screen() {
        let text = overview(crate::command()).render_help().to_string();
        assert!(
            text.lines().count() < 24 && text.lines().all(|it| it.len() <= 80),
            "{text}"
        );
        assert_eq!(text.matches("\n  ").count(), EVERYDAY.len());
    }

    fn all_commands(command: &Command) -> Vec<&Command> {
        visible(command)
            .flat_map(|child| [vec![child], all_commands(child)].concat())
            .collect()
    }

    /// Returns the words of each `zooid` call in a command's examples.
    fn examples(command: &Command) -> Vec<Vec<OsString>> {
        let footer = command.get_after_help().or(command.get_after_long_help());
        let footer = Regex::new(r"\\\n *")
            .unwrap()
            .replace_all(&footer.unwrap_or_default().to_string(), "")
            .into_owned();
        let word = r#"'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s|&;<>)#'"]+"#;
        let call = Regex::new(&format!(r"(?:  |[|&;] |\()(zooid(?: (?:{word})+)*)")).unwrap();
        let word = Regex::new(&format!("(?:{word})+")).unwrap();
        let calls = call.captures_iter(&footer);
        calls
            .map(|it| {
                word.find_iter(&it[1])
                    .map(|it| it.as_str().trim_matches(['\'', '"']).into())
                    .collect()
            })
            .collect()
    }

    #[test]
    fn every_example_is_accepted() {
        let root = crate::command();
        let all = Vec::from_iter(all_commands(&root).into_iter().flat_map(examples));
        assert!(all.len() > 150, "{all:?}");
        let errors = all.iter().filter_map(|words| {
            let error = crate::parse(&crate::argv::normalize(words.clone())).err()?;
            // The parser reads the file of --auth-file.
            Some(format!("{words:?}: {error}")).filter(|it| !it.contains("cannot read super.auth"))
        });
        assert_eq!(errors.collect::<String>(), "");
    }

    #[test]
    fn every_stated_value_and_bound_is_accepted() {
        let stated = Regex::new(
            r"(?i)(?:such as|at most|at least|up to|default:) ((?:\d[\w.:]*\b(?:, | or )?)+)",
        )
        .unwrap();
        let (root, mut count, mut errors) = (crate::command(), 0, String::new());
        for arg in all_commands(&root)
            .into_iter()
            .flat_map(Command::get_arguments)
            .filter(|it| it.get_action().takes_values())
        {
            let help = arg
                .get_long_help()
                .or(arg.get_help())
                .unwrap_or_default()
                .to_string();
            let alone = Command::new("zooid")
                .arg(Arg::new("value").value_parser(arg.get_value_parser().clone()));
            for values in stated.captures_iter(&help) {
                for value in values[1]
                    .split([',', ' '])
                    .filter(|it| !["", "or"].contains(it))
                {
                    count += 1;
                    if let Err(error) = alone.clone().try_get_matches_from(["zooid", value]) {
                        errors += &format!("{help}: {error}");
                    }
                }
            }
        }
        assert!(errors.is_empty() && count > 100, "{count}: {errors}");
    }

    #[test]
    fn every_collection_has_the_same_verbs() {
        let root = crate::command();
        // Backups and sessions are not added by name.
        for group in visible(&root).filter(|it| it.find_subcommand("list").is_some()) {
            let verbs = match group.get_name() {
                "backup" => "ls",
                "session" => "ls remove rm",
                _ => "ls add create remove rm",
            };
            for verb in verbs.split(' ') {
                assert!(group.find_subcommand(verb).is_some(), "{group} {verb}");
            }
            let mut options = group.find_subcommand("list").unwrap().get_arguments();
            assert!(options.any(|it| it.get_long() == Some("json")), "{group}");
        }
    }
}
