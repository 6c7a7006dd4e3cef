//! The option and the advice of the commands that hold a tree in memory.

use clap::Args;
use zooid_runtime::{MemoryWatchdog, require_memory_for_tree};
use zooid_store::DataDirs;

use crate::terminal::output::print_error;
use crate::terminal::progress;

const ADVICE: &str = "Run it on another host, with a backup or a copy of the data directory, or select a smaller subtree \
                      if the command takes a path. To continue anyway, add --ignore-free-memory";

#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub(crate) struct MemoryArgs {
    /// Continue even if that uses the last free memory of this host or container.
    #[arg(long)]
    ignore_free_memory: bool,
}

impl MemoryArgs {
    /// Fails unless `copies` of a directory's whole tree fit in memory.
    pub(crate) fn require_tree(&self, dirs: &DataDirs, copies: u64) -> anyhow::Result<()> {
        if self.ignore_free_memory {
            return Ok(());
        }
        let checked = require_memory_for_tree(dirs, copies);
        checked.map_err(|shortage| anyhow::anyhow!("{shortage}. {ADVICE}"))
    }

    /// Until the result is dropped, ends the process with `exit_code` before it exhausts the memory.
    #[must_use]
    pub(crate) fn watch(&self, exit_code: i32) -> Option<MemoryWatchdog> {
        let exit = move |shortage| {
            progress::clear();
            print_error(&format!("zooid: {shortage}. {ADVICE}"));
            std::process::exit(exit_code);
        };
        (!self.ignore_free_memory).then(|| MemoryWatchdog::start(exit))
    }
}
