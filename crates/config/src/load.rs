//! Loads a configuration from its sources and collects all errors and warnings.

use crate::sections::ensemble;
use crate::sections::ensemble::MembershipError;
use crate::sections::stored_membership::MembershipChoice;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use zooid_proto::members::Membership;

use crate::container::{ImageConfig, Setting};
use crate::keys::table::Key;
use crate::os;
use crate::overrides::member_sources::{MemberSources, OverriddenLine};
use crate::overrides::policy::Policy;
use crate::overrides::reloadable::{OVERRIDES_FILE, add_overrides};
use crate::parsing::flags::{self, SystemProperty};
use crate::parsing::values::{Values, display_value};
use crate::problem::{ConfigError, Problem, ValueOrigin, Warning, WarningSeverity};
use crate::sections::config::{self, Config};
use crate::sections::read;
use zooid_proto::members::Member;

/// The sources of a configuration. The default has no file, flags or environment.
#[derive(Debug, Clone, Default)]
pub struct ConfigSources {
    /// The configuration file. It is read from the disk unless `text` is given.
    pub file: Option<PathBuf>,
    /// The content of the configuration file, where the caller has it already.
    pub text: Option<Vec<u8>>,
    /// The variables of a container image, which replace the configuration file.
    pub variables: Option<ImageConfig>,
    /// The server ID to use if the data directory has no `myid` file.
    pub my_id: Option<i64>,
    /// The member entry of a server that discovers its peers and joins their ensemble.
    pub joins: Option<Member>,
    /// `--data-dir`, which overrides all other sources. It does not affect a file's `dataLogDir`.
    pub data_dir: Option<PathBuf>,
    /// `--client-port`, which overrides all other sources.
    pub client_port: Option<u16>,
    /// Whether the data directory may be on another host. If `myid` is then missing, the
    /// configuration is validated for an arbitrary member.
    pub is_afar: bool,
    /// `-Dname=value` words of the command line; see [`SystemProperty::from_word`].
    pub system_properties: Vec<SystemProperty>,
    /// The environment variables; see [`PropertySource`](crate::PropertySource). The last duplicate
    /// wins. [`crate::environment`] returns those of the process.
    pub env: Vec<(String, String)>,
    /// Errors that the caller found while collecting the environment.
    pub problems: Vec<Problem>,
    /// Warnings that the caller found while collecting the environment.
    pub warnings: Vec<Warning>,
}

/// A valid configuration and its warnings.
#[derive(Debug, Clone, PartialEq)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: Config,
    /// The warnings, in source order.
    pub warnings: Vec<Warning>,
}

/// What `zooid check-config` prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigCheckReport {
    /// The human-readable report: errors, warnings, and then non-default settings.
    pub text: String,
    /// 0 if the server would start, and otherwise its exit code.
    pub exit_code: u8,
}

impl Config {
    /// Loads the configuration. Command line options override the file, which overrides system
    /// properties. This reads the file, its dynamic configuration file and `myid`; it does not
    /// write files, resolve names or open ports.
    ///
    /// # Errors
    ///
    /// Returns all errors, each with its file, line, key, value and the expected form.
    pub fn load(sources: ConfigSources) -> Result<LoadedConfig, ConfigError> {
        let (values, config) = gather(sources);
        match config {
            Some(config) if values.problems.is_empty() => Ok(LoadedConfig {
                config,
                warnings: values.warnings,
            }),
            _ => Err(ConfigError {
                problems: values.problems,
            }),
        }
    }
}

/// The result of examining a configuration, whether or not it is valid.
#[derive(Debug, Clone, PartialEq)]
pub struct ValidationResult {
    /// Errors that prevent startup.
    pub problems: Vec<Problem>,
    /// Warnings that do not prevent startup.
    pub warnings: Vec<Warning>,
    /// The configuration, if the sources were readable. After errors, some fields are placeholders.
    pub config: Option<Config>,
}

