//! Applies the changes of the cached nodes to the served records.

use zooid_recipes::Change;

use crate::responder::Responder;

pub(crate) fn apply(change: &Change, prefix: &str, responder: &Responder) {
    let Some((service, id)) = parts(&change.path, prefix) else {
        if let Some(service) = below(&change.path, prefix).filter(|name| !name.is_empty()) {
            let czxid = change.new.as_ref().map(|node| node.stat.czxid);
            if let Some((owner, hidden)) = responder.set_created(service, czxid) {
                tracing::warn!(
                    ?owner,
                    ?hidden,
                    "two services have the same DNS name; serving the one with the older node"
                );
            }
        }
        return;
    };
    let data = change.new.as_ref().map(|node| node.data.as_deref());
    let instance = data.and_then(|data| {
        responder
            .read(data.unwrap_or_default())
            .inspect_err(
                |why| tracing::debug!(path = ?change.path, ?why, "ignoring an invalid instance"),
            )
            .ok()?
    });
    if !responder.set(service, id, instance) {
        tracing::debug!(?service, "the service name is not a valid DNS label");
    }
}

/// Splits an instance's path into its service name and instance ID.
fn parts<'a>(path: &'a str, prefix: &str) -> Option<(&'a str, &'a str)> {
    below(path, prefix)?.split_once('/')
}

/// The path relative to the prefix.
fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'))?;
    rest.strip_prefix('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_two_levels_below() {
        assert_eq!(
            parts("/services/web/i-1", "/services"),
            Some(("web", "i-1"))
        );
        assert_eq!(parts("/web/i-1", "/"), Some(("web", "i-1")));
        assert_eq!(parts("/services/web", "/services"), None);
        assert_eq!(parts("/services", "/services"), None);
    }
}
