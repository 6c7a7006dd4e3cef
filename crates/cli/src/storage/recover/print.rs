//! Renders the assessment and the result of a recovery.

use serde::Serialize;
use zooid_model::id::HexId;
use zooid_ops::addresses::members::RunningMember;
use zooid_ops::recover::{Assessment, MemberData, Recovery, server_names};

use crate::shared::ensemble::print::wrap;
use crate::shared::repair_output;

/// The line width in columns.
const WIDTH: usize = 108;

/// `is_alone` is `None` if `--alone` is not available.
pub(super) fn text(
    assessment: &Assessment,
    recovery: Option<&Recovery>,
    is_alone: Option<bool>,
    command: &str,
) -> String {
    let mut out = String::new();
    for id in assessment.membership.members.keys() {
        let state = match (data_of(assessment, *id), assessment.running.get(id)) {
            (Some(data), _) => describe_data(data),
            (None, Some(member)) => describe_running(member),
            (None, None) => "does not answer, and its data is not available".to_owned(),
        };
        wrap(&mut out, "  ", &format!("server.{id}: {state}"), WIDTH);
    }
    if let Some(recovery) = recovery {
        result(&mut out, assessment, recovery);
        match is_alone {
            Some(true) => steps_alone(&mut out, assessment),
            _ => next_steps(&mut out, assessment),
        }
    } else if assessment.blockers.is_empty() {
        if is_alone == Some(false) && !assessment.absent.is_empty() {
            let text = "This plan keeps all members, so the ensemble serves once a quorum of them runs again. Add --alone to \
                        serve from one member at once, and rebuild with `zooid member add`.";
            paragraph(&mut out, text);
        }
        proposal(&mut out, assessment);
        out += &format!("  {command}\n");
    } else {
        paragraph(&mut out, "NOTHING WAS CHANGED. A recovery is not safe now:");
        for blocker in &assessment.blockers {
            wrap(&mut out, "  - ", blocker, WIDTH);
        }
        if let Some(id) = assessment.newer_running_member() {
            paragraph(&mut out, &format!("server.{id} has the latest data."));
        }
    }
    out
}

fn paragraph(out: &mut String, text: &str) {
    out.push('\n');
    wrap(out, "", text, WIDTH);
}

fn data_of(assessment: &Assessment, id: i64) -> Option<&MemberData> {
    assessment.data.iter().find(|data| data.id == id)
}

fn describe_data(data: &MemberData) -> String {
    let time = data
        .time_ms
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!(
        "{}, {} nodes, last transaction {:#x}{}, epoch {}{}",
        data.dirs.data_dir().display(),
        data.nodes,
        data.last_zxid,
        time.map_or(String::new(), |time| format!(" of {time}")),
        data.current_epoch,
        if data.was_recovered {
            "; recovered before"
        } else {
            ""
        },
    )
}

fn describe_running(member: &RunningMember) -> String {
    let state = match member.is_serving {
        Some(true) => " and is serving",
        Some(false) => " and has no quorum",
        None => {
            return format!(
                "{} accepts connections, but no member answered",
                member.address
            );
        }
    };
    let zxid = member.zxid.map_or(String::new(), |zxid| {
        format!("; its last transaction is {zxid:#x}")
    });
    format!("runs at {}{state}{zxid}", member.address)
}

fn possible_loss(assessment: &Assessment) -> String {
    match assessment.may_lose_writes {
        true => format!(
            "Writes after {:#x} may be lost: members that are absent or recovering form a quorum, and may have \
             acknowledged an unknown number of them.",
            assessment.latest.last_zxid
        ),
        false => {
            "No acknowledged write is lost: every quorum includes a member whose data is available."
                .to_owned()
        }
    }
}

fn proposal(out: &mut String, assessment: &Assessment) {
    let id = assessment.latest.id;
    paragraph(
        out,
        &format!("server.{id} has the latest data. A new ensemble would start from it."),
    );
    paragraph(out, &possible_loss(assessment));
    if !assessment.absent.is_empty() {
        let text = format!(
            "First make sure that {} will never start with the old data, because that could cause a split brain. If one \
             of those disks is still readable, copy its data directory here and name it too: it may have newer data.",
            server_names(&assessment.absent)
        );
        paragraph(out, &text);
    }
    paragraph(out, "Nothing was changed. To recover, run:");
}

