//! `zooid reload`: applies configuration changes without a restart.

use anyhow::ensure;
use clap::Args;
use zooid_config::check_reloadable;
use zooid_ops::reload::Edits;

use crate::shared::reload_args::{Mode, ReloadOptions, Verdict};

/// Apply configuration changes on all members without a restart.
///
/// Every member validates its configuration file first. If one refuses, none changes. The log level, limits, the
/// four-letter whitelist, quota enforcement, users and authentication requirements take effect at once. Other changes are
/// listed as needing a restart. Without --set, the output has each setting and its source. Only an administrator can reload.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid reload --config zoo.cfg
  zooid reload --set log.level=debug
  zooid reload --set sessionRequireClientSASLAuth=true --dry-run")]
pub(crate) struct ReloadArgs {
    /// Override this setting on every member. zoo.cfg does not change, and its other edits wait for a reload. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::terminal::text::key_value)]
    set: Vec<(String, String)>,
    /// End the override of this setting, so that zoo.cfg or the default applies. Without an override, the default
    /// replaces the line of a writable zoo.cfg. With --local, only the local override ends. Can be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Validate and show the changes, without saving or applying them.
    #[arg(long)]
    dry_run: bool,
    /// Replace an invalid policy with the last valid one, or else with what a member has saved.
    #[arg(long, conflicts_with_all = ["set", "unset", "dry_run"])]
    reset_policy: bool,
    #[command(flatten)]
    options: ReloadOptions,
}

pub(crate) fn run(args: ReloadArgs) -> anyhow::Result<()> {
    let mut edits = Edits::default();
    let set = args.set.into_iter().map(|(key, value)| (key, Some(value)));
    for (key, value) in set.chain(args.unset.into_iter().map(|key| (key, None))) {
        check_reloadable(&key).map_err(anyhow::Error::msg)?;
        ensure!(
            edits.settings.insert(key.clone(), value).is_none(),
            "{key} is given twice"
        );
    }
    let (mode, done) = match (args.dry_run, args.reset_policy) {
        (true, _) => (Mode::DryRun, "Dry run: the configuration is valid"),
        (_, true) => (Mode::ResetPolicy, "Replaced the policy"),
        _ => (Mode::Apply, "Reloaded the configuration"),
    };
    args.options
        .run(edits, mode, |_| Ok(Verdict::Apply(done.to_owned())))
}
