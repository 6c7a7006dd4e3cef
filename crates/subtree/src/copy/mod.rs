//! Copies, moves and imports subtrees with their data, ACLs and sequence counters.
//!
//! A copy skips destination nodes that are already equal, so repeating it resumes it.

mod extra;
mod relocate;

use std::collections::{HashMap, HashSet};
use std::mem::take;

use zooid_client::{Client, CreateMode, Error};
use zooid_proto::path::{parent, validate};

use crate::acl;
use crate::export::Entry;
use crate::path::{absolute, is_within};
use crate::read::{MAX_IN_FLIGHT, Node, NodeReadResult, ReadFields, read_nodes};
use crate::sequence::Counters;
use crate::source::{Item, Source};
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::write::{BatchWriter, Write};
pub use extra::{delete_extra_nodes, find_extra_nodes};
pub use relocate::{MovePhase, move_subtree};

/// The maximum amount of data that waits for the lookup of its destination.
const MAX_PENDING_BYTES: usize = 4 << 20;

/// Options of [`copy`].
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyOptions {
    /// Replaces data and ACLs that differ, instead of reporting a conflict.
    pub overwrite: bool,
    /// Creates ephemeral nodes in this session, instead of skipping them.
    pub ephemerals: bool,
}

/// What a copy skipped, apart from the problems in the tracker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopyReport {
    /// Whether the destination's root existed before.
    pub destination_existed: bool,
    /// Ephemeral nodes that were skipped.
    pub ephemerals_skipped: u64,
    /// Existing nodes that kept non-default data or a non-default ACL, because the file omits it.
    pub partially_specified: u64,
}

/// Copies `source` to the path `to`, whose parent must exist.
///
/// # Errors
/// The destination is invalid, the source fails, the session was lost, or too many nodes have a
/// problem.
pub async fn copy(
    client: &Client,
    source: &mut Source,
    to: &str,
    options: CopyOptions,
    tracker: &mut ProgressTracker,
) -> Result<CopyReport, OperationError> {
    check_destination(client, to).await?;
    let mut copier = Copier {
        client,
        tracker,
        options,
        writer: BatchWriter::new(client),
        pending: Vec::new(),
        pending_bytes: 0,
        created: None,
        report: CopyReport::default(),
    };
    let mut counters = SourceCounters {
        is_file: source.as_file().is_some(),
        ..SourceCounters::default()
    };
    while let Some(item) = source.next(copier.tracker).await? {
        let Item::Entry(entry) = item else { continue };
        let path = absolute(to, &entry.path);
        counters.add(&path, &entry);
        if entry.ephemeral && !options.ephemerals {
            copier.report.ephemerals_skipped += 1;
            copier.tracker.progress();
        } else if let Some(user) = entry.masked_user() {
            let path = source.display_path(&entry.path);
            copier.tracker.problem(Problem::MaskedAcl { path, user })?;
        } else {
            copier.push(path, entry).await?;
        }
    }
    copier.flush().await?;
    let (writer, report) = (copier.writer, copier.report);
    tracker.finish(writer).await?;
    counters.raise(client, tracker).await?;
    Ok(report)
}

async fn check_destination(client: &Client, to: &str) -> Result<(), OperationError> {
    if let Err(source) = validate(to) {
        let (op, path) = ("Create", to.to_owned());
        return Err(Error::Path { op, path, source }.into());
    }
    match parent(to) {
        Some(parent) if !exists(client, parent).await? => Err(OperationError::Precondition(
            format!("Node does not exist: {parent} (create it first)"),
        )),
        _ => Ok(()),
    }
}

async fn exists(client: &Client, path: &str) -> Result<bool, Error> {
    let visit = crate::read::read_node(client, path, ReadFields::STAT).await?;
    Ok(visit.is_some())
}

/// Derives the sequence counters of the originals from their entries.
#[derive(Default)]
struct SourceCounters {
    known: Counters,
    /// Bounds from names that look sequential, for sources that record no counters.
    inferred: Counters,
    /// An export omits a counter that equals the number of children, including skipped ones.
    children: HashMap<String, u32>,
    is_file: bool,
}

impl SourceCounters {
    fn add(&mut self, path: &str, entry: &Entry) {
        self.known.require(path, entry.next_sequence.unwrap_or(0));
        let is_root = entry.path.is_empty();
        if let Some(parent) = parent(path).filter(|_| self.is_file && !is_root) {
            *self.children.entry(parent.to_owned()).or_default() += 1;
        }
        // The root's parent is not copied, but its later children must not collide with the root.
        if self.is_file || is_root {
            self.inferred.require_after(path);
        }
    }

