//! Runs the shell fragments that the start scripts of Apache ZooKeeper source, for the flags that they set.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use rustix::fs::Mode;
use zooid_config::{
    BYTE_ORDER_MARK, ConfigSources, Problem, SCRIPT_VARIABLES, ValueOrigin, Warning,
    WarningSeverity, encoding_problem,
};

/// Two scripts that run in one shell, in this order, relative to the configuration directory.
type ScriptNames = [&'static str; 2];

/// What `zkEnv.sh` sources.
const APACHE: ScriptNames = ["zookeeper-env.sh", "java.env"];

/// What Debian's init script sources. Its configuration directory is `/etc/zookeeper/conf`.
const DEBIAN: ScriptNames = ["environment", "../../default/zookeeper"];

/// The variables that Java reads itself. They count only if they are exported.
const EXPORTED: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// Runs the scripts as `zkServer.sh start` does, in one shell and with the same variables. Prints a
/// `>` before each script.
const RUN: &str = r#"
exec 3>&1 >&2
ZOOCFGDIR=$1 ZOOBINDIR=$2
ZOOKEEPER_PREFIX=$ZOOBINDIR/..
zooid_file=$3 zooid_first=$1/$4 zooid_second=$1/$5
set -- start
if [ -f "$zooid_first" ]; then
    printf '>' >&3
    . "$zooid_first"
fi
ZOOCFG=$ZOOCFGDIR/$zooid_file
if [ -f "$zooid_second" ]; then
    printf '>' >&3
    . "$zooid_second"
fi
"#;

/// The variables that count whether or not they are exported.
fn shell_variables() -> impl Iterator<Item = &'static str> {
    let flags = SCRIPT_VARIABLES.iter().copied();
    flags.chain(["ZOO_DATADIR_AUTOCREATE_DISABLE"])
}

/// What the scripts can set, in the order in which [`program`] prints it.
fn variables() -> impl Iterator<Item = &'static str> {
    shell_variables().chain(EXPORTED)
}

/// [`RUN`], then a NUL, then the variables and the umask, each followed by a NUL. A child prints the exported ones.
fn program() -> String {
    let argument = |name| format!(r#""${{{name}-}}""#);
    let own = Vec::from_iter(shell_variables().map(argument)).join(" ");
    let exported = EXPORTED.map(argument).join(" ");
    format!(
        r#"{RUN}printf '%s\0' '' {own} >&3
sh -c 'printf "%s\0" {exported} "$(umask)"' >&3
"#
    )
}

/// Adds to `sources` what the scripts for `config` set, and what is wrong with them. What may have
/// been lost is a reason not to start: such files set limits, identities and keys. Returns the mask
/// of new files that the scripts leave to the server.
///
/// `zkServer.sh` sources the scripts in `ZOOCFGDIR`, which defaults to the directory of `config` here. Another start
/// script may have sourced those beside `config`, or Debian's. These can add flags, but cannot remove any.
pub fn add(config: &Path, sources: &mut ConfigSources) -> Option<Mode> {
    let beside = match config.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    let file = Path::new(config.file_name().unwrap_or_default());
    let named = PathBuf::from(value(&sources.env, "ZOOCFGDIR"));
    let is_elsewhere = named.is_dir() && named.canonicalize().ok() != beside.canonicalize().ok();
    let dir = if is_elsewhere { &named } else { beside };
    let mut others = Vec::from_iter(is_elsewhere.then_some((beside, APACHE)));
    if is_debian(beside) {
        others.push((beside, DEBIAN));
    } else if is_debian(dir) {
        others.push((dir, DEBIAN));
    }
    let original = sources.env.clone();
    let mut mask = add_scripts(dir, APACHE, file, sources);
    for (dir, names) in others {
        let mut env = std::mem::replace(&mut sources.env, original.clone());
        mask = mask.or(add_scripts(dir, names, file, sources));
        for name in variables() {
            let (added, own) = (value(&sources.env, name), value(&env, name));
            let merged = match format!(" {added} ").contains(&format!(" {own} ")) {
                true => added.to_owned(),
                false => format!("{added} {own}").trim().to_owned(),
            };
            env.push((name.to_owned(), merged));
        }
        sources.env = env;
    }
    mask
}

fn value<'a>(env: &'a [(String, String)], name: &str) -> &'a str {
    let last = env.iter().rev().find(|(own, _)| own == name);
    last.map_or("", |(_, value)| value)
}

