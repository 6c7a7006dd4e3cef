//! Defines the parts of `cargo xtask test`, in execution order.
//!
//! Parts that need no server come first. Concurrent suites follow, longest first so that all lanes
//! finish together, and then the exclusive suites. CPU-bound parts run in the background throughout.

use crate::repo;

/// A test step that can be selected by name.
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) kind: Kind,
    pub(crate) schedule: Schedule,
    /// Timeout after which the part is killed and fails.
    pub(crate) timeout_s: u64,
    /// Required tools, by their names in the `tools` module.
    pub(crate) tools: &'static [&'static str],
}

/// Which other parts may run concurrently with a part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// Exclusive: only background parts run at the same time.
    Exclusive,
    /// Concurrent with other `Parallel` parts.
    Parallel,
    /// In the background at low priority, using the CPU time that the suites leave idle.
    Background,
}

/// How a part runs and what its output looks like.
pub(crate) enum Kind {
    /// The repository checks, run in this process.
    Tidy,
    /// One command that succeeds or fails.
    Command(&'static [&'static str]),
    /// One command that counts its checks as suites do.
    Checks(&'static [&'static str]),
    /// Cargo with these arguments and [`BUILD`].
    Build(&'static [&'static str]),
    /// Like `Build`, for `cargo test`; test results are counted.
    CargoTest(&'static [&'static str]),
    /// Like `CargoTest`, without doctests; several test binaries run at a time.
    TestBinaries(&'static [&'static str]),
    /// Like `Build`, but each warning is a failure.
    Warnings(&'static [&'static str]),
    /// A directory `interop/harness/NAME` with an `install`, which other suites need.
    Install,
    /// A directory `interop/GROUP/NAME`, which `interop/run` installs and runs.
    Suite {
        /// Its `install` is network-bound and does not call cargo, so it may run during the
        /// build.
        downloads: bool,
    },
}

impl Part {
    /// True if it tests the built server.
    pub(crate) fn needs_server(&self) -> bool {
        matches!(self.kind, Kind::Suite { .. })
    }

    /// True if its `install` may run ahead, in the background.
    pub(crate) fn downloads(&self) -> bool {
        matches!(self.kind, Kind::Install | Kind::Suite { downloads: true })
    }
}

const MINUTE_S: u64 = 60;
/// Timeout for a cold build on two cores.
const COLD_BUILD_S: u64 = 25 * MINUTE_S;
/// Several times the duration of the longest suite when suites run concurrently.
const SUITE_S: u64 = 25 * MINUTE_S;

/// The total duration of all suites on a slow machine.
const BACKGROUND_S: u64 = 45 * MINUTE_S;

/// Checks the formatting of the main workspace and of `interop/clients/rust`.
const FMT: &str = "cargo fmt --all --check \
    && cargo fmt --check --manifest-path interop/clients/rust/Cargo.toml";

/// Cargo arguments that all parts share, so that they reuse one build. The feature adds models of
/// Java members and protocol mutations to the simulator; both are inactive unless a test enables
/// them.
pub(crate) const BUILD: [&str; 4] = [
    "--locked",
    "--workspace",
    "--profile=checked",
    "--features=zooid-sim/mutations",
];

const WORKSPACE_TOOLS: &[&str] = &["clippy", "c++", "openssl"];
const JAVA: &[&str] = &["java", "mvn"];
const PYTHON_AND_JAVA: &[&str] = &["python3", "java", "mvn"];

const fn cargo(
    name: &'static str,
    about: &'static str,
    schedule: Schedule,
    kind: Kind,
    tools: &'static [&'static str],
) -> Part {
    Part {
        name,
        about,
        kind,
        schedule,
        timeout_s: match schedule {
            Schedule::Background => BACKGROUND_S,
            _ => COLD_BUILD_S,
        },
        tools,
    }
}

const fn suite(
    name: &'static str,
    about: &'static str,
    downloads: bool,
    tools: &'static [&'static str],
) -> Part {
    Part {
        name,
        about,
        kind: Kind::Suite { downloads },
        schedule: Schedule::Parallel,
        timeout_s: SUITE_S,
        tools,
    }
}

