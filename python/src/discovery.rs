//! Service registration and client-side load balancing.

use std::hash::{Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyType;
use zooid_recipes::{
    PersistentNodeStatus, Provider, RecipeOptions, Registration, SelectedInstance,
    ServiceHealthCheck, ServiceType, Strategy,
};

use crate::call_mode::{CallMode, seconds};
use crate::error::CallError;
use crate::json::Json;
use crate::resource::Resource;
use crate::runtime::{ProcessLocal, Session, handle};
use crate::value::{Value, reduce};

/// The Python names of the strategies.
const STRATEGIES: [(&str, Strategy); 5] = [
    ("round-robin", Strategy::RoundRobin),
    ("random", Strategy::Random),
    ("sticky", Strategy::Sticky),
    ("least-loaded", Strategy::LeastLoaded),
    ("weighted", Strategy::Weighted),
];

/// A service registry, compatible with Curator and Spring Cloud.
#[pyclass(frozen, module = "zooid")]
pub(crate) struct Discovery {
    discovery: ProcessLocal<zooid_recipes::Discovery>,
    session: Session,
    call_mode: CallMode,
}

impl Discovery {
    pub(crate) fn new(
        session: &Session,
        call_mode: &CallMode,
        path: &str,
        setup: RecipeOptions,
    ) -> PyResult<Discovery> {
        Ok(Discovery {
            discovery: ProcessLocal::new(zooid_recipes::Discovery::with(
                &session.get()?,
                path,
                setup,
            )),
            session: session.clone(),
            call_mode: call_mode.clone(),
        })
    }
}

/// `http://HOST/PATH`, `HOST:PORT`, or a command as a list.
#[derive(FromPyObject)]
pub(crate) enum HealthCheck {
    Address(String),
    Command(Vec<String>),
}

impl HealthCheck {
    fn health(self, every: f64) -> Result<ServiceHealthCheck, CallError> {
        let health = match self {
            HealthCheck::Address(address) if address.contains("://") => {
                ServiceHealthCheck::http(&address)?
            }
            HealthCheck::Address(address) => ServiceHealthCheck::tcp(&address),
            HealthCheck::Command(command) => ServiceHealthCheck::command(command),
        };
        Ok(match seconds(every) {
            Ok(every) => health.every(every),
            Err(_) => health,
        })
    }
}

#[pymethods]
impl Discovery {
    /// Register an instance until `unregister`, the end of `with`, or `Client.close`. It survives session expiry.
    ///
    /// `id`: an instance that restarts with the same ID replaces its old registration.
    /// `payload`: any JSON value. The `weighted` strategy reads its `weight` key.
    /// `uri`: a template such as `{scheme}://{address}:{port}/api`.
    /// `stays`: keep the registration after the client closes.
    /// `health`: `http://HOST/PATH`, `HOST:PORT`, or a command as a list. The instance is listed only while this check
    /// passes.
    /// `every`: the interval between health checks, in seconds.
    #[pyo3(signature = (name, address=None, port=None, *, id=None, ssl_port=None, payload=None, uri=None, enabled=true,
        stays=false, health=None, every=5.0))]
    #[expect(
        clippy::too_many_arguments,
        reason = "they are keyword arguments in Python"
    )]
    fn register(
        &self,
        py: Python<'_>,
        name: &str,
        address: Option<String>,
        port: Option<u16>,
        id: Option<String>,
        ssl_port: Option<u16>,
        payload: Option<Json>,
        uri: Option<&str>,
        enabled: bool,
        stays: bool,
        health: Option<HealthCheck>,
        every: f64,
    ) -> PyResult<Py<PyAny>> {
        let mut instance = zooid_recipes::Instance::new(name);
        instance.id = id.unwrap_or(instance.id);
        instance.address = address;
        instance.port = port;
        instance.ssl_port = ssl_port;
        instance.uri_spec = uri.map(Into::into);
        instance.enabled = enabled;
        if let Some(payload) = &payload {
            instance = instance.payload(payload);
        }
        if stays {
            instance.service_type = ServiceType::Permanent;
        }
        seconds(every)?;
        let health = health.map(|check| check.health(every)).transpose();
        let health = health.map_err(|error| error.raise(py))?;
        let (discovery, call_mode) = (self.discovery.get()?.clone(), self.call_mode.clone());
        let owner = self.session.shared()?.clone();
        self.call_mode.run_cancellable(py, async move {
            let registration = match health {
                Some(health) => discovery.register_while(instance, health).await?,
                None => discovery.register(instance).await?,
            };
            Ok(Value::lazy(move |py| {
                let listed = PyRegistration {
                    path: registration.path().to_owned(),
                    registration: Resource::new(registration, owner),
                    call_mode,
                };
                Ok(Py::new(py, listed)?.into_any())
            }))
        })
    }

    /// Return the names of all services.
    fn services(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let discovery = self.discovery.get()?.clone();
        self.call_mode.run(
            py,
            async move { Ok(Value::Texts(discovery.services().await?)) },
        )
    }

    /// Return all instances of a service, including disabled ones.
    fn instances(&self, py: Python<'_>, name: String) -> PyResult<Py<PyAny>> {
        let discovery = self.discovery.get()?.clone();
        self.call_mode.run(py, async move {
            Ok(instances(discovery.instances(&name).await?))
        })
    }

    /// Return a load balancer over the instances of a service.
    ///
    /// `strategy` is `round-robin`, `random`, `sticky`, `least-loaded` or `weighted`.
    #[pyo3(signature = (name, strategy="round-robin"))]
    fn provider(&self, name: &str, strategy: &str) -> PyResult<PyProvider> {
        let known = STRATEGIES.iter().find(|(known, _)| *known == strategy);
        let Some((_, strategy)) = known else {
            let names = STRATEGIES.map(|(name, _)| name).join(", ");
            return Err(PyValueError::new_err(format!(
                "unknown strategy {strategy:?}: expected one of {names}"
            )));
        };
        // The provider spawns a task.
        let handle = handle()?;
        let _inside = handle.enter();
        let provider = self.discovery.get()?.provider(name, *strategy);
        Ok(PyProvider {
            name: name.to_owned(),
            provider: ProcessLocal::new(provider),
            call_mode: self.call_mode.clone(),
        })
    }
}

