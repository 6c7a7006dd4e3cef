//! Locks, semaphores and leader election.

use std::slice;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyType};
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};
use zooid_recipes::{
    Error, LeaderLatch, LockLossReason, LockParticipant, MultiLock, NamingConvention,
    ReadWriteLock, RecipeOptions, Semaphore,
};

use crate::call_mode::{CallMode, seconds};
use crate::ops::{AclList, Data, Op, Write};
use crate::resource::Resource;
use crate::runtime::{Session, SharedSession};
use crate::value::{Value, reduce};

/// The recipe behind a lock object.
enum Recipe {
    Lock(zooid_recipes::Mutex),
    Read(ReadWriteLock),
    Write(ReadWriteLock),
    Lease(Semaphore),
    Leader(LeaderLatch),
    All(MultiLock),
}

/// The result of acquiring a recipe.
enum AcquiredLock {
    One(Box<zooid_recipes::Hold>),
    All(zooid_recipes::Holds),
}

impl AcquiredLock {
    fn each(&self) -> &[zooid_recipes::Hold] {
        match self {
            AcquiredLock::One(hold) => slice::from_ref(hold),
            AcquiredLock::All(holds) => holds.each(),
        }
    }

    async fn lost(&self) -> LockLossReason {
        match self {
            AcquiredLock::One(hold) => hold.lost().await,
            AcquiredLock::All(holds) => holds.lost().await,
        }
    }

    async fn release(self) -> Result<(), Error> {
        match self {
            AcquiredLock::One(hold) => hold.release().await,
            AcquiredLock::All(holds) => holds.release().await,
        }
    }
}

impl Recipe {
    async fn take(&self) -> Result<AcquiredLock, Error> {
        Ok(AcquiredLock::One(Box::new(match self {
            Recipe::Lock(lock) => lock.lock().await?,
            Recipe::Read(lock) => lock.read().lock().await?,
            Recipe::Write(lock) => lock.write().lock().await?,
            Recipe::Lease(leases) => leases.acquire().await?,
            Recipe::Leader(latch) => latch.lead().await?,
            Recipe::All(locks) => return Ok(AcquiredLock::All(locks.lock().await?)),
        })))
    }

    /// Returns `None` on timeout.
    async fn take_within(&self, limit: Duration) -> Result<Option<AcquiredLock>, Error> {
        let hold = match self {
            Recipe::Lock(lock) => lock.lock_within(limit).await?,
            Recipe::Read(lock) => lock.read().lock_within(limit).await?,
            Recipe::Write(lock) => lock.write().lock_within(limit).await?,
            Recipe::Lease(leases) => leases.acquire_within(limit).await?,
            Recipe::Leader(latch) => latch.lead_within(limit).await?,
            Recipe::All(locks) => {
                return Ok(locks.lock_within(limit).await?.map(AcquiredLock::All));
            }
        };
        Ok(hold.map(|hold| AcquiredLock::One(Box::new(hold))))
    }

    async fn line(&self) -> Result<Vec<LockParticipant>, Error> {
        match self {
            Recipe::Lock(lock) => lock.line().await,
            Recipe::Read(lock) | Recipe::Write(lock) => lock.line().await,
            Recipe::Lease(leases) => leases.line().await,
            Recipe::Leader(latch) => latch.line().await,
            // Each path has its own wait queue.
            Recipe::All(_) => Ok(Vec::new()),
        }
    }
}

/// The parameters of a lock. The Python lock classes acquire through it.
#[pyclass(frozen, name = "Line", module = "zooid._zooid")]
pub(crate) struct LockSpec {
    pub(crate) session: Session,
    pub(crate) call_mode: CallMode,
    /// `lock`, `read`, `write`, `leader`, `lease`, or `all` for a multi-lock.
    pub(crate) kind: String,
    /// Exactly one path, except for a multi-lock.
    pub(crate) paths: Vec<String>,
    /// The number of leases of a semaphore.
    pub(crate) leases: usize,
    pub(crate) setup: RecipeOptions,
}