    async fn raise(mut self, client: &Client, tracker: &mut ProgressTracker) -> Result<(), Error> {
        for (path, count) in self.children {
            self.known.require(&path, count);
        }
        let mut reported = HashSet::new();
        for (counters, inferred) in [(self.known, false), (self.inferred, true)] {
            let failures = counters.raise_counting(client, &mut tracker.counters_raised);
            for failure in failures.await? {
                if reported.insert(failure.path.clone()) {
                    tracker.counter_failed(failure, inferred);
                }
            }
        }
        Ok(())
    }
}

fn create(path: String, entry: Entry) -> Write {
    Write::Create {
        path,
        acl: entry.acl(),
        data: entry.data.flatten(),
        mode: match entry.ephemeral {
            true => CreateMode::Ephemeral,
            false => CreateMode::Persistent,
        },
    }
}

struct Copier<'a> {
    client: &'a Client,
    tracker: &'a mut ProgressTracker,
    options: CopyOptions,
    writer: BatchWriter<bool>,
    /// Entries, with their destination paths, whose destinations have not been read yet.
    pending: Vec<(String, Entry)>,
    pending_bytes: usize,
    /// The last subtree found to be missing. Its descendants need no lookup.
    created: Option<String>,
    report: CopyReport,
}

impl Copier<'_> {
    async fn push(&mut self, path: String, entry: Entry) -> Result<(), OperationError> {
        self.pending_bytes += entry.data().map_or(0, <[u8]>::len);
        self.pending.push((path, entry));
        if self.pending.len() >= MAX_IN_FLIGHT || self.pending_bytes >= MAX_PENDING_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    fn is_new(&self, path: &str) -> bool {
        (self.created.as_ref()).is_some_and(|root| is_within(path, root))
    }

    async fn flush(&mut self) -> Result<(), OperationError> {
        self.pending_bytes = 0;
        let pending = take(&mut self.pending);
        let paths = pending.iter().map(|(path, _)| path);
        let lookups: Vec<String> = paths.filter(|path| !self.is_new(path)).cloned().collect();
        let visits = read_nodes(self.client, lookups, ReadFields::CONTENT).await?;
        let mut visits = visits.into_iter().flatten().peekable();
        for (path, entry) in pending {
            let existing = visits.next_if(|visit| visit.path() == path);
            self.report.destination_existed |= existing.is_some() && entry.path.is_empty();
            match existing {
                Some(NodeReadResult::Node(node)) => self.update(node, entry).await?,
                Some(NodeReadResult::Unreadable(_)) => {
                    self.tracker.problem(Problem::Unreadable(path))?
                }
                None => {
                    if !self.is_new(&path) {
                        self.created = Some(path.clone());
                    }
                    self.writer.push(create(path, entry), true).await?;
                }
            }
            self.tracker.collect(&mut self.writer)?;
        }
        Ok(())
    }

    async fn update(&mut self, node: Node, entry: Entry) -> Result<(), OperationError> {
        let keeps_data = entry.data.is_none() && node.data.is_some();
        let keeps_acl = entry.acl.is_none() && node.acl != zooid_client::acl::open();
        self.report.partially_specified += u64::from(keeps_data || keeps_acl);
        let data = entry.data.filter(|data| *data != node.data);
        let acl = entry.acl.filter(|acl| !acl::same(acl, &node.acl));
        let (path, data_differs) = (node.path, data.is_some());
        if !data_differs && acl.is_none() {
            self.tracker.progress();
            return Ok(());
        }
        if !self.options.overwrite {
            return self
                .tracker
                .problem(Problem::Conflict { path, data_differs });
        }
        let set_acl = |acl, earlier: bool| Write::SetAcl {
            path: path.clone(),
            acl,
            version: Some(match earlier {
                true => zooid_proto::version::next(node.stat.aversion),
                false => node.stat.aversion,
            }),
        };
        let set_data = |data| Write::SetData {
            path: path.clone(),
            data,
            version: Some(node.stat.version),
        };
        match (data, acl) {
            (Some(data), Some(acl)) => {
                let first = acl::transitional(&node.acl, &acl);
                let last = set_acl(acl, first.is_some());
                let mut writes = Vec::from_iter(first.map(|acl| (set_acl(acl, false), false)));
                writes.extend([(set_data(data), false), (last, true)]);
                self.writer.send_dependent(writes).await?;
            }
            (Some(data), None) => self.writer.push(set_data(data), true).await?,
            (None, Some(acl)) => self.writer.push(set_acl(acl, false), true).await?,
            (None, None) => {}
        }
        Ok(())
    }
}
