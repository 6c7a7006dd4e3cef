//! The `zooid` binary: the server and its tools.

// The print macros panic when the output is closed or full.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod admin;
mod admin_args;
mod advice;
mod argv;
mod backup;
mod bench;
mod changes;
mod check_config;
mod container;
mod context;
mod context_update;
mod dev;
mod dns;
mod doctor;
mod du;
mod ensemble;
mod executor;
mod help;
mod history;
mod init;
mod limit;
mod link;
mod logging;
mod member;
mod memory_args;
mod migrate;
mod mount;
mod output;
mod passwd;
mod peers;
mod progress;
mod prompt;
mod rebalance;
mod recipes;
mod recover;
mod reload;
mod reload_args;
mod repair_output;
mod reset;
mod restore;
mod retry;
mod self_docs;
mod serve;
mod server_args;
mod server_config;
mod session;
mod shell;
mod signals;
mod status;
mod subtree_acl;
mod target;
mod text;
mod tls;
mod tools;
mod top;
mod transfer_leader;
mod truncate;
mod verify;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use container::probe::{self, Question};
use output::exit_code;
use server_args::{CheckConfigArgs, VerifyArgs};
use server_config::ServeArgs;

/// A drop-in replacement for the Apache ZooKeeper 3.9.5 server.
///
/// Without a command, zooid runs a server on port 2181 with its data in ./data.
#[derive(Parser)]
#[command(name = "zooid", version, args_conflicts_with_subcommands = true)]
#[command(after_help = "Run `zooid COMMAND --help` for a command's options and examples.")]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    serve: ServeArgs,
}

// The summaries are in `help`.
#[derive(Subcommand)]
enum Command {
    Serve(ServeArgs),
    Init(init::InitArgs),
    Dev(dev::DevArgs),
    /// Run one member of `zooid dev`.
    #[command(hide = true)]
    DevMember(ServeArgs),
    CheckConfig(CheckConfigArgs),
    Verify(VerifyArgs),
    Truncate(truncate::TruncateArgs),
    Cli(shell::ShellArgs),
    Bench(bench::BenchArgs),
    Migrate(migrate::MigrateArgs),
    Status(status::StatusArgs),
    Doctor(doctor::DoctorArgs),
    /// Liveness probe.
    ///
    /// The exit code is 0 if the server responds, even without a quorum, and 1 otherwise.
    Live(probe::ProbeArgs),
    /// Readiness probe.
    ///
    /// The exit code is 0 if the server has a quorum and serves clients, and 1 otherwise.
    Ready(probe::ProbeArgs),
    /// Leave the ensemble.
    ///
    /// Use it in a scale-down hook. The server keeps running, and rejoins at its next start with --peers. The exit code
    /// is 0 if it has left, and 1 otherwise.
    Leave(container::leave::LeaveArgs),
    Member(member::MemberArgs),
    TransferLeader(transfer_leader::TransferLeaderArgs),
    Du(du::DuArgs),
    Recover(recover::RecoverArgs),
    Reset(reset::ResetArgs),
    Restore(restore::RestoreArgs),
    Top(top::TopArgs),
    Limit(limit::LimitArgs),
    SubtreeAcl(subtree_acl::SubtreeAclArgs),
    Admin(admin::AdminCommandArgs),
    Session(session::SessionArgs),
    Rebalance(rebalance::RebalanceArgs),
    Backup(backup::BackupArgs),
    Changes(changes::ChangesArgs),
    Link(link::LinkArgs),
    Tls(tls::TlsArgs),
    Reload(reload::ReloadArgs),
    User(passwd::UserArgs),
    Passwd(passwd::PasswdArgs),
    Dns(dns::DnsArgs),
    Mount(mount::MountArgs),
    Context(context::ContextArgs),
    Completions(self_docs::CompletionsArgs),
    Version(self_docs::VersionArgs),
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    ManPages(self_docs::ManPagesArgs),
    #[command(flatten)]
    History(history::HistoryCommand),
    #[command(flatten)]
    Recipe(recipes::RecipeCommand),
    #[command(flatten)]
    Tool(tools::Tool),
}

fn command() -> clap::Command {
    help::decorate(Cli::command())
}

/// Spares a server the time and memory of defining every other command. Help and errors need those.
fn parse_serve(words: &[OsString]) -> Option<ServeArgs> {
    words.get(1).filter(|name| *name == "serve")?;
    let matches =
        ServeArgs::augment_args(clap::Command::new("serve")).try_get_matches_from(&words[1..]);
    ServeArgs::from_arg_matches(&matches.ok()?).ok()
}

