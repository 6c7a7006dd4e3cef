//! `edit`: opens the data of a node in the user's editor.

use std::io::{self, Write as _};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::{env, fs};

use tempfile::TempPath;
use tokio::signal::unix::{SignalKind, signal};
use zooid_client::ErrorCode;
use zooid_proto::path::name;

use super::exactly;
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::render;
use crate::client::shell::reply::Reply;
use crate::client::shell::state::Shell;
use crate::terminal::output::print_error;

/// The file name ends in this many characters of the node name, from which editors detect the syntax.
const MAX_SUFFIX_CHARS: usize = 64;

pub(super) async fn edit(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    let (old, stat) = shell.client.get(path).await?;
    let old = old.unwrap_or_default();
    if str::from_utf8(&old).is_err() {
        return fail(format!(
            "{path} has binary data: use `get -b` and `set -b`, which take base64"
        ));
    }
    let file = create_file(path, &old).map_err(file_failure)?;
    let editors = ["VISUAL", "EDITOR"].map(|name| env::var(name).unwrap_or_default());
    let editor = editors.iter().find(|editor| !editor.trim().is_empty());
    let editor = editor.map_or("vi", String::as_str);
    shell.in_editor.store(true, Ordering::Relaxed);
    // Ctrl-C reaches both processes, and this one must outlive the editor.
    let _interrupts = signal(SignalKind::interrupt())?;
    // The variable may contain options and quotes.
    let script = format!("{editor} \"$1\"");
    match Command::new("sh")
        .args(["-c", &script, "sh"])
        .arg(&file)
        .status()
    {
        Ok(status) if status.success() => {}
        Ok(_) => return fail(format!("{editor} failed: {path} is unchanged")),
        Err(error) => return fail(format!("cannot start {editor}: {error}")),
    }
    let mut new = fs::read(&file).map_err(file_failure)?;
    // Editors add a final newline.
    if !old.ends_with(b"\n") && new.ends_with(b"\n") {
        new.pop();
    }
    if new == old {
        print_error(&format!("{path} is unchanged"));
        return Ok(());
    }
    let error = match shell.client.set(path, new, Some(stat.version)).await {
        Ok(zooid_client::Stat { version, .. }) => {
            return Ok(shell.out.reply(&Reply::Edited { path, version }, "")?);
        }
        Err(error) => error,
    };
    let file = file.keep().map_err(|error| file_failure(error.error))?;
    let reason = describe(path, &error);
    let message = format!("{reason}. Your text is in {}", file.display());
    Err(ShellError::caused_by(&error, message))
}

fn describe(path: &str, error: &zooid_client::Error) -> String {
    let reason = match error.code() {
        Some(ErrorCode::BadVersion) => format!("another client changed {path}"),
        Some(ErrorCode::NoNode) => format!("another client deleted {path}"),
        _ => render::error(error),
    };
    match error.may_have_executed() {
        true => format!("{reason}: check the node before you retry"),
        false => format!("{reason}: nothing was written"),
    }
}

/// Creates a temporary file with mode 0600.
fn create_file(path: &str, data: &[u8]) -> io::Result<TempPath> {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    let name = name(path).replace(|c| !is_safe(c), "_");
    let suffix = format!("-{}", &name[name.len().saturating_sub(MAX_SUFFIX_CHARS)..]);
    let mut file = tempfile::Builder::new()
        .prefix("zooid-")
        .suffix(&suffix)
        .tempfile()?;
    file.write_all(data)?;
    Ok(file.into_temp_path())
}

fn file_failure(error: io::Error) -> ShellError {
    let directory = env::temp_dir();
    ShellError::Message(format!(
        "temporary file in {}: {error}",
        directory.display()
    ))
}

#[cfg(test)]
mod tests {
    use zooid_client::{Error, NoReplyReason};

    use super::*;

    #[test]
    fn a_lost_reply_is_not_reported_as_a_failed_write() {
        let message = |loss| {
            let (op, path) = ("SetData", "/a".into());
            describe("/a", &Error::Lost { op, path, loss })
        };
        assert!(message(NoReplyReason::Connection).ends_with("check the node before you retry"));
        assert!(message(NoReplyReason::Expired).ends_with("nothing was written"));
    }
}
