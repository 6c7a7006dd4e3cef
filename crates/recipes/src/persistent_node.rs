//! Maintains a node across deletions and session expiry.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use zooid_client::{Client, CreateMode, Error as ClientError, ErrorCode, NoReplyReason, Op};

use crate::ephemeral::{await_lost_write, create_parents, parent, with_retries};
use crate::error::Error;
use crate::options::RecipeOptions;

/// Delay after an error that an immediate retry would not fix.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A node that is recreated whenever another client deletes it or its session expires.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// use zooid_recipes::{PersistentNode, RecipeOptions};
/// let setup = RecipeOptions::default().data("10.0.0.5");
/// let node = PersistentNode::with(&client, "/hosts/a", setup).start();
/// node.present().await?;
/// // …
/// node.remove().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct PersistentNode {
    client: Client,
    path: String,
    setup: RecipeOptions,
    outlives_process: bool,
    replaces_existing: bool,
}

impl PersistentNode {
    /// Configures an ephemeral node at `path` with an open ACL.
    pub fn new(client: &Client, path: &str) -> PersistentNode {
        PersistentNode::with(client, path, RecipeOptions::default())
    }

    /// Configures an ephemeral node at `path` with the ACL and data of `setup`.
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> PersistentNode {
        PersistentNode {
            client: client.clone(),
            path: path.to_owned(),
            setup,
            outlives_process: false,
            replaces_existing: false,
        }
    }

    /// Makes the node persistent, so that it outlives the process until [`PersistentNodeHandle::remove`] is called.
    #[must_use]
    pub fn outlives_process(mut self) -> PersistentNode {
        self.outlives_process = true;
        self
    }

    /// Atomically replaces a node that another session owns at startup, instead of waiting for its
    /// deletion. Use this for a process that restarts under the same name.
    #[must_use]
    pub fn replaces_existing(mut self) -> PersistentNode {
        self.replaces_existing = true;
        self
    }

    /// Starts maintaining the node.
    pub fn start(&self) -> PersistentNodeHandle {
        self.start_unless_suspended(false)
    }

    // A released example uses this name.
    #[doc(hidden)]
    pub fn keep(&self) -> PersistentNodeHandle {
        self.start()
    }

    /// Like `start`, but does not create the node while it is withheld.
    pub(crate) fn start_unless_suspended(&self, is_suspended: bool) -> PersistentNodeHandle {
        let (data, wanted) = watch::channel(DesiredState {
            data: self.setup.data.clone(),
            remove: !self.outlives_process,
            is_suspended,
        });
        let (status, presence) = watch::channel(PersistentNodeStatus::Missing);
        let keeper = PersistentNodeTask {
            client: self.client.clone(),
            path: self.path.clone(),
            setup: self.setup.clone(),
            outlives_process: self.outlives_process,
            replaces_existing: self.replaces_existing,
            expired_sessions: Vec::new(),
            written: None,
            was_present: false,
            last_refusal: None,
            desired: wanted.clone(),
            status,
        };
        PersistentNodeHandle {
            path: self.path.clone(),
            data,
            presence,
            task: tokio::spawn(keeper.run(wanted)),
        }
    }
}

/// The state of a maintained node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum PersistentNodeStatus {
    /// The node does not exist and will be created.
    Missing,
    /// The node exists. While disconnected, this is the last known state.
    Present,
    /// Another session owns the node, possibly this process before a restart. The node is created
    /// once that one is deleted.
    Taken {
        /// The owner's session ID.
        session: i64,
    },
    /// The node is absent because its [`ServiceHealthCheck`](crate::ServiceHealthCheck) check is not passing.
    Withheld,
    /// The servers rejected the node. The task keeps retrying.
    Refused(Error),
    /// The client was closed.
    Over,
}

/// A handle to a maintained node. Dropping it deletes the node in the background, unless the node
/// [stays](PersistentNode::stays).
#[derive(Debug)]
pub struct PersistentNodeHandle {
    path: String,
    data: watch::Sender<DesiredState>,
    presence: watch::Receiver<PersistentNodeStatus>,
    task: JoinHandle<()>,
}

#[derive(Debug, Clone)]
pub(crate) struct DesiredState {
    data: Vec<u8>,
    /// Whether to delete the node when the task ends.
    remove: bool,
    /// Whether the node must be absent for now.
    pub(crate) is_suspended: bool,
}

