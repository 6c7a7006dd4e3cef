//! `zooid subtree-acl check`: prints what a client may do with a node, and why.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::{Value, json};
use zooid_model::terminal::escape;
use zooid_ops::access::subtree_acls;
use zooid_runtime::{AccessDecision, AclKind, CheckedAcl, NODE_OPERATIONS};

use super::acl_text;
use crate::shared::admin_args::AdminArgs;
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::text::{ColumnAlignment, table, without_trailing_slash};

#[derive(Args)]
pub(super) struct CheckArgs {
    /// The node. It need not exist.
    path: String,
    /// The client: sasl:USER, digest:USER, x509:SUBJECT, ip:ADDRESS, or world:anyone for no login. Repeat it for a client
    /// with several identities.
    #[arg(long = "as", value_name = "IDENTITY", required = true)]
    identities: Vec<String>,
    /// Check only this operation, and exit with 1 if it is denied.
    #[arg(long, value_parser = PossibleValuesParser::new(NODE_OPERATIONS.map(|it| it.0)))]
    operation: Option<String>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) fn run(args: &CheckArgs) -> anyhow::Result<ExitCode> {
    let path = without_trailing_slash(&args.path);
    let (mut report, warnings) =
        (args.admin).run(async |admin| subtree_acls::check(admin, path, &args.identities).await)?;
    (report.decisions).retain(|it| {
        args.operation
            .as_ref()
            .is_none_or(|only| *only == it.operation)
    });
    ensure!(
        !report.decisions.is_empty(),
        "no client can create or delete the root"
    );
    for warning in warnings {
        print_error(&format!("zooid: warning: {}", escape(&warning)));
    }
    if args.json {
        let operations = Vec::from_iter(report.decisions.iter().map(decision_json));
        print_json(&json!({"path": path, "operations": operations, "notes": report.notes}))?;
    } else {
        let rows = report.decisions.iter().map(|it| {
            [
                it.operation.as_str(),
                if it.is_allowed { "yes" } else { "no" },
                &reason(it),
            ]
            .map(escape)
        });
        let head = ["operation", "allowed", "reason"].map(ColumnAlignment::Text);
        let mut lines = table(head, &Vec::from_iter(rows), usize::MAX);
        lines.extend(
            report
                .notes
                .iter()
                .map(|note| format!("Note: {}.", escape(note))),
        );
        print(&(lines.join("\n") + "\n"))?;
    }
    let is_denied = args.operation.is_some() && !report.decisions[0].is_allowed;
    Ok(ExitCode::from(u8::from(is_denied)))
}

fn reason(decision: &AccessDecision) -> String {
    if let Some(exception) = &decision.exception {
        return exception.clone();
    }
    let describe = |check: &CheckedAcl| {
        let kind = match check.kind {
            AclKind::Rule => "the rule at",
            AclKind::Trial => "the trial at",
            AclKind::Node => "the ACL of node",
        };
        format!("{kind} {} ({})", check.path, acl_text(&check.acl))
    };
    let (trials, enforced): (Vec<_>, Vec<_>) =
        (decision.checks.iter()).partition(|it| it.kind == AclKind::Trial);
    let deciding = enforced
        .into_iter()
        .filter(|it| it.grants == decision.is_allowed);
    let deciding = Vec::from_iter(deciding.map(describe)).join(" and ");
    let mut text = match (decision.is_allowed, deciding.is_empty()) {
        (true, true) => "no ACL applies".to_owned(),
        (true, false) => format!("granted by {deciding}"),
        (false, true) => "denied by the subtree ACLs".to_owned(),
        (false, false) => format!("denied by {deciding}"),
    };
    text.extend(
        trials
            .into_iter()
            .map(|it| format!("; {} would deny it", describe(it))),
    );
    text
}

fn decision_json(decision: &AccessDecision) -> Value {
    let acls = decision.checks.iter().map(|it| {
        json!({"kind": it.kind, "path": it.path, "acl": acl_text(&it.acl), "grants": it.grants})
    });
    json!({
        "operation": decision.operation,
        "allowed": decision.is_allowed,
        "reason": reason(decision),
        "acls": Vec::from_iter(acls),
    })
}
