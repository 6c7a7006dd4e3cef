//! Reads client SASL credentials from a JAAS file or from Zooid's simpler alternatives.

use crate::parsing::values::replay_cache;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use zooid_proto::Secret;
use zooid_sasl::jaas::{Jaas, Krb5LoginOptions, Section};
use zooid_sasl::principal::Rules;
use zooid_sasl::users::Seed;
use zooid_sasl::{Service, Users};

use crate::keys::table::Key;
use crate::os;
use crate::parsing::jvm::SystemProperties;
use crate::parsing::values::Values;
use crate::problem::WarningSeverity;
use crate::sections::auth::PACKAGE;
use crate::sections::read::{part, path, text};
use crate::sections::settings::Settings;

part! {
    /// The client SASL settings. The JAAS file is shared with SASL between members.
    SaslConfig(v) {
        /// The JAAS file (`java.security.auth.login.config`).
        login_config: Option<PathBuf> = crate::sections::jaas::file(v),
        /// The JAAS section for clients.
        section: String = text(v, Key::SaslServerConfig),
        /// Whether that section must exist.
        needs_section: bool = v.value(Key::SaslServerConfig).is_some(),
        /// The file of users and their password hashes.
        password_file: Option<PathBuf> = path(v, Key::SaslPasswordFile),
        /// The server's Kerberos keytab.
        keytab: Option<PathBuf> = path(v, Key::SaslKeytab),
        /// The server's principal, such as `zookeeper/host@REALM`.
        principal: Option<String> = v.text(Key::SaslPrincipal),
        /// Password of the user `super`.
        super_password: Option<Secret> = v.text(Key::SaslSuperPassword).map(Secret::new),
        /// The rules that map principals to user names.
        auth_to_local: String = rules(v),
        /// The Kerberos configuration file, overriding the library's default.
        kerberos_config: Option<PathBuf> = path(v, Key::KerberosConfig),
        /// Whether the host is removed from principals.
        remove_host: bool = v.bool(Key::RemoveHostFromPrincipal),
        /// Whether the realm is removed from principals.
        remove_realm: bool = v.bool(Key::RemoveRealmFromPrincipal),
        /// The values of `${name}` in the JAAS file.
        properties: SystemProperties = v.system_properties(),
        /// The Kerberos replay cache.
        replay_cache: PathBuf = replay_cache(v),
    }
}

/// The credentials against which clients authenticate.
#[derive(Clone, Default)]
pub struct SaslCredentials {
    /// The users with passwords.
    pub users: Option<Users>,
    /// The server's Kerberos login.
    pub kerberos: Option<Krb5LoginOptions>,
    /// A warning about the files.
    pub remark: Option<String>,
}

impl SaslCredentials {
    /// Whether no client can authenticate.
    pub fn is_empty(&self) -> bool {
        self.users.is_none() && self.kerberos.is_none()
    }
}

/// A failure to load the logins, with the responsible key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}", .key.spec().name)]
pub struct SaslCredentialsError {
    /// The responsible key.
    pub key: Key,
    /// The file and the cause in one line. It contains no secret.
    pub problem: String,
}

