//! Resolved connection settings, and opening a session with them.

use std::fmt;
use std::time::Duration;

use anyhow::Context as _;
use zooid_client::{Client, Options, Security};

use crate::layers::{self, SettingOrigin};
use crate::warn;

/// Everything needed to open a session.
#[derive(Clone)]
pub struct Connection {
    /// The connect string: `host:port,...` with an optional chroot.
    pub servers: String,
    /// The source of `servers`.
    pub servers_origin: SettingOrigin,
    /// The TLS context and the SASL login.
    pub security: Security,
    /// The scheme and credentials of each `addAuth` request.
    pub auth: Vec<(String, Vec<u8>)>,
    /// The session timeout, if the user set one.
    pub session_timeout: Option<Duration>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `auth` holds passwords.
        f.debug_struct("Connection")
            .field("servers", &self.servers)
            .field("security", &self.security)
            .field("session_timeout", &self.session_timeout)
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Returns the chroot of the connect string, unless it is the root.
    pub fn chroot(&self) -> Option<&str> {
        layers::chroot(&self.servers)
    }

    /// Returns `defaults` with the user's session timeout, if there is one.
    pub fn options(&self, defaults: Options) -> Options {
        Options {
            session_timeout: self.session_timeout.unwrap_or(defaults.session_timeout),
            ..defaults
        }
    }

    /// Opens a session and adds the credentials. Warns if the granted session timeout is far from the user's.
    ///
    /// # Errors
    /// No server accepts the session or the credentials. The error can be downcast to [`zooid_client::Error`].
    pub async fn connect(&self, defaults: Options) -> anyhow::Result<Client> {
        let options = self.options(defaults);
        let client = zooid_probe::connect(&self.servers, options, &self.security).await?;
        if let Some(requested) = self.session_timeout
            && let Some(warning) = timeout_warning(requested, client.session_timeout())
        {
            warn(&warning);
        }
        self.authenticate(&client).await?;
        Ok(client)
    }

    /// Sends the `addAuth` requests.
    ///
    /// # Errors
    /// The server rejects a credential.
    pub async fn authenticate(&self, client: &Client) -> anyhow::Result<()> {
        for (scheme, credentials) in &self.auth {
            let added = client.add_auth(scheme, credentials).await;
            added.with_context(|| format!("--auth {scheme}:…"))?;
        }
        Ok(())
    }
}

/// Returns a warning if the granted session timeout differs from the requested one by more than a factor of two.
pub(crate) fn timeout_warning(requested: Duration, granted: Duration) -> Option<String> {
    let advice = if granted > requested * 2 {
        "a number without a unit is in milliseconds, and the server's minSessionTimeout is the lower limit"
    } else if requested > granted * 2 {
        "the server's maxSessionTimeout is the upper limit"
    } else {
        return None;
    };
    Some(format!(
        "requested a session timeout of {requested:?}, but the server granted {granted:?}: {advice}"
    ))
}