/// Returns whether the directory has Debian's `environment`. Other programs use that name too, so its text decides.
fn is_debian(dir: &Path) -> bool {
    let script = dir.join(DEBIAN[0]);
    let names_flags = |text: &str| text.contains("ZOOMAIN") || text.contains("JAVA_OPTS");
    // An unreadable one is reported by `add_scripts`.
    script.is_file()
        && std::fs::read(script).map_or(true, |bytes| names_flags(&String::from_utf8_lossy(&bytes)))
}

fn add_scripts(
    dir: &Path,
    names: ScriptNames,
    file: &Path,
    sources: &mut ConfigSources,
) -> Option<Mode> {
    let mut readable = true;
    let mut texts = Vec::new();
    for script in names.map(|name| dir.join(name)) {
        if !script.is_file() {
            continue;
        }
        let text = match std::fs::read(&script) {
            Ok(bytes) => match encoding_problem(&bytes) {
                Some(text) => Err(text.to_owned()),
                None if bytes.contains(&b'\r') && !bytes.contains(&b'\n') => Err(
                    "each line ends with a carriage return alone, so that a shell sees one line: \
                     save the file with Unix line ends"
                        .to_owned(),
                ),
                None => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            },
            Err(error) => Err(format!(
                "cannot be read, and may contain security settings: {error}"
            )),
        };
        match text {
            Ok(text) => texts.push((script, text)),
            Err(text) => {
                readable = false;
                sources.problems.push(problem(&script, 0, text));
            }
        }
    }
    if !readable || texts.is_empty() {
        return None;
    }
    let scripts: Vec<Script<'_>> = texts
        .iter()
        .map(|(path, text)| Script { path, text })
        .collect();
    run(dir, names, file, &scripts, sources)
}

struct Script<'a> {
    path: &'a Path,
    text: &'a str,
}

impl Script<'_> {
    /// Whether something in it may protect the server: a `-D` word, or another script that it takes
    /// in.
    fn is_security_relevant(&self) -> bool {
        let mut lines = self.text.lines().map(str::trim_start);
        lines.any(|line| {
            !line.starts_with('#')
                && ["-D", "source ", ". "]
                    .iter()
                    .any(|part| line.contains(part))
        })
    }

    /// Whether the line with this number sources another script.
    fn includes_file_at(&self, number: usize) -> bool {
        let line = number
            .checked_sub(1)
            .and_then(|at| self.text.lines().nth(at));
        let mut words = line.unwrap_or_default().split_whitespace();
        words.any(|word| matches!(word, "." | "source"))
    }

    /// The shell's complaint about this script in a line of its output: the line of the script, or 0,
    /// and what is wrong. bash writes `FILE: line N: WHY`, others write `NAME: N: FILE: WHY`.
    fn parse_shell_error(&self, line: &str) -> Option<(usize, String)> {
        let path = self.path.to_str()?;
        let (before, after) = line.split_once(&format!("{path}: "))?;
        let number = |part: &str| part.rsplit(' ').next()?.parse().ok();
        if let Some(found) = before.rsplit(": ").find_map(number) {
            return Some((found, after.to_owned()));
        }
        let numbered = after
            .split_once(": ")
            .and_then(|(first, why)| Some((number(first)?, why.to_owned())));
        Some(numbered.unwrap_or_else(|| (0, after.to_owned())))
    }

    /// Whether a complaint means that something of weight may have been passed over, and why.
    fn lost(&self, shell: &str) -> Option<&'static str> {
        let first_line = self.text.strip_prefix(BYTE_ORDER_MARK).map(|text| Script {
            path: self.path,
            text: text.lines().next().unwrap_or_default(),
        });
        if !self.is_security_relevant() {
            None
        } else if shell != "bash" {
            Some("Apache ZooKeeper runs this file in bash, which is not installed")
        } else if first_line.is_some_and(|line| line.is_security_relevant())
            || !self.parses_completely()
        {
            Some("part of the file was not applied, and it may contain security settings")
        } else {
            None
        }
    }

    /// Whether bash can read the script to its end. Where it cannot, what is before the fault counts.
    fn parses_completely(&self) -> bool {
        let checked = Command::new("bash").arg("-n").arg(self.path).output();
        checked.is_ok_and(|output| output.status.success())
    }

    /// What an editor did to the file, if that may be the cause.
    fn hint(&self) -> String {
        if self.text.starts_with(BYTE_ORDER_MARK) {
            "; the file begins with a byte order mark, which belongs to the first word for a shell: \
             save it without"
                .to_owned()
        } else if self.text.contains("\r\n") {
            let path = self.path.display();
            format!("; the file has Windows line ends: sed -i 's/\\r$//' {path}")
        } else {
            String::new()
        }
    }
}

