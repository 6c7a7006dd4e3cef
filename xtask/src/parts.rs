//! Defines the parts of `cargo xtask test`, and the stage in which each one runs.

use self::Stage::{Background, Build, Checks, Crates, Exclusive, Heavy, Parallel};
use crate::repo;

/// A test step that can be selected by name.
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) kind: Kind,
    pub(crate) stage: Stage,
    /// The CPU seconds of its sample in a fresh clone, on the reference machine and without its install.
    /// It is 0 if the part has no budget.
    pub(crate) budget_s: u32,
    /// Its `install` uses the workspace's build. Other installs run during the build.
    pub(crate) installs_after_build: bool,
    pub(crate) tier: Tier,
    /// The Cargo targets that `build` compiles for it.
    pub(crate) programs: &'static [&'static str],
    tools: &'static [&'static str],
}

/// Which command runs a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// `cargo xtask test`.
    First,
    /// `--rest`, or `--changed` if a change can affect it.
    Second,
    /// Only a command that names it.
    ByName,
}

/// When a part runs. Nothing compiles after `Checks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// First, while the later parts are installed.
    Build,
    /// The crates' tests, while the installs finish.
    Crates,
    /// Parts that run a compiler or a linter.
    Checks,
    /// CPU-bound suites that use neither real time nor a server. They get the CPU time that the
    /// later stages leave idle.
    Background,
    /// Suites that run one at a time: they measure time, or test a client library whose timeouts
    /// could expire on a busy machine.
    Exclusive,
    /// Like `Parallel`, for suites with several JVMs or a browser. They never occupy all lanes.
    Heavy,
    /// Suites that run concurrently.
    Parallel,
}

/// How a part runs and what its output looks like.
pub(crate) enum Kind {
    /// The repository checks, run in this process.
    Tidy,
    /// One command that succeeds or fails.
    Command(&'static [&'static str]),
    /// One command that counts its checks as suites do.
    Checks(&'static [&'static str]),
    /// The linters of a language.
    Lint(Language),
    /// Builds the programs that suites run.
    Build,
    /// The tests of the packages that these Cargo arguments select.
    Tests {
        packages: &'static [&'static str],
        doctests: bool,
    },
    /// One unit test of the workspace, by its path in its crate.
    Test(&'static str),
    /// Cargo with these arguments and [`BUILD`]. Each warning is a failure.
    Warnings(&'static [&'static str]),
    /// A directory `interop/harness/NAME` with an `install`, which other suites need.
    Install,
    /// A directory `interop/GROUP/NAME`, which `interop/run` installs and runs.
    Suite,
}

/// A language whose linter takes a list of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Language {
    Python,
    Shell,
    Go,
}

impl Part {
    pub(crate) fn is_suite(&self) -> bool {
        matches!(self.kind, Kind::Suite)
    }

    /// True if `interop/run` installs it.
    pub(crate) fn has_install(&self) -> bool {
        matches!(self.kind, Kind::Install | Kind::Suite)
    }

    /// The required tools, by their names in the `tools` module.
    pub(crate) fn tools(&self) -> impl Iterator<Item = &'static str> {
        let python = self.has_install().then_some("python3");
        self.tools.iter().copied().chain(python)
    }

    /// The timeout after which the part is killed and fails.
    pub(crate) fn timeout_s(&self) -> u64 {
        match self.stage {
            Build | Background => LONG_TIMEOUT_S,
            // It waits for dozens of rollouts, with the chart's own delays.
            _ if self.name == "kubelet" => LONG_TIMEOUT_S,
            _ => TIMEOUT_S,
        }
    }

    const fn after_build(mut self) -> Part {
        self.installs_after_build = true;
        self
    }

    pub(crate) const fn uses(mut self, programs: &'static [&'static str]) -> Part {
        self.programs = programs;
        self
    }

    const fn first_tier(mut self) -> Part {
        self.tier = Tier::First;
        self
    }

    const fn only_by_name(mut self) -> Part {
        self.tier = Tier::ByName;
        self
    }
}

/// Several times the duration of the longest suite.
const TIMEOUT_S: u64 = 25 * 60;
/// On a slow machine, the duration of a cold build with all tests, or of all suites.
const LONG_TIMEOUT_S: u64 = 45 * 60;

/// The only earlier release that the tests run, because an upgrade and a rollback span one release.
pub(crate) const PREVIOUS_VERSION: &str = "0.1.4";
pub(crate) const PREVIOUS_COMMIT: &str = "f416be3581699b3fec2f1024c6cb1604a3f450fd";

