//! Applies changes to a link's target, which can be Zooid or Apache ZooKeeper.
//!
//! Changes are sent as pipelined multis. Each multi first sets the link's state node, on condition
//! that the node has the version left by the previous multi. A failed multi therefore fails all
//! later ones, and each change is applied exactly once and in order.
//!
//! - `translate`: changes to writes; `batch`: writes and their expected versions
//! - `pipeline`: sending and recovery; `conflict`, `decision`: rejected multis
//! - `acl_check`: keeps data out of nodes that an earlier conflict left with another ACL
//! - `kept`, `kept_nodes`: the conflicts that outlast a restart; `checksum`: whether there can be any
//! - `protection`: the subtree ACLs; `records`: stores both
//! - `full_sync`: makes the target equal to a scan of the source, which `staging` holds
//! - [`compare`], [`digest`]: compare the target with a scan

mod acl_check;
mod batch;
mod checksum;
pub mod compare;
mod conflict;
mod decision;
pub mod digest;
mod full_sync;
mod kept;
mod kept_nodes;
mod pipeline;
mod protection;
mod records;
mod staging;
mod translate;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::bail;
use serde_json::Value;
use zooid_client::{Client, ErrorCode, Security};
use zooid_model::link::{Problems, Record, State, cursor_text};
use zooid_subtree::sequence::{CounterFailureCause, Counters};

use crate::change::{Change, NodeLifetime};
use crate::clock::now_ms;
use crate::counters::{PendingCounters, SourceCounters, add_pending, find_low, find_pending};
use crate::map::{PathMap, is_within};
use crate::node::Node;
use crate::nodes::SourceNodeClient;
use crate::options::TargetOptions;
use crate::session::connect;
use crate::session::{RULES, ensemble_id, has_transient_cause, link_path};
use crate::status;
use crate::trust::TrustedIdentities;
use acl_check::UnverifiedAcls;
use batch::{Batch, MAX_CACHED_NODES, WrittenVersions};
use decision::ConflictKind;
pub use full_sync::{MassDeletionError, SourceTree};
pub use kept::{SourceContents, UnverifiedNodes};
use pipeline::InFlightMulti;
pub use protection::RULE_CHECK_INTERVAL;
use protection::RuleState;

/// Conflicts beyond this number are logged at exponentially growing intervals.
const MAX_LOGGED_CONFLICTS: u64 = 20;

/// The error of an instance whose state node was written by another instance of the same link.
#[derive(Debug, thiserror::Error)]
#[error("another instance of the link has taken over and written {0}")]
pub struct SupersededError(String);

