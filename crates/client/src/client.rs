//! The public client handle, which turns calls into requests and replies into values.

pub(crate) mod batch;
mod extensions;
mod listing;
mod renewal;

use crate::chroot::Chroot;
use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc, oneshot, watch};
use zooid_proto::client::*;
use zooid_proto::leadership::{TransferAnswer, TransferRequest};
use zooid_proto::ops::Request;
use zooid_proto::path::{self, CONFIG, PathError};
use zooid_proto::records::{Acl, Stat};
use zooid_proto::{ErrorCode, Jute, JuteError, OpCode, Str};

use crate::address::{ConnectString, ServerList};
use crate::driver::{
    Command, Driver, DriverChannels, SessionStatus, SubmittedRequest, WatchSender,
};
use crate::error::{Error, NoReplyReason};
use crate::multi::{DecodedOpResult, Op, OpResult, ReadOp, ReadResult, parts};
use crate::options::{Options, Security};
use crate::session::{Reply, SessionConfig};
use crate::srv::{self, SrvRefresher};
use crate::transport::Dialer;
use crate::types::{
    AddWatchMode, CreateMode, Data, Identity, Reconfig, SessionCredentials, SessionState, WatchKind,
};
use crate::watch::{STREAM_CAPACITY, SessionEvents, Watch, WatchRegistration, WatchStream};
use crate::watches::WatcherId;
use extensions::ExtensionCache;
pub use listing::{Child, ChildPages};
use renewal::SessionOrigin;

/// Capacity of the command channel to the driver. Callers wait when it is full.
const COMMAND_QUEUE_CAPACITY: usize = 1024;
/// Number of state changes buffered for a slow [`SessionEvents`].
const STATE_EVENT_CAPACITY: usize = 256;

/// A handle to a session with a server or an ensemble.
///
/// Clones share the session. Requests are pipelined, and are sent in the order in which their
/// futures are first polled. If the connection is lost, requests in flight fail with
/// [`NoReplyReason::Connection`] and later requests wait for the next connection. Dropping the last clone
/// closes the session in the background.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<ClientInner>,
    /// Whether the caller handles `NoAuth`, so that it is no reason to wait for an administrator's rights.
    pub(crate) expects_denial: bool,
}

#[derive(Debug)]
struct ClientInner {
    commands: mpsc::Sender<Command>,
    forget: mpsc::UnboundedSender<WatcherId>,
    status: watch::Receiver<SessionStatus>,
    events: broadcast::WeakSender<SessionState>,
    chroot: Chroot,
    next_watcher: AtomicU64,
    origin: SessionOrigin,
    extensions: ExtensionCache,
}

/// A reply, with the operation and path to report in errors.
struct CallReply {
    op: &'static str,
    path: String,
    reply: Reply,
}

impl CallReply {
    fn new(
        op: &'static str,
        path: &str,
        result: Result<Reply, NoReplyReason>,
    ) -> Result<CallReply, Error> {
        let path = path.to_owned();
        match result {
            Ok(reply) => Ok(CallReply { op, path, reply }),
            Err(loss) => Err(Error::Lost { op, path, loss }),
        }
    }

    /// Converts a non-zero reply code into an error.
    fn checked(self) -> Result<CallReply, Error> {
        match self.reply.err {
            0 => Ok(self),
            code => Err(Error::Refused {
                op: self.op,
                path: self.path,
                code,
            }),
        }
    }

    fn body<'a, R: Jute<'a>>(&'a self) -> Result<R, Error> {
        R::from_bytes(&self.reply.body).map_err(|source| self.malformed(source))
    }

    fn malformed(&self, source: JuteError) -> Error {
        Error::Reply {
            op: self.op,
            path: self.path.clone(),
            source,
        }
    }
}

// A panic in a caller leaves no state half changed, so a client may cross `catch_unwind`.
impl std::panic::UnwindSafe for Client {}
impl std::panic::RefUnwindSafe for Client {}

