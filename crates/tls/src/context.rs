//! Holds the keys, trust store and handshake settings that connections share.

use crate::key_material::KeyMaterial;
use crate::renewal::is_renewal_overdue;
use crate::trust::NameMismatch;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::SystemTime;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{ResolvesClientCert, Resumption, UnbufferedClientConnection};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, UnbufferedServerConnection};
use rustls::{ClientConfig, ServerConfig};
use zooid_proto::address::is_wildcard;
use zooid_proto::filter::{Filter, FilterError};

use crate::certificate::Role;
use crate::certificate::strip_ipv6_decoration;
use crate::crypto_policy::CryptoPolicy;
use crate::failure_message;
use crate::files::{self, FileStamp};
use crate::filter::{FailingFilter, TlsFilter};
use crate::keys::Keys;
use crate::probe::{Probe, RecordingCertResolver};
use crate::signature::HandshakeVerifier;
use crate::stores;
use crate::trust::{PeerVerifier, TrustStore};
use crate::{ClientAuth, Settings, TlsError};

/// Creates TLS filters for connections. Clones share the loaded key material.
#[derive(Debug, Clone)]
pub struct Context {
    inner: Arc<ContextInner>,
    /// Takes over the client role: see [`Context::with_outbound`].
    outbound: Option<Arc<Context>>,
}

#[derive(Debug)]
struct ContextInner {
    settings: Settings,
    choice: CryptoPolicy,
    material: RwLock<Arc<KeyMaterial>>,
    file_stamps: Mutex<Vec<FileStamp>>,
}

/// The result of a successful reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReloadResult {
    /// The files that changed.
    pub files: Vec<PathBuf>,
}

impl Context {
    /// Loads all configured files. Accepting connections requires a key store and, unless
    /// `client_auth` is `None`, a trust store.
    pub fn load(settings: Settings) -> Result<Context, TlsError> {
        let choice = CryptoPolicy::of(&settings)?;
        // Record the file metadata before reading, so that the next reload detects a concurrent
        // change.
        let seen = files::sample_metadata(&settings);
        let material = read(&settings, &choice)?;
        let inner = Arc::new(ContextInner {
            settings,
            choice,
            material: RwLock::new(Arc::new(material)),
            file_stamps: Mutex::new(seen),
        });
        Ok(Context {
            inner,
            outbound: None,
        })
    }

    /// Uses the keys and the trust store of `outbound` to connect to servers and to verify them.
    #[must_use]
    pub fn with_outbound(self, outbound: Context) -> Context {
        Context {
            outbound: Some(Arc::new(outbound)),
            ..self
        }
    }

    fn outbound(&self) -> &Context {
        self.outbound.as_deref().unwrap_or(self)
    }

    /// Reloads the files if any changed since the last call, and returns `None` otherwise. Only new
    /// connections are affected. After an error the previous material stays active, and the next
    /// file change triggers another attempt.
    pub fn reload(&self) -> Option<Result<ReloadResult, TlsError>> {
        let result = self.reload_staged();
        self.use_staged_keys();
        result
    }

    /// Like [`Context::reload`], but only the trust store and the CRLs take effect. New keys wait for
    /// [`Context::use_staged_keys`].
    pub fn reload_staged(&self) -> Option<Result<ReloadResult, TlsError>> {
        let outbound = self.outbound.as_deref().and_then(Context::reload_staged);
        self.reload_own()
            .into_iter()
            .chain(outbound)
            .reduce(|own, outbound| {
                let mut files = [own?.files, outbound?.files].concat();
                files.sort();
                files.dedup();
                Ok(ReloadResult { files })
            })
    }

    /// Presents the staged keys on new connections.
    pub fn use_staged_keys(&self) {
        for context in [self, self.outbound()] {
            let current = context.inner.material.write();
            let mut current = current.unwrap_or_else(|broken| broken.into_inner());
            if let Some(staged) = current.with_staged_keys() {
                *current = staged;
            }
        }
    }

    /// Returns an independent context that behaves as this one would after [`Context::use_staged_keys`].
    #[must_use]
    pub fn preview(&self) -> Context {
        let material = self.material();
        Context {
            inner: Arc::new(ContextInner {
                settings: self.inner.settings.clone(),
                choice: self.inner.choice.clone(),
                material: RwLock::new(material.with_staged_keys().unwrap_or(material)),
                file_stamps: Mutex::default(),
            }),
            outbound: self.outbound.as_deref().map(Context::preview).map(Arc::new),
        }
    }

