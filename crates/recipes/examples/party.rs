//! A participant in the `interop/clients/recipes` suite: `party NAME SERVERS JUDGE_PORT THING...`.
//!
//! The suite's judge defines the line protocol. Each `THING` is a recipe that runs in a loop in its
//! own session until the process exits.

use std::error::Error;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_client::{Client, Options};
use zooid_recipes::{
    Barrier, DoubleBarrier, Hold, LeaderLatch, Mutex, NamingConvention, Queue, ReadWriteLock,
    RecipeOptions, Semaphore,
};

const SESSION: Duration = Duration::from_secs(4);
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a barrier round, whose other members may have exited.
const ROUND: Duration = Duration::from_secs(3);
const LEASES: usize = 2;
/// Delay between iterations, which lets other participants run and keeps the test from being
/// CPU-bound.
const PAUSE: Duration = Duration::from_millis(10);

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [name, servers, port, things @ ..] = &words[..] else {
        return Err("party NAME SERVERS JUDGE_PORT THING...".into());
    };
    let mut tasks = JoinSet::new();
    for thing in things {
        let judge = Judge::new(port, name).await?;
        tasks.spawn(turns(servers.clone(), thing.clone(), judge));
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

type Done<T> = std::result::Result<T, zooid_recipes::Error>;

/// A recipe that this participant exercises.
enum Thing {
    Mutex(Mutex),
    Latch(LeaderLatch),
    ReadWrite(ReadWriteLock),
    Semaphore(Semaphore),
    Barrier,
    Meeting,
    Queue(Queue),
}

async fn turns(servers: String, name: String, mut judge: Judge) -> Result<()> {
    let path = format!("/trial/{name}");
    let setup = match name.starts_with("kazoo-") {
        true => RecipeOptions::default().names(NamingConvention::Kazoo),
        false => RecipeOptions::default(),
    };
    loop {
        let options = Options {
            session_timeout: SESSION,
            ..Options::default()
        };
        let client = match Client::connect(&servers, options).await {
            Ok(client) => client,
            Err(error) => {
                eprintln!("{name}: {error}");
                continue;
            }
        };
        let setup = setup.clone();
        let thing = match name.rsplit('-').next() {
            Some("mutex") => Thing::Mutex(Mutex::with(&client, &path, setup)),
            Some("latch") => Thing::Latch(LeaderLatch::with(&client, &path, setup)),
            Some("write") => Thing::ReadWrite(ReadWriteLock::with(&client, &path, setup)),
            Some("semaphore") => Thing::Semaphore(Semaphore::with(&client, &path, LEASES, setup)),
            Some("barrier") => Thing::Barrier,
            Some("meeting") => Thing::Meeting,
            Some("queue") => Thing::Queue(Queue::with(&client, &path, setup)),
            _ => return Ok(()),
        };
        let mut reads = false;
        loop {
            let result = match &thing {
                Thing::Mutex(mutex) => {
                    let hold = mutex.lock_within(ACQUIRE_TIMEOUT).await;
                    held(hold, &name, "alone", &mut judge).await?
                }
                Thing::Latch(latch) => {
                    let hold = latch.lead_within(ACQUIRE_TIMEOUT).await;
                    held(hold, &name, "alone", &mut judge).await?
                }
                Thing::Semaphore(semaphore) => {
                    let hold = semaphore.acquire_within(ACQUIRE_TIMEOUT).await;
                    held(hold, &name, "2", &mut judge).await?
                }
                Thing::ReadWrite(lock) => {
                    reads = !reads;
                    if reads {
                        let hold = lock.read().lock_within(ACQUIRE_TIMEOUT).await;
                        held(hold, &name, "shared", &mut judge).await?
                    } else {
                        let hold = lock.write().lock_within(ACQUIRE_TIMEOUT).await;
                        writer(hold, &name, &mut judge).await?
                    }
                }
                Thing::Barrier => gate(&client, &name, &mut judge).await?,
                Thing::Meeting => meeting(&client, &name, &mut judge).await?,
                Thing::Queue(queue) => items(queue, &name, &mut judge).await?,
            };
            if let Err(error) = result {
                eprintln!("{name}: {error}");
                if error.is_session_ended() {
                    break;
                }
            }
            sleep(PAUSE).await;
        }
    }
}

/// Uses a hold once and releases it.
async fn held(
    hold: Done<Option<Hold>>,
    name: &str,
    mode: &str,
    judge: &mut Judge,
) -> Result<Done<()>> {
    Ok(match hold {
        Ok(Some(hold)) => {
            work(name, &hold, mode, judge).await?;
            hold.release().await
        }
        other => other.map(drop),
    })
}

/// Holds a write lock, then downgrades it to a read lock.
async fn writer(hold: Done<Option<Hold>>, name: &str, judge: &mut Judge) -> Result<Done<()>> {
    let mut hold = match hold {
        Ok(Some(hold)) => hold,
        other => return Ok(other.map(drop)),
    };
    work(name, &hold, "alone", judge).await?;
    match hold.step_down().await {
        Ok(()) => held(Ok(Some(hold)), name, "shared", judge).await,
        error => Ok(error),
    }
}

async fn gate(client: &Client, name: &str, judge: &mut Judge) -> Result<Done<()>> {
    let answer = judge.ask(&format!("gate {name}")).await?;
    let Some((todo, number)) = answer.split_once(' ') else {
        sleep(PAUSE).await;
        return Ok(Ok(()));
    };
    let barrier = Barrier::new(client, &format!("/trial/{name}/{number}"));
    if todo == "close" {
        if let Err(error) = barrier.close().await {
            return Ok(Err(error));
        }
        judge.ask(&format!("closed {name} {number}")).await?;
        sleep(PAUSE).await;
        judge.ask(&format!("opening {name} {number}")).await?;
        return Ok(barrier.open().await);
    }
    match barrier.wait_within(ROUND).await {
        Ok(true) => drop(judge.ask(&format!("passed {name} {number}")).await?),
        Ok(false) => {}
        Err(error) => return Ok(Err(error)),
    }
    Ok(Ok(()))
}

async fn meeting(client: &Client, name: &str, judge: &mut Judge) -> Result<Done<()>> {
    let answer = judge.ask(&format!("meet {name}")).await?;
    let [_, number, count] = answer.split(' ').collect::<Vec<_>>()[..] else {
        sleep(PAUSE).await;
        return Ok(Ok(()));
    };
    let barrier = DoubleBarrier::new(client, &format!("/trial/{name}/{number}"), count.parse()?);
    judge.ask(&format!("coming {name} {number}")).await?;
    let mut result = Ok(());
    match timeout(ROUND, barrier.enter()).await {
        Ok(Ok(inside)) => {
            judge.ask(&format!("entered {name} {number}")).await?;
            judge.ask(&format!("going {name} {number}")).await?;
            match timeout(ROUND, inside.leave()).await {
                Ok(Ok(())) => {
                    judge.ask(&format!("left {name} {number}")).await?;
                    return Ok(Ok(()));
                }
                Ok(error) => result = error,
                Err(_) => {}
            }
        }
        Ok(Err(error)) => result = Err(error),
        Err(_) => {}
    }
    judge.ask(&format!("broke {name} {number}")).await?;
    Ok(result)
}

async fn items(queue: &Queue, name: &str, judge: &mut Judge) -> Result<Done<()>> {
    let answer = judge.ask(&format!("item {name}")).await?;
    if let Some(number) = answer.strip_prefix("put ") {
        if let Err(error) = queue.put(number).await {
            return Ok(Err(error));
        }
        judge.ask(&format!("put {name} {number}")).await?;
    }
    match queue.take_within(ROUND).await {
        Ok(Some(item)) => {
            let what = format!("{name} {}", String::from_utf8_lossy(item.data()));
            judge.ask(&format!("have {what}")).await?;
            if let Err(error) = item.done().await {
                return Ok(Err(error));
            }
            judge.ask(&format!("took {what}")).await?;
            Ok(Ok(()))
        }
        other => Ok(other.map(drop)),
    }
}

/// Works until the judge says to stop or the hold is lost.
async fn work(name: &str, hold: &Hold, mode: &str, judge: &mut Judge) -> Result<()> {
    let what = format!("{name} {}", hold.fence());
    if hold.is_lost().is_some() {
        return Ok(());
    }
    let mut answer = judge
        .ask(&format!("enter {what} {} {mode}", hold.path()))
        .await?;
    while answer == "more" {
        tokio::select! {
            biased;
            why = hold.lost() => {
                eprintln!("{name}: {why}");
                break;
            }
            () = sleep(PAUSE / 10) => answer = judge.ask(&format!("write {what}")).await?,
        }
    }
    judge.ask(&format!("leave {what}")).await?;
    Ok(())
}

/// The line-based connection to the judge.
struct Judge(BufReader<TcpStream>);

impl Judge {
    async fn new(port: &str, name: &str) -> Result<Judge> {
        let stream = TcpStream::connect(format!("127.0.0.1:{port}")).await?;
        stream.set_nodelay(true)?;
        let mut judge = Judge(BufReader::new(stream));
        judge.ask(&format!("party {name}")).await?;
        Ok(judge)
    }

    async fn ask(&mut self, line: &str) -> Result<String> {
        self.0.write_all(format!("{line}\n").as_bytes()).await?;
        let mut answer = String::new();
        self.0.read_line(&mut answer).await?;
        Ok(answer.trim_end().to_owned())
    }
}
