//! Collects `-D` options from the command line and from JVM option variables.

use crate::keys::SettingScope;
use crate::keys::lookup;
use crate::keys::table::Key;
use crate::os;
use crate::parsing::values::PropertyValue;
use crate::parsing::values::Values;
use crate::problem::{PropertySource, ValueOrigin, WarningSeverity};
use crate::syntax::argfile;

/// A Java system property from a `-Dname=value` word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemProperty {
    /// The full name.
    pub name: String,
    /// The value, not trimmed; empty for a word without `=`.
    pub value: String,
    /// Where it was set.
    pub by: PropertySource,
}

impl SystemProperty {
    /// Reads `-Dname=value` or `name=value` from the command line. As in Java the value is empty
    /// when there is no `=`. `None` when there is no name.
    pub fn from_word(word: &str) -> Option<SystemProperty> {
        Self::read(
            word.strip_prefix("-D").unwrap_or(word),
            PropertySource::CommandLine,
        )
    }

    fn read(definition: &str, by: PropertySource) -> Option<SystemProperty> {
        let (name, value) = split_definition(definition)?;
        Some(SystemProperty {
            name: name.to_owned(),
            value: value.to_owned(),
            by,
        })
    }
}

/// The variables that start scripts add to Java's command line, lowest precedence first.
pub const SCRIPT_VARIABLES: &[&str] = &[
    // Kafka's zookeeper-server-start.sh, in the order of its command line. Confluent's image runs it too.
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    // Debian's init script.
    "JAVA_OPTS",
    "ZOOMAIN",
    // Cloudera's start script.
    "ZOOKEEPER_SERVER_OPTS",
    // zkServer.sh.
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
];

/// The variables that Java reads itself.
const JAVA_VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// The settings that restrict access to a server and that no client reads.
const SERVER_SECURITY_KEYS: [Key; 4] = [
    Key::EnforceAuthEnabled,
    Key::EnforceAuthSchemes,
    Key::SessionRequireClientSaslAuth,
    Key::AuthProvider,
];

/// An `@file` can name a VM options file, which cannot name another file.
const MAX_FILE_DEPTH: usize = 2;

/// The system properties that a Java server would be started with.
#[derive(Debug, Default)]
pub(crate) struct JvmOptions {
    /// In ascending precedence: the last definition wins.
    pub(crate) properties: Vec<PropertyValue>,
    /// Words that only a Java virtual machine understands, such as `-Xmx1g`.
    pub(crate) other: Vec<String>,
    /// Errors that prevent startup. Each names its variable.
    pub(crate) errors: Vec<String>,
}

/// Reads the variables as the start scripts and the Java virtual machine do.
pub(crate) fn gather(env: &[(String, String)], command_line: Vec<SystemProperty>) -> JvmOptions {
    let value = |name: &str| value_of(env, name);
    let [tool_options, launcher_options, last_options] = JAVA_VARIABLES;
    let mut flags = JvmOptions::default();
    for variable in [tool_options, launcher_options] {
        flags.add_java_text(variable, value(variable), 0);
    }
    let by = PropertySource::AutocreateVariable;
    if !value(&by.to_string()).is_empty() {
        // The start script turns it into this word.
        let property = SystemProperty::read("zookeeper.datadir.autocreate=false", by);
        flags.properties.extend(property.map(PropertyValue::from));
    }
    for variable in SCRIPT_VARIABLES {
        flags.add_shell_text(variable, value(variable));
    }
    let command_line = command_line.into_iter().map(PropertyValue::from);
    flags.properties.extend(command_line);
    flags.add_java_text(last_options, value(last_options), 0);
    flags
}

/// Reads the options of a running JVM. Its start script has already put its own variables into `words`.
pub(crate) fn of_process(words: Vec<String>, env: &[(String, String)]) -> JvmOptions {
    let [tool_options, launcher_options, last_options] = JAVA_VARIABLES;
    let mut flags = JvmOptions::default();
    for variable in [tool_options, launcher_options] {
        flags.add_java_text(variable, value_of(env, variable), 0);
    }
    flags.add_words("its command line", words, 0);
    flags.add_java_text(last_options, value_of(env, last_options), 0);
    flags
}

fn value_of<'e>(env: &'e [(String, String)], name: &str) -> &'e str {
    let last = env.iter().rev().find(|(own, _)| own == name);
    last.map_or("", |(_, value)| value)
}

