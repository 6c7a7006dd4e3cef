//! Lists the parts of the release check, which the workflows also run.

use std::ffi::OsString;
use std::path::Path;

use crate::parts::Stage::{Background, Checks, Exclusive};
use crate::parts::{
    Kind, PARTS, PREVIOUS_COMMIT, PREVIOUS_VERSION, Part, Tier, WORKSPACE_TOOLS, ZOOID, part,
};

/// A part of `cargo xtask test` or a command, with the settings of one run.
#[derive(Clone)]
pub(super) struct ReleasePart {
    /// `GROUP/NAME`.
    pub(super) name: String,
    pub(super) base: &'static Part,
    /// Its duration on two cores, without the install and the shared build.
    pub(super) estimate_s: u64,
    /// The parts whose files it uses.
    pub(super) needs: Vec<String>,
    /// True if no other part may share its slice.
    pub(super) is_alone: bool,
    /// The Cargo targets that are built before it runs.
    pub(super) programs: Vec<&'static str>,
    pub(super) server: &'static str,
    pub(super) environment: Vec<(&'static str, Option<OsString>)>,
    pub(super) arguments: Vec<String>,
}

/// The suites whose slow tests all use the previous release.
const UPGRADE_SUITES: [&str; 4] = ["repair", "policy", "ensemble", "soak"];

/// The suites that have slow tests with and without the previous release. The former have `release` in their names.
const SHARED_WITH_EXTENDED: [&str; 2] = ["availability", "backup"];

const MINUTE: u64 = 60;

/// The seeds of one slice. The suites use those below the first slice's.
const SEEDS_PER_SLICE: u64 = 10_000;

/// The parts that `cargo xtask test` does not have.
#[rustfmt::skip]
const COMMANDS: &[Part] = &[
    part(Checks, "build-released", 0, &["c++"], Kind::Command(&["xtask/src/release_check/build-released"]),
        "the binary of an earlier release"),
    part(Checks, "dist-amd64", 0, &["c++", "python3", "tzdata", "libdeflate"], Kind::Command(&["cargo", "xtask", "dist", "--machine", "amd64"]),
        "the packages for amd64"),
    part(Checks, "dist-arm64", 0, &["c++", "python3", "tzdata", "libdeflate", "arm64-gcc", "arm64-qemu"], Kind::Command(&["cargo", "xtask", "dist", "--machine", "arm64"]),
        "the packages for arm64"),
    part(Checks, "unpack", 0, &[], Kind::Command(&["xtask/src/release_check/unpack"]),
        "the checksums of the packages, and their amd64 binaries"),
    part(Checks, "cross-tools", 0, &["tzdata", "libdeflate", "arm64-gcc", "arm64-qemu"], Kind::Command(&["qemu-aarch64-static", "--version"]),
        "the build tools and the emulator for arm64, on a machine that has not built the packages"),
    part(Checks, "sim", 0, &["gcc"], Kind::Checks(&["cargo", "xtask", "sim"]),
        "simulated ensembles with further seeds"),
    part(Checks, "sim-backup", 0, WORKSPACE_TOOLS, Kind::Test("continuous::simulation::seeds"),
        "the simulated continuous backup"),
    part(Exclusive, "habits", 0, &["python3", "java", "mvn", "ip", "nft", "unshare"], Kind::Command(&["interop/run", "soak", "habits"]),
        "operators' habits on Apache ZooKeeper, the previous release and this build").uses(&[ZOOID]),
    part(Exclusive, "kazoo-upstream", 0, &["python3", "java", "mvn", "ip", "unshare"], Kind::Command(&["interop/run", "python", "upstream"]),
        "kazoo's own tests").uses(&[ZOOID]),
];

/// Returns all parts. Those that are most likely to find a fault per minute come first.
/// `directory` holds the files that they build, and `seed` is added to their seeds.
pub(super) fn parts(directory: &Path, seed: u64) -> Vec<ReleasePart> {
    let catalog = Catalog { directory, seed };
    let mut parts = full();
    parts.extend(catalog.released());
    parts.extend(zookeeper_310());
    parts.extend(catalog.simulations());
    parts.extend(catalog.soak());
    parts.extend(catalog.dist());
    parts.extend(catalog.shipped());
    parts.extend(catalog.packages());
    parts.extend(systems());
    parts.extend(catalog.extended());
    parts.extend([catalog.kubelet(), catalog.reproducible()]);
    parts
}

/// The parts of `cargo xtask test --full`. `replay` then runs every scenario.
fn full() -> Vec<ReleasePart> {
    let bases = || PARTS.iter().filter(|base| base.tier != Tier::ByName);
    let mut parts = Vec::new();
    for base in bases() {
        let mut part = in_group("full", base.name);
        part.is_alone = base.stage == Background;
        match base.name {
            "build" => {
                part.programs = bases().flat_map(|it| it.programs).copied().collect();
                parts.push(part.alone());
            }
            "simulation" => parts.extend(part.split(&["random_faults", "protocol", "storage"])),
            _ => parts.push(part),
        }
    }
    parts
}

/// Estimates the full run of a part. For most, it takes about three times the CPU budget of the sample.
fn full_estimate_s(base: &Part) -> u64 {
    match base.name {
        "build" => 16 * MINUTE,
        "simulation" => 28 * MINUTE,
        "health" => 22 * MINUTE,
        "members" | "soak" => 13 * MINUTE,
        "availability" | "policy" | "replay" | "unit" => 7 * MINUTE,
        "capacity" | "fuzz" | "macos" | "matrix" | "packages" | "partitions" | "repair" => {
            5 * MINUTE
        }
        "tidy" => MINUTE / 2,
        _ => 3 * u64::from(base.budget_s),
    }
}

fn zookeeper_310() -> Vec<ReleasePart> {
    let suites = "move differential differential-ensemble disk ensemble secure-ensemble migrate";
    let mut parts = Vec::from_iter(
        suites
            .split(' ')
            .map(|name| in_group("zookeeper-3.10", name)),
    );
    // This suite starts Apache ZooKeeper only as the server under test.
    parts.push(ReleasePart {
        server: "java",
        ..in_group("zookeeper-3.10", "security")
    });
    parts
        .into_iter()
        .map(|part| part.env("REFERENCE", "3.10.0"))
        .collect()
}

fn systems() -> [ReleasePart; 4] {
    ["clickhouse-replicas", "solr", "hadoop", "spark"]
        .map(|name| in_group("systems", name).minutes(5))
}

/// Builds the parts that depend on the check's directory or seed.
struct Catalog<'a> {
    directory: &'a Path,
    seed: u64,
}

