//! The options that `zooid link` and `zooid-kafka` share.

use std::net::SocketAddr;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use zooid_link::supervisor::Supervisor;
use zooid_link::{
    AclPolicy, ConflictPolicy, EphemeralPolicy, RuleInstaller, SourceEndpoints, TargetOptions,
    TrustedIdentities,
};

use crate::connection::Connection;
use crate::http::HttpConnection;

/// How a link writes to its target.
#[derive(Debug, Clone, Args)]
#[command(about = None, long_about = None)]
pub struct ReplicationArgs {
    /// Skip ephemeral nodes (leave), or copy them as persistent nodes whose child `owner` names the session (keep).
    #[arg(long, value_enum, value_name = "MODE", default_value = "leave")]
    ephemerals: EphemeralsArg,
    /// ACLs in the target: `keep`, one ACL for all nodes (world:anyone:r), or an identity mapping
    /// (digest:alice:..=sasl:alice). Mappings are repeatable.
    #[arg(long, value_name = "ACL", default_value = "keep")]
    acl: Vec<String>,
    /// If another client has written to a replicated node, keep the target's version (refuse) or the source's (overwrite).
    #[arg(long, value_enum, value_name = "MODE", default_value = "refuse")]
    conflicts: ConflictsArg,
    /// Let a full sync delete up to N nodes. Otherwise the link exits rather than delete more than half of the replica, or
    /// overwrite nodes whose only copy may be in the target, as after a restore of the source. The option covers one such rollback.
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    allow_deletes: usize,
    /// Do not install the source's subtree ACLs in the target, even if anyone can then read the copy.
    #[arg(long)]
    accept_target_access: bool,
    #[command(flatten)]
    trust: TrustArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum EphemeralsArg {
    Leave,
    Keep,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ConflictsArg {
    Refuse,
    Overwrite,
}

impl ReplicationArgs {
    /// Returns a supervisor for the link `name`. The caller sets the map and the source's ID.
    ///
    /// # Errors
    /// `--acl` is invalid.
    pub fn supervisor(
        &self,
        name: &str,
        target: Connection,
        installer: Arc<dyn RuleInstaller>,
    ) -> anyhow::Result<Supervisor> {
        let options = TargetOptions {
            name: name.to_owned(),
            ephemerals: match self.ephemerals {
                EphemeralsArg::Leave => EphemeralPolicy::Leave,
                EphemeralsArg::Keep => EphemeralPolicy::Keep,
            },
            acls: AclPolicy::new(&self.acl)?,
            conflicts: match self.conflicts {
                ConflictsArg::Refuse => ConflictPolicy::Refuse,
                ConflictsArg::Overwrite => ConflictPolicy::Overwrite,
            },
            auth: target.auth,
            accepts_target_access: self.accept_target_access,
            installer: Some(installer),
            ..TargetOptions::default()
        };
        Ok(Supervisor {
            servers: target.servers,
            security: target.security,
            session_timeout: target.session_timeout,
            options,
            trust: self.trust.resolve(),
            allowed_deletes: self.allow_deletes,
            ..Supervisor::default()
        })
    }
}

/// The other identities that may modify a link's state.
#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub struct TrustArgs {
    /// Accept link state below /zooid that this identity can modify, such as another link's (sasl:west). Repeatable.
    /// An administrator's link also lets it modify the link's own state.
    #[arg(long, value_name = "SCHEME:ID")]
    trust: Vec<String>,
}

impl TrustArgs {
    /// Returns the identities.
    pub fn resolve(&self) -> TrustedIdentities {
        TrustedIdentities::new(self.trust.clone())
    }
}

/// The consent to a source on other servers.
#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub struct PreviousSourceArgs {
    /// Confirm that the source has moved from these HTTP addresses to those in --from. Otherwise the link exits if the two
    /// share no server, because the new one may be a clone.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub previous_source: Vec<String>,
}

/// The address of a link's metrics and health endpoints.
#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub struct ListenArgs {
    /// Serve /metrics for Prometheus and /health on this address.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
}

impl ListenArgs {
    /// Serves `probe` until the returned value is dropped, if `--listen` was given.
    ///
    /// # Errors
    /// The address is invalid or cannot be bound.
    pub fn serve(
        &self,
        probe: &impl zooid_http::probe::ProbeSource,
    ) -> std::io::Result<Option<zooid_http::HttpServer>> {
        let Some(text) = &self.listen else {
            return Ok(None);
        };
        let address: SocketAddr = zooid_http::probe::address("--listen", text)?;
        zooid_http::probe::serve(address, probe).map(Some)
    }
}

impl From<HttpConnection> for SourceEndpoints {
    fn from(connection: HttpConnection) -> SourceEndpoints {
        SourceEndpoints {
            servers: connection.servers,
            user: connection.user,
            tls_ca: connection.tls_ca,
            cert: connection.cert,
        }
    }
}
