//! Defines configuration errors and warnings, and the origins that they refer to.

use std::fmt;
use std::path::PathBuf;

use thiserror::Error;

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueOrigin {
    /// A line of a file.
    File {
        /// The path, as given.
        path: PathBuf,
        /// The 1-based line on which the setting starts; 0 refers to the whole file.
        line: usize,
    },
    /// A `-Dname=value` word.
    Property {
        /// The full name of the property.
        name: String,
        /// The source of the property.
        by: PropertySource,
    },
    /// An option of the command line, such as `--data-dir`.
    Option(&'static str),
    /// An environment variable of a container image, or of a start script other than `zkServer.sh`.
    Variable(String),
    /// The defaults of a start without a configuration file.
    NoFile,
}

/// The source of a system property, in ascending precedence as on a Java command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PropertySource {
    /// A word of `JAVA_TOOL_OPTIONS`, which each Java virtual machine reads.
    JavaToolOptions,
    /// A word of `JDK_JAVA_OPTIONS`, which the command `java` reads.
    JdkJavaOptions,
    /// `ZOO_DATADIR_AUTOCREATE_DISABLE`, which the start script turns into a property.
    AutocreateVariable,
    /// A word of the environment variable `SERVER_JVMFLAGS`.
    ServerJvmFlags,
    /// A word of the environment variable `JVMFLAGS`.
    JvmFlags,
    /// A word of the command line.
    CommandLine,
    /// A word of `_JAVA_OPTIONS`, which each Java virtual machine reads last.
    JavaOptions,
}

/// The severity of a [`Warning`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningSeverity {
    /// Informational; no action is needed.
    Note,
    /// A setting may not have the intended effect.
    Warning,
    /// Data or access is at risk.
    Danger,
    /// A setting looks like a security requirement, which the server does not enforce.
    Unenforced,
}

/// A configuration warning, which does not prevent startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The severity.
    pub level: WarningSeverity,
    /// The origin of the setting, if the warning concerns one.
    pub origin: Option<ValueOrigin>,
    /// The key, as it was written.
    pub key: Option<String>,
    /// The message, without origin and key.
    pub text: String,
}

/// A configuration error, which prevents startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The origin of the setting, if the error concerns one.
    pub origin: Option<ValueOrigin>,
    /// The key and the value as written, with passwords redacted.
    pub setting: Option<(String, String)>,
    /// What is wrong or what was expected.
    pub text: String,
    /// The exit code that Apache ZooKeeper uses for this error.
    pub exit_code: u8,
}

/// All errors of an invalid configuration. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub struct ConfigError {
    /// The errors, in source order.
    pub problems: Vec<Problem>,
}

impl ConfigError {
    /// Returns the exit code of Apache ZooKeeper 3.9.5: 1 if it treats all the errors as
    /// unexpected, and 2 otherwise.
    pub fn exit_code(&self) -> u8 {
        self.problems
            .iter()
            .map(|problem| problem.exit_code)
            .max()
            .unwrap_or(2)
    }
}

impl fmt::Display for ValueOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValueOrigin::File { path, line: 0 } => write!(f, "{}", path.display()),
            ValueOrigin::File { path, line } => write!(f, "{}:{line}", path.display()),
            ValueOrigin::Property { name, by } => write!(f, "-D{name} ({by})"),
            ValueOrigin::Option(option) => f.write_str(option),
            ValueOrigin::Variable(name) if name.is_empty() => f.write_str("the container image"),
            ValueOrigin::Variable(name) => f.write_str(name),
            ValueOrigin::NoFile => f.write_str("no configuration file"),
        }
    }
}

impl fmt::Display for PropertySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            PropertySource::JavaToolOptions => "JAVA_TOOL_OPTIONS",
            PropertySource::JdkJavaOptions => "JDK_JAVA_OPTIONS",
            PropertySource::AutocreateVariable => "ZOO_DATADIR_AUTOCREATE_DISABLE",
            PropertySource::ServerJvmFlags => "SERVER_JVMFLAGS",
            PropertySource::JvmFlags => "JVMFLAGS",
            PropertySource::CommandLine => "command line",
            PropertySource::JavaOptions => "_JAVA_OPTIONS",
        })
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_origin(f, self.origin.as_ref())?;
        if let Some(key) = &self.key {
            write!(f, "{key}: ")?;
        }
        f.write_str(&self.text)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_origin(f, self.origin.as_ref())?;
        if let Some((key, value)) = &self.setting {
            write!(f, "{key}={value}: ")?;
        }
        f.write_str(&self.text)
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            write!(f, "{}{problem}", if index == 0 { "" } else { "\n" })?;
        }
        Ok(())
    }
}

fn write_origin(f: &mut fmt::Formatter<'_>, origin: Option<&ValueOrigin>) -> fmt::Result {
    match origin {
        Some(origin) => write!(f, "{origin}: "),
        None => Ok(()),
    }
}