    /// Returns whether both contexts read their server keys from the same file.
    pub fn shares_key_store(&self, other: &Context) -> bool {
        let stores = (self.inner.settings.keys.as_ref()).zip(other.inner.settings.keys.as_ref());
        stores.is_some_and(|(own, other)| own.location == other.location)
    }

    /// Returns whether inbound connections are asked for a certificate.
    pub fn verifies_clients(&self) -> bool {
        self.inner.settings.client_auth != ClientAuth::None
    }

    /// Checks that a peer with the same settings and trust store would accept this end as a client, and as a server
    /// at `host` if it verifies host names.
    ///
    /// # Errors
    ///
    /// Returns the reason why that peer would reject the certificate.
    pub fn verify_own_chain(&self, host: &str) -> Result<(), TlsError> {
        let settings = &self.inner.settings;
        if settings.check_server_name && !is_wildcard(host) {
            self.verify_chain(&self.server_chain(), Some(host))?;
            if !self.verifies_clients() {
                return Ok(());
            }
        }
        self.verify_chain(&self.client_chain(), None)
    }

    fn reload_own(&self) -> Option<Result<ReloadResult, TlsError>> {
        let mut seen = self
            .inner
            .file_stamps
            .lock()
            .unwrap_or_else(|broken| broken.into_inner());
        let now = files::sample_metadata(&self.inner.settings);
        if *seen == now {
            return None;
        }
        let files = now.iter().zip(&*seen).filter(|(now, before)| now != before);
        let files = files.map(|(now, _)| now.file.clone()).collect();
        // `seen` stays locked until the swap, so concurrent reloads cannot install older
        // material over newer material.
        *seen = now;
        Some(
            read(&self.inner.settings, &self.inner.choice).map(|mut material| {
                let mut current = self
                    .inner
                    .material
                    .write()
                    .unwrap_or_else(|broken| broken.into_inner());
                material.staged_keys = Some(Arc::new(material.keys.with_fallback(&current.keys)));
                material.keys = current.keys.clone();
                *current = Arc::new(material);
                ReloadResult { files }
            }),
        )
    }

    /// Returns the earliest expiry time in the local certificate chains that are in use.
    pub fn expires(&self) -> Option<SystemTime> {
        self.lifetimes().into_iter().map(|(_, until)| until).min()
    }

    /// Returns the validity period of each certificate in those chains.
    pub(crate) fn lifetimes(&self) -> Vec<(SystemTime, SystemTime)> {
        [self, self.outbound()]
            .into_iter()
            .flat_map(|context| context.material().keys.lifetimes())
            .collect()
    }

    /// Returns the subject of the local certificate.
    pub fn subject(&self) -> Option<String> {
        let material = self.material();
        material.leaf(Role::Server).map(|leaf| leaf.subject.clone())
    }

