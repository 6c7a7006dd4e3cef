//! Loads the certificates of all ports, reloads them when their files change and warns before they
//! expire.

#[doc(hidden)]
pub use crate::compat::security::*;
use crate::error::StartError;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use zooid_config::{ClientAuth, Config, StoreConfig, TlsConfig};
use zooid_tls::{
    CertificateDer, CertificateSummary, Context, ReloadResult, Settings, StoreFile, TlsError,
};

/// How often the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How many days before expiry the daily warning starts.
const WARN_DAYS: i64 = 30;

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
}

impl TlsContexts {
    /// Loads all configured stores.
    ///
    /// # Errors
    ///
    /// Fails on the first unusable store, naming its setting and file.
    pub fn load(config: &Config) -> Result<TlsContexts, StartError> {
        let clients = config.clients_tls.as_ref().map(|clients| &clients.tls);
        let members = config.ensemble.as_ref().and_then(|own| own.tls.as_ref());
        let members = members.map(|members| &members.tls);
        let admin = config.admin.tls.as_ref();
        let client_trust = config.admin.client_trust.as_ref();
        let metrics = config.metrics_https().map(|(_, tls)| tls);
        Ok(TlsContexts {
            clients: clients
                .map(|tls| clients_context(config, tls))
                .transpose()?,
            members: members
                .map(|tls| members_context(config, tls))
                .transpose()?,
            admin: admin.map(context).transpose()?,
            client_trust: client_trust.map(context).transpose()?,
            metrics: metrics.as_ref().map(context).transpose()?,
            reload: [clients, members, admin, client_trust, metrics.as_ref()]
                .map(|tls| tls.is_some_and(|tls| tls.reload)),
        })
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

    /// Reloads the certificates and logs their expiry until shutdown.
    pub async fn watch(self) {
        let mut told: Option<Instant> = None;
        while self.has_keys() {
            if told.is_none_or(|told| told.elapsed() >= DAY) {
                told = Some(Instant::now());
                self.log_certificates();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let own = self.clone();
            // Opening a store with strong key derivation is slow.
            let looked = tokio::task::spawn_blocking(move || own.reload()).await;
            for (of, changed) in looked.unwrap_or_default() {
                match changed {
                    Ok(_) => {
                        told = None;
                        tracing::info!(
                            peers = %of,
                            "reloaded the TLS certificates; open connections keep the previous ones"
                        );
                    }
                    Err(error) => tracing::error!(
                        peers = %of,
                        %error,
                        "cannot reload the changed TLS certificates; keeping the previous ones"
                    ),
                }
            }
        }
    }

    fn log_certificates(&self) {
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
                0..=WARN_DAYS => tracing::warn!(
                    days,
                    peers = %of,
                    "the TLS certificate expires soon: replace it in the key store"
                ),
                _ => tracing::info!(days, peers = %of, "the TLS certificate is valid"),
            }
        }
    }

    /// Reloads the contexts whose files have changed.
    fn reload(&self) -> Vec<(&'static str, Result<ReloadResult, TlsError>)> {
        let reloaded = self.contexts().filter(|(.., reload)| *reload);
        let changed = reloaded.filter_map(|(of, context, _)| Some((of, context.reload()?)));
        changed.collect()
    }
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
fn clients_context(config: &Config, tls: &TlsConfig) -> Result<Context, StartError> {
    let inbound = context(tls)?;
    let stores = config.extensions().clients_outbound;
    Ok(match stores.map(|stores| context(&stores.apply_to(tls))) {
        Some(Ok(outbound)) => inbound.with_outbound(outbound),
        Some(Err(error)) => {
            tracing::warn!(%error, "cannot load the stores for status queries to other members; using those of the client port");
            inbound
        }
        None => inbound,
    })
}

fn members_context(config: &Config, tls: &TlsConfig) -> Result<Context, StartError> {
    let inbound = context(tls)?;
    Ok(match config.extensions().members_outbound {
        Some(stores) => inbound.with_outbound(context(&stores.apply_to(tls))?),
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

/// Like [`tls_ports`], and adds the settings from [`Config::extensions`] that a start depends on.
pub fn tls_configs(config: &Config) -> Vec<(&'static str, TlsConfig)> {
    let mut all: Vec<_> = tls_ports(config)
        .map(|(name, tls)| (name, tls.clone()))
        .collect();
    let extensions = config.extensions();
    let members = config.ensemble.as_ref().and_then(|own| own.tls.as_ref());
    if let Some((members, stores)) = members.zip(extensions.members_outbound) {
        all.push(("connections to members", stores.apply_to(&members.tls)));
    }
    all.extend(config.metrics_https().map(|(_, tls)| ("metrics", tls)));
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