impl LockSpec {
    /// Builds the recipe on the current session.
    fn kind(
        &self,
    ) -> PyResult<impl Future<Output = Result<Recipe, zooid_client::Error>> + Send + use<>> {
        let (client, shared) = (self.session.get()?, self.session.shared()?.clone());
        let (kind, paths) = (self.kind.clone(), self.paths.clone());
        let (leases, setup) = (self.leases, self.setup.clone());
        Ok(async move {
            let client = &shared.renew_if_expired(client).await?;
            let path = paths.first().map_or("", String::as_str);
            Ok(match &*kind {
                "all" => {
                    let paths = paths.iter().map(String::as_str);
                    Recipe::All(MultiLock::with(client, paths, setup))
                }
                "read" => Recipe::Read(ReadWriteLock::with(client, path, setup)),
                "write" => Recipe::Write(ReadWriteLock::with(client, path, setup)),
                "lease" => Recipe::Lease(Semaphore::with(client, path, leases, setup)),
                "leader" => Recipe::Leader(LeaderLatch::with(client, path, setup)),
                _ => Recipe::Lock(zooid_recipes::Mutex::with(client, path, setup)),
            })
        })
    }
}

/// The options common to all recipes.
pub(crate) fn setup(
    names: Option<&str>,
    data: Data,
    acl: AclList,
) -> Result<RecipeOptions, crate::error::CallError> {
    let data = data.0.unwrap_or_default();
    let mut setup = RecipeOptions::default().data(data).acl(acl.0);
    setup.names = names.map(str::parse::<NamingConvention>).transpose()?;
    Ok(setup)
}

#[pymethods]
impl LockSpec {
    /// The path or paths, for messages.
    #[getter]
    fn path(&self) -> String {
        self.paths.join(", ")
    }

    /// Acquires the lock. Returns None after `timeout` seconds.
    #[pyo3(signature = (timeout=None))]
    fn take(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Py<PyAny>> {
        let limit = timeout.map(seconds).transpose()?;
        let (kind, call_mode) = (self.kind()?, self.call_mode.clone());
        let owner = self.session.shared()?.clone();
        self.call_mode.run_cancellable(py, async move {
            let kind = kind.await?;
            let acquired = match limit {
                Some(limit) => kind.take_within(limit).await?,
                None => Some(kind.take().await?),
            };
            let Some(acquired) = acquired else {
                return Ok(Value::None);
            };
            let several = matches!(acquired, AcquiredLock::All(_));
            Ok(Value::lazy(move |py| {
                let state = HoldHandle::new(acquired, owner, call_mode);
                Ok(match several {
                    true => Py::new(py, Holds(state))?.into_any(),
                    false => Py::new(py, Hold(Arc::new(state)))?.into_any(),
                })
            }))
        })
    }

    /// Returns the holders and the waiters, in queue order.
    fn line(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let kind = self.kind()?;
        self.call_mode.run(py, async move {
            let line = kind.await?.line().await?;
            Ok(Value::lazy(move |py| {
                let line = line
                    .into_iter()
                    .map(|one| Py::new(py, Contender::from(one)));
                let line = line.collect::<PyResult<Vec<_>>>()?;
                Ok(line.into_pyobject(py)?.into_any().unbind())
            }))
        })
    }
}

/// A holder of a lock, or a client waiting for it.
#[pyclass(frozen, eq, hash, name = "Waiting", module = "zooid")]
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Contender {
    path: String,
    data: Vec<u8>,
    session: i64,
    since_ms: i64,
}

impl From<LockParticipant> for Contender {
    fn from(waiting: LockParticipant) -> Contender {
        Contender {
            path: waiting.path,
            data: waiting.data,
            session: waiting.session,
            since_ms: waiting.since_ms,
        }
    }
}

#[pymethods]
impl Contender {
    /// The path of its lock node.
    #[getter]
    fn path(&self) -> &str {
        &self.path
    }
    /// The `data` of its lock, or its name in an election.
    #[getter]
    fn data<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.data)
    }
    /// The ID of its session.
    #[getter]
    fn session_id(&self) -> i64 {
        self.session
    }
    /// When it joined the queue, in Unix seconds by the server's clock.
    #[getter]
    fn since(&self) -> f64 {
        self.since_ms as f64 / 1000.0
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        reduce::<Contender>(py, (&self.path, &self.data, self.session, self.since_ms))
    }

    #[classmethod]
    fn _restore(_class: &Bound<'_, PyType>, state: (String, Vec<u8>, i64, i64)) -> Contender {
        let (path, data, session, since_ms) = state;
        Contender {
            path,
            data,
            session,
            since_ms,
        }
    }

    fn __repr__(&self) -> String {
        format!(
            "Waiting(path={:?}, data={:?})",
            self.path,
            String::from_utf8_lossy(&self.data)
        )
    }
}

