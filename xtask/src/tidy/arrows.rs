//! Checks the allowed dependencies between crates, and the purity of sans-I/O crates.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::repo;

/// One crate of the workspace.
struct Layer {
    /// Its name without `zooid-`.
    name: &'static str,
    /// The crates of the workspace that it may use.
    uses: &'static [&'static str],
    /// Those that only its tests may use.
    tests_use: &'static [&'static str],
    /// It has no clock, thread, socket or random hash state: its `clippy.toml` forbids them.
    pure: bool,
    /// It reads files or the environment.
    reads: bool,
}

const fn layer(name: &'static str, uses: &'static [&'static str]) -> Layer {
    Layer {
        name,
        uses,
        tests_use: &[],
        pure: false,
        reads: true,
    }
}

const fn pure(name: &'static str, uses: &'static [&'static str]) -> Layer {
    Layer {
        name,
        uses,
        tests_use: &[],
        pure: true,
        reads: false,
    }
}

/// The allowed dependencies. Every workspace crate must be listed.
const LAYERS: &[Layer] = &[
    pure("proto", &[]),
    // It reads the files that it is given.
    Layer {
        reads: true,
        ..pure("config", &["proto", "sasl"])
    },
    pure("sasl", &["proto"]),
    layer("kerberos", &["sasl"]),
    // rustls asks the system for the time and for random bytes.
    layer("tls", &["proto"]),
    layer("http", &["proto", "tls"]),
    // Its tests load directories that Java wrote.
    Layer {
        tests_use: &["store"],
        ..pure("tree", &["proto"])
    },
    // It treats transactions as opaque bytes and must not depend on the tree.
    pure("zab", &["proto"]),
    // It treats a snapshot body as a byte stream and must not depend on the tree.
    Layer {
        reads: true,
        ..pure("store", &["proto"])
    },
    layer("backup", &["proto", "model", "store"]),
    pure("node", &["proto", "config", "sasl", "tree", "zab", "store"]),
    layer("model", &["proto"]),
    layer(
        "history",
        &[
            "backup", "client", "config", "model", "node", "proto", "store", "subtree", "tree",
        ],
    ),
    layer("health", &["model", "proto", "zab"]),
    layer(
        "probe",
        &["client", "config", "health", "http", "proto", "tls"],
    ),
    Layer {
        tests_use: &["test"],
        ..layer("subtree", &["client", "model", "proto", "tree"])
    },
    Layer {
        tests_use: &["test"],
        ..layer("template", &["client", "proto", "recipes"])
    },
    layer(
        "ops",
        &[
            "backup", "client", "config", "health", "history", "http", "model", "node", "pki",
            "probe", "proto", "runtime", "store", "subtree", "tls", "tree", "zab",
        ],
    ),
    layer("pki", &["config", "proto", "runtime", "store", "tls"]),
    layer(
        "inspect",
        &["history", "model", "proto", "runtime", "store"],
    ),
    layer("mount", &["client", "proto", "subtree"]),
    layer("dns-server", &["client", "dns", "http", "recipes"]),
    layer(
        "options",
        &[
            "client", "config", "http", "kerberos", "link", "model", "probe", "proto", "sasl",
            "store", "tls",
        ],
    ),
    Layer {
        tests_use: &["ports"],
        ..layer(
            "runtime",
            &[
                "backup",
                "config",
                "health",
                "http",
                "keeper-codec",
                "kerberos",
                "model",
                "node",
                "proto",
                "sasl",
                "store",
                "tls",
                "tree",
                "zab",
            ],
        )
    },
    Layer {
        tests_use: &["client", "ports"],
        ..layer(
            "server",
            &[
                "backup", "config", "health", "history", "http", "model", "node", "proto",
                "runtime", "store", "tls", "tree", "zab",
            ],
        )
    },
    Layer {
        tests_use: &["ports"],
        ..layer("client", &["proto", "tls", "sasl", "kerberos"])
    },
    Layer {
        tests_use: &["ports"],
        ..layer("bench", &["proto", "client"])
    },
    // Its tests run on real servers, and on one without sockets.
    Layer {
        tests_use: &["config", "server", "node", "ports", "proto", "tree"],
        ..layer("recipes", &["client"])
    },
    pure("dns", &["proto"]),
    pure("keeper-codec", &[]),
    Layer {
        tests_use: &["test"],
        ..layer(
            "link",
            &[
                "client", "http", "model", "proto", "recipes", "subtree", "tls",
            ],
        )
    },
    layer("kafka", &["client", "link", "model", "options"]),
    Layer {
        tests_use: &["ports"],
        ..layer(
            "cli",
            &[
                "backup",
                "bench",
                "client",
                "config",
                "dns",
                "dns-server",
                "health",
                "history",
                "http",
                "inspect",
                "link",
                "model",
                "mount",
                "node",
                "ops",
                "options",
                "pki",
                "probe",
                "proto",
                "recipes",
                "sasl",
                "server",
                "store",
                "subtree",
                "template",
                "tls",
                "tree",
            ],
        )
    },
    // The last five are listed only to unify their features with the other test builds.
    layer(
        "python",
        &[
            "model", "subtree", "client", "recipes", "server", "config", "test", "backup",
            "health", "history", "node", "zab",
        ],
    ),
    layer("ports", &[]),
    layer("test", &["ports", "proto", "client", "config", "server"]),
    // A run must be the same for the same seed. Its examples read their arguments.
    Layer {
        reads: true,
        ..pure(
            "sim",
            &["proto", "tls", "tree", "zab", "store", "node", "client"],
        )
    },
    // It counts the instructions of individual server components.
    layer(
        "microbench",
        &["proto", "tls", "tree", "store", "zab", "node"],
    ),
    layer("differential", &["proto"]),
    // It sends malformed input to every parser.
    layer(
        "fuzz",
        &[
            "config",
            "dns",
            "keeper-codec",
            "node",
            "proto",
            "sasl",
            "store",
            "tls",
            "tree",
        ],
    ),
    layer("xtask", &["ports"]),
];

/// The libraries that pure crates may use. None of them makes system calls.
const PURE_LIBRARIES: &[&str] = &[
    "base64",
    "bytes",
    "cityhash-rs",
    "crc32fast",
    "flate2",
    "foldhash",
    "hashbrown",
    // Its random numbers are only used by clients, not by servers.
    "hickory-proto",
    "hmac",
    "lz4_flex",
    "md-5",
    "parking_lot",
    "pbkdf2",
    "regex-lite",
    // For `OsFiles`, which checks write permissions. Its `time`, `thread` and `net` features are off.
    "rustix",
    // For the flags of a direct write.
    "libc",
    "sha1",
    "sha2",
    "simd-adler32",
    "smallvec",
    "snap",
    "subtle",
    "thiserror",
    "tracing",
];

/// Returns the workspace's cargo metadata. Fails if `Cargo.lock` is out of date.
pub(super) fn metadata() -> Result<Value> {
    let output = Command::new("cargo")
        .args(["metadata", "--format-version", "1", "--locked"])
        .current_dir(repo())
        .output()
        .context("cannot start cargo")?;
    if !output.status.success() {
        bail!(
            "cargo metadata: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    serde_json::from_slice(&output.stdout).context("cargo metadata")
}

/// Every dependency between crates of the workspace is in the table.
pub(super) fn directions(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    for package in members(metadata) {
        let name = short(text(package, "name"));
        let Some(layer) = find(name) else {
            problems.push(format!(
                "{name}: not in the table of xtask/src/tidy/arrows.rs"
            ));
            continue;
        };
        for dependency in list(package, "dependencies") {
            // Only those in the workspace have a path.
            if dependency["path"].is_null() {
                continue;
            }
            let other = short(text(dependency, "name"));
            let test = dependency["kind"] == "dev";
            if !(layer.uses.contains(&other) || test && layer.tests_use.contains(&other)) {
                let who = if test { "the tests of " } else { "" };
                problems.push(format!(
                    "{}: {who}{name} may not use {other} (xtask/src/tidy/arrows.rs)",
                    manifest(package)
                ));
            }
        }
    }
    problems
}

/// Pure crates use only pure libraries, and have the `clippy.toml` that forbids the rest.
pub(super) fn pure_crates(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    for package in members(metadata) {
        let name = short(text(package, "name"));
        if !find(name).is_some_and(|layer| layer.pure) {
            continue;
        }
        for dependency in list(package, "dependencies") {
            let library = text(dependency, "name");
            if dependency["path"].is_null()
                && dependency["kind"].is_null()
                && !PURE_LIBRARIES.contains(&library)
            {
                problems.push(format!(
                    "{}: {library} is not known to be free of clocks, threads and sockets \
                     (xtask/src/tidy/arrows.rs)",
                    manifest(package)
                ));
            }
        }
        let lints = Path::new(text(package, "manifest_path")).with_file_name("clippy.toml");
        let lints = fs::read_to_string(lints).unwrap_or_default();
        for forbidden in [
            "std::time::Instant::now",
            "std::thread::spawn",
            "std::net::TcpStream",
        ] {
            if !lints.contains(forbidden) {
                problems.push(format!(
                    "crates/{name}/clippy.toml: does not forbid {forbidden}"
                ));
            }
        }
    }
    problems
}

/// The directories of crates whose sources must not read files or the environment.
pub(super) fn blind_sources() -> impl Iterator<Item = String> {
    LAYERS
        .iter()
        .filter(|layer| !layer.reads)
        .map(|layer| format!("crates/{}/src", layer.name))
}

/// Checks that every package inherits the workspace lints.
pub(super) fn lints(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    for package in members(metadata) {
        let toml = fs::read_to_string(text(package, "manifest_path")).unwrap_or_default();
        if !toml.contains("[lints]\nworkspace = true") {
            problems.push(format!(
                "{}: does not take the workspace's lints",
                manifest(package)
            ));
        }
    }
    problems
}

/// A crate has at most one integration test binary, because each one links all its libraries again.
pub(super) fn test_binaries(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    for package in members(metadata) {
        for target in list(package, "targets") {
            if target["kind"][0] == "test"
                && !text(target, "src_path").ends_with("/tests/it/main.rs")
            {
                problems.push(format!(
                    "{}: the test {} is a separate binary; make it a module of tests/it/main.rs",
                    manifest(package),
                    text(target, "name")
                ));
            }
        }
    }
    problems
}

fn find(name: &str) -> Option<&'static Layer> {
    LAYERS.iter().find(|layer| layer.name == name)
}

/// Returns the workspace packages, which have no registry source.
fn members(metadata: &Value) -> impl Iterator<Item = &Value> {
    list(metadata, "packages")
        .iter()
        .filter(|package| package["source"].is_null())
}

fn short(package: &str) -> &str {
    package.strip_prefix("zooid-").unwrap_or(package)
}

fn manifest(package: &Value) -> String {
    let path = Path::new(text(package, "manifest_path"));
    path.strip_prefix(repo())
        .unwrap_or(path)
        .display()
        .to_string()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn workspace(name: &str, dependency: Value) -> Value {
        json!({"packages": [{
            "name": name, "source": null, "manifest_path": "/none/Cargo.toml",
            "dependencies": [dependency],
        }]})
    }

    #[test]
    fn a_second_test_binary_is_reported() {
        let metadata = json!({"packages": [{"targets": [
            {"kind": ["lib"], "name": "a", "src_path": "/a/src/lib.rs"},
            {"kind": ["test"], "name": "it", "src_path": "/a/tests/it/main.rs"},
            {"kind": ["test"], "name": "extra", "src_path": "/a/tests/extra.rs"},
        ]}]});
        let problems = test_binaries(&metadata);
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].contains("the test extra "), "{problems:?}");
    }

    #[test]
    fn forbidden_dependency_is_reported() {
        let up = json!({"name": "zooid-node", "path": "/none", "kind": null});
        let problems = directions(&workspace("zooid-tree", up));
        assert_eq!(problems.len(), 1);
        assert!(
            problems[0].contains("tree may not use node"),
            "{problems:?}"
        );

        let down = json!({"name": "zooid-proto", "path": "/none", "kind": null});
        assert_eq!(directions(&workspace("zooid-tree", down)), [""; 0]);
    }

    #[test]
    fn tests_may_use_more() {
        let dependency =
            |kind: Value| json!({"name": "zooid-store", "path": "/none", "kind": kind});
        assert_eq!(
            directions(&workspace("zooid-tree", dependency(json!("dev")))),
            [""; 0]
        );
        assert_eq!(
            directions(&workspace("zooid-tree", dependency(json!(null)))).len(),
            1
        );
    }

    #[test]
    fn the_table_names_only_its_own_crates() {
        for layer in LAYERS {
            for other in layer.uses.iter().chain(layer.tests_use) {
                assert!(find(other).is_some(), "{} uses {other}", layer.name);
            }
        }
    }

    #[test]
    fn a_pure_crate_has_no_runtime() {
        let tokio = json!({"name": "tokio", "path": null, "kind": null});
        let problems = pure_crates(&workspace("zooid-node", tokio));
        assert!(
            problems.iter().any(|problem| problem.contains("tokio")),
            "{problems:?}"
        );
    }
}
