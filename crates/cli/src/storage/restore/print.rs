//! Renders the progress and the result of a restore.

use std::io;

use serde::Serialize;
use zooid_ops::restore::{
    Change, DirectoryOptions, DirectoryRestoreResult, Event, LiveOptions, RestorePoint, SkipReason,
    Summary,
};
use zooid_subtree::display::json_line;

use crate::terminal::output::{print, print_error};
use crate::terminal::progress::{self, ProgressBar};
use crate::terminal::text::shown;

/// The maximum number of text warnings for failed nodes, and separately for kept ones.
const MAX_WARNINGS: u64 = 20;
/// Output is written once this many bytes are buffered.
const BUFFER_BYTES: usize = 32 << 10;

pub(super) fn restored(restored: &DirectoryRestoreResult, options: &DirectoryOptions) -> String {
    let DirectoryRestoreResult {
        point,
        nodes,
        expired_sessions,
        ..
    } = restored;
    let is_member = options.dirs.data_dir().join("myid").exists();
    let next = match is_member {
        true => {
            "Start it first, and then the other members with no data but myid. If one of them runs Apache ZooKeeper or an \
             earlier release, copy this dataDir and dataLogDir to it beforehand and correct myid there"
        }
        false => "Start a standalone server on it",
    };
    format!(
        "{}: {nodes} nodes as of {point}; {expired_sessions} sessions expired\n\
         {next}. Never start it alongside members that kept their data: their later writes would be lost\n\
         The policy's users and settings are those of the newest point, or of --policy-at, unless a member has saved others. \
         Check them with `zooid user list`, `zooid subtree-acl list` and `zooid reload --dry-run`\n",
        options.dirs.data_dir().display()
    )
}

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum RestoreEventJson<'a> {
    Create {
        path: &'a str,
        bytes: usize,
    },
    Alter {
        path: &'a str,
        data: bool,
        acl: bool,
    },
    Count {
        path: &'a str,
        upto: u32,
    },
    Remove {
        path: &'a str,
    },
    Protect {
        path: &'a str,
    },
    Refused {
        path: &'a str,
        why: String,
    },
    Kept {
        path: &'a str,
        why: String,
    },
    Sum {
        dry_run: bool,
        changed: bool,
        #[serde(flatten)]
        summary: &'a Summary,
        #[serde(flatten)]
        point: &'a RestorePoint,
    },
}

/// Prints the events of a restore into a running ensemble.
pub(super) struct Printer {
    json: bool,
    options: LiveOptions,
    buffer: String,
    /// The first error in writing the output. It does not interrupt the restore.
    error: Option<io::Error>,
    compared: u64,
    changes: u64,
    /// Number of kept and of failed nodes seen.
    skipped: [u64; 2],
    progress: ProgressBar,
}

impl Printer {
    pub(super) fn new(json: bool, options: LiveOptions) -> Printer {
        Printer {
            json,
            options,
            buffer: String::new(),
            error: None,
            compared: 0,
            changes: 0,
            skipped: [0; 2],
            progress: ProgressBar::start(),
        }
    }

    pub(super) fn event(&mut self, event: Event<'_>) {
        match event {
            Event::Compared(nodes) => self.compared = nodes,
            Event::Changed(path, change) => self.changed(path, change),
            Event::Skipped(path, reason) => self.skipped(path, reason),
            Event::Protected(path) if self.json => {
                self.line(&json_line(&RestoreEventJson::Protect { path }))
            }
            Event::Protected(path) => {
                let verb = if self.options.dry_run {
                    "would install"
                } else {
                    "installed"
                };
                self.line(&format!("{verb} the subtree ACL for {}", shown(path)));
            }
            Event::Reconnecting => self.warn("connection lost; comparing again to resume"),
        }
        let (compared, changes) = (self.compared, self.changes);
        (self.progress).show(|_| format!("{compared} nodes compared, {changes} changes"));
    }

