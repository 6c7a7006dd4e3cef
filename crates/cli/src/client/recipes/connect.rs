//! The options and the session handling that the coordination commands share.

use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use tokio::time::{Instant, timeout};
use zooid_client::internal::wait_if_denied;
use zooid_client::{Client, ErrorCode, Options};
use zooid_config::{LogFormat, MessagesConfig};
use zooid_model::units;
use zooid_options::Connection;
use zooid_recipes::{NamingConvention, RecipeOptions};

use super::child::Termination;
use super::signals::Signals;
use crate::shared::executor::block_on;
use crate::shared::logging;
use crate::shared::retry::outlast;
use crate::shared::target::{Reach, TargetArgs};
use crate::terminal::advice;
use crate::terminal::output::print_error;

/// The time limit for closing the session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

// Flatten this last, because it starts the "Connection" heading.
#[derive(Args)]
pub(super) struct RecipeConnectionArgs {
    /// Use the node names of this client library. Semaphores and queues do not support both [default: both for lock and
    /// elect, otherwise curator].
    #[arg(long, value_name = "LIBRARY",
          value_parser = PossibleValuesParser::new(["curator", "kazoo", "both"]).try_map(|name| name.parse::<NamingConvention>()))]
    names: Option<NamingConvention>,
    #[command(flatten)]
    connection: TargetArgs,
    /// Older name of --session-timeout. It does not limit the time to wait [default: 30s].
    #[arg(long, value_name = "DURATION", value_parser = AmbiguousTimeout::parse, conflicts_with = "session_timeout")]
    timeout: Option<AmbiguousTimeout>,
}

/// The value of `--timeout`, which users mistake for `--wait`.
#[derive(Clone, Copy)]
struct AmbiguousTimeout {
    value: Duration,
    is_probable_mistake: bool,
}

impl AmbiguousTimeout {
    fn parse(text: &str) -> Result<AmbiguousTimeout, String> {
        let value = units::millis(text).map_err(|error| error.to_string())?;
        if value < Duration::from_millis(1) {
            return Err("expected at least 1ms".to_owned());
        }
        // Scripts that mean the session timeout give a bare number of milliseconds, and must stay quiet under cron.
        let is_probable_mistake = value < Duration::from_secs(1) || text.parse::<u64>().is_err();
        Ok(AmbiguousTimeout {
            value,
            is_probable_mistake,
        })
    }
}

impl RecipeConnectionArgs {
    fn resolve(&self) -> anyhow::Result<Connection> {
        let mut connection = self.connection.resolve(Reach::AllMembers)?;
        if let Some(AmbiguousTimeout {
            value,
            is_probable_mistake,
        }) = self.timeout
        {
            connection.session_timeout = Some(value);
            if is_probable_mistake {
                print_error(&format!(
                    "zooid: warning: --timeout sets the session timeout, here to {value:?}, and never ends a wait: use \
                     `--wait {value:?}` to give up after that time, or --session-timeout to silence this warning"
                ));
            }
        }
        Ok(connection)
    }

    /// Returns the recipe settings. `data` identifies this participant and defaults to the host name.
    pub(super) fn setup(&self, data: Option<&str>) -> RecipeOptions {
        let data = data.map_or_else(host_name, str::to_owned);
        let mut setup = RecipeOptions::default().data(data);
        setup.names = self.names;
        setup
    }
}

/// Whether a command finishes or keeps running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommandLifetime {
    /// Fails if no server is reachable at the start.
    OneShot,
    /// Retries the first connection until then.
    Until(Instant),
    /// Retries the first connection indefinitely, and survives SIGHUP if it has no terminal.
    Daemon,
}

impl CommandLifetime {
    fn until(self) -> Option<Instant> {
        match self {
            CommandLifetime::OneShot => Some(Instant::now()),
            CommandLifetime::Until(until) => Some(until),
            CommandLifetime::Daemon => None,
        }
    }
}

async fn connect(
    connection: &Connection,
    lifetime: CommandLifetime,
    signals: &mut Signals,
) -> anyhow::Result<Client> {
    let until = lifetime.until();
    let connect = outlast(until, async || connection.connect(Options::default()).await);
    signals.interruptible(connect).await?
}

