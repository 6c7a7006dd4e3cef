//! The session and the other state that commands share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::signal::unix::Signal;
use tokio::task::AbortHandle;
use zooid_client::{Client, Error, Options, SessionState, Watch, WatchKind, WatchStream};
use zooid_ops::access::subtree_acls::AdministratorInstaller;
use zooid_options::Connection;
use zooid_subtree::ProgressTracker;

use super::failure::{ShellError, ShellResult, fail};
use super::output::{self, EventPrinter, Output};
use super::render;
use crate::shared::target::remote_installer;
use crate::terminal::output::print_error;
use crate::terminal::progress::ProgressBar;

/// The source of the commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InputMode {
    /// The command line.
    OneCommand,
    /// A pipe or a file.
    Script,
    Terminal,
}

/// A background task that prints the events of one watch.
pub(super) struct WatchTask {
    pub(super) path: String,
    pub(super) kind: WatchKind,
    pub(super) task: AbortHandle,
}

pub(super) struct Shell {
    pub(super) connection: Connection,
    pub(super) installer: AdministratorInstaller,
    options: Options,
    pub(super) client: Client,
    pub(super) mode: InputMode,
    /// Whether all commands print JSON.
    pub(super) json: bool,
    pub(super) out: Output,
    pub(super) events: EventPrinter,
    pub(super) watches: Vec<WatchTask>,
    pub(super) history: Vec<String>,
    /// The working node. Relative paths are errors, as in zkCli.sh, until `cd` sets it.
    pub(super) cwd: Option<String>,
    /// Whether a script's last `cd` failed.
    pub(super) cd_failed: bool,
    /// Set by `close`.
    pub(super) closed: bool,
    /// Set by `quit`.
    pub(super) quit: bool,
    /// Set while an editor owns the terminal, so that Ctrl-C does not cancel the command.
    pub(super) in_editor: Arc<AtomicBool>,
    /// In terminal mode, Ctrl-C cancels the running command instead of ending the process.
    pub(super) interrupts: Option<Signal>,
}

impl Shell {
    pub(super) async fn new(
        connection: Connection,
        installer: AdministratorInstaller,
        options: Options,
        mode: InputMode,
        json: bool,
    ) -> ShellResult<Shell> {
        Ok(Shell {
            client: connect(&connection, &options).await?,
            connection,
            installer,
            options,
            mode,
            json,
            out: Output::new(),
            events: EventPrinter::new(json),
            watches: Vec::new(),
            history: Vec::new(),
            cwd: None,
            cd_failed: false,
            closed: false,
            quit: false,
            in_editor: Arc::default(),
            interrupts: None,
        })
    }

    pub(super) fn chroot(&self) -> Option<&str> {
        self.connection.chroot()
    }

    /// Opens a new session. The old one is closed only after that has succeeded.
    pub(super) async fn reconnect(&mut self, connection: Connection) -> ShellResult {
        let client = connect(&connection, &self.options).await?;
        std::mem::replace(&mut self.client, client).close().await;
        if connection.servers != self.connection.servers {
            self.installer = remote_installer(&connection);
        }
        (self.connection, self.closed) = (connection, false);
        self.print_session_events();
        Ok(())
    }

    /// Replaces a session that has ended, unless the user closed it.
    pub(super) async fn ensure_session(&mut self) -> ShellResult {
        if self.closed {
            return fail("Not connected (`connect` starts a session)");
        }
        if self.client.state() == SessionState::Expired {
            print_error("The session has expired. Starting a new one.");
            self.client = self.client.renew_session().await?;
            self.print_session_events();
        } else if self.client.state().is_final() {
            print_error("The session has ended. Reconnecting; repeat any addauth commands.");
            self.reconnect(self.connection.clone()).await?;
        }
        Ok(())
    }

    /// Returns a tracker for an operation on each node of a subtree.
    pub(super) async fn tracker(&self, root: &str) -> ProgressTracker {
        output::tracker(ProgressBar::for_subtree(&self.client, root).await)
    }

    /// Prints the event of a one-time watch when it arrives.
    pub(super) fn print_watch(&mut self, path: &str, kind: WatchKind, watch: Watch) {
        let printer = self.events.clone();
        self.spawn_watch(path, kind, async move {
            // The end of the session is printed as a session event.
            if let Ok(event) = watch.event().await {
                printer.event(&event);
            }
        });
    }

    /// Prints the events of a persistent watch as they arrive.
    pub(super) fn print_watch_stream(
        &mut self,
        path: &str,
        kind: WatchKind,
        mut events: WatchStream,
    ) {
        let printer = self.events.clone();
        self.spawn_watch(path, kind, async move {
            while let Some(event) = events.next().await {
                match event {
                    Ok(event) => printer.event(&event),
                    Err(error @ Error::WatchOverflow { .. }) => printer.notice(&error.to_string()),
                    Err(_) => {}
                }
            }
        });
    }

    fn spawn_watch(
        &mut self,
        path: &str,
        kind: WatchKind,
        print: impl Future<Output = ()> + Send + 'static,
    ) {
        self.watches.retain(|watch| !watch.task.is_finished());
        let (path, task) = (path.to_owned(), tokio::spawn(print).abort_handle());
        self.watches.push(WatchTask { path, kind, task });
    }

    /// Prints changes of the session state, in terminal mode only.
    pub(super) fn print_session_events(&self) {
        if self.mode != InputMode::Terminal {
            return;
        }
        let (printer, mut states) = (self.events.clone(), self.client.session_events());
        tokio::spawn(async move {
            while let Some(state) = states.next().await {
                if state != SessionState::Closed {
                    printer.notice(&render::session_event(state));
                }
            }
        });
    }
}

async fn connect(connection: &Connection, options: &Options) -> ShellResult<Client> {
    let result = connection.connect(options.clone()).await;
    result.map_err(
        |error| match error.chain().next().and_then(|e| e.downcast_ref()) {
            Some(error) => ShellError::Message(render::error(error)),
            None => ShellError::Message(format!("{error:#}")),
        },
    )
}
