//! The options that `status`, `top` and `doctor` share.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_config::{Config, examine};
use zooid_health::HealthState;
use zooid_model::units::seconds;
use zooid_ops::administrator::Administrator;
use zooid_options::{Connection, ConnectionArgs, SettingOrigin};
use zooid_probe::Prober;

use crate::output::print_error;
use crate::server_config::Properties;

/// The exit code if the ensemble is unavailable or could not be examined.
const EXIT_UNAVAILABLE: u8 = 2;

// Flatten this last: `connection` opens a new help heading.
#[derive(Args)]
pub(crate) struct EnsembleArgs {
    /// Client address of one or more members [default: localhost:2181].
    #[arg(value_name = "HOST:PORT,...")]
    members: Option<String>,
    /// Read the members from this zoo.cfg.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Time limit for connecting to a member, and for each response, such as 500ms or 5s.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = positive_seconds)]
    timeout: Duration,
    /// HTTP port of the members, used if a four-letter word is not allowed; 0 disables it.
    #[arg(long, value_name = "PORT", default_value_t = zooid_proto::defaults::HTTP_PORT)]
    admin_port: u16,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl EnsembleArgs {
    /// Call this before starting the async runtime, because it may prompt for a password.
    pub(crate) fn prober(&self) -> anyhow::Result<Prober> {
        self.prober_for(self.connection.resolve_at(self.members.as_deref())?)
    }

    /// Also returns the local administrator, if `-c` selects the ensemble and the user can read that member's token.
    pub(crate) fn prober_and_administrator(
        &self,
    ) -> anyhow::Result<(Prober, Option<Administrator>)> {
        let connection = self.connection.resolve_at(self.members.as_deref())?;
        let config = self
            .local_config()
            .filter(|_| connection.servers_origin != SettingOrigin::Flag);
        let admin = config
            .and_then(|config| Administrator::local(config, connection.security.tls.clone()).ok());
        Ok((self.prober_for(connection)?, admin))
    }

    fn prober_for(&self, connection: Connection) -> anyhow::Result<Prober> {
        let config = self.config.as_deref();
        let is_named = config.is_none() || connection.servers_origin == SettingOrigin::Flag;
        let servers = is_named.then_some(connection.servers.as_str());
        let prober = Prober::new(servers, config, self.admin_port, connection.security);
        Ok(prober
            .map_err(anyhow::Error::msg)?
            .with_auth(connection.auth)
            .best_effort(self.timeout))
    }

    /// Loads the file given with `-c`, if it is valid on this host.
    pub(crate) fn local_config(&self) -> Option<Config> {
        let (sources, _umask) = Properties::default().sources(Some(self.config.clone()?));
        examine(sources).config
    }
}

/// Parses a duration of at most an hour in which a bare number means seconds.
pub(crate) fn positive_seconds(text: &str) -> Result<Duration, String> {
    let duration = seconds(text).map_err(|error| error.to_string())?;
    match !duration.is_zero() && duration <= Duration::from_secs(3600) {
        true => Ok(duration),
        false => Err("expected more than 0s and at most 1h".to_owned()),
    }
}

pub(crate) fn state_code(state: HealthState) -> u8 {
    match state {
        HealthState::Healthy => 0,
        HealthState::Degraded => 1,
        HealthState::Unavailable => EXIT_UNAVAILABLE,
    }
}

/// Reports a command's error, and keeps exit code 1 reserved for a degraded ensemble.
pub(crate) fn finish(command: &str, result: anyhow::Result<u8>) -> anyhow::Result<ExitCode> {
    Ok(ExitCode::from(result.unwrap_or_else(|error| {
        print_error(&format!("zooid {command}: {error:#}"));
        EXIT_UNAVAILABLE
    })))
}
