//! Loads the certificates of all ports, reloads them when their files change and warns before they
//! expire.

use crate::state::error::StartError;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use zooid_config::{ClientAuth, ClientsTls, Config, Member, MembersTls, StoreConfig, TlsConfig};
use zooid_tls::{CertificateDer, CertificateSummary, Context, Settings, StoreFile, TlsError};
use zooid_zab::LogLimiter;

/// How often the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The key in [`TlsContexts::rejected`] for a quorum certificate that the other members would reject.
const OWN_CERTIFICATE: &str = "own certificate";

/// The certificates of a server.
#[derive(Clone, Default)]
pub struct TlsContexts {
    /// The TLS context of the client ports, or `None` for plaintext.
    pub clients: Option<Context>,
    /// The TLS context for connections between members, or `None` for plaintext.
    pub members: Option<Context>,
    /// The TLS context of the HTTP port, or `None` for plaintext.
    pub admin: Option<Context>,
    /// The clients' trust store, if only the HTTP port uses it.
    client_trust: Option<Context>,
    /// The TLS context of the Prometheus provider.
    pub(crate) metrics: Option<Context>,
    /// Whether reloading is enabled, for each context above.
    reload: [bool; 5],
    /// The unresolved problems of changed files, by context name or [`OWN_CERTIFICATE`].
    rejected: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

impl TlsContexts {
    /// Loads all configured stores.
    ///
    /// # Errors
    ///
    /// Fails on the first unusable store, naming its setting and file.
    pub fn load(config: &Config) -> Result<TlsContexts, StartError> {
        let clients = config.clients_tls.as_ref().map(|clients| &clients.tls);
        let members_tls = config.ensemble.as_ref().and_then(|own| own.tls.as_ref());
        let members = members_tls.map(|members| &members.tls);
        let admin = config.admin.tls.as_ref();
        let client_trust = config.admin.client_trust.as_ref();
        let metrics = config.metrics.https.as_ref().map(|(_, tls)| tls);
        Ok(TlsContexts {
            clients: config
                .clients_tls
                .as_ref()
                .map(clients_context)
                .transpose()?,
            members: members_tls.map(members_context).transpose()?,
            admin: admin.map(context).transpose()?,
            client_trust: client_trust.map(context).transpose()?,
            metrics: metrics.map(context).transpose()?,
            reload: [clients, members, admin, client_trust, metrics]
                .map(|tls| tls.is_some_and(|tls| tls.reload)),
            rejected: Arc::default(),
        })
    }

    /// Checks that members with the same trust store would accept the quorum certificate in the configured files.
    ///
    /// # Errors
    ///
    /// A store is unusable, or the certificate would be rejected.
    pub fn check_member_certificate(config: &Config) -> Result<(), String> {
        let Some(members) = config.ensemble.as_ref().and_then(|own| own.tls.as_ref()) else {
            return Ok(());
        };
        let context = members_context(members).map_err(|error| error.to_string())?;
        let own = config.membership.as_ref().zip(config.my_id);
        verify_member(&context, own.and_then(|(all, id)| all.members.get(&id)))
    }

    /// Returns the DER chain that this server presents when it connects to a member. It is empty without quorum TLS.
    pub fn member_chain(&self) -> Vec<Vec<u8>> {
        let chain = self.members.iter().flat_map(Context::client_chain);
        chain.map(|certificate| certificate.to_vec()).collect()
    }

    /// Checks another member's [`TlsContexts::member_chain`] against the trust store in use, without host names.
    ///
    /// # Errors
    ///
    /// Returns the reason why this server would reject that member's next connection.
    pub fn judge_member_chain(&self, chain: &[Vec<u8>]) -> Result<(), String> {
        let Some(members) = self
            .members
            .as_ref()
            .filter(|members| members.verifies_clients())
        else {
            return Ok(());
        };
        let chain = Vec::from_iter(chain.iter().map(|der| CertificateDer::from(&der[..])));
        (members.verify_chain(&chain, None)).map_err(|error| error.to_string())
    }

    /// Describes the changed TLS files with which this server could not restart or rejoin.
    pub fn rejected_reloads(&self) -> Vec<String> {
        let distinct: BTreeSet<String> = self.rejected().values().cloned().collect();
        distinct.into_iter().collect()
    }

