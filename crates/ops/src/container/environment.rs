//! Derives a server's configuration from the variables and files of well-known container images.

use std::path::{Path, PathBuf};

use zooid_config::container::{
    CHOICE, DetectedImage, Image, Setting, Volumes, detect, read_variables, replaced_by_file,
    without_effect,
};
use zooid_config::{
    ConfigSources, PropertySource, SystemProperty, Warning, WarningSeverity,
    config_file_from_environment, may_exist,
};
use zooid_runtime::platform;
pub use zooid_runtime::platform::memory_file;

use crate::storage::files::file_names;

/// The process ID of a container's entry point.
const INIT_PID: u32 = 1;

/// The official image's default snapshot directory.
const OFFICIAL_DATA_DIR: &str = "/data";
/// The official image's default log directory.
const OFFICIAL_LOG_DIR: &str = "/datalog";
/// The variable that overrides the log directory.
const LOG_VARIABLE: &str = "ZOO_DATA_LOG_DIR";

/// Maximum number of variable names in one warning.
const MAX_LISTED_VARIABLES: usize = 5;

/// The configuration that the environment provides when no file is given.
#[derive(Default)]
struct EnvironmentConfig {
    /// The configuration file that the environment names, or that the image has.
    file: Option<PathBuf>,
    /// The settings if there is no file; otherwise only the server ID and warnings.
    sources: ConfigSources,
    /// The log level.
    level: Option<String>,
}

/// Returns whether this process is a container's entry point.
fn is_init_process() -> bool {
    std::process::id() == INIT_PID
}

/// Returns whether this executable is the container's entry point. This also holds for a probe that
/// runs alongside the server.
pub fn is_own_container() -> bool {
    is_init_process() || platform::is_init_executable()
}

/// Returns the configuration sources of a server with these options, and the log level that the
/// environment requests. Does not run the environment scripts in the configuration directory.
pub fn find_sources(
    file: Option<PathBuf>,
    has_data_dir_option: bool,
    properties: Vec<SystemProperty>,
) -> (ConfigSources, Option<String>) {
    let mut env = zooid_config::environment();
    let found = match file {
        None => discover(&env, is_own_container(), has_data_dir_option),
        file => EnvironmentConfig {
            file,
            ..EnvironmentConfig::default()
        },
    };
    env.extend(found.sources.env);
    let mut system_properties = found.sources.system_properties;
    system_properties.extend(properties);
    let sources = ConfigSources {
        file: found.file,
        env,
        system_properties,
        ..found.sources
    };
    (sources, found.level)
}

/// Looks for a configuration file, and falls back to an image's variables.
fn discover(
    env: &[(String, String)],
    in_container: bool,
    has_data_dir_option: bool,
) -> EnvironmentConfig {
    let named = config_file_from_environment(env);
    if let Some(file) = named.clone().filter(|file| may_exist(file)) {
        return with_named_file(env, in_container, file);
    }
    let mut found = EnvironmentConfig::default();
    let volumes = Volumes {
        root: Path::new("/"),
        has_data_dir_option,
    };
    let DetectedImage {
        image,
        file,
        reason,
    } = match detect(env, in_container, Some(volumes)) {
        Ok(detected) => detected,
        Err(problem) => {
            found.sources.problems.push(problem);
            return found;
        }
    };
    // `--data-dir /data` does not move the log that the official image has left in its own directory.
    let has_official_log = has_data_dir_option
        && named.is_none()
        && file.is_none()
        && is_guessing(env, in_container)
        && is_split(Path::new(OFFICIAL_DATA_DIR), Path::new(OFFICIAL_LOG_DIR));
    let Some(image) = image.or(has_official_log.then_some(Image::Official)) else {
        let ignored = without_effect(env);
        if named.is_none() && !ignored.is_empty() && !in_container {
            found.sources.warnings.push(ignored_variables(&ignored));
        }
        found.file = named.or(file);
        return found;
    };
    if let Some(file) = file {
        return with_file(env, image, file);
    }
    found.sources.warnings.extend(ignored_file(env, image));
    if let Some(database) = volumes.bypassed_database(env, image) {
        found.sources.warnings.push(Warning {
            level: WarningSeverity::Danger,
            origin: None,
            key: None,
            text: format!(
                "{database}, but {CHOICE} selects the {} image, so a new, empty database is created. To serve the \
                 existing one, stop the server, remove the new one and correct {CHOICE}",
                image.name()
            ),
        });
    }
    // The image's start script sources java.env from its configuration directory even without a zoo.cfg there.
    let file = image.config_file(env).filter(|_| named.is_none());
    if let Some(dir) = file.as_deref().and_then(Path::parent) {
        let dir = dir.display().to_string();
        found.sources.env.push(("ZOOCFGDIR".to_owned(), dir));
    }
    if let Some(reason) = reason {
        found.sources.warnings.push(Warning {
            level: WarningSeverity::Note,
            origin: None,
            key: None,
            text: format!(
                "using the variables and directories of the {} image because of {reason}; {CHOICE} overrides this",
                image.name()
            ),
        });
    }
    let mut variables = read_variables(env, image);
    keep_log_location(&mut variables.settings, env);
    found.level = variables.log_level.clone();
    found.sources.my_id = variables
        .my_id
        .or_else(|| id_by_name(&variables.settings, &host_name()))
        .or(variables.default_id);
    if let Some(logins) = &variables.logins {
        match memory_file(logins) {
            Ok(path) => found.sources.system_properties.push(SystemProperty {
                name: "java.security.auth.login.config".to_owned(),
                value: path,
                by: PropertySource::JvmFlags,
            }),
            Err(error) => {
                let text = format!("cannot store the JAAS configuration in memory: {error}");
                found.sources.problems.push(zooid_config::Problem {
                    origin: None,
                    setting: None,
                    text,
                    exit_code: 1,
                });
            }
        }
    }
    found.sources.variables = Some(variables);
    found
}

