//! Replaces an expired session with a new one.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use tokio::sync::watch;

use crate::client::Client;
use crate::error::{Error, NoReplyReason};
use crate::options::{Options, Security};
use crate::transport::Dialer;
use crate::types::{SessionCredentials, SessionState};

/// Maximum attempts to close the previous session. Each attempt resets that session's timeout.
const MAX_CLOSE_ATTEMPTS: usize = 10;

/// The parameters that created a session, and the session that replaced it.
pub(crate) struct SessionOrigin {
    addresses: String,
    options: Options,
    pub(crate) security: Security,
    dial: Option<Dialer>,
    /// The scheme and credentials of each successful [`Client::add_auth`].
    identities: Mutex<Vec<(String, Vec<u8>)>>,
    next: tokio::sync::Mutex<Option<Client>>,
    /// Set when the client is closed, after which the session is never replaced.
    closed: watch::Sender<bool>,
}

impl fmt::Debug for SessionOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Origin").field(&self.addresses).finish()
    }
}

impl SessionOrigin {
    pub(crate) fn new(
        addresses: &str,
        options: Options,
        security: &Security,
        dial: Option<Dialer>,
    ) -> SessionOrigin {
        SessionOrigin {
            addresses: addresses.to_owned(),
            options: Options {
                attach: None,
                ..options
            },
            security: security.clone(),
            dial,
            identities: Mutex::default(),
            next: tokio::sync::Mutex::default(),
            closed: watch::Sender::new(false),
        }
    }

    /// Opens a new session, or reattaches to the one in `attach`.
    async fn connect(&self, attach: Option<SessionCredentials>) -> Result<Client, Error> {
        let options = Options {
            attach,
            ..self.options.clone()
        };
        Client::connect_by(&self.addresses, options, &self.security, self.dial.clone()).await
    }

    pub(crate) fn record_auth(&self, scheme: &str, auth: &[u8]) {
        let known = (scheme.to_owned(), auth.to_vec());
        let mut identities = self
            .identities
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !identities.contains(&known) {
            identities.push(known);
        }
    }

    /// Authenticates `client` with every identity that was added to this session.
    async fn replay_auth(&self, client: &Client) -> Result<(), Error> {
        let identities = self
            .identities
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        for (scheme, auth) in identities {
            client.add_auth(&scheme, &auth).await?;
        }
        Ok(())
    }

    /// Prevents renewal of this session, and cancels a renewal in progress.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Returns the session that replaced this one, if any.
    pub(crate) async fn next(&self) -> Option<Client> {
        self.next.lock().await.clone()
    }
}

impl Client {
    // A released example uses this name.
    #[doc(hidden)]
    pub async fn again(&self) -> Result<Client, Error> {
        self.renew_session().await
    }

    /// Returns a client for this session, or for a new session if this one has expired.
    ///
    /// The new session uses the same servers, options, login and identities, and all clones receive
    /// the same one. Ephemeral nodes and watches of the expired session are not restored.
    ///
    /// ```no_run
    /// # async fn example(mut client: zooid_client::Client) -> Result<(), zooid_client::Error> {
    /// if client.state() == zooid_client::SessionState::Expired {
    ///     client = client.renew_session().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the session was closed or failed to authenticate, and otherwise
    /// the errors of [`Client::connect_secure`].
    pub async fn renew_session(&self) -> Result<Client, Error> {
        let mut client = self.clone();
        loop {
            match client.state() {
                SessionState::Expired => {}
                SessionState::Closed => return Err(lost(NoReplyReason::Closed)),
                SessionState::AuthFailed => return Err(client.rejection()),
                _ => return Ok(client),
            }
            let mut closed = client.origin().closed.subscribe();
            let next = tokio::select! {
                biased;
                _ = closed.wait_for(|is_closed| *is_closed) => Err(lost(NoReplyReason::Closed)),
                next = client.next_session() => next,
            };
            client = next?;
        }
    }

    pub(crate) fn is_administrator(&self) -> bool {
        self.shared.status.borrow().is_administrator
    }

    fn rejection(&self) -> Error {
        let (op, loss) = ("Connect", NoReplyReason::AuthFailed);
        let reason = self.last_error().unwrap_or_default();
        let path = reason
            .strip_prefix(&format!("{loss}: "))
            .unwrap_or("/")
            .to_owned();
        Error::Lost { op, path, loss }
    }

    async fn next_session(&self) -> Result<Client, Error> {
        let origin = self.origin();
        let mut next = origin.next.lock().await;
        if let Some(next) = &*next {
            return Ok(next.clone());
        }
        if self.expired_locally() && !origin.options.read_only {
            self.end_at_servers().await?;
        }
        let client = origin.connect(None).await?;
        origin.replay_auth(&client).await?;
        *next = Some(client.clone());
        Ok(client)
    }

    /// Closes a session that expired locally but may still exist on the servers.
    ///
    /// After an outage, the servers keep a session for another timeout. Its ephemeral nodes would
    /// count as a second member of a barrier, or precede the same process in a lock's wait queue. A
    /// read-only server can neither close the session nor tell whether it has ended.
    async fn end_at_servers(&self) -> Result<(), Error> {
        let origin = self.origin();
        for _ in 0..MAX_CLOSE_ATTEMPTS {
            let former = match origin.connect(Some(self.credentials())).await {
                Ok(former) => former,
                Err(Error::Lost {
                    loss: NoReplyReason::Expired,
                    ..
                }) => return Ok(()),
                Err(error) => return Err(error),
            };
            // Servers may reject every request from an unauthenticated client, even a close.
            match origin.replay_auth(&former).await {
                // The close may be lost with the connection. The next attempt verifies it.
                Ok(()) => former.close().await,
                Err(Error::Lost {
                    loss: NoReplyReason::Connection | NoReplyReason::Expired,
                    ..
                }) => {}
                Err(error) => return Err(error),
            }
        }
        tracing::warn!(
            session = format_args!("0x{:x}", self.credentials().id),
            "the server refused to close this client's previous session; its ephemeral nodes remain until it expires"
        );
        Ok(())
    }
}

fn lost(loss: NoReplyReason) -> Error {
    let (op, path) = ("Connect", "/".to_owned());
    Error::Lost { op, path, loss }
}
