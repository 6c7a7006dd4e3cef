//! Gives an administrator a session and control requests on the members of an ensemble.

pub(crate) mod member_tls;

use std::fmt;
use std::pin::Pin;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use tokio::sync::{Mutex, OnceCell};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_client::{Client, Options, Security, Tls};
use zooid_config::Config;
use zooid_node::administrators::{LOCAL, hash};
use zooid_node::auth::SUPER;
pub use zooid_probe::control::CallError;
use zooid_probe::{ProbeDepth, Prober, control};
use zooid_proto::admin::AdminSecret;
use zooid_runtime::control::Operation;
use zooid_runtime::control::credentials::{ListCredentials, ListedCredential};
use zooid_runtime::security::admin_token::{AdminToken, TOKEN_FILE};

use crate::access::credentials;

/// How long each member may take to answer while the ensemble is discovered.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A session or a temporary credential that cannot be removed in this time is left to expire.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The lifetime of a temporary credential. It is replaced after half of this time.
const DELEGATION_TTL: Duration = Duration::from_secs(3600);

/// How long a member may take to apply a committed credential.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);
const REPLICATION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The target of a control request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberEndpoint {
    /// The server ID, if it is known.
    pub id: Option<i64>,
    /// The client address. It is empty if the membership does not reveal it.
    pub address: String,
}

impl MemberEndpoint {
    /// Names a member.
    pub fn new(id: Option<i64>, address: impl Into<String>) -> MemberEndpoint {
        MemberEndpoint {
            id,
            address: address.into(),
        }
    }
}

impl fmt::Display for MemberEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.id, self.address.as_str()) {
            (Some(id), "") => write!(f, "server.{id}"),
            (Some(id), address) => write!(f, "server.{id} ({address})"),
            (None, address) => f.write_str(address),
        }
    }
}

/// An administrator of one ensemble.
///
/// The local token is valid on one member, and a super user's login only in a session. Both reach further with a
/// temporary credential, which they store on first use.
pub struct Administrator {
    servers: String,
    security: Security,
    auth: Vec<(String, Vec<u8>)>,
    local_config: Option<Config>,
    /// The other members' TLS port, if only the local member is reached on its plaintext port.
    secure_port: Option<u16>,
    session: OnceCell<Client>,
    /// The time and the result of the last attempt to store a temporary credential.
    delegation: Mutex<Option<(Instant, Result<AdminSecret, String>)>>,
}

impl Administrator {
    /// Acts as the owner of a running server's data directory. `tls` replaces the server's own stores on the TLS
    /// ports.
    ///
    /// # Errors
    /// The token or a store cannot be read.
    pub fn local(config: Config, tls: Option<Tls>) -> anyhow::Result<Administrator> {
        let token = AdminToken::read_current(&config.data_dir).map_err(|error| {
            anyhow!(
                "cannot read {}: {error}. Run this on the host of a running member, as the server's user or root, \
                 with its --config or --data-dir; or select an administrator's --context",
                config.data_dir.join(TOKEN_FILE).display()
            )
        })?;
        let own_host = token.address.ip().to_string();
        let (secure_port, tls) = match token.uses_tls {
            true => (None, Some(member_tls::for_all(&config, own_host, tls)?)),
            false => member_tls::for_other_hosts(&config, own_host, tls)?.unzip(),
        };
        let security = Security { tls, login: None }.with_administrator(token.secret);
        Ok(Administrator {
            local_config: Some(config),
            secure_port,
            ..Administrator::remote(&token.address.to_string(), security, Vec::new())
        })
    }

    /// Acts with an administrator's secret, or with the super user's login.
    pub fn remote(
        servers: &str,
        security: Security,
        auth: Vec<(String, Vec<u8>)>,
    ) -> Administrator {
        Administrator {
            servers: servers.to_owned(),
            security,
            auth,
            local_config: None,
            secure_port: None,
            session: OnceCell::new(),
            delegation: Mutex::new(None),
        }
    }

    /// The configuration that [`Administrator::local`] was given.
    pub fn local_config(&self) -> Option<&Config> {
        self.local_config.as_ref()
    }

    /// The member whose token this administrator holds. Calls to it need no quorum.
    pub fn local_member(&self) -> Option<MemberEndpoint> {
        let ensemble = self.local_config()?.ensemble.as_ref();
        Some(MemberEndpoint::new(
            ensemble.map(|it| it.sid),
            &self.servers,
        ))
    }