    /// The chain that this end presents as a server to a client without preferences. Empty without a key store.
    pub fn server_chain(&self) -> Vec<CertificateDer<'static>> {
        self.chain(Role::Server)
    }

    /// The chain that this end presents as a client to a server without preferences. Empty without a key store.
    pub fn client_chain(&self) -> Vec<CertificateDer<'static>> {
        self.outbound().chain(Role::Client)
    }

    fn chain(&self, role: Role) -> Vec<CertificateDer<'static>> {
        let material = self.material();
        let entry = material.keys.preferred(role);
        entry.map_or(Vec::new(), |entry| entry.certified.cert.clone())
    }

    /// Returns the subject of the local certificate if it has only a common name, and a peer with
    /// the same settings would reject it for that reason.
    pub fn unnamed(&self) -> Option<String> {
        let settings = &self.inner.settings;
        let is_refused = settings.check_server_name && !settings.common_names;
        let material = self.material();
        let leaf = material.leaf(Role::Server)?;
        (is_refused && leaf.names().is_empty() && !leaf.is_version_1).then(|| leaf.subject.clone())
    }

    /// Creates the filter for an inbound connection. With `check_client_name` it rejects every
    /// certificate, because no expected names are given: use [`Context::accept_from`] instead.
    pub fn accept(&self) -> Box<dyn Filter> {
        self.accept_from(&[])
    }

    /// Like [`Context::accept`], but with `check_client_name` the peer's certificate must match one
    /// of these host names or addresses.
    pub fn accept_from(&self, names: &[String]) -> Box<dyn Filter> {
        self.accept_peer(names, None)
    }

    pub(crate) fn accept_peer(
        &self,
        names: &[String],
        other_server: Option<crate::trust::NameMismatch>,
    ) -> Box<dyn Filter> {
        let material = self.material();
        if material.keys.is_empty() {
            return refuse(
                "no key store is configured, so TLS connections are impossible".to_owned(),
            );
        }
        let settings = &self.inner.settings;
        let names = settings.check_client_name.then(|| names.to_vec());
        let judge = Arc::new(PeerVerifier {
            other_server,
            ..self.peer_verifier(material.trust.clone(), settings.client_auth, names)
        });
        let builder = ServerConfig::builder_with_provider(self.inner.choice.provider.clone());
        let builder = builder.with_protocol_versions(&self.inner.choice.versions);
        let connection = builder.and_then(|builder| {
            let builder = builder.with_client_cert_verifier(judge.clone());
            let mut config = builder.with_cert_resolver(material.keys.clone());
            // Disable resumption, which would accept the earlier certificate without revalidating
            // it. Clients do not use it anyway: the Java client creates a context per connection,
            // and the Python, C and Go clients do not cache sessions.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            UnbufferedServerConnection::new(Arc::new(config))
        });
        match connection {
            Ok(connection) => Box::new(TlsFilter::new(connection, judge, material)),
            Err(error) => refuse(error.to_string()),
        }
    }

    /// Creates the filter for an outbound connection to `host`, the dialled name or address.
    pub fn connect(&self, host: &str) -> Box<dyn Filter> {
        let context = self.outbound();
        let material = context.material();
        let keys = material.keys.clone();
        match context.dial(host, material, keys) {
            Ok((link, _)) => Box::new(link),
            Err(error) => refuse(error.to_string()),
        }
    }

    /// As [`Context::connect`], but accepts any certificate of the server and needs no trust store.
    ///
    /// The server is not authenticated. Use this only for health checks that send nothing confidential.
    pub fn connect_unverified(&self, host: &str) -> Box<dyn Filter> {
        let context = self.outbound();
        let material = context.material();
        let keys = material.keys.clone();
        let judge = PeerVerifier {
            is_unverified: true,
            ..context.peer_verifier(None, ClientAuth::None, None)
        };
        match context.dial_with(host, material, keys, judge) {
            Ok((link, _)) => Box::new(link),
            Err(error) => refuse(error.to_string()),
        }
    }

    /// Like [`Context::connect`], but records handshake details for diagnostics.
    ///
    /// # Errors
    ///
    /// Fails if no trust store is available or `host` is not a valid name.
    pub fn probe(&self, host: &str) -> Result<Probe, TlsError> {
        let context = self.outbound();
        let material = context.material();
        let keys = Arc::new(RecordingCertResolver {
            keys: material.keys.clone(),
            is_requested: AtomicBool::new(false),
        });
        let (link, verifier) = context.dial(host, material, keys.clone())?;
        Ok(Probe {
            link,
            verifier,
            keys,
        })
    }

    /// Validates a peer's chain, leaf first, without a connection. With `host` the peer is a server
    /// that must match that name; otherwise it is a client.
    ///
    /// # Errors
    ///
    /// Returns the reason why a handshake would reject the chain.
    pub fn verify_chain(
        &self,
        chain: &[CertificateDer<'_>],
        host: Option<&str>,
    ) -> Result<(), TlsError> {
        let context = host.map_or(self, |_| self.outbound());
        let Some((own, others)) = chain.split_first() else {
            return Err(TlsError::Settings("there is no certificate".to_owned()));
        };
        let names = host.map(|host| vec![strip_ipv6_decoration(host).to_owned()]);
        let trust = context.trust(&context.material())?;
        let judge = context.peer_verifier(Some(trust), ClientAuth::Need, names);
        let now = UnixTime::now();
        let judged = match host {
            Some(host) => {
                let name = ServerName::try_from(strip_ipv6_decoration(host).to_owned());
                let name = name.map_err(|_| no_name(host))?;
                let judged = judge.verify_server_cert(own, others, &name, &[], now);
                judged.map(|_| ())
            }
            None => judge.verify_client_cert(own, others, now).map(|_| ()),
        };
        judged.map_err(|error| {
            let why = judge.refusal.get().cloned();
            TlsError::Settings(why.unwrap_or_else(|| error.to_string()))
        })
    }

    fn dial(
        &self,
        host: &str,
        material: Arc<KeyMaterial>,
        keys: Arc<dyn ResolvesClientCert>,
    ) -> Result<(TlsFilter<UnbufferedClientConnection>, Arc<PeerVerifier>), TlsError> {
        let names = (self.inner.settings.check_server_name)
            .then(|| vec![strip_ipv6_decoration(host).to_owned()]);
        let judge = self.peer_verifier(Some(self.trust(&material)?), ClientAuth::None, names);
        self.dial_with(host, material, keys, judge)
    }

    fn dial_with(
        &self,
        host: &str,
        material: Arc<KeyMaterial>,
        keys: Arc<dyn ResolvesClientCert>,
        judge: PeerVerifier,
    ) -> Result<(TlsFilter<UnbufferedClientConnection>, Arc<PeerVerifier>), TlsError> {
        let name = ServerName::try_from(strip_ipv6_decoration(host).to_owned())
            .map_err(|_| no_name(host))?;
        let judge = Arc::new(judge);
        let builder = ClientConfig::builder_with_provider(self.inner.choice.provider.clone());
        let builder = builder.with_protocol_versions(&self.inner.choice.versions);
        let connection = builder.and_then(|builder| {
            let builder = builder
                .dangerous()
                .with_custom_certificate_verifier(judge.clone());
            let mut config = builder.with_client_cert_resolver(keys);
            config.resumption = Resumption::disabled();
            UnbufferedClientConnection::new(Arc::new(config), name)
        });
        let connection = connection.map_err(|error| TlsError::Settings(error.to_string()))?;
        Ok((TlsFilter::new(connection, judge.clone(), material), judge))
    }

    /// Returns the trust store for verifying servers: the configured one, or else the system's.
    fn trust(&self, material: &KeyMaterial) -> Result<Arc<TrustStore>, TlsError> {
        let system = || {
            let authorities = files::read_system()?;
            trust(&self.inner.settings, &authorities)
        };
        match &material.trust {
            Some(trust) => Ok(trust.clone()),
            None => material.system.get_or_init(system).clone(),
        }
    }

    fn peer_verifier(
        &self,
        trust: Option<Arc<TrustStore>>,
        client_auth: ClientAuth,
        names: Option<Vec<String>>,
    ) -> PeerVerifier {
        PeerVerifier {
            trust,
            is_unverified: false,
            signatures: HandshakeVerifier(
                self.inner.choice.provider.signature_verification_algorithms,
            ),
            client_auth,
            names,
            other_server: None,
            common_names: self.inner.settings.common_names,
            refusal: OnceLock::new(),
            refused: OnceLock::new(),
        }
    }

    fn material(&self) -> Arc<KeyMaterial> {
        let material = self.inner.material.read();
        material
            .unwrap_or_else(|broken| broken.into_inner())
            .clone()
    }

    /// Like [`Context::accept_from`], and also admits a peer whose certificate is fit for a server of any host. After the
    /// handshake, `mismatch` tells such a peer from one of `names`.
    pub fn accept_from_any_server(
        &self,
        names: &[String],
        mismatch: NameMismatch,
    ) -> Box<dyn Filter> {
        self.accept_peer(names, Some(mismatch))
    }

    /// Whether [`is_renewal_overdue`] holds for any of the certificates that [`Context::expires`] considers.
    pub fn has_overdue_certificate(&self, now: SystemTime) -> bool {
        let mut lifetimes = self.lifetimes().into_iter();
        lifetimes.any(|lifetime| is_renewal_overdue(lifetime, now))
    }
}