/// Examines the sources without starting anything.
pub fn examine(sources: ConfigSources) -> ValidationResult {
    let (values, config) = gather(sources);
    ValidationResult {
        problems: values.problems,
        warnings: values.warnings,
        config,
    }
}

/// Checks the sources without starting anything.
pub fn check(sources: ConfigSources) -> ConfigCheckReport {
    check_with(sources, |_| (Vec::new(), Vec::new()))
}

/// Like [`check`], and adds to the report what `preflight` finds. It is called only for a valid configuration.
pub fn check_with(
    sources: ConfigSources,
    preflight: impl FnOnce(&Config) -> (Vec<Problem>, Vec<Warning>),
) -> ConfigCheckReport {
    let name = match &sources.file {
        Some(file) => file.display().to_string(),
        None => "no configuration file".to_owned(),
    };
    let Gathered {
        mut values,
        config,
        member_sources,
    } = gather_all(sources);
    if values.problems.is_empty()
        && let Some(config) = config
    {
        let (problems, warnings) = preflight(&config);
        values.problems = problems;
        values.warnings.extend(warnings);
    }
    let mut text = String::new();
    for problem in &values.problems {
        let _ = writeln!(text, "error: {problem}");
    }
    for warning in &values.warnings {
        let level = match warning.level {
            WarningSeverity::Note => "note",
            WarningSeverity::Warning => "warning",
            WarningSeverity::Danger | WarningSeverity::Unenforced => "DANGER",
        };
        let _ = writeln!(text, "{level}: {warning}");
    }
    let mut different = String::new();
    for (spec, value) in values.all() {
        let sources = member_sources.as_ref();
        let Some(value) = sources.map_or_else(|| Some(value.clone()), |it| it.shown(value)) else {
            continue;
        };
        let same = spec.parse(&value.text).ok() == spec.default_value();
        let default = match spec.effective_default() {
            None => String::new(),
            _ if same && spec.differs_when_unset() => ", not the same as unset".to_owned(),
            _ if same => continue,
            Some(default) => format!(", default {default}"),
        };
        let shown = display_value(spec, &value.text);
        let _ = writeln!(
            different,
            "  {}={shown}  ({}{default})",
            value.name, value.origin
        );
    }
    if !different.is_empty() {
        let _ = write!(text, "non-default settings:\n{different}");
    }
    let exit_code = match values.problems.len() {
        0 => 0,
        _ => ConfigError {
            problems: values.problems.clone(),
        }
        .exit_code(),
    };
    let _ = match (values.problems.len(), values.warnings.len()) {
        (0, 0) => writeln!(text, "{name}: ok"),
        (0, warnings) => writeln!(text, "{name}: ok, {}", counted(warnings, "diagnostic")),
        (errors, _) => writeln!(text, "{name}: {}, the server does not start", {
            counted(errors, "error")
        }),
    };
    ConfigCheckReport { text, exit_code }
}

/// Returns the configuration file that Apache ZooKeeper's scripts would use: `ZOOCFG` in
/// `ZOOCFGDIR`, if the latter is set.
pub fn config_file_from_environment(env: &[(String, String)]) -> Option<PathBuf> {
    let variable = |name: &str| {
        let value = env
            .iter()
            .rev()
            .find(|(own, _)| own == name)
            .map(|(_, value)| value.as_str());
        value.filter(|value| !value.is_empty())
    };
    Some(Path::new(variable("ZOOCFGDIR")?).join(variable("ZOOCFG").unwrap_or("zoo.cfg")))
}

