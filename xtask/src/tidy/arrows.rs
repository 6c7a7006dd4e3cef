//! Checks the allowed dependencies between crates, and the purity of sans-I/O crates.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::repo;

/// A group of crates with a common role.
pub(super) struct Layer {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) crates: &'static [Crate],
}

/// One crate of the workspace.
pub(super) struct Crate {
    /// Its name without `zooid-`.
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The crates of the workspace that it may use.
    pub(super) uses: Names,
    /// Those that only its tests may use.
    tests_use: Names,
    /// It has no clock, thread, socket or random hash state: its `clippy.toml` forbids them.
    pure: bool,
    /// It reads files or the environment.
    reads: bool,
}

type Names = &'static [&'static str];

const fn ordinary(name: &'static str, uses: Names, about: &'static str) -> Crate {
    Crate {
        name,
        about,
        uses,
        tests_use: &[],
        pure: false,
        reads: true,
    }
}

const fn pure(name: &'static str, uses: Names, about: &'static str) -> Crate {
    Crate {
        pure: true,
        reads: false,
        ..ordinary(name, uses, about)
    }
}

impl Crate {
    const fn reads(self) -> Crate {
        Crate {
            reads: true,
            ..self
        }
    }

    const fn tests_use(self, tests_use: Names) -> Crate {
        Crate { tests_use, ..self }
    }
}

/// Every workspace crate with its allowed dependencies, which must precede it. `crates/README.md` is generated from this.
#[rustfmt::skip]
pub(super) const LAYERS: &[Layer] = &[
    Layer { name: "Engine", about: "Implements the protocols without clocks, threads or sockets, so the simulator runs the code that ships.", crates: &[
        pure("proto", &[],
            "wire and storage formats, the identity of a history, text decoding, the seeded generator and the `/zooid` paths"),
        pure("sasl", &["proto"],
            "both ends of DIGEST-MD5 and SCRAM"),
        // It reads the files that it is given.
        pure("config", &["proto", "sasl"],
            "`zoo.cfg`, system properties and the environment, from one table of keys").reads(),
        // Its tests load directories that Java wrote.
        pure("tree", &["proto"],
            "nodes, sessions, ACLs, quotas, digest, watches, incremental snapshots")
            .tests_use(&["store"]),
        // It treats a snapshot body as a byte stream and must not depend on the tree.
        pure("store", &["proto"],
            "log and snapshot files behind the trait `FileSystem`: recovery, purge, truncation; `AtomicFile`").reads(),
        // It treats transactions as opaque bytes and must not depend on the tree.
        pure("zab", &["proto"],
            "election, synchronisation, broadcast and reconfiguration"),
        pure("node", &["proto", "config", "sasl", "tree", "zab", "store"],
            "one server: connections, sessions, request checks, transactions, reads, disk steps, the streams of ClickHouse's client")
            .tests_use(&["sim"]),
    ] },
    Layer { name: "Shared libraries", about: "Provide the transports and formats that both servers and tools use.", crates: &[
        ordinary("model", &["proto"],
            "durations, sizes, IDs, terminal escaping, the JSON types of the HTTP API, the stored state of a link"),
        ordinary("kerberos", &["sasl"],
            "both ends of GSSAPI"),
        // rustls asks the system for the time and for random bytes.
        ordinary("tls", &["proto"],
            "key stores, and a TLS `Filter` per connection"),
        ordinary("http", &["proto", "tls"],
            "the HTTP server with its limits, the HTTP client, the Prometheus writer, probe ports"),
        ordinary("backup", &["proto", "model", "store"],
            "the archive format, encryption, retention, the ancestry of positions, and the rounds of the continuous backup"),
        ordinary("health", &["model", "proto", "zab"],
            "one parser of server reports and one verdict, without I/O"),
        ordinary("allocator", &[],
            "jemalloc as the global allocator, and its release of freed memory"),
        ordinary("ports", &[],
            "loopback ports that concurrent tests do not share"),
    ] },
    Layer { name: "Runtime and client", about: "Run the two ends of a session on sockets and threads.", crates: &[
        ordinary("runtime", &["backup", "config", "health", "http", "kerberos", "model", "node",
                "proto", "sasl", "store", "tls", "tree", "zab"],
            "sockets, threads, startup, four-letter words, metrics, audit log, continuous backup")
            .tests_use(&["ports"]),
        ordinary("client", &["proto", "tls", "sasl", "kerberos"],
            "a client session and its tokio driver")
            .tests_use(&["ports"]),
    ] },
    Layer { name: "Feature libraries", about: "Implement each feature once, for all front ends.", crates: &[
        // Its tests run on real servers, and on one without sockets.
        ordinary("recipes", &["client"],
            "locks, elections, queues and discovery, compatible with Curator and kazoo")
            .tests_use(&["config", "server", "node", "ports", "proto", "tree"]),
        ordinary("subtree", &["client", "model", "proto", "tree"],
            "pipelined walk, batched writes and sequence counters; copy, export and import")
            .tests_use(&["test"]),
        ordinary("history", &["backup", "client", "config", "model", "node", "proto", "store", "subtree", "tree"],
            "one reader of log and backup, the effects of a transaction, the tree at a point in time, diff, undo"),
        ordinary("probe", &["client", "config", "health", "http", "proto", "tls"],
            "collects the reports of servers"),
        ordinary("ops", &["backup", "client", "config", "health", "history", "http", "model", "node", "probe",
                "proto", "runtime", "sasl", "store", "subtree", "tls", "tree", "zab"],
            "operator procedures, such as init, membership changes, reload, backup, restore, recover, migrate, certificates and the dumps of data files"),
        ordinary("link", &["client", "http", "model", "proto", "recipes", "subtree", "tls"],
            "replication to another ensemble, with supervisor and switchover")
            .tests_use(&["test"]),
        ordinary("template", &["client", "proto", "recipes"],
            "configuration files rendered from nodes")
            .tests_use(&["test"]),
        ordinary("mount", &["client", "proto", "subtree"],
            "a subtree as a FUSE file system: version-checked saves, and cache invalidation by a watch"),
        ordinary("dns", &["client", "http", "proto", "recipes"],
            "DNS responses from a list of services; the sockets and the service cache"),
        ordinary("bench", &["proto", "client"],
            "the load generator and the minimal server")
            .tests_use(&["ports"]),
    ] },
    Layer { name: "Front ends", about: "Parse input, call the libraries and present the results.", crates: &[
        ordinary("options", &["client", "config", "http", "kerberos", "link", "model", "probe", "proto", "sasl",
                "store", "tls"],
            "the connection flags, variables and contexts of both binaries; the only library that uses clap"),
        ordinary("server", &["backup", "client", "config", "health", "history", "http", "model", "node", "probe",
                "proto", "recipes", "runtime", "store", "tls", "tree", "zab"],
            "the runtime plus the HTTP application: AdminServer, `/v1`, console")
            .tests_use(&["ports"]),
        ordinary("cli", &["allocator", "backup", "bench", "client", "config", "dns", "health", "history", "http", "link", "model", "mount", "node", "ops", "options", "probe", "proto", "recipes",
                "runtime", "sasl", "server", "store", "subtree", "template", "tls", "tree"],
            "the `zooid` binary: arguments, terminal output, the shell, child processes")
            .tests_use(&["ports"]),
        ordinary("kafka", &["client", "link", "model", "ops", "options", "proto"],
            "the `zooid-kafka` binary: a link through Kafka, with librdkafka"),
        ordinary("test", &["ports", "proto", "client", "config", "runtime", "server"],
            "real servers for Rust tests"),
        // The last five are listed only to unify their features with the other test builds.
        ordinary("python", &["model", "subtree", "client", "recipes", "server", "config", "test", "backup", "health",
                "history", "node", "runtime", "zab"],
            "the Python package"),
    ] },
    Layer { name: "Development tools", about: "Test, measure and package the other crates.", crates: &[
        // A run must be the same for the same seed. Its examples read their arguments.
        pure("sim", &["proto", "tls", "tree", "zab", "store", "config", "node", "client", "health"],
            "crash and ensemble simulation").reads(),
        ordinary("microbench", &["config", "proto", "tls", "tree", "store", "zab", "node"],
            "instruction counts of server components"),
        ordinary("differential", &["proto"],
            "compares replies with those of Apache ZooKeeper"),
        ordinary("fuzz", &["config", "dns", "node", "proto", "sasl", "store", "tls", "tree"],
            "sends malformed input to the parsers"),
        ordinary("xtask", &[],
            "the commands of `cargo xtask`"),
    ] },
];

