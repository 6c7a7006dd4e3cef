//! Hands the Kafka commands to `zooid-kafka`, so that `zooid` needs no Kafka client.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

const PROGRAM: &str = "zooid-kafka";

#[derive(Args)]
pub(super) struct KafkaArgs {
    /// Options of zooid-kafka.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "OPTIONS"
    )]
    options: Vec<OsString>,
}

/// Replaces this process with the program from this binary's directory, or else from `PATH`.
pub(super) fn exec(command: &str, args: &KafkaArgs) -> anyhow::Error {
    let own = std::env::current_exe().ok();
    let sibling = own.and_then(|path| Some(path.parent()?.join(PROGRAM)));
    let program = sibling
        .filter(|path| path.is_file())
        .unwrap_or_else(|| PathBuf::from(PROGRAM));
    let error = Command::new(&program)
        .arg(command)
        .args(&args.options)
        .exec();
    if error.kind() == ErrorKind::NotFound {
        return anyhow::anyhow!(
            "{PROGRAM} is neither in the directory of zooid nor in PATH: install it from the release archive or package, \
             or with `cargo install --locked --path crates/kafka`"
        );
    }
    anyhow::anyhow!("cannot run {}: {error}", program.display())
}