const DENY: &[&str] = &[
    "cargo", "deny", "--locked", "check", "bans", "licenses", "sources",
];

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

/// Gives a build of programs the features of the tests.
pub(crate) const TEST_FEATURES: &str = "--example=test_features";

pub(crate) const ZOOID: &str = "--bin=zooid";
const KAFKA: &str = "--bin=zooid-kafka";
const DIFFERENTIAL: &str = "--bin=zooid-differential";
const SIMULATOR: &str = "--example=simulator";

pub(crate) const WORKSPACE_TOOLS: &[&str] = &["clippy", "c++", "openssl"];
const JAVA: &[&str] = &["java", "mvn"];
const ISOLATED_JAVA: &[&str] = &["java", "mvn", "ip", "unshare"];

pub(crate) const fn part(
    stage: Stage,
    name: &'static str,
    budget_s: u32,
    tools: &'static [&'static str],
    kind: Kind,
    about: &'static str,
) -> Part {
    Part {
        name,
        about,
        kind,
        stage,
        budget_s,
        installs_after_build: false,
        tier: Tier::Second,
        programs: &[],
        tools,
    }
}

const fn suite(
    stage: Stage,
    name: &'static str,
    budget_s: u32,
    tools: &'static [&'static str],
    about: &'static str,
) -> Part {
    part(stage, name, budget_s, tools, Kind::Suite, about).uses(&[ZOOID])
}

