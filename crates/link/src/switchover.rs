//! Moves the writes from the source of a link to its target without losing any.
//!
//! | step | durable effect | after a failure or a kill |
//! |---|---|---|
//! | compare both trees | none | nothing to undo |
//! | begin | `switching` in the target, then a fence in the source | roll back, or run again |
//! | commit | `end` in the target | run again; the fence stays |
//! | finish | the target is unfenced, then `switching` is deleted | run again |
//!
//! Only the nodes that changed during the comparison are compared while the source is fenced, so the
//! write outage does not depend on the size of the tree. A run that finds the fence of a killed one
//! keeps it during its own comparison, because it cannot prove that the other run is dead.

use std::collections::BTreeSet;
use std::fmt;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use tokio::time::{Instant, timeout};
use zooid_client::{Client, CreateMode, ErrorCode, Op, acl};
use zooid_model::link::{END, SWITCHING};
use zooid_proto::reserved::{CLOSED, ID, LINKS};
use zooid_subtree::sequence::{CounterFailure, CounterFailureCause, Counters};

use crate::acls::AclPolicy;
use crate::counters::{CounterGapPolicy, bounds};
use crate::fence;
use crate::handover::{
    CleanupReport, check_target_fences, delete_ephemerals, end_link, find_ephemerals,
};
use crate::location::{check_is_followed, check_same_servers};
use crate::nodes::SourceNodeClient;
use crate::options::{EphemeralPolicy, TargetOptions};
use crate::outage;
use crate::progress::Progress;
use crate::session::{create_protected, delete_if_present, existing_id, link_path, rejected_set};
use crate::status::{self, LinkStatus};
use crate::stream::SourceEndpoints;
use crate::trust::TrustedIdentities;
use crate::verify::{CATCH_UP_TIMEOUT, MAX_ROUNDS, Report, Verifier, wait_for_link};

/// The source is not fenced while the link lags by more than this.
const MAX_LAG: Duration = Duration::from_secs(10);
/// The limit for a rollback, and for finding out which side accepts writes.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// A pass over the changed nodes that takes less than this is not repeated before the fence.
const SHORT_PASS: Duration = Duration::from_millis(100);

const INTERRUPTED: &str = "the switchover was interrupted";

/// The side to which clients can write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritableSide {
    /// The source is not fenced.
    Source,
    /// The source is fenced, and the switchover is complete.
    Target,
    /// The source is fenced, and the target is not ready.
    Neither,
    /// The link has ended, and no fence protects either side.
    Both,
    /// A side could not be read.
    Unknown,
}

impl fmt::Display for WritableSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WritableSide::Source => "The source accepts writes",
            WritableSide::Target => "The target accepts writes",
            WritableSide::Neither => "Neither side accepts writes: run `zooid link switch` again to finish the switchover",
            WritableSide::Both => "Both sides accept writes, and nothing is replicated",
            WritableSide::Unknown => "It is unknown which side accepts writes: fix this error, then run `zooid link switch` again",
        })
    }
}

/// The cause of a [`SwitchoverError`] if the trees differ or could not be compared in full.
#[derive(Debug, thiserror::Error)]
#[error("the target is not a verified replica of the source")]
pub struct TreeMismatchError(pub Report);

/// A switchover that did not complete.
#[derive(Debug)]
pub struct SwitchoverError {
    /// The reason.
    pub error: anyhow::Error,
    /// The side that accepts writes now.
    pub side: WritableSide,
}

/// The settings of a link in the opposite direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReverseLink {
    /// The value of `--name`.
    pub name: String,
    /// The values of `--map`.
    pub map: Vec<String>,
    /// The value of `--ephemerals`.
    pub ephemerals: EphemeralPolicy,
    /// The values of `--acl`; empty for `keep`.
    pub acl: Vec<String>,
}

/// The result of a dry run.
#[derive(Debug)]
pub struct Plan {
    /// The subtrees that would be fenced in the source.
    pub roots: Vec<String>,
    /// The expected write outage at the current load and latency.
    pub estimated_outage: Duration,
    /// The reverse link, or the reason why it could not restore the source's ACLs.
    pub reverse: Result<ReverseLink, String>,
}

/// The result of a switchover.
#[derive(Debug)]
pub struct SwitchoverResult {
    /// The time for which neither side accepted writes, unless an earlier run fenced the source.
    pub outage: Option<Duration>,
    /// Whether an earlier run had completed the switchover.
    pub is_repeated: bool,
    /// The problems that need manual repair.
    pub cleanup: CleanupReport,
    /// As in [`Plan::reverse`].
    pub reverse: Result<ReverseLink, String>,
}

