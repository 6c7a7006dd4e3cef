//! `zooid log`, `show`, `diff` and `undo`: the commands on top of [`zooid_history`].
//!
//! - `location`: the shared options; `format`, `patch`, `json`: output

mod diff;
mod format;
mod json;
mod location;
mod log;
mod patch;
mod show;
mod undo;

use crate::output::stdout;
use std::io::{self};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use zooid_history::internal::{Depth, Selection};
use zooid_proto::path;
use zooid_tree::visit::is_below;

/// The history commands.
#[derive(Subcommand)]
pub(crate) enum HistoryCommand {
    Log(log::LogArgs),
    Show(show::ShowArgs),
    Diff(diff::DiffArgs),
    Undo(Box<undo::UndoArgs>),
}

/// Runs a command. A closed pipe, as after `head`, is not an error.
pub(crate) fn run(command: HistoryCommand) -> anyhow::Result<ExitCode> {
    let location = match &command {
        HistoryCommand::Log(args) => &args.location,
        HistoryCommand::Show(args) => &args.location,
        HistoryCommand::Diff(args) => &args.location,
        HistoryCommand::Undo(args) => &args.location,
    };
    let _watchdog = location.memory.watch(1);
    let location = location.resolve()?;
    let result = match &command {
        HistoryCommand::Log(args) => log::run(args, &location),
        HistoryCommand::Show(args) => show::run(args, &location),
        HistoryCommand::Diff(args) => diff::run(args, &location),
        HistoryCommand::Undo(args) => undo::run(args, &location),
    };
    result.or_else(|error| match error.downcast_ref().map(io::Error::kind) {
        Some(io::ErrorKind::BrokenPipe) => Ok(ExitCode::SUCCESS),
        _ => Err(location.explain(error)),
    })
}

/// Selects a node, or a subtree.
#[derive(Debug, Clone)]
struct PathFilter {
    path: String,
    recursive: bool,
}

impl PathFilter {
    /// Validates a path. A trailing slash is ignored.
    fn new(text: &str, recursive: bool) -> anyhow::Result<PathFilter> {
        let trimmed = text.trim_end_matches('/');
        let path = if trimmed.is_empty() && !text.is_empty() {
            "/"
        } else {
            trimmed
        };
        path::validate(path).with_context(|| format!("{text:?} is not a path"))?;
        let path = path.to_owned();
        Ok(PathFilter { path, recursive })
    }

    fn selection(&self) -> Selection {
        Selection::of(
            &self.path,
            if self.recursive {
                Depth::Subtree
            } else {
                Depth::Node
            },
        )
    }

    fn matches(&self, path: &str) -> bool {
        path == self.path || self.recursive && is_below(path, &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_does_not_match_siblings_with_the_same_prefix() {
        let held =
            |path, recursive, other: &str| PathFilter::new(path, recursive).unwrap().matches(other);
        assert!(held("/a", false, "/a") && held("/a/", true, "/a/b/c") && held("/", false, "/"));
        assert!(held("/", true, "/a/b"));
        assert!(!held("/a", false, "/a/b") && !held("/a", true, "/ab") && !held("/", false, "/a"));
        assert!(PathFilter::new("", false).is_err() && PathFilter::new("a", false).is_err());
    }
}