impl SaslConfig {
    /// Returns the credential files. Call [`SaslConfig::logins`] again when one changes.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let files = [&self.login_config, &self.password_file];
        files.into_iter().flatten().map(PathBuf::as_path)
    }

    /// Loads the credentials. `properties` supplies values for `${name}` that the configuration
    /// does not define, and `seed` must be random.
    ///
    /// # Errors
    ///
    /// Fails if a file is unreadable or invalid, or an explicitly configured section is missing.
    pub fn logins(
        &self,
        properties: &BTreeMap<String, String>,
        seed: Seed,
    ) -> Result<SaslCredentials, SaslCredentialsError> {
        self.logins_with(self.read_password_file()?.as_deref(), properties, seed)
    }

    /// Returns the content of the password file, if one is configured.
    pub fn read_password_file(&self) -> Result<Option<Vec<u8>>, SaslCredentialsError> {
        let key = Key::SaslPasswordFile;
        let read = |file| os::read(file).map_err(|error| failed(key, file, error.to_string()));
        self.password_file.as_deref().map(read).transpose()
    }

    /// Like [`SaslConfig::logins`], with this content of the password file.
    pub fn logins_with(
        &self,
        passwords: Option<&[u8]>,
        properties: &BTreeMap<String, String>,
        seed: Seed,
    ) -> Result<SaslCredentials, SaslCredentialsError> {
        let mut logins = SaslCredentials::default();
        if let Some(text) = passwords {
            let file = self
                .password_file
                .as_deref()
                .unwrap_or(Path::new("the policy"));
            let failed = |problem| failed(Key::SaslPasswordFile, file, problem);
            let users = Users::read(text, seed).map_err(|error| failed(error.to_string()))?;
            logins.users = Some(users);
        }
        if let Some(keytab) = &self.keytab {
            logins.kerberos = Some(Krb5LoginOptions {
                principal: self.principal.clone(),
                keytab: Some(keytab.to_string_lossy().into_owned()),
                ..Krb5LoginOptions::default()
            });
        }
        if let Some(file) = &self.login_config {
            let failed = |problem| failed(Key::LoginConfig, file, problem);
            let text = os::read(file).map_err(|error| failed(error.to_string()))?;
            let property =
                |name: &str| (self.properties.get(name)).or_else(|| properties.get(name).cloned());
            let jaas = Jaas::parse(&text, &property).map_err(|error| failed(error.to_string()))?;
            match jaas.section(&self.section) {
                Some(section) => {
                    section.check().map_err(|error| failed(error.to_string()))?;
                    self.take(section, &mut logins, seed);
                }
                None => {
                    let names: Vec<&str> = jaas.names().collect();
                    let text = format!(
                        "no section {} for clients, only {}",
                        self.section,
                        names.join(", ")
                    );
                    if self.needs_section {
                        return Err(failed(text));
                    }
                    logins.remark = Some(text);
                }
            }
        } else if self.needs_section && logins.is_empty() {
            let problem = "needs a JAAS file: -Djava.security.auth.login.config=FILE".to_owned();
            return Err(SaslCredentialsError {
                key: Key::SaslServerConfig,
                problem,
            });
        }
        if let Some(password) = &self.super_password {
            let users = logins.users.get_or_insert_with(|| Users::new(seed));
            users.add(Service::CLIENTS, "super", password);
        }
        Ok(logins)
    }

    fn take(&self, section: &Section, logins: &mut SaslCredentials, seed: Seed) {
        if let Some(kerberos) = section.kerberos() {
            logins.kerberos.get_or_insert(kerberos);
        } else {
            let users = logins.users.get_or_insert_with(|| Users::new(seed));
            for (name, password) in section.users() {
                users.add(Service::CLIENTS, name, password);
            }
        }
    }
}

const NO_USERS: &str = "but no users are configured: set -Djava.security.auth.login.config=FILE, \
                                   with a section Server in it, or sasl.passwordFile";

/// Whether the server has data, or can receive it from other members.
pub(crate) fn may_have_policy(v: &Values) -> bool {
    v.joins.is_some()
        || v.my_id.is_some()
        || ["myid", "version-2"]
            .iter()
            .any(|it| os::exists(&v.data_dir.join(it)))
}

/// Validates the SASL settings and files. With `may_have_users`, the policy can supply the users.
pub(crate) fn check(v: &mut Values, sasl: &SaslConfig, settings: &Settings, may_have_users: bool) {
    let (enforced, has_scheme) = (&settings.enforced_schemes, settings.auth.sasl);
    if sasl.keytab.is_some() != sasl.principal.is_some() {
        let (there, missing) = match sasl.keytab {
            Some(_) => (Key::SaslKeytab, Key::SaslPrincipal),
            None => (Key::SaslPrincipal, Key::SaslKeytab),
        };
        v.problem_key(there, format!("requires {} as well", missing.spec().name));
    }
    let logins = match sasl.logins(&BTreeMap::new(), Seed::default()) {
        Ok(logins) => logins,
        Err(SaslCredentialsError { key, problem }) => {
            return v.problem_key(key, problem);
        }
    };
    let is_empty = logins.is_empty();
    if let Some(remark) = logins.remark {
        v.warn_key(WarningSeverity::Note, Key::LoginConfig, remark);
    }
    if is_empty && enforced.iter().all(|scheme| scheme == "sasl") && !enforced.is_empty() {
        let text = format!("clients must authenticate with SASL, {NO_USERS}");
        match may_have_users {
            true => warn_of_no_users(v, text + ", unless the policy has users"),
            false => v.problem(None, text),
        }
    } else if is_empty && has_scheme {
        warn_of_no_users(v, format!("the scheme sasl is on, {NO_USERS}"));
    } else if !is_empty && !has_scheme {
        let text = format!(
            "clients can log in by SASL, but an ACL with sasl:NAME is refused: add \
             authProvider.1={PACKAGE}SASLAuthenticationProvider"
        );
        v.warn(WarningSeverity::Warning, None, None, text);
    }
}

/// Records a warning as the one that the policy's users would make obsolete.
fn warn_of_no_users(v: &mut Values, text: String) {
    v.warn(WarningSeverity::Warning, None, None, text);
    v.no_users_warning = v.warnings.last().cloned();
}

fn failed(key: Key, file: &Path, problem: String) -> SaslCredentialsError {
    let problem = format!("{}: {problem}", file.display());
    SaslCredentialsError { key, problem }
}

fn rules(v: &mut Values) -> String {
    let rules = text(v, Key::AuthToLocal);
    if let Err(error) = Rules::parse(&rules) {
        v.problem_key(Key::AuthToLocal, error.to_string());
    }
    rules
}