/// The value of `lost` after a release.
const RELEASED: &str = "it was released";

/// The state of a hold, shared with the tasks that wait for its loss.
struct HoldState {
    /// `None` after a release. Write-locked only to release or to downgrade.
    acquired: RwLock<Option<AcquiredLock>>,
    /// The safety deadline to report while `acquired` is write-locked.
    until: Mutex<Instant>,
    /// Tells tasks in `wait_lost` to drop their read guard.
    changed: Notify,
}

impl HoldState {
    /// Takes the write guard. Tasks in `wait_lost` drop their read guards and check again afterwards.
    async fn change(&self) -> RwLockWriteGuard<'_, Option<AcquiredLock>> {
        // Queue for the write guard before waking the readers. Otherwise they would reacquire theirs and block it forever.
        let (acquired, ()) = tokio::join!(biased; self.acquired.write(), async {
            self.changed.notify_waiters();
        });
        acquired
    }
}

/// The implementation shared by `Hold` and `Holds`.
struct HoldHandle {
    /// The lock nodes with their fencing tokens.
    nodes: Mutex<Vec<(String, i64)>>,
    state: Resource<Arc<HoldState>>,
    call_mode: CallMode,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn nodes(acquired: &AcquiredLock) -> Vec<(String, i64)> {
    let each = acquired.each().iter();
    each.map(|hold| (hold.path().to_owned(), hold.fence()))
        .collect()
}

fn check(path: String) -> Op {
    Op(Arc::new(Write::Check {
        path,
        version: None,
    }))
}

impl HoldHandle {
    fn new(acquired: AcquiredLock, owner: Arc<SharedSession>, call_mode: CallMode) -> HoldHandle {
        let nodes = Mutex::new(nodes(&acquired));
        let state = Arc::new(HoldState {
            acquired: RwLock::new(Some(acquired)),
            until: Mutex::new(Instant::now()),
            changed: Notify::new(),
        });
        let state = Resource::new(state, owner);
        HoldHandle {
            nodes,
            state,
            call_mode,
        }
    }

    fn is_released(&self) -> bool {
        matches!(self.state.with(|_| ()), Ok(None))
    }

    /// Fails after a release, and in a forked child.
    fn state(&self) -> PyResult<Arc<HoldState>> {
        let state = self.state.with(|state| state.clone())?;
        state.ok_or_else(|| PyRuntimeError::new_err(RELEASED))
    }

    /// Returns why the hold is lost, if it is, and until when no other client can acquire it.
    fn status(&self) -> Result<(Option<LockLossReason>, Instant), String> {
        let state = match self.state.with(|state| state.clone()) {
            Ok(Some(state)) => state,
            Ok(None) => return Err(RELEASED.to_owned()),
            Err(_) => return Err("it belongs to the process that forked this one".to_owned()),
        };
        Ok(match state.acquired.try_read() {
            Ok(acquired) => {
                let each = acquired.iter().flat_map(AcquiredLock::each);
                let until = each.clone().map(|hold| hold.safe_until().into_std()).min();
                let lost = each.clone().find_map(zooid_recipes::Hold::is_lost);
                (lost, until.unwrap_or_else(Instant::now))
            }
            Err(_) => {
                let until = *lock(&state.until);
                (
                    (Instant::now() >= until).then_some(LockLossReason::Unconfirmed),
                    until,
                )
            }
        })
    }

    fn lost(&self) -> Option<String> {
        match self.status() {
            Ok((lost, _)) => lost.map(|reason| reason.to_string()),
            Err(over) => Some(over),
        }
    }

    fn safe_for(&self) -> f64 {
        let until = self.status().map(|(_, until)| until);
        until.map_or(0.0, |until| {
            until
                .saturating_duration_since(Instant::now())
                .as_secs_f64()
        })
    }

    fn wait_lost(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let state = self.state()?;
        self.call_mode.run_cancellable(py, async move {
            loop {
                let changed = state.changed.notified();
                let acquired = state.acquired.read().await;
                let Some(acquired) = &*acquired else {
                    return Ok(Value::Text(RELEASED.to_owned()));
                };
                tokio::select! {
                    reason = acquired.lost() => return Ok(Value::Text(reason.to_string())),
                    () = changed => {}
                }
            }
        })
    }

