//! Parses the options that precede the command.

use std::time::Duration;

use zooid_client::Options;
use zooid_model::units::millis;
use zooid_ops::access::subtree_acls::AdministratorInstaller;
use zooid_options::{Connection, ConnectionArgs};

use crate::shared::target::{Reach, TargetArgs};

/// The session timeout of zkCli.sh.
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Settings {
    target: TargetArgs,
    timeout: Option<Duration>,
    read_only: bool,
    wait: bool,
    pub(super) json: bool,
    pub(super) command: Vec<String>,
}

impl Settings {
    /// Accepts each option with one or two dashes, and its value after a space or `=`.
    pub(super) fn parse(words: Vec<String>) -> Result<Settings, String> {
        let mut settings = Settings::default();
        let mut connection = Vec::new();
        let mut words = words.into_iter().peekable();
        while let Some(word) = words.next_if(|word| word.starts_with('-')) {
            let mut value = || words.next().ok_or(format!("option {word} needs a value"));
            let name = word.trim_start_matches('-');
            match name
                .split_once('=')
                .map_or((name, None), |(n, v)| (n, Some(v)))
            {
                ("timeout", inline) => {
                    let text = inline.map_or_else(value, |text| Ok(text.to_owned()))?;
                    let timeout = millis(&text).ok().filter(|timeout| !timeout.is_zero());
                    settings.timeout = Some(timeout.ok_or(format!(
                        "option -timeout: {text} is not a duration such as 30000 or 30s"
                    ))?);
                }
                ("c" | "config", inline) => {
                    settings.target.file.config = Some(
                        inline
                            .map_or_else(value, |text| Ok(text.to_owned()))?
                            .into(),
                    );
                }
                ("r", None) => settings.read_only = true,
                ("waitforconnection", None) => settings.wait = true,
                ("json", None) => settings.json = true,
                _ => {
                    let (option, takes_value) =
                        ConnectionArgs::option(&word).ok_or(format!("unknown option {word}"))?;
                    connection.push(option);
                    if takes_value {
                        connection.push(value()?);
                    }
                }
            }
        }
        settings.command = words.collect();
        settings.target.connection = ConnectionArgs::parse(&connection)?;
        Ok(settings)
    }

    /// Applies the environment and the context. Call this before starting threads.
    pub(super) fn resolve(&self) -> anyhow::Result<(Connection, AdministratorInstaller, Options)> {
        let (mut connection, installer) = self
            .target
            .target(None)?
            .resolve_with_installer(Reach::LocalFirst)?;
        connection.session_timeout = self.timeout.or(connection.session_timeout);
        let timeout = connection
            .session_timeout
            .unwrap_or(DEFAULT_SESSION_TIMEOUT);
        let options = Options {
            session_timeout: timeout,
            patience: if self.wait { timeout } else { Duration::ZERO },
            read_only: self.read_only,
            ..Options::default()
        };
        Ok((connection, installer, options))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Settings, String> {
        Settings::parse(text.split(' ').map(str::to_owned).collect())
    }

    #[test]
    fn options_precede_the_command() {
        let settings = parse("-server h:1/x -r -timeout 500 --tls ls -s -r /").unwrap();
        assert_eq!(settings.timeout, Some(Duration::from_millis(500)));
        assert!(settings.read_only && !settings.wait);
        assert_eq!(settings.command, ["ls", "-s", "-r", "/"]);
        let settings = parse("--server=h --timeout=2s server").unwrap();
        assert_eq!(settings.timeout, Some(Duration::from_secs(2)));
        assert_eq!(settings.command, ["server"]);
    }

    #[test]
    fn errors_name_the_option() {
        for (text, message) in [
            ("-x ls", "unknown option -x"),
            ("-server", "option -server needs a value"),
            ("-timeout soon", "option -timeout: soon is not a duration"),
        ] {
            assert!(parse(text).unwrap_err().starts_with(message), "{text}");
        }
    }
}