/// Reports ZooKeeper settings that are only in variables that no known start script reads.
///
/// Such a variable can belong to a client, so it is not applied. A site's own script may have passed it to the Java
/// server, so a server-side security setting in it stops the start.
pub(crate) fn check_other_variables(v: &mut Values, env: &[(String, String)]) {
    for (variable, value) in env {
        let is_read = |names: &[&str]| names.contains(&variable.as_str());
        if is_read(SCRIPT_VARIABLES) || is_read(&JAVA_VARIABLES) || variable == "CLIENT_JVMFLAGS" {
            continue;
        }
        for word in value.split_whitespace() {
            let Some(definition) = word.trim_matches(['"', '\'']).strip_prefix("-D") else {
                continue;
            };
            let (name, _) = split_definition(definition).unwrap_or_default();
            let spec = lookup::find(name.strip_prefix("zookeeper.").unwrap_or(name));
            let Some(spec) = spec.filter(|spec| spec.class.has_effect()) else {
                continue;
            };
            // A name such as `server.port` belongs to another program.
            let is_ours = name.starts_with("zookeeper.") || spec.form == SettingScope::CommandLine;
            if !is_ours || v.value(spec.key).is_some() {
                continue;
            }
            let origin = ValueOrigin::Variable(variable.clone());
            let text = format!(
                "-D{name} is not applied, because Zooid does not read this variable: move it to \
                 SERVER_JVMFLAGS, or unset the variable if it is not meant for this server"
            );
            if SERVER_SECURITY_KEYS.contains(&spec.key) {
                v.problem(Some(&origin), text);
            } else {
                v.warn(WarningSeverity::Warning, Some(&origin), None, text);
            }
        }
    }
}

impl From<SystemProperty> for PropertyValue {
    fn from(SystemProperty { name, value, by }: SystemProperty) -> PropertyValue {
        let origin = ValueOrigin::Property {
            name: name.clone(),
            by,
        };
        PropertyValue {
            name,
            value,
            origin,
        }
    }
}

impl PropertyValue {
    /// Parses `name=value` from a variable.
    fn read(definition: &str, variable: &str) -> Option<PropertyValue> {
        let source = [
            PropertySource::JavaToolOptions,
            PropertySource::JdkJavaOptions,
            PropertySource::ServerJvmFlags,
            PropertySource::JvmFlags,
            PropertySource::JavaOptions,
        ]
        .into_iter()
        .find(|by| by.to_string() == variable);
        if let Some(by) = source {
            return SystemProperty::read(definition, by).map(PropertyValue::from);
        }
        let (name, value) = split_definition(definition)?;
        Some(PropertyValue {
            name: name.to_owned(),
            value: value.to_owned(),
            origin: ValueOrigin::Variable(variable.to_owned()),
        })
    }
}

impl JvmOptions {
    fn add_shell_text(&mut self, variable: &str, text: &str) {
        let words = shell_words(text);
        // Java takes such a word for the main class and fails. Skipping it would drop a setting.
        let marks = ['"', '\'', '\u{201c}', '\u{2018}', '\u{2013}', '\u{2014}'];
        let first = |word: &String| word.chars().next().filter(|c| marks.contains(c));
        let has_setting = ["Dzookeeper.", "Djava.security.", "Djute."]
            .iter()
            .any(|start| text.contains(start));
        if has_setting && let Some(mark) = words.iter().find_map(first) {
            return self.errors.push(format!(
                "{variable}: an option begins with {mark} instead of -, which stops Java too: remove \
                 quotation marks that are part of the value, and use a plain hyphen"
            ));
        }
        self.add_words(variable, words, 0);
    }

    fn add_java_text(&mut self, variable: &str, text: &str, depth: usize) {
        match java_words(text) {
            Some(words) => self.add_words(variable, words, depth),
            None => self.errors.push(format!(
                "{variable}: a quotation mark is not closed, which stops Java, too"
            )),
        }
    }

    fn add_words(&mut self, variable: &str, words: Vec<String>, depth: usize) {
        for word in words {
            let definition = word.strip_prefix("-D");
            if let Some(flag) = definition.and_then(|text| PropertyValue::read(text, variable)) {
                self.properties.push(flag);
            } else if let Some(file) = word.strip_prefix('@') {
                if let Some(text) = self.read_file(variable, file, depth) {
                    self.add_words(variable, argfile::words(&text), depth + 1);
                }
            } else if let Some(file) = word.strip_prefix("-XX:VMOptionsFile=") {
                if let Some(text) = self.read_file(variable, file, depth) {
                    self.add_java_text(variable, &text, depth + 1);
                }
            } else {
                self.other.push(word);
            }
        }
    }

