//! Commands that describe the program itself: completions, manual pages and the version.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Command};
use clap_complete::Shell;
use serde::Serialize;

use crate::terminal::output;

#[derive(Args)]
pub(crate) struct CompletionsArgs {
    /// For bash: add `source <(zooid completions bash)` to ~/.bashrc.
    shell: Shell,
}

#[derive(Args)]
pub(crate) struct ManPagesArgs {
    /// An existing directory.
    dir: PathBuf,
}

#[derive(Args)]
pub(crate) struct VersionArgs {
    /// Print a JSON object instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Version {
    version: &'static str,
}

pub(crate) fn version(args: &VersionArgs) -> Result<ExitCode> {
    let version = env!("CARGO_PKG_VERSION");
    match args.json {
        true => output::print_json(&Version { version })?,
        false => output::print(&format!("zooid {version}\n"))?,
    }
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn completions(args: &CompletionsArgs, mut root: Command) -> Result<ExitCode> {
    let mut text = Vec::new();
    clap_complete::generate(args.shell, &mut root, "zooid", &mut text);
    output::print(&String::from_utf8(text)?)?;
    Ok(ExitCode::SUCCESS)
}

/// Writes `zooid.1` and a page for each command.
pub(crate) fn man(args: &ManPagesArgs, root: Command) -> Result<ExitCode> {
    clap_mangen::generate_to(root, &args.dir)
        .with_context(|| format!("{}: cannot write manual pages", args.dir.display()))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page() {
        let dir = tempfile::tempdir().unwrap();
        let args = ManPagesArgs {
            dir: dir.path().to_owned(),
        };
        assert_eq!(man(&args, crate::command()).unwrap(), ExitCode::SUCCESS);
        for command in crate::command().get_subcommands() {
            let page = dir.path().join(format!("zooid-{}.1", command.get_name()));
            assert_eq!(page.is_file(), !command.is_hide_set(), "{}", page.display());
        }
    }
}