impl Client {
    /// Opens a session with one of the servers in `host:port,host:port/chroot`.
    ///
    /// The client tries the servers in random order and reconnects until the session ends. The port
    /// defaults to 2181. With a chroot, all paths in arguments and results are relative to that
    /// node. The node need not exist to connect, but must exist before its children are created.
    ///
    /// With `dns-srv://name/chroot`, the servers are the targets of that name's SRV records. The
    /// client repeats the lookup every minute, and after a failed connection attempt.
    ///
    /// # Errors
    ///
    /// - [`Error::Address`] if the connect string is invalid.
    /// - [`Error::Connect`] if no server accepts the session within [`Options::patience`].
    /// - [`Error::Lost`] if the session in [`Options::attach`] has ended.
    pub async fn connect(addresses: &str, options: Options) -> Result<Client, Error> {
        Client::connect_secure(addresses, options, &Security::default()).await
    }

    /// Like [`Client::connect`], but with TLS, a SASL login, or both.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Client::connect`]. If every server presents an untrusted
    /// certificate, [`Error::Connect`] is returned without further retries. A failed login returns
    /// [`Error::Lost`] with [`NoReplyReason::AuthFailed`](crate::Loss::AuthFailed).
    pub async fn connect_secure(
        addresses: &str,
        options: Options,
        security: &Security,
    ) -> Result<Client, Error> {
        Client::connect_by(addresses, options, security, None).await
    }

    /// Like [`Client::connect_secure`], but over a custom transport. The servers are tried in the
    /// given order.
    pub async fn connect_through(
        dial: &Dialer,
        addresses: &str,
        options: Options,
        security: &Security,
    ) -> Result<Client, Error> {
        Client::connect_by(addresses, options, security, Some(dial.clone())).await
    }

    pub(crate) async fn connect_by(
        addresses: &str,
        options: Options,
        security: &Security,
        dial: Option<Dialer>,
    ) -> Result<Client, Error> {
        let ConnectString { servers, chroot } = ConnectString::parse(addresses)?;
        let mut patience = options.patience;
        let (hosts, refresher) = match servers {
            ServerList::Static(hosts) => (hosts, None),
            ServerList::Srv(name) => {
                let start = tokio::time::Instant::now();
                let hosts = srv::lookup(&name, start.checked_add(patience)).await?;
                patience = patience.saturating_sub(start.elapsed());
                (hosts.clone(), Some(SrvRefresher::start(name, hosts)))
            }
        };
        let origin = SessionOrigin::new(addresses, options.clone(), security, dial.clone());
        let timeout_ms = i32::try_from(options.session_timeout.as_millis()).unwrap_or(i32::MAX);
        let share_ms = u64::from(timeout_ms.unsigned_abs()) / hosts.len() as u64;
        let config = SessionConfig {
            timeout_ms,
            // As in Java: all servers can be tried before the session times out.
            handshake_ms: share_ms.max(100),
            read_only: options.read_only,
            max_frame: options.max_reply,
            attach: options.attach,
        };

        let (commands, commands_end) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
        let (forget, forget_end) = mpsc::unbounded_channel();
        let (events, _) = broadcast::channel(STATE_EVENT_CAPACITY);
        let (first, connected) = oneshot::channel();
        let none = SessionCredentials {
            id: 0,
            password: [0; 16],
        };
        let (status_end, status) = watch::channel(SessionStatus {
            state: SessionState::Disconnected,
            credentials: options.attach.unwrap_or(none),
            timeout_ms: u64::from(timeout_ms.unsigned_abs()),
            server: None,
            last_error: None,
            expired_locally: false,
            connection: 0,
            is_administrator: false,
        });
        let shared = ClientInner {
            commands,
            forget,
            status,
            events: events.downgrade(),
            chroot: Chroot(chroot.into()),
            next_watcher: AtomicU64::new(1),
            origin,
            extensions: ExtensionCache::default(),
        };
        let wires = DriverChannels {
            commands: commands_end,
            forget: forget_end,
            status: status_end,
            events,
            first,
        };
        let mut driver = Driver::new(config, hosts, patience, security, dial, wires);
        driver.srv_refresher = refresher;
        tokio::spawn(driver.run());
        connected
            .await
            .expect("the task answers before it ends, unless its runtime is gone")?;
        Ok(Client {
            shared: Arc::new(shared),
            expects_denial: false,
        })
    }