fn parse(words: &[OsString]) -> Result<Cli, clap::Error> {
    if let Some(serve) = parse_serve(words) {
        return Ok(Cli {
            command: None,
            serve,
        });
    }
    if let Some(name) = words.get(1).filter(|name| shell::is_server_command(name))
        && command().find_subcommand(name).is_none()
    {
        let name = name.display();
        let text = format!(
            "{name} is a shell command: run `zooid cli {name}` with the same arguments, but put connection options before `{name}`\n"
        );
        return Err(clap::Error::raw(ErrorKind::InvalidSubcommand, text));
    }
    if matches!(words, [_, flag] if flag == "-h" || flag == "--help") {
        return Cli::from_arg_matches(&help::overview(command()).try_get_matches_from(words)?);
    }
    let parse = |words: &[OsString]| Cli::from_arg_matches(&command().try_get_matches_from(words)?);
    parse(words).or_else(|error| parse(&argv::with_long_server(words).ok_or(error)?))
}

fn main() -> ExitCode {
    #[cfg(feature = "jemalloc")]
    zooid_runtime::storage::disk::set_memory_release(zooid_allocator::release_freed_memory);
    zooid_runtime::load_trees_in_parallel();
    let words = argv::normalize(std::env::args_os().collect());
    match parse(&words) {
        Ok(cli) => exit_code(run(cli.command.unwrap_or(Command::Serve(cli.serve)))),
        Err(error) => {
            let _ = error.print();
            ExitCode::from(match words.get(1) {
                _ if !error.use_stderr() => 0,
                name => recipes::usage_code(name).unwrap_or_else(|| tools::usage_code(name)),
            })
        }
    }
}

fn run(selected: Command) -> anyhow::Result<ExitCode> {
    match selected {
        Command::Serve(args) => Ok(args.run()),
        Command::Init(args) => init::run(&args),
        Command::Dev(args) => dev::run(&args),
        Command::DevMember(args) => {
            zooid_ops::dev::exit_with_parent();
            Ok(args.run())
        }
        Command::CheckConfig(args) => Ok(args.run()),
        Command::Verify(args) => Ok(args.run()),
        Command::Truncate(args) => truncate::run(args),
        Command::Cli(args) => shell::run(args),
        Command::Bench(args) => bench::run(args),
        Command::Migrate(args) => migrate::run(args),
        Command::Status(args) => status::run(args),
        Command::Doctor(args) => doctor::run(&args),
        Command::Live(args) => probe::run(Question::Live, args),
        Command::Ready(args) => probe::run(Question::Ready, args),
        Command::Leave(args) => container::leave::run(args),
        Command::Member(args) => member::run(args),
        Command::TransferLeader(args) => transfer_leader::run(&args),
        Command::Du(args) => du::run(args),
        Command::Recover(args) => recover::run(&args),
        Command::Reset(args) => reset::run(args),
        Command::Restore(args) => restore::run(&args),
        Command::Top(args) => top::run(args),
        Command::Limit(args) => limit::run(args),
        Command::SubtreeAcl(args) => subtree_acl::run(args),
        Command::Admin(args) => admin::run(args),
        Command::Session(args) => session::run(args),
        Command::Rebalance(args) => rebalance::run(&args),
        Command::Backup(args) => backup::run(args),
        Command::Changes(args) => changes::run(&args),
        Command::Link(args) => link::run(&args),
        Command::Tls(args) => tls::run(args),
        Command::Reload(args) => reload::run(args).map(|()| ExitCode::SUCCESS),
        Command::User(args) => passwd::run_user(args).map(|()| ExitCode::SUCCESS),
        Command::Passwd(args) => passwd::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Dns(args) => dns::run(&args),
        Command::Mount(args) => mount::run(args),
        Command::Context(args) => context::run(args),
        Command::Completions(args) => self_docs::completions(&args, command()),
        Command::Version(args) => self_docs::version(&args),
        Command::ManPages(args) => self_docs::man(&args, command()),
        Command::History(args) => history::run(args),
        Command::Recipe(args) => Ok(recipes::run(&args)),
        Command::Tool(args) => tools::run(args),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_is_accepted_with_one_dash() {
        for line in [
            "zooid bench -server ::1:2182 set",
            "zooid lock -server h:1 /a java -server",
        ] {
            let words: Vec<_> = line.split(' ').map(OsString::from).collect();
            assert_eq!(parse(&words).err().map(|error| error.to_string()), None);
        }
    }
}