    fn read_file(&mut self, variable: &str, file: &str, depth: usize) -> Option<String> {
        let reason = match os::read(file.as_ref()) {
            _ if depth >= MAX_FILE_DEPTH => "options files are nested too deeply".to_owned(),
            Err(error) => error.to_string(),
            Ok(bytes) => match crate::encoding_problem(&bytes) {
                Some(problem) => problem.to_owned(),
                None => {
                    let text = String::from_utf8_lossy(&bytes);
                    return Some(text.trim_start_matches(crate::BYTE_ORDER_MARK).to_owned());
                }
            },
        };
        self.errors.push(format!(
            "{variable}: cannot read the options file {file}: {reason}"
        ));
        None
    }
}

/// Splits `name=value`. As in Java, the value is empty without `=`.
fn split_definition(definition: &str) -> Option<(&str, &str)> {
    let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
    (!name.is_empty()).then_some((name, value))
}

/// Splits a value as a shell splits an unquoted variable: quotes in it are ordinary characters.
fn shell_words(value: &str) -> Vec<String> {
    let words = value.split([' ', '\t', '\n']);
    words
        // A lone carriage return is left over from a Windows line ending.
        .filter(|word| !matches!(*word, "" | "\r"))
        .map(str::to_owned)
        .collect()
}

/// Splits a value as the JVM does: quotes preserve whitespace and are removed. Returns `None` if a
/// quote is unclosed.
fn java_words(value: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for c in value.chars() {
        match quote {
            Some(open) if c == open => quote = None,
            Some(_) => word.get_or_insert_default().push(c),
            None if matches!(c, '"' | '\'') => {
                word.get_or_insert_default();
                quote = Some(c);
            }
            None if c.is_ascii_whitespace() || c == '\x0b' => words.extend(word.take()),
            None => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(env: &[(&str, &str)], command_line: &[&str]) -> JvmOptions {
        let env: Vec<_> = env
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        let words = command_line.iter();
        gather(
            &env,
            words
                .filter_map(|word| SystemProperty::from_word(word))
                .collect(),
        )
    }

    fn properties(flags: &JvmOptions) -> Vec<(&str, &str)> {
        let all = flags.properties.iter();
        all.map(|p| (p.name.as_str(), p.value.as_str())).collect()
    }

    #[test]
    fn words_come_in_the_order_of_the_java_command_line() {
        let found = flags(
            &[
                ("_JAVA_OPTIONS", "-Da=7"),
                ("JVMFLAGS", "-Da=5"),
                ("SERVER_JVMFLAGS", " -Xmx1g\t-Da=4 -Db -D=x"),
                ("ZOO_DATADIR_AUTOCREATE_DISABLE", "1"),
                ("JDK_JAVA_OPTIONS", "-Da=2"),
                ("JAVA_TOOL_OPTIONS", "-Da=1"),
            ],
            &["-Da=6"],
        );
        let expected = [
            ("a", "1"),
            ("a", "2"),
            ("zookeeper.datadir.autocreate", "false"),
            ("a", "4"),
            ("b", ""),
            ("a", "5"),
            ("a", "6"),
            ("a", "7"),
        ];
        assert_eq!(properties(&found), expected);
        assert_eq!(found.other, ["-Xmx1g", "-D=x"]);
    }

    #[test]
    fn quotes_are_for_java_and_not_for_the_shell() {
        let value = "-Da='1 2'\"3\" -Db=\"\"";
        let java = flags(&[("JAVA_TOOL_OPTIONS", value)], &[]);
        assert_eq!(properties(&java), [("a", "1 23"), ("b", "")]);
        let shell = flags(&[("JVMFLAGS", value)], &[]);
        assert_eq!(properties(&shell), [("a", "'1"), ("b", "\"\"")]);
        let open = flags(&[("JDK_JAVA_OPTIONS", "-Da='1")], &[]);
        assert!(open.errors[0].starts_with("JDK_JAVA_OPTIONS: a quotation mark"));
        assert!(open.properties.is_empty());
    }

    #[test]
    fn a_word_of_the_command_line_may_come_without_its_d() {
        assert_eq!(SystemProperty::from_word("-Da=b=c").unwrap().value, "b=c");
        assert_eq!(SystemProperty::from_word("a=1").unwrap().name, "a");
        assert!(SystemProperty::from_word("-D").is_none());
    }
}
