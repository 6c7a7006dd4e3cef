//! The options with which a command acts as an administrator.

use std::path::PathBuf;

use anyhow::{anyhow, ensure};
use clap::Args;
use zooid_config::{Config, examine};
use zooid_ops::administrator::Administrator;
use zooid_options::{Connection, ConnectionArgs, SettingOrigin};
use zooid_proto::defaults;

use crate::executor::block_on;
use crate::output::print_error;
use crate::server_config::ServeArgs;

#[derive(Args)]
pub(crate) struct AdminArgs {
    /// Configuration file of a member that runs on this host.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["server", "context", "admin_file"])]
    config: Option<PathBuf>,
    /// Data directory of a member that runs on this host.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["server", "context", "admin_file"])]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl AdminArgs {
    /// Runs `work` as the local administrator, unless the user has selected servers or a login.
    pub(crate) fn run<T>(
        &self,
        work: impl AsyncFnOnce(&Administrator) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let connection = self.connection()?;
        ensure!(
            connection.chroot().is_none(),
            "this command applies to the whole ensemble: connect without a chroot"
        );
        let admin = match self.local(&connection) {
            Some(local) => local?,
            None => {
                Administrator::remote(&connection.servers, connection.security, connection.auth)
            }
        };
        block_on(async {
            let result = work(&admin).await;
            admin.close().await;
            result
        })?
    }

    /// Returns the directory of a remote ensemble's CA certificate, if that also has the CA's key.
    pub(crate) fn ca_dir(&self) -> Option<PathBuf> {
        let dir = self
            .connection
            .tls_ca()?
            .canonicalize()
            .ok()?
            .with_file_name("");
        (!self.names_local_member() && dir.join("ca.key").exists()).then_some(dir)
    }

    pub(crate) fn names_local_member(&self) -> bool {
        self.config.is_some() || self.data_dir.is_some()
    }

    /// The current context does not apply to a local member, which may belong to another ensemble.
    pub(crate) fn connection(&self) -> anyhow::Result<Connection> {
        let servers = self
            .names_local_member()
            .then(|| format!("{}/", defaults::SERVER));
        self.connection.resolve_at(servers.as_deref())
    }

    /// Returns the local administrator, unless the user has selected servers or a login.
    pub(crate) fn local(&self, connection: &Connection) -> Option<anyhow::Result<Administrator>> {
        let has_login = !connection.auth.is_empty() || connection.security.login.is_some();
        let is_local = self.names_local_member()
            || connection.servers_origin == SettingOrigin::Default && !has_login;
        is_local
            .then(|| Administrator::local(self.local_config()?, connection.security.tls.clone()))
    }

    fn local_config(&self) -> anyhow::Result<Config> {
        let server = ServeArgs {
            config: self.config.clone(),
            data_dir: self.data_dir.clone(),
            ..ServeArgs::default()
        };
        let examined = examine(server.found().0);
        let problems = Vec::from_iter(examined.problems.iter().map(ToString::to_string));
        examined.config.ok_or_else(|| anyhow!(problems.join("; ")))
    }
}

/// Reports the members that a command had to skip.
pub(crate) fn warn_of_members(failures: &[String]) {
    for failure in failures {
        print_error(&format!("zooid: warning: skipped {failure}"));
    }
}