fn result(out: &mut String, assessment: &Assessment, recovery: &Recovery) {
    let Recovery {
        epoch,
        expired_sessions,
        record,
    } = recovery;
    let done = format!(
        "Done. {} starts a new ensemble in epoch {epoch}; {expired_sessions} sessions were expired. The recovery is \
         recorded in {record}.",
        assessment.latest.dirs.data_dir().display()
    );
    let zxids = repair_output::first_zxid(*epoch);
    for text in [done, possible_loss(assessment), zxids] {
        paragraph(out, &text);
    }
}

fn steps_alone(out: &mut String, assessment: &Assessment) {
    let id = assessment.latest.id;
    let own = &assessment.membership.members[&id];
    *out += &format!("\nThe only member is:\n  server.{id}={own}\n");
    let text = "Start it on that host, and then run `zooid member add HOST` for each further member. Run `zooid reset` \
                on a former member before you add it, and keep it stopped until then. With --peers, start the other \
                pods with empty volumes instead.";
    paragraph(out, text);
}

fn next_steps(out: &mut String, assessment: &Assessment) {
    let dirs = &assessment.latest.dirs;
    *out += &format!("\n{}", repair_output::members(&assessment.membership));
    let mut paragraphs = vec![
        "Next, in this order:".to_owned(),
        "1. If the members change, list them in each zoo.cfg, or in the file that its dynamicConfigFile names.".to_owned(),
        format!(
            "2. If other members run Apache ZooKeeper or an earlier release, copy {} to each before you start any, \
             replacing what is there. They could otherwise form a quorum with an empty tree.",
            dirs.snap_dir().display()
        ),
    ];
    if dirs.data_dir() != dirs.data_log_dir() {
        paragraphs.push(
            "If those members have a separate dataLogDir, empty it: the copy has the full state."
                .to_owned(),
        );
    }
    paragraphs.push("3. Start this member first. Empty and recovering members then join it. Check them with: zooid status".to_owned());
    if !assessment.absent.is_empty() {
        paragraphs.push(format!(
            "4. If {} ever return, run `zooid reset` on them before they start. To list the writes that only they \
             have, run: zooid restore --data-dir OLD --into HOST:PORT --keep-new --dry-run",
            server_names(&assessment.absent)
        ));
    }
    for text in paragraphs {
        paragraph(out, &text);
    }
}

#[derive(Serialize)]
struct ReportJson<'a> {
    members: Vec<MemberJson<'a>>,
    best: i64,
    absent: &'a [i64],
    writes_may_be_missing: bool,
    forbidden: &'a [String],
    done: Option<&'a Recovery>,
    changed: bool,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: i64,
    runs_at: Option<&'a str>,
    serves: Option<bool>,
    says_zxid: Option<HexId>,
    data: Option<DataJson>,
}

#[derive(Serialize)]
struct DataJson {
    dir: String,
    nodes: usize,
    last_zxid: HexId,
    time_ms: Option<i64>,
    epoch: i64,
}

pub(super) fn json(assessment: &Assessment, done: Option<&Recovery>) -> serde_json::Result<String> {
    let members = assessment.membership.members.keys().map(|&id| {
        let running = assessment.running.get(&id);
        MemberJson {
            id,
            runs_at: running.map(|member| member.address.as_str()),
            serves: running.and_then(|member| member.is_serving),
            says_zxid: running.and_then(|member| member.zxid).map(HexId),
            data: data_of(assessment, id).map(|data| DataJson {
                dir: data.dirs.data_dir().display().to_string(),
                nodes: data.nodes,
                last_zxid: HexId(data.last_zxid),
                time_ms: data.time_ms,
                epoch: data.current_epoch,
            }),
        }
    });
    let report = ReportJson {
        members: members.collect(),
        best: assessment.latest.id,
        absent: &assessment.absent,
        writes_may_be_missing: assessment.may_lose_writes,
        forbidden: &assessment.blockers,
        done,
        changed: done.is_some(),
    };
    Ok(serde_json::to_string_pretty(&report)? + "\n")
}
