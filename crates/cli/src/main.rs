//! The `zooid` binary: the server and its tools.

// The print macros panic when the output is closed or full.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod argv;
mod client;
mod cluster;
mod help;
mod security;
mod self_docs;
mod server;
mod server_args;
mod shared;
mod storage;
mod terminal;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use client::recipes::RecipeCommand;
use server::container::probe::{self, Question};
use server_args::{CheckConfigArgs, VerifyArgs};
use shared::server_config::ServeArgs;
use terminal::output::exit_code;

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
    Init(server::init::InitArgs),
    Dev(server::dev::DevArgs),
    /// Run one member of `zooid dev`.
    #[command(hide = true)]
    DevMember(ServeArgs),
    CheckConfig(CheckConfigArgs),
    Verify(VerifyArgs),
    Truncate(storage::truncate::TruncateArgs),
    Cli(client::shell::ShellArgs),
    Bench(client::bench::BenchArgs),
    Migrate(cluster::migrate::MigrateArgs),
    Status(cluster::status::StatusArgs),
    Doctor(cluster::doctor::DoctorArgs),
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
    Leave(server::container::leave::LeaveArgs),
    Member(cluster::member::MemberArgs),
    TransferLeader(cluster::transfer_leader::TransferLeaderArgs),
    Du(client::du::DuArgs),
    Recover(storage::recover::RecoverArgs),
    Reset(storage::reset::ResetArgs),
    Restore(storage::restore::RestoreArgs),
    Top(cluster::top::TopArgs),
    Limit(security::limit::LimitArgs),
    SubtreeAcl(security::subtree_acl::SubtreeAclArgs),
    Admin(security::admin::AdminCommandArgs),
    Session(cluster::session::SessionArgs),
    Rebalance(cluster::rebalance::RebalanceArgs),
    Backup(storage::backup::BackupArgs),
    Changes(client::changes::ChangesArgs),
    Link(client::link::LinkArgs),
    Tls(security::tls::TlsArgs),
    Reload(cluster::reload::ReloadArgs),
    User(security::passwd::UserArgs),
    Passwd(security::passwd::PasswdArgs),
    Dns(client::dns::DnsArgs),
    Mount(client::mount::MountArgs),
    Context(client::context::ContextArgs),
    Completions(self_docs::CompletionsArgs),
    Version(self_docs::VersionArgs),
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    ManPages(self_docs::ManPagesArgs),
    #[command(flatten)]
    History(storage::history::HistoryCommand),
    #[command(flatten)]
    Recipe(RecipeCommand),
    #[command(flatten)]
    Tool(storage::tools::Tool),
}

fn command() -> clap::Command {
    help::decorate(Cli::command())
}

/// Spares the commands that start often the time and memory of defining every other one. Help and errors need those.
fn parse_alone(words: &[OsString]) -> Option<Command> {
    fn parse<A: clap::Args>(words: &[OsString]) -> Option<A> {
        let matches =
            A::augment_args(clap::Command::new("zooid")).try_get_matches_from(&words[1..]);
        A::from_arg_matches(&matches.ok()?).ok()
    }
    Some(match words.get(1)?.to_str()? {
        "serve" => Command::Serve(parse(words)?),
        "cli" => Command::Cli(parse(words)?),
        "live" => Command::Live(parse(words)?),
        "ready" => Command::Ready(parse(words)?),
        "lock" => Command::Recipe(RecipeCommand::Lock(parse(words)?)),
        "queue" => Command::Recipe(RecipeCommand::Queue(parse(words)?)),
        "guard" => Command::Recipe(RecipeCommand::Guard(parse(words)?)),
        _ => return None,
    })
}

fn parse(words: &[OsString]) -> Result<Command, clap::Error> {
    match parse_alone(words) {
        Some(command) => Ok(command),
        None => parse_any(words).map(|cli| cli.command.unwrap_or(Command::Serve(cli.serve))),
    }
}

fn parse_any(words: &[OsString]) -> Result<Cli, clap::Error> {
    if let Some(name) = words
        .get(1)
        .filter(|name| client::shell::is_server_command(name))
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
        Ok(command) => exit_code(run(command)),
        Err(error) => {
            let _ = error.print();
            ExitCode::from(match words.get(1) {
                _ if !error.use_stderr() => 0,
                name => client::recipes::usage_code(name)
                    .unwrap_or_else(|| storage::tools::usage_code(name)),
            })
        }
    }
}

fn run(selected: Command) -> anyhow::Result<ExitCode> {
    match selected {
        Command::Serve(args) => Ok(args.run()),
        Command::Init(args) => server::init::run(&args),
        Command::Dev(args) => server::dev::run(&args),
        Command::DevMember(args) => {
            zooid_ops::dev::exit_with_parent();
            Ok(args.run())
        }
        Command::CheckConfig(args) => Ok(args.run()),
        Command::Verify(args) => Ok(args.run()),
        Command::Truncate(args) => storage::truncate::run(args),
        Command::Cli(args) => client::shell::run(args),
        Command::Bench(args) => client::bench::run(args),
        Command::Migrate(args) => cluster::migrate::run(args),
        Command::Status(args) => cluster::status::run(args),
        Command::Doctor(args) => cluster::doctor::run(&args),
        Command::Live(args) => probe::run(Question::Live, args),
        Command::Ready(args) => probe::run(Question::Ready, args),
        Command::Leave(args) => server::container::leave::run(args),
        Command::Member(args) => cluster::member::run(args),
        Command::TransferLeader(args) => cluster::transfer_leader::run(&args),
        Command::Du(args) => client::du::run(args),
        Command::Recover(args) => storage::recover::run(&args),
        Command::Reset(args) => storage::reset::run(args),
        Command::Restore(args) => storage::restore::run(&args),
        Command::Top(args) => cluster::top::run(args),
        Command::Limit(args) => security::limit::run(args),
        Command::SubtreeAcl(args) => security::subtree_acl::run(args),
        Command::Admin(args) => security::admin::run(args),
        Command::Session(args) => cluster::session::run(args),
        Command::Rebalance(args) => cluster::rebalance::run(&args),
        Command::Backup(args) => storage::backup::run(args),
        Command::Changes(args) => client::changes::run(&args),
        Command::Link(args) => client::link::run(&args),
        Command::Tls(args) => security::tls::run(args),
        Command::Reload(args) => cluster::reload::run(args).map(|()| ExitCode::SUCCESS),
        Command::User(args) => security::passwd::run_user(args).map(|()| ExitCode::SUCCESS),
        Command::Passwd(args) => security::passwd::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Dns(args) => client::dns::run(&args),
        Command::Mount(args) => client::mount::run(args),
        Command::Context(args) => client::context::run(args),
        Command::Completions(args) => self_docs::completions(&args, command()),
        Command::Version(args) => self_docs::version(&args),
        Command::ManPages(args) => self_docs::man(&args, command()),
        Command::History(args) => storage::history::run(args),
        Command::Recipe(args) => Ok(client::recipes::run(&args)),
        Command::Tool(args) => storage::tools::run(args),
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
