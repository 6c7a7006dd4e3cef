//! `zooid queue`: adds items to a work queue and processes them.

use std::io::{self, BufRead as _, Read as _};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use zooid_client::Client;
use zooid_model::units;
use zooid_options::Connection;
use zooid_recipes::{Error, Item, Queue};

use super::child::{self, ChildCommand, HeldResource, Termination};
use super::connect::{self, CommandLifetime, RecipeConnectionArgs, WaitTimeoutArgs};
use super::exec::ExecArgs;
use super::signals::Signals;
use crate::shared::retry::{RETRY_DELAY, outlast_unless_over_quota};
use crate::terminal::output::print_error;

/// A worker retries its failed items after this many successful ones, even if other items are waiting.
const RETRY_AFTER_ITEMS: usize = 100;
/// The maximum number of failed items that a worker skips.
const MAX_SKIPPED_ITEMS: usize = 1000;
/// The servers' default limit on the size of a node.
const MAX_ITEM_BYTES: u64 = 1 << 20;
/// The limits of one transaction. Few enough lines wait in memory, even if they are long.
const MAX_BATCH_ITEMS: usize = 128;
const MAX_BATCH_BYTES: usize = 64 << 10;

/// Distribute jobs through a queue.
#[derive(Args)]
pub(crate) struct QueueArgs {
    #[command(subcommand)]
    what: QueueCommand,
}

#[derive(Subcommand)]
enum QueueCommand {
    Put(PutArgs),
    Take(TakeArgs),
}

/// Add items to a queue: the arguments after PATH, or standard input as one item.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid queue put /jobs one.pdf two.pdf
  ls *.pdf | zooid queue put --lines /jobs
  zooid queue put /jobs < job.json")]
struct PutArgs {
    /// Path of the queue.
    path: String,
    /// The items.
    items: Vec<String>,
    /// Add each line of standard input as an item.
    #[arg(long, conflicts_with = "items")]
    lines: bool,
    /// Priority; lower numbers are taken first. Requires --kind priority, entries or locking.
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Deliver the item only after this delay. Requires --kind delay.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds, conflicts_with = "priority")]
    delay: Option<Duration>,
    #[command(flatten)]
    queue: QueueOptions,
}

/// Take the first item from a queue and print it, or pass it to a command.
///
/// The command reads the item from standard input and is supervised as by `zooid lock`. If it fails, is stopped or its
/// host crashes, the item returns to the queue. ZOOID_FENCE increases each time a worker takes the same item.
///
/// With --repeat, a worker tries the other items before it retries a failed one.
///
/// Without a command, the item is printed, with a newline added if it has none.
#[derive(Args)]
#[command(after_help = super::help("\
  item=$(zooid queue take /jobs)
  zooid queue take /jobs --exec cat > job.bin                 the exact bytes
  zooid queue take --repeat /jobs --exec worker.sh            process items indefinitely
  zooid queue take --repeat --no-wait /jobs --exec worker.sh  drain the queue"))]
struct TakeArgs {
    /// Path of the queue.
    path: String,
    /// Keep taking items until none arrives within --wait.
    #[arg(long)]
    repeat: bool,
    /// Delay after a failed command.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds, default_value = "5s", requires = "repeat")]
    pause: Duration,
    #[command(flatten)]
    wait_limit: WaitTimeoutArgs,
    #[command(flatten)]
    exec: ExecArgs,
    #[command(flatten)]
    queue: QueueOptions,
}