/// Where the content of [`OVERRIDES_FILE`] comes from.
#[derive(Clone, Copy)]
pub(crate) enum Overrides<'a> {
    Ignored,
    /// The file in the configured `dataDir`.
    Stored,
    /// Like `Stored`, without the policy's settings that do not concern access.
    Essential,
    /// Like `Stored`, in the data directory of a running server.
    StoredIn(&'a Path),
    /// This content, which a reload has not saved yet.
    Text(&'a [u8]),
}

/// What the sources of a configuration yield.
pub(crate) struct Gathered {
    pub(crate) values: Values,
    /// `None` if the configuration file is unreadable or malformed.
    pub(crate) config: Option<Config>,
    /// The files behind the reloadable values, if the overrides came from the disk and those files are valid.
    pub(crate) member_sources: Option<MemberSources>,
}

impl Gathered {
    fn failed(values: Values) -> Gathered {
        Gathered {
            values,
            config: None,
            member_sources: None,
        }
    }
}

impl Overrides<'_> {
    /// Adds the overrides to the operator's `values`. `config` is the content of `file`.
    ///
    /// Returns the member's sources, if the overrides came from the disk and those files are valid.
    fn add_to(
        self,
        values: &mut Values,
        file: Option<&Path>,
        config: &[u8],
    ) -> Option<MemberSources> {
        let dir = match self {
            Overrides::Ignored => return None,
            Overrides::StoredIn(dir) => dir.to_owned(),
            // Warnings about the path are reported when the configuration is built.
            _ => read::path_of(&mut Values::default(), values.value(Key::DataDir)?),
        };
        if let Overrides::Text(text) = self {
            add_overrides(values, &dir.join(OVERRIDES_FILE), text);
            return None;
        }
        let sources = MemberSources::read_settings(values, file, config, &dir);
        let sources = sources.map_err(|error| values.problem(None, error)).ok()?;
        self.add_stored(values, &dir, sources)
    }

    /// Reads the users into `sources`, and adds their overrides and warnings to `values`. Returns `None` if the users are invalid.
    fn add_stored(
        self,
        values: &mut Values,
        dir: &Path,
        mut sources: MemberSources,
    ) -> Option<MemberSources> {
        // A reload refuses a misspelt line instead.
        let is_reload = matches!(self, Overrides::StoredIn(_));
        if !is_reload {
            sources.ignore_misspelt_lines();
        }
        // The tree is not loaded yet, so the saved values stand for the policy.
        let (users, policy) = (sources.read_users(), Policy::default());
        let text = match self {
            Overrides::Essential => sources.essential_overrides(&policy),
            _ => sources.overrides(&policy),
        };
        add_overrides(values, &dir.join(OVERRIDES_FILE), &text);
        for (key, text) in sources.explain_edits() {
            values.warn(WarningSeverity::Note, None, Some(&key), text);
        }
        if let Err(error) = users {
            // Otherwise the check of the logins reports the same file.
            if sources.names_users_file() {
                values.problem(None, error);
            }
            return None;
        }
        let overridden = sources.overridden_users(&policy);
        values
            .warnings
            .extend(overridden.iter().map(OverriddenLine::warning));
        Some(sources)
    }
}

/// Returns the values of a configuration file and its overrides, without checking them.
pub(crate) fn values_of(file: &Path, text: &[u8]) -> Values {
    let mut values = Values::default();
    values.add_file(file, text);
    Overrides::Stored.add_to(&mut values, None, text);
    values
}

pub(crate) fn gather(sources: ConfigSources) -> (Values, Option<Config>) {
    let gathered = gather_all(sources);
    (gathered.values, gathered.config)
}

fn gather_all(sources: ConfigSources) -> Gathered {
    // A tool that is given only a data directory lacks the settings on which the overrides depend.
    match sources.file.is_some() || sources.text.is_some() || sources.variables.is_some() {
        true => gather_stored(sources),
        false => gather_with(sources, Overrides::Ignored),
    }
}

