//! `zooid migrate`: migrates between Apache ZooKeeper and Zooid, one member at a time.

mod events;
mod print;

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand, ValueEnum};
use zooid_config::ConfigSources;
use zooid_health::{Finding, Level, worst};
use zooid_model::units::seconds;
use zooid_ops::migrate::{
    self, AclScanOptions, CommandTemplates, Inspection, MigrationOptions, MigrationStopReason,
    SettingsComparison, Target, assess, check_health, check_max_buffer, compare_settings,
    obstacles, require_serving_member, steps,
};
use zooid_options::{Connection, ConnectionArgs, SettingOrigin};
use zooid_probe::Prober;

use crate::shared::ensemble::print::findings;
use crate::shared::target::{self, Reach};
use crate::terminal::output::{self, print_error};
use events::EventPrinter;

/// The default of `--patience` with `--yes`.
const UNATTENDED_TIMEOUT: Duration = Duration::from_secs(600);
/// Nodes read between two progress updates.
const PROGRESS_STEP: u64 = 200;

/// Move a live ensemble from Apache ZooKeeper to Zooid, or back, member by member.
///
/// Nothing is changed without --yes. Inspecting an ensemble opens and closes one session on each member.
///
/// Exit codes: 0, safe, healthy or done; 1, a blocker, or the ensemble is not healthy; 2, wrong
/// arguments, or no member answered; 3, timed out; 4, a command given by an option failed.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid migrate plan zk1:2181,zk2:2181,zk3:2181 -c zoo.cfg
  zooid migrate follow zk1:2181,zk2:2181,zk3:2181 -c zoo.cfg")]
pub(crate) struct MigrateArgs {
    #[command(subcommand)]
    mode: MigrateCommand,
}

#[derive(Subcommand)]
enum MigrateCommand {
    /// Inspect the ensemble: list its members, any obstacles, and the order to replace them in.
    Plan(PlanArgs),
    /// Check that all members serve, are synchronised and have the same data.
    Check(CommonArgs),
    /// Replace the members one by one: name the next one, wait until it is back, check, and repeat.
    ///
    /// You can interrupt it at any time. The same command continues where it stopped.
    Follow(FollowArgs),
}

#[derive(Args)]
struct CommonArgs {
    /// Client addresses of the members. One is enough if they share a port, or the configuration lists their ports.
    #[arg(value_name = "HOST:PORT,...")]
    servers: Option<String>,
    /// zoo.cfg of a member, for its settings and its list of members.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The server to move to.
    #[arg(long, value_enum, default_value = "zooid")]
    to: TargetArg,
    /// Port of the Java admin servers, for their settings and where a four-letter word is not allowed; 0 for none
    /// [default: admin.serverPort in --config, or 8080].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// JSON instead of text: one object, or one per line for follow.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Args)]
struct SurveyArgs {
    /// Read the ACLs of at most this many nodes.
    #[arg(long, value_name = "NODES", default_value_t = 5000)]
    max_nodes: u64,
    /// Limit for ACL reads per second. Each node takes two.
    #[arg(long, value_name = "PER_SECOND", default_value_t = 1000)]
    rate: u32,
    /// Settings that may differ from those of the running Java servers.
    #[arg(long, value_name = "KEY,...", value_delimiter = ',')]
    accept_setting: Vec<String>,
}

#[derive(Args)]
struct PlanArgs {
    #[command(flatten)]
    survey: SurveyArgs,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args)]
struct FollowArgs {
    #[command(flatten)]
    survey: SurveyArgs,
    /// Followers to replace first, by server ID.
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    first: Vec<i64>,
    /// Replace the members by running the given commands.
    #[arg(long, requires = "start_command")]
    yes: bool,
    /// Command that stops a member and returns when its process has ended. `sh` runs it, with {id}, {host},
    /// {port}, {from} and {to} replaced.
    #[arg(long, value_name = "COMMAND", requires = "start_command")]
    stop_command: Option<String>,
    /// Command that starts the new server of a member. Without a stop command it must also stop the old one.
    #[arg(long, value_name = "COMMAND")]
    start_command: Option<String>,
    /// Print the commands that --yes would run.
    #[arg(long, requires = "start_command")]
    dry_run: bool,
    /// Continue with --yes although risks were found.
    #[arg(long)]
    accept_risks: bool,
    /// How long to wait for a member or the ensemble; a bare number is seconds [default: 10m with --yes, otherwise no limit].
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    patience: Option<Duration>,
    /// Stop after this many members.
    #[arg(long, value_name = "STEPS")]
    steps: Option<usize>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum TargetArg {
    /// Every member becomes Zooid.
    Zooid,
    /// Every member becomes Apache ZooKeeper (again).
    Java,
}

impl CommonArgs {
    fn target(&self) -> Target {
        match self.to {
            TargetArg::Zooid => Target::Zooid,
            TargetArg::Java => Target::Java,
        }
    }