impl Catalog<'_> {
    fn released(&self) -> Vec<ReleasePart> {
        let group = previous_group();
        let build = command(&format!("{group}/build"), "build-released", 15);
        let slow = |suite| {
            let part = in_group(&group, suite).minutes(3);
            self.with_release(part).args(&["-m", "slow"])
        };
        let mut parts = vec![build.args(&[PREVIOUS_VERSION, PREVIOUS_COMMIT, &self.path(&group)])];
        parts.extend(UPGRADE_SUITES.map(slow));
        parts.extend(SHARED_WITH_EXTENDED.map(|suite| slow(suite).args(&["-k", "release"])));
        parts
    }

    fn simulations(&self) -> Vec<ReleasePart> {
        let mut parts = Vec::new();
        // Only a series of over 300 hours checks that every rare event occurred.
        for (name, words, slices) in [
            ("ensemble", &["--hours", "500"][..], 4),
            ("storage", &["storage", "--hours", "500"], 2),
        ] {
            for number in 1..=slices {
                let part = command(&format!("simulation/{name}-{number}"), "sim", 8);
                parts.push(part.args(words).args(&["--seed", &self.first_seed(number)]));
            }
        }
        // Its seeds stay fixed, because others reach a documented limit of clones about once in 1,500 hours.
        let backup = ReleasePart::new("simulation/backup", find("sim-backup"), 7 * MINUTE);
        parts.push(backup.alone().env("HOURS", "1000"));
        parts
    }

    /// A slice lasts as long as the soak ages one ensemble.
    fn soak(&self) -> [ReleasePart; 3] {
        [1, 2, 3].map(|number| {
            let name = format!("soak/{number}");
            let part = ReleasePart::new(&name, find("soak"), 21 * MINUTE).alone();
            self.with_release(part)
                .args(&["seeds", "--minutes", "20", "--jobs", "4"])
                .args(&["--seed", &self.first_seed(number)])
                .args(&["--logs", &self.path(&format!("logs/{name}"))])
        })
    }

    fn dist(&self) -> [ReleasePart; 2] {
        ["amd64", "arm64"].map(|machine| {
            command(&format!("dist/{machine}"), &format!("dist-{machine}"), 35)
                .args(&["--out", &self.path("dist")])
        })
    }

    /// Suites on the two binaries that the amd64 packages contain.
    fn shipped(&self) -> Vec<ReleasePart> {
        let unpack = command("shipped/unpack", "unpack", 1).needs("dist/amd64");
        let mut parts = vec![unpack.args(&[&self.path("dist"), &self.path("shipped")])];
        for (linking, binary) in [("dynamic", DYNAMIC_BINARY), ("static", STATIC_BINARY)] {
            for suite in ["crash", "differential", "ensemble"] {
                let mut part = self
                    .with_shipped(in_group("shipped", suite), binary)
                    .variant(linking);
                if (linking, suite) == ("static", "crash") {
                    // A static binary ignores LD_PRELOAD, which injects disk errors and observes writes.
                    part = part.args(&[
                        "--deselect=storage/crash/test_disk_errors.py",
                        "--deselect=storage/crash/test_log_thread.py",
                    ]);
                }
                parts.push(part);
            }
        }
        parts.push(self.with_shipped(in_group("shipped", "book"), DYNAMIC_BINARY));
        parts
    }

    fn packages(&self) -> [ReleasePart; 4] {
        let others = "not other_architecture and not reproducible";
        [
            self.with_packages("packages/amd64", 6),
            command("packages/cross-tools", "cross-tools", 1),
            (self.with_packages("packages/arm64", 2))
                .args(&["-m", "slow", "-k", "other_architecture"])
                .needs("dist/arm64")
                .needs("packages/cross-tools"),
            (self.with_packages("packages/slow", 15)).args(&["-m", "slow", "-k", others]),
        ]
    }

    /// Builds both architectures again, in another directory.
    fn reproducible(&self) -> ReleasePart {
        self.with_packages("reproducible/dist", 70)
            .args(&["-m", "slow", "-k", "reproducible"])
            .needs("dist/arm64")
            .needs("packages/cross-tools")
    }

    /// The slow tests that need no earlier release, and the longer runs of randomised ones.
    fn extended(&self) -> Vec<ReleasePart> {
        let part = |suite, minutes| in_group("extended", suite).minutes(minutes).alone();
        let slow = |suite, minutes| part(suite, minutes).args(&["-m", "slow"]);
        let matching = |suite, minutes, filter| slow(suite, minutes).args(&["-k", filter]);
        let mut parts = vec![
            matching("availability", 15, "not release and not test_endurance"),
            matching("availability", 20, "not release and test_endurance").variant("endurance"),
            matching("backup", 10, "not release"),
            slow("capacity", 10),
            slow("chart", 5),
            slow("clickhouse", 3),
            slow("containers", 8),
            slow("crash", 2),
            slow("dns", 2),
            // Linking the binary needs Apple's SDK, which xtask cannot install.
            matching("macos", 10, "not binary").plain_compilers(),
            slow("partitions", 10),
            slow("recipes", 8),
            slow("secure-ensemble", 5),
            slow("shell", 5),
            slow("wheel", 10).plain_compilers(),
            part("changes", 15).args(&["--rounds=1000000"]),
            part("crash", 6)
                .variant("rounds")
                .args(&["-k", "crash_rounds", "--rounds=150"]),
            part("move", 8).args(&["--rounds=20"]),
            part("client", 3).args(&["outside", "3.5.10", "3.6.4", "3.7.2", "3.8.6"]),
            part("differential", 3).env("REQUESTS", "100000"),
            part("crashpoints", 4)
                .env("SEED", "1")
                .env("POINTS", "100000"),
            part("link-kafka", 5).env("KAFKA_VERSION", "4.4.0"),
            part("kazoo-upstream", 8),
            self.with_release(part("habits", 20)),
        ];
        parts.extend([1, 2, 3, 4].map(|number| {
            slow("disasters", 9)
                .variant(&number.to_string())
                .env("SEEDS", "5")
                .args(&["--seed", &self.first_seed(number)])
        }));
        parts
    }

    fn kubelet(&self) -> ReleasePart {
        self.with_release(in_group("kubelet", "kubelet").minutes(30))
    }

    fn with_release(&self, part: ReleasePart) -> ReleasePart {
        let group = previous_group();
        part.env("ZOOID_RELEASED", self.path(&group))
            .needs(&format!("{group}/build"))
    }

    fn with_shipped(&self, mut part: ReleasePart, binary: &str) -> ReleasePart {
        part.programs.clear();
        part.env("ZOOID", self.path(binary)).needs("shipped/unpack")
    }

    fn with_packages(&self, name: &str, minutes: u64) -> ReleasePart {
        let part = self.with_shipped(command(name, "packages", minutes), STATIC_BINARY);
        part.env("DIST", self.path("dist"))
    }

    fn first_seed(&self, slice: u64) -> String {
        (self.seed + slice * SEEDS_PER_SLICE).to_string()
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}