/// Whether the image is detected, as opposed to named or switched off.
fn is_guessing(env: &[(String, String)], in_container: bool) -> bool {
    let choice = env.iter().rev().find(|(name, _)| name == CHOICE);
    choice.map_or(in_container, |(_, value)| {
        value.trim().eq_ignore_ascii_case("guess")
    })
}

/// With a configuration file, the variables of an image set only the server ID and the log level.
fn with_file(env: &[(String, String)], image: Image, file: PathBuf) -> EnvironmentConfig {
    let variables = read_variables(env, image);
    EnvironmentConfig {
        sources: ConfigSources {
            my_id: variables.my_id,
            warnings: replaced_by_file(env, image, &file),
            ..ConfigSources::default()
        },
        file: Some(file),
        level: variables.log_level,
    }
}

/// `ZOOCFGDIR` names the file explicitly, so variables of different images cannot misplace the data.
fn with_named_file(
    env: &[(String, String)],
    in_container: bool,
    file: PathBuf,
) -> EnvironmentConfig {
    let mut found = EnvironmentConfig::default();
    let image = match Image::find(env, in_container) {
        Ok(image) => image,
        Err(problem) if problem.setting.is_some() => {
            found.sources.problems.push(problem);
            None
        }
        Err(_) => {
            let mut images = Image::ALL.into_iter().map(|(image, _)| image);
            let with_id = images.find(|image| read_variables(env, *image).my_id.is_some());
            with_id.or(Some(Image::Bitnami))
        }
    };
    match image {
        Some(image) => with_file(env, image, file),
        None => EnvironmentConfig {
            file: Some(file),
            ..found
        },
    }
}

/// Warns about a file that is mounted for another image than the one that `ZOOID_IMAGE` names.
fn ignored_file(env: &[(String, String)], image: Image) -> Option<Warning> {
    let mut files = Image::ALL
        .iter()
        .filter_map(|(other, _)| other.config_file(env));
    let path = files.find(|file| may_exist(file))?;
    Some(Warning {
        level: WarningSeverity::Warning,
        origin: Some(zooid_config::ValueOrigin::File { path, line: 0 }),
        key: None,
        text: format!(
            "is ignored: {CHOICE} is {}, which does not read it",
            image.name()
        ),
    })
}

/// Returns whether a server has written its log to `log` and not to `data`.
fn is_split(data: &Path, log: &Path) -> bool {
    has_log(log) && !has_log(data)
}

fn has_log(dir: &Path) -> bool {
    file_names(&dir.join("version-2")).any(|name| name.starts_with("log."))
}

/// A server first started without any variable has its log in the snapshot directory. Adding a
/// variable must not move it.
fn keep_log_location(settings: &mut Vec<Setting>, env: &[(String, String)]) {
    let is_default = |line: &Setting| line.key == "dataLogDir" && line.variable == LOG_VARIABLE;
    let data = settings.iter().find(|line| line.key == "dataDir");
    let log = settings.iter().find(|line| is_default(line));
    let (Some(data), Some(log)) = (data, log) else {
        return;
    };
    let is_explicit = env.iter().any(|(name, _)| name.starts_with(LOG_VARIABLE));
    if !is_explicit && is_split(Path::new(&log.value), Path::new(&data.value)) {
        settings.retain(|line| !is_default(line));
    }
}

/// Returns this container's host name.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// Returns the server ID of the member with this host name. All members of a chart have the same
/// variables.
fn id_by_name(settings: &[Setting], host: &str) -> Option<i64> {
    let host = host.split('.').next()?;
    let mut lines = settings.iter().filter_map(|line| {
        let id = line.key.strip_prefix("server.")?;
        let name = line.value.split([':', '.']).next()?;
        (name == host).then(|| id.parse().ok())?
    });
    lines.next()
}

