//! Builds the two wheels: `zooid`, the Python package, and `zooid-bin`, which installs the binaries.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::{Machine, Pack, Plan, compile, output, parts, tree};
use crate::{repo, target, tools};

/// The distribution names, as wheel file names spell them.
const LIBRARY: &str = "zooid";
const BINARIES: &str = "zooid_bin";

/// Zig links the extension module against an older glibc than the build machine has.
const BUILD_TOOLS: [&str; 2] = ["maturin==1.17.3", "ziglang==0.17.1"];

/// The oldest glibc that Rust supports.
const MANYLINUX: &str = "manylinux_2_17";

/// Converts a Cargo version to its PEP 440 form.
pub(super) fn python_version(version: &str) -> Result<String> {
    let Some((release, suffix)) = version.split_once('-') else {
        return Ok(version.to_owned());
    };
    for (cargo, python) in [("alpha.", "a"), ("beta.", "b"), ("rc.", "rc")] {
        if let Some(Ok(number)) = suffix.strip_prefix(cargo).map(str::parse::<u32>) {
            return Ok(format!("{release}{python}{number}"));
        }
    }
    bail!("version {version} is not valid for a wheel: use the suffix -alpha.N, -beta.N or -rc.N")
}

/// Returns whether `name` is one of the wheels of this version and architecture.
pub(super) fn is_for(name: &str, version: &str, machine: Machine) -> bool {
    let Ok(version) = python_version(version) else {
        return false;
    };
    let starts = [LIBRARY, BINARIES].map(|distribution| format!("{distribution}-{version}-"));
    starts.iter().any(|start| name.starts_with(start))
        && name.ends_with(&format!("_{}.whl", machine.cpu()))
}

/// Builds the wheel that installs the same files as the archive.
pub(super) fn binaries(pack: &Pack, binary: &Path) -> Result<String> {
    let version = python_version(pack.version)?;
    let root = pack.work.join("binaries-wheel");
    let data = root.join(format!("{BINARIES}-{version}.data"));
    let mut is_static = compile::is_static(binary)?;
    tree::copy(binary, &data.join("scripts/zooid"), 0o755)?;
    if let Some(kafka) = compile::kafka(binary) {
        is_static &= compile::is_static(&kafka)?;
        tree::copy(&kafka, &data.join("scripts/zooid-kafka"), 0o755)?;
    }
    pack.pages.lay(&data.join("data/share"), false)?;
    pack.glibc.write_notice(&data.join("data/share"))?;

    let platforms = platforms(pack.machine, is_static);
    let metadata = format!(
        "Metadata-Version: 2.4\n\
         Name: zooid-bin\n\
         Version: {version}\n\
         Summary: The server and command-line tools of Zooid, a replacement for Apache ZooKeeper\n\
         License-Expression: Apache-2.0\n"
    );
    let mut wheel = "Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\n".to_owned();
    for platform in &platforms {
        wheel += &format!("Tag: py3-none-{platform}\n");
    }
    let info = root.join(format!("{BINARIES}-{version}.dist-info"));
    tree::write(&info.join("METADATA"), metadata.as_bytes(), 0o644)?;
    tree::write(&info.join("WHEEL"), wheel.as_bytes(), 0o644)?;
    let name = format!("{BINARIES}-{version}-py3-none-{}.whl", platforms.join("."));
    zip(pack, &root, &name)?;
    Ok(name)
}

/// Returns the platform tags of a binary. A static one runs with any C library. A dynamically linked one needs the
/// libraries of its build machine, so its tag promises no portability.
fn platforms(machine: Machine, is_static: bool) -> Vec<String> {
    let systems: &[&str] = match is_static {
        true => &["manylinux2014", MANYLINUX, "musllinux_1_1"],
        false => &["linux"],
    };
    let tag = |system| format!("{system}_{}", machine.cpu());
    systems.iter().map(tag).collect()
}

