//! `zooid lock`, `semaphore` and `elect`: run a command while holding a lock, a lease or leadership.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};
use zooid_client::Client;
use zooid_model::api::Encoding;
use zooid_model::id::HexId;
use zooid_model::units::{self, MAX_DURATION};
use zooid_recipes::{Error, Hold, LeaderLatch, LockParticipant, Mutex, ReadWriteLock, Semaphore};

use super::child::{self, ChildCommand, HeldResource, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs, WaitTimeoutArgs};
use super::signals::Signals;
use crate::shared::retry::{outlast, outlast_unless_over_quota};
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::text::shown;

/// Run a command while holding a lock.
///
/// Waiters acquire the lock in arrival order, and it is released when COMMAND exits. If no server confirms the lock for
/// a third of the session timeout, COMMAND gets SIGTERM, and SIGKILL at half. This also happens if zooid is killed or
/// stalls.
///
/// COMMAND receives a fencing token in ZOOID_FENCE, which increases with each holder, and the holder's node in
/// ZOOID_NODE.
#[derive(Args)]
#[command(after_help = super::help("\
  zooid lock /locks/report -- report.sh          one host at a time
  zooid lock --no-wait --at-least 30s /cron/backup -- backup.sh
                                                 run a cron job on one of several hosts, despite clock skew
  zooid lock --list /locks/report                show the holder and the waiters"))]
pub(crate) struct LockArgs {
    /// Path of the lock. It is created if necessary.
    path: String,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    /// Hold the lock for at least this long, even if COMMAND exits sooner.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds)]
    at_least: Option<Duration>,
    /// Take a shared lock, which excludes everything except other --read locks.
    #[arg(long)]
    read: bool,
    /// Take an exclusive lock with the node names of a read-write lock, for Curator's InterProcessReadWriteLock.
    #[arg(long, conflicts_with = "read")]
    write: bool,
    #[command(flatten)]
    common: CommonLockArgs,
}

/// Run a command while holding one of several leases.
///
/// COMMAND is supervised as by `zooid lock`.
#[derive(Args)]
#[command(after_help = super::help("\
  zooid semaphore --leases 3 /limits/import -- import.sh
  zooid semaphore --list /limits/import          show the holders and the waiters"))]
pub(crate) struct SemaphoreArgs {
    /// Path of the semaphore. It is created if necessary.
    path: String,
    /// Number of leases. All participants must use the same number.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    leases: u32,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    #[command(flatten)]
    common: CommonLockArgs,
}

/// Run a service on the elected host, with failover.
///
/// The leader runs COMMAND, which is supervised as by `zooid lock`. When COMMAND exits or leadership is lost, the host
/// resigns and rejoins the election after a pause. A signal is forwarded to COMMAND and ends zooid too, except for
/// SIGHUP without a terminal, which is only forwarded.
#[derive(Args)]
#[command(after_help = super::help("\
  zooid elect /leaders/api -- api-server --port 80
  zooid elect --list /leaders/api                show the leader and the candidates"))]
pub(crate) struct ElectArgs {
    /// Path of the election. It is created if necessary.
    path: String,
    /// Delay before rejoining the election, so that a service that fails to start moves to another host.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds, default_value = "5s")]
    pause: Duration,
    /// Exit when COMMAND exits.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    common: CommonLockArgs,
}

#[derive(Args)]
struct CommonLockArgs {
    /// List the holders and the waiters instead of running a command.
    #[arg(short, long)]
    list: bool,
    /// Print the list as JSON.
    #[arg(long, requires = "list")]
    json: bool,
    /// Name of this participant in --list [default: the host name].
    #[arg(long, value_name = "TEXT")]
    id: Option<String>,
    /// The command and its arguments.
    #[arg(
        value_name = "COMMAND",
        required_unless_present = "list",
        trailing_var_arg = true
    )]
    command: Vec<OsString>,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

#[derive(Debug, Clone, Copy)]
enum LockKind {
    Lock,
    Read,
    Write,
    Lease { of: usize },
    Lead,
}

