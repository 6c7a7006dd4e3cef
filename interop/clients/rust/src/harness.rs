//! What every check stands on: a server of its own, clients, waiting, and the runner.

use std::future::Future;
use std::panic::Location;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use zookeeper_client::{Acls, Client, Connector, CreateMode, CreateOptions, Error, WatchedEvent};

/// A check that has not ended by then has failed; the others still run.
const CHECK_DEADLINE: Duration = Duration::from_secs(40);
const WAIT_DEADLINE: Duration = Duration::from_secs(15);
/// Checks that run at the same time: the long ones wait for a session to expire.
const AT_ONCE: usize = 3;

pub const PERSISTENT: &CreateOptions<'static> =
    &CreateMode::Persistent.with_acls(Acls::anyone_all());
pub const EPHEMERAL: &CreateOptions<'static> = &CreateMode::Ephemeral.with_acls(Acls::anyone_all());
pub const SEQUENTIAL: &CreateOptions<'static> =
    &CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
pub const CONTAINER: &CreateOptions<'static> = &CreateMode::Container.with_acls(Acls::anyone_all());

/// A check passes when it returns; it fails by panicking.
pub struct Check {
    pub name: &'static str,
    pub run: fn(Env) -> Pin<Box<dyn Future<Output = ()> + Send>>,
}

/// One check's view: its server and a path that only it uses.
pub struct Env {
    pub server: Server,
    pub path: String,
}

/// A server of the harness.
#[derive(Clone)]
pub struct Server {
    port: String,
}

impl Server {
    async fn new() -> Server {
        let port = control("new").await;
        Server { port }
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub async fn start(&self) {
        control(&format!("start {}", self.port)).await;
    }

    /// Ends the process as a crash does (kill -9).
    pub async fn kill(&self) {
        control(&format!("kill {}", self.port)).await;
    }
}

/// Sends a request to `harness/control.py`, and returns the value of its reply.
async fn control(request: &str) -> String {
    let address = format!("127.0.0.1:{}", std::env::var("HARNESS_PORT").unwrap());
    let mut stream = TcpStream::connect(address).await.unwrap();
    let (line, mut reply) = (format!("{request}\n"), String::new());
    stream.write_all(line.as_bytes()).await.unwrap();
    stream.read_to_string(&mut reply).await.unwrap();
    reply.strip_prefix("ok ").expect(&reply).to_owned()
}

impl Env {
    /// Gives this check a server that it may kill.
    pub async fn own_server(&mut self) {
        self.server = Server::new().await;
    }

    /// The path of a node under this check's own.
    pub fn at(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    pub fn connector(&self) -> Connector {
        Client::connector().with_session_timeout(Duration::from_secs(10))
    }

    pub async fn client(&self) -> Client {
        self.connector()
            .connect(&self.server.address())
            .await
            .unwrap()
    }

    /// A client, after it made this check's own node.
    pub async fn client_with_root(&self) -> Client {
        let client = self.client().await;
        client
            .create(&self.path, b"root", PERSISTENT)
            .await
            .unwrap();
        client
    }
}

/// Polls until the condition holds.
pub async fn eventually<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let end = Instant::now() + WAIT_DEADLINE;
    while !condition().await {
        assert!(Instant::now() < end, "not in {WAIT_DEADLINE:?}: {what}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until the node is gone.
pub async fn gone(client: &Client, path: &str) {
    eventually(&format!("{path} is gone"), || async {
        client.check_stat(path).await.unwrap().is_none()
    })
    .await;
}

/// Waits for a watcher's next event.
#[track_caller]
pub fn soon(event: impl Future<Output = WatchedEvent>) -> impl Future<Output = WatchedEvent> {
    ends(event)
}

/// Waits for a future that has to end, such as getting a lock.
#[track_caller]
pub fn ends<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        match timeout(WAIT_DEADLINE, future).await {
            Ok(value) => value,
            Err(_) => panic!("nothing in {WAIT_DEADLINE:?} at {caller}"),
        }
    }
}

/// Requires exactly this error.
#[track_caller]
pub fn fails<T: std::fmt::Debug>(result: Result<T, Error>, want: Error) {
    assert_eq!(result.expect_err("an error"), want);
}

type Failure = Arc<Mutex<String>>;

tokio::task_local! {
    /// Where the running check's panic is noted.
    static FAILURE: Failure;
}

/// Notes a check's panic with its place; those of other tasks go to the standard error.
fn note_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string();
        let noted = FAILURE.try_with(|failure| failure.lock().unwrap().clone_from(&text));
        if noted.is_err() {
            eprintln!("{text}");
        }
    }));
}

/// Runs the checks (those named in `wanted`, if any) and gives the exit code.
pub async fn run_all(checks: &[Check], wanted: &[String]) -> i32 {
    note_panics();
    let names: Vec<String> = checks.iter().map(|c| c.name.replace('_', "-")).collect();
    if let Some(name) = wanted.iter().find(|name| !names.contains(name)) {
        let names = names.join(", ");
        println!("FAIL {name}: unknown check; expected one of {names}");
        return 2;
    }
    let shared = Server::new().await;
    let places = Arc::new(Semaphore::new(AT_ONCE));
    let mut running = Vec::new();
    for check in checks {
        let name = check.name.replace('_', "-");
        if !wanted.is_empty() && !wanted.contains(&name) {
            continue;
        }
        let env = Env {
            server: shared.clone(),
            path: format!("/{name}"),
        };
        let (places, run) = (places.clone(), check.run);
        let task = tokio::spawn(async move {
            let _place = places.acquire().await;
            let failure = Failure::default();
            let check = tokio::spawn(FAILURE.scope(failure.clone(), run(env)));
            match timeout(CHECK_DEADLINE, check).await {
                Ok(Ok(())) => None,
                Ok(Err(_)) => Some(failure.lock().unwrap().clone()),
                Err(_) => Some(format!("no end in {CHECK_DEADLINE:?}")),
            }
        });
        running.push((name, task));
    }
    let (mut passed, mut failed) = (0, 0);
    for (name, task) in running {
        match task.await.unwrap_or_else(|error| Some(error.to_string())) {
            None => {
                passed += 1;
                println!("ok {name}");
            }
            Some(failure) => {
                failed += 1;
                println!("FAIL {name}: {}", failure.replace('\n', " "));
            }
        }
    }
    println!("{passed} passed, {failed} failed");
    if failed == 0 && passed > 0 { 0 } else { 1 }
}

/// A flag that one task sets and others read.
#[derive(Default)]
pub struct Flag(AtomicBool);

impl Flag {
    /// Sets it and gives the value before.
    pub fn set(&self, value: bool) -> bool {
        self.0.swap(value, Ordering::SeqCst)
    }
}