    /// Prints the totals, if the restore got that far, and flushes the output.
    pub(super) fn finish(
        mut self,
        summary: Option<&Summary>,
        point: &RestorePoint,
    ) -> io::Result<()> {
        let dry_run = self.options.dry_run;
        match summary {
            Some(summary) if self.json => self.line(&json_line(&RestoreEventJson::Sum {
                dry_run,
                changed: !dry_run && summary.changes() > 0,
                summary,
                point,
            })),
            Some(summary) => self.line(&totals(summary, self.options)),
            None => {}
        }
        self.flush();
        self.error.map_or(Ok(()), Err)
    }

    fn changed(&mut self, path: &str, change: &Change) {
        self.changes += 1;
        if self.json {
            self.line(&json_line(&match *change {
                Change::Create { bytes } => RestoreEventJson::Create { path, bytes },
                Change::Update { data, acl } => RestoreEventJson::Alter {
                    path,
                    data: data.is_some(),
                    acl,
                },
                Change::RaiseCounter { next } => RestoreEventJson::Count { path, upto: next },
                Change::Delete => RestoreEventJson::Remove { path },
            }));
        } else if self.options.dry_run {
            let path = shown(path);
            self.line(&match *change {
                Change::Create { bytes } => format!("+ {path} ({bytes} bytes)"),
                Change::Update { data: None, .. } => format!("~ {path} acl"),
                Change::Update {
                    data: Some((old, new)),
                    acl,
                } => {
                    format!(
                        "~ {path} data ({old} to {new} bytes){}",
                        if acl { ", acl" } else { "" }
                    )
                }
                Change::RaiseCounter { next } => {
                    format!("~ {path} sequence counter raised to {next}")
                }
                Change::Delete => format!("- {path}"),
            });
        }
    }

    fn skipped(&mut self, path: &str, reason: &SkipReason) {
        let why = reason.to_string();
        if self.json {
            return self.line(&json_line(&match reason.is_failure() {
                true => RestoreEventJson::Refused { path, why },
                false => RestoreEventJson::Kept { path, why },
            }));
        }
        let count = &mut self.skipped[usize::from(reason.is_failure())];
        *count += 1;
        match *count {
            ..MAX_WARNINGS => self.warn(&shown(&format!("! {path}: {why}"))),
            MAX_WARNINGS => self.warn("! further nodes are not listed; --json lists all"),
            _ => {}
        }
    }

    fn warn(&mut self, text: &str) {
        progress::clear();
        print_error(text);
    }

    fn line(&mut self, line: &str) {
        self.buffer.extend([line, "\n"]);
        if self.buffer.len() > BUFFER_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        progress::clear();
        if let Err(error) = print(&std::mem::take(&mut self.buffer)) {
            self.error.get_or_insert(error);
        }
    }
}

fn totals(summary: &Summary, options: LiveOptions) -> String {
    let Summary {
        created,
        updated,
        deleted,
        counters_raised,
        ephemerals_omitted,
        failed,
        blocked,
        ..
    } = *summary;
    let verb = if options.dry_run {
        "would be created"
    } else {
        "created"
    };
    let mut text = match summary.changes() + failed {
        0 => "nothing differs".to_owned(),
        _ => format!("{created} nodes {verb}, {updated} changed, {deleted} removed"),
    };
    if counters_raised > 0 {
        text += &format!("; {counters_raised} sequence counters raised");
    }
    if ephemerals_omitted > 0 {
        text += &format!("; {ephemerals_omitted} ephemeral nodes are not restored");
    }
    if failed > 0 {
        text += &format!("; {failed} FAILED, {blocked} more not attempted");
    }
    if options.dry_run && summary.changes() > 0 {
        text += "\nnothing was changed: run it without --dry-run";
        if summary.mass_delete && deleted > options.allow_deletes {
            text += &format!(
                ", and with --allow-deletes {deleted}, because it deletes more than half of the nodes"
            );
        }
    }
    text
}
