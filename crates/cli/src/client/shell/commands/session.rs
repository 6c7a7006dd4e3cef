//! The commands that manage the session, its watches and the shell itself.

use std::io::Write as _;
use std::sync::atomic::Ordering;

use zooid_client::{AddWatchMode, Error, EventKind, WatchKind};
use zooid_options::SettingOrigin;
use zooid_subtree::display::json_line;
use zooid_subtree::{ReadFields, read_node};

use super::{argument_count_error, exactly, execute};
use crate::client::shell::args::{self, Args};
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::render;
use crate::client::shell::reply::{Identity, Reply};
use crate::client::shell::state::{InputMode, Shell, WatchTask};

/// The number of lines that `history` shows, as in zkCli.sh.
const HISTORY_LINES: usize = 11;

pub(super) async fn addauth(shell: &mut Shell, args: Args) -> ShellResult {
    let (scheme, auth) = match &args.plain[..] {
        [scheme] => (scheme, ""),
        [scheme, auth] => (scheme, auth.as_str()),
        _ => return Err(argument_count_error()),
    };
    match shell.client.add_auth(scheme, auth.as_bytes()).await {
        Err(Error::Refused { .. }) => fail(format!(
            "The server rejected authentication with the scheme {scheme} and closed the session."
        )),
        result => Ok(result?),
    }
}

pub(super) async fn whoami(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    let all = shell.client.who_am_i().await?;
    let (mut text, mut identities) = (String::from("Auth scheme: User\n"), Vec::new());
    for zooid_client::Identity { scheme, user } in &all {
        text += &format!("{scheme}: {}\n", shell.out.escape(user));
        identities.push(Identity { scheme, user });
    }
    Ok(shell.out.reply(&Reply::Identities { identities }, &text)?)
}

pub(super) async fn close(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    shell.client.close().await;
    shell.closed = true;
    Ok(())
}

pub(super) async fn connect(shell: &mut Shell, args: Args) -> ShellResult {
    let mut connection = shell.connection.clone();
    match &args.plain[..] {
        [] => {}
        [servers] => {
            // The credentials of a context, and an administrator's secret, belong to one ensemble.
            let is_bound = connection.servers_origin == SettingOrigin::Context
                || connection.security.administrator().is_some();
            if is_bound && *servers != connection.servers {
                (connection.auth, connection.security.login) = (Vec::new(), None);
            }
            connection.servers.clone_from(servers);
        }
        _ => return Err(argument_count_error()),
    }
    shell.reconnect(connection).await
}

pub(super) async fn cd(shell: &mut Shell, args: Args) -> ShellResult {
    let outcome = change_directory(shell, args).await;
    // A script does not see the failure, so its relative paths would address the wrong nodes.
    shell.cd_failed = outcome.is_err() && shell.mode == InputMode::Script;
    shell.cwd.take_if(|_| shell.cd_failed);
    outcome
}

async fn change_directory(shell: &mut Shell, args: Args) -> ShellResult {
    let path = match &args.plain[..] {
        [] => "/".to_owned(),
        [path] if shell.cd_failed && !path.starts_with('/') => {
            return fail("an earlier cd failed: use an absolute path");
        }
        [path] => args::resolve_path(path, shell.cwd.as_deref().or(Some("/")), false),
        _ => return Err(argument_count_error()),
    };
    if shell.mode == InputMode::OneCommand {
        return fail("cd has no effect as a single command: use it at the prompt or in a script");
    }
    if read_node(&shell.client, &path, ReadFields::STAT)
        .await?
        .is_none()
    {
        return fail(format!("Node does not exist: {path}"));
    }
    shell.cwd = Some(path);
    Ok(())
}

pub(super) async fn pwd(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    Ok(shell.out.path(shell.cwd.as_deref().unwrap_or("/"))?)
}