/// Returns the path next to which a container without a configuration file has its environment
/// scripts.
pub fn implied_config_path(sources: &ConfigSources) -> Option<PathBuf> {
    let mut env = sources.env.iter().rev();
    let (_, dir) = env.find(|(name, _)| name == "ZOOCFGDIR")?;
    Some(Path::new(dir).join("zoo.cfg"))
}

fn ignored_variables(names: &[&str]) -> Warning {
    let more = names.len().saturating_sub(MAX_LISTED_VARIABLES);
    let mut named = names[..names.len() - more].join(", ");
    if more > 0 {
        named += &format!(" and {more} more");
    }
    Warning {
        level: WarningSeverity::Note,
        origin: None,
        key: None,
        text: format!("{named}: without effect outside of a container; {CHOICE}=auto uses them"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn env(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        pairs.collect()
    }

    fn discover(env: &[(String, String)], in_container: bool) -> EnvironmentConfig {
        super::discover(env, in_container, false)
    }

    #[test]
    fn a_named_file_is_used_with_the_variables_of_any_images() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, "").unwrap();
        let variables = env(&[
            ("ZOOCFGDIR", dir.path().to_str().unwrap()),
            ("ZOO_SERVER_ID", "3"),
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOOKEEPER_SECURE_CLIENT_PORT", "2281"),
        ]);
        let found = discover(&variables, true);
        assert_eq!(found.sources.problems, []);
        assert_eq!((found.file, found.sources.my_id), (Some(file), Some(3)));
        let warning = found.sources.warnings[0].to_string();
        assert!(
            warning.starts_with("ZOO_ENABLE_AUTH: has no effect"),
            "{warning}"
        );
    }

    #[test]
    fn variables_apply_in_containers_and_a_file_overrides_them() {
        let dir = tempfile::tempdir().unwrap();
        let conf = dir.path().to_str().unwrap();
        let variables = env(&[
            ("ZOO_CONF_DIR", conf),
            ("ZOO_TICK_TIME", "7"),
            ("ZOO_MY_ID", "3"),
        ]);
        let elsewhere = discover(&variables, false);
        assert!(elsewhere.sources.variables.is_none());
        let warning = &elsewhere.sources.warnings[0].text;
        assert!(
            warning.contains("ZOO_TICK_TIME, ZOO_MY_ID: without effect"),
            "{warning}"
        );

        let inside = discover(&variables, true);
        assert!(inside.sources.variables.is_some() && inside.file.is_none());
        assert_eq!(inside.sources.my_id, Some(3));

        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, "").unwrap();
        let inside = discover(&variables, true);
        assert!(inside.sources.variables.is_none());
        assert_eq!((inside.file, inside.sources.my_id), (Some(file), Some(3)));
    }

    #[test]
    fn a_file_at_the_default_location_applies_without_variables() {
        let dir = tempfile::tempdir().unwrap();
        let variables = env(&[("ZOO_CONF_DIR", dir.path().to_str().unwrap())]);
        assert_eq!(discover(&variables, true).file, None);
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, "").unwrap();
        assert_eq!(discover(&variables, true).file, Some(file));
        assert_eq!(discover(&variables, false).file, None);
    }

    #[test]
    fn the_log_stays_in_its_original_directory() {
        let dir = tempfile::tempdir().unwrap();
        let [data, log] = ["data", "log"].map(|name| dir.path().join(name));
        std::fs::create_dir_all(log.join("version-2")).unwrap();
        assert!(!is_split(&data, &log));
        std::fs::write(log.join("version-2/log.1"), "").unwrap();
        assert!(is_split(&data, &log) && !is_split(&log, &data) && !is_split(&log, &log));

        // The log is in the directory for data, and a variable was added.
        let mut variables = env(&[("ZOO_DATA_DIR", log.to_str().unwrap())]);
        let log_dir = |variables: &[(String, String)]| {
            let detected = discover(variables, true).sources.variables.unwrap();
            let mut settings = detected.settings.into_iter();
            settings.find(|line| line.key == "dataLogDir")
        };
        assert_eq!(log_dir(&variables), None);
        variables.extend(env(&[("ZOO_DATA_LOG_DIR", "/elsewhere")]));
        assert_eq!(log_dir(&variables).unwrap().value, "/elsewhere");
    }

    #[test]
    fn a_host_finds_itself_among_the_members() {
        let servers = "zk-0.zk.default.svc:2888:3888::4,zk-1.zk.default.svc:2888:3888::7";
        let detected = read_variables(&env(&[("ZOO_SERVERS", servers)]), Image::Bitnami);
        for (host, id) in [("zk-1", Some(7)), ("zk-0.zk", Some(4)), ("zk", None)] {
            assert_eq!(id_by_name(&detected.settings, host), id, "{host}");
        }
    }
}