#[derive(Args)]
struct QueueOptions {
    /// Item format [default: simple, or locking with --names kazoo].
    #[arg(long, value_enum, value_name = "KIND")]
    kind: Option<QueueKindArg>,
    /// Parent of the bookkeeping nodes, if they cannot be created alongside PATH. All clients must use the same one.
    #[arg(long, value_name = "NODE")]
    aside: Option<String>,
    #[command(flatten)]
    server: RecipeConnectionArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum QueueKindArg {
    /// Curator's SimpleDistributedQueue.
    Simple,
    /// Curator's DistributedQueue.
    Framed,
    /// Curator's DistributedPriorityQueue.
    Priority,
    /// Curator's DistributedDelayQueue.
    Delay,
    /// kazoo's Queue.
    Entries,
    /// kazoo's LockingQueue.
    Locking,
}

impl QueueOptions {
    fn queue(&self, client: &Client, path: &str) -> Queue {
        let aside = self.aside.as_deref().unwrap_or_default();
        let setup = self.server.setup(Some("")).aside(aside);
        let queue = Queue::with(client, path, setup);
        let kind = self.kind.map(|kind| match kind {
            QueueKindArg::Simple => zooid_recipes::QueueKind::Simple,
            QueueKindArg::Framed => zooid_recipes::QueueKind::Framed,
            QueueKindArg::Priority => zooid_recipes::QueueKind::Priority,
            QueueKindArg::Delay => zooid_recipes::QueueKind::Delay,
            QueueKindArg::Entries => zooid_recipes::QueueKind::Entries,
            QueueKindArg::Locking => zooid_recipes::QueueKind::Locking,
        });
        match kind {
            Some(kind) => queue.kind(kind),
            None => queue,
        }
    }
}

pub(super) fn run(args: &QueueArgs) -> anyhow::Result<Termination> {
    match &args.what {
        QueueCommand::Put(args) => put(args),
        QueueCommand::Take(args) => take(args),
    }
}

fn put(args: &PutArgs) -> anyhow::Result<Termination> {
    // Read the input before opening the session, because the producer may be slow.
    let input;
    let words: Vec<&[u8]> = if args.lines {
        Vec::new()
    } else if args.items.is_empty() {
        input = read_all()?;
        vec![&input]
    } else {
        args.items.iter().map(String::as_bytes).collect()
    };
    connect::run(
        &args.queue.server,
        CommandLifetime::OneShot,
        async |client, signals| {
            let queue = args.queue.queue(client, &args.path);
            put_all(args, &queue, &words, signals).await?;
            if !args.lines {
                return Ok(Termination::Exited(0));
            }
            let (mut input, mut lines) = (read_lines(), Vec::new());
            while signals
                .interruptible(input.recv_many(&mut lines, MAX_BATCH_ITEMS))
                .await?
                > 0
            {
                let items = lines
                    .iter()
                    .flatten()
                    .map(|line| line.strip_suffix(b"\r").unwrap_or(line));
                put_all(
                    args,
                    &queue,
                    &Vec::from_iter(items.filter(|item| !item.is_empty())),
                    signals,
                )
                .await?;
                lines
                    .drain(..)
                    .try_for_each(|line| line.map(drop))
                    .context("cannot read standard input")?;
            }
            Ok(Termination::Exited(0))
        },
    )
}

/// Reads on a separate thread, so that signals are handled while the input is idle.
fn read_lines() -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, lines) = mpsc::channel(MAX_BATCH_ITEMS);
    thread::spawn(move || {
        let input = match zooid_options::text::stdin() {
            Ok(input) => input,
            Err(error) => return drop(sender.blocking_send(Err(error))),
        };
        for line in input.split(b'\n') {
            let has_failed = line.is_err();
            if sender.blocking_send(line).is_err() || has_failed {
                break;
            }
        }
    });
    lines
}

fn read_all() -> anyhow::Result<Vec<u8>> {
    let mut input = Vec::new();
    let read = io::stdin()
        .lock()
        .take(MAX_ITEM_BYTES + 1)
        .read_to_end(&mut input);
    read.context("cannot read standard input")?;
    ensure!(
        input.len() as u64 <= MAX_ITEM_BYTES,
        "the item exceeds the default node size limit of {MAX_ITEM_BYTES} bytes: store it elsewhere and enqueue a reference"
    );
    Ok(input)
}

/// Enqueues items in order, in as few transactions as their size allows.
async fn put_all(
    args: &PutArgs,
    queue: &Queue,
    mut items: &[&[u8]],
    signals: &mut Signals,
) -> anyhow::Result<()> {
    while !items.is_empty() {
        let mut bytes = 0;
        let fitting = items.iter().take(MAX_BATCH_ITEMS).take_while(|item| {
            bytes += args.path.len() + item.len();
            bytes <= MAX_BATCH_BYTES
        });
        let (batch, rest) = items.split_at(fitting.count().max(1));
        let due = args.delay.map(|delay| SystemTime::now() + delay);
        signals
            .interruptible(zooid_recipes::internal::put_all(
                queue,
                batch,
                args.priority,
                due,
            ))
            .await??;
        items = rest;
    }
    Ok(())
}

