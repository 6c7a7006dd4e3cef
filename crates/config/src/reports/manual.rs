//! Generates the configuration reference from the key table.

use std::fmt::Write as _;

use crate::keys::table::{KEYS, Key, KeySpec, MANUAL_NAMES};
use crate::keys::{SettingScope, SupportLevel, ValueType};
use crate::overrides::reloadable::is_reloadable;

/// The settings that the page names first.
const COMMON: [Key; 20] = [
    Key::DataDir,
    Key::DataLogDir,
    Key::ClientPort,
    Key::Server,
    Key::TickTime,
    Key::InitLimit,
    Key::SyncLimit,
    Key::MaxClientCnxns,
    Key::MaxSessionTimeout,
    Key::PurgeInterval,
    Key::SnapRetainCount,
    Key::JuteMaxBuffer,
    Key::MaxTreeBytes,
    Key::FourLetterWhitelist,
    Key::AdminServerPort,
    Key::ReconfigEnabled,
    Key::SecureClientPort,
    Key::SslQuorum,
    Key::BackupPlace,
    Key::LogLevel,
];

/// The keys that the server reads only to refuse them.
const UNSUPPORTED: [Key; 2] = [Key::SslOcsp, Key::SslContextSupplier];

const INTRODUCTION: &str = "\
# Configuration

<!-- Generated from the table in crates/config/src/keys/table.rs; do not edit. -->

Zooid reads Apache ZooKeeper's `zoo.cfg` unchanged. Without a file, it listens on port 2181 and stores its data in `./data`.

```sh
zooid check-config zoo.cfg     # validate the file, and list its non-default settings
zooid serve --config zoo.cfg
```

