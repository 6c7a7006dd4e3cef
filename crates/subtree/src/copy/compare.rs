//! Pairs the entries of a source with the nodes of its destination, for both the plan and the writes of a copy.

use std::collections::{HashMap, VecDeque};

use zooid_client::internal::server_path;
use zooid_client::{Acl, Client};
use zooid_proto::path::parent;

use super::{CopyOptions, CopyReport, Ephemerals};
use crate::acl;
use crate::export::Entry;
use crate::path::{absolute, is_reserved, is_within};
use crate::preflight::is_working_acl;
use crate::read::{MAX_IN_FLIGHT, Node, NodeReadResult, ReadFields, read_nodes};
use crate::sequence::Counters;
use crate::source::{Item, Source};
use crate::tracker::{OperationError, Problem, ProgressTracker};

/// The maximum amount of data that waits for the lookup of its destination.
const MAX_PENDING_BYTES: usize = 4 << 20;

/// A node of the source, and what its destination needs.
pub(super) struct Pair {
    /// The destination.
    pub(super) path: String,
    pub(super) entry: Entry,
    /// Whether the copy creates children below it or raises its counter.
    pub(super) is_parent: bool,
    pub(super) action: Action,
}

pub(super) enum Action {
    Create,
    /// Replaces what differs, which may be nothing.
    Update {
        node: Box<Node>,
        data: bool,
        acl: bool,
    },
}

impl Pair {
    pub(super) fn is_unchanged(&self) -> bool {
        matches!(
            self.action,
            Action::Update {
                data: false,
                acl: false,
                ..
            }
        )
    }

    /// Returns the ACL that the destination has afterwards.
    pub(super) fn final_acl(&self) -> Vec<Acl<'static>> {
        match &self.action {
            Action::Update {
                node, acl: false, ..
            } => node.acl.clone(),
            _ => self.entry.acl(),
        }
    }
}

