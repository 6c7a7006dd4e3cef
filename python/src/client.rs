//! The client's operations. Each is defined once; [`CallMode`] decides how the caller receives the result.

use std::sync::Arc;

use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyCFunction, PyDict, PyTuple};
use zooid_client::{AddWatchMode, Client, ErrorCode, Options};
use zooid_recipes::RecipeOptions;

use crate::cache::Cache;
use crate::call_mode::{CallMode, CallResult, LoopBridge, Pending, seconds};
use crate::config::Settings;
use crate::coordination::{Barrier, Counter, Presence, Queue, members};
use crate::discovery::Discovery;
use crate::error::CallError;
use crate::events::{Events, NodeWatcher, Source};
use crate::locks::{LockSpec, setup};
use crate::ops::{AclList, Data, Op, explain_multi, format_acl, is_ephemeral, mode};
use crate::options::{Login, Tls, security};
use crate::runtime::{Session, SharedSession};
use crate::value::{Stat, Value, state_name};

/// Keeps timeouts well within the protocol's 32-bit milliseconds.
const MAX_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(24 * 3600);

/// The operations shared by the blocking and the asyncio client.
#[pyclass(frozen, subclass, name = "Calls", module = "zooid._zooid")]
pub(crate) struct ClientCore {
    session: Session,
    call_mode: CallMode,
    connecting: Option<Py<PyAny>>,
}

impl ClientCore {
    fn run<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> PyResult<Py<PyAny>>
    where
        F: Future<Output = CallResult> + Send + 'static,
    {
        let (client, shared) = (self.session.get()?, self.session.shared()?.clone());
        self.call_mode.run(py, async move {
            work(shared.renew_if_expired(client).await?).await
        })
    }

    /// Like `run`, but aborts the work if the caller cancels.
    fn run_cancellable<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> PyResult<Py<PyAny>>
    where
        F: Future<Output = CallResult> + Send + 'static,
    {
        let (client, shared) = (self.session.get()?, self.session.shared()?.clone());
        let work = async move { work(shared.renew_if_expired(client).await?).await };
        self.call_mode.run_cancellable(py, work)
    }

    /// Runs a cancellable call whose result is a [`Resource`](crate::resource::Resource) of this client.
    fn acquire<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(Client, Arc<SharedSession>) -> F + Send + 'static,
    ) -> PyResult<Py<PyAny>>
    where
        F: Future<Output = CallResult> + Send + 'static,
    {
        let owner = self.session.shared()?;
        let for_work = owner.clone();
        let result = self.run_cancellable(py, move |client| work(client, for_work))?;
        if let Ok(pending) = result.bind(py).cast::<Pending>() {
            pending.get().retain_result(owner.clone())?;
        }
        Ok(result)
    }
}

impl Drop for ClientCore {
    fn drop(&mut self) {
        if let CallMode::Asyncio(post) = &self.call_mode {
            post.close();
        }
    }
}

fn default_setup(py: Python<'_>, names: &str) -> PyResult<RecipeOptions> {
    setup(Some(names), Data(None), AclList::default()).map_err(|error| error.raise(py))
}

