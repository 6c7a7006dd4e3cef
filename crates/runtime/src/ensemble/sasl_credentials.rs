//! Builds the SASL acceptor and initiator for member connections from the configuration. Each
//! connection uses the passwords that the file contains when it is opened.

use super::peer_auth::QuorumSasl;
use super::sasl::{AcceptorFactory, InitiatorFactory};
use crate::platform::file_stamp::{FileStamp, stamp};
use crate::security::logins::unusable_member_keys;
use crate::state::error::StartError;
use parking_lot::Mutex;
use std::sync::Arc;
use zooid_config::{AcceptedPeerCredentials, MemberLogin, MembersSasl};
use zooid_sasl::{PasswordAcceptor, Service, Users, digest_md5};

/// The placeholder in a principal for the other member's host.
const ANY_HOST: &str = "_HOST";

impl QuorumSasl {
    /// Creates both sides of the exchange.
    pub fn new(config: &MembersSasl) -> Result<QuorumSasl, StartError> {
        let newest = Arc::new(ReloadingCredentials::new(config));
        Ok(QuorumSasl {
            acceptor: acceptor(config, &newest)?,
            initiator: match &config.learner {
                Some(login) => Some(initiator(login, &config.principal, &newest)?),
                None => None,
            },
            required: config.server_requires,
            principals: matches!(config.server, AcceptedPeerCredentials::Kerberos(_)),
        })
    }
}

/// The current passwords from the file. An invalid file leaves the previous ones active.
struct ReloadingCredentials(Mutex<LoadedCredentials>);

struct LoadedCredentials {
    config: MembersSasl,
    users: Arc<Users>,
    file: Option<FileStamp>,
}

impl ReloadingCredentials {
    fn new(config: &MembersSasl) -> ReloadingCredentials {
        ReloadingCredentials(Mutex::new(LoadedCredentials {
            users: users(&config.server),
            file: stamp(&config.file.path),
            config: config.clone(),
        }))
    }

    /// Reloads the file if it has changed, then calls `take`. Members connect rarely, so checking
    /// each time is cheap.
    fn with_current<T>(&self, take: impl FnOnce(&LoadedCredentials) -> T) -> T {
        let mut seen = self.0.lock();
        let now = stamp(&seen.config.file.path);
        if now != seen.file {
            seen.file = now;
            match seen.config.with_new_passwords() {
                Ok(config) => {
                    seen.users = users(&config.server);
                    seen.config = config;
                    tracing::info!("reloaded the quorum credentials");
                }
                Err(error) => tracing::error!(
                    %error,
                    "cannot reload the quorum credentials; keeping the previous ones"
                ),
            }
        }
        take(&seen)
    }
}

fn users(accepted: &AcceptedPeerCredentials) -> Arc<Users> {
    let mut users = Users::new(random());
    if let AcceptedPeerCredentials::Users(known) = accepted {
        for (name, password) in known {
            users.add(Service::MEMBERS, name, password);
        }
    }
    Arc::new(users)
}

fn acceptor(
    config: &MembersSasl,
    newest: &Arc<ReloadingCredentials>,
) -> Result<AcceptorFactory, StartError> {
    match &config.server {
        AcceptedPeerCredentials::Users(_) => {
            let newest = newest.clone();
            Ok(Arc::new(move || {
                let users = newest.with_current(|seen| seen.users.clone());
                Box::new(PasswordAcceptor::new(Service::MEMBERS, users, random()))
            }))
        }
        AcceptedPeerCredentials::Kerberos(login) => {
            let service =
                zooid_kerberos::Service::open_with_replay_cache(login, config.replay_cache())
                    .map_err(unusable_member_keys)?;
            Ok(Arc::new(move || Box::new(service.acceptor())))
        }
    }
}

fn initiator(
    login: &MemberLogin,
    principal: &str,
    newest: &Arc<ReloadingCredentials>,
) -> Result<InitiatorFactory, StartError> {
    match login.clone() {
        MemberLogin::Password { .. } => {
            let newest = newest.clone();
            Ok(Arc::new(move |_| {
                let login = newest.with_current(|seen| seen.config.learner.clone());
                let Some(MemberLogin::Password { user, password }) = login else {
                    unreachable!("a login stays of its kind");
                };
                let nonce: [u8; 30] = random();
                let client = digest_md5::Client::new(Service::MEMBERS, user, password, &nonce);
                Ok(Box::new(client))
            }))
        }
        MemberLogin::Kerberos(own) => {
            let principal = principal.to_owned();
            let login = zooid_kerberos::Login::open(&own).map_err(unusable_member_keys)?;
            Ok(Arc::new(move |host| {
                let initiator = login.initiator(&principal_at(&principal, host));
                Ok(Box::new(initiator.map_err(|error| error.to_string())?))
            }))
        }
    }
}

/// Returns the principal of the member at `host`. Unlike here, `SecurityUtils.getServerPrincipal`
/// accepts no realm after `_HOST`.
fn principal_at(principal: &str, host: &str) -> String {
    let (name, realm) = principal.split_at(principal.find('@').unwrap_or(principal.len()));
    match name.split_once('/') {
        Some((primary, ANY_HOST)) => format!("{primary}/{}{realm}", host.to_lowercase()),
        _ => principal.to_owned(),
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system has random bytes");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use zooid_config::{Config, ConfigSources, SystemProperty};

    #[test]
    fn a_changed_file_counts_from_the_next_connection_on() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jaas.conf");
        let write = |password: &str| {
            let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
            let text = format!(
                "QuorumServer {{ {module} user_ann=\"{password}\"; }};\n\
                 QuorumLearner {{ {module} username=\"ann\" password=\"{password}\"; }};\n"
            );
            // Replace the file by a rename, as Kubernetes does.
            fs::write(dir.path().join("new"), text).unwrap();
            fs::rename(dir.path().join("new"), &file).unwrap();
        };
        write("first");
        fs::write(dir.path().join("myid"), "1").unwrap();
        let text = format!(
            "dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n\
             quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n",
            dir.path().display()
        );
        let word = format!("-Djava.security.auth.login.config={}", file.display());
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            system_properties: SystemProperty::from_word(&word).into_iter().collect(),
            ..ConfigSources::default()
        });
        let config = loaded.unwrap().config.ensemble.unwrap().sasl.unwrap();
        let newest = ReloadingCredentials::new(&config);
        let password = || {
            let login = newest.with_current(|seen| seen.config.learner.clone());
            let Some(MemberLogin::Password { password, .. }) = login else {
                panic!("{login:?}");
            };
            password.reveal().to_owned()
        };
        assert_eq!(password(), "first");
        write("second");
        assert_eq!(password(), "second");
        fs::write(&file, "QuorumServer {").unwrap();
        assert_eq!(password(), "second");
    }

    #[test]
    fn a_principal_names_the_host_that_is_dialled() {
        for (principal, at_zk1) in [
            ("zkquorum/_HOST", "zkquorum/zk1.example"),
            ("zkquorum/_HOST@EXAMPLE", "zkquorum/zk1.example@EXAMPLE"),
            ("zkquorum/localhost", "zkquorum/localhost"),
            ("zkquorum", "zkquorum"),
        ] {
            assert_eq!(principal_at(principal, "ZK1.example"), at_zk1);
        }
    }
}
