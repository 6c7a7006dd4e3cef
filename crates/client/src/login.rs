//! SASL authentication of the client on each connection.

use std::fmt;
use std::sync::Arc;

use tokio::task::{JoinHandle, spawn_blocking};
use zooid_proto::Secret;
use zooid_proto::admin::AdminSecret;
use zooid_sasl::{Initiator, PasswordMechanism, SaslError, Service};

use crate::session::SaslChallenge;
use crate::stream::host_of;

type InitiatorFactory = dyn Fn(&str) -> Result<Box<dyn Initiator>, SaslError> + Send + Sync;

/// A user and a SASL mechanism. The login runs on each connection before watches and requests are
/// sent.
#[derive(Clone)]
pub struct Login {
    description: Arc<str>,
    /// `None` for an administrator without SASL.
    begin: Option<Arc<InitiatorFactory>>,
    /// It is here because the released `Security` cannot gain a field.
    pub(crate) administrator: Option<AdminSecret>,
    /// Shared by the successive sessions of a client that may wait for an administrator's rights.
    pub(crate) waits_if_denied: Option<Arc<crate::session::administrator::DenialWait>>,
}

impl Login {
    /// Creates a login with a custom mechanism.
    ///
    /// `begin` receives the server's host name or address and starts the exchange. Both `begin` and
    /// the exchange may block. `who` describes the login in messages, for example
    /// `bob by DIGEST-MD5`.
    pub fn new(
        who: &str,
        begin: impl Fn(&str) -> Result<Box<dyn Initiator>, SaslError> + Send + Sync + 'static,
    ) -> Login {
        Login {
            description: who.into(),
            begin: Some(Arc::new(begin)),
            administrator: None,
            waits_if_denied: None,
        }
    }

    pub(crate) fn without_sasl() -> Login {
        Login {
            description: "administrator".into(),
            begin: None,
            administrator: None,
            waits_if_denied: None,
        }
    }

    /// Creates a login with a user name and a password.
    pub fn with_password(mechanism: PasswordMechanism, user: &str, password: Secret) -> Login {
        let user = user.to_owned();
        Login::new(&format!("{user} by {mechanism}"), move |_| {
            Ok(mechanism.initiator(Service::CLIENTS, &user, password.clone(), &nonce()?))
        })
    }

    /// Creates a DIGEST-MD5 login, which every ZooKeeper server with SASL supports. The hash is
    /// weak, so prefer to use it over TLS.
    pub fn digest_md5(user: &str, password: Secret) -> Login {
        Login::with_password(PasswordMechanism::DIGEST_MD5, user, password)
    }

    /// Creates a SCRAM-SHA-256 login, which Zooid servers support.
    pub fn scram_sha_256(user: &str, password: Secret) -> Login {
        Login::with_password(PasswordMechanism::SCRAM_SHA_256, user, password)
    }

    /// Creates a Kerberos login that uses the system library.
    ///
    /// `service` is the servers' service name. For example, `zookeeper` expands to
    /// `zookeeper/HOST`, where `HOST` is the host that the client connects to.
    #[cfg(feature = "kerberos")]
    pub fn kerberos(account: zooid_sasl::jaas::Krb5LoginOptions, service: &str) -> Login {
        let service = service.to_owned();
        let who = account
            .principal
            .as_deref()
            .unwrap_or("the owner of the ticket");
        Login::new(&format!("{who} by Kerberos"), move |host| {
            let name = match service.contains('/') {
                true => service.clone(),
                false => format!("{service}/{host}"),
            };
            let initiator = zooid_kerberos::Login::open(&account)?.initiator(&name)?;
            Ok(Box::new(initiator))
        })
    }

    /// Creates the exchange for a new connection to `server`, given as `host:port`. A
    /// [`Client`](crate::Client) does this automatically.
    pub fn exchange(&self, server: &str) -> SaslExchange {
        SaslExchange {
            login: self.clone(),
            host: host_of(server).to_owned(),
            initiator: None,
        }
    }
}

fn nonce() -> Result<[u8; 30], SaslError> {
    let mut nonce = [0; 30];
    getrandom::fill(&mut nonce).map_err(|error| {
        SaslError::new(format!(
            "the system's random number generator failed: {error}"
        ))
    })?;
    Ok(nonce)
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.description)
    }
}

impl fmt::Display for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

/// The outcome of processing a server's SASL challenge.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslStepResult {
    /// A token to send to the server.
    Token(Vec<u8>),
    /// Authentication has completed.
    Complete,
    /// Authentication failed for the given reason.
    Failed(String),
}

/// Answers the challenges of one connection on the blocking thread pool.
pub(crate) struct SaslAuthenticator {
    idle: Option<SaslExchange>,
    busy: Option<JoinHandle<(SaslExchange, SaslStepResult)>>,
}

impl SaslAuthenticator {
    pub(crate) fn new(login: Option<&Login>, server: &str) -> SaslAuthenticator {
        SaslAuthenticator {
            idle: login.map(|login| login.exchange(server)),
            busy: None,
        }
    }