/// All parts, each with its stage, name, CPU budget in seconds and tools.
///
/// The longest suites of a stage come first, so that all lanes finish together. `tidy`
/// reports any suite that is missing from this table.
#[rustfmt::skip]
pub(crate) const PARTS: &[Part] = &[
    part(Build, "tidy", 35, &[], Kind::Tidy,
        "repository rules: dependency directions, file sizes, links and hostnames").first_tier(),
    part(Build, "fmt", 15, &["rustfmt"], Kind::Command(&["sh", "-c", FMT]),
        "rustfmt").first_tier(),
    part(Build, "build", 2300, WORKSPACE_TOOLS, Kind::Build,
        "the programs that the selected parts use; alone, the server").first_tier(),
    part(Crates, "unit", 360, WORKSPACE_TOOLS, Kind::Tests { packages: &[], doctests: true },
        "the crates' tests").first_tier().uses(&["--tests"]),

    part(Checks, "oracle", 5, JAVA, Kind::Install,
        "Apache ZooKeeper, the reference implementation").first_tier(),
    part(Checks, "oracle38", 5, JAVA, Kind::Install,
        "Apache ZooKeeper 3.8, for ensembles").first_tier(),
    part(Checks, "hosts", 5, &[], Kind::Install,
        "kazoo's SASL library, for the hosts in network namespaces"),
    suite(Checks, "macos", 40, &["ps", "lsof"],
        "type check for macOS, and the code that replaces /proc there").uses(&[]),
    part(Checks, "fuzz", 55, &["c++", "clippy"], Kind::Checks(&["cargo", "xtask", "fuzz"]),
        "fuzz targets on the saved corpus"),
    suite(Checks, "typecheck", 10, &[],
        "mypy on the suites' Python source").first_tier().uses(&[]),
    part(Checks, "ruff", 5, &["python3", "ruff"], Kind::Lint(Language::Python),
        "Python lints").first_tier(),
    part(Checks, "shellcheck", 5, &["shellcheck"], Kind::Lint(Language::Shell),
        "shell lints").first_tier(),
    part(Checks, "go-lint", 5, &["go"], Kind::Lint(Language::Go),
        "gofmt and go vet").first_tier(),
    part(Checks, "deny", 5, &["cargo-deny"], Kind::Command(DENY),
        "dependency licences, bans and sources").first_tier(),
    part(Checks, "clippy", 5, WORKSPACE_TOOLS, Kind::Warnings(&["test", "--no-run"]),
        "clippy, including the restrictions on pure crates").first_tier().uses(&["--tests", "--examples"]),

    suite(Background, "simulation", 360, &[],
        "simulated ensembles with fault injection, with and without protocol safety checks").after_build().first_tier().uses(&[SIMULATOR]),
    suite(Background, "crashpoints", 35, &[],
        "a simulated server crashed at every disk operation").after_build().first_tier().uses(&[SIMULATOR]),

    // Measures how long writes stall.
    suite(Exclusive, "move", 50, &["java", "mvn", "go"],
        "migration from Apache ZooKeeper and rollback, with clients in three languages"),
    // A member that gets no CPU for seconds cannot renew the short sessions of this suite.
    suite(Exclusive, "availability", 100, &["java", "mvn", "go", "gcc", "apt-get", "ip", "nft", "unshare"],
        "five client libraries across leader failures; stale reads, leases, upgrade and rollback").after_build(),
    suite(Exclusive, "matrix", 30, &["java", "mvn", "go", "gcc", "apt-get", "npm", "ip", "unshare"],
        "eight client libraries under each kind of delay and refusal"),
    suite(Exclusive, "curator", 10, JAVA,
        "Curator and its recipes"),
    suite(Exclusive, "spring", 5, JAVA,
        "Spring Cloud and zooid register on one service"),
    suite(Exclusive, "openapi", 15, JAVA,
        "a Python client from OpenAPI Generator"),
    suite(Exclusive, "java", 10, JAVA,
        "the official Java client").first_tier(),
    suite(Exclusive, "rust", 5, &[],
        "the crate zookeeper-client"),
    suite(Exclusive, "python", 10, &[],
        "kazoo and its recipes").first_tier(),
    suite(Exclusive, "c", 5, &["gcc", "apt-get"],
        "the C client and its shell"),
    suite(Exclusive, "go", 5, &["go"],
        "go-zookeeper/zk"),

    suite(Heavy, "ensemble", 85, JAVA,
        "Zooid, Apache ZooKeeper 3.9 and 3.8, and mixed ensembles").first_tier(),
    suite(Heavy, "sample-310", 65, &["java", "mvn", "apt-get"],
        "tests of differential, disk, ensemble, secure-ensemble and migrate with Apache ZooKeeper 3.10").after_build().uses(&[ZOOID, DIFFERENTIAL]),
    suite(Heavy, "link-kafka", 100, JAVA,
        "an ensemble mirrored through Kafka, while members, brokers and links are killed").uses(&[ZOOID, KAFKA]),
    suite(Heavy, "observers", 35, JAVA,
        "observer masters and two-voter oracle quorums in mixed ensembles"),
    suite(Heavy, "kafka", 55, &["java", "mvn", "openssl-cli"],
        "two Kafka brokers, killed and restarted servers; a broker over TLS and with SASL"),
    suite(Heavy, "reconfig", 30, JAVA,
        "dynamic reconfiguration of mixed ensembles"),
    suite(Heavy, "migrate", 65, JAVA,
        "zooid migrate: migration from Apache ZooKeeper, rollback and blocking conditions"),
    suite(Heavy, "secure-ensemble", 50, &["java", "mvn", "apt-get"],
        "quorum authentication: migration, rolling enablement, credential rotation and impostors"),
    suite(Heavy, "sessions", 25, JAVA,
        "local sessions and read-only mode in mixed ensembles"),
    suite(Heavy, "differential-ensemble", 40, JAVA,
        "identical random requests to every member of mixed and Apache ZooKeeper ensembles").after_build().uses(&[ZOOID, DIFFERENTIAL]),
    suite(Heavy, "kafka-ensemble", 55, JAVA,
        "two Kafka brokers during migration, rollback and leader crashes"),
    suite(Heavy, "disk", 50, JAVA,
        "data directories moved from Java to Zooid and back").first_tier(),
    suite(Heavy, "console", 80, &["npm", "chromium", "nginx", "openssl-cli"],
        "the web console in Chromium during leader failure; type checks, lints and built assets"),
    suite(Heavy, "operators", 95, &["java", "mvn", "go", "tmux", "ip", "unshare"],
        "HTTP commands, metrics, audit log and tools of Zooid and Java, in every role"),
    suite(Heavy, "recipes", 55, JAVA,
        "Curator, kazoo and Zooid's shell, Rust and Python locks contending under faults").after_build().uses(&[ZOOID, "--example=party"]),
    suite(Heavy, "kubelet", 0, &["java", "mvn", "go", "gcc", "ip", "nft", "unshare", "apt-get", "micromamba"],
        "the image and the chart on a real kubelet, and their publication").only_by_name(),
    suite(Heavy, "spark", 0, ISOLATED_JAVA,
        "Spark's standalone master failover during migration and leader kills").only_by_name(),
    suite(Heavy, "hadoop", 0, ISOLATED_JAVA,
        "HDFS NameNode failover during migration and leader kills").only_by_name(),
    suite(Heavy, "solr", 0, ISOLATED_JAVA,
        "SolrCloud during migration and leader kills").only_by_name(),
    suite(Heavy, "clickhouse-replicas", 0, &["java", "mvn", "ip", "unshare", "apt-get"],
        "ClickHouse ReplicatedMergeTree during migration and leader kills").only_by_name(),

    suite(Parallel, "guides", 120, &["java", "mvn", "ip", "unshare", "jq", "dig", "faketime"],
        "the commands of the task guides, the runbooks and the help, on hosts in network namespaces"),
    suite(Parallel, "backup", 110, &["java", "mvn", "minio"],
        "backups to S3 with storage faults and killed members; Apache ZooKeeper on restored files"),
    suite(Parallel, "policy", 55, &["ip", "unshare"],
        "users, access rules and settings: reloads, and their replication to new and restored members"),
    suite(Parallel, "commands", 45, ISOLATED_JAVA,
        "status, top, sessions, rebalance and dev; long-running commands after a refusal"),
    suite(Parallel, "shell", 50, &["apt-get", "java", "mvn", "tmux"],
        "zooid cli"),
    suite(Parallel, "partitions", 40, &["go", "ip", "nft", "faketime", "unshare"],
        "partitions, packet loss, full disks and clock skew in network namespaces, with history checks"),
    suite(Parallel, "health", 40, &["ip", "nft", "faketime", "unshare"],
        "status, doctor, top, probes and metrics under real faults: directly, through tunnels and behind proxies"),
    suite(Parallel, "members", 35, &["ip", "nft", "unshare"],
        "zooid init and member: founding an ensemble and changing its members, while a client writes"),
    suite(Parallel, "soak", 20, &["java", "mvn", "ip", "nft", "unshare"],
        "one ensemble with a backup and a link, under overlapping faults and operator actions"),
    suite(Parallel, "wheel", 35, &[],
        "the Python package: types, tests, and its wheel in an empty project").after_build(),
    suite(Parallel, "packages", 55, &["apt-get", "unshare", "ip", "java", "mvn"],
        "an image started by podman, the Debian package under systemd, wheels, manual pages, completions, compose files with Kafka").uses(&[ZOOID, KAFKA]),
    suite(Parallel, "link", 55, JAVA,
        "one-way, two-way and ring links to Zooid and Java under crashes; switchover under load; exact copies"),
    suite(Parallel, "repair", 40, ISOLATED_JAVA,
        "damaged, wiped, foreign and diverged members; growth from one server; upgrades without false alarms"),
    suite(Parallel, "capacity", 30, &["apt-get", "ip", "mkfs.btrfs", "mkfs.xfs", "unshare"],
        "small disks and memory limits, up to the capacity alarm and back"),
    suite(Parallel, "replay", 60, &["ip", "nft", "unshare", "jq", "dig", "faketime"],
        "the examples of earlier releases, with their recorded exit codes and JSON keys"),
    suite(Parallel, "crash", 40, &["gcc"],
        "killed servers, full disks and malformed input").first_tier(),
    suite(Parallel, "differential", 25, JAVA,
        "identical random requests to Apache ZooKeeper and Zooid").after_build().first_tier().uses(&[ZOOID, DIFFERENTIAL]),
    suite(Parallel, "security", 40, &["java", "mvn", "go", "gcc", "apt-get"],
        "clients in five languages with TLS and each authentication scheme; invalid and rotated certificates"),
    suite(Parallel, "scripts", 35, JAVA,
        "zooid lock and related commands: crashes, pauses, ignored signals and terminals"),
    suite(Parallel, "containers", 30, &["ip", "nft", "unshare"],
        "DNS peer discovery under load: address changes, scaling and lost volumes"),
    suite(Parallel, "selftest", 35, &["ip"],
        "the pytest harness: result lines, parallel runs, namespaces and shared ensembles"),
    suite(Parallel, "disasters", 35, &["gcc", "ip", "unshare"],
        "random wipes, clones, restores and switchovers over two ensembles, a backup and a link"),
    suite(Parallel, "interface", 25, &[],
        "the released interface: commands, routes, JSON keys, metrics, settings and Python names").after_build().uses(&[ZOOID, KAFKA]),
    suite(Parallel, "mount", 15, &["java", "mvn", "unshare", "vim", "rsync"],
        "zooid mount with cat, cp, mv, sed, Vim and rsync; conflicts, failover and session expiry"),
    suite(Parallel, "changes", 15, &[],
        "change stream readers during member crashes, purges and snapshot syncs"),
    suite(Parallel, "certificates", 15, &["ip", "unshare"],
        "certificate renewal, CA replacement and rolling restarts, while a client writes"),
    suite(Parallel, "formats", 10, &["ip", "unshare"],
        "the data directories, backups and exports that released versions wrote"),
    suite(Parallel, "addresses", 10, &["ip", "nft", "unshare", "java", "mvn"],
        "hostnames with several addresses, slow DNS and unreachable members"),
    suite(Parallel, "api", 15, &[],
        "the data API compared with a native client, and fuzzed by schemathesis"),
    suite(Parallel, "rights", 15, JAVA,
        "every operation, ACL permission and scheme, compared with Apache ZooKeeper"),
    suite(Parallel, "chains", 30, JAVA,
        "generated certificate chains and CRLs: the same refusals and acceptances as Java").after_build().uses(&[ZOOID, "--example=verify_chains"]),
    suite(Parallel, "client", 10, JAVA,
        "the Rust client against Zooid and Apache ZooKeeper").after_build().uses(&[ZOOID, "--example=client_checks"]),
    suite(Parallel, "readme", 15, &["zsh", "ip", "unshare"],
        "the commands of README.md and docs/, pasted into bash and zsh").first_tier(),
    suite(Parallel, "book", 15, &["micromamba"],
        "the documentation site: build, command reference, search index and links"),
    suite(Parallel, "app-tests", 10, &["java", "mvn", "go", "npm"],
        "the Java, Go and Node.js examples of the guide to application tests"),
    suite(Parallel, "dns", 5, &["apt-get", "micromamba", "ip", "unshare", "dig", "dnsmasq"],
        "service discovery through dig and three other DNS servers; churn of 10,000 services"),
    suite(Parallel, "beside", 10, JAVA,
        "accidental starts on the data directory of a running Apache ZooKeeper"),
    suite(Parallel, "prometheus", 15, &["apt-get"],
        "Prometheus scrapes servers in every role, and evaluates the dashboard and alerts"),
    suite(Parallel, "clickhouse", 10, JAVA,
        "ClickHouse Keeper's extensions in mixed ensembles; `interop/run clickhouse -m slow` runs ClickHouse itself"),
    suite(Parallel, "kerberos", 10, &["apt-get", "java", "mvn"],
        "authentication with a real KDC, MIT's client, and Java clients and servers").after_build().uses(&[ZOOID, "--example=exchanges"]),
    suite(Parallel, "chart", 10, &["go", "micromamba"],
        "the Helm chart: rendering, value validation and a real Kubernetes API server"),
    suite(Parallel, "words", 10, JAVA,
        "four-letter words").first_tier(),
    suite(Parallel, "zk310", 10, &["java", "mvn", "openssl-cli"],
        "the settings, TLS stores, member lines, commands and metrics of ZooKeeper 3.10"),
    suite(Parallel, "bench", 10, &[],
        "the accuracy of the load generator's counts").after_build().uses(&[ZOOID, "--example=load_checks", "--example=limit"]),
    suite(Parallel, "workflows", 5, &["micromamba"],
        "the GitHub Actions workflows: actionlint and permissions").uses(&[]),
];

