//! Generates the configuration reference from the key table.

use std::fmt::Write as _;

use crate::keys::{KEYS, KeySpec, MANUAL_NAMES};
use crate::registry::{SettingScope, SupportLevel, ValueType};
use crate::reloadable::RELOADABLE;

const INTRODUCTION: &str = "\
# Configuration

<!-- Generated from the table in crates/config/src/keys.rs; do not edit. -->

Zooid reads the `zoo.cfg` of Apache ZooKeeper 3.9.5 unchanged: `zooid serve --config zoo.cfg`. Without
a file, it listens on port 2181 and stores its data in `./data`. `zooid check-config zoo.cfg` validates a
file and prints the effective settings without starting a server.

`check-config` exits with 0 if a server would start, and otherwise with the exit code of the refused start. It loads
key stores, trust stores, the JAAS file, keytabs and the user file. It also checks the directories, the audit log and
the listen addresses. Run it on the server's host, as the server's user and with its environment. It ignores ports and
directories that a running server holds, contacts no KDC, and does not read the data (`zooid verify` does).

## Where a setting comes from

In order of precedence:

1. `--data-dir` and `--client-port` on the command line.
2. `zooid.overrides.cfg` in `dataDir`, which [`zooid reload --set`](../guides/reload.md) writes if the configuration file is read-only.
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

A setting that has both a key and a property in the tables below can be set either way: as
`snapCount=…` in the file or as `-Dzookeeper.snapCount=…`. The other settings accept only the form
that is listed.

## How the file is read

The file uses the Java properties format: ISO-8859-1, `key=value`, `key:value` or `key value`; `#` and `!` begin
a comment line; a backslash at the end of a line continues it, and other backslashes must be doubled.
If a key is repeated, the last value wins. A trailing comment or quotation marks become part of the value,
and a byte order mark becomes part of the first key. Zooid reports these mistakes.

Keys without a property are parsed strictly: a *number* must be decimal, and *true or false* accepts no
other value. For the other keys, a leading `0x` means hexadecimal and a leading `0` octal. An invalid number
selects the default, with a warning, and any value other than `true` is false.

An unknown key causes a warning that suggests the closest known key. If it looks like a security setting, the server
logs an error and still starts, `zooid doctor -c` warns, and `zooid migrate plan` reports a blocker.
A key without effect causes a warning
with the reason. A key that enables an unsupported security feature prevents startup. Changes
require a restart, except for changes to certificate and user files
([security.md](security.md#replace-certificates-and-passwords)).
";

/// The page `docs/reference/configuration.md`.
pub fn render_markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    let mut section = "";
    for spec in KEYS {
        if spec.section != section {
            section = spec.section;
            let _ = write!(page, "\n## {section}\n\n");
            page.push_str("| key | property | type | default | description | in Zooid |\n");
            page.push_str("|---|---|---|---|---|---|\n");
        }
        row(&mut page, spec);
    }
    page.push_str("\n## Names that do not work\n\n");
    page.push_str(
        "The manual of Apache ZooKeeper introduces some keys under names that its server does not \
         read. They have no\neffect in Zooid either; a warning names the key that works.\n\n",
    );
    page.push_str("| documented name | actual key |\n|---|---|\n");
    for (manual, works) in MANUAL_NAMES {
        let _ = writeln!(page, "| `{manual}` | `{works}` |");
    }
    page.push_str("| `zookeeper.X` in the file | `X` |\n");
    page
}

fn row(page: &mut String, spec: &KeySpec) {
    let key = match spec.form {
        SettingScope::CommandLine => String::new(),
        _ => code(&spec.names()),
    };
    let kind = match spec.kind {
        ValueType::Path => "path".to_owned(),
        ValueType::Text => "text".to_owned(),
        ValueType::Host => "host".to_owned(),
        ValueType::JavaClass => "class".to_owned(),
        ValueType::List => "list".to_owned(),
        ValueType::Int
        | ValueType::DecimalInt
        | ValueType::StrictInt
        | ValueType::Long
        | ValueType::DecimalLong => "number".to_owned(),
        ValueType::Double | ValueType::StrictDouble => "fraction".to_owned(),
        ValueType::Bool => "true or false".to_owned(),
        ValueType::OnlyIf(word) => format!("`{word}` is on, else off"),
        ValueType::Unless(word) => format!("`{word}` is off, else on"),
    };
    let kind = match spec.unit {
        "" => kind,
        unit => format!("{kind}; {unit}"),
    };
    let default = match spec.default {
        "" => String::new(),
        default => format!("`{default}`"),
    };
    let class = match spec.class {
        SupportLevel::Honoured if RELOADABLE.contains(&spec.key) => {
            "honoured, [reloadable](../guides/reload.md)".to_owned()
        }
        SupportLevel::Honoured => "honoured".to_owned(),
        SupportLevel::NoEffect(reason) => format!("no effect: {reason}"),
        SupportLevel::NotYet(area, _) => format!("not yet: {}", area.text()),
    };
    let property = code(&spec.properties());
    let _ = writeln!(
        page,
        "| {key} | {property} | {kind} | {default} | {} | {class} |",
        spec.doc
    );
}

fn code(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}