/// Applies the stored overrides. One that conflicts with the configuration prevents a start only if it concerns access.
pub(crate) fn gather_stored(sources: ConfigSources) -> Gathered {
    let all = gather_with(sources.clone(), Overrides::Stored);
    let has_overrides =
        (all.member_sources.as_ref()).is_some_and(|it| !it.saved().overrides.is_empty());
    if all.values.problems.is_empty() || !has_overrides {
        return all;
    }
    let mut essential = gather_with(sources, Overrides::Essential);
    if !essential.values.problems.is_empty() {
        return all;
    }
    for problem in all.values.problems {
        let text = format!(
            "a run-time change conflicts with the configuration, and does not apply: {problem}. Correct the configuration, or \
             run `zooid reload --unset KEY`"
        );
        essential
            .values
            .warn(WarningSeverity::Warning, None, None, text);
    }
    essential
}

/// Reads all sources, adds the overrides, and builds the configuration. Errors and warnings are collected in the values.
pub(crate) fn gather_with(sources: ConfigSources, overrides: Overrides<'_>) -> Gathered {
    let mut values = Values::default();
    let file = sources.file.as_deref();
    values.is_remote = sources.is_afar;
    values.my_id = sources.my_id;
    values.joins = sources.joins;
    let variables = sources.variables.unwrap_or_default();
    let from_variables = Some(variables.text().into_bytes()).filter(|text| !text.is_empty());
    for Setting {
        key,
        value,
        variable,
    } in variables.settings
    {
        values.add_file_entry(key, value, ValueOrigin::Variable(variable));
    }
    values.owners = variables.owners;
    values.problems.extend(variables.problems);
    values.warnings.extend(variables.warnings);
    let text = match (sources.text, file) {
        _ if from_variables.is_some() => None,
        (Some(text), _) => Some(text),
        (None, None) => None,
        (None, Some(path)) => match os::read(path) {
            Ok(text) => Some(text),
            Err(error) => {
                let text = match error.kind() {
                    std::io::ErrorKind::NotFound => "the configuration file is missing".to_owned(),
                    _ => format!("the configuration file cannot be read: {error}"),
                };
                let text = format!("{}: {text}", path.display());
                values.problems.push(Problem {
                    origin: None,
                    setting: None,
                    text,
                    exit_code: 2,
                });
                return Gathered::failed(values);
            }
        },
    };
    if let Some(text) = &text {
        values.add_file(file.unwrap_or(Path::new("zoo.cfg")), text);
        if !values.problems.is_empty() {
            // Java reads no settings from a malformed file, so further errors would only be noise.
            return Gathered::failed(values);
        }
    }
    let text = text.or(from_variables);
    values.problems.extend(sources.problems);
    values.warnings.extend(sources.warnings);
    let flags = flags::gather(&sources.env, sources.system_properties);
    values.add_properties(flags.properties);
    for text in flags.errors {
        values.problem(None, text);
    }
    flags::check_other_variables(&mut values, &sources.env);
    if let Some(path) = sources.data_dir {
        // Values are stored as strings, so, as in Java, not every path can be represented.
        values.add_option(
            Key::DataDir,
            path.to_string_lossy().into_owned(),
            "--data-dir",
        );
    }
    if let Some(port) = sources.client_port {
        values.add_option(Key::ClientPort, port.to_string(), "--client-port");
    }
    if values.joins.is_some() {
        for (key, text) in [
            (Key::ReconfigEnabled, "true"),
            (Key::StandaloneEnabled, "false"),
            // The server's own host name may not resolve yet.
            (Key::QuorumListenOnAllIps, "true"),
            // A member with an empty database gets its data from the other members.
            (Key::DbAutocreate, "false"),
        ] {
            values.add_option(key, text.to_owned(), "--peers");
        }
        values.add_default(Key::InitLimit, "10");
        values.add_default(Key::SyncLimit, "5");
    }
    if text.is_none() {
        values.add_default(Key::DataDir, "./data");
        values.add_default(
            Key::ClientPort,
            &zooid_proto::defaults::CLIENT_PORT.to_string(),
        );
    }
    let member_sources = overrides.add_to(&mut values, file, text.as_deref().unwrap_or_default());
    values.validate();
    let config = config::build(&mut values, file, text.as_deref().unwrap_or_default());
    let jaas = config.sasl.login_config.as_ref();
    let mut referrer = jaas
        .and_then(|file| os::read_text(file).ok())
        .unwrap_or_default();
    referrer.extend(values.text(Key::LoginConfig));
    for words in [values.unused_properties(&referrer), flags.other] {
        if !words.is_empty() {
            let words = words.join(" ");
            let text = format!("ignored JVM options: {words}");
            values.warn(WarningSeverity::Note, None, None, text);
        }
    }
    if !values.problems.is_empty() {
        values.problems.extend(values.lost.take());
    }
    sort(&mut values);
    Gathered {
        values,
        config: Some(config),
        member_sources,
    }
}