/// The crate tests that need only Rust and a C compiler. It runs only by name, because `unit` includes them.
pub(crate) const QUICK: Part = part(
    Crates,
    "quick",
    0,
    &["clippy"],
    Kind::Tests {
        packages: &[
            "--exclude=zooid-kafka",
            "--exclude=zooid-fuzz",
            "--exclude=zooid-python",
        ],
        doctests: false,
    },
    "the tests of all crates but zooid-kafka",
)
.only_by_name();

/// Runs nightly and by name. No change or release waits for it, because its result depends on a database on the network.
pub(crate) const ADVISORIES: Part = part(
    Checks,
    "advisories",
    0,
    &["cargo-deny"],
    Kind::Command(&["cargo", "deny", "--locked", "check", "advisories"]),
    "RustSec advisories for the dependencies",
)
.only_by_name();

/// Runs nightly and by name, because the tool and the documentation of two versions take minutes to build.
pub(crate) const SEMVER: Part = part(
    Checks,
    "semver",
    0,
    &["cargo-semver-checks"],
    Kind::Command(&["xtask/semver.sh", PREVIOUS_COMMIT]),
    "the Rust API of zooid-client, zooid-recipes and zooid-test against the previous release",
)
.only_by_name();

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
            if ["install", "__init__.py"].into_iter().any(has)
                && !MEASUREMENTS.contains(&name.as_str())
            {
                names.push(name);
            }
        }
    }
    names.sort();
    Ok(names)
}
