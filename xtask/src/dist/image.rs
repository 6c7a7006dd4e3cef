//! Builds a minimal container image as an OCI layout, with the manifest that `docker load` reads.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Pack, compile, output, tree};

/// As in the official image.
const USER: u32 = 1000;

const BINARY: &str = "usr/bin/zooid";

/// The entry points of other ZooKeeper images. Each is a symlink to the binary, which dispatches on its name.
const SCRIPTS: [&str; 12] = [
    "docker-entrypoint.sh",
    "usr/bin/zkServer.sh",
    "usr/bin/zkCli.sh",
    "opt/bitnami/scripts/zookeeper/entrypoint.sh",
    "opt/bitnami/scripts/zookeeper/run.sh",
    "opt/bitnami/scripts/zookeeper/healthcheck.sh",
    "opt/bitnami/zookeeper/bin/zkServer.sh",
    "opt/bitnami/zookeeper/bin/zkCli.sh",
    "etc/confluent/docker/run",
    "apache-zookeeper/bin/zkServer.sh",
    "apache-zookeeper/bin/zkCli.sh",
    "entrypoint.sh",
];

/// Directories of the three known images. The user owns them, and group 0 can write them: a container that runs with
/// another user ID (`user: 1001`, OpenShift) is in that group.
const DIRS: [&str; 8] = [
    "bitnami/zookeeper",
    "conf",
    "data",
    "datalog",
    "logs",
    "opt/bitnami/zookeeper/conf",
    "var/lib/zookeeper/data",
    "var/lib/zookeeper/log",
];

/// World-writable. `zooid backup` of a running server stores a temporary snapshot here.
const TEMPORARY: &str = "tmp";

/// Needed for cloud backups and for `zooid cli --tls`.
const AUTHORITIES: &str = "etc/ssl/certs/ca-certificates.crt";

/// The time zone database, for `TZ` and for times such as `14:03 Europe/Berlin`.
const ZONES: &str = "usr/share/zoneinfo";

/// Minimal system files, so that host names and the user's name resolve as usual.
const FILES: [(&str, &str); 3] = [
    ("etc/nsswitch.conf", "hosts: files dns\n"),
    (
        "etc/passwd",
        "root:x:0:0:root:/:/none\nzookeeper:x:1000:1000::/:/none\n",
    ),
    ("etc/group", "root:x:0:\nzookeeper:x:1000:\n"),
];

/// One second, in Docker's time unit.
const SECOND: u64 = 1_000_000_000;

pub(super) fn make(pack: &Pack, binary: &Path) -> Result<String> {
    let root = pack.work.join("root");
    fill(pack, binary, &root)?;
    let layer = pack.work.join("layer.tar");
    let mut names = Vec::new();
    for entry in fs::read_dir(&root)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    let owned = DIRS.map(|dir| format!("--exclude={dir}"));
    let owned = owned.iter().map(String::as_str);
    let all = ["--anchored"].into_iter().chain(owned);
    let all = all.chain(names.iter().map(String::as_str));
    tree::tar(&layer, &root, &all.collect::<Vec<_>>(), 0, pack.time)?;
    tree::tar(&layer, &root, &DIRS, USER, pack.time)?;
    let unpacked = sum(&layer)?;
    pack.compress(&layer)?;

    let layout = pack.work.join("layout");
    let layer = Blob::store(&layout, &fs::read(pack.work.join("layer.tar.gz"))?)?;
    let config = config(pack, &unpacked)?;
    let config = Blob::store(&layout, config.to_string().as_bytes())?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.named("application/vnd.oci.image.config.v1+json"),
        "layers": [layer.named("application/vnd.oci.image.layer.v1.tar+gzip")],
    });
    let manifest = Blob::store(&layout, manifest.to_string().as_bytes())?;
    let name = format!("zooid:{}", pack.version);
    let mut entry = manifest.named("application/vnd.oci.image.manifest.v1+json");
    entry["platform"] = json!({"architecture": pack.machine.name(), "os": "linux"});
    entry["annotations"] = json!({
        "org.opencontainers.image.ref.name": pack.version,
        "io.containerd.image.name": format!("docker.io/library/{name}"),
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [entry],
    });
    let list = json!([{
        "Config": config.path(),
        "RepoTags": [name],
        "Layers": [layer.path()],
    }]);
    for (file, text) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", index),
        ("manifest.json", list),
    ] {
        tree::write(&layout.join(file), text.to_string().as_bytes(), 0o644)?;
    }
    let name = pack.name("-image.tar");
    let archive = pack.work.join(&name);
    let names = ["blobs", "index.json", "manifest.json", "oci-layout"];
    tree::tar(&archive, &layout, &names, 0, pack.time)?;
    tree::copy(&archive, &pack.out.join(&name), 0o644)?;
    Ok(name)
}