/// One pass over a source. It reports the nodes that cannot be copied, and yields the others.
pub(super) struct Comparison<'a> {
    client: &'a Client,
    source: &'a mut Source,
    to: &'a str,
    options: CopyOptions,
    ready: VecDeque<Pair>,
    /// The last subtree found to be missing. Its descendants need no lookup.
    missing: Option<String>,
    pub(super) report: CopyReport,
    counters: Counters,
    /// The number of children of each parent, with skipped ones. An export omits a counter that equals it.
    pub(super) children: HashMap<String, u32>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(
        client: &'a Client,
        source: &'a mut Source,
        to: &'a str,
        options: CopyOptions,
    ) -> Comparison<'a> {
        Comparison {
            client,
            source,
            to,
            options,
            ready: VecDeque::new(),
            missing: None,
            report: CopyReport::default(),
            counters: Counters::default(),
            children: HashMap::new(),
        }
    }

    pub(super) async fn next(
        &mut self,
        tracker: &mut ProgressTracker,
    ) -> Result<Option<Pair>, OperationError> {
        while self.ready.is_empty() {
            let pending = self.read_source(tracker).await?;
            if pending.is_empty() {
                break;
            }
            self.look_up(pending, tracker).await?;
        }
        Ok(self.ready.pop_front())
    }

    /// Returns the counters of the originals.
    pub(super) fn into_counters(mut self) -> Counters {
        for (path, count) in self.children {
            self.counters.require(&path, count);
        }
        self.counters
    }

    async fn read_source(
        &mut self,
        tracker: &mut ProgressTracker,
    ) -> Result<Vec<(String, Entry)>, OperationError> {
        let (mut pending, mut bytes) = (Vec::new(), 0);
        let is_top = server_path(self.client, self.to) == "/";
        while pending.len() < MAX_IN_FLIGHT
            && bytes < MAX_PENDING_BYTES
            && let Some(item) = self.source.next(tracker).await?
        {
            let Item::Entry(entry, _) = item else {
                continue;
            };
            let path = absolute(self.to, &entry.path);
            if is_top && is_reserved(&path) {
                // An export of format 1 has the `/zooid` of its own ensemble.
                match self
                    .source
                    .as_file()
                    .is_some_and(|file| file.is_complete().is_none())
                {
                    true => self.report.system_nodes_skipped += 1,
                    false => tracker.problem(Problem::Reserved(path))?,
                }
                continue;
            }
            self.counters
                .require(&path, entry.next_sequence.unwrap_or(0));
            if let Some(parent) = parent(&path).filter(|_| !entry.path.is_empty()) {
                match self.children.get_mut(parent) {
                    Some(count) => *count += 1,
                    None => _ = self.children.insert(parent.to_owned(), 1),
                }
            }
            if entry.is_ephemeral() && self.options.ephemerals == Ephemerals::Refuse {
                return Err(super::ephemeral_error(
                    &self.source.display_path(&entry.path),
                ));
            } else if entry.is_ephemeral() && self.options.ephemerals == Ephemerals::Skip {
                self.report.ephemerals_skipped += 1;
            } else if let Some(user) = entry.masked_user() {
                let path = self.source.display_path(&entry.path);
                tracker.problem(Problem::MaskedAcl { path, user })?;
            } else {
                bytes += entry.data().map_or(0, <[u8]>::len);
                pending.push((path, entry));
            }
        }
        Ok(pending)
    }

    fn is_missing(&self, path: &str) -> bool {
        (self.missing.as_ref()).is_some_and(|root| is_within(path, root))
    }

    async fn look_up(
        &mut self,
        pending: Vec<(String, Entry)>,
        tracker: &mut ProgressTracker,
    ) -> Result<(), OperationError> {
        let paths = pending.iter().map(|(path, _)| path);
        let lookups: Vec<String> = paths
            .filter(|path| !self.is_missing(path))
            .cloned()
            .collect();
        let visits = read_nodes(self.client, lookups, ReadFields::CONTENT).await?;
        let mut visits = visits.into_iter().flatten().peekable();
        for (path, entry) in pending {
            let action = match visits.next_if(|visit| visit.path() == path) {
                Some(NodeReadResult::Node(node)) => self.update(node, &entry),
                Some(NodeReadResult::Unreadable(node)) => Err(Problem::Unreadable(node.path)),
                None => {
                    if !self.is_missing(&path) {
                        self.missing = Some(path.clone());
                    }
                    self.report.untyped += u64::from(entry.mode.is_none());
                    Ok(Action::Create)
                }
            };
            let is_parent = entry.next_sequence.is_some_and(|next| next > 0)
                || (self.source.as_file()).is_some_and(|file| file.has_children(&entry.path));
            match action {
                Ok(action) => self.ready.push_back(Pair {
                    path,
                    entry,
                    is_parent,
                    action,
                }),
                Err(problem) => tracker.problem(problem)?,
            }
        }
        Ok(())
    }

    fn update(&mut self, node: Node, entry: &Entry) -> Result<Action, Problem> {
        let keeps_data = entry.data.is_none() && node.data.is_some();
        let keeps_acl = entry.acl.is_none() && node.acl != zooid_client::acl::open();
        self.report.partially_specified += u64::from(keeps_data || keeps_acl);
        let data = entry.data.as_ref().is_some_and(|data| *data != node.data);
        let wanted = entry.acl.as_ref().filter(|acl| !acl::same(acl, &node.acl));
        let has_other_acl = wanted.is_some_and(|acl| !is_working_acl(&node.acl, acl));
        // A file that states no type says nothing about an existing node.
        let has_other_type = entry.mode.is_some() && !entry.has_type_of(node.known_mode());
        self.report.types_kept += u64::from(has_other_type);
        match self.options.overwrite {
            // A working ACL is that of an interrupted copy, which this one completes.
            overwrites
                if self.options.keeps_existing
                    && (!overwrites
                        || node.known_mode() == Some(zooid_client::CreateMode::Ephemeral)) =>
            {
                self.report.differing_kept += u64::from(data || has_other_acl);
                Ok(Action::Update {
                    acl: wanted.is_some() && !has_other_acl && !data,
                    node: Box::new(node),
                    data: false,
                })
            }
            false if data || has_other_acl => Err(Problem::Conflict {
                path: node.path,
                data_differs: data,
            }),
            false if has_other_type => Err(Problem::TypeConflict(node.path)),
            _ => Ok(Action::Update {
                acl: wanted.is_some(),
                node: Box::new(node),
                data,
            }),
        }
    }
}