    /// Creates a node and returns its path, which includes the sequence number if `mode` is
    /// sequential.
    pub async fn create<'a>(
        &self,
        path: &str,
        data: impl Into<Data<'a>>,
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Result<String, Error> {
        let simple = !matches!(mode, CreateMode::Container) && mode.ttl_ms().is_none();
        if !simple {
            return Ok(self.create2(path, data, acl, mode).await?.0);
        }
        let body = self.create_body(OpCode::Create, path, data.into(), acl, mode)?;
        let call = self.call(Request::Create(body), path).await?.checked()?;
        let created = text(call.body::<CreateResponse>()?.path);
        Ok(self.shared.chroot.strip(created))
    }

    /// Creates a node and returns its path and stat.
    pub async fn create2<'a>(
        &self,
        path: &str,
        data: impl Into<Data<'a>>,
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Result<(String, Stat), Error> {
        let request = match (mode, mode.ttl_ms()) {
            (_, Some(ttl_ms)) => {
                let body = self.create_body(OpCode::CreateTtl, path, data.into(), acl, mode)?;
                Request::CreateTtl(CreateTtlRequest {
                    path: body.path,
                    data: body.data,
                    acl: body.acl,
                    flags: body.flags,
                    ttl_ms,
                })
            }
            (CreateMode::Container, _) => {
                let op = OpCode::CreateContainer;
                Request::CreateContainer(self.create_body(op, path, data.into(), acl, mode)?)
            }
            _ => {
                let op = OpCode::Create2;
                Request::Create2(self.create_body(op, path, data.into(), acl, mode)?)
            }
        };
        let call = self.call(request, path).await?.checked()?;
        let body = call.body::<Create2Response>()?;
        Ok((self.shared.chroot.strip(text(body.path)), body.stat))
    }

    /// Deletes a node that has no children. `version` is the expected version, or `None` for any.
    pub async fn delete(&self, path: &str, version: Option<i32>) -> Result<(), Error> {
        let request = Request::Delete(DeleteRequest {
            path: self.full(OpCode::Delete, path)?,
            version: version.unwrap_or(-1),
        });
        self.call(request, path).await?.checked()?;
        Ok(())
    }

    /// Returns the stat of a node, or `None` if the node does not exist.
    pub async fn exists(&self, path: &str) -> Result<Option<Stat>, Error> {
        let request = self.exists_request(path, false)?;
        let call = self.call(request, path).await?;
        exists_result(call)
    }

    /// Like [`Client::exists`], and sets a watch for the node's creation, change or deletion.
    pub async fn exists_watch(&self, path: &str) -> Result<(Option<Stat>, Watch), Error> {
        let request = self.exists_request(path, true)?;
        let (call, watch) = self.call_with_watch(request, path).await?;
        Ok((exists_result(call)?, watch))
    }

    /// Returns the data and stat of a node. Null data is returned as `None`.
    pub async fn get(&self, path: &str) -> Result<(Option<Vec<u8>>, Stat), Error> {
        let request = self.get_request(path, false)?;
        get_result(self.call(request, path).await?)
    }

    /// Like [`Client::get`], and sets a watch for the node's change or deletion.
    pub async fn get_watch(&self, path: &str) -> Result<(Option<Vec<u8>>, Stat, Watch), Error> {
        let request = self.get_request(path, true)?;
        let (call, watch) = self.call_with_watch(request, path).await?;
        let (data, stat) = get_result(call)?;
        Ok((data, stat, watch))
    }

