//! Released paths of the items that moved to [`zooid_runtime`].

pub use zooid_runtime::{
    COMPATIBLE_VERSION, Server, StartError, VERSION, audit, backup, build, check, claim, clock,
    config_files, core, descriptors, disk, dry_run, ensemble, error, inbox, is_quorum, joining,
    link, log_level, logins, memory, net, open, operator, owners, purge, security, snapshots,
    space, state, strangers, systemd, use_kerberos_config,
};

pub(crate) mod admin_http {
    pub use crate::admin::http::SnapshotTransferMetrics as Transferred;
}

#[doc(hidden)]
pub mod settings {
    use zooid_config::{Config, Settings};

    pub fn of(config: &Config) -> Settings {
        config.settings.clone()
    }
}