/// Sorts errors and warnings by their position in the sources.
fn sort(values: &mut Values) {
    fn origin_sort_key(origin: &Option<ValueOrigin>) -> (u8, PathBuf, usize) {
        match origin {
            Some(ValueOrigin::File { path, line }) => (0, path.clone(), *line),
            Some(_) => (1, PathBuf::new(), 0),
            None => (2, PathBuf::new(), 0),
        }
    }
    values
        .problems
        .sort_by_key(|problem| origin_sort_key(&problem.origin));
    values
        .warnings
        .sort_by_key(|warning| origin_sort_key(&warning.origin));
}

fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns the membership of the server whose configuration `file` has this text.
pub fn read_membership(file: &Path, text: &[u8]) -> Result<Membership, MembershipError> {
    ensemble::read_for_tool(&mut values_of(file, text), file)
}

/// Returns the membership in the text of a configuration, and whether it applies.
pub fn configured_membership(config: &Config) -> (Membership, MembershipChoice) {
    let file = config.file.as_deref();
    let mut values = values_of(file.unwrap_or("".as_ref()), config.initial_text.as_bytes());
    values.joins.clone_from(&config.joins);
    ensemble::choose(&values, file, &config.data_dir, config.settings.reconfig)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::table::KEYS;

    #[test]
    fn every_honoured_key_reaches_the_configuration() {
        let (alone, _) = gather(ConfigSources::default());
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("myid"), "1").unwrap();
        let text = format!(
            "dataDir={}\nclientPort=1\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n",
            dir.path().display()
        );
        let (member, _) = gather(ConfigSources {
            text: Some(text.clone().into_bytes()),
            ..ConfigSources::default()
        });
        let secured = format!(
            "{text}secureClientPort=2\nsslQuorum=true\nssl.keyStore.location=/a\nssl.trustStore.location=/b\n\
             ssl.quorum.server.trustStore.location=/c\nssl.client.keyStore.location=/d\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpsPort=3\nmetricsProvider.ssl.keyStore.location=/e\n\
             metricsProvider.ssl.trustStore.location=/f\n\
             quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n"
        );
        let logins = dir.path().join("jaas.conf");
        let users = "QuorumServer { a.DigestLoginModule required user_ann=\"b\"; };\n\
                     QuorumLearner { a.DigestLoginModule required username=\"ann\" password=\"b\"; };";
        std::fs::write(&logins, users).unwrap();
        let logins = format!("-Djava.security.auth.login.config={}", logins.display());
        let (secured, _) = gather(ConfigSources {
            text: Some(secured.into_bytes()),
            system_properties: SystemProperty::from_word(&logins).into_iter().collect(),
            ..ConfigSources::default()
        });
        let mut read = alone.read.borrow().clone();
        for values in [member, secured] {
            read.extend(values.read.borrow().iter().copied());
        }
        for spec in KEYS.iter().filter(|spec| spec.class.has_effect()) {
            assert!(
                read.contains(&spec.key),
                "{} is marked as honoured, but is never read",
                spec.name
            );
        }
    }
}
