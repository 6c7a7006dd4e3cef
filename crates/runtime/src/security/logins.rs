//! Authenticates clients with SASL and reloads the credential files when they change.

pub use crate::platform::file_stamp::{FileStamp, stamp};
use crate::security::certificates::leave_no_core_dumps;
use crate::state::error::StartError;
use parking_lot::{Mutex, RwLock};
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use zooid_config::{
    AcceptedPeerCredentials, Config, MemberLogin, MemberSources, MembersSasl, Policy, SaslConfig,
    password_text_under,
};
use zooid_kerberos as kerberos;
use zooid_node::auth::sasl::SaslAcceptorFactory;
use zooid_node::{AuthRequest, AuthResult, PolicyState, ServerState};
use zooid_sasl::principal::{PrincipalMapper, Rules, default_realm};
use zooid_sasl::{Acceptor, AcceptorStep, PasswordAcceptor, SaslError, Service, Users};

/// How often the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Limits the number of logins verified concurrently.
static LOGIN_PERMITS: Semaphore = Semaphore::const_new(8);

/// The login timeout, including time in the queue. The Java client gives up after about as long.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The Kerberos configuration file, unless `KRB5_CONFIG` overrides it.
const KRB5_CONF: &str = "/etc/krb5.conf";

/// The users and keys of a server.
struct SaslProvider {
    /// Names the files. It is locked while they are read, so that an older read never wins.
    config: Mutex<SaslConfig>,
    current: RwLock<ActiveCredentials>,
    policy: Arc<PolicyState>,
    names: Arc<PrincipalMapper>,
}

#[derive(Clone)]
struct ActiveCredentials {
    users: Option<Arc<Users>>,
    kerberos: Option<kerberos::Service>,
    /// What the users were made from.
    passwords: Passwords,
    policy: Arc<Policy>,
}

#[derive(Clone)]
enum Passwords {
    /// The reloader reads and watches the files.
    Member(Arc<MemberSources>),
    /// The content of the password file of a server that cannot reload.
    File(Option<Arc<[u8]>>),
}

/// The first byte of an initial Kerberos token. Password tokens are text.
const KERBEROS: u8 = 0x60;

/// Checks that the Kerberos keys for clients and members can be loaded. Does not contact the KDC.
pub fn check(config: &Config) -> Result<(), StartError> {
    ActiveCredentials::read(&config.sasl, &PolicyState::default()).map_err(StartError::Logins)?;
    let members = config.ensemble.as_ref().and_then(|own| own.sasl.as_ref());
    members.map_or(Ok(()), check_member_keys)
}

/// Checks that the Kerberos keys for connections between members can be loaded.
pub fn check_member_keys(config: &MembersSasl) -> Result<(), StartError> {
    let accepts = match &config.server {
        AcceptedPeerCredentials::Kerberos(own) => Some(own),
        AcceptedPeerCredentials::Users(_) => None,
    };
    let connects = match &config.learner {
        Some(MemberLogin::Kerberos(own)) => Some(own).filter(|own| own.keytab.is_some()),
        _ => None,
    };
    for own in accepts.into_iter().chain(connects) {
        kerberos::Service::open(own).map_err(unusable_member_keys)?;
    }
    Ok(())
}

pub(crate) fn unusable_member_keys(error: impl std::fmt::Display) -> StartError {
    StartError::Tls(format!("Kerberos between members: {error}"))
}

/// Enables SASL if any credentials are configured, and watches their files until shutdown.
pub fn start(config: &Config, shared: &ServerState) -> Result<(), StartError> {
    let current = ActiveCredentials::read(&config.sasl, &shared.policy);
    let current = current.map_err(StartError::Logins)?;
    if !current.is_empty() {
        install(&config.sasl, current, shared);
    }
    Ok(())
}

fn install(sasl: &SaslConfig, current: ActiveCredentials, shared: &ServerState) {
    let logins = Arc::new(SaslProvider {
        config: Mutex::new(sasl.clone()),
        current: RwLock::new(current),
        policy: shared.policy.clone(),
        names: Arc::new(names(sasl)),
    });
    let _ = shared.exchanges.set(logins.clone());
    tokio::spawn(watch(logins));
}

/// Switches to the credentials of a reloaded configuration. Even without any, the policy can then add users.
pub(crate) fn reload(config: &Config, shared: &ServerState) -> Result<(), String> {
    if config.sasl.password_file.is_some() {
        leave_no_core_dumps();
    }
    match shared.exchanges.get() {
        Some(provider) => provider.reload(&config.sasl),
        None => ActiveCredentials::read(&config.sasl, &shared.policy)
            .map(|current| install(&config.sasl, current, shared)),
    }
}

/// Verifies a client's token on a blocking thread. Concurrency and duration are bounded, because
/// Kerberos can wait on the network and slow password hashes compete with requests for CPU.
pub async fn verify_credentials(proof: AuthRequest) -> Result<AuthResult, String> {
    let judging = async {
        let place = LOGIN_PERMITS
            .acquire()
            .await
            .expect("the login semaphore is never closed");
        let judged = tokio::task::spawn_blocking(move || {
            let _place = place;
            proof.verify()
        });
        judged.await.map_err(|error| error.to_string())
    };
    let late = |_| {
        format!(
            "SASL authentication timed out after {} s",
            LOGIN_TIMEOUT.as_secs()
        )
    };
    tokio::time::timeout(LOGIN_TIMEOUT, judging)
        .await
        .map_err(late)?
}