    fn rejected(&self) -> MutexGuard<'_, BTreeMap<&'static str, String>> {
        self.rejected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that a chain which the HTTP port accepted identifies a client. That port uses the members' trust store, so
    /// the clients' trust store and CRLs must accept the chain as well. Without any TLS settings for clients, the port's
    /// own verification stands.
    pub fn verify_client(
        &self,
        config: &Config,
        chain: &[CertificateDer<'_>],
        peer: IpAddr,
    ) -> Result<(), String> {
        let client_port = config.clients_tls.as_ref().map(|clients| &clients.tls);
        let Some(rules) = client_port.or(config.admin.client_trust.as_ref()) else {
            return Ok(());
        };
        // Without a trust store, `judge` would fall back to the CAs of the system.
        let context = self.clients.as_ref().or(self.client_trust.as_ref());
        let context = context.filter(|_| rules.trust.is_some());
        let context = context.ok_or("ssl.trustStore.location is not set")?;
        let judged = context.verify_chain(chain, None);
        judged.map_err(|error| error.to_string())?;
        let address = peer.to_canonical().to_string();
        let has_address = |about: CertificateSummary| about.names.contains(&address);
        if rules.check_client_name
            && !chain
                .first()
                .and_then(CertificateSummary::of)
                .is_some_and(has_address)
        {
            return Err(format!(
                "the certificate does not list the address {address} (ssl.clientHostnameVerification)"
            ));
        }
        Ok(())
    }

    /// Whether any TLS context is configured.
    pub fn has_keys(&self) -> bool {
        self.contexts().next().is_some()
    }

    fn contexts(&self) -> impl Iterator<Item = (&'static str, &Context, bool)> {
        let own = [
            ("clients", &self.clients),
            ("members", &self.members),
            ("admin", &self.admin),
            ("HTTP clients", &self.client_trust),
            ("metrics", &self.metrics),
        ];
        let own = own.into_iter().zip(self.reload);
        own.filter_map(|((of, context), reload)| Some((of, context.as_ref()?, reload)))
    }

    /// Returns a warning if Zooid members would reject this member's certificate although Apache
    /// ZooKeeper accepts it.
    pub fn danger(&self) -> Option<String> {
        let subject = self.members.as_ref()?.unnamed()?;
        Some(format!(
            "the quorum certificate ({subject}) has no subject alternative names: Apache ZooKeeper accepts it, \
             but Zooid members reject it. Reissue it with its host name; if that is its common name, you can \
             instead set ssl.quorum.commonNames=true on each member"
        ))
    }

    /// Returns the days until each certificate expires, negative if it has expired.
    pub fn days_left(&self) -> BTreeMap<String, i64> {
        let now = SystemTime::now();
        let ends = self.contexts().filter_map(|(of, context, _)| {
            Some((of.to_owned(), days_between(now, context.expires()?)))
        });
        ends.collect()
    }

    /// Returns whether the renewal of each certificate in [`TlsContexts::days_left`] is overdue.
    pub(crate) fn overdue_renewals(&self) -> BTreeMap<&'static str, bool> {
        let now = SystemTime::now();
        let with_keys = self
            .contexts()
            .filter(|(_, context, _)| context.expires().is_some());
        with_keys
            .map(|(of, context, _)| (of, context.has_overdue_certificate(now)))
            .collect()
    }

    /// Reloads the certificates and logs their expiry until shutdown.
    pub async fn watch(self) {
        self.watch_member(|| None).await;
    }

    /// Like [`TlsContexts::watch`], and checks new quorum certificates against the hosts in `own_entry`, which a
    /// reconfiguration can change.
    pub(crate) async fn watch_member(self, own_entry: impl Fn() -> Option<Member>) {
        let start = Instant::now();
        let mut limiter = LogLimiter::<{ DAY.as_millis() as i64 }>::default();
        let mut logged = BTreeMap::new();
        while self.has_keys() {
            let now_ms = start.elapsed().as_millis() as i64;
            // A short-lived certificate can become overdue and expire between two daily lines.
            let overdue = self.overdue_renewals();
            if limiter.record(&(), now_ms).is_some() || overdue != logged {
                self.log_certificates(&overdue);
                logged = overdue;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let (contexts, own) = (self.clone(), own_entry());
            // Opening a store with strong key derivation is slow.
            let log = tracing::dispatcher::get_default(Clone::clone);
            let reload =
                move || tracing::dispatcher::with_default(&log, || contexts.reload(own.as_ref()));
            let reloaded = tokio::task::spawn_blocking(reload).await;
            if reloaded.unwrap_or_default() {
                limiter = LogLimiter::default();
            }
        }
    }

    fn log_certificates(&self, overdue: &BTreeMap<&str, bool>) {
        if let Some(danger) = self.danger() {
            tracing::warn!("{danger}");
        }
        for (of, days) in self.days_left() {
            match days {
                ..0 => tracing::error!(
                    days,
                    peers = %of,
                    "the TLS certificate has expired: replace it in the key store"
                ),
                _ if overdue.get(of.as_str()) == Some(&true) => tracing::warn!(
                    days,
                    peers = %of,
                    "the TLS certificate expires soon: replace it in the key store"
                ),
                _ => tracing::info!(days, peers = %of, "the TLS certificate is valid"),
            }
        }
    }

    /// Reloads the contexts whose files have changed, and returns whether one was replaced. Trust stores and CRLs always
    /// take effect, because holding them back would delay a revocation.
    fn reload(&self, own: Option<&Member>) -> bool {
        let before = self.members.as_ref().map(Context::preview);
        let mut contexts: Vec<_> = self.contexts().filter(|(.., reload)| *reload).collect();
        // The members' files are read last, so that the check covers every change that another context has seen.
        contexts.sort_by_key(|(of, ..)| *of == "members");
        let changed = contexts
            .iter()
            .filter(|(of, context, _)| self.stage(of, context));
        let changed: Vec<&str> = changed.map(|(of, ..)| *of).collect();
        if changed.is_empty() && !self.rejected().contains_key(OWN_CERTIFICATE) {
            return false;
        }
        let members = self.members.as_ref().zip(before);
        let kept = members.filter(|(members, before)| self.must_keep_keys(members, before, own));
        let mut has_reloaded = false;
        for (of, context, _) in contexts {
            if kept
                .as_ref()
                .is_some_and(|(members, _)| members.shares_key_store(context))
            {
                continue;
            }
            context.use_staged_keys();
            if changed.contains(&of) {
                has_reloaded = true;
                tracing::info!(
                    peers = %of,
                    "reloaded the TLS certificates; open connections keep the previous ones"
                );
            }
        }
        has_reloaded
    }

    /// Reads the files of one context, and returns whether they have changed and are usable.
    fn stage(&self, of: &'static str, context: &Context) -> bool {
        match context.reload_staged() {
            None => false,
            Some(Ok(_)) => {
                self.rejected().remove(of);
                true
            }
            Some(Err(error)) => {
                self.rejected().insert(of, error.to_string());
                tracing::error!(
                    peers = %of,
                    %error,
                    "cannot reload the changed TLS certificates; keeping the previous ones"
                );
                false
            }
        }
    }

    /// Checks the staged quorum certificate, and returns whether it fails while the one in use passes.
    fn must_keep_keys(&self, members: &Context, before: &Context, own: Option<&Member>) -> bool {
        let Err(error) = verify_member(&members.preview(), own) else {
            if self.rejected().remove(OWN_CERTIFICATE).is_some() {
                tracing::info!("the quorum certificate in the key store now passes verification");
            }
            return false;
        };
        // A trust store may list only the other members. The check then never passes, and proves nothing.
        let known = self.rejected().get(OWN_CERTIFICATE).cloned();
        if known.is_none() && verify_member(before, own).is_err() {
            return false;
        }
        let keeps_previous = verify_member(members, own).is_ok();
        self.rejected().insert(OWN_CERTIFICATE, error.clone());
        if known.as_ref() != Some(&error) {
            tracing::error!(
                %error,
                keeps_previous,
                "the changed TLS files would exclude this member: correct the key store or the trust store before any restart"
            );
        }
        keeps_previous
    }
}

/// Applies the test of `zooid tls check` to each address of a member. Without its entry, host names are not checked.
fn verify_member(context: &Context, own: Option<&Member>) -> Result<(), String> {
    let verified = match own {
        Some(own) => (own.addresses.iter()).try_for_each(|at| context.verify_own_chain(&at.host)),
        None => context.verify_own_chain("0.0.0.0"),
    };
    verified
        .map_err(|error| format!("the other members would reject the quorum certificate: {error}"))
}

/// Disables core dumps, which would contain keys and passwords. The limit is one byte, because the
/// kernel ignores a limit of zero when it pipes the dump to a program.
pub fn leave_no_core_dumps() {
    let limit = getrlimit(Resource::Core);
    let lowered = Rlimit {
        current: Some(limit.maximum.map_or(1, |most| most.min(1))),
        ..limit
    };
    if let Err(error) = setrlimit(Resource::Core, lowered) {
        tracing::warn!(%error, "cannot disable core dumps; a dump would contain this server's keys and passwords");
    }
}

/// Apache ZooKeeper's server never opens the outgoing stores of the client ports, and they may be
/// meant for `zkCli.sh`. Zooid needs them only to query other members, so a failure is not fatal.
fn clients_context(port: &ClientsTls) -> Result<Context, StartError> {
    let inbound = context(&port.tls)?;
    Ok(match port.outbound.as_ref().map(context) {
        Some(Ok(outbound)) => inbound.with_outbound(outbound),
        Some(Err(error)) => {
            tracing::warn!(%error, "cannot load the stores for status queries to other members; using those of the client port");
            inbound
        }
        None => inbound,
    })
}

fn members_context(ports: &MembersTls) -> Result<Context, StartError> {
    let inbound = context(&ports.tls)?;
    Ok(match &ports.outbound {
        Some(outbound) => inbound.with_outbound(context(outbound)?),
        None => inbound,
    })
}

/// Loads the TLS context for one kind of connection.
fn context(config: &TlsConfig) -> Result<Context, StartError> {
    Context::load(settings(config)).map_err(|error| {
        let (store, setting) = match &error {
            TlsError::Keys(error) => (&config.keys, error.setting),
            TlsError::Trust(error) => (&config.trust, error.setting),
            _ => (&None, ""),
        };
        // Name the setting, which is what an operator searches for.
        let key = store
            .as_ref()
            .and_then(|store| store.key.strip_suffix("location"));
        StartError::Tls(match key {
            Some(key) => format!("{key}{setting}: {error}"),
            None => error.to_string(),
        })
    })
}

/// Returns the name and TLS settings of each port that uses TLS.
pub fn tls_ports(config: &Config) -> impl Iterator<Item = (&'static str, &TlsConfig)> {
    let members = config.ensemble.as_ref().and_then(|own| own.tls.as_ref());
    let ports = [
        ("clients", config.clients_tls.as_ref().map(|port| &port.tls)),
        ("members", members.map(|port| &port.tls)),
        ("the admin server", config.admin.tls.as_ref()),
    ];
    (ports.into_iter()).filter_map(|(name, tls)| Some((name, tls?)))
}

/// Like [`tls_ports`], and adds the other settings that a start depends on.
pub fn tls_configs(config: &Config) -> Vec<(&'static str, TlsConfig)> {
    let mut all: Vec<_> = tls_ports(config)
        .map(|(name, tls)| (name, tls.clone()))
        .collect();
    let members = config.ensemble.as_ref().and_then(|own| own.tls.as_ref());
    let outbound = members.and_then(|it| it.outbound.clone());
    all.extend(outbound.map(|tls| ("connections to members", tls)));
    all.extend(
        config
            .metrics
            .https
            .clone()
            .map(|(_, tls)| ("metrics", tls)),
    );
    all
}

/// Describes each certificate in the configured stores that Java accepts and Zooid refuses as weak.
pub fn weak_certificates(config: &Config) -> BTreeSet<String> {
    let weak = tls_configs(config)
        .into_iter()
        .flat_map(|(_, tls)| zooid_tls::weak_certificates(&settings(&tls)));
    weak.collect()
}

/// Converts the configuration to the settings of `zooid_tls`.
pub fn settings(config: &TlsConfig) -> Settings {
    Settings {
        keys: config.keys.as_ref().map(store),
        trust: config.trust.as_ref().map(store),
        protocols: config.protocols.clone(),
        cipher_suites: config.cipher_suites.clone(),
        client_auth: match config.client_auth {
            ClientAuth::None => zooid_tls::ClientAuth::None,
            ClientAuth::Want => zooid_tls::ClientAuth::Want,
            ClientAuth::Need => zooid_tls::ClientAuth::Need,
        },
        check_server_name: config.check_server_name,
        check_client_name: config.check_client_name,
        crl_files: config.crl_files.clone(),
        common_names: config.common_names,
    }
}

fn store(config: &StoreConfig) -> StoreFile {
    StoreFile {
        location: config.location.clone(),
        password: config.password.clone(),
        password_file: config.password_file.clone(),
        kind: config.kind.clone(),
        ..StoreFile::default()
    }
}

/// Whole days from one time to another, rounded down.
fn days_between(from: SystemTime, to: SystemTime) -> i64 {
    let days = |time: Duration| i64::try_from(time.as_secs() / DAY.as_secs()).unwrap_or(i64::MAX);
    match to.duration_since(from) {
        Ok(left) => days(left),
        Err(past) => -1 - days(past.duration()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_whole_and_negative_after_the_end() {
        let now = SystemTime::now();
        let second = Duration::from_secs(1);
        for (to, days) in [
            (now, 0),
            (now + DAY - second, 0),
            (now + 30 * DAY, 30),
            (now - second, -1),
            (now - DAY, -2),
        ] {
            assert_eq!(days_between(now, to), days);
        }
    }
}
