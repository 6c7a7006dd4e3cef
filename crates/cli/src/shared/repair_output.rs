//! The option and the output that `reset`, `restore` and `recover` share.

use clap::Args;
use zooid_config::Membership;
use zooid_proto::zxid;

/// The minimum for the zxids of a new history.
#[derive(Args)]
pub(crate) struct AboveZxidArg {
    /// Make all new zxids, and so all fencing tokens, exceed this one: a decimal or 0x number.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    pub(crate) above_zxid: Option<i64>,
}

fn parse_zxid(text: &str) -> Result<i64, String> {
    let parsed = match text.strip_prefix("0x") {
        Some(hex) => i64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    let valid = parsed
        .ok()
        .filter(|&it| it >= 0 && zxid::epoch(it) < 0x7fff_0000);
    valid.ok_or_else(|| "expected a zxid below 0x7fff000000000000".to_owned())
}

/// Lists the members that the server will start with, or nothing for a standalone server.
pub(crate) fn members(membership: &Membership) -> String {
    let lines = membership.dynamic_file(false);
    match lines.is_empty() {
        true => lines,
        false => format!("The members are:\n  {}\n", lines.replace('\n', "\n  ")),
    }
}

/// Warns that a restore has kept the configured members, although the backup lists these.
pub(crate) fn unused_members(membership: &Membership) -> String {
    format!(
        "warning: the configured members apply, but the backup lists others. If the configuration is outdated, give it \
         these lines on every member, and repeat this command:\n  {}",
        membership.dynamic_file(false).replace('\n', "\n  ")
    )
}

/// Says where the zxids of a new history begin, and what this command cannot know.
pub(crate) fn first_zxid(epoch: i64) -> String {
    format!(
        "New zxids and fencing tokens exceed {:#x}. An earlier restore or recovery that left no record here may have \
         issued higher ones: if so, repeat the command with --above-zxid before you start the server.",
        zxid::make(epoch, 0)
    )
}
