//! Finds the links that Java would lock out of their state or their nodes.

use tokio::time::timeout;
use zooid_client::{Client, Error, Security, acl};
use zooid_health::{Finding, Level};
use zooid_model::link::END;
use zooid_proto::reserved::LINKS;

use super::acls::{CLOSE_TIMEOUT, connect};

/// Returns a finding for each link that has not ended.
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
                results.push(assess(&client, &format!("{LINKS}/{name}")).await);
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

async fn assess(client: &Client, path: &str) -> Result<Option<Finding>, Error> {
    // A switchover's markers have no children.
    let children = client.get_children(path).await?.0;
    if children.is_empty() || children.iter().any(|it| it == END) {
        return Ok(None);
    }
    // An administrator's link writes the read entry first, unless it also logs in. Its state is then like any other.
    let list = client.get_acl(path).await?.0;
    Ok(Some(match list.strip_prefix(&acl::read()) {
        None => Finding::new(
            Level::Note,
            "links",
            format!("the link {path:?} cannot use an administrator's secret on Java"),
            "if it has one, check that the replicated nodes let its login or its hosts write",
        ),
        Some([]) => Finding::new(
            Level::Blocker,
            "links",
            format!(
                "only an administrator can modify {path:?}, so on Java this link can neither run nor be promoted"
            ),
            "restart all its instances with `--trust ip:ADDRESS` for each host that runs or promotes it, or with \
             `--trust world:anyone`. If it is no longer used, delete that subtree",
        ),
        Some(_) => Finding::new(
            Level::Risk,
            "links",
            format!(
                "the link {path:?} runs as an administrator, so on Java it stalls at the first node whose ACL denies it"
            ),
            "check that the replicated nodes let the link's hosts write, or grant that with its --acl",
        ),
    }))
}
