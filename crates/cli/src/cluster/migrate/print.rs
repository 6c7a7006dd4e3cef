//! Renders migration plans as text and JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use serde::Serialize;
use zooid_health::{
    Finding, Level, MemberSample, MemberSummary, SIZES, ServerReport, Survey, worst,
};
use zooid_ops::migrate::{AclScanReport, SettingsComparison, Target, steps};
use zooid_probe::hosts::host_of;
use zooid_store::DataDirs;

use crate::shared::ensemble::print::findings;

pub(super) fn report(
    ensemble: &Survey,
    settings: &SettingsComparison,
    found: &[Finding],
    to: Target,
) -> String {
    let target = if to == Target::Java { " --to java" } else { "" };
    let steps = steps(ensemble, to, &[]);
    let mut out = members(ensemble);
    let _ = write!(out, "\n{}", ensemble.describe_size());
    let _ = write!(out, "\nFindings\n{}", findings(found));
    out += &additions(settings);
    if steps.is_empty() {
        let _ = writeln!(out, "\nNothing to do: every member is {}.", to.name());
    } else {
        let _ = writeln!(out, "\nOrder, one at a time");
        for (at, step) in steps.iter().enumerate() {
            let name = step.member.name();
            let _ = writeln!(
                out,
                "  {}. {name}, {}: {}",
                at + 1,
                step.report,
                step.reason
            );
        }
    }
    let count = |level| found.iter().filter(|one| one.level == level).count();
    let _ = match worst(found) {
        Level::Blocker => writeln!(
            out,
            "\nNOT SAFE: {}. Stop no member yet.",
            counted(count(Level::Blocker), "blocker")
        ),
        _ if steps.is_empty() => Ok(()),
        Level::Risk => writeln!(
            out,
            "\nMigration is possible, with {} to review first. Next: zooid migrate follow{target}",
            counted(count(Level::Risk), "risk")
        ),
        _ => writeln!(out, "\nSafe. Next: zooid migrate follow{target}"),
    };
    out
}

/// Formats the lines that Zooid needs. They are never wrapped, so that they can be copied.
pub(super) fn additions(settings: &SettingsComparison) -> String {
    let mut out = String::new();
    for addition in &settings.additions {
        let (file, members) = (addition.file, addition.members.join(", "));
        let _ = writeln!(
            out,
            "\nAppend to {file} in the configuration directory of {members}"
        );
        for line in &addition.lines {
            let _ = writeln!(out, "  {line}");
        }
        if file == "zoo.cfg" {
            out += "If its last line sets dynamicConfigFile, insert them before that line.\n";
        }
        if addition.lines.iter().any(|line| line.starts_with('#')) {
            out += "Replace each <value> with that of the Java server, and uncomment its line.\n";
        }
    }
    out
}

fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn members(ensemble: &Survey) -> String {
    let rows: Vec<[String; 5]> = ensemble
        .members()
        .map(|member| match &member.report {
            Ok(server) => [
                member.name(),
                server.to_string(),
                server.mode.clone(),
                format!("0x{:x}", server.zxid),
                server.connections.to_string(),
            ],
            Err(failure) => [
                member.name(),
                "?".to_owned(),
                failure.to_string(),
                String::new(),
                String::new(),
            ],
        })
        .collect();
    let head = ["member", "kind", "role", "zxid", "connections"].map(str::to_owned);
    let mut widths = [0; 5];
    for row in rows.iter().chain([&head]) {
        for (width, cell) in widths.iter_mut().zip(row) {
            // An error in the role column must not widen the table.
            *width = (*width).max(cell.chars().count().min(30));
        }
    }
    let mut out = String::new();
    for row in [&head].into_iter().chain(&rows) {
        let cells: Vec<String> = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        let _ = writeln!(out, "{}", cells.join("  ").trim_end());
    }
    out
}

#[derive(Serialize)]
struct PlanJson<'a> {
    to: String,
    safe: bool,
    members: Vec<MemberSummary>,
    sizes: BTreeMap<&'static str, Option<i64>>,
    acls: Option<&'a AclScanReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<&'a SettingsComparison>,
    findings: &'a [Finding],
    steps: Vec<StepJson<'a>>,
}

#[derive(Serialize)]
struct StepJson<'a> {
    id: Option<i64>,
    address: &'a str,
    role: &'a str,
    why: &'a str,
}

pub(super) fn json(
    ensemble: &Survey,
    acls: Option<&AclScanReport>,
    settings: Option<&SettingsComparison>,
    findings: &[Finding],
    to: Target,
) -> serde_json::Result<String> {
    let steps = steps(ensemble, to, &[]).into_iter().map(|step| StepJson {
        id: step.member.id,
        address: &step.member.address,
        role: &step.report.mode,
        why: step.reason,
    });
    let plan = PlanJson {
        to: to.name().to_lowercase(),
        safe: worst(findings) < Level::Blocker,
        members: ensemble.members().map(MemberSample::summary).collect(),
        sizes: SIZES
            .iter()
            .map(|(_, name)| (*name, ensemble.size(name)))
            .collect(),
        acls,
        settings,
        findings,
        steps: steps.collect(),
    };
    Ok(serde_json::to_string_pretty(&plan)? + "\n")
}

/// Returns the commands that an operator runs on a member's host.
pub(super) fn instructions(
    member: &MemberSample,
    server: Option<&ServerReport>,
    to: Target,
    config: Option<&Path>,
) -> String {
    let file = config.map_or("zoo.cfg".to_owned(), |file| file.display().to_string());
    let data = server
        .and_then(|server| server.conf.get())
        .and_then(|conf| conf.get("dataDir"))
        .map(Path::new)
        .map(|dir| DataDirs::outer(dir).unwrap_or(dir).display().to_string());
    let (stop, start) = match to {
        Target::Zooid => (
            "zkServer.sh stop   (or: systemctl stop zookeeper)",
            format!("zooid serve --config {file}   (or: systemctl start zooid)"),
        ),
        Target::Java => (
            "systemctl stop zooid   (or: send the process SIGTERM)",
            format!("zkServer.sh start {file}   (or: systemctl start zookeeper)"),
        ),
    };
    let mut out = format!("  on {}:\n", host_of(&member.address));
    let mut line = |what: &str, command: &str| {
        let _ = writeln!(out, "    {what:15}{command}");
    };
    if to == Target::Zooid {
        line("check first:", &format!("zooid check-config {file}"));
    }
    line(&format!("stop {}:", to.other().name()), stop);
    if to == Target::Zooid {
        line("check data:", &format!("zooid verify --config {file}"));
    }
    line(&format!("start {}:", to.name()), &start);
    let data = data.map_or(String::new(), |data| format!(" ({data})"));
    let _ = writeln!(
        out,
        "    Keep the configuration file and the data directory{data}."
    );
    out
}