/// A recipe at a path.
#[derive(Clone, Copy)]
struct LockRequest<'a> {
    kind: LockKind,
    path: &'a str,
    common: &'a CommonLockArgs,
}

impl LockRequest<'_> {
    /// Returns `None` if `limit` elapses first.
    async fn take(&self, client: &Client, limit: Option<Duration>) -> Result<Option<Hold>, Error> {
        let LockRequest { path, common, .. } = *self;
        let setup = common.server.setup(common.id.as_deref());
        // A zero limit succeeds only if there is no holder and no waiter.
        let limit = limit.unwrap_or(MAX_DURATION);
        match self.kind {
            LockKind::Lock => Mutex::with(client, path, setup).lock_within(limit).await,
            LockKind::Read => {
                ReadWriteLock::with(client, path, setup)
                    .read()
                    .lock_within(limit)
                    .await
            }
            LockKind::Write => {
                ReadWriteLock::with(client, path, setup)
                    .write()
                    .lock_within(limit)
                    .await
            }
            LockKind::Lease { of } => {
                Semaphore::with(client, path, of, setup)
                    .acquire_within(limit)
                    .await
            }
            LockKind::Lead => {
                LeaderLatch::with(client, path, setup)
                    .lead_within(limit)
                    .await
            }
        }
    }

    async fn line(&self, client: &Client) -> Result<Vec<LockParticipant>, Error> {
        let setup = self.common.server.setup(None);
        match self.kind {
            LockKind::Lock => Mutex::with(client, self.path, setup).line().await,
            LockKind::Read | LockKind::Write => {
                ReadWriteLock::with(client, self.path, setup).line().await
            }
            LockKind::Lease { of } => Semaphore::with(client, self.path, of, setup).line().await,
            LockKind::Lead => LeaderLatch::with(client, self.path, setup).line().await,
        }
    }

    /// Acquires the recipe, in a new session after an expiry. Each call joins the end of the wait queue.
    async fn acquire(
        &self,
        client: &Client,
        until: Option<Instant>,
    ) -> Result<Option<(Client, Hold)>, Error> {
        let limit = until.map(|until| until.saturating_duration_since(Instant::now()));
        let client = client.renew_session().await?;
        let hold = self.take(&client, limit).await?;
        Ok(hold.map(|hold| (client, hold)))
    }

    async fn show(&self, client: &Client, signals: &mut Signals) -> anyhow::Result<Termination> {
        let line = signals.interruptible(self.line(client)).await??;
        let participants: Vec<ParticipantJson> = line.iter().map(ParticipantJson::from).collect();
        match self.common.json {
            true => print_json(&participants)?,
            false => print(
                &participants
                    .iter()
                    .map(ParticipantJson::line)
                    .collect::<String>(),
            )?,
        }
        if line.iter().any(|one| one.overlaps) {
            print_error(
                "zooid: warning: this lock probably has two holders, because kazoo's and Curator's node names ignore each other. \
                 Use only one of those libraries on a path, and Zooid 0.2 or later without --names",
            );
        }
        Ok(Termination::Exited(0))
    }

    /// Runs the command under `hold`.
    async fn run(
        &self,
        client: &Client,
        hold: &Hold,
        signals: &mut Signals,
    ) -> anyhow::Result<Termination> {
        let held = HeldResource::hold(hold, client);
        let work = ChildCommand {
            command: &self.common.command,
            environment: vec![
                ("ZOOID_FENCE", hold.fence().to_string().into()),
                ("ZOOID_NODE", hold.path().into()),
            ],
            ..ChildCommand::default()
        };
        child::run(work, Some(held), signals).await
    }
}

pub(super) fn lock(args: &LockArgs) -> anyhow::Result<Termination> {
    let request = LockRequest {
        kind: match (args.read, args.write) {
            (true, _) => LockKind::Read,
            (_, true) => LockKind::Write,
            _ => LockKind::Lock,
        },
        path: &args.path,
        common: &args.common,
    };
    once(request, &args.wait_limit, args.at_least)
}

