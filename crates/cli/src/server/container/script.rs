//! Translates the command lines of other images' scripts, so that they work in an image without a shell.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use zooid_config::container::{Image, shell_login};
use zooid_ops::container::{is_own_container, memory_file};

/// What a script does.
#[derive(Clone, Copy)]
enum Script {
    /// `zkServer.sh [--config DIR] ACTION [FILE]`.
    Server,
    /// It prepares the container and then runs the rest of its line.
    Entrypoint,
    /// It runs this subcommand.
    Command(&'static str),
}

/// The scripts by their names, without `.sh`.
const SCRIPTS: [(&str, Script); 5] = [
    ("zkServer", Script::Server),
    // The official image's, and Bitnami's.
    ("docker-entrypoint", Script::Entrypoint),
    ("entrypoint", Script::Entrypoint),
    // Bitnami's and Confluent's.
    ("run", Script::Command("serve")),
    ("healthcheck", Script::Command("live")),
];

/// The only script without the extension `.sh`.
const CONFLUENT_RUN: &str = "/etc/confluent/docker/run";

/// The system property that names the JAAS file.
const JAAS_PROPERTY: &str = "java.security.auth.login.config";

/// Returns this binary's arguments for a script's command line, or `None` if they need no change.
/// `config_dir` is the default directory of `zoo.cfg`.
pub(crate) fn translate(words: &[OsString], config_dir: Option<&Path>) -> Option<Vec<OsString>> {
    let translated = translate_script(words, config_dir);
    add_shell_login(translated.as_deref().unwrap_or(words)).or(translated)
}

/// In Bitnami's image `zkCli.sh` authenticates as `ZOO_CLIENT_USER`, unless the caller names a JAAS file.
fn add_shell_login(words: &[OsString]) -> Option<Vec<OsString>> {
    let is_shell = |word: &OsString| Path::new(word).file_stem() == Some(OsStr::new("zkCli"));
    let shell = words.iter().take(2).position(is_shell)?;
    let env = zooid_config::environment();
    let login = shell_login(&env)?;
    let flags = env
        .iter()
        .filter(|(name, _)| name == "CLIENT_JVMFLAGS" || name == "JVMFLAGS");
    if { flags }.any(|(_, flags)| flags.contains(JAAS_PROPERTY))
        || Image::find(&env, is_own_container()) != Ok(Some(Image::Bitnami))
    {
        return None;
    }
    let file = memory_file(&login).inspect_err(|error| {
        crate::terminal::output::print_error(&format!(
            "zooid: cannot authenticate as ZOO_CLIENT_USER: {error}"
        ));
    });
    // A -D option of the caller follows this one, and so overrides it.
    let mut words = words.to_vec();
    words.insert(
        shell + 1,
        format!("-D{JAAS_PROPERTY}={}", file.ok()?).into(),
    );
    Some(words)
}

fn translate_script(words: &[OsString], config_dir: Option<&Path>) -> Option<Vec<OsString>> {
    let is_script = |word: &OsString| {
        Path::new(word).extension() == Some(OsStr::new("sh")) || word == CONFLUENT_RUN
    };
    // An image begins with `zooid`, whose first word may be the script that another image would run.
    let words = match words {
        [_, script, ..] if is_script(script) => &words[1..],
        _ => words,
    };
    let name = Path::new(words.first()?).file_stem()?;
    let (_, script) = SCRIPTS.iter().find(|(own, _)| name == *own)?;
    let rest = &words[1..];
    let command = |words: &[&OsStr]| {
        let all = [OsStr::new("zooid")]
            .into_iter()
            .chain(words.iter().copied());
        all.map(OsStr::to_owned).collect()
    };
    Some(match script {
        Script::Command(word) => command(&[OsStr::new(word)]),
        Script::Entrypoint if rest.is_empty() => command(&[OsStr::new("serve")]),
        // Another program cannot be run: clap names it.
        Script::Entrypoint => translate_script(rest, config_dir).unwrap_or_else(|| {
            let is_own = Path::new(&rest[0]).file_name() == Some(OsStr::new("zooid"));
            let rest: Vec<&OsStr> = rest[usize::from(is_own)..]
                .iter()
                .map(OsString::as_os_str)
                .collect();
            command(&rest)
        }),
        Script::Server => server(rest, config_dir),
    })
}

/// Translates `zkServer.sh`. Actions that need a daemon are passed through, so that clap rejects them by name.
fn server(rest: &[OsString], config_dir: Option<&Path>) -> Vec<OsString> {
    let mut words = rest.iter().peekable();
    let mut config_dir = config_dir.map(Path::to_owned);
    if words.next_if(|word| *word == "--config").is_some() {
        config_dir = words.next().map(PathBuf::from);
    }
    let action = words.next().map(|word| word.to_string_lossy());
    let file = words
        .next()
        .map(|file| match (&config_dir, Path::new(file)) {
            (Some(config_dir), name) if name.parent() == Some(Path::new("")) => {
                config_dir.join(name)
            }
            (_, path) => path.to_owned(),
        });
    // Without a file, the image's default location or its variables apply.
    let named = file.or_else(|| Some(config_dir?.join("zoo.cfg")).filter(|file| file.is_file()));
    let word = match action.as_deref() {
        Some("start-foreground") => "serve",
        Some("status") => "mode",
        Some("version") => return vec!["zooid".into(), "--version".into()],
        _ => return [&["zooid".into()], rest].concat(),
    };
    let mut translated: Vec<OsString> = vec!["zooid".into(), word.into()];
    if let Some(file) = named {
        translated.extend(["--config".into(), file.into_os_string()]);
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_named_as_a_script_takes_its_words() {
        let config_dir = tempfile::tempdir().unwrap();
        std::fs::write(config_dir.path().join("zoo.cfg"), "").unwrap();
        let config_dir = config_dir.path().to_str().unwrap();
        for (line, expected) in [
            ("/bin/zkServer.sh start-foreground", Some("serve")),
            (
                "zkServer.sh start-foreground /a/b.cfg",
                Some("serve --config /a/b.cfg"),
            ),
            ("zkServer.sh status", Some("mode")),
            ("zkServer.sh version", Some("--version")),
            ("zkServer.sh stop", Some("stop")),
            (
                &format!("zkServer.sh --config {config_dir} status"),
                Some(&format!("mode --config {config_dir}/zoo.cfg")),
            ),
            (
                "zkServer.sh --config /b status c.cfg",
                Some("mode --config /b/c.cfg"),
            ),
            ("/docker-entrypoint.sh", Some("serve")),
            (
                "/docker-entrypoint.sh zkServer.sh start-foreground",
                Some("serve"),
            ),
            ("/docker-entrypoint.sh zooid cli ls /", Some("cli ls /")),
            ("/docker-entrypoint.sh bash", Some("bash")),
            (
                "/entrypoint.sh /opt/bitnami/scripts/zookeeper/run.sh",
                Some("serve"),
            ),
            (
                "/opt/bitnami/scripts/zookeeper/healthcheck.sh",
                Some("live"),
            ),
            ("/etc/confluent/docker/run", Some("serve")),
            ("zooid zkServer.sh start-foreground", Some("serve")),
            ("zooid /etc/confluent/docker/run", Some("serve")),
            ("zooid run", None),
        ] {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let translated = translate(&words, None).map(|translated| {
                let translated: Vec<&str> = translated
                    .iter()
                    .map(|word| word.to_str().unwrap())
                    .collect();
                translated[1..].join(" ")
            });
            assert_eq!(translated.as_deref(), expected, "{line}");
        }
    }
}