fn instances(found: Vec<zooid_recipes::Instance>) -> Value {
    Value::lazy(move |py| {
        let found = found.into_iter().map(|one| Py::new(py, Instance(one)));
        let found = found.collect::<PyResult<Vec<_>>>()?;
        Ok(found.into_pyobject(py)?.into_any().unbind())
    })
}

/// A registered instance of a service.
#[pyclass(frozen, eq, hash, subclass, module = "zooid")]
#[derive(PartialEq, Eq)]
pub(crate) struct Instance(zooid_recipes::Instance);

impl Hash for Instance {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.0.name, &self.0.id).hash(state);
    }
}

#[pymethods]
impl Instance {
    /// The service name.
    #[getter]
    fn name(&self) -> &str {
        &self.0.name
    }
    /// The instance ID, unique within the service.
    #[getter]
    fn id(&self) -> &str {
        &self.0.id
    }
    /// The host name or IP address.
    #[getter]
    fn address(&self) -> Option<&str> {
        self.0.address.as_deref()
    }
    /// The plaintext port.
    #[getter]
    fn port(&self) -> Option<u16> {
        self.0.port
    }
    /// The TLS port.
    #[getter]
    fn ssl_port(&self) -> Option<u16> {
        self.0.ssl_port
    }
    /// The URI built from the registered template, by default `http://ADDRESS:PORT`.
    #[getter]
    fn uri(&self) -> String {
        self.0.uri()
    }
    /// The decoded JSON payload.
    #[getter]
    fn payload(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self.0.read_payload::<Json>() {
            Some(payload) => payload.to_py(py),
            None => Ok(py.None()),
        }
    }
    /// Whether the instance accepts requests.
    #[getter]
    fn enabled(&self) -> bool {
        self.0.enabled
    }
    /// The registration time, in Unix seconds.
    #[getter]
    fn since(&self) -> f64 {
        self.0.registered_ms as f64 / 1000.0
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        reduce::<Instance>(py, self.0.to_json())
    }

    #[classmethod]
    fn _restore(_class: &Bound<'_, PyType>, json: &str) -> PyResult<Instance> {
        let instance = zooid_recipes::Instance::from_json(json.as_bytes());
        instance
            .map(Instance)
            .map_err(|error| PyValueError::new_err(error.to_string()))
    }

    fn __repr__(&self) -> String {
        let (name, id, uri) = (&self.0.name, &self.0.id, self.0.uri());
        format!("Instance(name={name:?}, id={id:?}, uri={uri:?})")
    }
}

/// A client-side load balancer over the instances of one service.
#[pyclass(frozen, name = "Provider", module = "zooid")]
pub(crate) struct PyProvider {
    name: String,
    provider: ProcessLocal<Provider>,
    call_mode: CallMode,
}