impl ActiveCredentials {
    /// Reads the files. Kerberos may block.
    fn read(sasl: &SaslConfig, state: &PolicyState) -> Result<ActiveCredentials, String> {
        let (policy, passwords) = match state.sources() {
            Some(sources) => (state.current(), Passwords::Member(sources)),
            None => (
                state.current(),
                Passwords::File(
                    sasl.read_password_file()
                        .map_err(|error| error.to_string())?
                        .map(Arc::from),
                ),
            ),
        };
        let found = sasl
            .logins_with(
                passwords.text(&policy).as_deref(),
                &Default::default(),
                random(),
            )
            .map_err(|error| error.to_string())?;
        let open = |login| kerberos::Service::open_with_replay_cache(login, &sasl.replay_cache);
        let service = found.kerberos.as_ref().map(open);
        Ok(ActiveCredentials {
            users: found.users.map(Arc::new),
            kerberos: service.transpose().map_err(|error| error.to_string())?,
            passwords,
            policy,
        })
    }

    fn is_empty(&self) -> bool {
        self.users.is_none() && self.kerberos.is_none()
    }
}

impl Passwords {
    fn text(&self, policy: &Policy) -> Option<Vec<u8>> {
        match self {
            Passwords::Member(sources) => sources.password_text(policy),
            Passwords::File(text) => password_text_under(policy, text.as_deref()),
        }
    }
}

impl SaslProvider {
    /// Whether the credentials were made from the current policy and files.
    fn is_current(&self) -> bool {
        let (policy, sources) = (self.policy.current(), self.policy.sources());
        let current = self.current.read();
        let has_sources = sources.is_none_or(
            |it| matches!(&current.passwords, Passwords::Member(own) if Arc::ptr_eq(own, &it)),
        );
        has_sources && Arc::ptr_eq(&current.policy, &policy)
    }

    /// Returns the credentials under the current policy, which the files may not include yet.
    fn credentials(&self) -> Result<ActiveCredentials, String> {
        if !self.is_current()
            && let config = self.config.lock()
            && !self.is_current()
        {
            let mut new = self.current.read().clone();
            new.policy = self.policy.current();
            new.passwords = self
                .policy
                .sources()
                .map_or(new.passwords, Passwords::Member);
            let found = config
                .logins_with(
                    new.passwords.text(&new.policy).as_deref(),
                    &Default::default(),
                    random(),
                )
                .map_err(|error| error.to_string())?;
            new.users = found.users.map(Arc::new);
            *self.current.write() = new;
        }
        Ok(self.current.read().clone())
    }
}

impl SaslAcceptorFactory for SaslProvider {
    fn begin(&self, first: &[u8]) -> Result<Box<dyn Acceptor>, SaslError> {
        let current = self.credentials().map_err(SaslError::new)?;
        let inner: Box<dyn Acceptor> = if first.first() == Some(&KERBEROS) {
            let service = current.kerberos.ok_or_else(|| {
                SaslError::new(
                    "the client authenticates with Kerberos, but this server has no Kerberos key",
                )
            })?;
            Box::new(service.acceptor())
        } else {
            let users = current.users.ok_or_else(|| {
                SaslError::new("the client authenticates with a password, but this server supports only Kerberos")
            })?;
            Box::new(PasswordAcceptor::new(Service::CLIENTS, users, random()))
        };
        let names = self.names.clone();
        Ok(Box::new(NameMappingAcceptor { inner, names }))
    }

    fn is_enabled(&self) -> bool {
        let has_passwords = self.policy.sources().is_some_and(|it| it.has_passwords());
        has_passwords || self.policy.current().has_users() || !self.current.read().is_empty()
    }

    fn reload(&self, new: &SaslConfig) -> Result<(), String> {
        let mut config = self.config.lock();
        let current = ActiveCredentials::read(new, &self.policy)?;
        *self.current.write() = current;
        config.clone_from(new);
        Ok(())
    }
}

/// Wraps a SASL exchange to map the authenticated ID to the name used in ACLs.
struct NameMappingAcceptor {
    inner: Box<dyn Acceptor>,
    names: Arc<PrincipalMapper>,
}

impl Acceptor for NameMappingAcceptor {
    fn step(&mut self, token: &[u8]) -> Result<AcceptorStep, SaslError> {
        Ok(match self.inner.step(token)? {
            AcceptorStep::Done { token, id } => AcceptorStep::Done {
                token,
                id: self.names.name(&id)?,
            },
            step => step,
        })
    }

    fn password_id(&self) -> u64 {
        self.inner.password_id()
    }
}

fn names(sasl: &SaslConfig) -> PrincipalMapper {
    let file = std::env::var_os("KRB5_CONFIG").unwrap_or_else(|| KRB5_CONF.into());
    PrincipalMapper {
        rules: Rules::parse(&sasl.auth_to_local).expect("the configuration was checked"),
        default_realm: fs::read_to_string(file)
            .ok()
            .and_then(|text| default_realm(&text)),
        remove_host: sasl.remove_host,
        remove_realm: sasl.remove_realm,
    }
}

/// Reloads the files when they change. Invalid files leave the current credentials active.
async fn watch(logins: Arc<SaslProvider>) {
    let stamps = |config: &SaslConfig| {
        let password_file =
            (config.password_file.as_deref()).filter(|_| logins.policy.sources().is_none());
        [config.login_config.as_deref(), password_file].map(|file| file.and_then(stamp))
    };
    let mut seen = stamps(&logins.config.lock());
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        match logins.config.try_lock().map(|config| stamps(&config)) {
            Some(now) if now != seen => seen = now,
            _ => continue,
        }
        let logins = logins.clone();
        let read = tokio::task::spawn_blocking(move || {
            let config = logins.config.lock();
            ActiveCredentials::read(&config, &logins.policy)
                .map(|current| *logins.current.write() = current)
        });
        match read.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(()) => tracing::info!("reloaded the SASL users"),
            Err(error) => {
                tracing::error!(%error, "cannot reload the SASL users; keeping the previous ones")
            }
        }
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system gives random bytes");
    bytes
}
