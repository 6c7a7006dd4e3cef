//! `cargo xtask dist`: builds all release artifacts reproducibly.
//!
//! - `compile`: static binaries, and dynamically linked ones for packages
//! - `tree`: man pages, completions and notices
//! - `image`, `package`, `archive`: the container image, Debian package and portable archive
//! - `wheel`: the Python package, and the binaries for `uvx` and `pipx`
//! - `parts`: the SBOM and licences of the Rust dependencies; `glibc`: those of the C library

mod archive;
mod compile;
mod glibc;
mod image;
mod package;
mod parts;
mod tree;
mod wheel;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{repo, target};

/// The packages whose binaries are released.
const PROGRAMS: [&str; 2] = ["zooid-cli", "zooid-kafka"];
/// The feature that links OpenSSL into `zooid-kafka`.
const VENDORED_OPENSSL: &str = "zooid-kafka/vendored-openssl";
/// The compression level of a release.
const MAX_EFFORT: &str = "-9";
/// It writes the gzip format, which every container runtime reads, in about 3% fewer bytes than `gzip -9`.
const LIBDEFLATE: &str = "libdeflate-gzip";

/// A CPU architecture.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Machine {
    Amd64,
    Arm64,
}

impl Machine {
    const ALL: [Machine; 2] = [Machine::Amd64, Machine::Arm64];

    /// The name that Debian and container images use.
    fn name(self) -> &'static str {
        match self {
            Machine::Amd64 => "amd64",
            Machine::Arm64 => "arm64",
        }
    }

    /// The name that compilers use.
    fn triple(self) -> &'static str {
        match self {
            Machine::Amd64 => "x86_64-unknown-linux-gnu",
            Machine::Arm64 => "aarch64-unknown-linux-gnu",
        }
    }

    /// The name that `uname -m` and wheel tags use.
    fn cpu(self) -> &'static str {
        match self {
            Machine::Amd64 => "x86_64",
            Machine::Arm64 => "aarch64",
        }
    }

    /// The architecture of the host.
    fn own() -> Machine {
        match std::env::consts::ARCH {
            "aarch64" => Machine::Arm64,
            _ => Machine::Amd64,
        }
    }

    fn named(name: &str) -> Result<Machine> {
        let found = Machine::ALL.into_iter().find(|one| one.name() == name);
        found.with_context(|| format!("--machine {name}: amd64 or arm64 is possible"))
    }
}

/// The command-line options.
struct Plan {
    machines: Vec<Machine>,
    /// An existing binary to package instead of building one.
    binary: Option<PathBuf>,
    is_image_only: bool,
    version: String,
    out: PathBuf,
    /// Cargo's target directory.
    build: PathBuf,
}

impl Plan {
    fn read(arguments: &[&str]) -> Result<Plan> {
        let mut plan = Plan {
            machines: Vec::new(),
            binary: None,
            is_image_only: false,
            version: own_version()?,
            out: target().join("dist"),
            build: target().join("xtask/dist"),
        };
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            let value = words
                .next()
                .with_context(|| format!("dist {word}: expected an option and its value"))?;
            match *word {
                "--machine" => plan.machines.push(Machine::named(value)?),
                "--binary" => plan.binary = Some(std::path::absolute(value)?),
                "--only" if *value == "image" => plan.is_image_only = true,
                "--only" => bail!("--only {value}: expected image"),
                "--out" => plan.out = std::path::absolute(value)?,
                "--build" => plan.build = std::path::absolute(value)?,
                _ => bail!("dist: there is no option {word}"),
            }
        }
        match &plan.binary {
            Some(_) if !plan.machines.is_empty() => {
                bail!("--binary is for this machine: leave --machine out")
            }
            Some(_) => plan.machines.push(Machine::own()),
            None if plan.machines.is_empty() => plan.machines = Machine::ALL.to_vec(),
            None => {}
        }
        Ok(plan)
    }

    /// Returns whether to keep an existing artifact: one of this version, for an architecture that this run does not
    /// build.
    fn leaves(&self, name: &str) -> bool {
        let mut others = Machine::ALL
            .into_iter()
            .filter(|one| !self.machines.contains(one));
        others.any(|machine| {
            let start = format!("zooid-{}-{}", self.version, machine.name());
            name.replace('_', "-").starts_with(&start)
                || wheel::is_for(name, &self.version, machine)
        })
    }
}

