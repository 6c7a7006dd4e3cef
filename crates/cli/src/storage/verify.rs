//! `zooid verify`: reports what is intact in a data directory and whether a server would start.

use std::path::PathBuf;
use std::process::ExitCode;

use serde_json::{Value, json};
use zooid_config::ConfigSources;
use zooid_ops::storage::verify::{
    LogReport, RepairState, Report, StartupState, verify_with_repairs,
};
use zooid_store::layout::{LOCK_FILE, ZxidFile};
use zooid_store::{DataDirs, OsFileSystem};

use crate::shared::memory_args::MemoryArgs;

/// The exit code if nothing is known about the data.
const EXIT_UNCHECKED: u8 = 2;

/// Verifies the directories of a configuration; `log_dir` overrides its dataLogDir. Exits with 0
/// only if a server would start with all its data.
pub(crate) fn run(
    sources: ConfigSources,
    log_dir: Option<PathBuf>,
    json: bool,
    memory: &MemoryArgs,
) -> ExitCode {
    let mut config = match crate::shared::server_config::load(sources) {
        Ok(loaded) => loaded.config,
        Err(error) => {
            crate::terminal::output::print_error(&format!("zooid: {error}"));
            return ExitCode::FAILURE;
        }
    };
    config.data_log_dir = log_dir.unwrap_or(config.data_log_dir);
    let dirs = DataDirs::new(&config.data_dir, Some(config.data_log_dir.clone()));
    if let Err(error) = memory.require_tree(&dirs, 1) {
        crate::terminal::output::print_error(&format!("zooid: {error}"));
        return ExitCode::from(EXIT_UNCHECKED);
    }
    let _watchdog = memory.watch(EXIT_UNCHECKED.into());
    let (report, repair) = verify_with_repairs(&OsFileSystem, &dirs, &config);
    let is_intact = report.outcome.is_ok() && repair.damage.is_none() && repair.recovery.is_none();
    let text = match json {
        true => format!("{:#}\n", to_json(&report, &repair, is_intact)),
        false => render(&report, &repair, &dirs),
    };
    crate::terminal::output::printed(&text, ExitCode::from(u8::from(!is_intact)))
}

fn to_json(report: &Report, repair: &RepairState, is_intact: bool) -> Value {
    let file = |file: &ZxidFile, defects: Vec<String>| json!({"path": file.path.to_string_lossy(), "bytes": file.len, "defects": defects});
    let snapshots = report
        .snapshots
        .iter()
        .map(|(it, contents)| file(it, texts(contents.as_ref().err())));
    let logs = report
        .logs
        .iter()
        .map(|log| file(&log.file, texts(&log.defects)));
    let state = report.outcome.as_ref().ok();
    let errors = [texts(report.outcome.as_ref().err()), texts(&repair.damage)].concat();
    json!({
        "intact": is_intact,
        "errors": errors,
        "warnings": texts(&report.warnings),
        "recovering": repair.recovery.map(|cause| cause.name()),
        "zxid": state.map(|it| format!("{:#x}", it.last_zxid)),
        "nodes": state.map(|it| it.nodes),
        "snapshots": Vec::from_iter(snapshots),
        "logs": Vec::from_iter(logs),
    })
}

fn texts(items: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    items.into_iter().map(|it| it.to_string()).collect()
}

fn render(report: &Report, repair: &RepairState, dirs: &DataDirs) -> String {
    let mut lines = Vec::new();
    if let Some(pid) = report.lock_holder {
        lines.push(format!(
            "note: process {pid} may be serving from here ({}): the files that it is writing look unfinished",
            dirs.data_dir().join(LOCK_FILE).display()
        ));
    }
    for (file, contents) in &report.snapshots {
        let status = match contents {
            Ok(counts) => format!("good, {} nodes, {} sessions", counts.nodes, counts.sessions),
            Err(defect) => defect.to_string(),
        };
        let (path, zxid, bytes) = (file.path.display(), file.zxid, file.len);
        lines.push(format!(
            "snapshot {path} (zxid {zxid:#x}, {bytes} bytes): {status}"
        ));
    }
    lines.extend(report.logs.iter().map(render_log));
    lines.extend(repair.preserved.iter().map(|copy| {
        let content = match copy.is_routine {
            true => "log entries that were not known to be committed",
            false => "data that was damaged or replaced",
        };
        format!(
            "preserved {} ({} bytes): {content}",
            copy.locations, copy.bytes
        )
    }));
    lines.extend(
        report
            .warnings
            .iter()
            .map(|warning| format!("warning: {warning}")),
    );
    lines.push(match &report.outcome {
        Ok(state) => render_state(state),
        Err(failure) => failure.to_string(),
    });
    lines.extend(
        repair
            .damage
            .iter()
            .map(|damage| format!("DAMAGED: {damage}")),
    );
    if repair.damage.is_some() || repair.recovery.is_some() {
        lines.push(format!(
            "the member would start as recovering ({}): start it, and it synchronises from a leader before it votes",
            repair.recovery.map_or("damaged", |cause| cause.name())
        ));
    }
    lines.join("\n") + "\n"
}

fn render_log(log: &LogReport) -> String {
    let range = log.zxids.map_or("no entry".to_owned(), |(first, last)| {
        format!("{} entries, zxid {first:#x} to {last:#x}", log.entries)
    });
    let defects: Vec<String> = log.defects.iter().map(ToString::to_string).collect();
    let status = match defects.is_empty() {
        true => "good".to_owned(),
        false => defects.join("; "),
    };
    format!(
        "log {} ({} bytes): {range}; {status}",
        log.file.path.display(),
        log.file.len
    )
}

fn render_state(state: &StartupState) -> String {
    let base = match &state.snapshot {
        Some(path) => path.display().to_string(),
        None => "the logs alone".to_owned(),
    };
    format!(
        "the server would start from {base} and {} log entries, up to zxid {:#x}, with {} nodes and {} sessions",
        state.log_entries, state.last_zxid, state.nodes, state.sessions
    )
}