/// Installs maturin and Zig into the target directory, unless they are already there.
pub(super) fn provide() -> Result<()> {
    if !venv().join("bin/pip").is_file() {
        output(Command::new("python3").args(["-m", "venv"]).arg(venv()))
            .context("the wheels need Python 3.15: see docs/internals/releasing.md")?;
    }
    let mut pip = Command::new(venv().join("bin/pip"));
    pip.args(["install", "--quiet", "--disable-pip-version-check"]);
    output(pip.args(BUILD_TOOLS)).map(drop)
}

fn venv() -> PathBuf {
    target().join("xtask/tools/maturin")
}

/// Compiles the Python package. maturin fails if the module needs a symbol or library that the tag does not allow.
pub(super) fn library(plan: &Plan, pack: &Pack) -> Result<String> {
    println!("building the Python package for {}", pack.machine.name());
    let built = pack.work.join("maturin");
    // maturin runs Zig as a module of the first Python in `PATH`.
    let path = compile::prepend(venv().join("bin"), &tools::path())?;
    let mut maturin = compile::reproducible("maturin", plan, &path, pack.time)?;
    maturin
        .args(["build", "--locked", "--profile=release", "--strip", "--zig"])
        .args(["--manifest-path", "python/Cargo.toml"])
        .args(["--target", pack.machine.triple()])
        .args(["--compatibility", MANYLINUX, "--auditwheel=check"])
        // With another C compiler, a shared directory would invalidate the build of the binaries.
        .arg("--target-dir")
        .arg(plan.build.join("wheel"))
        .arg("--out")
        .arg(&built);
    output(&mut maturin)?;
    let wheel = fs::read_dir(&built)?.next();
    let wheel = wheel.context("maturin wrote no wheel")??;

    let root = pack.work.join("library-wheel");
    let mut unzip = Command::new("python3");
    unzip.args(["-m", "zipfile", "--extract"]);
    output(unzip.arg(wheel.path()).arg(&root))?;
    let version = python_version(pack.version)?;
    let info = root.join(format!("{LIBRARY}-{version}.dist-info"));
    let notices = parts::notices(&["zooid-python"])?;
    tree::write(
        &info.join("licenses/THIRD-PARTY"),
        notices.as_bytes(),
        0o644,
    )?;
    tree::copy(
        &repo().join("LICENSE"),
        &info.join("licenses/LICENSE"),
        0o644,
    )?;
    // maturin's SBOM identifies the workspace's crates by their absolute paths.
    for sbom in fs::read_dir(info.join("sboms")).context("maturin wrote no SBOM")? {
        let sbom = sbom?.path();
        let text = fs::read_to_string(&sbom)?;
        let workspace = format!("file://{}", repo().display());
        fs::write(&sbom, text.replace(&workspace, "file:///zooid"))?;
    }
    let name = wheel.file_name().to_string_lossy().into_owned();
    zip(pack, &root, &name)?;
    Ok(name)
}

/// Writes the directory `root` to the output directory as a wheel, with a new `RECORD`.
fn zip(pack: &Pack, root: &Path, name: &str) -> Result<()> {
    let mut python = Command::new("python3");
    python
        .arg("xtask/src/dist/pack_wheel.py")
        .args([root, &pack.out.join(name)])
        .args([&pack.time.to_string(), pack.effort.trim_start_matches('-')]);
    output(&mut python).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_converted_to_pep_440() {
        for (cargo, python) in [
            ("1.2.0", "1.2.0"),
            ("1.2.0-alpha.1", "1.2.0a1"),
            ("1.2.0-beta.2", "1.2.0b2"),
            ("1.2.0-rc.10", "1.2.0rc10"),
        ] {
            assert_eq!(python_version(cargo).unwrap(), python);
        }
        let error = python_version("1.2.0-nightly").unwrap_err().to_string();
        assert!(error.contains("1.2.0-nightly"), "{error}");
    }

    #[test]
    fn only_a_static_binary_gets_portable_tags() {
        assert_eq!(platforms(Machine::Amd64, false), ["linux_x86_64"]);
        let portable = [
            "manylinux2014_aarch64",
            "manylinux_2_17_aarch64",
            "musllinux_1_1_aarch64",
        ];
        assert_eq!(platforms(Machine::Arm64, true), portable);
    }
}