/// Builds all artifacts.
pub(crate) fn dist(arguments: &[&str]) -> Result<bool> {
    let plan = Plan::read(arguments)?;
    let time = time_of_commit()?;
    fs::create_dir_all(&plan.out)?;
    let earlier = earlier(&plan.out)?;
    let work = target().join(format!("xtask/pack-{}", std::process::id()));
    fs::create_dir_all(&work)?;
    let made = make(&plan, &work, time);
    fs::remove_dir_all(&work)?;
    let mut made = made?;
    for name in earlier {
        let file = plan.out.join(&name);
        if made.contains(&name) || !file.try_exists()? {
            continue;
        }
        if plan.leaves(&name) {
            made.push(name);
        } else {
            fs::remove_file(file)?;
        }
    }
    made.sort();
    sums(&plan.out, &made)?;
    for name in &made {
        let bytes = fs::metadata(plan.out.join(name))?.len();
        println!("{:>6.1} MB  {name}", bytes as f64 / 1e6);
    }
    println!("in {}, with {SUMS}", plan.out.display());
    Ok(true)
}

const SUMS: &str = "SHA256SUMS";

/// Lists the artifacts that an earlier run wrote to a directory.
fn earlier(out: &Path) -> Result<Vec<String>> {
    let list = out.join(SUMS);
    if !list.try_exists()? {
        return Ok(Vec::new());
    }
    let sums = fs::read_to_string(&list).with_context(|| list.display().to_string())?;
    let names = listed(&sums).with_context(|| list.display().to_string())?;
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Parses a checksum list written by this command. Other projects use the same file name, so a foreign list is
/// rejected.
fn listed(sums: &str) -> Result<Vec<&str>> {
    let mut names = Vec::new();
    for line in sums.lines() {
        match line.split_once("  ") {
            Some((_, name)) if name.starts_with("zooid") && !name.contains('/') => names.push(name),
            _ => bail!(
                "{line:?} is not from `cargo xtask dist`: choose another directory with --out"
            ),
        }
    }
    Ok(names)
}

fn make(plan: &Plan, work: &Path, time: u64) -> Result<Vec<String>> {
    // An invalid version or a missing tool fails before the long builds start.
    wheel::python_version(&plan.version)?;
    if plan.binary.is_none() {
        for machine in &plan.machines {
            compile::prepare(*machine)?;
            glibc::Glibc::find(*machine)?;
        }
        output(Command::new(LIBDEFLATE).arg("-V"))
            .context("install the package libdeflate-tools")?;
        parts::provide()?;
        wheel::provide()?;
    }
    let mut made = Vec::new();
    let notices = parts::notices(&PROGRAMS)?;
    // The first binary generates the man pages, which are the same for all architectures.
    let mut pages = None;
    let mut machines = plan.machines.clone();
    machines.sort_by_key(|machine| *machine != Machine::own());
    for machine in machines {
        let compile::Binaries { fixed, linked } = match &plan.binary {
            Some(binary) => compile::Binaries {
                fixed: binary.clone(),
                linked: binary.clone(),
            },
            None => compile::build(plan, machine, time)?,
        };
        let pages = match &pages {
            Some(pages) => pages,
            // Under emulation, the dynamically linked binary would not find its libraries.
            None => pages.insert(tree::Pages::make(&fixed, machine, work, &notices)?),
        };
        let pack = Pack {
            machine,
            version: &plan.version,
            pages,
            glibc: glibc::Glibc::find(machine)?,
            work: work.join(machine.name()),
            out: &plan.out,
            time,
            // An existing binary is only packaged for tests.
            effort: if plan.binary.is_some() {
                "-1"
            } else {
                MAX_EFFORT
            },
        };
        fs::create_dir_all(&pack.work)?;
        made.push(image::make(&pack, &fixed)?);
        if plan.is_image_only {
            continue;
        }
        made.push(archive::make(&pack, &fixed)?);
        made.push(package::make(&pack, &linked)?);
        made.push(wheel::binaries(&pack, &fixed)?);
        if plan.binary.is_none() {
            made.push(wheel::library(plan, &pack)?);
            made.extend(parts::lists(&pack)?);
        }
    }
    Ok(made)
}

/// The inputs common to all package formats.
struct Pack<'a> {
    machine: Machine,
    version: &'a str,
    pages: &'a tree::Pages,
    /// The C library in the static binaries.
    glibc: glibc::Glibc,
    /// The working directory for this architecture.
    work: PathBuf,
    out: &'a Path,
    /// The modification time of all files, as Unix time in seconds.
    time: u64,
    /// The compression level option.
    effort: &'static str,
}

