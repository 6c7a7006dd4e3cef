//! Health checks that control whether a service instance is registered.

use std::process::Stdio;
use std::time::Duration;

use hyper::Request;
use hyper::Uri;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::error::Error;

/// A periodic health check for a service.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// use zooid_recipes::{Discovery, ServiceHealthCheck, Instance};
/// let web = Instance::new("web").address("web1").port(8080);
/// let health = ServiceHealthCheck::http("http://web1:8080/health")?;
/// let me = Discovery::new(&client, "/services").register_while(web, health).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ServiceHealthCheck {
    check: HealthCheckKind,
    every: Duration,
    limit: Duration,
    failures: u32,
}

#[derive(Debug, Clone)]
enum HealthCheckKind {
    Http(Uri),
    Tcp(String),
    Command(Vec<String>),
}

impl ServiceHealthCheck {
    /// Creates a check that passes if a GET request to `address` returns a status below 400. For
    /// HTTPS, use a [command](ServiceHealthCheck::command) such as `curl`.
    ///
    /// # Errors
    ///
    /// Fails if `address` is not an `http://` URL.
    pub fn http(address: &str) -> Result<ServiceHealthCheck, Error> {
        let uri: Option<Uri> = address.trim().parse().ok();
        match uri {
            Some(uri) if uri.scheme_str() == Some("http") && uri.host().is_some() => {
                Ok(ServiceHealthCheck::new(HealthCheckKind::Http(uri)))
            }
            _ => Err(Error::Misuse {
                path: address.to_owned(),
                problem: "a health check URL must have the form http://host:port/path; to check https, use a command",
            }),
        }
    }

    /// Creates a check that passes if `host:port` accepts a TCP connection.
    pub fn tcp(address: &str) -> ServiceHealthCheck {
        ServiceHealthCheck::new(HealthCheckKind::Tcp(address.trim().to_owned()))
    }

    /// Creates a check that passes if the given program and arguments exit with status 0.
    pub fn command(command: impl IntoIterator<Item = impl Into<String>>) -> ServiceHealthCheck {
        ServiceHealthCheck::new(HealthCheckKind::Command(
            command.into_iter().map(Into::into).collect(),
        ))
    }

    fn new(check: HealthCheckKind) -> ServiceHealthCheck {
        ServiceHealthCheck {
            check,
            every: Duration::from_secs(5),
            limit: Duration::from_secs(3),
            failures: 2,
        }
    }

    /// Sets the interval between checks. The default is 5 seconds.
    #[must_use]
    pub fn every(mut self, pause: Duration) -> ServiceHealthCheck {
        self.every = pause;
        self
    }

    /// Sets the timeout of a check. The default is 3 seconds. On timeout, the check fails and a
    /// command's process group is killed.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> ServiceHealthCheck {
        self.limit = limit;
        self
    }

    /// Sets how many consecutive failures make the service unhealthy. The default is 2. One success
    /// makes it healthy again.
    #[must_use]
    pub fn failures(mut self, failures: u32) -> ServiceHealthCheck {
        self.failures = failures.max(1);
        self
    }

    /// Runs the check once. An error briefly describes the failure.
    pub async fn check(&self) -> Result<(), String> {
        let result = match &self.check {
            HealthCheckKind::Http(uri) => timeout(self.limit, get(uri)).await,
            HealthCheckKind::Tcp(address) => timeout(self.limit, connect(address)).await,
            HealthCheckKind::Command(command) => timeout(self.limit, run(command)).await,
        };
        result.unwrap_or_else(|_| Err(format!("no answer within {} ms", self.limit.as_millis())))
    }

    /// Runs the check indefinitely and reports each change of health. The service starts as
    /// unhealthy.
    pub(crate) async fn watch(self, mut tell: impl FnMut(Result<(), String>)) {
        let mut works = false;
        let mut failures = 0;
        loop {
            match self.check().await {
                Ok(()) => {
                    failures = 0;
                    if !works {
                        works = true;
                        tell(Ok(()));
                    }
                }
                Err(problem) => {
                    failures += 1;
                    if works && failures >= self.failures {
                        works = false;
                        tell(Err(problem));
                    }
                }
            }
            sleep(self.every).await;
        }
    }
}

async fn connect(address: &str) -> Result<(), String> {
    let stream = TcpStream::connect(address).await;
    stream
        .map(drop)
        .map_err(|error| format!("{address}: {error}"))
}