/// An exclusive suite: it measures time, or tests a client library whose timeouts could expire on a
/// busy machine.
const fn exclusive(
    name: &'static str,
    about: &'static str,
    downloads: bool,
    tools: &'static [&'static str],
) -> Part {
    Part {
        schedule: Schedule::Exclusive,
        ..suite(name, about, downloads, tools)
    }
}

/// A CPU-bound suite that uses neither real time nor a server.
const fn background(name: &'static str, about: &'static str) -> Part {
    Part {
        schedule: Schedule::Background,
        timeout_s: BACKGROUND_S,
        ..suite(name, about, false, &[])
    }
}

/// All parts. `tidy` reports any suite that is missing from this table.
pub(crate) const PARTS: &[Part] = &[
    Part {
        name: "tidy",
        about: "repository rules: dependency directions, file sizes, links and hostnames",
        kind: Kind::Tidy,
        schedule: Schedule::Exclusive,
        timeout_s: MINUTE_S,
        tools: &[],
    },
    cargo(
        "fmt",
        "rustfmt",
        Schedule::Exclusive,
        Kind::Command(&["sh", "-c", FMT]),
        &["rustfmt"],
    ),
    cargo(
        "ruff",
        "Python lints",
        Schedule::Background,
        Kind::Command(&["ruff", "check", "--no-cache", "--select", "E4,E7,E9,F", "."]),
        &["python3", "ruff"],
    ),
    cargo(
        "clippy",
        "clippy, including the restrictions on pure crates",
        Schedule::Background,
        Kind::Warnings(&["test", "--no-run"]),
        WORKSPACE_TOOLS,
    ),
    cargo(
        "unit",
        "the crates' tests",
        Schedule::Parallel,
        Kind::CargoTest(&["test", "--no-fail-fast"]),
        WORKSPACE_TOOLS,
    ),
    cargo(
        "fuzz",
        "fuzz targets on the saved corpus",
        Schedule::Background,
        Kind::Checks(&["cargo", "xtask", "fuzz"]),
        &["c++", "clippy"],
    ),
    cargo(
        "deny",
        "dependency licences, bans and sources",
        Schedule::Background,
        Kind::Command(&[
            "cargo", "deny", "--locked", "check", "bans", "licenses", "sources",
        ]),
        &["cargo-deny"],
    ),
    cargo(
        "build",
        "the server, the simulator and other programs that suites run",
        Schedule::Parallel,
        Kind::Build(&[
            "build",
            "--examples",
            "--bin=zooid",
            "--bin=zooid-kafka",
            "--bin=zooid-differential",
        ]),
        WORKSPACE_TOOLS,
    ),
    Part {
        name: "oracle",
        about: "Apache ZooKeeper, the reference implementation",
        kind: Kind::Install,
        schedule: Schedule::Exclusive,
        timeout_s: SUITE_S,
        tools: JAVA,
    },
    Part {
        name: "oracle38",
        about: "Apache ZooKeeper 3.8, for ensembles",
        kind: Kind::Install,
        schedule: Schedule::Exclusive,
        timeout_s: SUITE_S,
        tools: JAVA,
    },
    suite(
        "ensemble",
        "Zooid, Apache ZooKeeper 3.9 and 3.8, and mixed ensembles",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "disk",
        "data directories moved from Java to Zooid and back",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "beside",
        "accidental starts on the data directory of a running Apache ZooKeeper",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "sessions",
        "local sessions and read-only mode in mixed ensembles",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "observers",
        "observer masters and two-voter oracle quorums in mixed ensembles",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "differential",
        "identical random requests to Apache ZooKeeper and Zooid",
        false,
        JAVA,
    ),
    suite(
        "rights",
        "every operation, ACL permission and scheme, compared with Apache ZooKeeper",
        false,
        PYTHON_AND_JAVA,
    ),
    suite(
        "crash",
        "killed servers, full disks and malformed input",
        true,
        &["python3", "gcc"],
    ),
    suite(
        "backup",
        "backups to S3 with storage faults and killed members; Apache ZooKeeper on restored files",
        true,
        &["python3", "java", "mvn", "minio"],
    ),
    suite(
        "disasters",
        "random wipes, clones, restores and switchovers over two ensembles, a backup and a link",
        false,
        &["python3", "gcc"],
    ),
    suite(
        "changes",
        "change stream readers during member crashes, purges and snapshot syncs",
        true,
        &["python3"],
    ),
    suite(
        "link",
        "one-way, two-way and ring links to Zooid and Java under crashes; switchover under load",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "kafka-ensemble",
        "two Kafka brokers during migration, rollback and leader crashes",
        true,
        JAVA,
    ),
    suite(
        "partitions",
        "partitions, packet loss, full disks and clock skew in network namespaces, with history checks",
        true,
        &["go", "python3", "ip", "nft", "faketime", "unshare"],
    ),
    suite(
        "addresses",
        "hostnames with several addresses, slow DNS and unreachable members",
        true,
        &["python3", "ip", "nft", "unshare", "java", "mvn"],
    ),
    suite(
        "containers",
        "DNS peer discovery under load: address changes, scaling and lost volumes",
        true,
        &["python3", "ip", "nft", "unshare"],
    ),
    suite(
        "chart",
        "the Helm chart: rendering, value validation and a real Kubernetes API server",
        true,
        &["python3", "go", "micromamba"],
    ),
    suite(
        "packages",
        "an image started by podman, the Debian package under systemd, wheels, manual pages, completions, compose files with Kafka",
        true,
        &["python3", "apt-get", "unshare", "ip", "java", "mvn"],
    ),
    suite(
        "reconfig",
        "dynamic reconfiguration of mixed ensembles",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "secure-ensemble",
        "quorum authentication: migration, rolling enablement, credential rotation and impostors",
        true,
        &["python3", "java", "mvn", "apt-get"],
    ),
    suite(
        "migrate",
        "zooid migrate: migration from Apache ZooKeeper, rollback and blocking conditions",
        true,
        PYTHON_AND_JAVA,
    ),
    background(
        "crashpoints",
        "a simulated server crashed at every disk operation",
    ),
    suite(
        "differential-ensemble",
        "identical random requests to every member of mixed and Apache ZooKeeper ensembles",
        false,
        JAVA,
    ),
    suite(
        "kafka",
        "two Kafka brokers, killed and restarted servers; a broker over TLS and with SASL",
        true,
        JAVA,
    ),
    suite(
        "recipes",
        "Curator, kazoo and Zooid's recipes contending for the same locks under faults",
        false,
        PYTHON_AND_JAVA,
    ),
    suite(
        "shell",
        "zooid cli",
        true,
        &["python3", "apt-get", "java", "mvn", "tmux"],
    ),
    suite(
        "link-kafka",
        "an ensemble mirrored through Kafka, while members, brokers and links are killed",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "scripts",
        "zooid lock and related commands: crashes, pauses, ignored signals and terminals",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "dns",
        "service discovery through dig and three other DNS servers; churn of 10,000 services",
        true,
        &[
            "python3",
            "apt-get",
            "micromamba",
            "ip",
            "unshare",
            "dig",
            "dnsmasq",
        ],
    ),
    suite(
        "mount",
        "zooid mount with cat, cp, mv, sed, Vim and rsync; conflicts, failover and session expiry",
        true,
        &["python3", "java", "mvn", "unshare", "vim", "rsync"],
    ),
    suite(
        "readme",
        "the commands of README.md and docs/, pasted into bash and zsh",
        false,
        &["python3", "zsh", "ip", "unshare"],
    ),
    suite(
        "book",
        "the documentation site: build, command reference, search index and links",
        true,
        &["python3", "micromamba"],
    ),
    suite(
        "workflows",
        "the GitHub Actions workflows: actionlint and permissions",
        true,
        &["python3", "micromamba"],
    ),
    suite(
        "bench",
        "the accuracy of the load generator's counts",
        false,
        &[],
    ),
    suite(
        "client",
        "the Rust client against Zooid and Apache ZooKeeper",
        false,
        JAVA,
    ),
    suite(
        "security",
        "clients in five languages with TLS and each authentication scheme; invalid and rotated certificates",
        true,
        &["python3", "java", "mvn", "go", "gcc", "apt-get"],
    ),
    suite(
        "wheel",
        "the Python package: types, tests, and its wheel in an empty project",
        false,
        &["python3"],
    ),
    suite(
        "interface",
        "the released interface: commands, routes, JSON keys, metrics, settings, Python and Rust names",
        false,
        &["python3"],
    ),
    suite(
        "console",
        "the web console in Chromium during leader failure; type checks, lints and built assets",
        true,
        &["npm", "chromium", "nginx"],
    ),
    suite(
        "api",
        "the data API compared with a native client, and fuzzed by schemathesis",
        false,
        &["python3"],
    ),
    suite(
        "clickhouse",
        "ClickHouse Keeper's extensions in mixed ensembles; `interop/run clickhouse -m slow` runs ClickHouse itself",
        true,
        PYTHON_AND_JAVA,
    ),
    suite(
        "selftest",
        "the pytest harness: result lines, parallel runs, namespaces and shared ensembles",
        true,
        &["python3"],
    ),
    suite("words", "four-letter words", true, PYTHON_AND_JAVA),
    suite(
        "prometheus",
        "Prometheus scrapes servers in every role, and evaluates the dashboard and alerts",
        true,
        &["python3", "apt-get"],
    ),
    suite(
        "operators",
        "HTTP commands, metrics, audit log and tools of Zooid and Java, in every role",
        true,
        &["python3", "java", "mvn", "go", "tmux"],
    ),
    suite(
        "chains",
        "generated certificate chains and CRLs: the same refusals and acceptances as Java",
        false,
        PYTHON_AND_JAVA,
    ),
    suite(
        "kerberos",
        "authentication with a real KDC, MIT's client, and Java clients and servers",
        false,
        &["python3", "apt-get", "java", "mvn"],
    ),
    // Measures how long writes stall.
    exclusive(
        "move",
        "migration from Apache ZooKeeper and rollback, with clients in three languages",
        true,
        &["python3", "java", "mvn", "go"],
    ),
    // A member that gets no CPU for seconds cannot renew the short sessions of this suite.
    exclusive(
        "availability",
        "five client libraries across leader failures; stale reads, leases, upgrade and rollback",
        false,
        &[
            "python3", "java", "mvn", "go", "gcc", "apt-get", "ip", "nft", "unshare",
        ],
    ),
    exclusive("curator", "Curator and its recipes", true, JAVA),
    exclusive("java", "the official Java client", true, JAVA),
    exclusive("rust", "the crate zookeeper-client", false, &[]),
    exclusive("python", "kazoo and its recipes", true, &["python3"]),
    exclusive("c", "the C client and its shell", true, &["gcc", "apt-get"]),
    exclusive("go", "go-zookeeper/zk", true, &["go"]),
    background(
        "simulation",
        "simulated ensembles with fault injection, with and without protocol safety checks",
    ),
    Part {
        kind: Kind::Suite { downloads: true },
        tools: &["ps", "lsof"],
        ..background(
            "macos",
            "type check for macOS, and the code that replaces /proc there",
        )
    },
];