/// The target side of a link.
pub struct Target {
    client: Client,
    id: String,
    /// The path of the link's state node.
    node: String,
    options: TargetOptions,
    /// The last acknowledged state, with its encoding.
    stored: State,
    stored_bytes: Vec<u8>,
    /// The state and version after all multis in flight.
    next: State,
    next_version: i32,
    problems: Problems,
    /// Changes up to this zxid may already be in the target, so they cause no conflicts. 0: none.
    replay_until: i64,
    in_flight: VecDeque<InFlightMulti>,
    versions: WrittenVersions,
    /// The target's transaction in which an earlier instance last wrote the state, or `i64::MAX`.
    checkpoint_zxid: i64,
    /// The target subtrees that the stored checksum covers, which differ from the map's after a change of `--map`.
    checksum_roots: Vec<String>,
    rules: RuleState,
    unverified: UnverifiedAcls,
    /// Hashes the target paths in the sets below.
    hasher: RandomState,
    ephemerals: HashSet<u64>,
    /// The source's containers and TTL nodes. The target may delete its copies before the source does.
    expiring: HashMap<String, Node>,
    /// Set after a full sync: `expiring` is then complete.
    knows_all_modes: bool,
    /// Looks up the mode of nodes that this instance has not seen.
    source: Option<Arc<SourceNodeClient>>,
    /// Nodes that a lookup found to be persistent, or deleted.
    persistent: HashSet<u64>,
    deleted: HashSet<u64>,
    /// Nodes whose sequence counters could not be raised. Each is reported once.
    stuck_counters: HashSet<u64>,
    /// The values that those need, and the counters that an earlier instance has left pending.
    failed_counters: PendingCounters,
    inherited_counters: PendingCounters,
    /// Reset by the first rollback that needs it.
    allowed_deletes: Arc<AtomicUsize>,
    /// Cleared when the target rejects a TTL node.
    has_ttl: bool,
    /// Counts for this instance only.
    conflicts: u64,
    reconnects: u64,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl Target {
    /// Connects and reads the link's state. Waits while the target is unreachable.
    ///
    /// # Errors
    /// The target rejects the session, the state belongs to another source, or others can modify it.
    pub async fn open(
        addresses: &str,
        security: &Security,
        options: TargetOptions,
    ) -> anyhow::Result<Target> {
        let client = connect(addresses, security, &options.auth).await?;
        Target::with(client, options).await
    }

    /// Like [`Target::open`], with an existing session.
    ///
    /// # Errors
    /// Those of [`Target::open`].
    pub async fn with(client: Client, options: TargetOptions) -> anyhow::Result<Target> {
        Target::with_trust(client, options, &TrustedIdentities::default()).await
    }

    /// Like [`Target::with`], but accepts state that the identities in `trust` can modify.
    ///
    /// # Errors
    /// Those of [`Target::open`] and [`TrustedIdentities::check`].
    pub async fn with_trust(
        client: Client,
        options: TargetOptions,
        trust: &TrustedIdentities,
    ) -> anyhow::Result<Target> {
        let id = ensemble_id(&client).await?;
        if id == options.from {
            bail!(
                "source and target have the same ID ({id}): check that the options name two different ensembles. Only if the target was restored from a backup of the source, delete /zooid/id in the target so that it gets a new one"
            );
        }
        let node = trust.prepare(&client, &options.name).await?;
        let mut target = Target::new(client, id, node, options);
        let (bytes, version) = target.read().await?;
        let Record {
            mut state,
            problems,
        } = Record::parse(&target.node, &bytes)?;
        target.checksum_roots = state.map.values().cloned().collect();
        let options = &target.options;
        if !state.from.is_empty() && !options.from.is_empty() && state.from != options.from {
            bail!(
                "the link {} follows another ensemble ({}, not {}): if its source has lost its data, restore the source or run `zooid link promote`; to replicate the new ensemble, use another --name",
                options.name,
                state.from,
                options.from,
            );
        }
        let map: BTreeMap<_, _> = options.map.pairs().iter().cloned().collect();
        let (ephemerals, acl) = (options.ephemerals.word().to_owned(), options.acls.words());
        let has_changed = state.map != map || state.ephemerals != ephemerals || state.acl != acl;
        if has_changed && !state.map.is_empty() {
            tracing::info!("--map, --acl or --ephemerals has changed, starting a full sync");
            // The next full sync still has to know how far the target has come.
            if !state.is_syncing() {
                cursor_text(&state.cursor).clone_into(&mut state.head);
            }
            state.cursor = Value::Null;
            // A new subtree inherits the ownership of the old one that contains it.
            let inherited = |to: &String| {
                let mut before = state.theirs.iter();
                let found = before.find(|(root, _)| is_within(to, root));
                found.map(|(_, zxid)| (to.clone(), *zxid))
            };
            state.theirs = map.values().filter_map(inherited).collect();
        }
        (state.map, state.ephemerals, state.acl) = (map, ephemerals, acl);
        state.from.clone_from(&options.from);
        state.accepts_target_access = options.accepts_target_access;
        // A source that never answers counts as silent from now on.
        if state.source_heard == 0 {
            state.source_heard = now_ms();
        }
        (target.stored_bytes, target.next_version) = (bytes, version);
        target.problems = Problems {
            failed: false,
            ..problems
        };
        target.replay_until = state.until;
        target
            .inherited_counters
            .clone_from(&state.pending_counters);
        target.unverified.has_earlier_conflicts = !state.conflicts.is_empty();
        (target.next, target.stored) = (state.clone(), state);
        target.load_kept().await?;
        target.rules.stored = target.load_record(RULES).await?;
        Ok(target)
    }

    /// Opens an existing link read-only, for comparisons.
    ///
    /// # Errors
    /// The link does not exist, or a request fails.
    pub async fn view(client: Client, name: &str) -> anyhow::Result<Target> {
        let state = status::read(&client, name).await?.state;
        let options = TargetOptions::from_state(name, &state)?;
        let mut target = Target::new(client, String::new(), link_path(name), options);
        target.stored = state;
        Ok(target)
    }

    fn new(client: Client, id: String, node: String, options: TargetOptions) -> Target {
        Target {
            client,
            id,
            node,
            options,
            stored: State::default(),
            stored_bytes: Vec::new(),
            next: State::default(),
            next_version: 0,
            problems: Problems::default(),
            replay_until: 0,
            in_flight: VecDeque::new(),
            versions: WrittenVersions::default(),
            checkpoint_zxid: i64::MAX,
            checksum_roots: Vec::new(),
            rules: RuleState::default(),
            unverified: UnverifiedAcls::default(),
            hasher: RandomState::new(),
            ephemerals: HashSet::new(),
            expiring: HashMap::new(),
            knows_all_modes: false,
            source: None,
            persistent: HashSet::new(),
            deleted: HashSet::new(),
            stuck_counters: HashSet::new(),
            failed_counters: PendingCounters::new(),
            inherited_counters: PendingCounters::new(),
            allowed_deletes: Arc::default(),
            has_ttl: true,
            conflicts: 0,
            reconnects: 0,
        }
    }

    /// Returns the last acknowledged cursor, or `None` while a full sync is incomplete.
    pub fn cursor(&self) -> Option<&Value> {
        Some(&self.stored.cursor).filter(|place| !place.is_null())
    }

    /// Returns the cursor after all changes in flight.
    pub fn last_cursor(&self) -> &Value {
        &self.next.cursor
    }

    /// Returns the last acknowledged state.
    pub fn state(&self) -> &State {
        &self.stored
    }

    /// Returns the ID of the target ensemble.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the current session.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the replicated subtrees.
    pub fn map(&self) -> &PathMap {
        &self.options.map
    }

    /// Returns how often the target was unreachable.
    pub fn reconnects(&self) -> u64 {
        self.reconnects
    }

    /// Enables lookups in the source. Without them, the link knows the mode of a node only if it has
    /// seen the node since its start, or if a change includes the mode.
    pub fn enable_source_lookups(&mut self, source: Arc<SourceNodeClient>) {
        self.source = Some(source);
    }

    /// Lets a full sync delete up to `count` nodes although that is a [`MassDeletionError`], or delete and
    /// overwrite that many although the source may be older than the target. The consent ends when a rollback
    /// that needed it has completed.
    pub fn allow_deletes(&mut self, count: usize) {
        self.allowed_deletes.store(count, Ordering::Relaxed);
    }

    /// Like [`Target::allow_deletes`], with a consent that outlives this value, so that reopening the target does not renew it.
    pub(crate) fn share_allowed_deletes(&mut self, count: Arc<AtomicUsize>) {
        self.allowed_deletes = count;
    }

    /// Sets the source's last transaction, for the next write of the state.
    pub fn set_source_head(&mut self, head: &str) {
        head.clone_into(&mut self.next.head);
    }

    /// Sets the Unix time in ms of the last message from the source, for the next write of the state.
    /// 0 is ignored. A link that does not call this every few seconds is shown as cut off.
    pub fn set_source_contact(&mut self, time: i64) {
        if time != 0 {
            self.next.source_heard = time;
        }
    }

    /// Returns the problems that the next write of the state records.
    pub fn problems(&self) -> &Problems {
        &self.problems
    }

    /// Replaces the problems, and returns whether they have changed.
    pub fn set_problems(&mut self, problems: Problems) -> bool {
        std::mem::replace(&mut self.problems, problems) != self.problems
    }

    /// Sends `changes` together with the cursor `place` that follows them. `origins` lists the
    /// ensembles that they have passed through. A few hundred changes form one transaction. Waits
    /// only while the pipeline is full.
    ///
    /// # Errors
    /// The target rejects the link permanently, or [`SupersededError`].
    pub async fn apply(
        &mut self,
        changes: Vec<Change>,
        origins: &[String],
        place: Value,
    ) -> anyhow::Result<()> {
        let count = changes.len() as u64;
        let last = changes.last();
        let (time, last_zxid) = last.map_or((0, 0), |change| (change.time, change.zxid));
        let first_zxid = changes.first().map_or(0, |change| change.zxid);
        if self.replay_until != 0 && first_zxid > self.replay_until {
            // Replayed multis that are still in flight must be resolved by the replay rules.
            self.flush().await?;
            self.replay_until = 0;
        }
        let mut writes = Vec::with_capacity(changes.len());
        for change in changes {
            self.translate(change, &mut writes)?;
        }
        let writes = self.verify_acls(writes).await?;
        let mut origins = origins.to_vec();
        if !self.options.from.is_empty() && !origins.contains(&self.options.from) {
            origins.push(self.options.from.clone());
        }
        let last = Batch {
            origins: Some(origins),
            cursor: Some(place),
            last_zxid,
            time,
            changes: count,
            ..Batch::default()
        };
        self.write(writes, last).await
    }

    /// Makes the following writes of the state record the counters that their creates may overtake.
    pub fn expect_counters(&mut self, counters: &SourceCounters) {
        counters.add_pending(&self.options.map, &mut self.next.pending_counters);
    }

    /// Raises the target's sequence counters to those of the source. Call it after the changes that
    /// they reflect have been applied. A counter that cannot be raised is logged.
    ///
    /// # Errors
    /// Those of [`Target::apply`].
    pub async fn raise_counters(&mut self, counters: SourceCounters) -> anyhow::Result<()> {
        let mut wanted = counters.into_target_paths(&self.options.map);
        while !self.inherited_counters.is_empty() {
            match find_pending(&self.client, &self.options.map, &self.inherited_counters).await {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                found => {
                    wanted.extend(found?);
                    self.inherited_counters.clear();
                }
            }
        }
        let is_stuck = |(path, _): &mut (String, u32)| {
            self.stuck_counters.contains(&self.hasher.hash_one(path))
        };
        for (path, next) in wanted.extract_if(.., is_stuck) {
            add_pending(&mut self.failed_counters, &path, next);
        }
        let mut may_exempt = true;
        while !wanted.is_empty() {
            // Creates in flight raise the counters too.
            self.flush().await?;
            match self.try_raise_counters(&wanted, may_exempt).await {
                Ok(true) => break,
                Ok(false) => may_exempt = false,
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                Err(error) => return Err(error),
            }
        }
        self.next.pending_counters.clone_from(&self.failed_counters);
        Ok(())
    }

    /// Returns `false` if a fence was in the way, and the session is now exempt from it.
    async fn try_raise_counters(
        &mut self,
        wanted: &[(String, u32)],
        may_exempt: bool,
    ) -> anyhow::Result<bool> {
        let mut counters = Counters::default();
        for low in find_low(&self.client, wanted).await? {
            if !low.is_childless || !self.may_be_container(&low.path).await? {
                counters.require(&low.path, low.required);
            }
        }
        let mut is_done = true;
        for failure in counters.raise(&self.client).await? {
            let is_fenced = matches!(&failure.cause, CounterFailureCause::Rejected(error) if error.code() == Some(ErrorCode::NotReadOnly));
            if is_fenced && may_exempt {
                self.exempt_from_fence(&failure.path).await?;
                is_done = false;
            } else if let CounterFailureCause::Rejected(error) = &failure.cause
                && error.code() == Some(ErrorCode::QuotaExceeded)
            {
                return Err(error.clone().into());
            } else {
                tracing::warn!(%failure, "sequence counter is behind the source's; remove the cause, then restart the link");
                add_pending(&mut self.failed_counters, &failure.path, failure.required);
                if self.stuck_counters.len() < MAX_CACHED_NODES {
                    let key = self.hasher.hash_one(&failure.path);
                    self.stuck_counters.insert(key);
                }
            }
        }
        Ok(is_done)
    }

    async fn may_be_container(&mut self, path: &str) -> anyhow::Result<bool> {
        let is_known = self.knows_all_modes || self.expiring.contains_key(path);
        if !is_known && (self.source.is_none() || !self.look_up(path).await?) {
            return Ok(true);
        }
        let node = self.expiring.get(path);
        Ok(node.is_some_and(|node| node.mode == NodeLifetime::Container))
    }

    /// Counts a conflict in `batch`, and logs it.
    fn conflict(&mut self, batch: &mut Batch, kind: ConflictKind, path: &str, source_wins: bool) {
        let kind = kind.word();
        *batch.conflicts.entry(kind).or_default() += 1;
        self.conflicts += 1;
        let winner = if source_wins { "source" } else { "target" };
        let total = self.conflicts;
        if total <= MAX_LOGGED_CONFLICTS || total.is_power_of_two() {
            tracing::warn!(kind, ?path, winner, total, "conflict");
        }
    }
}