    /// The operator's environment variables are not the server's, so only its scripts count.
    fn sources(&self) -> Option<ConfigSources> {
        let mut sources = ConfigSources {
            file: self.config.clone(),
            is_afar: true,
            ..ConfigSources::default()
        };
        zooid_ops::java_env::add(self.config.as_ref()?, &mut sources);
        Some(sources)
    }

    fn admin_port(&self) -> u16 {
        let configured = || {
            let sources = ConfigSources {
                file: self.config.clone(),
                ..ConfigSources::default()
            };
            u16::try_from(zooid_config::examine(sources).config?.admin.port).ok()
        };
        self.admin_port
            .or_else(configured)
            .unwrap_or(zooid_proto::defaults::HTTP_PORT)
    }

    fn selection(&self) -> anyhow::Result<target::Target<'_>> {
        target::Target::of(
            self.config.as_deref(),
            self.servers.as_deref(),
            &self.connection,
        )
    }

    fn prober(&self, connection: &Connection) -> anyhow::Result<Prober> {
        if connection.servers_origin == SettingOrigin::Default {
            bail!("specify the members as HOST:PORT,..., or pass --config");
        }
        let servers = Some(connection.servers.as_str());
        let security = connection.security.clone();
        Prober::new(servers, self.config.as_deref(), self.admin_port(), security)
            .map(|prober| prober.with_auth(connection.auth.clone()))
            .map_err(anyhow::Error::msg)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MigrateExitCode {
    Success = 0,
    Blocked = 1,
    CannotInspect = 2,
    TimedOut = 3,
    CommandFailed = 4,
}

pub(crate) fn run(args: MigrateArgs) -> anyhow::Result<ExitCode> {
    let exit = dispatch(&args.mode).unwrap_or_else(|error| {
        print_error(&format!("zooid migrate: {error:#}"));
        MigrateExitCode::CannotInspect
    });
    Ok(ExitCode::from(exit as u8))
}

fn dispatch(mode: &MigrateCommand) -> anyhow::Result<MigrateExitCode> {
    let (MigrateCommand::Plan(PlanArgs { common, .. })
    | MigrateCommand::Check(common)
    | MigrateCommand::Follow(FollowArgs { common, .. })) = mode;
    let (connection, member) = common.selection()?.resolve_with_member(Reach::AllMembers)?;
    crate::shared::executor::block_on(async {
        let prober = &mut common.prober(&connection)?;
        match mode {
            MigrateCommand::Check(_) => check(prober, common).await,
            MigrateCommand::Plan(args) => {
                let (inspection, settings) =
                    inspect(prober, common, &args.survey, &connection, member).await?;
                plan(&inspection, &settings, common)
            }
            MigrateCommand::Follow(args) => {
                let (inspection, settings) =
                    inspect(prober, common, &args.survey, &connection, member).await?;
                Ok(follow(prober, &inspection, &settings, args).await)
            }
        }
    })?
}

async fn inspect(
    prober: &mut Prober,
    common: &CommonArgs,
    survey: &SurveyArgs,
    connection: &Connection,
    member: Option<target::LocalMember>,
) -> anyhow::Result<(Inspection, SettingsComparison)> {
    let mut inspection = Inspection::of(prober).await?;
    if let Some(admin) = member.and_then(|it| it.administrator()) {
        zooid_ops::add_access_details(
            &mut inspection.ensemble,
            admin,
            common.target() == Target::Java,
        )
        .await;
    }
    let sources = common.sources();
    inspection.settings = sources.clone().map(migrate::check_settings);
    let mut settings = SettingsComparison::default();
    if common.target() == Target::Java {
        inspection.survey_links(prober, &connection.auth).await;
    } else {
        let (ensemble, accepted) = (&inspection.ensemble, &survey.accept_setting);
        settings = compare_settings(prober, ensemble, sources.as_ref(), accepted).await;
        let limits = AclScanOptions {
            max_nodes: survey.max_nodes,
            reads_per_second: survey.rate,
            auth: connection.auth.clone(),
        };
        let is_terminal = std::io::stderr().is_terminal();
        let status = |text: &str| {
            if is_terminal {
                let _ = write!(std::io::stderr(), "\r\x1b[K{text}");
            }
        };
        let progress = |acls: &migrate::AclScanReport| {
            if acls.nodes.is_multiple_of(PROGRESS_STEP) {
                status(&format!("{} nodes read", acls.nodes));
            }
        };
        inspection.survey_data(prober, &limits, progress).await;
        status("");
    }
    Ok((inspection, settings))
}

fn plan(
    inspection: &Inspection,
    settings: &SettingsComparison,
    common: &CommonArgs,
) -> anyhow::Result<MigrateExitCode> {
    let to = common.target();
    let (ensemble, acls) = (&inspection.ensemble, inspection.acls.as_ref());
    let found = combine(assess(inspection, to), &settings.findings);
    output::print(&match common.json {
        true => print::json(ensemble, acls, Some(settings), &found, to)?,
        false => print::report(ensemble, settings, &found, to),
    })?;
    Ok(exit_for(&found))
}

async fn check(prober: &mut Prober, common: &CommonArgs) -> anyhow::Result<MigrateExitCode> {
    let (ensemble, mut found) = check_health(prober).await;
    require_serving_member(&ensemble)?;
    if common.target() == Target::Zooid {
        found.extend(check_max_buffer(prober, &ensemble).await);
    }
    found.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let exit = exit_for(&found);
    output::print(&match (common.json, exit) {
        (true, _) => print::json(&ensemble, None, None, &found, common.target())?,
        (false, MigrateExitCode::Success) => format!("{}healthy\n", findings(&found)),
        (false, _) => format!("{}NOT HEALTHY\n", findings(&found)),
    })?;
    Ok(exit)
}

async fn follow(
    prober: &mut Prober,
    inspection: &Inspection,
    settings: &SettingsComparison,
    args: &FollowArgs,
) -> MigrateExitCode {
    let to = args.common.target();
    let commands = args.start_command.clone().map(|start| CommandTemplates {
        stop: args.stop_command.clone(),
        start,
        execute: run_in_shell,
    });
    let printer = EventPrinter {
        to,
        json: args.common.json,
        is_manual: !args.yes,
        config: args.common.config.as_deref(),
    };
    if args.dry_run
        && let Some(commands) = &commands
    {
        for step in steps(&inspection.ensemble, to, &args.first) {
            printer.dry_run(step.member, commands);
        }
        return MigrateExitCode::Success;
    }
    let mut obstacles = combine(obstacles(inspection, to), &settings.findings);
    obstacles.retain(|finding| finding.level.is_warning());
    if !obstacles.is_empty() {
        print_error((findings(&obstacles) + &print::additions(settings)).trim_end());
    }
    let refusal = match worst(&obstacles) {
        Level::Blocker => Some("blockers found, nothing was changed: fix them first"),
        Level::Risk if args.yes && !args.accept_risks => {
            Some("risks found, nothing was changed: read them, then add --accept-risks")
        }
        _ => None,
    };
    if let Some(refusal) = refusal {
        print_error(&format!("zooid migrate: {refusal}"));
        return MigrateExitCode::Blocked;
    }
    let options = MigrationOptions {
        to,
        first: args.first.clone(),
        commands: commands.filter(|_| args.yes),
        timeout: args.patience.or(args.yes.then_some(UNATTENDED_TIMEOUT)),
        max_steps: args.steps,
    };
    let result = migrate::follow(prober, &options, &mut |event| printer.event(event)).await;
    printer.result(&result);
    match result {
        Ok(()) | Err(MigrationStopReason::StepLimit(_)) => MigrateExitCode::Success,
        Err(MigrationStopReason::TimedOut(_)) => MigrateExitCode::TimedOut,
        Err(MigrationStopReason::CommandFailed { .. }) => MigrateExitCode::CommandFailed,
    }
}

/// The command's output goes to stderr, so that it does not mix with the events on stdout.
fn run_in_shell(command: &str) -> Result<(), String> {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(std::io::stderr());
    match shell.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(status.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

fn combine(mut findings: Vec<Finding>, more: &[Finding]) -> Vec<Finding> {
    findings.extend_from_slice(more);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    findings
}

fn exit_for(findings: &[Finding]) -> MigrateExitCode {
    match worst(findings) {
        Level::Blocker => MigrateExitCode::Blocked,
        _ => MigrateExitCode::Success,
    }
}
