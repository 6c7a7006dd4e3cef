//! Keeps the addresses in an administrator's contexts in line with the membership.

use std::io::{IsTerminal as _, stderr};

use zooid_client::internal::is_srv;
use zooid_ops::membership::PreparedChange;
use zooid_options::context::{Context, ContextFile};
use zooid_options::{ConnectionArgs, context_file_path};

use crate::terminal::output::print_error;

/// Updates the context that `args` selects. `members` says whether each address serves, which a new one must.
pub(crate) fn follow(args: &ConnectionArgs, members: &[(String, bool)]) {
    let (None, session) = (args.server.as_deref(), &args.session) else {
        return;
    };
    let Some((selected, _)) = session.selection().filter(|(servers, _)| !is_srv(servers)) else {
        return;
    };
    let old = zooid_client::servers(&selected).unwrap_or_default();
    let usable = members
        .iter()
        .filter(|(address, serves)| *serves || old.contains(address));
    let new = Vec::from_iter(usable.map(|(address, _)| address.clone()));
    if new.len() != old.len() || new.iter().any(|it| !old.contains(it)) {
        for context in load().contexts().iter().filter(|it| it.server == selected) {
            save(context, &new);
        }
    }
}

/// Returns each context that lists addresses which a change vacates, with those addresses.
pub(crate) fn outdated_by(change: &PreparedChange) -> Vec<(Context, Vec<String>)> {
    let file = load();
    let all = file
        .contexts()
        .iter()
        .map(|it| (it.clone(), change.vacated(&it.server)));
    all.filter(|(_, vacated)| !vacated.is_empty()).collect()
}

/// Removes addresses from a context, or warns that it still lists them.
pub(crate) fn retire(context: &Context, vacated: &[String]) {
    let mut servers = zooid_client::servers(&context.server).unwrap_or_default();
    servers.retain(|it| !vacated.contains(it));
    if !save(context, &servers) {
        let (name, vacated) = (&context.name, vacated.join(", "));
        let remedy = match is_srv(&context.server) {
            true => format!("update the SRV records of {}", context.server),
            false => format!("update it with `zooid context add {name} --force`"),
        };
        print_error(&format!(
            "zooid: warning: the context {name} still lists {vacated}, where another program could receive its \
             credentials: {remedy}"
        ));
    }
}

fn load() -> ContextFile {
    let file = context_file_path().and_then(|it| ContextFile::load_or_default(&it));
    file.unwrap_or_default()
}

/// Returns whether the context was changed. A read-only context file does not fail a command.
fn save(old: &Context, servers: &[String]) -> bool {
    let (Some(new), Ok(path)) = (old.moved_to(servers), context_file_path()) else {
        return false;
    };
    let saved = ContextFile::update(&path, |file| file.replace(old, new));
    if saved.is_ok() && stderr().is_terminal() {
        print_error(&format!(
            "zooid: updated the context {}: {}",
            old.name,
            servers.join(",")
        ));
    }
    saved.is_ok()
}
