//! Selects the ensemble of a command from `--config`, a context or `--server`.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use clap::Args;
use zooid_config::{Config, examine};
use zooid_ops::access::subtree_acls::AdministratorInstaller;
use zooid_ops::addresses::locate;
use zooid_ops::administrator::Administrator;
use zooid_options::{Connection, ConnectionArgs, SessionArgs, SettingOrigin};
use zooid_probe::hosts;
use zooid_proto::defaults;

use crate::shared::server_config::{Properties, ServeArgs};

/// Where `--config` leads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// To that member as its administrator, if it runs and its token is readable. Otherwise to all members.
    LocalFirst,
    /// To all members, without the token: that is valid on one member, and only until it restarts.
    AllMembers,
}

#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Connection", about = None, long_about = None)]
pub(crate) struct ConfigArg {
    /// Find the ensemble and its TLS settings in a member's zoo.cfg.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

// Flatten this last: it opens the help heading "Connection".
#[derive(Args, Debug, Default)]
pub(crate) struct TargetArgs {
    #[command(flatten)]
    pub(crate) file: ConfigArg,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

impl TargetArgs {
    pub(crate) fn resolve(&self, reach: Reach) -> anyhow::Result<Connection> {
        self.target(None)?.resolve(reach)
    }

    pub(crate) fn target<'a>(&'a self, positional: Option<&'a str>) -> anyhow::Result<Target<'a>> {
        Target::of(self.file.config.as_deref(), positional, &self.connection)
    }
}

/// The member that `--config` names, and the TLS settings that the user has given.
pub(crate) struct LocalMember {
    config: Config,
    tls: Option<zooid_client::Tls>,
}

impl LocalMember {
    /// Returns its administrator, if the user can read its token.
    pub(crate) fn administrator(&self) -> Option<Administrator> {
        Administrator::local(self.config.clone(), self.tls.clone()).ok()
    }
}

/// Returns what installs subtree ACLs with an administrator's secret or the super user's login.
pub(crate) fn remote_installer(connection: &Connection) -> AdministratorInstaller {
    let Connection {
        servers,
        security,
        auth,
        ..
    } = connection.clone();
    AdministratorInstaller::Remote(servers, security, auth)
}

/// The arguments that select an ensemble, under whichever flags a command has them.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) config: Option<&'a Path>,
    pub(crate) servers: Option<&'a str>,
    pub(crate) session: &'a SessionArgs,
}

impl<'a> Target<'a> {
    pub(crate) fn of(
        config: Option<&'a Path>,
        positional: Option<&'a str>,
        args: &'a ConnectionArgs,
    ) -> anyhow::Result<Target<'a>> {
        let (flag, session) = (args.server.as_deref(), &args.session);
        if let (Some(positional), Some(flag)) = (positional, flag) {
            anyhow::bail!("the servers are given twice: {positional} and --server {flag}");
        }
        Ok(Target {
            config,
            servers: positional.or(flag),
            session,
        })
    }

    /// Call this once, before starting threads, because it may prompt for a password.
    pub(crate) fn resolve(self, reach: Reach) -> anyhow::Result<Connection> {
        Ok(self.resolve_with_member(reach)?.0)
    }

    /// Also returns the member whose file selects the ensemble, unless the connection is an administrator's.
    pub(crate) fn resolve_with_member(
        self,
        reach: Reach,
    ) -> anyhow::Result<(Connection, Option<LocalMember>)> {
        let (connection, member, _) = self.resolve_all(reach)?;
        let member = member.filter(|_| connection.security.administrator().is_none());
        Ok((connection, member))
    }

    /// Also returns what installs subtree ACLs with the connection's credential.
    pub(crate) fn resolve_with_installer(
        self,
        reach: Reach,
    ) -> anyhow::Result<(Connection, AdministratorInstaller)> {
        let (connection, member, uses_token) = self.resolve_all(reach)?;
        let installer = match member.filter(|_| uses_token) {
            Some(LocalMember { config, tls }) => {
                AdministratorInstaller::Local(Box::new(config), tls)
            }
            None => remote_installer(&connection),
        };
        Ok((connection, installer))
    }

