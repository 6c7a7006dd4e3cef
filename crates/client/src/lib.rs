//! An asynchronous ZooKeeper client for tokio. See [`examples`] for an example of each call.
//!
//! - [`Client`] is the entry point. [`Op`] and [`ReadOp`] describe multi operations, and [`Watch`]
//!   and [`WatchStream`] deliver events.
//! - [`ChildPages`] lists a directory of any size page by page.
//! - [`Security`] configures [`Tls`] and a SASL [`Login`]. [`Stream`] is a connection with optional
//!   TLS, and [`Dialer`] replaces TCP with a custom transport.
//! - [`session`] is the protocol state machine, which performs no I/O and reads no clock.
//!
//! Internally, `driver` runs a session with sockets and timers, `watches` routes events and
//! restores watches after a reconnect, `client::renewal` renews expired sessions, `address` parses
//! the connect string, `srv` looks up SRV records, and `connect` resolves and connects to a server.
//!
//! ```no_run
//! # async fn example() -> Result<(), zooid_client::Error> {
//! use zooid_client::{Client, CreateMode, Options, acl};
//!
//! let client = Client::connect("localhost:2181", Options::default()).await?;
//! client.create("/hello", b"world", &acl::open(), CreateMode::Persistent).await?;
//! let (data, stat, watch) = client.get_watch("/hello").await?;
//! client.set("/hello", b"again", Some(stat.version)).await?;
//! println!("{data:?} until {:?}", watch.event().await?);
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! To connect with TLS and a SASL login:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use zooid_client::tls::{ClientAuth, Context, Settings, StoreFile};
//! use zooid_client::{Client, Login, Options, Security};
//!
//! let settings = Settings {
//!     trust: Some(StoreFile::at("ca.pem")),
//!     client_auth: ClientAuth::None,
//!     ..Settings::default()
//! };
//! let security = Security {
//!     tls: Some(Context::load(settings)?.into()),
//!     login: Some(Login::digest_md5("bob", std::env::var("PASSWORD")?.into())),
//! };
//! let client = Client::connect_secure("zk1:2281", Options::default(), &security).await?;
//! # Ok(())
//! # }
//! ```

mod address;
mod chroot;
mod client;
mod driver;
mod error;
mod identify;
#[doc(hidden)]
pub mod internal;
#[doc = include_str!("examples.md")]
pub mod examples {}
mod connect;
mod login;
mod multi;
mod options;
pub mod session;
mod srv;
mod stream;
mod transport;
mod types;
mod watch;
mod watches;

pub use address::{DEFAULT_PORT, servers};
pub use client::{Child, ChildPages, Client};
pub use error::{Error, FailedAttempt, FailureKind, NoReplyReason};
pub use login::{Login, SaslExchange, SaslStepResult};
pub use multi::{Op, OpResult, ReadOp, ReadResult};
pub use options::{Options, Security, acl};
pub use session::SaslChallenge;
pub use stream::{Stream, Tls, is_refusal};
pub use transport::Dialer;
pub use types::{
    AddWatchMode, CreateMode, Data, EventKind, Identity, Reconfig, SessionCredentials,
    SessionState, WatchKind, WatchedEvent,
};
pub use watch::{SessionEvents, Watch, WatchStream};
pub use watches::WatcherId;
pub use zooid_proto::records::{Acl, Id, Stat, perms};
pub use zooid_proto::{ErrorCode, Secret};
pub use zooid_sasl::PasswordMechanism;
#[cfg(feature = "kerberos")]
pub use zooid_sasl::jaas::Krb5LoginOptions;
#[cfg(feature = "tls")]
pub use zooid_tls as tls;
// Released user docs show this name.
#[doc(hidden)]
pub use self::Dialer as Dial;
