//! Presents the source's subtree ACLs that the target of a link lacks.

use zooid_client::Client;
use zooid_client::internal::split_chroot;
use zooid_link::{RuleCopy, RuleWarning, SourceEndpoints, check_rules};
use zooid_model::terminal::escape;
use zooid_ops::shell::quote;

use super::TargetArgs;
use crate::terminal::output::print_error;

/// Prints up to `limit` warnings. Returns all of them.
pub(super) async fn warn(
    members: &SourceEndpoints,
    (target, args): (&Client, &TargetArgs),
    name: &str,
    limit: usize,
) -> Vec<RuleWarning> {
    // The command itself reports a link that does not exist.
    let warnings = check_rules(members, target, name).await.unwrap_or_default();
    for warning in warnings.iter().take(limit) {
        let mut text = format!("zooid: warning: {}", escape(&warning.problem));
        if let Some(copy) = &warning.copy {
            text += &format!(". {}:\n  {}", advice(copy), command(copy, args));
        }
        print_error(&text);
    }
    if let more @ 1.. = warnings.len().saturating_sub(limit) {
        print_error(&format!(
            "zooid: warning: `zooid link verify --all` lists {more} more subtree ACLs"
        ));
    }
    warnings
}

fn advice(copy: &RuleCopy) -> String {
    let edits = copy.edits.iter().map(|edit| format!("{edit}; "));
    format!(
        "To copy the rule, {}run as an administrator of the target",
        String::from_iter(edits)
    )
}

fn command(copy: &RuleCopy, args: &TargetArgs) -> String {
    let config = args.file.config.as_ref().map(|it| it.display().to_string());
    let options = match &config {
        Some(config) => vec![("--config", Some(&**config))],
        None => vec![
            ("--context", args.session.context_flag()),
            ("--server", args.to.as_deref().map(|to| split_chroot(to).0)),
        ],
    };
    let (path, acl) = (quote(&copy.path), quote(&copy.acl));
    let mut command = format!("zooid subtree-acl set {path} {acl}");
    for (option, value) in options {
        command.extend(value.map(|value| format!(" {option} {}", quote(value))));
    }
    escape(&command)
}