    /// Starts computing the response to a challenge.
    pub(crate) fn start_response(&mut self, challenge: SaslChallenge) {
        let mut exchange = self
            .idle
            .take()
            .expect("only one challenge is processed at a time");
        self.busy = Some(spawn_blocking(move || {
            let proof = exchange.answer(challenge);
            (exchange, proof)
        }));
    }

    /// Waits for the response. Never completes if no challenge is pending.
    pub(crate) async fn await_response(&mut self) -> SaslStepResult {
        let Some(busy) = &mut self.busy else {
            return std::future::pending().await;
        };
        let done = busy.await;
        self.busy = None;
        match done {
            Ok((exchange, proof)) => {
                self.idle = Some(exchange);
                proof
            }
            Err(error) => SaslStepResult::Failed(error.to_string()),
        }
    }
}

/// The SASL exchange of one connection.
pub struct SaslExchange {
    login: Login,
    host: String,
    initiator: Option<Box<dyn Initiator>>,
}

impl SaslExchange {
    /// Answers a challenge. This may block on files or other servers, so do not call it from an
    /// asynchronous task.
    pub fn answer(&mut self, challenge: SaslChallenge) -> SaslStepResult {
        let Some(begin) = self.login.begin.clone() else {
            return SaslStepResult::Complete;
        };
        let proof = match challenge {
            SaslChallenge::Begin => begin(&self.host).and_then(|initiator| {
                let begun = self.initiator.insert(initiator).step(&[])?;
                Ok(SaslStepResult::Token(begun.unwrap_or_default()))
            }),
            SaslChallenge::Token(token) => self.respond(token),
        };
        proof.unwrap_or_else(|refused| SaslStepResult::Failed(refused.to_string()))
    }

    fn respond(&mut self, token: Option<Vec<u8>>) -> Result<SaslStepResult, SaslError> {
        let Some(initiator) = &mut self.initiator else {
            return Err(SaslError::new(
                "the server sent a SASL response before authentication started",
            ));
        };
        // Kerberos ends with an empty reply.
        if initiator.is_complete() {
            return Ok(SaslStepResult::Complete);
        }
        let Some(token) = token else {
            return Err(SaslError::new(
                "the server does not have SASL enabled (its JAAS file has no section `Server`, or it admits \
                 clients whose authentication failed)",
            ));
        };
        match initiator.step(&token)? {
            Some(token) => Ok(SaslStepResult::Token(token)),
            None if initiator.is_complete() => Ok(SaslStepResult::Complete),
            None => Err(SaslError::new(
                "the server ended the SASL exchange too early",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends `steps` tokens and completes after receiving the same number.
    struct CountingInitiator {
        left: usize,
        hears_last: bool,
    }

    impl Initiator for CountingInitiator {
        fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
            if token == b"wrong" {
                return Err(SaslError::new("not the server"));
            }
            if self.left == 0 {
                self.hears_last = false;
                return Ok(None);
            }
            self.left -= 1;
            Ok(Some(vec![self.left as u8]))
        }

        fn is_complete(&self) -> bool {
            self.left == 0 && !self.hears_last
        }
    }

    fn exchange(left: usize, hears_last: bool) -> SaslExchange {
        let begin = move |host: &str| match host {
            "zk" => Ok(Box::new(CountingInitiator { left, hears_last }) as Box<dyn Initiator>),
            _ => Err(SaslError::new("no ticket")),
        };
        Login::new("bob", begin).exchange("zk:2181")
    }

    fn token(bytes: &[u8]) -> SaslChallenge {
        SaslChallenge::Token(Some(bytes.to_vec()))
    }

    #[test]
    fn the_server_may_have_the_last_word() {
        let mut digest = exchange(2, true);
        assert_eq!(
            digest.answer(SaslChallenge::Begin),
            SaslStepResult::Token(vec![1])
        );
        assert_eq!(digest.answer(token(b"a")), SaslStepResult::Token(vec![0]));
        assert_eq!(digest.answer(token(b"b")), SaslStepResult::Complete);
        let mut kerberos = exchange(1, false);
        assert_eq!(
            kerberos.answer(SaslChallenge::Begin),
            SaslStepResult::Token(vec![0])
        );
        assert_eq!(
            kerberos.answer(SaslChallenge::Token(None)),
            SaslStepResult::Complete
        );
    }

    #[test]
    fn failures_report_their_cause() {
        let failed = |proof: SaslStepResult| match proof {
            SaslStepResult::Failed(why) => why,
            other => panic!("{other:?}"),
        };
        let mut without = exchange(2, true);
        without.answer(SaslChallenge::Begin);
        let why = failed(without.answer(SaslChallenge::Token(None)));
        assert!(why.contains("does not have SASL enabled"), "{why}");
        let mut foreign = exchange(2, true);
        foreign.answer(SaslChallenge::Begin);
        assert_eq!(failed(foreign.answer(token(b"wrong"))), "not the server");
        foreign.host = "other".into();
        assert_eq!(failed(foreign.answer(SaslChallenge::Begin)), "no ticket");
    }
}