#[pymethods]
impl ClientCore {
    #[new]
    #[pyo3(signature = (servers="localhost:2181", *, session_timeout=30.0, connect_timeout=10.0, read_only=false,
        tls=None, login=None, event_loop=None))]
    #[expect(
        clippy::too_many_arguments,
        reason = "they are keyword arguments in Python"
    )]
    fn new(
        py: Python<'_>,
        servers: &str,
        session_timeout: f64,
        connect_timeout: f64,
        read_only: bool,
        tls: Option<Tls>,
        login: Option<Login>,
        event_loop: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<ClientCore> {
        let options = Options {
            session_timeout: seconds(session_timeout)?.min(MAX_TIMEOUT),
            patience: seconds(connect_timeout)?.min(MAX_TIMEOUT),
            read_only,
            ..Options::default()
        };
        let security = security(tls, login)?;
        let session = Session::new();
        let shared = session.shared()?.clone();
        let servers = servers.to_owned();
        let call_mode = match event_loop {
            Some(event_loop) => CallMode::Asyncio(LoopBridge::new(event_loop)?),
            None => CallMode::Blocking,
        };
        let connecting = call_mode.run_cancellable(py, async move {
            let client = Client::connect_secure(&servers, options, &security).await?;
            shared.set(client);
            Ok(Value::None)
        })?;
        Ok(ClientCore {
            session,
            connecting: matches!(call_mode, CallMode::Asyncio(_)).then_some(connecting),
            call_mode,
        })
    }

    /// The future of the first connection. `None` for the blocking client, whose constructor waits for it.
    #[getter]
    fn _connecting(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.connecting.as_ref().map(|future| future.clone_ref(py))
    }

    /// Send a request without waiting for the reply: `client.submit(client.get, "/a").result()`.
    #[pyo3(signature = (call, *args, **options))]
    fn submit<'py>(
        this: &Bound<'py, Self>,
        call: &Bound<'py, PyAny>,
        args: &Bound<'py, PyTuple>,
        options: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let is_request = call.is_instance_of::<PyCFunction>()
            && call.getattr(intern!(this.py(), "__self__"))?.is(this);
        match is_request {
            true => CallMode::deferred(|| call.call(args, options)),
            false => Err(PyTypeError::new_err(
                "submit() needs a request method of this client, such as client.get",
            )),
        }
    }

    /// Return the `(data, stat)` of a node. The data may be None.
    fn get(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let (data, stat) = client.get(&path).await?;
            Ok(Value::Node(data, stat))
        })
    }

    /// Replace the data of a node and return its new stat. If `version` is given, it must match.
    #[pyo3(signature = (path, data, version=None))]
    fn set(
        &self,
        py: Python<'_>,
        path: String,
        data: Data,
        version: Option<i32>,
    ) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let stat = client.set(&path, data.as_ref(), version).await;
            Ok(stat
                .map_err(|error| CallError::from(error).explain_size(data.size()))?
                .into())
        })
    }

    /// Create a node and return its path.
    ///
    /// `ephemeral`: delete the node when the session ends.
    /// `sequence`: append a ten-digit sequence number to the name.
    /// `container`: delete the node some time after its last child is deleted.
    /// `ttl`: delete the node after this many seconds without changes or children.
    /// `parents`: create missing ancestors.
    #[pyo3(signature = (path, data=Data(Some(Vec::new())), *, acl=AclList::default(), ephemeral=false, sequence=false,
        container=false, ttl=None, parents=false))]
    #[expect(
        clippy::too_many_arguments,
        reason = "they are keyword arguments in Python"
    )]
    fn create(
        &self,
        py: Python<'_>,
        path: String,
        data: Data,
        acl: AclList,
        ephemeral: bool,
        sequence: bool,
        container: bool,
        ttl: Option<f64>,
        parents: bool,
    ) -> PyResult<Py<PyAny>> {
        let mode = mode(ephemeral, sequence, container, ttl)?;
        if is_ephemeral(mode) {
            self.session.shared()?.pin();
        }
        self.run(py, move |client| async move {
            let (size, data, acl) = (data.size(), data.as_ref(), &acl.0);
            let (created, remedy) = match parents {
                true => (
                    zooid_subtree::create_with_parents(&client, &path, data, acl, mode).await,
                    "create it with a client that has no chroot",
                ),
                false => (
                    client.create(&path, data, acl, mode).await,
                    "pass parents=True to create it",
                ),
            };
            let created = created.map_err(|error| {
                let error = CallError::from(error).explain_size(size);
                // With `parents`, only the parent of the chroot can be missing.
                error.explain_create(if parents { "" } else { &path }, remedy)
            })?;
            Ok(Value::Text(created))
        })
    }

    /// Create a node and its ancestors if they do not exist.
    #[pyo3(signature = (path, *, acl=AclList::default()))]
    fn ensure_path(&self, py: Python<'_>, path: String, acl: AclList) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let path = path.trim_end_matches('/');
            Ok(zooid_subtree::ensure_path(&client, path, &acl.0)
                .await?
                .into())
        })
    }

    /// Delete a node. If `version` is given, it must match.
    ///
    /// With `recursive`, delete the whole subtree without checking versions.
    #[pyo3(signature = (path, version=None, *, recursive=false))]
    fn delete(
        &self,
        py: Python<'_>,
        path: String,
        version: Option<i32>,
        recursive: bool,
    ) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            match recursive {
                true => zooid_subtree::delete_all(&client, &path).await?,
                false => client.delete(&path, version).await.map_err(|error| {
                    CallError::from(error).explain(ErrorCode::NotEmpty, || {
                        "the node has children; pass recursive=True to delete them too".to_owned()
                    })
                })?,
            }
            Ok(Value::None)
        })
    }

    /// Return the stat of a node, or None if it does not exist.
    fn exists(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            Ok(client.exists(&path).await?.into())
        })
    }

    /// Return the sorted child names of a node.
    fn children(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let mut names = client.get_children(&path).await?.0;
            names.sort();
            Ok(Value::Texts(names))
        })
    }

    /// Return the children of a node as `{name: (data, stat)}`, sorted by name. Every child must be readable.
    fn children_with_data(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let children = client.get_children_with_data(&path).await?;
            Ok(Value::lazy(move |py| {
                let nodes = PyDict::new(py);
                for child in children {
                    nodes.set_item(child.name, Value::Node(child.data, child.stat).into_py(py)?)?;
                }
                Ok(nodes.into_any().unbind())
            }))
        })
    }

    fn _child_pages(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        let call_mode = self.call_mode.clone();
        self.run(py, move |client| async move {
            let pages = Box::new(client.list_children(&path).await?);
            Ok(Events::new(Source::ChildPages(pages), &call_mode).into())
        })
    }

    /// Return the `(acl, stat)` of a node. Entries have the form `world:anyone:cdrwa`.
    fn get_acl(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let (acl, stat) = client.get_acl(&path).await?;
            Ok(Value::lazy(move |py| {
                let acl: Vec<_> = acl.iter().map(format_acl).collect();
                Ok((acl, Stat(stat)).into_pyobject(py)?.into_any().unbind())
            }))
        })
    }

    /// Replace the ACL of a node and return its new stat. If `version` is given, it must match `aversion`.
    #[pyo3(signature = (path, acl, version=None))]
    fn set_acl(
        &self,
        py: Python<'_>,
        path: String,
        acl: AclList,
        version: Option<i32>,
    ) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            Ok(client.set_acl(&path, &acl.0, version).await?.into())
        })
    }

    /// Apply operations atomically. Return a path for each create, a stat for each set, and None otherwise.
    fn multi(&self, py: Python<'_>, ops: Vec<Bound<'_, Op>>) -> PyResult<Py<PyAny>> {
        let writes: Vec<_> = ops.iter().map(|op| op.get().0.clone()).collect();
        if writes.iter().any(|write| write.creates_ephemeral()) {
            self.session.shared()?.pin();
        }
        self.run(py, move |client| async move {
            let ops: Vec<_> = writes.iter().map(|write| write.op()).collect();
            let results = client.multi(&ops).await;
            let results = results.map_err(|error| explain_multi(error, &writes))?;
            Ok(Value::lazy(move |py| {
                let results = results.into_iter().map(|result| {
                    match result {
                        zooid_client::OpResult::Created { path, .. } => Value::Text(path),
                        zooid_client::OpResult::Set(stat) => Value::Stat(stat),
                        _ => Value::None,
                    }
                    .into_py(py)
                });
                let results = results.collect::<PyResult<Vec<_>>>()?;
                Ok(results.into_pyobject(py)?.into_any().unbind())
            }))
        })
    }

    /// Wait until the connected server has caught up with the leader.
    #[pyo3(signature = (path="/"))]
    fn sync(&self, py: Python<'_>, path: &str) -> PyResult<Py<PyAny>> {
        let path = path.to_owned();
        self.run(
            py,
            |client| async move { Ok(client.sync(&path).await?.into()) },
        )
    }

    /// Authenticate on this and all later connections: `add_auth("digest", "bob:password")`.
    fn add_auth(&self, py: Python<'_>, scheme: String, auth: Data) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let auth = auth.0.unwrap_or_default();
            Ok(client.add_auth(&scheme, &auth).await?.into())
        })
    }

    /// Return the paths of this session's ephemeral nodes that start with `prefix`.
    #[pyo3(signature = (prefix="/"))]
    fn ephemerals(&self, py: Python<'_>, prefix: &str) -> PyResult<Py<PyAny>> {
        let prefix = prefix.to_owned();
        self.run(py, move |client| async move {
            Ok(Value::Texts(client.get_ephemerals(&prefix).await?))
        })
    }

    /// Return the number of descendants of a node.
    fn count(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        self.run(py, move |client| async move {
            let number = client.all_children_number(&path).await?;
            Ok(Value::Number(number.into()))
        })
    }

    /// Ends the session, which deletes its ephemeral nodes and releases its locks.
    fn _close(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        if self.session.is_inherited() {
            return self.call_mode.nothing(py);
        }
        let shared = self.session.shared()?.clone();
        shared.close();
        let closed = self.call_mode.run(py, async move {
            shared.shut_down().await;
            Ok(Value::None)
        });
        if let CallMode::Asyncio(post) = &self.call_mode {
            post.close();
        }
        closed
    }

    #[pyo3(signature = (path, recursive=false))]
    fn _watch(&self, py: Python<'_>, path: String, recursive: bool) -> PyResult<Py<PyAny>> {
        let call_mode = self.call_mode.clone();
        self.run(py, move |client| async move {
            let mode = match recursive {
                true => AddWatchMode::PersistentRecursive,
                false => AddWatchMode::Persistent,
            };
            let stream = client.add_watch(&path, mode).await?;
            Ok(Events::new(Source::Watch(stream), &call_mode).into())
        })
    }

    fn _data(&self, path: String) -> PyResult<Events> {
        let follow = NodeWatcher::new(self.session.get()?, self.session.shared()?.clone(), path);
        Ok(Events::new(Source::Data(follow), &self.call_mode))
    }

    fn _children(&self, path: String) -> PyResult<Events> {
        let follow = NodeWatcher::new(self.session.get()?, self.session.shared()?.clone(), path);
        Ok(Events::new(Source::Children(follow), &self.call_mode))
    }

    fn _states(&self) -> PyResult<Events> {
        let states = self.session.get()?.session_events();
        Ok(Events::new(Source::States(states), &self.call_mode))
    }

    #[pyo3(signature = (kind, *paths, names=None, data=Data(None), acl=AclList::default(), leases=1))]
    #[expect(
        clippy::too_many_arguments,
        reason = "they are keyword arguments in Python"
    )]
    fn _line(
        &self,
        py: Python<'_>,
        kind: &str,
        paths: Vec<String>,
        names: Option<&str>,
        data: Data,
        acl: AclList,
        leases: usize,
    ) -> PyResult<LockSpec> {
        let setup = setup(names, data, acl).map_err(|error| error.raise(py))?;
        Ok(LockSpec {
            session: self.session.clone(),
            call_mode: self.call_mode.clone(),
            kind: kind.to_owned(),
            paths,
            leases,
            setup,
        })
    }

    /// Return the counter at `path`.
    #[pyo3(signature = (path, *, names="curator"))]
    fn counter(&self, py: Python<'_>, path: &str, names: &str) -> PyResult<Counter> {
        let setup = default_setup(py, names)?;
        Ok(Counter::new(
            &self.session.get()?,
            &self.call_mode,
            path,
            setup,
        ))
    }

    /// Return the queue at `path`. `kind` is `priority`, `delay`, or None for first in, first out.
    #[pyo3(signature = (path, kind=None, *, names="curator"))]
    fn queue(
        &self,
        py: Python<'_>,
        path: &str,
        kind: Option<&str>,
        names: &str,
    ) -> PyResult<Queue> {
        let setup = default_setup(py, names)?;
        Queue::new(&self.session, &self.call_mode, path, setup, names, kind)
    }

    /// Return the barrier at `path`.
    #[pyo3(signature = (path, *, names="curator"))]
    fn barrier(&self, py: Python<'_>, path: &str, names: &str) -> PyResult<Barrier> {
        let setup = default_setup(py, names)?;
        Ok(Barrier::new(
            &self.session.get()?,
            &self.call_mode,
            path,
            setup,
        ))
    }

    /// Enter a double barrier and wait until `members` clients have entered.
    #[pyo3(signature = (path, members, *, names="curator"))]
    fn double_barrier(
        &self,
        py: Python<'_>,
        path: String,
        members: usize,
        names: &str,
    ) -> PyResult<Py<PyAny>> {
        let setup = default_setup(py, names)?;
        let call_mode = self.call_mode.clone();
        self.acquire(py, move |client, owner| {
            Presence::enter(client, owner, call_mode, path, members, setup)
        })
    }

    /// Join a group until `leave`, the end of `with`, or `close`. The membership survives session expiry.
    #[pyo3(signature = (path, id, data=Data(None), *, names="curator"))]
    fn join(
        &self,
        py: Python<'_>,
        path: String,
        id: String,
        data: Data,
        names: &str,
    ) -> PyResult<Py<PyAny>> {
        let setup = default_setup(py, names)?.data(data.0.unwrap_or_default());
        let call_mode = self.call_mode.clone();
        self.acquire(py, move |client, owner| {
            Presence::join(client, owner, call_mode, path, id, setup)
        })
    }

    /// Return the members of a group as `{id: data}`.
    #[pyo3(signature = (path, *, names="curator"))]
    fn members(&self, py: Python<'_>, path: String, names: &str) -> PyResult<Py<PyAny>> {
        let setup = default_setup(py, names)?;
        self.run(py, move |client| members(client, path, setup))
    }

    /// Load a subtree into a local cache. `depth` 0 caches only the node, and 1 adds its children.
    #[pyo3(signature = (path, depth=None))]
    fn cache(&self, py: Python<'_>, path: String, depth: Option<usize>) -> PyResult<Py<PyAny>> {
        let call_mode = self.call_mode.clone();
        self.run_cancellable(py, move |client| {
            Cache::load(client, call_mode, path, depth)
        })
    }

    /// Return the service registry at `path`.
    fn discovery(&self, py: Python<'_>, path: &str) -> PyResult<Discovery> {
        let setup = default_setup(py, "curator")?;
        Discovery::new(&self.session, &self.call_mode, path, setup)
    }

    fn _settings(&self, py: Python<'_>, path: String) -> PyResult<Py<PyAny>> {
        let setup = default_setup(py, "curator")?;
        let call_mode = self.call_mode.clone();
        self.run_cancellable(py, move |client| {
            Settings::load(client, call_mode, path, setup)
        })
    }

    /// The session state.
    ///
    /// `connected`, `read-only` or `disconnected`; or, once the session has ended, `expired`, `auth-failed` or
    /// `closed`.
    #[getter]
    fn state(&self) -> PyResult<&'static str> {
        Ok(state_name(self.session.get()?.state()))
    }

    /// The session ID, as in `Stat.ephemeral_owner`.
    #[getter]
    fn session_id(&self) -> PyResult<i64> {
        Ok(self.session.get()?.credentials().id)
    }

    /// The negotiated session timeout, in seconds.
    #[getter]
    fn session_timeout(&self) -> PyResult<f64> {
        Ok(self.session.get()?.session_timeout().as_secs_f64())
    }

    /// The `address:port` of the connected server.
    #[getter]
    fn server(&self) -> PyResult<Option<String>> {
        Ok(self
            .session
            .get()?
            .server()
            .map(|server| server.to_string()))
    }

    /// The reason why the client is disconnected, or None while it is connected.
    #[getter]
    fn trouble(&self) -> PyResult<Option<String>> {
        Ok(self.session.get()?.last_error())
    }
}