Set a key in the file (`snapCount=50000`) or as a system property (`-Dzookeeper.snapCount=50000`). A key marked † works only
in the file, and a name that starts with `-D` only as that property. [`zooid reload`](reload.md) applies a
*reloadable* setting to running servers; the others need a restart. All defaults are Zooid's, and a few
[differ from Apache ZooKeeper's](differences.md).
";

const SOURCES_AND_SYNTAX: &str = "
## Where a setting comes from

In order of precedence:

1. `--data-dir` and `--client-port` on the command line.
2. `zooid.overrides.cfg` in `dataDir`, which has the [changes of `zooid reload --set`](reload.md#which-value-applies).
3. The configuration file.
4. System properties (`-Dname=value`), read in the order of the next table. The last definition wins.

| source of system properties, lowest precedence first | passed to Java by |
|---|---|
| `JAVA_TOOL_OPTIONS`, `JDK_JAVA_OPTIONS` | Java itself |
| `KAFKA_HEAP_OPTS`, `KAFKA_JVM_PERFORMANCE_OPTS`, `KAFKA_GC_LOG_OPTS`, `KAFKA_JMX_OPTS`, `KAFKA_LOG4J_OPTS`, `KAFKA_OPTS`, `EXTRA_ARGS` | Kafka's `zookeeper-server-start.sh`, Confluent's image |
| `JAVA_OPTS`, `ZOOMAIN` | Debian's init script |
| `ZOOKEEPER_SERVER_OPTS` | Cloudera's start script |
| `SERVER_JVMFLAGS`, `JVMFLAGS` | `zkServer.sh` |
| the command line | |
| `_JAVA_OPTIONS` | Java itself |

Zooid reads all of these variables, however it is started: unset those that are meant for another program, such as a
Kafka broker. `@FILE` and `-XX:VMOptionsFile=FILE` in them read options from a file, and an unreadable file prevents
startup. Other JVM options are ignored. `ZOO_DATADIR_AUTOCREATE_DISABLE` with any value is the same as
`-Dzookeeper.datadir.autocreate=false`.

A ZooKeeper setting that appears only in another environment variable is ignored with a warning. If it is `enforce.auth.*`,
`sessionRequireClientSASLAuth` or `authProvider.*`, it prevents startup. `CLIENT_JVMFLAGS` is exempt.

In a container without a configuration file, Zooid reads the variables of the common images: see
[containers.md](containers.md).

`zookeeper-env.sh` and `java.env`, in `ZOOCFGDIR` and next to the configuration file, are shell scripts that may set these
variables. So are Debian's `conf/environment` and, with it, `/etc/default/zookeeper`.
Zooid runs them first, in bash if available, as `zkServer.sh start` does. If a script contains `-D`
options and the shell cannot read all of it, the server reports the line and does not start, because these
scripts may set limits and credentials.

## How the file is read

The file uses the Java properties format: ISO-8859-1, `key=value`, `key:value` or `key value`; `#` and `!` begin
a comment line; a backslash at the end of a line continues it, and other backslashes must be doubled.
If a key is repeated, the last value wins. A trailing comment or quotation marks become part of the value,
and a byte order mark becomes part of the first key. Zooid reports these mistakes.

A list is comma-separated. Keys marked † are parsed strictly: a number must be decimal, and a boolean `true` or
`false`. For most other keys, a leading `0x` means hexadecimal and a leading `0` octal. An invalid number
selects the default, with a warning, and any value other than `true` is false.

## Validation

`check-config` exits with 0 if a server would start, and otherwise with the exit code of the refused start. It loads
key stores, trust stores, backup keys, the JAAS file, keytabs and the user file. It also checks the directories, audit log and
listen addresses. Run it on the server's host, as the server's user and with its environment. It ignores ports and
directories that a running server holds, contacts no KDC, and does not read the data (`zooid verify` does).

An unknown key causes a warning that suggests the closest known key. If it looks like a security setting, the server
logs an error and still starts, `zooid doctor -c` warns, and `zooid migrate plan` reports a blocker.

The server does not start if a key that requires a login or TLS is written in the wrong case, or has a value such as `yes` that
Apache ZooKeeper reads as off. Such keys include `sessionRequireClientSASLAuth`, `enforce.auth.enabled`, `sslQuorum` and `admin.forceHttps`.
";

const UNSUPPORTED_HEADING: &str = "
## Unsupported settings

Ignoring these would weaken security, so a server that uses TLS on the affected ports refuses to start.

| setting | reason |
|---|---|
";

const NO_EFFECT_HEADING: &str = "
## Settings without effect

These can stay in a file. If one has a non-default value, `check-config` and the log give the reason.

| setting | reason |
|---|---|
";

const MANUAL_NAMES_HEADING: &str = "
## Names that do not work

The manual of Apache ZooKeeper introduces some keys under names that its server does not read. They have no
effect in Zooid either; a warning names the key that works.

| documented name | actual key |
|---|---|
| `zookeeper.X` in the file | `X` |
";

/// The page `docs/reference/configuration.md`.
pub fn render_markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    let common = COMMON.map(|key| names_cell(key.spec())).join(", ");
    let _ = writeln!(page, "\nThe most common settings are {common}.");
    page.push_str(SOURCES_AND_SYNTAX);

    let effective: Vec<&KeySpec> = KEYS
        .iter()
        .filter(|spec| spec.class.has_effect() && !UNSUPPORTED.contains(&spec.key))
        .collect();
    for specs in effective.chunk_by(|a, b| a.section == b.section) {
        write_section(&mut page, specs[0].section, specs);
    }

    page.push_str(UNSUPPORTED_HEADING);
    for spec in UNSUPPORTED.map(Key::spec) {
        let _ = writeln!(page, "| {} | {} |", names_cell(spec), spec.doc);
    }
    page.push_str(NO_EFFECT_HEADING);
    for (reason, names) in ineffective_keys_by_reason() {
        let _ = writeln!(page, "| {} | {reason} |", names.join(", "));
    }
    page.push_str(MANUAL_NAMES_HEADING);
    for (manual, works) in MANUAL_NAMES {
        let _ = writeln!(page, "| `{manual}` | `{works}` |");
    }
    page
}

fn write_section(page: &mut String, title: &str, specs: &[&KeySpec]) {
    let _ = write!(page, "\n## {title}\n\n");
    page.push_str("| setting | default | values | description |\n|---|---|---|---|\n");
    for spec in specs {
        let cells = [names_cell(spec), default_cell(spec), values_cell(spec)].join(" | ");
        let _ = write!(page, "| {cells} | {}", spec.doc);
        if spec.class == SupportLevel::Extension {
            page.push_str(" Only in Zooid.");
        }
        if is_reloadable(spec.key) {
            page.push_str(" *Reloadable.*");
        }
        page.push_str(" |\n");
    }
}

fn ineffective_keys_by_reason() -> Vec<(&'static str, Vec<String>)> {
    let mut groups: Vec<(&str, Vec<String>)> = Vec::new();
    for spec in KEYS {
        let SupportLevel::NoEffect(reason) = spec.class else {
            continue;
        };
        match groups.iter_mut().find(|group| group.0 == reason) {
            Some((_, names)) => names.push(names_cell(spec)),
            None => groups.push((reason, vec![names_cell(spec)])),
        }
    }
    groups
}

fn names_cell(spec: &KeySpec) -> String {
    let mut names = spec.names();
    // An alias is the preferred name, so it comes first.
    names.sort_by_key(|name| name == spec.name);
    let forms = names.iter().map(|name| match spec.form {
        SettingScope::File => format!("`{name}`†"),
        SettingScope::FileOrProperty | SettingScope::Property => format!("`{name}`"),
        SettingScope::PropertyOrBare => format!("`{name}`, `-D{name}`"),
        SettingScope::CommandLine => format!("`-D{name}`"),
    });
    forms.collect::<Vec<_>>().join(", ")
}

fn default_cell(spec: &KeySpec) -> String {
    let (_, text) = spec.values_and_effective_default();
    match spec.effective_default() {
        Some(value) if !crate::is_key(value) => text.replacen(value, &format!("`{value}`"), 1),
        _ => text.to_owned(),
    }
}

fn values_cell(spec: &KeySpec) -> String {
    let (values, _) = spec.values_and_effective_default();
    match spec.kind {
        ValueType::OnlyIf(word) => format!("only `{word}` enables"),
        ValueType::Unless(word) => format!("only `{word}` disables"),
        ValueType::List if !values.is_empty() => format!("list: {values}"),
        _ if !values.is_empty() => values.to_owned(),
        ValueType::List => "list".to_owned(),
        ValueType::Path => "path".to_owned(),
        ValueType::Text => "text".to_owned(),
        ValueType::Host => "host".to_owned(),
        ValueType::JavaClass => "class".to_owned(),
        ValueType::Bool => "boolean".to_owned(),
        _ => "number".to_owned(),
    }
}
