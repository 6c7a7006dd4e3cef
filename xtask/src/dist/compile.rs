//! Compiles and cross-compiles size-optimised release binaries that contain no build paths.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{Machine, PROGRAMS, Plan, VENDORED_OPENSSL, output};
use crate::{repo, tools};

/// The `zooid` binaries for one architecture. Each has `zooid-kafka` in the same directory.
pub(super) struct Binaries {
    /// Statically linked, so it runs on any distribution.
    pub(super) fixed: PathBuf,
    /// Dynamically linked, so it can load system libraries such as Kerberos.
    pub(super) linked: PathBuf,
}

/// Returns the `zooid-kafka` binary that accompanies a `zooid` binary, if there is one.
pub(super) fn kafka(binary: &Path) -> Option<PathBuf> {
    let mut name = binary.as_os_str().to_owned();
    name.push("-kafka");
    Some(PathBuf::from(name)).filter(|file| file.is_file())
}

/// Returns whether a binary runs without the dynamic loader.
pub(super) fn is_static(binary: &Path) -> Result<bool> {
    let mut readelf = Command::new("readelf");
    let headers = output(readelf.args(["--wide", "--program-headers"]).arg(binary))?;
    Ok(!headers.contains("INTERP"))
}

/// Checks for the compilers of an architecture, so that a missing one fails before any long build starts.
pub(super) fn prepare(machine: Machine) -> Result<()> {
    let cc = c_compiler(machine);
    output(Command::new(&cc).arg("--version")).with_context(|| {
        format!(
            "{} needs {cc}: see docs/internals/releasing.md",
            machine.name()
        )
    })?;
    add_rust_target(machine)
}

pub(super) fn c_compiler(machine: Machine) -> String {
    match machine == Machine::own() {
        true => "cc".to_owned(),
        false => format!("{}-gcc", machine.triple().replace("-unknown", "")),
    }
}

/// Builds both programs. Each is compiled once, and linked twice by `twice-gcc`.
pub(super) fn build(plan: &Plan, machine: Machine, time: u64) -> Result<Binaries> {
    let path = tools::path();
    let triple = machine.triple();
    let build = &plan.build;
    let fixed = build.join(triple).join("static");
    fs::create_dir_all(&fixed)?;
    println!("building for {}", machine.name());
    let cc = c_compiler(machine);
    let mut names = Command::new(&cc);
    names.args(["-O2", "-c", "xtask/src/dist/names.c", "-o"]);
    output(names.arg(fixed.join("names.o")))?;
    // Cargo would unify the features of packages that it builds together, and librdkafka enables zstd's legacy
    // decoders, which the server must not contain.
    for package in PROGRAMS {
        let mut cargo = reproducible("cargo", plan, &path, time)?;
        cargo
            .args(["build", "--locked", "--profile=dist", "--target", triple])
            .args(["--package", package])
            .arg("--target-dir")
            .arg(build)
            // librdkafka's configure script takes the target's compiler from `CC`, and must not find the host's libraries.
            .env("CC", &cc)
            .env("HOST_CC", "cc")
            .env("PKG_CONFIG_LIBDIR", "/nonexistent")
            .env(
                "OPENSSL_SRC_PERL",
                repo().join("xtask/src/dist/configure-openssl"),
            )
            .env(
                format!(
                    "CARGO_TARGET_{}_LINKER",
                    triple.replace('-', "_").to_uppercase()
                ),
                repo().join("xtask/src/dist/twice-gcc"),
            )
            .env("DIST_CC", &cc)
            .env("DIST_STATIC", &fixed);
        if package == "zooid-kafka" {
            cargo.args(["--features", VENDORED_OPENSSL]);
        }
        if machine == Machine::Arm64 {
            // On this architecture pages are up to 64 KiB, and jemalloc does not start if they exceed the size it was
            // built for.
            cargo.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
        }
        output(&mut cargo)?;
    }
    Ok(Binaries {
        fixed: fixed.join("zooid"),
        linked: build.join(triple).join("dist/zooid"),
    })
}

/// Returns a build command whose environment keeps the build's paths and time out of the compiled code.
pub(super) fn reproducible(program: &str, plan: &Plan, path: &OsStr, time: u64) -> Result<Command> {
    let dirs = dirs(&plan.build, path)?;
    let flags = |option: &str, separator: &str| {
        let flag = |(from, to): &(String, String)| format!("{option}={from}={to}");
        dirs.iter().map(flag).collect::<Vec<_>>().join(separator)
    };
    let mut command = Command::new(program);
    command
        .env("PATH", path)
        // Packages get the C libraries' own builds, without the shortcuts of `.cargo/config.toml`.
        .env("MAKEFLAGS", "")
        .env("SOURCE_DATE_EPOCH", time.to_string())
        .env("CFLAGS", flags("-ffile-prefix-map", " "))
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            flags("--remap-path-prefix", "\u{1f}"),
        );
    Ok(command)
}

/// Maps build directories to their replacements in the binary. The last matching prefix wins.
fn dirs(build: &Path, path: &OsStr) -> Result<Vec<(String, String)>> {
    let rustc = |words: &[&str]| output(Command::new("rustc").args(words).env("PATH", path));
    let version = rustc(&["-vV"])?;
    let hash = version
        .lines()
        .find_map(|line| line.strip_prefix("commit-hash: "));
    let library = format!(
        "{}/lib/rustlib/src/rust",
        rustc(&["--print=sysroot"])?.trim()
    );
    let mut dirs = vec![
        (repo().display().to_string(), "/zooid".to_owned()),
        (build.display().to_string(), "/build".to_owned()),
        (library, format!("/rustc/{}", hash.unwrap_or("unknown"))),
    ];
    let home = std::env::home_dir().unwrap_or_default().join(".cargo");
    let home = std::env::var_os("CARGO_HOME").map_or(home, PathBuf::from);
    // Cargo has one directory per registry, named after its URL.
    for registry in fs::read_dir(home.join("registry/src"))
        .into_iter()
        .flatten()
    {
        dirs.push((
            registry?.path().display().to_string(),
            "/registry".to_owned(),
        ));
    }
    Ok(dirs)
}

/// Installs Rust's standard library for an architecture, if it is missing.
fn add_rust_target(machine: Machine) -> Result<()> {
    let triple = machine.triple();
    let dir = output(Command::new("rustc").args(["--print=target-libdir", "--target", triple]))?;
    if !Path::new(dir.trim()).is_dir() {
        output(Command::new("rustup").args(["target", "add", triple]))
            .with_context(|| format!("Rust has no standard library for {triple}"))?;
    }
    Ok(())
}

/// Returns a `PATH` that searches `dir` first.
pub(super) fn prepend(dir: PathBuf, path: &OsStr) -> Result<OsString> {
    let dirs = [dir].into_iter().chain(std::env::split_paths(path));
    std::env::join_paths(dirs).context("the target directory's path contains a colon")
}