#[pymethods]
impl PyProvider {
    /// Select an enabled instance that Spring has not drained. Raise `NoInstanceError` if there is none.
    fn choose(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let (provider, name) = (self.provider.get()?.clone(), self.name.clone());
        self.call_mode.run(py, async move {
            let choice = provider.choose().await?;
            let choice = choice.ok_or(CallError::NoInstance(name))?;
            Ok(Value::lazy(move |py| {
                let instance = Instance((*choice).clone());
                let choice = Mutex::new(Some(ProcessLocal::new(choice)));
                let chosen = PyClassInitializer::from(instance).add_subclass(PyChoice { choice });
                Ok(Py::new(py, chosen)?.into_any())
            }))
        })
    }

    /// Return all instances, including disabled ones.
    fn instances(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let provider = self.provider.get()?.clone();
        self.call_mode.run(
            py,
            async move { Ok(instances(provider.instances().await?)) },
        )
    }
}

/// An instance selected by a `Provider`.
///
/// It counts as in use inside a `with` block. An `OSError` in the block, such as a timeout, counts as a failure.
#[pyclass(frozen, extends = Instance, name = "Choice", module = "zooid")]
pub(crate) struct PyChoice {
    choice: Mutex<Option<ProcessLocal<SelectedInstance>>>,
}

impl PyChoice {
    fn take(&self) -> Option<SelectedInstance> {
        let mut choice = self.choice.lock().unwrap_or_else(PoisonError::into_inner);
        choice.take().and_then(ProcessLocal::take)
    }
}

#[pymethods]
impl PyChoice {
    /// Report a failed request. After two failures, the provider skips the instance temporarily.
    fn failed(&self) {
        if let Some(choice) = self.take() {
            choice.failed();
        }
    }

    /// Report that the instance is no longer in use.
    fn done(&self) {
        drop(self.take());
    }

    fn __enter__(this: Py<Self>) -> Py<Self> {
        this
    }

    #[pyo3(signature = (_kind, error, _trace))]
    fn __exit__(
        &self,
        _kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        _trace: &Bound<'_, PyAny>,
    ) {
        match error.is_instance_of::<PyOSError>() {
            true => self.failed(),
            false => self.done(),
        }
    }
}

/// A service instance registered by this client.
#[pyclass(frozen, name = "Registration", module = "zooid")]
pub(crate) struct PyRegistration {
    path: String,
    registration: Resource<Registration>,
    call_mode: CallMode,
}

#[pymethods]
impl PyRegistration {
    /// The path of the instance's node.
    #[getter]
    fn path(&self) -> &str {
        &self.path
    }

    /// Whether other clients can see the instance.
    #[getter]
    fn listed(&self) -> PyResult<bool> {
        let presence = self
            .registration
            .with(|registration| registration.presence())?;
        Ok(presence == Some(PersistentNodeStatus::Present))
    }

    /// Change the given fields in the background. Omitted fields keep their values.
    #[pyo3(signature = (*, address=None, port=None, payload=None, enabled=None))]
    fn update(
        &self,
        address: Option<String>,
        port: Option<u16>,
        payload: Option<Json>,
        enabled: Option<bool>,
    ) -> PyResult<()> {
        self.registration.with(|registration| {
            registration.update(|instance| {
                instance.address = address.or(instance.address.take());
                instance.port = port.or(instance.port);
                instance.enabled = enabled.unwrap_or(instance.enabled);
                if let Some(payload) = &payload {
                    *instance = instance.clone().payload(payload);
                }
            });
        })?;
        Ok(())
    }

    /// Remove the registration. Does nothing if it is already removed.
    fn unregister(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Some(registration) = self.registration.take() else {
            return self.call_mode.nothing(py);
        };
        self.call_mode.run(
            py,
            async move { Ok(registration.unregister().await?.into()) },
        )
    }

    /// Releases it in the background, for a caller that was cancelled before it received this object.
    fn _discard(&self) {
        drop(self.registration.take());
    }

    fn __enter__(this: Py<Self>) -> Py<Self> {
        this
    }

    #[pyo3(signature = (*_error))]
    fn __exit__(&self, py: Python<'_>, _error: &Bound<'_, PyAny>) -> PyResult<()> {
        // An asyncio client returns a future here, which `with` would take as "suppress the exception".
        self.unregister(py).map(drop)
    }

    fn __aenter__(this: Py<Self>, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let call_mode = this.get().call_mode.clone();
        call_mode.ready(py, this.into_any())
    }

    #[pyo3(signature = (*_error))]
    fn __aexit__(&self, py: Python<'_>, _error: &Bound<'_, PyAny>) -> PyResult<Py<PyAny>> {
        self.unregister(py)
    }
}