    /// The last value says whether the connection uses the member's token.
    fn resolve_all(self, reach: Reach) -> anyhow::Result<(Connection, Option<LocalMember>, bool)> {
        let Some(file) = self.selecting_file() else {
            return Ok((self.resolve_named()?, None, false));
        };
        let config = read_config(file);
        let local = config
            .clone()
            .filter(|it| reach == Reach::LocalFirst && locate::has_live_token(it));
        let mut connection = match local.is_none() && self.context_lists_member(file) {
            true => self.session.resolve(None)?,
            false => without_current_context(self.session)?,
        };
        let tls = connection.security.tls.clone();
        let local = local.filter(|_| !has_login(&connection));
        let uses_token = local.is_some();
        match local {
            Some(config) => {
                (connection.servers, connection.security) =
                    locate::local_member(config, connection.security.tls)?
            }
            None => {
                // SASL proves a password without sending it.
                let sends_secret =
                    !connection.auth.is_empty() || connection.security.administrator().is_some();
                connection.servers = locate::members(
                    file,
                    config.as_ref(),
                    &mut connection.security.tls,
                    sends_secret,
                )?
            }
        }
        connection.servers_origin = SettingOrigin::Flag;
        Ok((
            connection,
            config.map(|config| LocalMember { config, tls }),
            uses_token,
        ))
    }

    /// The file supplies only the TLS settings here, and only for its own members.
    fn resolve_named(self) -> anyhow::Result<Connection> {
        let (mut connection, mut tls) = (self.session.resolve(self.servers)?, None);
        if let Some(file) = self
            .config
            .filter(|it| it.is_file() && connection.security.tls.is_none())
            && let Ok(members) = locate::members(file, read_config(file).as_ref(), &mut tls, false)
            && hosts::parse(&connection.servers)
                .is_ok_and(|all| all.iter().all(|one| members.split(',').any(|it| it == one)))
        {
            connection.security.tls = tls;
        }
        Ok(connection)
    }

    /// Whether any flag, variable or context names an ensemble.
    pub(crate) fn is_selected(self) -> bool {
        self.config.is_some()
            || self.servers.is_some()
            || self
                .session
                .selection()
                .is_none_or(|(_, origin)| origin != SettingOrigin::Default)
    }

    /// Addresses and `--context` take precedence over the file.
    pub(crate) fn selecting_file(self) -> Option<&'a Path> {
        let has_context_flag = || {
            self.session
                .selection()
                .is_some_and(|(_, origin)| origin == SettingOrigin::Flag)
        };
        self.config
            .filter(|_| self.servers.is_none() && !has_context_flag())
    }

    fn context_lists_member(self, file: &Path) -> bool {
        let listed = self
            .session
            .selection()
            .and_then(|(servers, _)| hosts::parse(&servers).ok());
        let found = hosts::from_file(file).unwrap_or_default();
        listed
            .iter()
            .flatten()
            .any(|it| found.hosts.contains(it) || found.secure_hosts.contains(it))
    }
}

/// The current context does not apply to a member's files, which may belong to another ensemble.
pub(crate) fn without_current_context(session: &SessionArgs) -> anyhow::Result<Connection> {
    session.resolve(Some(&format!("{}/", defaults::SERVER)))
}

pub(crate) fn has_login(connection: &Connection) -> bool {
    !connection.auth.is_empty() || connection.security.login.is_some()
}

/// Loads a configuration file with its environment scripts, if it is valid on this host.
pub(crate) fn read_config(file: &Path) -> Option<Config> {
    examine(Properties::default().sources(Some(file.to_owned())).0).config
}

/// Loads the configuration that a server with these options would find, such as a container's variables.
pub(crate) fn find_config(
    config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
) -> anyhow::Result<Config> {
    let examined = examine(
        ServeArgs {
            config,
            data_dir,
            ..ServeArgs::default()
        }
        .found()
        .0,
    );
    let problems = Vec::from_iter(examined.problems.iter().map(ToString::to_string));
    examined.config.ok_or_else(|| anyhow!(problems.join("; ")))
}

/// Reports the usage error of a command that does not default to localhost.
pub(crate) fn report_unselected() -> std::process::ExitCode {
    crate::terminal::output::print_error(
        "zooid: no ensemble is selected: pass --config, --context or --server",
    );
    2.into()
}