    /// Returns the session, which the first call opens.
    ///
    /// # Errors
    /// No server accepts the session or the credentials.
    pub async fn session(&self) -> anyhow::Result<&Client> {
        let connect = async || {
            let client =
                zooid_probe::connect(&self.servers, Options::default(), &self.security).await?;
            for (scheme, credentials) in &self.auth {
                client.add_auth(scheme, credentials).await?;
            }
            Ok(client)
        };
        self.session.get_or_try_init(connect).await
    }

    /// Returns a prober with a credential that all members accept, or without one if none can be stored.
    ///
    /// # Errors
    /// An address is invalid.
    pub async fn prober(&self) -> anyhow::Result<Prober> {
        let own = self.prober_with(&self.servers, self.security.clone())?;
        if self.local_config.is_some()
            && own
                .srvr(&self.servers)
                .await
                .is_ok_and(|it| it.mode == "standalone")
        {
            return Ok(own);
        }
        let security = self.ensemble_security().await;
        let security = security.unwrap_or_else(|_| self.without_token());
        self.prober_with(&self.servers, security)
    }

    /// Returns a prober that has only a remote caller's own login.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn login_prober(&self) -> anyhow::Result<Prober> {
        self.prober_with(&self.servers, self.without_token())
    }

    fn prober_with(&self, servers: &str, security: Security) -> anyhow::Result<Prober> {
        let prober = Prober::new(Some(servers), None, 0, security).map_err(anyhow::Error::msg)?;
        let prober = (self.secure_port().into_iter()).fold(prober, Prober::with_secure_port);
        Ok(prober
            .with_auth(self.auth.clone())
            .best_effort(PROBE_TIMEOUT))
    }

    /// Discovers the members, including those that are down.
    ///
    /// # Errors
    /// An address is invalid, or leads to several members.
    pub async fn members(&self) -> anyhow::Result<Vec<MemberEndpoint>> {
        let survey = self.prober().await?.collect(ProbeDepth::All).await;
        if let Some((addresses, _)) = survey.shared().iter().find(|(_, ids)| ids.len() > 1) {
            bail!(
                "{} leads to several members: list each member in --server",
                addresses.join(", ")
            );
        }
        let located = survey
            .members()
            .map(|one| MemberEndpoint::new(one.id, &one.address));
        let unlocated = survey
            .unknown()
            .iter()
            .map(|id| MemberEndpoint::new(Some(*id), ""));
        let mut members = Vec::from_iter(located.chain(unlocated));
        members.dedup_by(|a, b| a.id.is_some() && a.id == b.id);
        Ok(members)
    }

    /// Runs an operation on one member.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<O: Operation>(
        &self,
        member: &MemberEndpoint,
        operation: &O,
    ) -> Result<O::Reply, CallError> {
        self.prepare_call(member, operation).await.await
    }

    /// Runs an operation on all members concurrently.
    ///
    /// # Errors
    /// As for [`Administrator::members`].
    pub async fn call_all<O: Operation>(
        &self,
        operation: &O,
    ) -> anyhow::Result<Vec<(MemberEndpoint, Result<O::Reply, CallError>)>> {
        Ok(self.call_each(&self.members().await?, operation).await)
    }

    /// Returns the replies of all members, and a message for each that gave none. Fails if none replied.
    pub(crate) async fn gather<O: Operation>(
        &self,
        operation: &O,
    ) -> anyhow::Result<(Vec<(MemberEndpoint, O::Reply)>, Vec<String>)> {
        let (mut replies, mut failures) = (Vec::new(), Vec::new());
        for (member, result) in self.call_all(operation).await? {
            match result {
                Ok(reply) => replies.push((member, reply)),
                Err(error) => failures.push(format!("{member}: {error}")),
            }
        }
        if replies.is_empty() {
            bail!(
                "no member accepted the request:\n  {}",
                failures.join("\n  ")
            );
        }
        Ok((replies, failures))
    }

    /// Runs an operation on these members concurrently, and returns the results in their order.
    pub async fn call_each<O: Operation>(
        &self,
        members: &[MemberEndpoint],
        operation: &O,
    ) -> Vec<(MemberEndpoint, Result<O::Reply, CallError>)> {
        let mut calls = JoinSet::new();
        for member in members {
            let (call, member) = (self.prepare_call(member, operation).await, member.clone());
            calls.spawn(async move { (member, call.await) });
        }
        let mut results = calls.join_all().await;
        results.sort_by_key(|(member, _)| members.iter().position(|one| one == member));
        results
    }

    /// Chooses the credential for a member, and returns a call that borrows nothing.
    async fn prepare_call<O: Operation>(
        &self,
        member: &MemberEndpoint,
        operation: &O,
    ) -> Pin<Box<dyn Future<Output = Result<O::Reply, CallError>> + Send>> {
        let security = match self.local_config.is_some() && member.address == self.servers {
            true => Ok(self.security.clone()),
            false => self.ensemble_security().await,
        };
        // A call without a credential still shows whether the member is up and supports it.
        let denial = security.as_ref().err().cloned();
        let security = security.unwrap_or_else(|_| self.without_token());
        let (address, name, request) = (
            member.address.clone(),
            O::NAME,
            serde_json::to_value(operation),
        );
        Box::pin(async move {
            if address.is_empty() {
                return Err(CallError::Unreachable(
                    "its client port is unknown: list all members in --server".to_owned(),
                ));
            }
            let request = request.map_err(|error| CallError::Refused(error.to_string()))?;
            match control::call(&address, &security, name, &request, CALL_TIMEOUT).await {
                Err(CallError::Denied(why)) => Err(CallError::Denied(denial.unwrap_or(why))),
                result => result,
            }
        })
    }

    pub(crate) fn into_session_settings(self) -> (String, Security) {
        (self.servers, self.security)
    }

    pub(crate) fn secure_port(&self) -> Option<u16> {
        self.secure_port
    }

    pub(crate) fn session_id(&self) -> Option<i64> {
        Some(self.session.get()?.credentials().id)
    }

    pub(crate) fn own_hash(&self) -> Option<String> {
        self.security.administrator().map(hash)
    }

    pub(crate) async fn temporary_hash(&self) -> Option<String> {
        self.delegation
            .lock()
            .await
            .as_ref()?
            .1
            .as_ref()
            .ok()
            .map(hash)
    }

    /// The local token is sent only to its own server.
    fn without_token(&self) -> Security {
        let mut security = self.security.clone();
        security.login.take_if(|_| self.local_config.is_some());
        security
    }

    /// Returns settings whose secret every member accepts.
    async fn ensemble_security(&self) -> Result<Security, String> {
        if self.local_config.is_none() && self.security.administrator().is_some() {
            return Ok(self.security.clone());
        }
        let mut delegation = self.delegation.lock().await;
        let secret = match &*delegation {
            Some((at, Ok(secret))) if at.elapsed() < DELEGATION_TTL / 2 => Ok(secret.clone()),
            Some((at, Err(why))) if at.elapsed() < CALL_TIMEOUT => Err(why.clone()),
            _ => {
                let name = if self.local_config.is_some() {
                    LOCAL
                } else {
                    SUPER
                };
                let stored = async {
                    let secret = credentials::generate()?;
                    self.store(name, &secret, Some(DELEGATION_TTL))
                        .await
                        .map(|()| secret)
                };
                let stored = stored.await.map_err(|error| format!("{error:#}"));
                *delegation = Some((Instant::now(), stored.clone()));
                stored
            }
        };
        Ok(self.security.clone().with_administrator(secret?))
    }

    /// Stores a credential, waits until the running members accept it, and deletes expired ones.
    pub(crate) async fn store(
        &self,
        name: &str,
        secret: &AdminSecret,
        duration: Option<Duration>,
    ) -> anyhow::Result<()> {
        let session = self.session().await?;
        credentials::store(session, name, secret, duration).await?;
        let security = self.security.clone().with_administrator(secret.clone());
        let mut waits = JoinSet::new();
        let mut prober = self.prober_with(&self.servers, security.clone())?;
        for member in prober.collect(ProbeDepth::All).await.members() {
            if member.report.is_ok() {
                waits.spawn(timeout(
                    REPLICATION_TIMEOUT,
                    await_acceptance(member.address.clone(), security.clone()),
                ));
            }
        }
        let known = waits
            .join_all()
            .await
            .into_iter()
            .flatten()
            .flatten()
            .next();
        for expired in known.iter().flatten().filter(|one| one.is_expired) {
            // The next credential tries again.
            let _ = credentials::delete(session, &expired.hash).await;
        }
        Ok(())
    }

    /// Deletes the temporary credential and closes the session.
    pub async fn close(self) {
        let Some(session) = self.session.into_inner() else {
            return;
        };
        if let Some((_, Ok(secret))) = self.delegation.into_inner() {
            let _ = timeout(CLOSE_TIMEOUT, credentials::delete(&session, &hash(&secret))).await;
        }
        let _ = timeout(CLOSE_TIMEOUT, session.close()).await;
    }
}

async fn await_acceptance(address: String, security: Security) -> Option<Vec<ListedCredential>> {
    loop {
        match control::call(
            &address,
            &security,
            ListCredentials::NAME,
            &ListCredentials::default(),
            PROBE_TIMEOUT,
        )
        .await
        {
            Err(CallError::Denied(_)) => sleep(REPLICATION_POLL_INTERVAL).await,
            result => return result.ok(),
        }
    }
}