fn take(args: &TakeArgs) -> anyhow::Result<Termination> {
    let lifetime = if args.repeat {
        CommandLifetime::Daemon
    } else {
        CommandLifetime::OneShot
    };
    let server = &args.queue.server;
    connect::run_with_connection(server, lifetime, async |connection, client, signals| {
        let queue = args.queue.queue(client, &args.path);
        let mut failed = Vec::new();
        let mut done = 0;
        loop {
            let item = next_item(connection, &queue, args.wait_limit.until(), &mut failed);
            let Some(item) = signals.interruptible(item).await?? else {
                return Ok(match args.repeat {
                    true => Termination::Exited(0),
                    false => args.wait_limit.timed_out(),
                });
            };
            let name = item.name().to_owned();
            let ended = match args.exec.words() {
                Some(command) => work(client, item, command, signals).await,
                None => print_item(item, signals).await,
            };
            let ended = match ended {
                Err(error) if args.repeat && is_outage(&error) => {
                    print_error(&format!(
                        "zooid: {error:#}: the item may be delivered again"
                    ));
                    signals.interruptible(sleep(RETRY_DELAY)).await?;
                    continue;
                }
                ended => ended?,
            };
            if !args.repeat {
                return Ok(ended);
            }
            signals.check()?;
            if ended.is_success() {
                done += 1;
                if done == RETRY_AFTER_ITEMS {
                    done = 0;
                    failed.clear();
                }
                continue;
            }
            print_error(&format!(
                "zooid: the command {ended}: its item returns to the queue"
            ));
            if failed.len() == MAX_SKIPPED_ITEMS {
                failed.clear();
            }
            failed.push(name);
            signals.interruptible(sleep(args.pause)).await?;
        }
    })
}

/// Takes the next item, retrying after outages. Failed items come last. Returns `None` on timeout.
async fn next_item(
    connection: &Connection,
    queue: &Queue,
    until: Option<Instant>,
    failed: &mut Vec<String>,
) -> anyhow::Result<Option<Item>> {
    if !failed.is_empty() {
        if let Ok(Some(item)) = queue.try_take_except(failed).await {
            return Ok(Some(item));
        }
        failed.clear();
    }
    let attempt = async || match until.map(|it| it.saturating_duration_since(Instant::now())) {
        None => queue.take().await.map(Some),
        Some(limit) if limit.is_zero() => queue.try_take().await,
        Some(limit) => queue.take_within(limit).await,
    };
    outlast_unless_over_quota(connection, until, attempt).await
}

/// Returns whether an outage caused the error, so that the worker can continue with the next item.
fn is_outage(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<Error>();
    error.is_some_and(|error| {
        error.is_transient() || error.may_have_executed() || matches!(error, Error::Lost { .. })
    })
}

/// Prints an item, and completes it only if the write succeeded.
async fn print_item(item: Item, signals: &mut Signals) -> anyhow::Result<Termination> {
    let mut text = item.data().to_vec();
    if !text.ends_with(b"\n") {
        text.push(b'\n');
    }
    if !super::write_stdout(&text)? {
        signals.cleanup(item.requeue()).await??;
        bail!("standard output is closed: the item returns to the queue");
    }
    signals.cleanup(item.done()).await??;
    Ok(Termination::Exited(0))
}

async fn work(
    client: &Client,
    item: Item,
    command: &[std::ffi::OsString],
    signals: &mut Signals,
) -> anyhow::Result<Termination> {
    let fence = signals.interruptible(item.fence()).await??;
    let work = ChildCommand {
        command,
        input: Some(item.data().to_vec()),
        environment: vec![
            ("ZOOID_FENCE", fence.to_string().into()),
            ("ZOOID_NODE", item.path().into()),
        ],
    };
    let held = HeldResource::item(&item, client);
    let ended = child::run(work, Some(held), signals).await?;
    if !ended.is_success() {
        match signals.cleanup(item.requeue()).await? {
            // Session expiry has already returned the item.
            Err(error) if !error.is_session_ended() => return Err(error.into()),
            _ => return Ok(ended),
        }
    }
    signals.cleanup(item.done()).await??;
    Ok(ended)
}
