//! Finds the subtree ACLs that keep restored nodes as private as they were.

use anyhow::anyhow;
use zooid_client::Client;
use zooid_client::internal::server_path;
use zooid_subtree::acl::is_public;
use zooid_subtree::protection::{Installation, Rules};
use zooid_subtree::{OperationError, ReadFields, read_node};

use super::apply::{acl_of, node_of};
use super::plan::{Plan, has_common_origin};
use super::report::Change;
use super::source::Target;

/// Returns the rules to install before `plan` is applied.
///
/// # Errors
/// One cannot be installed, or a request fails.
pub(super) async fn plan_rules(
    client: &Client,
    target: &Target,
    plan: &Plan,
) -> anyhow::Result<Installation> {
    let (tree, root) = (&target.tree, target.scope.path());
    let policy = zooid_node::read_policy(tree).map_err(|why| {
        anyhow!("the subtree ACLs at the restore point are unknown ({why}). To accept the target's access, add --accept-target-access")
    })?;
    let enforced = policy
        .subtree_acls
        .into_iter()
        .filter_map(|(path, rules)| Some((path, Some(rules.enforced?))));
    let source = Rules(enforced.collect());
    let mut wanted = Rules::default();
    for (path, acl) in source.mapped(root, root).0 {
        if !is_original(client, target, &path).await? {
            wanted.0.insert(server_path(client, &path), acl);
        }
    }
    if wanted.is_empty() {
        return Ok(Installation::default());
    }
    let live = Rules::read(client).await?;
    let mut written = plan
        .steps
        .iter()
        .filter(|it| matches!(it.change, Change::Create { .. } | Change::Update { .. }));
    let is_exposed = written.any(|step| {
        let path = server_path(client, &step.path);
        wanted.restricts(&path)
            && !live.as_ref().is_some_and(|it| it.restricts(&path))
            && is_public(&acl_of(tree, node_of(tree, step)))
    });
    if !is_exposed {
        return Ok(Installation::default());
    }
    let mut installation = Installation::plan(client, &wanted, live.as_ref(), |_| false).await?;
    installation.spare(plan.kept.iter().map(|path| server_path(client, path)));
    match installation.exposure {
        Some(exposure) => Err(OperationError::from(exposure).into()),
        None => Ok(installation),
    }
}

/// Whether the live node at `path` is the one of the restore point, and not a copy. If it has no rule now, the operator
/// has removed that, and a restore of its data must not lock its clients out again.
async fn is_original(
    client: &Client,
    target: &Target,
    path: &str,
) -> Result<bool, zooid_client::Error> {
    if path == "/" {
        return has_common_origin(client, &target.tree).await;
    }
    let live = read_node(client, path, ReadFields::STAT).await?;
    let creation = |stat: &zooid_client::Stat| (stat.czxid, stat.ctime);
    let then = target.tree.get(path).map(|node| creation(&node.stat()));
    Ok(then.is_some() && live.as_ref().and_then(|it| it.stat()).map(creation) == then)
}
