//! Keeps the released names of items that have moved or were renamed.

#[cfg(feature = "kerberos")]
pub use crate::Krb5LoginOptions as Kerberos;
pub use crate::{
    Dialer as Dial, FailedAttempt as Attempt, NoReplyReason as Loss, SaslChallenge as Challenge,
    SaslExchange as Exchange, SaslStepResult as Proof,
};

pub(crate) mod session {
    pub use crate::session::SaslChallenge as Challenge;
}

mod methods {
    use crate::Client;
    use crate::Error;
    use crate::session::Session;

    #[doc(hidden)]
    impl Client {
        pub fn trouble(&self) -> Option<String> {
            self.last_error()
        }

        pub async fn again(&self) -> Result<Client, Error> {
            self.renew_session().await
        }
    }

    #[doc(hidden)]
    impl Error {
        pub fn perhaps_done(&self) -> bool {
            self.may_have_executed()
        }
    }

    #[doc(hidden)]
    impl<T> Session<T> {
        pub fn cannot_prove(&mut self, reason: &str) {
            self.fail_sasl(reason)
        }

        pub fn gave_up(&self) -> bool {
            self.expired_locally()
        }

        pub fn is_proved(&mut self, now_ms: u64) {
            self.complete_sasl(now_ms)
        }

        pub fn prove(&mut self, token: Vec<u8>, now_ms: u64) {
            self.send_sasl_token(token, now_ms)
        }
    }
}

// Released auto traits, which private fields no longer provide.
impl std::panic::UnwindSafe for crate::Client {}
impl std::panic::RefUnwindSafe for crate::Client {}
