//! `export` and `diff`.

use std::fs::{self, File};
use std::io::{self, BufWriter, IntoInnerError, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use similar::TextDiff;
use zooid_store::AtomicFile;
use zooid_subtree::diff::{Diff, Difference};
use zooid_subtree::export::{Entry, Format};
use zooid_subtree::path::absolute;
use zooid_subtree::{Exporter, OperationError, Source, Walker, acl};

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
    let path = Path::new(name);
    let is_directory = name.ends_with('/') || name != "-" && path.is_dir();
    let format = if is_directory {
        Format::default()
    } else {
        Format::from_file_name(name)?
    };
    let mut tracker = shell.tracker(root).await;
    let mut exporter = Exporter::new(&shell.client, root, &mut tracker).await?;
    // Reopening /dev/stdout would truncate a file that the output is appended to.
    let is_stdout = matches!(name, "-" | "/dev/stdout");
    let is_replaced =
        !is_stdout && (is_directory || fs::symlink_metadata(path).is_err() || path.is_file());
    let written = match (is_stdout, is_directory, is_replaced) {
        (true, ..) => exporter.write(format, &mut shell.out).await,
        (_, true, _) => exporter.write_directory(path, args.has("delete")).await,
        (.., true) => replace_file(&mut exporter, format, path).await,
        _ => write_through(&mut exporter, format, path).await,
    };
    match written {
        Err(OperationError::Output(error)) if !is_stdout => {
            return fail(format!("{name}: {}", shown(&error.to_string())));
        }
        written => written?,
    }
    if exporter.is_complete() && exporter.is_untyped {
        print_notice(
            "the server does not reveal node types, so containers and TTL nodes are exported as persistent nodes",
        );
    }
    if exporter.is_complete() && !is_stdout {
        print_notice(&format!("{} exported to {name}", nodes(exporter.nodes)));
    }
    match is_replaced {
        true => check_problems(
            &tracker,
            &format!(
                "cannot be exported, so {name} was not written. To get the others, export to standard output"
            ),
        ),
        false => check_problems(&tracker, "missing or incomplete in the export"),
    }
}

/// Replaces a regular file atomically, and only with a complete export.
async fn replace_file(
    exporter: &mut Exporter<'_>,
    format: Format,
    path: &Path,
) -> Result<(), OperationError> {
    let mut file = BufWriter::new(AtomicFile::create(path, FILE_MODE)?);
    exporter.write(format, &mut file).await?;
    if exporter.is_complete() {
        file.into_inner()
            .map_err(IntoInnerError::into_error)?
            .commit()?;
    }
    Ok(())
}

/// Writes through a pipe, a device or a dangling link.
async fn write_through(
    exporter: &mut Exporter<'_>,
    format: Format,
    path: &Path,
) -> Result<(), OperationError> {
    let mut options = File::options();
    options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(FILE_MODE);
    let mut file = BufWriter::new(options.open(path)?);
    exporter.write(format, &mut file).await?;
    Ok(file.flush()?)
}

pub(super) async fn diff(shell: &mut Shell, args: Args) -> ShellResult {
    let live = |root: &str| Source::live(Walker::new(&shell.client, root), root);
    let (old, new) = match (args.value("file"), &args.plain[..]) {
        (None, [old, new]) => (live(old), live(new)),
        (Some(name), paths @ ([] | [_])) => {
            let file = open_export(shell, name)?;
            let Some(root) = paths.first().map(String::as_str).or(file.root()) else {
                return fail(format!(
                    "an archive or a directory does not record its path: use diff -file {name} /path"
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
            Some(Box::new(reply.type_of(entry)))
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
    if old.is_ephemeral() != new.is_ephemeral() {
        changes.push("ephemeral".to_owned());
    } else if !old.has_type_of(new.mode) {
        changes.push("type".to_owned());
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
