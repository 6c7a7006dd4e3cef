//! Formats the results of `zooid backup` for a terminal.

use std::fmt::Write as _;

use zooid_backup::{KeyRange, PointInTime};
use zooid_ops::ListingWithKeys;
use zooid_ops::backup::{CreatedBackup, DAMAGE_ADVICE, Verification};

use crate::terminal::text;

pub(super) fn created(location: &str, created: &CreatedBackup) -> String {
    let (bytes, time) = (
        text::bytes(created.bytes),
        PointInTime::Time(created.time_ms),
    );
    let claim = match created.error {
        None => "can be restored up to",
        Some(_) => "ends at",
    };
    let mut out = format!(
        "{location}: {bytes} added, {claim} zxid {} of {time}\n",
        created.zxid
    );
    warnings(&mut out, &created.notes);
    out
}

pub(super) fn listing(location: &str, all: &ListingWithKeys) -> String {
    let listing = &all.listing;
    let bytes = listing.timelines.iter().map(|line| line.bytes).sum();
    let mut out = format!("{location}: {}\n", text::bytes(bytes));
    for line in &listing.timelines {
        let _ = writeln!(
            out,
            "\ntimeline {}: {}; snapshots: {}, log segments: {}",
            line.timeline,
            text::bytes(line.bytes),
            line.snapshots,
            line.segments
        );
        for range in &line.restorable {
            let _ = match (range.start(), range.end()) {
                (start, end) if start == end => writeln!(out, "  {start}"),
                (start, end) => writeln!(out, "  {start} to\n  {end}"),
            };
        }
        if let Some((history, first)) = all.keys.get(&line.timeline).zip(line.restorable.first()) {
            keys(&mut out, &history.0, first.from_zxid.0);
        }
        if let Some(other) = &line.continued_in {
            let _ = writeln!(out, "  continued in timeline {other}");
        }
        warnings(&mut out, &line.problems());
    }
    for name in &listing.foreign {
        let _ = writeln!(out, "! not part of a backup: {}", text::shown(name));
    }
    out
}

/// Names the keys of the points from the zxid `first` onwards.
fn keys(out: &mut String, ranges: &[KeyRange], first: i64) {
    let recorded = ranges.first().and_then(|range| range.from_zxid);
    if recorded.is_none_or(|from| from.0 > first) {
        let _ = writeln!(out, "  key from zxid {first:#x}: none, or not recorded");
    }
    for range in ranges {
        let names = Vec::from_iter(range.recipients.iter().map(|it| text::shown(it))).join(" or ");
        let after = range.after_zxid;
        if (range.from_zxid).is_none_or(|from| from.0 > first.max(after.0 + 1)) {
            let _ = writeln!(
                out,
                "  key after zxid {after}: the previous one, and {names}"
            );
        }
        if let Some(from) = range.from_zxid {
            let _ = writeln!(out, "  key from zxid {:#x}: {names}", from.0.max(first));
        }
    }
}

pub(super) fn verification(location: &str, verification: &Verification) -> String {
    let mut out = String::new();
    warnings(&mut out, &verification.problems);
    if !verification.damaged.is_empty() {
        let _ = writeln!(out, "{DAMAGE_ADVICE}");
    }
    for range in &verification.restorable {
        let (timeline, time) = (&range.timeline, PointInTime::Time(range.to_ms));
        let _ = writeln!(
            out,
            "timeline {timeline}: restorable up to {time} (zxid {})",
            range.to_zxid
        );
    }
    if !verification.is_intact && !verification.restorable.is_empty() {
        out.push_str("Some earlier points may not be restorable: see the problems above.\n");
    }
    let state = if verification.is_intact {
        "intact"
    } else {
        "NOT intact"
    };
    let _ = writeln!(
        out,
        "{location}: {state}; {} objects read, {} transactions replayed",
        verification.objects, verification.transactions
    );
    out
}

fn warnings(out: &mut String, lines: &[String]) {
    for line in lines {
        let _ = writeln!(out, "! {}", text::shown(line));
    }
}