fn run(
    dir: &Path,
    names: ScriptNames,
    file: &Path,
    scripts: &[Script<'_>],
    sources: &mut ConfigSources,
) -> Option<Mode> {
    let bin = bin_dir(dir, scripts);
    let ran = ["bash", "sh"]
        .into_iter()
        .map(|shell| (shell, start(shell, dir, &bin, names, file, &sources.env)))
        .find(|(_, output)| !is_missing(output));
    let (shell, output) = match ran {
        Some((shell, Ok(output))) => (shell, output),
        Some((shell, Err(error))) => {
            not_run(scripts, &format!("{shell}: {error}"), sources);
            return None;
        }
        None => {
            not_run(scripts, "this machine has no shell", sources);
            return None;
        }
    };
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let (begun, values) = stdout.split_once('\0').unwrap_or((&stdout, ""));
    let values: Vec<&str> = values.split_terminator('\0').collect();
    let mask = values.get(variables().count());
    for (index, script) in scripts.iter().enumerate() {
        let complaints: Vec<(usize, String)> = stderr
            .lines()
            .filter_map(|line| script.parse_shell_error(line))
            .collect();
        let (line, why) = complaints.last().cloned().unwrap_or_default();
        let lost = if mask.is_none() && index + 1 == begun.len() {
            Some("this exits the shell, which would also abort the start of Apache ZooKeeper")
        } else if complaints.is_empty() {
            None
        } else {
            script.lost(shell)
        };
        let hint = script.hint();
        let Some(lost) = lost else {
            let warnings = complaints.into_iter().map(|(line, why)| {
                let mut warning = warning(script.path, line, format!("{why}{hint}"));
                if script.includes_file_at(line) {
                    warning.level = WarningSeverity::Danger;
                    warning.text += "; the included file is not applied, and may contain security settings: \
                                     correct its path, or remove the line";
                }
                warning
            });
            sources.warnings.extend(warnings);
            continue;
        };
        let why = match why.as_str() {
            "" => format!("the shell ended with status {}", code(&output)),
            _ => why,
        };
        let text = format!("{why}: {lost}{hint}; correct the file, or remove it");
        sources.problems.push(problem(script.path, line, text));
    }
    let set = variables().map(str::to_owned);
    (sources.env).extend(set.zip(values.iter().map(|value| (*value).to_owned())));
    let mask = rustix::fs::RawMode::from_str_radix(mask?, 8).ok()?;
    Some(Mode::from_raw_mode(mask))
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap_or(1)
}

/// Returns the value of `ZOOBINDIR` for the scripts in `dir`.
fn bin_dir(dir: &Path, scripts: &[Script<'_>]) -> PathBuf {
    let beside = dir.join("../bin");
    let names_conf = |script: &Script<'_>| {
        let text = script.text.replace(['{', '}', '"'], "");
        text.contains("$ZOOBINDIR/../conf") || text.contains("$ZOOKEEPER_PREFIX/conf")
    };
    match std::env::var_os("ZOOBINDIR") {
        Some(bin) => bin.into(),
        None if beside.join("zkServer.sh").exists() => beside,
        // Apache ZooKeeper's `bin` is gone, but the same relative path also works from its sibling.
        None if scripts.iter().any(names_conf) => dir.to_owned(),
        None => "/usr/bin".into(),
    }
}

fn start(
    shell: &str,
    dir: &Path,
    bin: &Path,
    names: ScriptNames,
    file: &Path,
    env: &[(String, String)],
) -> std::io::Result<Output> {
    let mut command = Command::new(shell);
    for name in variables() {
        // Use the server's variables in `env`, because this process may be a tool with a different environment.
        command.env_remove(name);
    }
    command
        .arg("-c")
        .arg(program())
        .arg(bin.join("zkServer.sh"))
        .args([dir, bin, file])
        .args(names)
        .envs(env.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .output()
}

fn is_missing(output: &std::io::Result<Output>) -> bool {
    matches!(output, Err(error) if error.kind() == std::io::ErrorKind::NotFound)
}

fn not_run(scripts: &[Script<'_>], why: &str, sources: &mut ConfigSources) {
    for script in scripts {
        let text = format!("the file cannot be run: {why}");
        if script.is_security_relevant() {
            let text = format!(
                "{text}; pass its -D options on the command line or in JVMFLAGS, and remove it"
            );
            sources.problems.push(problem(script.path, 0, text));
        } else {
            sources.warnings.push(warning(script.path, 0, text));
        }
    }
}

fn problem(script: &Path, line: usize, text: String) -> Problem {
    Problem {
        origin: Some(origin(script, line)),
        setting: None,
        text,
        exit_code: 2,
    }
}

fn warning(script: &Path, line: usize, text: String) -> Warning {
    Warning {
        level: WarningSeverity::Warning,
        origin: Some(origin(script, line)),
        key: None,
        text,
    }
}

fn origin(script: &Path, line: usize) -> ValueOrigin {
    ValueOrigin::File {
        path: script.to_owned(),
        line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Evaluates the scripts. Returns the variables, and each problem with whether it prevents startup.
    fn run_all(files: &[(&str, &str)], env: &[(&str, &str)]) -> (ConfigSources, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let mut sources = ConfigSources {
            env: env
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            ..ConfigSources::default()
        };
        add(&dir.path().join("zoo.cfg"), &mut sources);
        (sources, dir)
    }

    fn value<'a>(sources: &'a ConfigSources, name: &str) -> &'a str {
        super::value(&sources.env, name)
    }

    #[test]
    fn what_a_script_sets_counts_however_it_ends() {
        for (text, flags) in [
            (
                "export JVMFLAGS=\"-Da=1 $JVMFLAGS\"\necho noise",
                "-Da=1 -Db=2",
            ),
            ("JVMFLAGS+=' -Da=1'", "-Db=2 -Da=1"),
            (
                "F=(-Da=1 -Dc=3)\n[[ a == a ]] && JVMFLAGS=\"${F[*]}\"",
                "-Da=1 -Dc=3",
            ),
            (
                "JVMFLAGS=-Da=1\n[ -f ./nothing.env ] && . ./nothing.env",
                "-Da=1",
            ),
            ("JVMFLAGS=-Da=1\nreturn 3\nJVMFLAGS=-Da=2", "-Da=1"),
            ("if [ \"$1\" = start ]; then JVMFLAGS=-Da=1; fi", "-Da=1"),
            ("JVMFLAGS=-Dhere=${ZOOCFG##*/}", "-Dhere=zoo.cfg"),
            (
                "JVMFLAGS=-Dhere=$(basename \"$ZOOCFGDIR/$(basename $0)\")",
                "-Dhere=zkServer.sh",
            ),
        ] {
            let (sources, _dir) = run_all(&[("java.env", text)], &[("JVMFLAGS", "-Db=2")]);
            assert_eq!(value(&sources, "JVMFLAGS"), flags, "{text}");
            assert!(
                sources.problems.is_empty(),
                "{text}: {:?}",
                sources.problems
            );
            assert!(
                sources.warnings.is_empty(),
                "{text}: {:?}",
                sources.warnings
            );
        }
    }

    #[test]
    fn both_scripts_run_in_one_shell() {
        let files = [
            (
                "zookeeper-env.sh",
                "HEAP=1g\nexport JAVA_TOOL_OPTIONS=-Da=1\n_JAVA_OPTIONS=-Db=1",
            ),
            ("java.env", "SERVER_JVMFLAGS=-Xmx$HEAP\numask 027"),
        ];
        let (sources, dir) = run_all(&files, &[]);
        assert_eq!(value(&sources, "SERVER_JVMFLAGS"), "-Xmx1g");
        assert_eq!(value(&sources, "JAVA_TOOL_OPTIONS"), "-Da=1");
        // Java sees what is exported.
        assert_eq!(value(&sources, "_JAVA_OPTIONS"), "");
        let mask = add(&dir.path().join("zoo.cfg"), &mut ConfigSources::default());
        assert_eq!(mask.map(|mask| mask.as_raw_mode()), Some(0o027));
    }

    #[test]
    fn what_may_have_been_lost_is_a_reason_not_to_start() {
        for (text, line, part) in [
            ("JVMFLAGS=-Da=1\nexit 3", 0, "status 3"),
            ("set -e\nfalse\nJVMFLAGS=-Da=1", 0, "status 1"),
            ("A=1\nJVMFLAGS=\"-Da=1", 2, "matching"),
            ("A=1\nfi\nJVMFLAGS=-Da=1", 2, "fi"),
            ("\u{feff}JVMFLAGS=-Da=1", 1, "byte order mark"),
            (
                "if [ 1 ]; then\r\nJVMFLAGS=-Da=1\r\nfi\r\n",
                4,
                "Windows line ends",
            ),
            ("J\0V\0M\0=\0", 0, "UTF-16"),
            ("# flags\rJVMFLAGS=-Da=1\r", 0, "one line"),
        ] {
            let (sources, dir) = run_all(&[("java.env", text)], &[]);
            let [problem] = sources.problems.as_slice() else {
                panic!("{text:?}: {sources:?}");
            };
            let place = dir.path().join("java.env");
            assert_eq!(
                problem.origin,
                Some(origin(&place, line)),
                "{text:?}: {problem}"
            );
            assert!(problem.text.contains(part), "{text:?}: {problem}");
        }
    }

    #[test]
    fn a_complaint_about_something_else_is_a_warning() {
        for text in [
            "no-such-command\nJVMFLAGS=-Da=1",
            "\u{feff}# flags\nJVMFLAGS=-Da=1",
        ] {
            let (sources, dir) = run_all(&[("java.env", text)], &[]);
            assert!(sources.problems.is_empty(), "{:?}", sources.problems);
            assert_eq!(value(&sources, "JVMFLAGS"), "-Da=1");
            let place = dir.path().join("java.env");
            assert_eq!(sources.warnings[0].origin, Some(origin(&place, 1)));
        }
    }

    #[test]
    fn an_included_file_is_found_without_the_bin_directory_or_reported() {
        let home = tempfile::tempdir().unwrap();
        let conf = home.path().join("conf");
        std::fs::create_dir(&conf).unwrap();
        let script = ". $ZOOBINDIR/../conf/sec.sh\nsource \"$ZOOCFGDIR/missing.sh\"";
        std::fs::write(conf.join("zookeeper-env.sh"), script).unwrap();
        std::fs::write(conf.join("sec.sh"), "JVMFLAGS=-Da=1").unwrap();
        let mut sources = ConfigSources::default();
        add(&conf.join("zoo.cfg"), &mut sources);
        assert_eq!(value(&sources, "JVMFLAGS"), "-Da=1");
        let levels = Vec::from_iter(sources.warnings.iter().map(|one| one.level));
        assert_eq!(levels, [WarningSeverity::Danger]);
    }

    #[test]
    fn complaints_of_other_shells_are_understood() {
        let script = Script {
            path: Path::new("/etc/zookeeper/java.env"),
            text: "JVMFLAGS+=-Da=1",
        };
        for (line, found) in [
            (
                "/bin/zkServer.sh: 3: /etc/zookeeper/java.env: JVMFLAGS+=-Da=1: not found",
                3,
            ),
            (
                "/etc/zookeeper/java.env: line 3: JVMFLAGS+=-Da=1: not found",
                3,
            ),
            ("/etc/zookeeper/java.env: JVMFLAGS+=-Da=1: not found", 0),
        ] {
            let why = "JVMFLAGS+=-Da=1: not found".to_owned();
            assert_eq!(script.parse_shell_error(line), Some((found, why)), "{line}");
        }
        assert_eq!(script.parse_shell_error("noise"), None);
        assert!(script.lost("sh").is_some());
        let heap = Script {
            text: "JVMFLAGS+=-Xmx1g",
            ..script
        };
        assert!(heap.lost("sh").is_none());
    }
}