    fn release(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Some(state) = self.state.take() else {
            return self.call_mode.nothing(py);
        };
        self.call_mode.run(py, async move {
            let acquired = state.change().await.take();
            if let Some(acquired) = acquired {
                acquired.release().await?;
            }
            Ok(Value::None)
        })
    }
}

/// An acquired lock, semaphore lease or leadership. It lasts until it is released or the session ends.
#[pyclass(frozen, module = "zooid")]
pub(crate) struct Hold(Arc<HoldHandle>);

#[pymethods]
impl Hold {
    /// The fencing token, which increases with each holder.
    ///
    /// The protected resource should reject tokens lower than the highest it has seen.
    #[getter]
    fn fence(&self) -> i64 {
        lock(&self.0.nodes)[0].1
    }

    /// The path of the lock node.
    #[getter]
    fn path(&self) -> String {
        lock(&self.0.nodes)[0].0.clone()
    }

    /// None while the lock is held, otherwise the reason why not. Set before another client can acquire it.
    #[getter]
    fn lost(&self) -> Option<String> {
        self.0.lost()
    }

    /// The number of seconds for which no other client can acquire the lock, even if the connection fails.
    #[getter]
    fn safe_for(&self) -> f64 {
        self.0.safe_for()
    }

    /// Return an operation that fails a `multi` if the lock node no longer exists.
    fn check(&self) -> Op {
        check(self.path())
    }

    /// Downgrade a write lock to a read lock, without letting another writer in.
    fn step_down(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let (handle, state) = (self.0.clone(), self.0.state()?);
        self.0.call_mode.run(py, async move {
            if let Some(AcquiredLock::One(hold)) = &*state.acquired.read().await {
                *lock(&state.until) = hold.safe_until().into_std();
            }
            let mut acquired = state.change().await;
            if let Some(acquired) = &mut *acquired {
                if let AcquiredLock::One(hold) = acquired {
                    hold.step_down().await?;
                }
                *lock(&handle.nodes) = nodes(acquired);
            }
            Ok(Value::None)
        })
    }

    /// Wait until the lock is lost or released, and return the reason.
    fn wait_lost(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.0.wait_lost(py)
    }

    /// Release the lock. Does nothing if it is already released, or in a forked child.
    fn release(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.0.release(py)
    }

    #[getter]
    fn _released(&self) -> bool {
        self.0.is_released()
    }

    /// Releases it in the background, for a caller that was cancelled before it received this object.
    fn _discard(&self) {
        drop(self.0.state.take());
    }

    fn __repr__(&self) -> String {
        format!("Hold(path={:?}, fence={})", self.path(), self.fence())
    }
}

/// Several locks acquired together.
#[pyclass(frozen, module = "zooid")]
pub(crate) struct Holds(HoldHandle);

#[pymethods]
impl Holds {
    /// The fencing token of each lock, by lock path. See `Hold.fence`.
    #[getter]
    fn fences<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let fences = PyDict::new(py);
        for (node, fence) in &*lock(&self.0.nodes) {
            let path = node.rsplit_once('/').map_or("", |(path, _)| path);
            fences.set_item(path, fence)?;
        }
        Ok(fences)
    }

    /// None while all locks are held, otherwise the reason why one is not.
    #[getter]
    fn lost(&self) -> Option<String> {
        self.0.lost()
    }

    /// The number of seconds for which no other client can acquire any of the locks.
    #[getter]
    fn safe_for(&self) -> f64 {
        self.0.safe_for()
    }

    /// Return operations that fail a `multi` if any lock node no longer exists.
    fn checks(&self) -> Vec<Op> {
        let nodes = lock(&self.0.nodes);
        nodes.iter().map(|(node, _)| check(node.clone())).collect()
    }

    /// Wait until a lock is lost or released, and return the reason.
    fn wait_lost(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.0.wait_lost(py)
    }

    /// Release all locks. Does nothing if they are already released, or in a forked child.
    fn release(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.0.release(py)
    }

    #[getter]
    fn _released(&self) -> bool {
        self.0.is_released()
    }

    /// Releases it in the background, for a caller that was cancelled before it received this object.
    fn _discard(&self) {
        drop(self.0.state.take());
    }

    fn __repr__(&self) -> String {
        format!("Holds({:?})", lock(&self.0.nodes))
    }
}
