//! Restores into a running ensemble: plans, checks the plan, applies it, and resumes after a lost
//! connection.

use std::time::Duration;

use anyhow::bail;
use zooid_client::{Client, Error, NoReplyReason};
use zooid_proto::zxid::epoch;
use zooid_subtree::OperationError;
use zooid_subtree::protection::RuleInstaller;

use super::apply::{apply, preflight};
use super::plan::{has_common_origin, plan};
use super::protection::plan_rules;
use super::report::{Event, Reporter, Summary};
use super::source::Target;

/// The maximum number of consecutive reconnects without a successful write.
const MAX_RECONNECTS: u32 = 5;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The options of [`into_ensemble`].
#[derive(Debug, Clone, Copy, Default)]
pub struct LiveOptions {
    /// Reports the changes without applying them.
    pub dry_run: bool,
    /// Keeps nodes that did not exist at the restore point, and accepts data of another ensemble.
    pub keep_new: bool,
    /// Allows this many deletions even if they are more than half of the nodes in the scope.
    pub allow_deletes: u64,
    /// Ignores the subtree ACLs of the restore point.
    pub accepts_target_access: bool,
}

/// Makes the live tree match `target` with ordinary writes. `connect` opens an authenticated session.
///
/// # Errors
/// The plan was refused and nothing was written, or the restore stopped early. Nodes that could not
/// be restored are not an error: they are counted in [`Summary::failed`].
pub async fn into_ensemble(
    target: &Target,
    options: LiveOptions,
    installer: &dyn RuleInstaller,
    connect: impl AsyncFn() -> anyhow::Result<Client>,
    on_event: &mut dyn FnMut(Event<'_>),
) -> anyhow::Result<Summary> {
    let mut client = connect().await?;
    let mut restore = LiveRestore {
        target,
        options,
        installer,
        // Fixed across reconnects, so that other clients' writes since the start stay protected.
        start_zxid: zooid_subtree::last_zxid(&client).await?,
        is_approved: false,
        reporter: Reporter {
            summary: Summary::default(),
            on_event,
        },
    };
    let mut reconnects = 0;
    let result = loop {
        let changes = restore.reporter.summary.changes();
        match restore.attempt(&client).await {
            // The outcome of the last transaction is unknown. A new comparison reveals it.
            Err(error) if is_disconnect(&error) && reconnects < MAX_RECONNECTS => {
                let made_progress = restore.reporter.summary.changes() > changes;
                reconnects = if made_progress { 0 } else { reconnects + 1 };
                restore.reporter.reconnecting();
                client = connect().await?;
            }
            result => break result,
        }
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, client.close()).await;
    let summary = restore.reporter.summary;
    match result {
        Ok(()) => Ok(summary),
        Err(error) if restore.is_approved => Err(error.context(format!(
            "stopped after {} changes; run the same command to resume",
            summary.changes()
        ))),
        Err(error) => Err(error),
    }
}

struct LiveRestore<'a> {
    target: &'a Target,
    options: LiveOptions,
    installer: &'a dyn RuleInstaller,
    start_zxid: i64,
    /// Set once a plan has passed the checks. Later plans are what remains of that one.
    is_approved: bool,
    reporter: Reporter<'a>,
}

impl LiveRestore<'_> {
    async fn attempt(&mut self, client: &Client) -> anyhow::Result<()> {
        let LiveOptions {
            dry_run,
            keep_new,
            allow_deletes,
            accepts_target_access,
        } = self.options;
        let tree = &self.target.tree;
        let plan = plan(
            client,
            self.target,
            self.start_zxid,
            keep_new,
            &mut self.reporter,
        )
        .await?;
        if !self.is_approved {
            if !keep_new && plan.overwrites_data() && !has_common_origin(client, tree).await? {
                bail!(
                    "the data is from another ensemble, since no node is common to both; nothing was changed. With \
                     --keep-new, the restore creates and updates nodes and deletes none"
                );
            }
            // A restored copy shares nodes with its original, but continues in a later epoch.
            let (restored, live) = (epoch(self.target.point.zxid.0), epoch(self.start_zxid));
            if !keep_new && plan.overwrites_data() && restored > live {
                bail!(
                    "the data is from another ensemble, such as a restored copy of this one: it has epoch {restored}, and this \
                     ensemble has only reached epoch {live}; nothing was changed. With --keep-new, the restore creates and \
                     updates nodes and deletes none"
                );
            }
            let deletions = plan.deletions();
            self.reporter.summary.mass_delete = plan.is_mass_delete();
            if plan.is_mass_delete() && deletions > allow_deletes && !dry_run {
                bail!(
                    "the restore would delete {deletions} of the {} nodes that it compared; nothing was changed. List them with \
                     --dry-run, then keep them with --keep-new or delete them with --allow-deletes {deletions}",
                    plan.live_nodes
                );
            }
        }
        let preflight = preflight(client, tree, &plan).await?;
        if !self.is_approved && !accepts_target_access {
            let rules = plan_rules(client, self.target, &plan).await?;
            if !dry_run {
                rules
                    .install(Some(self.installer))
                    .await
                    .map_err(OperationError::from)?;
            }
            for rule in &rules.changes {
                (self.reporter.on_event)(Event::Protected(&rule.path));
            }
        }
        self.is_approved = true;
        if dry_run {
            for step in &plan.steps {
                self.reporter.changed(&step.path, &step.change);
            }
            return Ok(());
        }
        apply(client, tree, &plan, &preflight, &mut self.reporter).await
    }
}

fn is_disconnect(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(Error::Lost {
            loss: NoReplyReason::Connection | NoReplyReason::Expired,
            ..
        })
    )
}