/// The crate tests that need only Rust and a C compiler. It runs only by name, because `unit` includes them.
pub(crate) const QUICK: Part = cargo(
    "quick",
    "the tests of all crates but zooid-kafka",
    Schedule::Parallel,
    Kind::TestBinaries(&[
        "test",
        "--tests",
        "--exclude=zooid-kafka",
        "--exclude=zooid-fuzz",
        "--exclude=zooid-python",
    ]),
    &["clippy"],
);

/// Benchmarks in `interop/`, which are run manually.
const MEASUREMENTS: &[&str] = &["failover"];

/// Lists the suites in the group directories of `interop/`.
pub(crate) fn suites_on_disk() -> std::io::Result<Vec<String>> {
    let mut names = Vec::new();
    for group in std::fs::read_dir(repo().join("interop"))? {
        let group = group?.path();
        if !group.is_dir() {
            continue;
        }
        for entry in std::fs::read_dir(group)? {
            let entry = entry?;
            let has = |file| entry.path().join(file).is_file();
            let name = entry.file_name().to_string_lossy().replace('_', "-");
            if ["run", "install", "__init__.py"].into_iter().any(has)
                && !MEASUREMENTS.contains(&name.as_str())
            {
                names.push(name);
            }
        }
    }
    names.sort();
    Ok(names)
}