pub(super) async fn watch(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    let (mode, kind) = match args.value("m").map(str::to_uppercase).as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => (
            AddWatchMode::PersistentRecursive,
            WatchKind::PersistentRecursive,
        ),
        Some("PERSISTENT") => (AddWatchMode::Persistent, WatchKind::Persistent),
        Some(other) => return Err(ShellError::Usage(format!("unknown mode {other}"))),
    };
    let mut events = shell.client.add_watch(path, mode).await?;
    if shell.mode != InputMode::OneCommand {
        shell.print_watch_stream(path, kind, events);
        return Ok(());
    }
    loop {
        let event = tokio::select! {
            event = events.next() => event,
            _ = tokio::signal::ctrl_c() => None,
        };
        let Some(event) = event.transpose()? else {
            return Ok(());
        };
        let line = format!("{}\n", shell.out.escape(&render::event(&event)));
        shell.out.reply(&Reply::from(&event), &line)?;
        shell.out.flush()?;
        if event.kind == EventKind::PersistentWatchRemoved {
            // With one command, only a change of the session's rights removes the watch.
            events = shell.client.add_watch(path, mode).await?;
        }
    }
}

pub(super) async fn removewatches(shell: &mut Shell, args: Args) -> ShellResult {
    const KINDS: [(&str, WatchKind); 4] = [
        ("c", WatchKind::Children),
        ("d", WatchKind::Data),
        ("p", WatchKind::Persistent),
        ("r", WatchKind::PersistentRecursive),
    ];
    let [path] = exactly(&args)?;
    let selected = KINDS.iter().find(|(option, _)| args.has(option));
    let kind = selected.map_or(WatchKind::Any, |(_, kind)| *kind);
    if args.has("l") && !shell.client.state().is_connected() {
        // After a reconnect, the client restores only the watches that still have a receiver.
        let matches = |watch: &mut WatchTask| {
            watch.path == path && (kind == WatchKind::Any || kind == watch.kind)
        };
        for watch in shell.watches.extract_if(.., matches) {
            watch.task.abort();
        }
        return Ok(());
    }
    Ok(shell.client.remove_watches(path, kind).await?)
}

pub(super) async fn printwatches(shell: &mut Shell, args: Args) -> ShellResult {
    let enabled = &shell.events.enabled;
    match &args.plain[..] {
        [] => {
            let printwatches = if enabled.load(Ordering::Relaxed) {
                "on"
            } else {
                "off"
            };
            let text = format!("printwatches is {printwatches}\n");
            shell
                .out
                .reply(&Reply::PrintWatches { printwatches }, &text)?;
        }
        [word] if word == "on" || word == "off" => enabled.store(word == "on", Ordering::Relaxed),
        _ => return Err(argument_count_error()),
    }
    Ok(())
}

pub(super) fn version_text(json: bool) -> String {
    let version = env!("CARGO_PKG_VERSION");
    match json {
        true => json_line(&Reply::Version { version }) + "\n",
        false => format!("Zooid CLI version: {version}\n"),
    }
}

pub(super) async fn version(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    Ok(shell.out.text(&version_text(shell.out.is_json))?)
}

pub(super) async fn history(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    let first = shell.history.len().saturating_sub(HISTORY_LINES);
    for (number, command) in shell.history.iter().enumerate().skip(first) {
        let text = format!("{number} - {command}\n");
        shell
            .out
            .reply(&Reply::History { command, number }, &text)?;
    }
    Ok(())
}

/// Repeats a line of the history, which replaces the `redo` line there.
pub(super) async fn redo(shell: &mut Shell, args: Args) -> ShellResult {
    let [number] = exactly(&args)?;
    let Ok(number) = number.parse::<usize>() else {
        return Err(ShellError::Usage(format!("{number} is not a number")));
    };
    let Some(last) = shell
        .history
        .len()
        .checked_sub(1)
        .filter(|last| number < *last)
    else {
        return fail("Command index out of range");
    };
    let line = shell.history[number].clone();
    let words = args::split(&line);
    if words.first().is_some_and(|word| word == "redo") {
        return fail("No redoing redos");
    }
    shell.history[last] = line;
    execute(shell, &words).await
}

pub(super) async fn help(shell: &mut Shell, args: Args) -> ShellResult {
    Ok(shell.out.text(&super::help(&args.plain, shell.mode)?)?)
}

pub(super) async fn quit(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    shell.quit = true;
    Ok(())
}