const DYNAMIC_BINARY: &str = "shipped/dynamic/usr/bin/zooid";
const STATIC_BINARY: &str = "shipped/static/bin/zooid";

pub(super) fn find(name: &str) -> &'static Part {
    let found = PARTS.iter().chain(COMMANDS).find(|base| base.name == name);
    found.expect("the catalog names only known parts")
}

/// The group of the upgrade tests, and the file name of the previous release's binary.
fn previous_group() -> String {
    format!("zooid-{PREVIOUS_VERSION}")
}

/// The full run of a part.
fn in_group(group: &str, name: &str) -> ReleasePart {
    let base = find(name);
    ReleasePart::new(&format!("{group}/{name}"), base, full_estimate_s(base))
}

/// A part that runs alone, and compiles as a user would.
fn command(name: &str, base: &str, minutes: u64) -> ReleasePart {
    ReleasePart::new(name, find(base), minutes * MINUTE)
        .alone()
        .plain_compilers()
}

impl ReleasePart {
    pub(super) fn new(name: &str, base: &'static Part, estimate_s: u64) -> ReleasePart {
        ReleasePart {
            name: name.to_owned(),
            base,
            estimate_s,
            needs: Vec::new(),
            is_alone: false,
            programs: base.programs.to_vec(),
            server: "zooid",
            environment: Vec::new(),
            arguments: Vec::new(),
        }
    }