async fn get(uri: &Uri) -> Result<(), String> {
    let host = uri.host().unwrap_or_default();
    let port = uri.port_u16().unwrap_or(80);
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let stream = TcpStream::connect((bare, port))
        .await
        .map_err(|error| format!("{uri}: {error}"))?;
    let failed = |error: hyper::Error| format!("{uri}: {error}");
    let (mut requests, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(failed)?;
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let request = Request::get(path)
        .header("host", format!("{host}:{port}"))
        .header("user-agent", "zooid")
        .header("connection", "close")
        .body(String::new())
        .map_err(|error| format!("{uri}: {error}"))?;
    let response = requests.send_request(request);
    tokio::pin!(response);
    // Drive the connection only until the response head arrives. Both may complete together.
    let response = tokio::select! {
        biased;
        response = &mut response => response,
        _ = connection => response.await,
    };
    let response = response.map_err(failed)?;
    let status = response.status();
    match status.as_u16() < 400 {
        true => Ok(()),
        false => Err(format!("{uri}: {status}")),
    }
}

/// A guard that kills a command's process group if it is dropped before the command exits.
struct ProcessGroupGuard(Option<Pid>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // The processes may have just exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

async fn run(command: &[String]) -> Result<(), String> {
    let Some((program, arguments)) = command.split_first() else {
        return Err("the health check command is empty".to_owned());
    };
    let failed = |error: std::io::Error| format!("{program}: {error}");
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let id = child.id().and_then(|id| i32::try_from(id).ok());
    let mut running = ProcessGroupGuard(id.and_then(Pid::from_raw));
    let status = child.wait().await.map_err(failed)?;
    // The process ID can now be reused, so it must not be signalled.
    running.0 = None;
    match status.success() {
        true => Ok(()),
        false => Err(format!("{program}: {status}")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Starts a server that sends `answer` on each connection.
    async fn server(answer: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        address
    }

    async fn http(answer: &'static str) -> Result<(), String> {
        let address = format!("http://{}/health?a=b", server(answer).await);
        ServiceHealthCheck::http(&address).unwrap().check().await
    }

    #[tokio::test]
    async fn an_answer_below_400_is_good() {
        http("HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        let problem = http("HTTP/1.1 503 Down\r\ncontent-length: 0\r\n\r\n")
            .await
            .unwrap_err();
        assert!(problem.contains("503"), "{problem}");
        http("").await.unwrap_err();
        http("hello\r\n\r\n").await.unwrap_err();
    }

    #[tokio::test]
    async fn ports_and_commands_are_checked() {
        ServiceHealthCheck::tcp(&server("").await)
            .check()
            .await
            .unwrap();
        // `free_port` listens briefly, and a child that another test is spawning can keep that socket open.
        let unused = tokio::net::TcpSocket::new_v4().unwrap();
        unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = unused.local_addr().unwrap().to_string();
        ServiceHealthCheck::tcp(&address).check().await.unwrap_err();

        ServiceHealthCheck::command(["true"]).check().await.unwrap();
        assert_eq!(
            ServiceHealthCheck::command(["sh", "-c", "exit 3"])
                .check()
                .await
                .unwrap_err(),
            "sh: exit status: 3"
        );
        let slow = ServiceHealthCheck::command(["sleep", "60"]).limit(Duration::from_millis(20));
        assert_eq!(slow.check().await.unwrap_err(), "no answer within 20 ms");
        assert!(ServiceHealthCheck::http("https://localhost/").is_err());
    }

    #[tokio::test]
    async fn a_check_that_is_given_up_leaves_no_process() {
        let pipe = std::env::temp_dir().join(crate::ephemeral::hex());
        let made = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(made.unwrap().success());
        let (opened, begins) = tokio::sync::oneshot::channel();
        let path = pipe.clone();
        // The FIFO opens when it has a writer, and reaches EOF when no writer remains.
        let read = tokio::task::spawn_blocking(move || {
            let mut file = std::fs::File::open(path).unwrap();
            opened.send(()).unwrap();
            std::io::copy(&mut file, &mut std::io::sink()).unwrap()
        });
        let script = format!("sleep 60 > {}; true", pipe.display());
        let command = ["sh", "-c", &script].map(str::to_owned);
        tokio::select! {
            biased;
            result = run(&command) => panic!("{result:?}"),
            begun = begins => begun.unwrap(),
        }
        let ended = timeout(Duration::from_secs(30), read).await;
        std::fs::remove_file(&pipe).unwrap();
        assert_eq!(ended.expect("sleep was killed").unwrap(), 0);
    }

    #[tokio::test]
    async fn one_failure_alone_is_no_news() {
        // The check passes, fails, passes, fails twice and passes.
        let answers = ["true", "false", "true", "false", "false", "true"];
        let dir = std::env::temp_dir().join(crate::ephemeral::hex());
        std::fs::create_dir(&dir).unwrap();
        let script = format!(
            "cd {} && echo >> n && set -- {} && shift $(($(wc -l < n) - 1)) && exec ${{1:-true}}",
            dir.display(),
            answers.join(" ")
        );
        let health =
            ServiceHealthCheck::command(["sh", "-c", &script]).every(Duration::from_millis(1));
        let told = AtomicUsize::new(0);
        let (done, mut news) = tokio::sync::mpsc::unbounded_channel();
        let watch = health.watch(|state| {
            told.fetch_add(1, Ordering::Relaxed);
            let _ = done.send(state.is_ok());
        });
        tokio::select! {
            biased;
            () = watch => unreachable!(),
            states = async { [news.recv().await, news.recv().await, news.recv().await] } => {
                assert_eq!(states, [Some(true), Some(false), Some(true)]);
            }
        }
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
