//! `export` and `diff`.

use std::fs::{self, File};
use std::io::{self, BufWriter, IntoInnerError, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use similar::TextDiff;
use zooid_store::AtomicFile;
use zooid_subtree::diff::{Diff, Difference};
use zooid_subtree::export::{self, Entry, Format};
use zooid_subtree::path::absolute;
use zooid_subtree::{OperationError, ProgressTracker, Source, Walker, acl};

use super::{argument_count_error, check_problems, open_export};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::output::{self, Output, print_notice};
use crate::client::shell::render::nodes;
use crate::client::shell::reply::{NodeReply, Reply};
use crate::client::shell::state::Shell;
use crate::terminal::progress::ProgressBar;
use crate::terminal::text::shown;

/// An export contains data that ACLs protect.
const FILE_MODE: u32 = 0o600;
/// Longer data is compared, but its changed lines are not shown.
const MAX_DIFF_BYTES: usize = 256 << 10;

pub(super) async fn export(shell: &mut Shell, args: Args) -> ShellResult {
    let (root, name) = match &args.plain[..] {
        [root] => (root, "-"),
        [root, name] => (root, name.as_str()),
        _ => return Err(argument_count_error()),
    };
    let (walker, format) = (shell.user_nodes(root), Format::from_file_name(name)?);
    let mut tracker = shell.tracker(root).await;
    // Reopening /dev/stdout would truncate a file that the output is appended to.
    if matches!(name, "-" | "/dev/stdout") {
        export::export(walker, root, format, &mut shell.out, &mut tracker).await?;
    } else {
        match export_to_file(walker, root, format, Path::new(name), &mut tracker).await {
            Ok(count) => print_notice(&format!("{} exported to {name}", nodes(count))),
            Err(OperationError::Output(error)) => return fail(format!("{name}: {error}")),
            Err(error) => return Err(error.into()),
        }
    }
    check_problems(&tracker, "missing or incomplete in the export")
}

/// Replaces a regular file atomically. Writes through a pipe, a device or a dangling link.
async fn export_to_file(
    walker: Walker,
    root: &str,
    format: Format,
    path: &Path,
    tracker: &mut ProgressTracker,
) -> Result<u64, OperationError> {
    if fs::symlink_metadata(path).is_err() || path.is_file() {
        let mut file = BufWriter::new(AtomicFile::create(path, FILE_MODE)?);
        let count = export::export(walker, root, format, &mut file, tracker).await?;
        file.into_inner()
            .map_err(IntoInnerError::into_error)?
            .commit()?;
        return Ok(count);
    }
    let mut options = File::options();
    options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(FILE_MODE);
    let mut file = BufWriter::new(options.open(path)?);
    let count = export::export(walker, root, format, &mut file, tracker).await?;
    file.flush()?;
    Ok(count)
}

pub(super) async fn diff(shell: &mut Shell, args: Args) -> ShellResult {
    let live = |root: &str| Source::live(shell.user_nodes(root), root);
    let (old, new) = match (args.value("file"), &args.plain[..]) {
        (None, [old, new]) => (live(old), live(new)),
        (Some(name), paths @ ([] | [_])) => {
            let file = open_export(shell, name)?;
            let Some(root) = paths.first().map(String::as_str).or(file.root()) else {
                return fail(format!(
                    "an archive does not record its path: use diff -file {name} /path"
                ));
            };
            let new = live(root);
            (Source::file(file), new)
        }
        _ => return Err(argument_count_error()),
    };
    let mut tracker = output::tracker(ProgressBar::start());
    let mut diff = Diff::new(old, new, &mut tracker).await?;
    let mut result = Ok(());
    while let Some(difference) = diff.next(&mut tracker).await? {
        result = Err(ShellError::Silent);
        print_difference(&mut shell.out, &difference, args.has("q"))?;
    }
    check_problems(&tracker, "not compared").and(result)
}

fn print_difference(out: &mut Output, difference: &Difference, brief: bool) -> io::Result<()> {
    let (sign, entry, old, new) = match difference {
        Difference::Removed(old) => ('-', old, Some(old), None),
        Difference::Added(new) => ('+', new, None, Some(new)),
        Difference::Changed(old, new) => ('~', new, Some(old), Some(new)),
    };
    let path = &absolute("/", &entry.path);
    if out.is_json {
        let [old, new] = [old, new].map(|entry| {
            let entry = entry?;
            let reply = NodeReply::default()
                .acl(&entry.acl())
                .data(entry.data(), false);
            Some(Box::new(reply.ephemeral(entry.ephemeral)))
        });
        return out.json(&Reply::Difference { new, old, path });
    }
    let size = |entry: &Entry| match entry.data() {
        Some(data) => format!("{} bytes", data.len()),
        None => "null".to_owned(),
    };
    let (Some(old), Some(new)) = (old, new) else {
        return out.text(&format!("{sign} {} ({})\n", out.escape(path), size(entry)));
    };
    let mut changes = Vec::new();
    if old.data() != new.data() {
        changes.push(format!("data ({} to {})", size(old), size(new)));
    }
    if !acl::same(&old.acl(), &new.acl()) {
        let [old, new] = [old, new].map(|entry| shown(&acl::format(&entry.acl())));
        changes.push(format!("acl ({old} to {new})"));
    }
    if old.ephemeral != new.ephemeral {
        changes.push("ephemeral".to_owned());
    }
    out.text(&format!(
        "{sign} {} {}\n",
        out.escape(path),
        changes.join(", ")
    ))?;
    let texts = [old, new].map(|entry| {
        let data = entry.data().unwrap_or_default();
        str::from_utf8(data)
            .ok()
            .filter(|text| !brief && text.len() <= MAX_DIFF_BYTES)
    });
    if let [Some(old), Some(new)] = texts {
        let lines = TextDiff::from_lines(old, new);
        for hunk in lines.unified_diff().context_radius(1).iter_hunks() {
            for change in hunk.iter_changes() {
                let line = out.escape(change.value().trim_end_matches('\n'));
                out.text(&format!("    {}{line}\n", change.tag()))?;
            }
        }
    }
    Ok(())
}