    /// Replaces the data of a node. `version` is the expected version, or `None` for any.
    pub async fn set<'a>(
        &self,
        path: &str,
        data: impl Into<Data<'a>>,
        version: Option<i32>,
    ) -> Result<Stat, Error> {
        let request = Request::SetData(SetDataRequest {
            path: self.full(OpCode::SetData, path)?,
            data: owned(data.into()),
            version: version.unwrap_or(-1),
        });
        let call = self.call(request, path).await?.checked()?;
        Ok(call.body::<StatResponse>()?.stat)
    }

    /// Returns the active membership and the stat of the node that stores it.
    ///
    /// The data consists of the `server.N=…` lines and the membership version, and is empty on a
    /// standalone server. The chroot does not apply.
    pub async fn get_config(&self) -> Result<(Option<Vec<u8>>, Stat), Error> {
        get_result(self.call(config_request(false), CONFIG).await?)
    }

    /// Like [`Client::get_config`], and sets a watch for a membership change.
    pub async fn get_config_watch(&self) -> Result<(Option<Vec<u8>>, Stat, Watch), Error> {
        let (call, watch) = self.call_with_watch(config_request(true), CONFIG).await?;
        let (data, stat) = get_result(call)?;
        Ok((data, stat, watch))
    }

    /// Changes the membership of the ensemble and returns the new membership.
    ///
    /// # Errors
    ///
    /// Fails with [`ErrorCode::BadVersion`] if the membership version does not match. Other codes
    /// are [`ErrorCode::ReconfigDisabled`], [`ErrorCode::ReconfigInProgress`],
    /// [`ErrorCode::BadArguments`], [`ErrorCode::NewConfigNoQuorum`] and [`ErrorCode::NoAuth`].
    pub async fn reconfigure(&self, change: &Reconfig<'_>) -> Result<(Vec<u8>, Stat), Error> {
        let text = |text: Option<&str>| text.map(|text| Cow::Owned(text.to_owned()));
        let request = Request::Reconfig(ReconfigRequest {
            joining: text(change.joining),
            leaving: text(change.leaving),
            members: text(change.members),
            config_id: change.version.unwrap_or(-1),
        });
        let (data, stat) = get_result(self.call(request, "").await?)?;
        Ok((data.unwrap_or_default(), stat))
    }

    /// Asks the leader to step down, and returns its answer without waiting for the next leader.
    /// `zooid_ops::leadership::transfer` also verifies the result.
    ///
    /// # Errors
    ///
    /// Fails if there is no reply, or if the session may not send requests.
    pub async fn request_transfer(
        &self,
        request: TransferRequest,
    ) -> Result<TransferAnswer, Error> {
        let request = Request::Reconfig(request.to_reconfig());
        match self.call(request, "").await?.checked() {
            Ok(_) => Ok(TransferAnswer::Started),
            Err(error) => (error.code().and_then(TransferAnswer::from_code)).ok_or(error),
        }
    }

    /// Returns the ACL and stat of a node.
    pub async fn get_acl(&self, path: &str) -> Result<(Vec<Acl<'static>>, Stat), Error> {
        let request = Request::GetAcl(GetAclRequest {
            path: self.full(OpCode::GetAcl, path)?,
        });
        let call = self.call(request, path).await?.checked()?;
        let body = call.body::<GetAclResponse>()?;
        let acl = body.acl.into_owned().unwrap_or_default();
        Ok((acl, body.stat))
    }

    /// Replaces the ACL of a node. `version` is the expected ACL version, or `None` for any.
    pub async fn set_acl(
        &self,
        path: &str,
        acl: &[Acl<'_>],
        version: Option<i32>,
    ) -> Result<Stat, Error> {
        let request = Request::SetAcl(SetAclRequest {
            path: self.full(OpCode::SetAcl, path)?,
            acl: owned_acl(acl),
            version: version.unwrap_or(-1),
        });
        let call = self.call(request, path).await?.checked()?;
        Ok(call.body::<StatResponse>()?.stat)
    }

    /// Returns the names of a node's children, in unspecified order, and the node's stat.
    /// For a large directory, use [`Client::list_children`].
    pub async fn get_children(&self, path: &str) -> Result<(Vec<String>, Stat), Error> {
        let request = self.children_request(path, false)?;
        children_result(self.call(request, path).await?)
    }

    /// Like [`Client::get_children`], and sets a watch for the creation or deletion of a child.
    pub async fn get_children_watch(
        &self,
        path: &str,
    ) -> Result<(Vec<String>, Stat, Watch), Error> {
        let request = self.children_request(path, true)?;
        let (call, watch) = self.call_with_watch(request, path).await?;
        let (names, stat) = children_result(call)?;
        Ok((names, stat, watch))
    }

    /// Returns the paths of this session's ephemeral nodes that start with `prefix`. Pass `/` for
    /// all.
    pub async fn get_ephemerals(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let request = Request::GetEphemerals(GetEphemeralsRequest {
            prefix: Some(self.shared.chroot.prepend(prefix).into()),
        });
        let call = self.call(request, prefix).await?.checked()?;
        let found = call.body::<GetEphemeralsResponse>()?.ephemerals;
        // The server matches string prefixes, so /app also finds /apple, outside the chroot.
        let chroot = &self.shared.chroot;
        let ours = |path: &String| {
            path.strip_prefix(&*chroot.0)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let found = found.unwrap_or_default().into_iter().map(text);
        Ok(found.filter(ours).map(|path| chroot.strip(path)).collect())
    }

    /// Returns the number of descendants of a node.
    pub async fn all_children_number(&self, path: &str) -> Result<i32, Error> {
        let request = Request::GetAllChildrenNumber(GetAllChildrenNumberRequest {
            path: self.full(OpCode::GetAllChildrenNumber, path)?,
        });
        let call = self.call(request, path).await?.checked()?;
        Ok(call.body::<GetAllChildrenNumberResponse>()?.total)
    }

    /// Waits until the connected server has caught up with the leader, as of the time the leader
    /// received this request.
    pub async fn sync(&self, path: &str) -> Result<(), Error> {
        let request = Request::Sync(SyncRequest {
            path: self.full(OpCode::Sync, path)?,
        });
        self.call(request, path).await?.checked()?;
        Ok(())
    }

    /// Executes the operations atomically: either all succeed or none is applied.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Multi`], which identifies the operation that failed.
    pub async fn multi(&self, ops: &[Op<'_>]) -> Result<Vec<OpResult>, Error> {
        let mut request = MultiRequest {
            ops: Vec::with_capacity(ops.len()),
        };
        for op in ops {
            let sequential = op.is_sequential();
            let full = self.full_text(OpCode::Multi, op.path(), sequential)?;
            request.ops.push(op.clone().at(full));
        }
        let first = ops.first().map_or("", Op::path);
        let call = self.call(Request::Multi(request), first).await?.checked()?;
        let parts = self.parts(&call)?;

        let codes = || {
            parts
                .iter()
                .map(|part| part.as_ref().err().map_or(0, |e| *e))
        };
        // Operations after the failed one report `RuntimeInconsistency`, which is not the cause.
        let failed = codes()
            .position(|code| code != 0 && code != ErrorCode::RuntimeInconsistency.code())
            .or_else(|| codes().position(|code| code != 0));
        if let Some((index, code)) = failed.and_then(|index| Some((index, codes().nth(index)?))) {
            // These refuse the whole request, so no operation is to blame.
            if let Some(ErrorCode::ThrottledOp | ErrorCode::MarshallingError) =
                ErrorCode::from_i32(code)
            {
                let (op, path) = (call.op, first.to_owned());
                return Err(Error::Refused { op, path, code });
            }
            return Err(Error::Multi {
                index,
                path: ops.get(index).map_or("", Op::path).to_owned(),
                code,
                codes: codes().collect(),
            });
        }
        let chroot = &self.shared.chroot;
        Ok(parts
            .into_iter()
            .filter_map(|part| match part {
                Ok(DecodedOpResult::Write(OpResult::Created { path, stat })) => {
                    Some(OpResult::Created {
                        path: chroot.strip(path),
                        stat,
                    })
                }
                Ok(DecodedOpResult::Write(result)) => Some(result),
                _ => None,
            })
            .collect())
    }

    /// Reads several nodes at a single point in time. Each read can fail independently.
    pub async fn multi_read(
        &self,
        ops: &[ReadOp<'_>],
    ) -> Result<Vec<Result<ReadResult, Error>>, Error> {
        let mut request = MultiRequest::default();
        for op in ops {
            let full = self.full_text(OpCode::MultiRead, op.path(), false)?;
            request.ops.push(op.at(full));
        }
        let first = ops.first().map_or("", |op| op.path());
        let request = Request::MultiRead(request);
        let call = self.call(request, first).await?.checked()?;
        let results = self.parts(&call)?.into_iter().zip(ops);
        Ok(results
            .filter_map(|(part, op)| match part {
                Ok(DecodedOpResult::Read(result)) => Some(Ok(result)),
                Ok(DecodedOpResult::Write(_)) => None,
                Err(code) => Some(Err(Error::Refused {
                    op: op.op(),
                    path: op.path().to_owned(),
                    code,
                })),
            })
            .collect())
    }

    /// Sets a persistent watch on a node, which need not exist. The watch stays until it is
    /// removed.
    pub async fn add_watch(&self, path: &str, mode: AddWatchMode) -> Result<WatchStream, Error> {
        let request = Request::AddWatch(AddWatchRequest {
            path: self.full(OpCode::AddWatch, path)?,
            mode: match mode {
                AddWatchMode::Persistent => 0,
                AddWatchMode::PersistentRecursive => 1,
            },
        });
        let (sink, events) = mpsc::channel(STREAM_CAPACITY);
        let tag = self.watch_tag(path);
        self.call_with_watcher(request, path, Some((tag.id, WatchSender::Stream(sink))))
            .await?
            .checked()?;
        Ok(WatchStream {
            tag,
            events,
            ended: false,
        })
    }

    /// Removes all of this session's watches of `kind` on a path, including one-shot [`Watch`]es.
    ///
    /// # Errors
    ///
    /// Fails with [`ErrorCode::NoWatcher`] if no such watch exists.
    pub async fn remove_watches(&self, path: &str, kind: WatchKind) -> Result<(), Error> {
        let request = Request::RemoveWatches(RemoveWatchesRequest {
            path: self.full(OpCode::RemoveWatches, path)?,
            kind: kind as i32,
        });
        self.call(request, path).await?.checked()?;
        Ok(())
    }

    /// Returns `true` if the server has a watch of `kind` on the path for this session.
    pub async fn check_watches(&self, path: &str, kind: WatchKind) -> Result<bool, Error> {
        let request = Request::CheckWatches(CheckWatchesRequest {
            path: self.full(OpCode::CheckWatches, path)?,
            kind: kind as i32,
        });
        let call = self.call(request, path).await?;
        if call.reply.err == ErrorCode::NoWatcher.code() {
            return Ok(false);
        }
        call.checked().map(|_| true)
    }

    /// Authenticates with an additional identity, on this and every later connection of the
    /// session.
    ///
    /// # Errors
    ///
    /// Fails with [`ErrorCode::AuthFailed`] if the credentials are rejected, which ends the
    /// session.
    pub async fn add_auth(&self, scheme: &str, auth: &[u8]) -> Result<(), Error> {
        let request = Request::Auth(AuthPacket {
            kind: 0,
            scheme: Some(scheme.to_owned().into()),
            auth: Some(auth.to_vec().into()),
        });
        self.call(request, scheme).await?.checked()?;
        self.shared.origin.record_auth(scheme, auth);
        Ok(())
    }

    /// Returns the identities that the server associates with this connection.
    pub async fn who_am_i(&self) -> Result<Vec<Identity>, Error> {
        let call = self.call(Request::WhoAmI(Empty {}), "/").await?.checked()?;
        let infos = call.body::<WhoAmIResponse>()?.infos.unwrap_or_default();
        let mut identities: Vec<_> = infos
            .into_iter()
            .map(|info| Identity {
                scheme: text(info.scheme),
                user: text(info.user),
            })
            .collect();
        identities.sort();
        Ok(identities)
    }

    /// Sends a request unchanged and returns the undecoded reply, for use in tests and tools.
    ///
    /// The client does not apply the chroot, validate paths or track watches.
    ///
    /// # Errors
    ///
    /// Returns only [`Error::Lost`]. A server's error code is part of the reply.
    pub async fn raw(&self, request: Request<'static>) -> Result<Reply, Error> {
        Ok(self.call(request, "/").await?.reply)
    }

    /// Closes the session, which deletes its ephemeral nodes.
    ///
    /// If the client is disconnected, the servers keep the session until it times out.
    /// [`Client::renew_session`] does not renew a closed session.
    pub async fn close(&self) {
        self.shared.origin.close();
        let (done, closed) = oneshot::channel();
        if self
            .shared
            .commands
            .send(Command::Close(done))
            .await
            .is_ok()
        {
            let _ = closed.await;
        }
        if let Some(next) = self.shared.origin.next().await {
            Box::pin(next.close()).await;
        }
    }

    /// Returns `true` if the session expired locally and may still exist on the servers.
    pub(crate) fn expired_locally(&self) -> bool {
        self.shared.status.borrow().expired_locally
    }

    pub(crate) fn origin(&self) -> &SessionOrigin {
        &self.shared.origin
    }

    /// Closes the connection but not the session. The returned credentials can reattach to the
    /// session until it times out.
    pub async fn abandon(self) -> SessionCredentials {
        let credentials = self.credentials();
        let _ = self.shared.commands.send(Command::Abandon).await;
        // The driver owns the sender, so a closed channel means that the socket is closed.
        let mut status = self.shared.status.clone();
        while status.changed().await.is_ok() {}
        credentials
    }

    /// Returns the current session state.
    pub fn state(&self) -> SessionState {
        self.shared.status.borrow().state
    }

    /// Subscribes to subsequent changes of the session state.
    pub fn session_events(&self) -> SessionEvents {
        let events = match self.shared.events.upgrade() {
            Some(sender) => sender.subscribe(),
            // The driver has exited, so return a channel that is already closed.
            None => broadcast::channel(1).1,
        };
        SessionEvents { events }
    }

    /// Returns the session ID and password.
    pub fn credentials(&self) -> SessionCredentials {
        self.shared.status.borrow().credentials
    }

    /// Returns the session timeout that the server granted.
    pub fn session_timeout(&self) -> Duration {
        Duration::from_millis(self.shared.status.borrow().timeout_ms)
    }

    /// Returns the address of the connected server.
    pub fn server(&self) -> Option<SocketAddr> {
        self.shared.status.borrow().server
    }

    /// Returns the most recent connection error, such as an expired server certificate, or `None`
    /// while connected.
    pub fn last_error(&self) -> Option<String> {
        self.shared.status.borrow().last_error.clone()
    }

    fn create_body(
        &self,
        op: OpCode,
        path: &str,
        data: Data<'_>,
        acl: &[Acl<'_>],
        mode: CreateMode,
    ) -> Result<CreateRequest<'static>, Error> {
        Ok(CreateRequest {
            path: Some(self.full_text(op, path, mode.is_sequential())?.into()),
            data: owned(data),
            acl: owned_acl(acl),
            flags: mode.flags(),
        })
    }

    fn exists_request(&self, path: &str, watch: bool) -> Result<Request<'static>, Error> {
        let path = self.full(OpCode::Exists, path)?;
        Ok(Request::Exists(ExistsRequest { path, watch }))
    }

    fn get_request(&self, path: &str, watch: bool) -> Result<Request<'static>, Error> {
        let path = self.full(OpCode::GetData, path)?;
        Ok(Request::GetData(GetDataRequest { path, watch }))
    }

    fn children_request(&self, path: &str, watch: bool) -> Result<Request<'static>, Error> {
        let path = self.full(OpCode::GetChildren2, path)?;
        Ok(Request::GetChildren2(GetChildren2Request { path, watch }))
    }

    fn full(&self, op: OpCode, path: &str) -> Result<Str<'static>, Error> {
        Ok(Some(self.full_text(op, path, false)?.into()))
    }

    /// Validates a path and prepends the chroot. The prefix of a sequential node may end with a
    /// slash, in which case the sequence number is the entire name.
    fn full_text(&self, op: OpCode, path: &str, sequential: bool) -> Result<String, Error> {
        let valid = match path::validate(path) {
            Err(PathError::TrailingSlash) if sequential => path::validate(&format!("{path}1")),
            other => other,
        };
        valid.map_err(|source| Error::Path {
            op: op.name(),
            path: path.to_owned(),
            source,
        })?;
        if sequential && path == "/" {
            return Ok(format!("{}/", self.shared.chroot.0));
        }
        Ok(self.shared.chroot.prepend(path))
    }

    fn parts(&self, call: &CallReply) -> Result<Vec<crate::multi::RawOpResult>, Error> {
        parts(&call.reply.body).map_err(|source| call.malformed(source))
    }

    fn watch_tag(&self, path: &str) -> WatchRegistration {
        WatchRegistration {
            id: self.shared.next_watcher.fetch_add(1, Ordering::Relaxed),
            path: path.to_owned(),
            chroot: self.shared.chroot.clone(),
            forget: self.shared.forget.clone(),
            status: self.shared.status.clone(),
        }
    }

    async fn call(&self, request: Request<'static>, path: &str) -> Result<CallReply, Error> {
        self.call_with_watcher(request, path, None).await
    }

    async fn call_with_watch(
        &self,
        request: Request<'static>,
        path: &str,
    ) -> Result<(CallReply, Watch), Error> {
        let (sink, events) = oneshot::channel();
        let tag = self.watch_tag(path);
        let watcher = Some((tag.id, WatchSender::Once(sink)));
        let call = self.call_with_watcher(request, path, watcher).await?;
        Ok((call, Watch { tag, events }))
    }

    async fn call_with_watcher(
        &self,
        request: Request<'static>,
        path: &str,
        watcher: Option<(WatcherId, WatchSender)>,
    ) -> Result<CallReply, Error> {
        let op = request.op().name();
        let replied = self.submit(request, watcher).await;
        CallReply::new(op, path, replied.await.unwrap_or_else(|_| Err(self.loss())))
    }

    /// Hands a request to the driver. A driver that has exited drops it, which closes the returned
    /// channel. [`Client::loss`] then gives the reason.
    async fn submit(
        &self,
        request: Request<'static>,
        watcher: Option<(WatcherId, WatchSender)>,
    ) -> oneshot::Receiver<Result<Reply, NoReplyReason>> {
        let (reply, replied) = oneshot::channel();
        let command = Command::Request(Box::new(SubmittedRequest {
            request,
            reply,
            watcher,
            expects_denial: self.expects_denial,
        }));
        let _ = self.shared.commands.send(command).await;
        replied
    }

    fn loss(&self) -> NoReplyReason {
        match self.state() {
            SessionState::Expired => NoReplyReason::Expired,
            SessionState::AuthFailed => NoReplyReason::AuthFailed,
            _ => NoReplyReason::Closed,
        }
    }
}

