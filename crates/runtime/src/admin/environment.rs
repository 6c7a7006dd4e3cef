//! Builds the `envi` response. It retains the JVM keys, because scripts search for them.

use crate::COMPATIBLE_VERSION;
use crate::admin::value::Fields;
use rustix::system::uname;
use std::ffi::CStr;
use std::path::Path;
use zooid_config::builtin_property;

const NONE: &str = "n/a";

/// Returns Java's keys, in Java's order.
pub fn fields() -> Fields {
    let system = uname();
    let lossy = |text: &CStr| text.to_string_lossy().into_owned();
    let (name, home) = (builtin_property("user.name"), builtin_property("user.home"));
    let current = std::env::current_dir();
    // Java reports its heap here.
    let (free, total) = crate::platform::machine_memory();
    let none = || NONE.to_owned();
    let pairs = [
        ("zookeeper.version", COMPATIBLE_VERSION.to_owned()),
        ("host.name", lossy(system.nodename())),
        ("java.version", none()),
        ("java.vendor", none()),
        ("java.home", none()),
        ("java.class.path", none()),
        ("java.library.path", none()),
        ("java.io.tmpdir", display_path(&std::env::temp_dir())),
        ("java.compiler", none()),
        ("os.name", lossy(system.sysname())),
        ("os.arch", architecture().to_owned()),
        ("os.version", lossy(system.release())),
        ("user.name", name.unwrap_or_else(none)),
        ("user.home", home.unwrap_or_else(none)),
        (
            "user.dir",
            current.map_or_else(|_| none(), |dir| display_path(&dir)),
        ),
        ("os.memory.free", megabytes(free)),
        ("os.memory.max", megabytes(total)),
        ("os.memory.total", megabytes(total)),
        // The names since ZooKeeper 3.10.
        ("jvm.memory.free", megabytes(free)),
        ("jvm.memory.max", megabytes(total)),
        ("jvm.memory.total", megabytes(total)),
    ];
    let mut out = Fields::default();
    for (key, value) in pairs {
        // A newline in a value would look like the start of another key.
        out.add(key, value.replace(['\n', '\r'], " "));
    }
    out
}

fn display_path(path: &Path) -> String {
    path.display().to_string()
}

/// Returns the CPU architecture under Java's name for it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "i386",
        other => other,
    }
}

fn megabytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| NONE.to_owned(), |bytes| format!("{}MB", bytes >> 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_keys_of_java_are_there_in_order() {
        let environment = fields();
        let keys: Vec<_> = environment.iter().map(|(key, _)| key).collect();
        let expected = "zookeeper.version host.name java.version java.vendor \
            java.home java.class.path java.library.path java.io.tmpdir java.compiler os.name \
            os.arch os.version user.name user.home user.dir os.memory.free os.memory.max \
            os.memory.total jvm.memory.free jvm.memory.max jvm.memory.total";
        assert_eq!(keys, expected.split_whitespace().collect::<Vec<_>>());
        let version = environment["zookeeper.version"].to_string();
        assert!(version.starts_with("3.9.5-"), "{version}");
    }

    #[test]
    fn memory_is_shown_in_megabytes() {
        assert_eq!(megabytes(Some(370 << 20)), "370MB");
    }
}
