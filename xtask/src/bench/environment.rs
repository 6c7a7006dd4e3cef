//! Describes the machine and the versions of a run.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::cluster::etcd;
use super::results::Recorder;
use super::{JAVA_RELEASE, Options};
use crate::{repo, target, zooid};

pub(crate) fn record(options: &Options, recorder: &Recorder) -> Result<()> {
    recorder.fact("Command", &format!("`{}`, {}", options.command(), date()?))?;
    let file_system = said(Command::new("df").arg("--output=fstype").arg(target()))?;
    let file_system = file_system.lines().last().unwrap_or("unknown file system");
    recorder.fact("Machine", &format!("{}, {file_system}", machine()?))?;
    recorder.fact(
        "Zooid",
        &format!("{}, commit {}", version(&zooid())?, commit()?),
    )?;
    let java = version(Path::new("java"))?;
    recorder.fact("ZooKeeper", &format!("{JAVA_RELEASE} on {java}"))?;
    if let Some(etcd) = recorder.attempt("the installation of etcd", etcd())? {
        recorder.fact("etcd", version(&etcd)?.trim_start_matches("etcd Version: "))?;
    }
    Ok(())
}

/// The first line that a program prints for `--version`.
fn version(program: &Path) -> Result<String> {
    Ok(first_line(&said(Command::new(program).arg("--version"))?))
}

pub(crate) fn machine() -> Result<String> {
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or("unknown processor", |(_, name)| name);
    let cores = std::thread::available_parallelism()?;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let memory = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let memory = memory.lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?;
        kib.parse::<u64>().ok()
    });
    Ok(format!(
        "{cores} cores of {model}, {} GiB, Linux {}",
        memory.unwrap_or(0) >> 20,
        kernel.trim()
    ))
}

pub(crate) fn date() -> Result<String> {
    said(Command::new("date").args(["-u", "+%Y-%m-%d %H:%M UTC"]))
}

fn commit() -> Result<String> {
    let git = ["describe", "--always", "--dirty", "--exclude=*"];
    said(Command::new("git").args(git).current_dir(repo()))
}

fn said(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or("unknown").to_owned()
}
