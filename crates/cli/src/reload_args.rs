//! The options and the report that `zooid reload` and `zooid passwd` share.

use anyhow::ensure;
use clap::Args;
use zooid_model::terminal::escape;
use zooid_ops::reload::{Change, Edits, LockedOutClient, Plan, Reload, Scope};

use crate::admin_args::AdminArgs;
use crate::output::print;

#[derive(Args)]
pub(crate) struct ReloadOptions {
    /// Proceed even if connected clients are locked out.
    #[arg(long)]
    force: bool,
    /// Skip members that are down, or that run Apache ZooKeeper or an older release.
    #[arg(long, conflicts_with = "local")]
    partial: bool,
    /// Change only the member on this host. This needs no quorum.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl ReloadOptions {
    /// Plans, prints and applies a reload. `outcome` starts the last line, or refuses the plan.
    pub(crate) fn run(
        &self,
        edits: Edits,
        is_dry_run: bool,
        outcome: impl FnOnce(&Reload) -> anyhow::Result<String>,
    ) -> anyhow::Result<()> {
        let scope = match (self.local, self.partial) {
            (true, _) => Scope::Local,
            (_, true) => Scope::Available,
            _ => Scope::All,
        };
        self.admin.run(async |admin| {
            let reload = Reload::plan(admin, edits, scope).await?;
            let outcome = outcome(&reload)?;
            print(&report(&reload))?;
            ensure!(
                reload.locked_out() == 0 || self.force,
                "nothing was changed: {} would be locked out. Give each a valid login, or add --force",
                counted(reload.locked_out(), "client")
            );
            if !is_dry_run {
                reload.apply(admin).await?;
            }
            Ok(print(&format!("{outcome} on {}.\n", counted(reload.plans.len(), "member")))?)
        })
    }
}

fn report(reload: &Reload) -> String {
    let skipped = reload
        .skipped
        .iter()
        .map(|(member, why)| format!("{member}: {why}"));
    let warnings = merged(reload, |plan| plan.warnings.clone());
    let sections = [
        (
            "Changes",
            merged(reload, |plan| plan.changes.iter().map(change).collect()),
        ),
        (
            "Needs a restart",
            merged(reload, |plan| {
                plan.needs_restart.iter().map(change).collect()
            }),
        ),
        ("Warnings", [warnings, reload.disagreements()].concat()),
        ("Locked out", merged(reload, locked_out)),
        ("Skipped (repeat the change there later)", skipped.collect()),
    ];
    let mut text = String::new();
    for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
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

fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
