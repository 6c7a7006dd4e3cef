//! Finds the links that Java would lock out of their own state.

use tokio::time::timeout;
use zooid_client::{Client, Error, Security, acl};
use zooid_health::{Finding, Level};
use zooid_proto::reserved::LINKS;

use super::acls::{CLOSE_TIMEOUT, connect};

/// Returns a blocker for each link whose state only an administrator can modify.
pub(super) async fn to_java(
    address: &str,
    auth: &[(String, Vec<u8>)],
    security: &Security,
) -> Vec<Finding> {
    let read = async {
        let client = connect(address, auth, security).await?;
        let found = blockers(&client).await;
        let _ = timeout(CLOSE_TIMEOUT, client.close()).await;
        found.map_err(|error| error.to_string())
    };
    read.await.unwrap_or_else(|reason| {
        let text = format!("cannot check whether a link depends on an administrator: {reason}");
        vec![Finding::new(
            Level::Risk,
            "links",
            text,
            "use an administrator's context",
        )]
    })
}

async fn blockers(client: &Client) -> Result<Vec<Finding>, Error> {
    let names = match client.get_children(LINKS).await {
        Err(error) if error.is_no_node() => Vec::new(),
        listed => listed?.0,
    };
    let mut findings = Vec::new();
    for name in names {
        let path = format!("{LINKS}/{name}");
        let (list, stat) = client.get_acl(&path).await?;
        // A switchover's markers have no children.
        if list == acl::read() && stat.num_children > 0 {
            findings.push(Finding::new(
                Level::Blocker,
                "links",
                format!("only an administrator can modify {path:?}, so on Java this link can neither run nor be promoted"),
                "restart the link with `--trust ip:ADDRESS` for each host that runs or promotes it, or with \
                 `--trust world:anyone`. If it is no longer used, delete that subtree",
            ));
        }
    }
    Ok(findings)
}
