//! The options that `status`, `top` and `doctor` share.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zooid_config::Config;
use zooid_health::{HealthState, ProbeFailure, Survey};
use zooid_model::units::seconds;
use zooid_ops::add_access_details;
use zooid_ops::addresses::locate::current_addresses;
use zooid_options::{ConnectionArgs, SettingOrigin};
use zooid_probe::Prober;

use crate::shared::target::{LocalMember, Reach, Target, read_config};
use crate::terminal::output::print_error;

/// The exit code if the ensemble is unavailable or could not be examined.
const EXIT_UNAVAILABLE: u8 = 2;

// Flatten this last: `connection` opens a new help heading.
#[derive(Args)]
pub(crate) struct EnsembleArgs {
    /// Client address of one or more members [default: the current context, or localhost:2181].
    #[arg(value_name = "HOST:PORT,...")]
    members: Option<String>,
    /// Find the ensemble and its TLS settings in a member's zoo.cfg.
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
    pub(crate) fn prober(&self) -> anyhow::Result<(Prober, Option<LocalMember>)> {
        // A pipe can be read only once, which the prober does.
        let file = self.config.as_deref().filter(|it| it.is_file());
        let target = Target::of(file, self.members.as_deref(), &self.connection)?;
        let (mut connection, member) = target.resolve_with_member(Reach::AllMembers)?;
        // A former member may still be running on this host.
        if let Some(config) = target.selecting_file().and_then(read_config)
            && let Some(own) = zooid_ops::addresses::locate::unlisted_server(
                &config,
                connection.security.tls.is_some(),
            )
        {
            connection.servers += &format!(",{own}");
        }
        let is_named = self.config.is_none() || connection.servers_origin == SettingOrigin::Flag;
        let prober = Prober::new(
            is_named.then_some(&connection.servers),
            self.config.as_deref(),
            self.admin_port,
            connection.security,
        );
        let prober = prober
            .map_err(anyhow::Error::msg)?
            .with_auth(connection.auth);
        Ok((prober.best_effort(self.timeout), member))
    }

    /// Samples all members, and updates the context that led to them.
    pub(crate) async fn survey(&self, prober: &mut Prober, member: Option<&LocalMember>) -> Survey {
        let mut survey = prober.survey().await;
        if let [only] = Vec::from_iter(survey.members())[..]
            && self.config.is_none()
            && matches!(only.report, Err(ProbeFailure::Refused(_)))
            && let Some(advice) = crate::terminal::advice::for_silent_address(&only.address)
        {
            print_error(&format!(
                "zooid: nothing answers at {}. {advice}",
                only.address
            ));
        }
        if let Some(admin) = member.and_then(LocalMember::administrator) {
            add_access_details(&mut survey, admin, false).await;
        } else if self.config.is_none()
            && self.members.is_none()
            && prober.security().administrator().is_some()
        {
            crate::shared::context_update::follow(&self.connection, &current_addresses(&survey));
        }
        survey
    }

    /// Loads the file given with `-c`, if it is valid on this host.
    pub(crate) fn local_config(&self) -> Option<Config> {
        read_config(self.config.as_ref()?)
    }
}

/// Parses a duration of at most an hour in which a bare number means seconds.
pub(crate) fn positive_seconds(text: &str) -> Result<Duration, String> {
    seconds_up_to(text, Duration::from_secs(3600))
}

/// Like [`positive_seconds`], with a limit of whole hours.
pub(crate) fn seconds_up_to(text: &str, max: Duration) -> Result<Duration, String> {
    let duration = seconds(text).map_err(|error| error.to_string())?;
    match !duration.is_zero() && duration <= max {
        true => Ok(duration),
        false => Err(format!(
            "expected more than 0s and at most {}h",
            max.as_secs() / 3600
        )),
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
