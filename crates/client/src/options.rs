//! Connection options and common ACLs.

use std::time::Duration;

use zooid_proto::admin::AdminSecret;

use crate::login::Login;
use crate::stream::Tls;
use crate::types::SessionCredentials;

/// Options for opening a session.
#[derive(Debug, Clone)]
pub struct Options {
    /// The requested session timeout. By default, servers grant between 2 and 20 ticks.
    pub session_timeout: Duration,
    /// How long to retry the initial connection. Every server is tried at least once, and exactly
    /// once if this is zero.
    pub patience: Duration,
    /// Whether a read-only server is accepted.
    pub read_only: bool,
    /// The maximum reply size, in bytes.
    pub max_reply: usize,
    /// An existing session to reattach to, or `None` to create a session.
    pub attach: Option<SessionCredentials>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            session_timeout: Duration::from_secs(30),
            patience: Duration::from_secs(10),
            read_only: false,
            max_reply: 256 * 1024 * 1024,
            attach: None,
        }
    }
}

/// TLS and authentication settings. The default is plaintext without a login.
#[derive(Debug, Clone, Default)]
pub struct Security {
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<Tls>,
    /// The SASL login, which runs on each connection before watches and requests are sent.
    pub login: Option<Login>,
}

impl Security {
    /// Adds an administrator's secret to the login. Apache ZooKeeper ignores it, and opens an ordinary session.
    ///
    /// The client prefers servers that accept the secret. If a reconnect gains or loses the administrator's rights,
    /// each watch ends with a [removal event](crate::EventKind::is_removal).
    #[must_use]
    pub fn with_administrator(mut self, secret: AdminSecret) -> Security {
        self.login
            .get_or_insert_with(Login::without_sasl)
            .administrator = Some(secret);
        self
    }

    /// Returns the administrator's secret, if there is one.
    pub fn administrator(&self) -> Option<&AdminSecret> {
        self.login.as_ref()?.administrator.as_ref()
    }
}

/// Common access control lists.
pub mod acl {
    use zooid_proto::records::{Acl, perms};

    /// Returns an ACL that grants all permissions to every client.
    pub fn open() -> [Acl<'static>; 1] {
        [Acl::new(perms::ALL, "world", "anyone")]
    }

    /// Returns an ACL that grants read permission to every client.
    pub fn read() -> [Acl<'static>; 1] {
        [Acl::new(perms::READ, "world", "anyone")]
    }

    /// Returns an ACL that grants all permissions to this connection's authenticated identities.
    pub fn creator() -> [Acl<'static>; 1] {
        [Acl::new(perms::ALL, "auth", "")]
    }
}