/// The libraries that pure crates may use. None of them makes system calls.
const PURE_LIBRARIES: &[&str] = &[
    "arc-swap",
    "base64",
    "bytes",
    "cityhash-rs",
    "crc32fast",
    "flate2",
    "foldhash",
    "hashbrown",
    "hex",
    "hmac",
    "lz4_flex",
    "md-5",
    "parking_lot",
    "pbkdf2",
    "percent-encoding",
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
    "strsim",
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
        let Some(entry) = find(name) else {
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
            // A crate depends on itself to enable a feature for its tests.
            let is_for_tests = other == name || entry.tests_use.contains(&other);
            if !(entry.uses.contains(&other) || test && is_for_tests) {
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

/// Each crate follows those that it may use, so no layer depends on a higher one.
pub(super) fn layer_order(layers: &[Layer]) -> Vec<String> {
    let (mut earlier, mut problems) = (Vec::new(), Vec::new());
    for Crate { name, uses, .. } in layers.iter().flat_map(|layer| layer.crates) {
        for other in uses.iter().filter(|other| !earlier.contains(other)) {
            problems.push(format!(
                "xtask/src/tidy/arrows.rs: {name} uses {other}, which must precede it"
            ));
        }
        earlier.push(name);
    }
    problems
}

/// The directory of a crate, relative to the repository.
pub(super) fn directory(metadata: &Value, name: &str) -> Option<String> {
    let package = members(metadata).find(|package| short(text(package, "name")) == name)?;
    Some(manifest(package).replace("/Cargo.toml", ""))
}

/// Pure crates use only pure libraries, and have the `clippy.toml` that forbids the rest.
pub(super) fn pure_crates(metadata: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    for package in members(metadata) {
        let name = short(text(package, "name"));
        if !find(name).is_some_and(|entry| entry.pure) {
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
    crates()
        .filter(|entry| !entry.reads)
        .map(|entry| format!("crates/{}/src", entry.name))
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

fn crates() -> impl Iterator<Item = &'static Crate> {
    LAYERS.iter().flat_map(|it| it.crates)
}

fn find(name: &str) -> Option<&'static Crate> {
    crates().find(|entry| entry.name == name)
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
    fn a_crate_follows_its_dependencies() {
        assert_eq!(layer_order(LAYERS), [""; 0]);
        assert!(layer_order(&LAYERS[1..])[0].contains("uses proto, which must precede it"));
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
        for entry in crates() {
            for other in entry.uses.iter().chain(entry.tests_use) {
                assert!(find(other).is_some(), "{} uses {other}", entry.name);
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
