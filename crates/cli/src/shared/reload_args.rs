//! The options and the reports that the commands which change the policy share.

use anyhow::ensure;
use clap::Args;
use serde_json::json;
use zooid_model::terminal::escape;
use zooid_ops::UpdateOutcome;
use zooid_ops::reload::{Change, Edits, LockedOutClient, Plan, Reload, Scope};

use crate::shared::admin_args::{AdminArgs, warn_of_members};
use crate::terminal::output::{print, print_error, print_json};
use crate::terminal::text::counted;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Apply,
    DryRun,
    ResetPolicy,
}

/// What a command makes of a plan, with the start of its last line.
pub(crate) enum Verdict {
    Apply(String),
    NothingToDo(String),
}

#[derive(Args)]
pub(crate) struct ReloadOptions {
    /// Proceed even if connected clients are locked out, or a default lifts an access rule.
    #[arg(long)]
    pub(crate) force: bool,
    /// Skip members that run Apache ZooKeeper, or that are down and would miss the change.
    #[arg(long, conflicts_with = "local")]
    partial: bool,
    /// Change only the member on this host. This needs no quorum.
    #[arg(long)]
    local: bool,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

impl ReloadOptions {
    /// Plans, prints and applies a reload. `judge` can refuse the plan.
    pub(crate) fn run(
        &self,
        edits: Edits,
        mode: Mode,
        judge: impl FnOnce(&Reload) -> anyhow::Result<Verdict>,
    ) -> anyhow::Result<()> {
        let scope = match (self.local, self.partial) {
            (true, _) => Scope::Local,
            (_, true) => Scope::Available,
            _ => Scope::All,
        };
        self.admin.run(async |admin| {
            let shows_settings = edits.settings.is_empty() && edits.user.is_none();
            let reload = Reload::plan(admin, edits, scope).await?;
            let (outcome, is_needed) = match judge(&reload)? {
                Verdict::Apply(text) => (text, mode != Mode::DryRun),
                Verdict::NothingToDo(text) => (format!("Nothing to do: {text}"), false),
            };
            let sections = sections(&reload, shows_settings);
            let print_result = |applied: bool| {
                let changed = applied && (reload.has_changes() || mode == Mode::ResetPolicy);
                let mut object = json!({"applied": applied, "changed": changed, "members": reload.plans.len()});
                sections.iter().for_each(|(key, _, lines)| object[key] = json!(lines));
                print_json(&object)
            };
            let lifted = Vec::from_iter(reload.lifted_rules()).join(" and ");
            let is_allowed = reload.locked_out() == 0 && lifted.is_empty() || self.force;
            match self.json {
                true if is_allowed => {}
                true => print_result(false)?,
                false => print(&report(&sections))?,
            }
            ensure!(
                is_allowed || lifted.is_empty(),
                "nothing was changed: the default of {lifted} admits clients that the configuration refuses. To lift that rule, add --force"
            );
            ensure!(
                is_allowed,
                "nothing was changed: {} would be locked out. Give each a valid login, or add --force",
                counted(reload.locked_out(), "client")
            );
            if is_needed && !reload.commit(admin, mode == Mode::ResetPolicy).await? && reload.changes_policy() {
                print_error(
                    "There is no quorum, or a member runs Apache ZooKeeper, so only these members' files have the change. Repeat it \
                     on any skipped member, and again once all members run Zooid, so that new hosts get it too.",
                );
            }
            if self.json {
                return Ok(print_result(is_needed)?);
            }
            Ok(print(&format!("{outcome} on {}.\n", counted(reload.plans.len(), "member")))?)
        })
    }
}

/// Prints the result of an update of the policy: `done`, or `unchanged` if there was none.
pub(crate) fn print_update(
    outcome: Option<UpdateOutcome>,
    [done, unchanged]: [&str; 2],
    is_json: bool,
) -> anyhow::Result<()> {
    if is_json {
        return Ok(print_json(&update_json(outcome))?);
    }
    let is_applied = outcome.is_some();
    let (members, skipped) = outcome.map_or((0, Vec::new()), |it| (it.members, it.skipped));
    warn_of_members(&skipped);
    let later = match skipped.is_empty() {
        true => "",
        false => " The others get the change when they return.",
    };
    Ok(print(&match is_applied {
        true => format!(
            "{} on {}.{later}\n",
            escape(done),
            counted(members, "member")
        ),
        false => format!("{}.\n", escape(unchanged)),
    })?)
}

/// The result of an update of the policy, as a JSON object.
pub(crate) fn update_json(outcome: Option<UpdateOutcome>) -> serde_json::Value {
    let is_applied = outcome.is_some();
    let (members, skipped) = outcome.map_or((0, Vec::new()), |it| (it.members, it.skipped));
    json!({"applied": is_applied, "changed": is_applied, "members": members, "skipped": skipped})
}

/// The JSON key, the title and the lines of a part of the report.
type Section = (&'static str, &'static str, Vec<String>);

fn sections(reload: &Reload, shows_settings: bool) -> [Section; 6] {
    let skipped = reload
        .skipped
        .iter()
        .map(|(member, why)| format!("{member}: {why}"));
    let warnings = merged(reload, |plan| plan.warnings.clone());
    let settings = merged(reload, |plan| {
        let all = plan.policy.sources.iter().filter(|_| shows_settings);
        all.map(|(key, (value, source))| format!("{key}={value} ({source})"))
            .collect()
    });
    let skipped_title = match reload.reaches_skipped() {
        true => "Skipped (a member with this release gets the change when it returns)",
        false => "Skipped (repeat the change there later)",
    };
    [
        (
            "settings",
            "Settings (the other reloadable ones have their defaults)",
            settings,
        ),
        (
            "changes",
            "Changes",
            merged(reload, |plan| plan.changes.iter().map(change).collect()),
        ),
        (
            "needs_restart",
            "Needs a restart",
            merged(reload, |plan| {
                plan.needs_restart.iter().map(change).collect()
            }),
        ),
        (
            "warnings",
            "Warnings",
            [warnings, reload.disagreements()].concat(),
        ),
        ("locked_out", "Locked out", merged(reload, locked_out)),
        ("skipped", skipped_title, skipped.collect()),
    ]
}

fn report(sections: &[Section]) -> String {
    let mut text = String::new();
    for (_, title, lines) in sections.iter().filter(|(.., lines)| !lines.is_empty()) {
        text += &format!("{title}:\n");
        text.extend(lines.iter().map(|line| format!("  {}\n", escape(line))));
    }
    text
}

/// Returns once each line that all members have, followed by the others with their member.
fn merged(reload: &Reload, lines: impl Fn(&Plan) -> Vec<String>) -> Vec<String> {
    let all = Vec::from_iter(
        reload
            .plans
            .iter()
            .map(|(member, plan)| (member, lines(plan))),
    );
    let is_common = |line: &&String| all.iter().all(|(_, lines)| lines.contains(line));
    let mut merged = Vec::from_iter(all[0].1.iter().filter(is_common).cloned());
    for (member, lines) in &all {
        let own = lines.iter().filter(|line| !is_common(line));
        merged.extend(own.map(|line| format!("{member}: {line}")));
    }
    merged
}

fn change(change: &Change) -> String {
    let [old, new] = [&change.old, &change.new].map(|it| it.as_deref().unwrap_or("(unset)"));
    format!("{}: {old} -> {new}", change.key)
}

fn locked_out(plan: &Plan) -> Vec<String> {
    let line = |client: &LockedOutClient| {
        let users = match client.users.is_empty() {
            true => "no login".to_owned(),
            false => client.users.join(" "),
        };
        let ephemerals = counted(client.ephemerals, "ephemeral node");
        format!(
            "{}, session {}, {users}, {ephemerals}",
            client.address, client.session
        )
    };
    let unnamed = plan.locked_out_count.saturating_sub(plan.locked_out.len());
    let rest = (unnamed > 0).then(|| format!("and {unnamed} more"));
    plan.locked_out.iter().map(line).chain(rest).collect()
}