/// A switchover of one link.
pub struct Switchover<'a> {
    /// The name of the link.
    pub name: &'a str,
    /// The HTTP ports of the source.
    pub members: &'a SourceEndpoints,
    /// A session with the source.
    pub source: &'a Client,
    /// A session with the target.
    pub target: &'a Client,
    /// The other identities that may modify the link's state.
    pub trust: &'a TrustedIdentities,
    /// Receives progress reports.
    pub progress: &'a dyn Fn(Progress),
}

impl fmt::Debug for Switchover<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Switchover")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The state at the commit point: the source is fenced and the trees are equal.
struct FencedState {
    since: Option<Instant>,
    ephemerals: BTreeSet<String>,
    counters: Counters,
    failed_counters: Vec<CounterFailure>,
}

impl Switchover<'_> {
    /// Runs every check of a switchover, including the comparison, without fencing anything.
    ///
    /// # Errors
    /// The switchover would fail.
    pub async fn dry_run(&self, gaps: CounterGapPolicy) -> Result<Plan, SwitchoverError> {
        let (link, options) = self.load().await?;
        self.check_source(std::future::pending()).await?;
        let plan = async {
            self.check(&link, &options).await?;
            let mut verifier = self.compare(&options).await?;
            let low = verifier.low_counters().await?;
            gaps.check_ahead(self.target, &low).await?;
            let pass = self.converge(&mut verifier).await?;
            let ephemerals = verifier.fingerprints.ephemerals.len();
            let estimated_outage =
                outage::estimate(self.source, self.target, pass, ephemerals).await?;
            Ok(Plan {
                roots: options.map.source_roots(),
                estimated_outage,
                reverse: reverse_link(&options),
            })
        };
        match plan.await {
            Ok(plan) => Ok(plan),
            Err(error) => Err(self.failure(&options, error).await),
        }
    }

    /// Performs the switchover, or finishes one that was killed. If `stop` completes before the commit
    /// point, the source is unfenced.
    ///
    /// # Errors
    /// The switchover was rolled back, or must be run again.
    pub async fn run(
        &self,
        gaps: CounterGapPolicy,
        stop: impl Future<Output = ()>,
    ) -> Result<SwitchoverResult, SwitchoverError> {
        let (link, options) = self.load().await?;
        let mut stop = pin!(stop);
        self.check_source(stop.as_mut()).await?;
        let outcome = async {
            if link.has_ended {
                return self.resume(&link, &options).await;
            }
            let fenced = tokio::select! {
                biased;
                () = stop => Err(anyhow!(INTERRUPTED)),
                fenced = self.fence(&link, &options, gaps) => fenced,
            };
            match fenced {
                // Freeing the fingerprints takes time, so they outlive the outage.
                Ok((fenced, _verifier)) => self.finish(&options, fenced).await,
                Err(error) => match timeout(RECOVERY_TIMEOUT, self.roll_back(&options)).await {
                    Ok(Ok(())) => Err(error),
                    Ok(Err(cause)) => {
                        Err(error.context(format!("the rollback failed ({cause:#})")))
                    }
                    Err(_) => Err(error.context("the rollback timed out")),
                },
            }
        };
        match outcome.await {
            Ok(outcome) => Ok(outcome),
            Err(error) => Err(self.failure(&options, error).await),
        }
    }

    /// Checks that the comma-separated HTTP addresses, from which the reverse link will read, lead to
    /// the target. Members may be down, as long as one responds.
    ///
    /// # Errors
    /// No address responds, or one belongs to another ensemble.
    pub async fn check_target_http(&self, addresses: &str) -> anyhow::Result<()> {
        let check = async {
            // Without an ID, the target has no link. The switchover itself reports that.
            let Some(expected) = existing_id(self.target).await? else {
                return Ok(());
            };
            let servers: Vec<String> = addresses.split(',').map(str::to_owned).collect();
            let nodes = SourceNodeClient::new(&SourceEndpoints {
                servers: servers.clone(),
                ..self.members.clone()
            })?;
            let mut has_responded = false;
            for (member, server) in servers.iter().enumerate() {
                if let Some(node) = nodes.get_at(member, ID).await? {
                    let id = node.and_then(|node| node.data).unwrap_or_default();
                    if id.trim_ascii() != expected.as_bytes() {
                        bail!("{server} does not have the target's {ID}");
                    }
                    has_responded = true;
                }
            }
            anyhow::ensure!(has_responded, "no member responds");
            Ok(())
        };
        check.await.map_err(|error: anyhow::Error| {
            anyhow!("--to-http {addresses} does not lead to the target: {error:#}. Nothing was changed: correct or omit the option")
        })
    }

    /// Returns whether a completed switchover of the reverse link has reset this one.
    async fn was_switched_back(&self) -> anyhow::Result<bool> {
        let link = status::read(self.target, self.name).await?;
        let name = reverse_name(self.name);
        let state = status::read(self.source, &name).await?.state;
        let options = TargetOptions::from_state(&name, &state)?;
        let reverse = Switchover {
            name: &name,
            source: self.target,
            target: self.source,
            ..*self
        };
        Ok(link.state.map.is_empty()
            && existing_id(self.target).await? == Some(state.from)
            && reverse.writable_side(&options).await? == WritableSide::Target)
    }

    async fn load(&self) -> Result<(LinkStatus, TargetOptions), SwitchoverError> {
        let load = async {
            self.target.sync(LINKS).await?;
            let link = status::read(self.target, self.name).await?;
            // The stored map decides which subtrees of the source are fenced.
            self.trust.check(self.target, self.name).await?;
            let options = TargetOptions::from_state(self.name, &link.state)?;
            if existing_id(self.source).await?.as_ref() != Some(&options.from) {
                bail!(
                    "--from-clients does not lead to the link's source, the ensemble {}",
                    options.from
                );
            }
            Ok((link, options))
        };
        let error = match load.await {
            Ok(loaded) => return Ok(loaded),
            Err(error) => error,
        };
        Err(
            match timeout(RECOVERY_TIMEOUT, self.was_switched_back()).await {
                Ok(Ok(true)) => SwitchoverError {
                    error: anyhow!(
                        "the link has not run since the switch back: start `zooid link run --name {}` first",
                        self.name
                    ),
                    side: WritableSide::Source,
                },
                _ => SwitchoverError {
                    error,
                    side: WritableSide::Unknown,
                },
            },
        )
    }

    /// Fails if `--from` or `--from-clients` may lead to a clone of the source. A clone's fences say nothing about
    /// the source, so a failure rolls nothing back and leaves the writable side unknown.
    async fn check_source(&self, stop: impl Future<Output = ()>) -> Result<(), SwitchoverError> {
        let check = async {
            check_is_followed(self.members, self.target, self.name).await?;
            check_same_servers(self.members, self.source, self.name).await
        };
        let checked = tokio::select! {
            biased;
            () = stop => Err(anyhow!(INTERRUPTED)),
            checked = check => checked,
        };
        let side = WritableSide::Unknown;
        checked.map_err(|error| SwitchoverError { error, side })
    }

    /// Fails for everything that is known to prevent a switchover.
    async fn check(&self, link: &LinkStatus, options: &TargetOptions) -> anyhow::Result<()> {
        if link.has_ended {
            bail!("the link has already ended");
        }
        if !link.is_running() {
            bail!(
                "the link is not running: start `zooid link run --name {}` first",
                self.name
            );
        }
        if link.state.is_syncing() {
            bail!(
                "the link has not completed its full sync: wait until `zooid link status` shows `runs`"
            );
        }
        if link.state.cursor.get("topics").is_some() {
            bail!(
                "the link runs through Kafka: stop the clients that write, wait until `zooid link verify` succeeds, \
                 then run `zooid link promote --force`"
            );
        }
        if check_target_fences(self.target, &options.map.target_roots()).await? {
            let permitted = fence::check_permission(self.target, &options.map.target_roots()).await;
            permitted.context("the target's fence could not be removed")?;
        }
        let permitted = fence::check_permission(self.source, &options.map.source_roots()).await;
        permitted.context("cannot fence the source")?;
        let roots = options.map.source_roots();
        let mut fences = fence::list(self.source).await?.into_iter();
        // A fence without an exemption may be left from a killed switchover, and is adopted.
        if let Some(fence) = fences.find(|it| it.exempt.is_some() && roots.contains(&it.root)) {
            bail!(
                "{} is fenced in the source for another link that writes to it: see {CLOSED} there",
                fence.root
            );
        }
        let caught_up = self.catch_up(MAX_LAG).await;
        caught_up.context(
            "the replication lag is too high for a switchover with a short write outage",
        )?;
        Ok(())
    }

    /// Compares both trees while the source accepts writes.
    async fn compare(&self, options: &TargetOptions) -> anyhow::Result<Verifier<'_>> {
        (self.progress)(Progress::Comparing);
        let verifier = Verifier::scan(self.members, self.target, options.clone(), self.progress);
        let mut verifier = verifier.await?;
        self.catch_up(CATCH_UP_TIMEOUT).await?;
        require_equal(verifier.compare_all().await?)?;
        self.compare_changed(&mut verifier, 1).await?;
        Ok(verifier)
    }

    /// Compares the nodes that changed during the previous pass, for as long as the passes get
    /// shorter. The first backlog grows with the tree; the last one depends only on the write rate.
    /// Returns the time of the last pass, which does the same work as the pass after the fence.
    async fn converge(&self, verifier: &mut Verifier<'_>) -> anyhow::Result<Duration> {
        let mut previous = Duration::MAX;
        loop {
            let start = Instant::now();
            self.compare_changed(verifier, 1).await?;
            let pass = start.elapsed();
            if pass < SHORT_PASS || pass + pass / 10 > previous {
                return Ok(pass);
            }
            previous = pass;
        }
    }

    async fn compare_changed(
        &self,
        verifier: &mut Verifier<'_>,
        rounds: usize,
    ) -> anyhow::Result<Report> {
        let zxid = self.catch_up(CATCH_UP_TIMEOUT).await?;
        require_equal(verifier.compare_changed(zxid, rounds).await?)
    }

    /// Runs all steps before the commit point. It may be cancelled at any time.
    async fn fence(
        &self,
        link: &LinkStatus,
        options: &TargetOptions,
        gaps: CounterGapPolicy,
    ) -> anyhow::Result<(FencedState, Verifier<'_>)> {
        self.check(link, options).await?;
        let mut verifier = self.compare(options).await?;
        // The link normally keeps the counters current. If it has not, raise them before the outage.
        let low = verifier.low_counters().await?;
        // A target that is still fenced takes its counters only after the commit point, too late for a refusal.
        gaps.check_ahead(self.target, &low).await?;
        let (fenced_counters, failed_counters): (Vec<_>, _) = raise(bounds(&low), self.target).await?.into_iter().partition(|failure| {
            matches!(&failure.cause, CounterFailureCause::Rejected(error) if error.code() == Some(ErrorCode::NotReadOnly))
        });
        gaps.check(&failed_counters)?;
        self.converge(&mut verifier).await?;

        (self.progress)(Progress::Fencing);
        let roots = options.map.source_roots();
        let was_fenced = fence::covers_all(&fence::list(self.source).await?, &roots);
        // The marker comes first, so that no fence of a switchover exists without it.
        create_protected(self.target, &self.marker(SWITCHING), b"").await?;
        let since = (!was_fenced).then(Instant::now);
        let added = fence::add(self.source, &roots).await;
        added.context("cannot fence the source")?;
        for root in &roots {
            // An Apache ZooKeeper leader stores the fence but ignores it.
            match self.source.multi(&rejected_set(root, b"")).await {
                Err(error) if error.code() == Some(ErrorCode::NotReadOnly) => {}
                Err(error) if error.code() != Some(ErrorCode::BadVersion) => {
                    return Err(error).context(format!("cannot check the fence at {root}"));
                }
                _ => bail!(
                    "the source's leader does not enforce write fences, so it is not Zooid: stop the clients that write, \
                     wait until `zooid link verify` succeeds, then run `zooid link promote --force`"
                ),
            }
        }
        (self.progress)(Progress::CatchingUp);
        let report = self.compare_changed(&mut verifier, MAX_ROUNDS).await?;
        if report.unsettled > 0 {
            bail!(
                "{} nodes keep changing in the fenced source",
                report.unsettled
            );
        }
        let mut counters = bounds(&verifier.low_counters().await?);
        for failure in fenced_counters {
            counters.require(&failure.path, failure.required);
        }
        let fenced = FencedState {
            since,
            ephemerals: std::mem::take(&mut verifier.fingerprints.ephemerals),
            counters,
            failed_counters,
        };
        Ok((fenced, verifier))
    }

    /// Commits and completes the switchover. Each step is idempotent.
    async fn finish(
        &self,
        options: &TargetOptions,
        fenced: FencedState,
    ) -> anyhow::Result<SwitchoverResult> {
        (self.progress)(Progress::Ending);
        end_link(self.target, self.name).await?;
        // Only now may the target be unfenced: with `end`, the source's fence is never rolled back.
        fence::remove(self.target, &options.map.target_roots()).await?;
        let mut counters = fenced.failed_counters;
        counters.extend(raise(fenced.counters, self.target).await?);
        let ephemerals = delete_ephemerals(self.target, fenced.ephemerals).await;
        // An operator, or the rollback of a concurrent run, may have removed the fence.
        if !fence::covers_all(
            &fence::list(self.source).await?,
            &options.map.source_roots(),
        ) {
            bail!(
                "the source's fence was removed during the switchover, so the target may lack its latest writes: \
                 stop the source's clients, list the differences with `zooid link verify`, then run `zooid link promote`"
            );
        }
        self.reset_reverse_link().await?;
        delete_if_present(self.target, &self.marker(SWITCHING)).await?;
        Ok(SwitchoverResult {
            outage: fenced.since.map(|since| since.elapsed()),
            is_repeated: false,
            cleanup: CleanupReport {
                counters,
                ephemerals,
            },
            reverse: reverse_link(options),
        })
    }

    /// Handles a link that has ended: finishes its switchover, or confirms that it is complete.
    async fn resume(
        &self,
        link: &LinkStatus,
        options: &TargetOptions,
    ) -> anyhow::Result<SwitchoverResult> {
        match self.writable_side(options).await? {
            WritableSide::Target => Ok(SwitchoverResult {
                outage: None,
                is_repeated: true,
                cleanup: CleanupReport::default(),
                reverse: reverse_link(options),
            }),
            WritableSide::Neither if link.is_switching => {
                let verifier =
                    Verifier::scan(self.members, self.target, options.clone(), self.progress);
                let ephemerals = find_ephemerals(self.target, options, self.progress).await?;
                let fenced = FencedState {
                    since: None,
                    ephemerals,
                    counters: bounds(&verifier.await?.low_counters().await?),
                    failed_counters: Vec::new(),
                };
                self.finish(options, fenced).await
            }
            _ => bail!("the link was ended by an earlier switchover or promotion"),
        }
    }

    /// Removes the fence of an uncommitted switchover, whether this run or a killed one added it.
    async fn roll_back(&self, options: &TargetOptions) -> anyhow::Result<()> {
        let target = self.target.renew_session().await?;
        target.sync(LINKS).await?;
        let link = status::read(&target, self.name).await?;
        if link.is_switching && !link.has_ended {
            (self.progress)(Progress::RollingBack);
            fence::remove(
                &self.source.renew_session().await?,
                &options.map.source_roots(),
            )
            .await?;
            delete_if_present(&target, &self.marker(SWITCHING)).await?;
        }
        Ok(())
    }

    /// After a switch back, the reverse link is the one that the first switchover ended. Clearing its
    /// state lets it start again, with a full sync.
    async fn reset_reverse_link(&self) -> anyhow::Result<()> {
        let name = reverse_name(self.name);
        if let Some(link) = status::find(self.source, &name).await?
            && link.has_ended
            && Some(link.state.from) == existing_id(self.target).await?
        {
            let node = link_path(&name);
            let end = format!("{node}/{END}");
            let ops = [Op::set(&node, b"", None), Op::delete(&end, None)];
            let reset = self.source.multi(&ops).await;
            reset.with_context(|| format!("cannot reset {node} in the source"))?;
        }
        Ok(())
    }

    /// Waits until the link has applied everything that the source has committed, and returns that
    /// zxid. A create below `/zooid/links` makes the link write its checkpoint at once.
    async fn catch_up(&self, limit: Duration) -> anyhow::Result<i64> {
        let path = format!("{LINKS}/{}-switch-", self.name);
        let ping = async {
            create_protected(self.source, LINKS, b"").await?;
            let (acl, mode) = (acl::read(), CreateMode::EphemeralSequential);
            let (path, stat) = self.source.create2(&path, b"", &acl, mode).await?;
            self.source.delete(&path, None).await?;
            anyhow::Ok(stat.czxid)
        };
        let zxid = ping
            .await
            .context("cannot write a marker node to the source")?;
        match wait_for_link(self.target, self.name, zxid, limit).await? {
            true => Ok(zxid),
            false => bail!("the link has stopped: see its log"),
        }
    }

    async fn failure(&self, options: &TargetOptions, error: anyhow::Error) -> SwitchoverError {
        let side = match timeout(RECOVERY_TIMEOUT, self.writable_side(options)).await {
            Ok(Ok(side)) => side,
            _ => WritableSide::Unknown,
        };
        SwitchoverError { error, side }
    }

    async fn writable_side(&self, options: &TargetOptions) -> anyhow::Result<WritableSide> {
        let (source, target) = (
            self.source.renew_session().await?,
            self.target.renew_session().await?,
        );
        let source_fenced =
            fence::covers_all(&fence::list(&source).await?, &options.map.source_roots());
        let target_fenced =
            fence::covers_all(&fence::list(&target).await?, &options.map.target_roots());
        let link = status::read(&target, self.name).await?;
        let is_target_open = link.has_ended && !target_fenced;
        Ok(match (source_fenced, is_target_open) {
            (false, false) => WritableSide::Source,
            (false, true) => WritableSide::Both,
            (true, true) if !link.is_switching => WritableSide::Target,
            (true, _) => WritableSide::Neither,
        })
    }

    fn marker(&self, child: &str) -> String {
        format!("{}/{child}", link_path(self.name))
    }
}