fn config_request(watch: bool) -> Request<'static> {
    let path = Some(CONFIG.into());
    Request::GetData(GetDataRequest { path, watch })
}

fn exists_result(call: CallReply) -> Result<Option<Stat>, Error> {
    if call.reply.err == ErrorCode::NoNode.code() {
        return Ok(None);
    }
    Ok(Some(call.checked()?.body::<StatResponse>()?.stat))
}

fn get_result(call: CallReply) -> Result<(Option<Vec<u8>>, Stat), Error> {
    let call = call.checked()?;
    let body = call.body::<GetDataResponse>()?;
    Ok((body.data.map(Cow::into_owned), body.stat))
}

fn children_result(call: CallReply) -> Result<(Vec<String>, Stat), Error> {
    let call = call.checked()?;
    let body = call.body::<GetChildren2Response>()?;
    let names = body.children.unwrap_or_default();
    Ok((names.into_iter().map(text).collect(), body.stat))
}

fn owned(data: Data<'_>) -> zooid_proto::Buf<'static> {
    data.0.map(|bytes| Cow::Owned(bytes.into_owned()))
}

fn owned_acl(acl: &[Acl<'_>]) -> Option<Vec<Acl<'static>>> {
    Some(acl.iter().cloned().map(Jute::into_owned).collect())
}

fn text(text: Str<'_>) -> String {
    text.unwrap_or_default().into_owned()
}
