//! Service registration and discovery.

mod instance;
mod load_balancing;
mod provider;

use std::time::{SystemTime, UNIX_EPOCH};

use zooid_client::{Client, ErrorCode};

use crate::cache::Node;
use crate::ephemeral::{EphemeralGuard, EphemeralSpec, join, with_retries};
use crate::error::Error;
use crate::health::ServiceHealthCheck;
use crate::options::RecipeOptions;
use crate::persistent_node::{
    AbortOnDrop, PersistentNode, PersistentNodeHandle, PersistentNodeStatus,
};

pub use instance::{Instance, ServiceType, UriSpec};
pub use load_balancing::Strategy;
pub use provider::{Provider, SelectedInstance};

/// A service registry under one node, compatible with Curator's `ServiceDiscovery` and Spring.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// use zooid_recipes::{Discovery, Instance, Strategy};
/// let discovery = Discovery::new(&client, "/services");
/// let me = discovery.register(Instance::new("web").address("10.0.0.5").port(8080)).await?;
///
/// let web = discovery.provider("web", Strategy::RoundRobin);
/// if let Some(instance) = web.choose().await? {
///     println!("{}", instance.uri());
/// }
/// me.unregister().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Discovery {
    client: Client,
    path: String,
    setup: RecipeOptions,
}

impl Discovery {
    /// Creates a handle to the registry at `path`.
    pub fn new(client: &Client, path: &str) -> Discovery {
        Discovery::with(client, path, RecipeOptions::default())
    }

    /// Like [`Discovery::new`], but with a custom [`RecipeOptions`], such as an ACL.
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Discovery {
        Discovery {
            client: client.clone(),
            path: path.to_owned(),
            setup,
        }
    }

    /// Registers an instance and waits until it is visible to other clients.
    ///
    /// The instance stays registered, across session expiry, until [`Registration::unregister`]. An
    /// instance with the same ID, such as one left from before a restart, is replaced atomically.
    ///
    /// # Errors
    ///
    /// Fails if the name or ID is not a valid path component, or if the servers reject the node.
    pub async fn register(&self, instance: Instance) -> Result<Registration, Error> {
        let registration = self.begin(instance, false).await?;
        registration.present().await?;
        Ok(registration)
    }

    /// Registers an instance for as long as its health check passes.
    ///
    /// The instance is not visible until the first check succeeds. Use [`Registration::present`] to
    /// wait for that.
    ///
    /// # Errors
    ///
    /// Fails if the name or ID is not a valid path component. Also fails for
    /// [`ServiceType::DynamicSequential`], which would reappear with a different sequence number.
    pub async fn register_while(
        &self,
        instance: Instance,
        health: ServiceHealthCheck,
    ) -> Result<Registration, Error> {
        if instance.service_type == ServiceType::DynamicSequential {
            return Err(Error::Misuse {
                path: join(&self.path, &instance.name),
                problem: "a sequential instance cannot have a health check: register it as dynamic",
            });
        }
        let mut registration = self.begin(instance, true).await?;
        let wanted = registration.node.desired_state();
        let path = registration.path().to_owned();
        let watch = health.watch(move |state| {
            match &state {
                Ok(()) => tracing::info!(%path, "health check passed; instance registered"),
                Err(problem) => {
                    tracing::warn!(%path, %problem, "health check failed; deregistering the instance")
                }
            }
            wanted.send_modify(|wanted| wanted.is_suspended = state.is_err());
        });
        registration.health = Some(AbortOnDrop(tokio::spawn(watch)));
        Ok(registration)
    }

    /// Fails for a payload that would break Spring Cloud's lookups of the whole service.
    async fn check_payload(&self, instance: &Instance) -> Result<(), Error> {
        if instance.payload.as_deref().is_none_or(|it| it == "null")
            || instance.has_spring_payload()
        {
            return Ok(());
        }
        let others = match self.instances(&instance.name).await {
            // A client may be allowed to register, but not to look others up.
            Err(Error::Client(error)) if error.code() == Some(ErrorCode::NoAuth) => Vec::new(),
            others => others?,
        };
        if others
            .iter()
            .any(|other| other.id != instance.id && other.has_spring_payload())
        {
            return Err(Error::Misuse {
                path: join(&self.path, &instance.name),
                problem: "this service has Spring Cloud instances, and Spring fails on any other payload: omit the payload (--data), or use \
                          {\"@class\":\"org.springframework.cloud.zookeeper.discovery.ZookeeperInstance\",\"metadata\":{\"KEY\":\"VALUE\"}}",
            });
        }
        Ok(())
    }

