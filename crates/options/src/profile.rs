//! The connection settings from one source, and the rules for merging two sources.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::{Deserialize, Serialize};
use zooid_proto::Secret;
use zooid_proto::admin::AdminSecret;
use zooid_sasl::PasswordMechanism;

use crate::{password, text};

/// A SASL mechanism for password authentication, as flags, variables and contexts name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Mechanism(pub(crate) PasswordMechanism);

impl Mechanism {
    fn names() -> impl Iterator<Item = &'static str> {
        PasswordMechanism::ALL
            .iter()
            .map(|mechanism| mechanism.name)
    }

    pub(crate) fn value_parser() -> impl TypedValueParser<Value = Mechanism> {
        PossibleValuesParser::new(Mechanism::names()).try_map(Mechanism::try_from)
    }
}

impl TryFrom<String> for Mechanism {
    type Error = String;

    fn try_from(name: String) -> Result<Mechanism, String> {
        let expected = || {
            format!(
                "expected {}",
                Vec::from_iter(Mechanism::names()).join(" or ")
            )
        };
        PasswordMechanism::by_name(&name)
            .map(Mechanism)
            .ok_or_else(expected)
    }
}

impl From<Mechanism> for String {
    fn from(mechanism: Mechanism) -> String {
        mechanism.0.name.to_owned()
    }
}

/// The SASL identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identity {
    User(String),
    Kerberos,
}

/// A password, or the file that holds it.
#[derive(Debug, Clone)]
pub(crate) enum Password {
    File(PathBuf),
    Value(Secret),
}

impl Password {
    pub(crate) fn read(&self) -> anyhow::Result<Secret> {
        match self {
            Password::File(path) => password::from_file(path),
            Password::Value(secret) => Ok(secret.clone()),
        }
    }
}

/// `SCHEME:ID` credentials for `addAuth`, one per line.
#[derive(Debug, Clone)]
pub(crate) enum Credentials {
    File(PathBuf),
    /// The text, with the name of the flag or variable that supplied it.
    Text(&'static str, Secret),
}

impl Credentials {
    /// Returns the scheme and ID of each line. Errors never quote a line, since it may be a password.
    pub(crate) fn read(&self) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
        let (source, text) = match self {
            Credentials::File(path) => (path.display().to_string(), text::read(path)?),
            Credentials::Text(source, text) => ((*source).to_owned(), text.reveal().to_owned()),
        };
        let lines = text::secret_lines(&text).filter(|line| !line.trim().is_empty());
        let lines = lines.inspect(|line| text::warn_of_blanks(&source, line));
        let pairs = lines.map(|line| line.split_once(':').map(|(s, id)| (s.into(), id.into())));
        let pairs: Option<Vec<_>> = pairs.collect();
        pairs
            .filter(|pairs| !pairs.is_empty())
            .with_context(|| format!("{source}: expected scheme:id"))
    }
}

/// A client certificate, and its key if that is in a separate file.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) cert: PathBuf,
    pub(crate) key: Option<PathBuf>,
}

/// The settings given by the flags, by the environment or by a context.
#[derive(Debug, Clone, Default)]
pub(crate) struct Profile {
    pub(crate) servers: Option<String>,
    pub(crate) http_servers: Option<String>,
    pub(crate) session_timeout: Option<Duration>,
    pub(crate) tls: bool,
    pub(crate) tls_ca: Option<PathBuf>,
    pub(crate) certificate: Option<Certificate>,
    pub(crate) store_password: Option<Password>,
    pub(crate) identity: Option<Identity>,
    pub(crate) mechanism: Option<Mechanism>,
    pub(crate) password: Option<Password>,
    pub(crate) auth: Vec<Credentials>,
    pub(crate) admin_file: Option<PathBuf>,
    pub(crate) client_configuration: Option<PathBuf>,
}

impl Profile {
    /// Fills unset settings from `lower`, a source with lower precedence.
    pub(crate) fn or(self, lower: Profile) -> Profile {
        // One user's password is never sent for another user.
        let is_other_user =
            matches!((&self.identity, &lower.identity), (Some(a), Some(b)) if a != b);
        // Both address lists describe one ensemble, so a source that names it hides both lists of `lower`.
        let http_servers = lower.http_servers.filter(|_| self.servers.is_none());
        // A command that names a user must not keep the rights of an administrator.
        let admin_file =
            (lower.admin_file).filter(|_| self.identity.is_none() && self.auth.is_empty());
        Profile {
            servers: self.servers.or(lower.servers),
            http_servers: self.http_servers.or(http_servers),
            session_timeout: self.session_timeout.or(lower.session_timeout),
            tls: self.tls || lower.tls,
            tls_ca: self.tls_ca.or(lower.tls_ca),
            certificate: self.certificate.or(lower.certificate),
            store_password: self.store_password.or(lower.store_password),
            identity: self.identity.or(lower.identity),
            mechanism: self.mechanism.or(lower.mechanism),
            password: self.password.or(lower.password.filter(|_| !is_other_user)),
            auth: if self.auth.is_empty() {
                lower.auth
            } else {
                self.auth
            },
            admin_file: self.admin_file.or(admin_file),
            client_configuration: self.client_configuration.or(lower.client_configuration),
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls || self.tls_ca.is_some() || self.certificate.is_some()
    }

    /// Reads the administrator's secret. Errors never quote the file.
    pub(crate) fn admin_secret(&self) -> anyhow::Result<Option<AdminSecret>> {
        let Some(path) = &self.admin_file else {
            return Ok(None);
        };
        let text = text::read(path)?;
        let secret = match Vec::from_iter(text.split_whitespace())[..] {
            // The token file in a data directory.
            ["format=1", secret, _, _] => secret,
            _ => text.trim(),
        };
        secret
            .parse()
            .map(Some)
            .map_err(|why| anyhow!("{}: {why}", path.display()))
    }

    pub(crate) fn auth_pairs(&self) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
        let lists: anyhow::Result<Vec<_>> = self.auth.iter().map(Credentials::read).collect();
        Ok(lists?.concat())
    }
}

/// Parses a session timeout. A bare number is in milliseconds, as everywhere in ZooKeeper.
pub(crate) fn parse_session_timeout(text: &str) -> Result<Duration, String> {
    let timeout = zooid_model::units::millis(text).map_err(|error| error.to_string())?;
    match i32::try_from(timeout.as_millis()) {
        Ok(1..) => Ok(timeout),
        _ => Err("expected a session timeout between 1ms and 24d".to_owned()),
    }
}