pub(super) fn semaphore(args: &SemaphoreArgs) -> anyhow::Result<Termination> {
    let request = LockRequest {
        kind: LockKind::Lease {
            of: args.leases as usize,
        },
        path: &args.path,
        common: &args.common,
    };
    once(request, &args.wait_limit, None)
}

/// Acquires the recipe and runs the command. Closing the session releases the hold.
fn once(
    request: LockRequest<'_>,
    wait_limit: &WaitTimeoutArgs,
    at_least: Option<Duration>,
) -> anyhow::Result<Termination> {
    let CommonLockArgs { server, list, .. } = request.common;
    let until = wait_limit.until();
    let lifetime = until.map_or(CommandLifetime::OneShot, CommandLifetime::Until);
    connect::run_with_connection(server, lifetime, async |connection, client, signals| {
        if *list {
            return request.show(client, signals).await;
        }
        let attempt = async || request.acquire(client, until).await;
        let got = signals
            .interruptible(outlast_unless_over_quota(connection, until, attempt))
            .await??;
        let Some((client, hold)) = got else {
            return Ok(wait_limit.timed_out());
        };
        let started = Instant::now();
        let ended = request.run(&client, &hold, signals).await?;
        if let Some(time) = at_least {
            // A signal cuts the minimum hold time short.
            let _ = signals.interruptible(sleep_until(started + time)).await;
        }
        Ok(ended)
    })
}

pub(super) fn elect(args: &ElectArgs) -> anyhow::Result<Termination> {
    let request = LockRequest {
        kind: LockKind::Lead,
        path: &args.path,
        common: &args.common,
    };
    let lifetime = match args.common.list {
        true => CommandLifetime::OneShot,
        false => CommandLifetime::Daemon,
    };
    let server = &args.common.server;
    connect::run_with_connection(server, lifetime, async |connection, client, signals| {
        if args.common.list {
            return request.show(client, signals).await;
        }
        let attempt = async || request.acquire(client, None).await;
        let first = outlast_unless_over_quota(connection, None, attempt);
        let mut got = signals.interruptible(first).await??;
        loop {
            let (client, hold) = got.expect("an acquire without a timeout returns a hold");
            let ended = request.run(&client, &hold, signals).await?;
            // Release before the pause, so that the next host takes over at once.
            signals.interruptible(hold.release()).await??;
            if args.once {
                return Ok(ended);
            }
            let pause = args.pause.as_secs_f64();
            print_error(&format!(
                "zooid: the command {ended}: rejoining the election in {pause} s"
            ));
            signals.interruptible(sleep(args.pause)).await?;
            got = signals.interruptible(outlast(None, attempt)).await??;
        }
    })
}

/// An entry of `--list`.
#[derive(Serialize)]
struct ParticipantJson {
    /// That of `id`.
    encoding: Encoding,
    /// A string, because JSON readers lose precision above 2^53.
    fence: String,
    holds: bool,
    id: String,
    node: String,
    overlaps: bool,
    session: HexId,
    since: String,
}

impl From<&LockParticipant> for ParticipantJson {
    fn from(waiting: &LockParticipant) -> ParticipantJson {
        let (id, encoding) = Encoding::encode(&waiting.data);
        ParticipantJson {
            encoding,
            fence: waiting.fence.to_string(),
            holds: waiting.holds,
            id: id.into(),
            node: waiting.path.clone(),
            overlaps: waiting.overlaps,
            session: waiting.session.into(),
            since: super::format_time(waiting.since_ms),
        }
    }
}

impl ParticipantJson {
    fn line(&self) -> String {
        let state = match (self.holds, self.overlaps) {
            (true, _) => "holds",
            (_, true) => "may also hold",
            _ => "waits",
        };
        format!("{state}  {}  {}\n", self.since, shown(&self.id))
    }
}