fn fill(pack: &Pack, binary: &Path, root: &Path) -> Result<()> {
    tree::copy(binary, &root.join(BINARY), 0o755)?;
    for (library, place) in libraries(binary)? {
        tree::copy(&library, &root.join(place.strip_prefix("/")?), 0o755)?;
    }
    for script in SCRIPTS {
        tree::link(&root.join(script), &format!("/{BINARY}"))?;
    }
    for dir in DIRS {
        tree::create_dirs(&root.join(dir))?;
        fs::set_permissions(root.join(dir), fs::Permissions::from_mode(0o775))?;
    }
    let temporary = root.join(TEMPORARY);
    tree::create_dirs(&temporary)?;
    fs::set_permissions(&temporary, fs::Permissions::from_mode(0o1777))?;
    for (file, text) in FILES {
        tree::write(&root.join(file), text.as_bytes(), 0o644)?;
    }
    let authorities = Path::new("/").join(AUTHORITIES);
    tree::copy(&authorities, &root.join(AUTHORITIES), 0o644)
        .context("the image needs the authorities that this machine trusts: install the package ca-certificates")?;
    copy_zones(&Path::new("/").join(ZONES), &root.join(ZONES))
        .context("the image needs the time zone database: install the package tzdata")?;
    pack.glibc.write_notice(&root.join("usr/share"))?;
    pack.pages.lay_notices(&root.join("usr/share"))
}

/// Copies the zones, whose names start with a capital letter. The rest are indexes, variants and this machine's zone.
fn copy_zones(from: &Path, to: &Path) -> Result<()> {
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name();
        if !name.to_string_lossy().starts_with(char::is_uppercase) {
            continue;
        }
        let (source, copy) = (entry.path(), to.join(name));
        match entry.file_type()? {
            kind if kind.is_dir() => copy_zones(&source, &copy)?,
            kind if kind.is_symlink() => {
                tree::link(&copy, &fs::read_link(source)?.to_string_lossy())?
            }
            _ => tree::copy(&source, &copy, 0o644)?,
        }
    }
    Ok(())
}

/// The shared libraries of a dynamically linked binary, and their paths in the image. Only a native binary can be packed this way,
/// with `--binary`.
fn libraries(binary: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    if compile::is_static(binary)? {
        return Ok(Vec::new());
    }
    let list = output(Command::new("ldd").arg(binary))?;
    // The image has no `ld.so.cache`, so its loader may find libraries only beside the C library.
    let libc = list
        .split_whitespace()
        .find(|word| word.ends_with("/libc.so.6"));
    let libc = Path::new(libc.context("the binary does not use glibc")?);
    let library = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [name, "=>", file, _] if file.starts_with('/') => {
            Some((file.into(), libc.with_file_name(name)))
        }
        [loader, _] if loader.starts_with('/') => Some((loader.into(), loader.into())),
        _ => None,
    };
    Ok(list.lines().filter_map(library).collect())
}

/// The default configuration of a container.
fn config(pack: &Pack, layer: &str) -> Result<Value> {
    let time = format!("@{}", pack.time);
    let created = output(Command::new("date").args(["-u", "+%Y-%m-%dT%H:%M:%SZ", "-d", &time]))?;
    let created = created.trim();
    Ok(json!({
        "architecture": pack.machine.name(),
        "os": "linux",
        "created": created,
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": [format!("/{BINARY}")],
            "WorkingDir": "/",
            // The names select which image's environment variables apply, even when the server is not PID 1.
            "Env": ["PATH=/usr/bin", "ZOOID_IMAGE=guess"],
            "ExposedPorts": {"2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}, "8080/tcp": {}},
            "Volumes": {"/data": {}, "/datalog": {}},
            "StopSignal": "SIGTERM",
            "Healthcheck": {
                "Test": ["CMD", format!("/{BINARY}"), "live"],
                "Interval": 10 * SECOND,
                "Timeout": 5 * SECOND,
                "StartPeriod": 60 * SECOND,
                "Retries": 3,
            },
            "Labels": {
                "org.opencontainers.image.title": "Zooid",
                "org.opencontainers.image.description": "A server for ZooKeeper clients",
                "org.opencontainers.image.version": pack.version,
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.created": created,
            },
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer}")]},
        "history": [{"created": created, "created_by": "cargo xtask dist"}],
    }))
}

/// Stores a content-addressed blob in the layout.
struct Blob {
    sum: String,
    size: usize,
}

impl Blob {
    fn store(layout: &Path, bytes: &[u8]) -> Result<Blob> {
        let draft = layout.join("draft");
        tree::write(&draft, bytes, 0o644)?;
        let blob = Blob {
            sum: sum(&draft)?,
            size: bytes.len(),
        };
        tree::create_dirs(&layout.join("blobs/sha256"))?;
        fs::rename(draft, layout.join(blob.path()))?;
        Ok(blob)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.sum)
    }

    fn named(&self, kind: &str) -> Value {
        json!({
            "mediaType": kind,
            "digest": format!("sha256:{}", self.sum),
            "size": self.size,
        })
    }
}

fn sum(file: &Path) -> Result<String> {
    let line = output(Command::new("sha256sum").arg(file))?;
    let sum = line.split(' ').next().unwrap_or_default();
    ensure!(sum.len() == 64, "sha256sum said {line}");
    Ok(sum.to_owned())
}
