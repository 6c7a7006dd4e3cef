//! Selects a password mechanism for an incoming exchange and defines the service parameters.
//!
//! A client that asks to act as another user is rejected: see [`crate::authorize`].

pub use crate::service::{Nonce, Service};
use std::sync::Arc;

use crate::{Acceptor, AcceptorStep, PasswordMechanism, SaslError, Users};

/// Accepts any [`PasswordMechanism`], depending on the peer's first token.
pub struct PasswordAcceptor {
    service: Service,
    users: Arc<Users>,
    digest_md5: bool,
    state: MechanismSelection,
}

enum MechanismSelection {
    Begin(Nonce),
    Chosen(Box<dyn Acceptor>),
}

impl PasswordAcceptor {
    /// Starts an exchange that authenticates against `users`. Each exchange needs a fresh random
    /// `nonce`.
    pub fn new(service: Service, users: Arc<Users>, nonce: Nonce) -> PasswordAcceptor {
        PasswordAcceptor {
            service,
            users,
            digest_md5: true,
            state: MechanismSelection::Begin(nonce),
        }
    }

    /// Disables DIGEST-MD5, whose hash function is no longer secure.
    #[must_use]
    pub fn without_digest_md5(self) -> PasswordAcceptor {
        PasswordAcceptor {
            digest_md5: false,
            ..self
        }
    }
}

impl Acceptor for PasswordAcceptor {
    fn step(&mut self, token: &[u8]) -> Result<AcceptorStep, SaslError> {
        if let MechanismSelection::Begin(nonce) = self.state {
            let mechanism = PasswordMechanism::detect(token);
            if mechanism == PasswordMechanism::DIGEST_MD5 && !self.digest_md5 {
                return Err(SaslError::new(
                    "the other end uses DIGEST-MD5, which is switched off: use SCRAM-SHA-256 or Kerberos",
                ));
            }
            let chosen = (mechanism.acceptor)(self.service, self.users.clone(), &nonce);
            self.state = MechanismSelection::Chosen(chosen);
        }
        match &mut self.state {
            MechanismSelection::Chosen(chosen) => chosen.step(token),
            MechanismSelection::Begin(_) => unreachable!("the choice was made above"),
        }
    }

    fn password_id(&self) -> u64 {
        match &self.state {
            MechanismSelection::Chosen(chosen) => chosen.password_id(),
            MechanismSelection::Begin(_) => 0,
        }
    }
}
