//! Writes a copy that has passed its plan.

use futures_util::future::LocalBoxFuture;
use zooid_client::{Acl, Client};
use zooid_proto::version;

use super::compare::{Action, Comparison, Pair};
use super::extra::delete_extra_nodes;
use super::{CopyPlan, create};
use crate::acl;
use crate::protection::RuleInstaller;
use crate::tracker::{OperationError, ProgressTracker};
use crate::write::{BatchWriter, Write};

impl CopyPlan {
    /// Installs the subtree ACLs, writes the nodes, raises their counters, and deletes the extra nodes if all of that has
    /// succeeded. It reads the source again, and reports to `tracker` what has become impossible since the plan.
    ///
    /// # Errors
    /// A subtree ACL cannot be installed, the source fails, the session was lost, or too many nodes have a problem.
    pub fn apply<'a>(
        &'a mut self,
        client: &'a Client,
        installer: Option<&'a dyn RuleInstaller>,
        tracker: &'a mut ProgressTracker,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            self.installation.install(installer).await?;
            let mut final_acls = Vec::new();
            if self.writes > 0 {
                self.source.rewind()?;
                let mut comparison =
                    Comparison::new(client, &mut self.source, &self.to, self.options);
                let mut writer = BatchWriter::new(client);
                while let Some(mut pair) = comparison.next(tracker).await? {
                    if pair.is_unchanged() {
                        tracker.progress();
                        continue;
                    }
                    if pair.is_parent
                        && !matches!(pair.action, Action::Update { acl: false, .. })
                        && let Some(working) = (pair.entry.acl.as_ref())
                            .and_then(|acl| self.preflight.working_acl(acl))
                    {
                        final_acls.extend(
                            pair.entry
                                .acl
                                .replace(working)
                                .map(|acl| (pair.path.clone(), acl)),
                        );
                    }
                    write(&mut writer, pair).await?;
                    tracker.collect(&mut writer)?;
                }
                tracker.finish(writer).await?;
                self.counters = comparison.into_counters();
            }
            let counters = std::mem::take(&mut self.counters);
            for failure in counters
                .raise_counting(client, &mut tracker.counters_raised)
                .await?
            {
                tracker.counter_failed(failure);
            }
            if self.options.deletes && tracker.summary.failed == 0 {
                delete_extra_nodes(client, &self.extra.roots, tracker).await?;
            }
            set_final_acls(client, final_acls, tracker).await
        })
    }
}

async fn set_final_acls(
    client: &Client,
    acls: Vec<(String, Vec<Acl<'static>>)>,
    tracker: &mut ProgressTracker,
) -> Result<(), OperationError> {
    let mut writer = BatchWriter::new(client);
    for (path, acl) in acls {
        writer
            .push(
                Write::SetAcl {
                    path,
                    acl,
                    version: None,
                },
                false,
            )
            .await?;
        tracker.collect(&mut writer)?;
    }
    tracker.finish(writer).await
}

async fn write(
    writer: &mut BatchWriter<bool>,
    Pair {
        path,
        entry,
        action,
        ..
    }: Pair,
) -> Result<(), OperationError> {
    let Action::Update { node, data, acl } = action else {
        return Ok(writer.push(create(path, entry), true).await?);
    };
    let set_acl = |acl, is_second: bool| Write::SetAcl {
        path: path.clone(),
        acl,
        version: Some(match is_second {
            true => version::next(node.stat.aversion),
            false => node.stat.aversion,
        }),
    };
    let set_data = |data| Write::SetData {
        path: path.clone(),
        data,
        version: Some(node.stat.version),
    };
    match (entry.data.filter(|_| data), entry.acl.filter(|_| acl)) {
        (Some(data), Some(acl)) => {
            let first = acl::transitional(&node.acl, &acl);
            let last = set_acl(acl, first.is_some());
            let mut writes = Vec::from_iter(first.map(|acl| (set_acl(acl, false), false)));
            writes.extend([(set_data(data), false), (last, true)]);
            writer.send_dependent(writes).await?;
        }
        (Some(data), None) => writer.push(set_data(data), true).await?,
        (None, Some(acl)) => writer.push(set_acl(acl, false), true).await?,
        (None, None) => {}
    }
    Ok(())
}