fn no_name(host: &str) -> TlsError {
    TlsError::Settings(format!(
        "{} is not a valid host name",
        strip_ipv6_decoration(host)
    ))
}

fn refuse(why: String) -> Box<dyn Filter> {
    Box::new(FailingFilter(FilterError::new(why)))
}

fn read(settings: &Settings, choice: &CryptoPolicy) -> Result<KeyMaterial, TlsError> {
    let keys = settings.keys.as_ref().map(Keys::read).transpose()?;
    let trusted = match &settings.trust {
        Some(file) => {
            let certificates = stores::read_trust(file).map_err(TlsError::Trust)?;
            Some(trust(settings, &certificates)?)
        }
        None if settings.keys.is_some() && settings.client_auth != ClientAuth::None => {
            return Err(TlsError::Settings(format!(
                "a trust store is needed to verify client certificates: set {}, or {}",
                failure_message::keys("trustStore.location"),
                failure_message::keys("clientAuth=none")
            )));
        }
        None => None,
    };
    Ok(KeyMaterial {
        keys: Arc::new(keys.unwrap_or_default()),
        staged_keys: None,
        trust: trusted,
        system: OnceLock::new(),
        versions: choice.versions(),
    })
}

fn trust(
    settings: &Settings,
    certificates: &[CertificateDer<'_>],
) -> Result<Arc<TrustStore>, TlsError> {
    let revoked = files::read_revoked(&settings.crl_files)?;
    TrustStore::new(certificates, &revoked).map(Arc::new)
}
