//! Prints the effect of a change of the subtree ACLs, has it confirmed, and makes it.

use anyhow::{bail, ensure};
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use zooid_model::terminal::escape;
use zooid_ops::access::subtree_acls::{RulePlan, RuleRequest, mode_name};

use super::clients::{client_json, client_lines};
use crate::shared::admin_args::AdminArgs;
use crate::shared::reload_args::{print_update, update_json};
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::prompt;
use crate::terminal::text::counted;

/// The clients that a warning names. `--json` has all.
const MAX_NAMED_CLIENTS: usize = 20;

#[derive(Args)]
pub(super) struct ChangeOptions {
    /// Show the effect, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Proceed without asking, even if connected clients lose access, a trial would have denied a request in the last
    /// hour, or a rule further down is on trial.
    #[arg(long)]
    force: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl ChangeOptions {
    /// The last line starts with `done`, or is `unchanged`.
    pub(super) fn run(
        &self,
        request: &RuleRequest<'_>,
        [done, unchanged]: [&str; 2],
    ) -> anyhow::Result<()> {
        self.admin.run(async |admin| {
            let plan = RulePlan::new(admin, request).await?;
            let report = plan_json(&plan);
            let has_changes = !plan.changes.is_empty();
            let print_report = |outcome: Option<_>| {
                let changed = has_changes && outcome.is_some();
                let mut object = report;
                if let (Value::Object(all), Value::Object(result)) =
                    (&mut object, update_json(outcome))
                {
                    all.extend(result);
                }
                object["changed"] = changed.into();
                print_json(&object)
            };
            if !self.json {
                print(&plan_text(&plan))?;
            }
            warn(&plan);
            let verdict = self.confirm(&plan, request);
            if verdict.is_err() || self.dry_run && plan.is_needed() {
                match self.json {
                    true => print_report(None)?,
                    false if verdict.is_ok() => print("Dry run: nothing was changed.\n")?,
                    false => {}
                }
                return verdict;
            }
            let outcome = plan.commit(admin).await?;
            match self.json {
                true => Ok(print_report(outcome)?),
                false => print_update(outcome, [done, unchanged], false),
            }
        })
    }

    /// A dry run has the result of a script.
    fn confirm(&self, plan: &RulePlan, request: &RuleRequest<'_>) -> anyhow::Result<()> {
        if self.force {
            return Ok(());
        }
        if let Some(why) = &plan.objection {
            bail!("nothing was changed: {why}");
        }
        let locked_out = count_clients(plan, false);
        let only_observes = plan.changes.iter().all(|it| it.is_trial);
        if only_observes || locked_out == 0 && plan.risks.is_empty() {
            return Ok(());
        }
        match (!self.dry_run)
            .then(|| prompt::ask("Make this change?"))
            .flatten()
        {
            Some(is_confirmed) => ensure!(is_confirmed, "nothing was changed"),
            // Documented scripts run `set` and `remove` without --force, so those only warn.
            None => ensure!(
                locked_out == 0 || !matches!(request, RuleRequest::Apply { .. }),
                "nothing was changed: {} would lose access. Give each a login or a permission, or add --force",
                counted(locked_out, "connected client")
            ),
        }
        Ok(())
    }
}

/// A client is listed once for each rule that affects it.
fn count_clients(plan: &RulePlan, is_trial: bool) -> usize {
    let clients = plan
        .clients
        .iter()
        .filter(|(_, it)| it.is_trial == is_trial);
    BTreeSet::from_iter(clients.map(|(member, it)| (member.id, it.address, it.session))).len()
}

fn warn(plan: &RulePlan) {
    for warning in plan.warnings.iter().chain(&plan.risks) {
        print_error(&format!("zooid: warning: {}", escape(warning)));
    }
    for (is_trial, cause) in [
        (false, "this change takes"),
        (true, "enforcing the trial would take"),
    ] {
        let count = count_clients(plan, is_trial);
        if count == 0 {
            continue;
        }
        let clients = Vec::from_iter(
            plan.clients
                .iter()
                .filter(|(_, it)| it.is_trial == is_trial),
        );
        let (named, rest) = clients.split_at(clients.len().min(MAX_NAMED_CLIENTS));
        print_error(&format!(
            "zooid: warning: {cause} access from {}:",
            counted(count, "connected client")
        ));
        for line in client_lines(named.iter().copied()) {
            print_error(&format!("  {line}"));
        }
        if !rest.is_empty() {
            print_error(&format!("  and {} more, which --json lists", rest.len()));
        }
    }
}

fn plan_text(plan: &RulePlan) -> String {
    let name = |path: &str, is_trial| format!("{path}{}", if is_trial { " (trial)" } else { "" });
    let changes = plan.changes.iter().map(|change| {
        let [old, new] = [&change.old, &change.new].map(|acl| acl.as_deref().unwrap_or("(none)"));
        format!("{}: {old} -> {new}", name(&change.path, change.is_trial))
    });
    let unlisted = plan
        .unlisted
        .iter()
        .map(|(path, is_trial)| name(path, *is_trial));
    let mut text = String::new();
    for (title, lines) in [
        ("Changes", Vec::from_iter(changes)),
        (
            "Not in the file (--prune removes these rules)",
            Vec::from_iter(unlisted),
        ),
    ] {
        if !lines.is_empty() {
            text += &format!("{title}:\n");
            text.extend(lines.iter().map(|line| format!("  {}\n", escape(line))));
        }
    }
    text
}

fn plan_json(plan: &RulePlan) -> Value {
    let changes = plan.changes.iter().map(
        |it| json!({"path": it.path, "mode": mode_name(it.is_trial), "old": it.old, "new": it.new}),
    );
    let unlisted = (plan.unlisted.iter())
        .map(|(path, is_trial)| json!({"path": path, "mode": mode_name(*is_trial)}));
    json!({
        "changes": Vec::from_iter(changes),
        "unlisted": Vec::from_iter(unlisted),
        "clients": Vec::from_iter(plan.clients.iter().map(client_json)),
        "warnings": Vec::from_iter(plan.warnings.iter().chain(&plan.risks)),
    })
}
