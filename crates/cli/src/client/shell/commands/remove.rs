//! `deleteall` and `rm`.

use std::io::{self, IsTerminal as _, Write as _};

use zooid_subtree::delete::{DeleteOptions, delete_atomically, delete_node, delete_subtree};
use zooid_subtree::{MAX_BATCH_OPS, ProgressListener as _, Walker};

use super::{argument_count_error, check_problems, exactly};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::output::{self, print_notice};
use crate::client::shell::reply::Reply;
use crate::client::shell::state::Shell;
use crate::client::shell::{render, screen};
use crate::terminal::progress::{self, ProgressBar};
use crate::terminal::text;

/// The number of paths that are listed before the confirmation prompt.
const PREVIEW_PATHS: u64 = 10;

pub(super) async fn deleteall(shell: &mut Shell, args: Args) -> ShellResult {
    let [root] = exactly(&args)?;
    let batch_size = args.number("b")?.unwrap_or(MAX_BATCH_OPS);
    if batch_size == 0 {
        return fail("Batch size must be greater than 0");
    }
    // The prefix is the message of zkCli.sh.
    delete(
        shell,
        root,
        batch_size,
        "Failed to delete some node(s) in the subtree! ",
    )
    .await
}

pub(super) async fn rm(shell: &mut Shell, args: Args) -> ShellResult {
    if args.plain.is_empty() {
        return Err(argument_count_error());
    }
    let mut paths = Vec::new();
    for path in &args.plain {
        match shell.client.exists(path).await? {
            None if args.has("f") => {}
            None => return fail(format!("Node does not exist: {path}")),
            Some(stat) if stat.num_children > 0 && !args.has("r") => {
                return fail(format!("Node not empty: {path} (rm -r deletes a subtree)"));
            }
            Some(_) if path == "/" => return fail("cannot delete /: name its children instead"),
            Some(_) => paths.push(path),
        }
    }
    if args.has("dry-run") {
        return list(shell, &paths).await;
    }
    let interactive = !args.has("f") && io::stdin().is_terminal();
    let mut deleted = 0;
    for path in paths {
        if !args.has("r") {
            delete_node(&shell.client, path, None).await?;
        } else if !interactive || confirm(shell, path).await? {
            delete(shell, path, MAX_BATCH_OPS, "").await?;
        } else {
            continue;
        }
        deleted += 1;
    }
    Ok(shell.out.reply(&Reply::DeletedCount { deleted }, "")?)
}

/// Prints the nodes that `rm` would delete.
async fn list(shell: &mut Shell, roots: &[&String]) -> ShellResult {
    let mut count = 0;
    let mut tracker = output::tracker(ProgressBar::start());
    for root in roots {
        let mut walker = Walker::new(&shell.client, root).without_child_names();
        while let Some(visit) = walker.next().await? {
            let (change, path) = ("delete", visit.path());
            let line = format!("{change} {}\n", shell.out.escape(path));
            shell.out.reply(&Reply::Planned { change, path }, &line)?;
            count += 1;
            tracker.visit(visit)?;
        }
    }
    shell.out.flush()?;
    print_notice(&format!(
        "dry run: {} would be deleted",
        render::nodes(count)
    ));
    check_problems(&tracker, "could not be read, so the list may be incomplete")
}

async fn delete(shell: &Shell, root: &str, batch_size: usize, error_prefix: &str) -> ShellResult {
    if delete_atomically(&shell.client, root, batch_size).await? {
        return Ok(());
    }
    let options = DeleteOptions {
        batch_size,
        ..DeleteOptions::default()
    };
    let mut tracker = shell.tracker(root).await;
    delete_subtree(&shell.client, root, options, &mut tracker).await?;
    match check_problems(&tracker, "not deleted") {
        Err(ShellError::Message(message)) => fail(format!("{error_prefix}{message}")),
        outcome => outcome,
    }
}

/// Shows what would be deleted, and asks for confirmation.
async fn confirm(shell: &Shell, root: &str) -> ShellResult<bool> {
    let mut walker = Walker::new(&shell.client, root).without_child_names();
    let mut progress = ProgressBar::for_subtree(&shell.client, root).await;
    let (mut nodes, mut bytes, mut ephemerals) = (0, 0, 0);
    while let Some(visit) = walker.next().await? {
        progress.progress(1);
        let stat = visit.stat().copied().unwrap_or_default();
        nodes += 1;
        bytes += u64::from(stat.data_length.unsigned_abs());
        ephemerals += u64::from(stat.ephemeral_owner != 0);
        if nodes <= PREVIEW_PATHS {
            print_notice(&text::shown(visit.path()));
        }
    }
    progress::clear();
    if nodes > PREVIEW_PATHS {
        print_notice(&format!("... and {} more", nodes - PREVIEW_PATHS));
    }
    let mut question = format!(
        "Delete {} with {}",
        render::nodes(nodes),
        text::bytes(bytes)
    );
    if ephemerals > 0 {
        question += &format!(", {ephemerals} of them ephemeral");
    }
    screen::confirm(&format!("{question}? [y/N] ")).or_else(|error| fail(error.to_string()))
}