    pub(super) fn group(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    pub(super) fn alone(mut self) -> ReleasePart {
        self.is_alone = true;
        self
    }

    pub(super) fn needs(mut self, name: &str) -> ReleasePart {
        self.needs.push(name.to_owned());
        self
    }

    pub(super) fn env(mut self, name: &'static str, value: impl Into<OsString>) -> ReleasePart {
        self.environment.push((name, Some(value.into())));
        self
    }

    fn args(mut self, words: &[&str]) -> ReleasePart {
        self.arguments.extend(words.iter().map(ToString::to_string));
        self
    }

    fn minutes(mut self, minutes: u64) -> ReleasePart {
        self.estimate_s = minutes * MINUTE;
        self
    }

    fn variant(mut self, suffix: &str) -> ReleasePart {
        self.name = format!("{}-{suffix}", self.name);
        self
    }

    /// Removes the tests' compiler wrappers, which must not build anything that ships.
    fn plain_compilers(mut self) -> ReleasePart {
        self.environment
            .extend([("RUSTC_WORKSPACE_WRAPPER", None), ("CC", None)]);
        self
    }

    /// Divides a suite by keywords of pytest. A last part runs all other tests, so none can be left out.
    fn split(mut self, keywords: &[&str]) -> Vec<ReleasePart> {
        self.estimate_s /= keywords.len() as u64 + 1;
        let piece = |suffix: &str, filter: &str| self.clone().variant(suffix).args(&["-k", filter]);
        let mut parts = Vec::from_iter(keywords.iter().map(|it| piece(&it.replace('_', "-"), it)));
        parts.push(piece("rest", &format!("not ({})", keywords.join(" or "))));
        parts
    }

    /// A part named `GROUP/SUITE` or `GROUP/SUITE.SUFFIX`.
    #[cfg(test)]
    pub(super) fn example(name: &str, estimate_s: u64) -> ReleasePart {
        let suite = name.split(['/', '.']).nth(1).unwrap();
        ReleasePart::new(name, find(suite), estimate_s)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::options::Options;
    use super::super::plan::select;
    use super::*;
    use crate::{repo, tidy};

    fn all() -> Vec<ReleasePart> {
        parts(Path::new("/check"), 0)
    }

    /// The suites of the parts that satisfy a condition.
    fn bases(condition: impl Fn(&ReleasePart) -> bool) -> BTreeSet<String> {
        let parts = all().into_iter().filter(condition);
        parts.map(|part| part.base.name.to_owned()).collect()
    }

    #[test]
    fn names_are_unique_and_prerequisites_come_first() {
        let mut earlier = BTreeSet::new();
        for part in all() {
            assert!(part.estimate_s > 0, "{}", part.name);
            for name in &part.needs {
                assert!(earlier.contains(name), "{} needs {name}", part.name);
            }
            assert!(earlier.insert(part.name.clone()), "{}", part.name);
        }
    }

    #[test]
    fn every_part_of_the_tests_is_in_the_check() {
        let covered = bases(|part| ["full", "systems", "kubelet"].contains(&part.group()));
        assert_eq!(covered, PARTS.iter().map(|it| it.name.to_owned()).collect());
    }

    #[test]
    fn every_suite_with_slow_tests_or_an_earlier_release_gets_them() {
        let files = tidy::read_all().unwrap();
        let suites_with = |text: &str| -> BTreeSet<String> {
            let suite = |path: &Path| {
                let path = path
                    .to_str()?
                    .strip_prefix("interop/")?
                    .strip_suffix(".py")?;
                Some(path.split('/').nth(1)?.replace('_', "-"))
            };
            let matching = files.iter().filter(|file| file.text.contains(text));
            matching.filter_map(|file| suite(&file.path)).collect()
        };
        let mut slow = suites_with("mark.slow");
        // One tests the marker itself. The other marks a test only when Apache ZooKeeper is the server.
        assert!(slow.remove("selftest") && slow.remove("security"));
        assert_eq!(
            bases(|part| part.arguments.iter().any(|it| it == "slow")),
            slow
        );

        let has_release =
            |part: &ReleasePart| part.environment.iter().any(|it| it.0 == "ZOOID_RELEASED");
        let scheduled = bases(|part| part.base.is_suite() && has_release(part));
        assert_eq!(scheduled, suites_with("ZOOID_RELEASED"));
    }

    #[test]
    fn a_slow_test_runs_whether_or_not_its_name_has_release() {
        let has =
            |part: &ReleasePart, word: &str| part.arguments.iter().any(|it| it.starts_with(word));
        let others =
            bases(|part| has(part, "not release") || has(part, "slow") && !has(part, "-k"));
        let named = bases(|part| has(part, "release"));
        assert_eq!(named.difference(&others).next(), None);
    }

    #[test]
    fn the_static_binary_omits_exactly_the_files_that_preload_a_library() {
        let files = tidy::read_all().unwrap();
        let preloading = files.iter().filter(|file| file.text.contains("LD_PRELOAD"));
        let paths = preloading.filter_map(|file| file.path.strip_prefix("interop").ok());
        let tests = paths.filter(|path| path.to_string_lossy().starts_with("storage/crash/test_"));
        let expected = tests.map(|path| format!("--deselect={}", path.display()));
        let part = all()
            .into_iter()
            .find(|it| it.name == "shipped/crash-static");
        assert_eq!(
            BTreeSet::from_iter(part.unwrap().arguments),
            expected.collect()
        );
    }

    #[test]
    fn a_split_suite_loses_no_test() {
        let parts = ReleasePart::example("a/words", 90).split(&["one", "two"]);
        let filters = Vec::from_iter(parts.iter().map(|part| part.arguments.join(" ")));
        assert_eq!(filters, ["-k one", "-k two", "-k not (one or two)"]);
    }

    #[test]
    fn the_workflow_runs_every_part() {
        let workflow = std::fs::read_to_string(repo().join(".github/workflows/check.yml")).unwrap();
        let mut names = Vec::new();
        for line in workflow.lines().map(str::trim) {
            let command = line.strip_prefix("- run: cargo xtask release-check ");
            if let Some(arguments) = command.or(line.strip_prefix("- parts: ")) {
                names.extend(
                    Options::parse(&Vec::from_iter(arguments.split(' ')))
                        .unwrap()
                        .names,
                );
            }
        }
        assert!(!names.is_empty());
        let all = all();
        let selected = select(&all, &names).unwrap();
        for part in &all {
            assert!(
                selected.iter().any(|it| it.name == part.name),
                "{}",
                part.name
            );
        }
    }
}
