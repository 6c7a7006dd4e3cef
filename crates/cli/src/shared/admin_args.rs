//! The options with which a command acts as an administrator.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;
use zooid_ops::administrator::Administrator;
use zooid_options::{Connection, ConnectionArgs, SettingOrigin};

use crate::shared::executor::block_on;
use crate::shared::target::{find_config, has_login, without_current_context};
use crate::terminal::output::print_error;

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

    pub(crate) fn connection(&self) -> anyhow::Result<Connection> {
        match self.names_local_member() {
            true => without_current_context(
                (self.connection.server.as_deref(), &self.connection.session).1,
            ),
            false => self.connection.resolve(),
        }
    }

    /// Returns the local administrator, unless the user has selected servers or a login.
    pub(crate) fn local(&self, connection: &Connection) -> Option<anyhow::Result<Administrator>> {
        let is_local = self.names_local_member()
            || connection.servers_origin == SettingOrigin::Default && !has_login(connection);
        is_local.then(|| {
            Administrator::local(
                find_config(self.config.clone(), self.data_dir.clone())?,
                connection.security.tls.clone(),
            )
        })
    }

    /// Updates the selected context with the members' addresses.
    pub(crate) fn update_context(&self, members: &[(String, bool)]) {
        if !self.names_local_member() {
            crate::shared::context_update::follow(&self.connection, members);
        }
    }
}

/// Reports the members that a command had to skip.
pub(crate) fn warn_of_members(failures: &[String]) {
    for failure in failures {
        print_error(&format!("zooid: warning: skipped {failure}"));
    }
}
