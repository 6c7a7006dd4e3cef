//! Finds the links that Java would lock out of their own state.

use tokio::time::timeout;
use zooid_client::{Client, Error, Security, acl};
use zooid_health::{Finding, Level};
use zooid_model::link::END;
use zooid_proto::reserved::LINKS;

use super::acls::{CLOSE_TIMEOUT, connect};

/// Returns a blocker for each link whose state only an administrator can modify.
pub(super) async fn to_java(
    address: &str,
    auth: &[(String, Vec<u8>)],
    security: &Security,
) -> Vec<Finding> {
    let client = match connect(address, auth, security).await {
        Ok(client) => client,
        Err(reason) => return vec![unknown(&reason)],
    };
    let results = match client.get_children(LINKS).await {
        Ok((names, _)) => {
            let mut results = Vec::new();
            for name in names {
                results.push(blocker(&client, &format!("{LINKS}/{name}")).await);
            }
            results
        }
        Err(error) => vec![Err(error)],
    };
    let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
    let on_error = |error: Error| (!error.is_no_node()).then(|| unknown(&error.to_string()));
    results
        .into_iter()
        .filter_map(|it| it.unwrap_or_else(on_error))
        .collect()
}

fn unknown(reason: &str) -> Finding {
    let text = format!("cannot check whether a link depends on an administrator: {reason}");
    Finding::new(Level::Risk, "links", text, "use an administrator's context")
}

async fn blocker(client: &Client, path: &str) -> Result<Option<Finding>, Error> {
    if client.get_acl(path).await?.0 != acl::read() {
        return Ok(None);
    }
    // A switchover's markers have no children.
    let children = client.get_children(path).await?.0;
    let can_run = !children.is_empty() && !children.iter().any(|it| it == END);
    Ok(can_run.then(|| Finding::new(
        Level::Blocker,
        "links",
        format!("only an administrator can modify {path:?}, so on Java this link can neither run nor be promoted"),
        "restart all its instances with `--trust ip:ADDRESS` for each host that runs or promotes it, or with \
         `--trust world:anyone`. The ACLs of the replicated nodes must also let it write. If it is no longer used, delete that subtree",
    )))
}