    async fn begin(
        &self,
        mut instance: Instance,
        is_withheld: bool,
    ) -> Result<Registration, Error> {
        for part in [&instance.name, &instance.id] {
            if part.is_empty() || part.contains('/') {
                return Err(Error::Misuse {
                    path: join(&self.path, &instance.name),
                    problem: "the name and ID of an instance must be non-empty and contain no slash",
                });
            }
        }
        self.check_payload(&instance).await?;
        if instance.registered_ms == 0 {
            let since = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            instance.registered_ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
        }
        let parent = join(&self.path, &instance.name);
        let setup = self.setup.clone().data(instance.to_json());
        let mut path = join(&parent, &instance.id);
        if instance.service_type == ServiceType::DynamicSequential {
            let wanted = EphemeralSpec {
                client: self.client.renew_session().await?,
                parent,
                names: vec![instance.id.clone()],
                sequential: true,
            };
            let own = EphemeralGuard::create(wanted, &setup).await?;
            path = own.node().path.clone();
            // From here on, a `PersistentNode` maintains it like any other instance.
            own.forget();
        }
        let mut node = PersistentNode::with(&self.client, &path, setup).replaces_existing();
        if matches!(
            instance.service_type,
            ServiceType::Static | ServiceType::Permanent
        ) {
            node = node.outlives_process();
        }
        Ok(Registration {
            instance,
            health: None,
            node: node.start_unless_suspended(is_withheld),
        })
    }

    /// Returns the sorted names of all services, including those without instances.
    pub async fn services(&self) -> Result<Vec<String>, Error> {
        let client = self.client.renew_session().await?;
        match with_retries(|| client.get_children(&self.path)).await {
            Ok((mut names, _)) => {
                names.sort_unstable();
                Ok(names)
            }
            Err(error) if error.is_no_node() => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns all instances of a service, including disabled ones. Undecodable nodes are skipped.
    pub async fn instances(&self, service: &str) -> Result<Vec<Instance>, Error> {
        let client = self.client.renew_session().await?;
        let nodes = crate::cache::children(&client, &join(&self.path, service)).await?;
        let read = |(_, node): (String, Node)| Instance::from_json(&node.data?).ok();
        Ok(nodes.into_iter().filter_map(read).collect())
    }

    /// Creates a provider that tracks a service's instances and selects among them.
    pub fn provider(&self, service: &str, strategy: Strategy) -> Provider {
        Provider::new(&self.client, &join(&self.path, service), strategy)
    }
}

/// A registered instance. Dropping it unregisters the instance in the background, unless it is
/// [static](ServiceType::Static) or [permanent](ServiceType::Permanent).
#[derive(Debug)]
pub struct Registration {
    instance: Instance,
    /// Must be dropped before `kept`, because the task holds a sender that keeps the node alive.
    health: Option<AbortOnDrop>,
    node: PersistentNodeHandle,
}

impl Registration {
    /// Returns the registered instance.
    pub fn instance(&self) -> &Instance {
        &self.instance
    }

    /// Returns the path of the instance's node.
    pub fn path(&self) -> &str {
        self.node.path()
    }

    /// Waits until the instance is visible to other clients.
    ///
    /// # Errors
    ///
    /// Fails if the servers reject the node or the client was closed.
    pub async fn present(&self) -> Result<(), Error> {
        self.node.present().await
    }

    /// Returns the state of the instance's node.
    pub fn presence(&self) -> PersistentNodeStatus {
        self.node.presence()
    }

    /// Waits for the presence to change and returns the new value.
    pub async fn changed(&mut self) -> PersistentNodeStatus {
        self.node.changed().await
    }

    /// Modifies the instance, for example to disable it. Changes to its name or ID are ignored.
    pub fn update(&mut self, change: impl FnOnce(&mut Instance)) {
        let (name, id) = (self.instance.name.clone(), self.instance.id.clone());
        change(&mut self.instance);
        (self.instance.name, self.instance.id) = (name, id);
        self.node.set(self.instance.to_json());
    }

    /// Unregisters the instance and waits until its node is deleted.
    pub async fn unregister(self) -> Result<(), Error> {
        drop(self.health);
        self.node.remove().await
    }
}
