//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::path::PathBuf;

use crate::context::Context;
use crate::{ConnectionArgs, HttpArgs, SessionArgs, SettingOrigin};

pub fn plaintext_recipients(context: &Context) -> Vec<String> {
    context.plaintext_recipients()
}

pub fn moved_to(context: &Context, servers: &[String]) -> Option<Context> {
    context.moved_to(servers)
}

/// Returns `--server` and the other options.
pub fn split(args: &ConnectionArgs) -> (Option<&str>, &SessionArgs) {
    (args.server.as_deref(), &args.session)
}

pub fn selection(args: &SessionArgs) -> Option<(String, SettingOrigin)> {
    args.selection()
}

pub fn at_member(
    args: &HttpArgs,
    server: String,
    token: Option<PathBuf>,
    ca: Option<PathBuf>,
) -> HttpArgs {
    args.at_member(server, token, ca)
}

pub fn replace(
    file: &mut crate::context::ContextFile,
    old: &Context,
    new: Context,
) -> anyhow::Result<()> {
    file.replace(old, new)
}