/// A task that is aborted on drop.
#[derive(Debug)]
pub(crate) struct AbortOnDrop(pub(crate) JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl PersistentNodeHandle {
    /// Returns the path of the node.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the current state of the node.
    pub fn presence(&self) -> PersistentNodeStatus {
        self.presence.borrow().clone()
    }

    /// Waits for the state to change and returns it. Rapid changes may be coalesced.
    pub async fn changed(&mut self) -> PersistentNodeStatus {
        // An error means that the task has exited, which the last state reflects.
        let _ = self.presence.changed().await;
        self.presence.borrow_and_update().clone()
    }

    /// Waits until the node exists.
    ///
    /// # Errors
    ///
    /// Fails if the servers reject the node or the client was closed.
    pub async fn present(&self) -> Result<(), Error> {
        let mut presence = self.presence.clone();
        loop {
            match presence.borrow_and_update().clone() {
                PersistentNodeStatus::Present => return Ok(()),
                PersistentNodeStatus::Refused(error) => return Err(error),
                PersistentNodeStatus::Over => return Err(closed(&self.path)),
                PersistentNodeStatus::Missing
                | PersistentNodeStatus::Taken { .. }
                | PersistentNodeStatus::Withheld => {}
            }
            if presence.changed().await.is_err() {
                return Err(closed(&self.path));
            }
        }
    }

    /// Replaces the node's data as soon as the client is connected. Data written by other clients
    /// is not otherwise overwritten.
    pub fn set(&self, data: impl Into<Vec<u8>>) {
        self.data.send_modify(|wanted| wanted.data = data.into());
    }

    /// Returns a sender of the desired state. The node is maintained while any sender exists.
    pub(crate) fn desired_state(&self) -> watch::Sender<DesiredState> {
        self.data.clone()
    }

    /// Deletes the node and waits until it is gone or its session has ended. If the future is
    /// dropped, the deletion continues in the background.
    pub async fn remove(self) -> Result<(), Error> {
        self.data.send_modify(|wanted| wanted.remove = true);
        drop(self.data);
        let _ = self.task.await;
        match self.presence.borrow().clone() {
            PersistentNodeStatus::Refused(error) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Returns the error for a closed client.
pub(crate) fn closed(path: &str) -> Error {
    Error::Client(ClientError::Lost {
        op: "Watch",
        path: path.to_owned(),
        loss: NoReplyReason::Closed,
    })
}

/// Returns a live session, renewing an expired one. Returns `None` if the client was closed or
/// failed to authenticate.
pub(crate) async fn renewed(client: &Client) -> Option<Client> {
    loop {
        match client.renew_session().await {
            Ok(client) => return Some(client),
            Err(ClientError::Lost { loss, .. }) if loss != NoReplyReason::Connection => {
                return None;
            }
            Err(error) => {
                tracing::warn!("cannot replace the expired session, retrying: {error}");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// The task that maintains the node.
struct PersistentNodeTask {
    client: Client,
    path: String,
    setup: RecipeOptions,
    outlives_process: bool,
    /// Whether a node of another session is replaced.
    replaces_existing: bool,
    /// This process's expired sessions, whose nodes may still exist.
    expired_sessions: Vec<i64>,
    /// The data that this process last wrote to the current node.
    written: Option<Vec<u8>>,
    was_present: bool,
    last_refusal: Option<Error>,
    desired: watch::Receiver<DesiredState>,
    status: watch::Sender<PersistentNodeStatus>,
}

impl PersistentNodeTask {
    async fn run(mut self, mut handle: watch::Receiver<DesiredState>) {
        loop {
            let dropped = async { while handle.changed().await.is_ok() {} };
            tokio::select! {
                biased;
                () = dropped => break,
                keep_running = self.run_step() => if !keep_running {
                    return;
                },
            }
        }
        if self.desired.borrow().remove {
            match self.remove().await {
                Err(error) if !error.is_session_ended() => {
                    tracing::warn!("{} stays: {error}", self.path);
                    self.publish(PersistentNodeStatus::Refused(error));
                }
                _ => self.publish(PersistentNodeStatus::Missing),
            }
        }
    }

    /// Runs one step and handles its error. Returns `false` if the task must stop.
    async fn run_step(&mut self) -> bool {
        match self.step().await {
            Ok(()) => {}
            Err(error) if error.is_session_ended() => {
                let session = self.client.credentials().id;
                self.publish(PersistentNodeStatus::Missing);
                let Some(client) = renewed(&self.client).await else {
                    self.publish(PersistentNodeStatus::Over);
                    return false;
                };
                if client.credentials().id != session {
                    self.expired_sessions.push(session);
                }
                self.client = client;
            }
            Err(error) => {
                // The caller learns of a refusal before the first creation.
                let is_new = self.last_refusal.replace(error.clone()).as_ref() != Some(&error);
                if is_new && self.was_present {
                    tracing::warn!(path = self.path, %error, "cannot maintain the node, retrying");
                }
                self.publish(PersistentNodeStatus::Refused(error));
                sleep(RETRY_DELAY).await;
            }
        }
        true
    }

    fn publish(&self, presence: PersistentNodeStatus) {
        self.status.send_if_modified(|told| {
            let is_new = *told != presence;
            *told = presence;
            is_new
        });
    }

    /// Reads the node and takes one action towards the desired state. This is cancel safe, because
    /// the next step reads the node again.
    async fn step(&mut self) -> Result<(), Error> {
        let DesiredState {
            data: wanted,
            is_suspended,
            ..
        } = self.desired.borrow_and_update().clone();
        if is_suspended {
            self.remove().await?;
            self.publish(PersistentNodeStatus::Withheld);
            let _ = self.desired.changed().await;
            return Ok(());
        }
        let (stat, watch) = with_retries(|| self.client.exists_watch(&self.path)).await?;
        let Some(stat) = stat else {
            self.publish(PersistentNodeStatus::Missing);
            return self.create(wanted).await;
        };
        let owner = stat.ephemeral_owner;
        if owner != self.expected_owner() {
            let session = format!("{owner:#x}");
            if self.replaces_existing || self.expired_sessions.contains(&owner) {
                tracing::info!(
                    path = self.path,
                    session,
                    "replacing the node of another session"
                );
                return self.replace(stat.version, wanted).await;
            }
            if self.written.take().is_some() {
                tracing::warn!(
                    path = self.path,
                    session,
                    "another session replaced the node; waiting for its deletion"
                );
            }
            self.publish(PersistentNodeStatus::Taken { session: owner });
        } else if self.written.as_ref() == Some(&wanted) {
            (self.replaces_existing, self.was_present, self.last_refusal) = (false, true, None);
            self.publish(PersistentNodeStatus::Present);
        } else {
            let (data, _) = with_retries(|| self.client.get(&self.path)).await?;
            if data.as_ref() != Some(&wanted) {
                with_retries(|| self.client.set(&self.path, wanted.as_slice(), None)).await?;
            }
            self.written = Some(wanted);
            return Ok(());
        }
        tokio::select! {
            biased;
            event = watch.event() => drop(event?),
            _ = self.desired.changed() => {}
        }
        Ok(())
    }

    /// Returns the ephemeral owner that the node must have.
    fn expected_owner(&self) -> i64 {
        match self.outlives_process {
            true => 0,
            false => self.client.credentials().id,
        }
    }

    fn mode(&self) -> CreateMode {
        match self.outlives_process {
            true => CreateMode::Persistent,
            false => CreateMode::Ephemeral,
        }
    }

    /// Atomically replaces another session's node with one of this session.
    async fn replace(&mut self, version: i32, data: Vec<u8>) -> Result<(), Error> {
        self.written = Some(data.clone());
        let both = [
            Op::delete(&self.path, Some(version)),
            Op::create(&self.path, data.as_slice(), &self.setup.acl, self.mode()),
        ];
        match self.client.multi(&both).await {
            Err(error)
                if is_concurrent_change(&error)
                    || error.code() == Some(ErrorCode::ConnectionLoss) =>
            {
                Ok(())
            }
            Err(error) => Err(error.into()),
            Ok(_) => Ok(()),
        }
    }

    async fn create(&mut self, data: Vec<u8>) -> Result<(), Error> {
        let mode = self.mode();
        // If the reply is lost, the next step finds that this session owns the node.
        self.written = Some(data.clone());
        let acl = &self.setup.acl;
        match self.client.create(&self.path, data, acl, mode).await {
            Err(error) if error.is_no_node() => match parent(&self.path) {
                Some(above) => {
                    create_parents(&self.client, above, self.setup.convention().parents(), acl)
                        .await
                }
                None => Err(error.into()),
            },
            Err(error) if error.code() == Some(ErrorCode::ConnectionLoss) => Ok(()),
            Err(error) if error.code() == Some(ErrorCode::NodeExists) => {
                self.written = None;
                Ok(())
            }
            Err(error) => Err(error.into()),
            Ok(_) => Ok(()),
        }
    }

    async fn delete(&self, version: i32) -> Result<(), Error> {
        match with_retries(|| self.client.delete(&self.path, Some(version))).await {
            Err(error) if !is_concurrent_change(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Deletes the node if this process owns it.
    async fn remove(&self) -> Result<(), Error> {
        // A create whose reply was lost may still be in flight.
        with_retries(|| await_lost_write(&self.client, &self.path)).await?;
        loop {
            let stat = with_retries(|| self.client.exists(&self.path)).await?;
            match stat {
                Some(stat) if stat.ephemeral_owner == self.expected_owner() => {
                    self.delete(stat.version).await?;
                }
                _ => return Ok(()),
            }
        }
    }
}

/// Returns `true` if another client changed or deleted the node first.
fn is_concurrent_change(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::NoNode | ErrorCode::BadVersion)
    )
}