async fn raise(counters: Counters, target: &Client) -> anyhow::Result<Vec<CounterFailure>> {
    let failures = counters.raise(target).await;
    failures.context("cannot raise the sequence counters in the target")
}

fn require_equal(report: Report) -> anyhow::Result<Report> {
    match report.is_equal() {
        true => Ok(report),
        false => Err(TreeMismatchError(report).into()),
    }
}

fn reverse_name(name: &str) -> String {
    match name.strip_suffix("-back") {
        Some(name) => name.to_owned(),
        None => format!("{name}-back"),
    }
}

fn reverse_link(options: &TargetOptions) -> Result<ReverseLink, String> {
    let map = options
        .map
        .pairs()
        .iter()
        .map(|(from, to)| match from == to {
            true => from.clone(),
            false => format!("{to}={from}"),
        });
    Ok(ReverseLink {
        name: reverse_name(&options.name),
        map: map.collect(),
        ephemerals: options.ephemerals,
        acl: reverse_acls(&options.acls)?,
    })
}

fn reverse_acls(acls: &AclPolicy) -> Result<Vec<String>, String> {
    let pairs = match acls {
        AclPolicy::Keep => return Ok(Vec::new()),
        AclPolicy::Replace(_) => {
            return Err("--acl gave the same ACL to all target nodes".to_owned());
        }
        AclPolicy::Map(pairs) => pairs,
    };
    let reversed = pairs.iter().enumerate().map(|(index, (from, to))| {
        if from.ends_with(":..") {
            return Err(format!(
                "--acl {from}={to} omits the password hash; use --acl {to}={from} with the hash in place of the two dots"
            ));
        }
        if pairs[..index].iter().any(|(_, other)| other == to) {
            return Err(format!("{to} replaces several source identities"));
        }
        Ok(format!("{to}={from}"))
    });
    reversed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::PathMap;

    fn reverse(acl: &[&str]) -> Result<ReverseLink, String> {
        let acl: Vec<String> = acl.iter().map(|&word| word.to_owned()).collect();
        reverse_link(&TargetOptions {
            name: "dr".to_owned(),
            map: PathMap::new(&["/a=/b".to_owned(), "/c".to_owned()]).unwrap(),
            acls: AclPolicy::new(&acl).unwrap(),
            ..TargetOptions::default()
        })
    }

    #[test]
    fn the_reverse_link_inverts_paths_and_identities() {
        let link = reverse(&["digest:a:Zm9v==sasl:a", "ip:10.0.0.1=sasl:b"]).unwrap();
        assert_eq!((&*link.name, &*reverse_name(&link.name)), ("dr-back", "dr"));
        assert_eq!(link.map, ["/b=/a", "/c"]);
        assert_eq!(link.acl, ["sasl:a=digest:a:Zm9v=", "sasl:b=ip:10.0.0.1"]);
        assert!(reverse(&["keep"]).unwrap().acl.is_empty());
    }

    #[test]
    fn there_is_no_reverse_link_if_acls_cannot_be_restored() {
        for (acl, reason) in [
            (&["world:anyone:r"][..], "same ACL"),
            (&["digest:a:..=sasl:a"], "hash"),
            (&["sasl:a=sasl:c", "sasl:b=sasl:c"], "several"),
        ] {
            let error = reverse(acl).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