/// Runs `work` with a session and then closes the session, so that its ephemeral nodes are deleted at once.
pub(super) fn run(
    server: &RecipeConnectionArgs,
    lifetime: CommandLifetime,
    work: impl AsyncFnOnce(&Client, &mut Signals) -> anyhow::Result<Termination>,
) -> anyhow::Result<Termination> {
    run_with_connection(server, lifetime, async |_, client, signals| {
        work(client, signals).await
    })
}

/// Like [`run`], but also passes the addresses and credentials.
pub(super) fn run_with_connection(
    server: &RecipeConnectionArgs,
    lifetime: CommandLifetime,
    work: impl AsyncFnOnce(&Connection, &Client, &mut Signals) -> anyhow::Result<Termination>,
) -> anyhow::Result<Termination> {
    let mut connection = server.resolve()?;
    let may_wait = lifetime.until().is_none_or(|it| it > Instant::now());
    wait_if_denied(&mut connection.security, may_wait);
    log_background_tasks();
    block_on(async {
        let signals = &mut Signals::new(lifetime == CommandLifetime::Daemon)?;
        let client = connect(&connection, lifetime, signals).await?;
        let mut result = work(&connection, &client, signals).await;
        let close = async {
            // If the first session expired, the nodes belong to its successor.
            match client.renew_session().await {
                Ok(client) => client.close().await,
                // Unlike the error of a request, this one names the rejected login.
                Err(rejection) => {
                    let cause = result.as_ref().err().and_then(advice::client_error);
                    if cause.and_then(|it| it.code()) == Some(ErrorCode::AuthFailed) {
                        result = Err(rejection.into());
                    } else if matches!(result, Ok(Termination::Lost { .. })) {
                        print_error(&format!("zooid: {rejection}"));
                    }
                }
            }
        };
        let _ = timeout(CLOSE_TIMEOUT, close).await;
        result
    })?
}

/// Lets the tasks behind a registration or a cache say why they wait.
fn log_background_tasks() {
    let messages = MessagesConfig {
        level: None,
        format: LogFormat::Text,
    };
    logging::start(None, &messages, None);
}

pub(super) fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

#[derive(Args, Clone, Copy)]
pub(super) struct WaitTimeoutArgs {
    /// Maximum time to wait, such as 500ms, 30s or 5m. A bare number is in seconds [default: no limit].
    #[arg(short, long, value_name = "DURATION", value_parser = units::seconds)]
    wait: Option<Duration>,
    /// Try once instead of waiting.
    #[arg(short, long, conflicts_with = "wait")]
    pub(super) no_wait: bool,
    /// Exit code if the wait times out.
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = super::EXIT_TIMED_OUT)]
    conflict_exit_code: u8,
}

impl WaitTimeoutArgs {
    /// Returns the time limit, if there is one.
    pub(super) fn limit(&self) -> Option<Duration> {
        if self.no_wait {
            return Some(Duration::ZERO);
        }
        self.wait
    }

    /// Returns whether only one attempt is allowed.
    pub(super) fn is_zero(&self) -> bool {
        self.limit() == Some(Duration::ZERO)
    }

    /// Returns the result of `work`, or `None` on timeout. With a zero limit, `work` must itself make only one attempt.
    pub(super) async fn within<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match self.limit() {
            Some(limit) if !limit.is_zero() => timeout(limit, work).await.ok(),
            _ => Some(work.await),
        }
    }

    pub(super) fn until(&self) -> Option<Instant> {
        self.limit().map(|limit| Instant::now() + limit)
    }

    /// Returns the result of a wait that timed out.
    pub(super) fn timed_out(&self) -> Termination {
        Termination::Exited(self.conflict_exit_code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zero_limit_allows_one_attempt() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        for (wait, no_wait) in [(Some(Duration::ZERO), false), (None, true)] {
            let wait_limit = WaitTimeoutArgs {
                wait,
                no_wait,
                conflict_exit_code: 1,
            };
            assert!(wait_limit.is_zero());
            // Like a request to a server, it is not ready at the first poll.
            let attempt = async {
                tokio::task::yield_now().await;
                "open"
            };
            assert_eq!(runtime.block_on(wait_limit.within(attempt)), Some("open"));
        }
    }
}