impl Pack<'_> {
    /// Returns the file name of an artifact.
    fn name(&self, ending: &str) -> String {
        format!("zooid-{}-{}{ending}", self.version, self.machine.name())
    }

    /// Replaces a file with its `.gz` version.
    fn compress(&self, file: &Path) -> Result<()> {
        let (program, level) = match self.effort {
            MAX_EFFORT => (LIBDEFLATE, "-12"),
            level => ("gzip", level),
        };
        output(Command::new(program).args(["-n", level]).arg(file)).map(drop)
    }
}

fn own_version() -> Result<String> {
    let text = fs::read_to_string(repo().join("Cargo.toml"))?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("version = "));
    let version = line.context("Cargo.toml: there is no version of the workspace")?;
    Ok(version.trim_matches('"').to_owned())
}

/// Archives use this timestamp for all files, so that they are reproducible.
fn time_of_commit() -> Result<u64> {
    let text = match std::env::var("SOURCE_DATE_EPOCH") {
        Ok(time) => time,
        Err(_) => output(Command::new("git").args(["log", "-1", "--format=%ct"]))?,
    };
    text.trim()
        .parse()
        .with_context(|| format!("SOURCE_DATE_EPOCH={text}: a number of seconds was expected"))
}

fn sums(out: &Path, names: &[String]) -> Result<()> {
    let sums = output(Command::new("sha256sum").args(names).current_dir(out))?;
    fs::write(out.join(SUMS), sums)?;
    Ok(())
}

/// Runs a command and returns its output. The working directory defaults to the repository root.
fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    if command.get_current_dir().is_none() {
        command.current_dir(repo());
    }
    let output = command
        .stderr(std::process::Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {program}"))?;
    if !output.status.success() {
        bail!("{program} ended with {}", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_options_it_is_for_all_machines() {
        let plan = Plan::read(&[]).unwrap();
        assert_eq!(plan.machines, Machine::ALL);
        let plan = Plan::read(&["--binary", "zooid"]).unwrap();
        assert_eq!(plan.machines, [Machine::own()]);
    }

    #[test]
    fn files_for_another_machine_stay() {
        let mut plan = Plan::read(&["--machine", "arm64"]).unwrap();
        plan.version = "1.2.0".to_owned();
        for (name, stays) in [
            ("zooid-1.2.0-amd64-image.tar", true),
            ("zooid_1.2.0_amd64.deb", true),
            ("zooid_1.2.0_arm64.deb", false),
            ("zooid_1.1.0_amd64.deb", false),
            ("zooid-1.2.0-cp315-abi3-manylinux_2_17_x86_64.whl", true),
            ("zooid-1.2.0-cp315-abi3-manylinux_2_17_aarch64.whl", false),
            ("zooid-1.2.0rc1-cp315-abi3-manylinux_2_17_x86_64.whl", false),
            ("zooid_bin-1.2.0-py3-none-musllinux_1_1_x86_64.whl", true),
            ("zooid_bin-1.2.0-py3-none-musllinux_1_1_aarch64.whl", false),
            ("zooid_bin-1.1.0-py3-none-linux_x86_64.whl", false),
        ] {
            assert_eq!(plan.leaves(name), stays, "{name}");
        }
    }

    #[test]
    fn files_of_others_are_not_replaced() {
        let own = "12ab  zooid-0.1.0-amd64.tar.gz\n34cd  zooid_0.1.0_amd64.deb\n";
        let names = ["zooid-0.1.0-amd64.tar.gz", "zooid_0.1.0_amd64.deb"];
        assert_eq!(listed(own).unwrap(), names);
        for line in [
            "12ab  debian.iso",
            "12ab *debian.iso",
            "12ab  zooid/../../debian.iso",
        ] {
            let error = listed(&format!("{own}{line}\n")).unwrap_err();
            assert!(error.to_string().contains(line), "{error}");
        }
    }

    #[test]
    fn a_wrong_option_is_named() {
        for (words, named) in [
            (&["--machine", "mips"][..], "mips"),
            (&["--machine"], "--machine"),
            (&["--fast", "yes"], "--fast"),
            (&["--binary", "a", "--machine", "arm64"], "--machine"),
        ] {
            let error = Plan::read(words).err().unwrap().to_string();
            assert!(error.contains(named), "{error}");
        }
    }
}
