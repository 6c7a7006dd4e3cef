//! Finds or installs the external programs that tests need.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use crate::target;

struct Tool {
    name: &'static str,
    /// A command that succeeds if the tool is fully installed.
    check: &'static [&'static str],
    source: Source,
}

enum Source {
    /// A Debian package.
    Debian(&'static str),
    /// A package from conda-forge, for a tool whose version in Debian is too old. Only these programs enter `PATH`, each with
    /// its arguments.
    Conda {
        package: &'static str,
        programs: &'static [&'static str],
    },
    /// A component of the toolchain, which rustup adds.
    Rustup,
    /// A crate, pinned to a tested version.
    Crate {
        name: &'static str,
        version: &'static str,
    },
    /// A wheel from PyPI, pinned to a tested version.
    Wheel {
        name: &'static str,
        version: &'static str,
    },
    /// A release of Maven. Debian's and conda-forge's are too old, but can download it from the configured repository.
    Maven { version: &'static str },
    /// Never installed by xtask. The text says how to get it.
    System(&'static str),
}

const MICROMAMBA: &str = "put micromamba, from conda-forge, in PATH";

/// conda-forge's packages for tools that Debian provides. Users other than root get these, in `target/`.
const CONDA: &[(&str, &str)] = &[
    ("any-mvn", "maven"),
    ("tmux", "tmux"),
    ("valgrind", "valgrind"),
    ("zsh", "zsh"),
];

const TOOLS: &[Tool] = &[
    Tool {
        name: "rustfmt",
        check: &["cargo", "fmt", "--version"],
        source: Source::Rustup,
    },
    Tool {
        name: "clippy",
        check: &["cargo", "clippy", "--version"],
        source: Source::Rustup,
    },
    Tool {
        name: "cargo-deny",
        check: &["cargo", "deny", "--version"],
        source: Source::Crate {
            name: "cargo-deny",
            version: "0.22.3",
        },
    },
    Tool {
        name: "cargo-semver-checks",
        check: &["cargo", "semver-checks", "--version"],
        source: Source::Crate {
            name: "cargo-semver-checks",
            version: "0.52.0",
        },
    },
    Tool {
        name: "tmux",
        check: &["tmux", "-V"],
        source: Source::Debian("tmux"),
    },
    // The default rules of these two linters change between releases.
    Tool {
        name: "ruff",
        check: &["sh", "-c", "ruff --version | grep -Fqx 'ruff 0.17.9'"],
        source: Source::Wheel {
            name: "ruff",
            version: "0.17.9",
        },
    },
    Tool {
        name: "shellcheck",
        check: &[
            "sh",
            "-c",
            "shellcheck --version | grep -Fqx 'version: 0.11.0'",
        ],
        source: Source::Conda {
            package: "shellcheck=0.11.0",
            programs: &["shellcheck"],
        },
    },
    // A runtime without the compiler is not enough.
    Tool {
        name: "java",
        check: &["javac", "--release", "25", "-version"],
        source: Source::Conda {
            package: "openjdk=25",
            programs: &["jar", "java", "javac", "jcmd", "jstack", "keytool"],
        },
    },
    Tool {
        name: "mvn",
        check: &[
            "sh",
            "-c",
            r"mvn -B -version | grep -Eq 'Apache Maven (3\.[1-9][0-9]|[4-9])\.'",
        ],
        source: Source::Maven { version: "3.10.3" },
    },
    Tool {
        name: "any-mvn",
        check: &["mvn", "-version"],
        source: Source::Debian("maven"),
    },
    Tool {
        name: "python3",
        check: &[
            "python3",
            "-c",
            "import ensurepip, sys; assert sys.version_info >= (3, 15)",
        ],
        source: Source::Conda {
            package: "python=3.15",
            programs: &["python3"],
        },
    },
    // A Go that has this setting downloads the version that `go.mod` names.
    Tool {
        name: "go",
        check: &["sh", "-c", "go env GOTOOLCHAIN | grep -q ."],
        source: Source::Conda {
            package: "go-nocgo",
            programs: &["go"],
        },
    },
    // The suites' programs are C23, and link Debian's libraries.
    Tool {
        name: "gcc",
        check: &["gcc", "-std=gnu23", "-fsyntax-only", "-xc", "/dev/null"],
        source: Source::Conda {
            package: "gcc=16",
            programs: &[
                "gcc --sysroot=/ -B/usr/lib/$(uname -m)-linux-gnu -idirafter /usr/include/$(uname -m)-linux-gnu -Wl,-rpath-link,/usr/lib/$(uname -m)-linux-gnu",
            ],
        },
    },
    Tool {
        name: "valgrind",
        check: &["valgrind", "--version"],
        source: Source::Debian("valgrind"),
    },
    Tool {
        name: "npm",
        check: &[
            "sh",
            "-c",
            "npm --version && node -e 'process.exit(+(parseInt(process.versions.node) < 26))'",
        ],
        source: Source::Conda {
            package: "nodejs=26",
            programs: &["node", "npm", "npx"],
        },
    },
    Tool {
        name: "chromium",
        check: &["chromium", "--version"],
        source: Source::Debian("chromium"),
    },
    Tool {
        name: "nginx",
        check: &["/usr/sbin/nginx", "-v"],
        source: Source::Debian("nginx"),
    },
    // The package also provides `tc`.
    Tool {
        name: "ip",
        check: &["ip", "-V"],
        source: Source::Debian("iproute2"),
    },
    // The package also provides `sysctl`.
    Tool {
        name: "ps",
        check: &["/bin/ps", "-V"],
        source: Source::Debian("procps"),
    },
    Tool {
        name: "lsof",
        check: &["/usr/bin/lsof", "-v"],
        source: Source::Debian("lsof"),
    },
    Tool {
        name: "zsh",
        check: &["zsh", "--version"],
        source: Source::Debian("zsh"),
    },
    Tool {
        name: "vim",
        check: &["vim", "--version"],
        source: Source::Debian("vim"),
    },
    Tool {
        name: "rsync",
        check: &["rsync", "--version"],
        source: Source::Debian("rsync"),
    },
    Tool {
        name: "nft",
        check: &["nft", "--version"],
        source: Source::Debian("nftables"),
    },
    Tool {
        name: "jq",
        check: &["jq", "--version"],
        source: Source::Debian("jq"),
    },
    Tool {
        name: "faketime",
        check: &["faketime", "--version"],
        source: Source::Debian("faketime"),
    },
    Tool {
        name: "dig",
        check: &["dig", "-v"],
        source: Source::Debian("bind9-dnsutils"),
    },
    Tool {
        name: "dnsmasq",
        check: &["dnsmasq", "--version"],
        source: Source::Debian("dnsmasq-base"),
    },
    Tool {
        name: "mkfs.btrfs",
        check: &["mkfs.btrfs", "-V"],
        source: Source::Debian("btrfs-progs"),
    },
    Tool {
        name: "mkfs.xfs",
        check: &["mkfs.xfs", "-V"],
        source: Source::Debian("xfsprogs"),
    },
    Tool {
        name: "unshare",
        check: &["unshare", "--mount", "--net", "--pid", "--fork", "true"],
        source: Source::System(
            "namespaces need root: use a container or virtual machine in which you are root",
        ),
    },
    Tool {
        name: "chrt",
        check: &["chrt", "--idle", "0", "true"],
        source: Source::Debian("util-linux"),
    },
    // The suite can install MinIO with micromamba.
    Tool {
        name: "minio",
        check: &["sh", "-c", "command -v minio || command -v micromamba"],
        source: Source::System(MICROMAMBA),
    },
    // Installs Helm, Kubernetes, CoreDNS and mdBook from conda-forge.
    Tool {
        name: "micromamba",
        check: &["micromamba", "--version"],
        source: Source::System(MICROMAMBA),
    },
    // For librdkafka's TLS.
    Tool {
        name: "openssl",
        check: &["pkg-config", "--exists", "openssl"],
        source: Source::Debian("libssl-dev pkg-config"),
    },
    Tool {
        name: "openssl-cli",
        check: &["openssl", "version"],
        source: Source::Debian("openssl"),
    },
    // For libFuzzer, and for librdkafka's configure script.
    Tool {
        name: "c++",
        check: &["c++", "--version"],
        source: Source::Debian("g++"),
    },
    Tool {
        name: "arm64-gcc",
        check: &[
            "test",
            "-e",
            "/usr/bin/aarch64-linux-gnu-gcc",
            "-a",
            "-e",
            "/usr/aarch64-linux-gnu/lib/libc.a",
        ],
        source: Source::Debian("gcc-aarch64-linux-gnu libc6-dev-arm64-cross"),
    },
    Tool {
        name: "arm64-qemu",
        check: &["qemu-aarch64-static", "--version"],
        source: Source::Debian("qemu-user-static"),
    },
    Tool {
        name: "libdeflate",
        check: &["libdeflate-gzip", "-V"],
        source: Source::Debian("libdeflate-tools"),
    },
    // The image contains the build machine's time zones.
    Tool {
        name: "tzdata",
        check: &["test", "-e", "/usr/share/zoneinfo/UTC"],
        source: Source::Debian("tzdata"),
    },
    Tool {
        name: "apt-get",
        check: &["apt-get", "--version"],
        source: Source::System("the part needs Debian or Ubuntu"),
    },
];

/// Installs a tool if it is missing. The error names the tool and, if known, how to install it.
pub(crate) fn provide(name: &str) -> Result<(), String> {
    if is_there(name) {
        return Ok(());
    }
    let tool = find(name);
    let conda = CONDA.iter().find(|(tool, _)| *tool == name);
    let (install, may_install) = match (&tool.source, conda) {
        (_, Some((_, package))) if !is_root() => {
            (conda_install(name, package, &[]), is_there("micromamba"))
        }
        (Source::Conda { package, programs }, _) => (
            conda_install(name, package, programs),
            is_there("micromamba"),
        ),
        (Source::Debian(package), _) => (apt_install(package), may_use_apt()),
        (Source::Rustup, _) => (format!("rustup component add {name}"), true),
        // Prefer conda-forge's binary. Otherwise build without optimisation or debug information,
        // which takes a third of the time; the tool itself runs for only a second.
        (Source::Crate { name, version }, _) => (
            format!(
                "command -v micromamba && micromamba create -y -q -p '{dir}/{name}' -c conda-forge {name} && \
                 mkdir -p '{dir}/bin' && ln -sf '../{name}/bin/{name}' '{dir}/bin/{name}' || \
                 CARGO_PROFILE_DEV_DEBUG=0 cargo install --quiet --locked --debug {name} \
                 --version {version} --root '{dir}'",
                dir = tools_dir().display()
            ),
            true,
        ),
        (Source::Wheel { name, version }, _) => (
            format!(
                "python3 -m venv '{dir}/{name}' && '{dir}/{name}/bin/pip' install -q {name}=={version} && \
                 mkdir -p '{dir}/bin' && ln -sf '../{name}/bin/{name}' '{dir}/bin/{name}'",
                dir = tools_dir().display()
            ),
            true,
        ),
        (Source::Maven { version }, _) => {
            provide("any-mvn").map_err(|_| {
                format!("{name} is missing: install Maven {version}, or {MICROMAMBA}")
            })?;
            (maven_install(version), true)
        }
        (Source::System(hint), _) => return Err(format!("cannot use {name}: {hint}")),
    };
    if may_install {
        println!("       installing {name}");
        if succeeds(&["sh", "-c", &install]) && is_there(name) {
            return Ok(());
        }
        return Err(format!(
            "{name} is missing, and its installation failed: {install}"
        ));
    }
    match &tool.source {
        Source::Debian(package) => {
            Err(format!("{name} is missing: sudo apt-get install {package}"))
        }
        Source::Conda { package, .. } => Err(format!(
            "{name} is missing or too old: install {package}, or {MICROMAMBA}"
        )),
        _ => Err(format!("{name} is missing")),
    }
}

/// Installs the tools that are missing, and all their Debian packages with one run of apt. It ignores failures, which a
/// later call of [`provide`] reports.
pub(crate) fn provide_all(names: &BTreeSet<&str>) {
    let missing: Vec<&str> = (names.iter().copied())
        .filter(|name| !is_there(name))
        .collect();
    let packages = debian_packages(&missing);
    if !packages.is_empty() && may_use_apt() {
        println!("       installing {packages}");
        succeeds(&["sh", "-c", &apt_install(&packages)]);
    }
    for name in missing {
        let _ = provide(name);
    }
}

/// True if the tool is installed.
pub(crate) fn is_there(name: &str) -> bool {
    // Dozens of parts ask for the same tools, and some checks start a JVM.
    static FOUND: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    let tool = find(name);
    if found().contains(tool.name) {
        return true;
    }
    let is_there = succeeds(tool.check);
    if is_there {
        found().insert(tool.name);
    }
    is_there
}

/// Lists the Debian packages of these tools, separated by spaces.
fn debian_packages(names: &[&str]) -> String {
    let packages = names.iter().filter_map(|name| match find(name).source {
        Source::Debian(package) => Some(package),
        _ => None,
    });
    packages.collect::<Vec<_>>().join(" ")
}

/// Returns a command that installs a package, and a script in `PATH` for each of `programs`.
fn conda_install(name: &str, package: &str, programs: &[&str]) -> String {
    let dir = tools_dir().display().to_string();
    let mut steps = vec![
        format!(
            "micromamba create -y -q --override-channels -c conda-forge -p '{dir}/{name}' {package}"
        ),
        format!("mkdir -p '{dir}/bin'"),
    ];
    for command in programs {
        let program = command.split(' ').next().unwrap_or(command);
        let script = format!("'{dir}/bin/{program}'");
        steps.push(format!(
            r#"printf '%s\n' '#!/bin/sh' 'exec "{dir}/{name}/bin/"{command} "$@"' >{script} && chmod +x {script}"#
        ));
    }
    steps.join(" && ")
}

/// Returns a command that uses any release of Maven to install this one.
fn maven_install(version: &str) -> String {
    format!(
        "mkdir -p '{dir}/mvn' '{dir}/bin' && cd '{dir}/mvn' && \
         mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
         -Dartifact=org.apache.maven:apache-maven:{version}:tar.gz:bin -DoutputDirectory=. && \
         tar -xzf apache-maven-{version}-bin.tar.gz && \
         ln -sf ../mvn/apache-maven-{version}/bin/mvn ../bin/mvn",
        dir = tools_dir().display()
    )
}

fn apt_install(packages: &str) -> String {
    format!(
        "apt-get -qq update && \
         DEBIAN_FRONTEND=noninteractive apt-get -y -qq install --no-install-recommends {packages}"
    )
}

/// Privileges are never escalated: users other than root install Debian packages themselves.
fn may_use_apt() -> bool {
    is_root() && is_there("apt-get")
}

fn find(name: &str) -> &'static Tool {
    TOOLS
        .iter()
        .find(|tool| tool.name == name)
        .expect("every part names known tools")
}

/// Returns `PATH` extended with the directory of the tools that xtask installed.
pub(crate) fn path() -> std::ffi::OsString {
    // These replace the system's programs, which are missing or too old.
    let mut dirs = vec![tools_dir().join("bin")];
    dirs.extend(std::env::split_paths(
        &std::env::var_os("PATH").unwrap_or_default(),
    ));
    dirs.extend(
        CONDA
            .iter()
            .map(|(name, _)| tools_dir().join(name).join("bin")),
    );
    // Debian omits these from an ordinary user's `PATH`.
    dirs.extend(["/usr/sbin", "/sbin"].map(PathBuf::from));
    std::env::join_paths(dirs).expect("the target directory's path contains no colon")
}

fn tools_dir() -> PathBuf {
    target().join("xtask/tools")
}

fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output();
    id.is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

fn succeeds(command: &[&str]) -> bool {
    Command::new(command[0])
        .args(&command[1..])
        .env("PATH", path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_debian_tools_are_passed_to_apt() {
        let names = ["ruff", "nft", "unshare", "openssl"];
        assert_eq!(debian_packages(&names), "nftables libssl-dev pkg-config");
        assert_eq!(debian_packages(&["clippy"]), "");
    }
}
