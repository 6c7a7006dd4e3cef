//! `zooid initialize`: creates the data directories of a new server.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use zooid_config::examine;
use zooid_runtime::startup::claim;
use zooid_store::layout::INITIALIZE;
use zooid_store::{DataDirs, FileSystem as _, OsFileSystem};

use super::stdout;
use crate::shared::server_config::Properties;

/// Create the data directories of a new server (zkServer-initialize.sh).
///
/// Creates version-2 in dataDir and dataLogDir, and the marker file `initialize`, which lets an empty server vote when
/// zookeeper.db.autocreate=false. Exit codes: 0 on success; 1 if data already exists or the configuration cannot be
/// read; 3 if a directory is unusable or locked by another process.
///
/// To write the configuration of a new ensemble, use `zooid init` instead.
#[derive(Args)]
pub(crate) struct InitializeArgs {
    /// Server configuration file.
    #[arg(
        short,
        long = "configfile",
        visible_alias = "config",
        value_name = "FILE",
        overrides_with = "config"
    )]
    config: PathBuf,
    /// Server ID to write to the myid file.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(0..))]
    myid: Option<i64>,
    /// DELETE any existing snapshots and transaction logs.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    properties: Properties,
}

pub(super) fn run(args: &InitializeArgs) -> anyhow::Result<ExitCode> {
    let mut out = stdout();
    let file = args.config.display();
    if !args.config.exists() {
        return refused(&mut out, &format!("Unable to find config file at {file}"));
    }
    let (sources, _) = args.properties.sources(Some(args.config.clone()));
    // Ignore validation problems, because `myid` usually does not exist yet.
    let Some(config) = examine(sources)
        .config
        .filter(|config| !config.data_dir.as_os_str().is_empty())
    else {
        return refused(
            &mut out,
            &format!("Unable to determine dataDir from {file}"),
        );
    };
    let (data, log) = (config.data_dir, config.data_log_dir);
    let dirs = DataDirs::new(data.clone(), Some(log.clone()));
    if args.force {
        writeln!(
            out,
            "Force enabled, data/txnlog directories will be re-initialized"
        )?;
    } else {
        for (dir, inner, name) in [
            (&data, dirs.snap_dir(), "data"),
            (&log, dirs.log_dir(), "txnlog"),
        ] {
            if inner.is_dir() {
                let text = format!(
                    "ZooKeeper {name} directory already exists at {} (or use --force to force re-initialization)",
                    dir.display()
                );
                return refused(&mut out, &text);
            }
        }
    }
    let _claim = claim::claim(&dirs, &OsFileSystem, true)?;
    if args.force {
        for dir in [dirs.snap_dir(), dirs.log_dir()] {
            fs::remove_dir_all(&dir)
                .and_then(|()| OsFileSystem.create_dirs(&dir))
                .with_context(|| format!("cannot empty {}", dir.display()))?;
        }
    }
    let myid = data.join("myid");
    match args.myid {
        Some(number) => {
            write(&myid, &format!("{number}\n"))?;
            writeln!(out, "Using myid of {number}")?;
        }
        None => {
            if myid.exists() {
                fs::remove_file(&myid)
                    .with_context(|| format!("cannot remove {}", myid.display()))?;
            }
            let myid = myid.display();
            writeln!(
                out,
                "No myid provided, be sure to specify it in {myid} if using non-standalone"
            )?;
        }
    }
    // Apache ZooKeeper's script creates the marker in dataDir, but its server looks in dataLogDir.
    write(&data.join(INITIALIZE), "")?;
    write(&dirs.initialize_marker(), "")?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn refused(out: &mut impl Write, why: &str) -> anyhow::Result<ExitCode> {
    writeln!(out, "{why}")?;
    out.flush()?;
    Ok(ExitCode::FAILURE)
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let written: io::Result<()> = fs::write(path, text);
    written.with_context(|| format!("cannot write {}", path.display()))
}
