//! `zooid serve`: loads the configuration, initialises logging, and runs the server until a signal stops it.

use crate::shared::{logging, signals};
use crate::terminal::output::LossyLogWriter;
use std::process::ExitCode;
use zooid_config::{ActiveValues, ConfigSources, WarningSeverity};

/// Runs a server and returns the process exit code. `level` overrides the configured log level.
pub(crate) fn run(sources: ConfigSources, level: Option<String>) -> ExitCode {
    #[cfg(feature = "jemalloc")]
    zooid_allocator::disable_huge_pages();
    let (mut loaded, values) = match ActiveValues::load(sources) {
        Ok(loaded) => loaded,
        Err(error) => {
            LossyLogWriter::write_fatal(&error.to_string());
            return ExitCode::from(error.exit_code());
        }
    };
    loaded
        .warnings
        .extend(crate::shared::server_config::use_kerberos_config(
            &loaded.config,
        ));
    logging::start(level, &loaded.config.messages, loaded.config.my_id);
    if let Err(error) = zooid_ops::container::prepare_data_dir(&mut loaded.config) {
        let dir = loaded.config.data_dir.display();
        LossyLogWriter::write_fatal(&format!(
            "{dir}: cannot write the server ID to myid: {error}"
        ));
        return ExitCode::FAILURE;
    }
    for warning in &loaded.warnings {
        match warning.level {
            WarningSeverity::Note => tracing::info!("{warning}"),
            WarningSeverity::Unenforced => tracing::error!("{warning}"),
            _ => tracing::warn!("{warning}"),
        }
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            LossyLogWriter::write_fatal(&format!("cannot start the runtime: {error}"));
            return ExitCode::FAILURE;
        }
    };
    tracing::info!(
        threads = runtime.metrics().num_workers(),
        memory_mib = zooid_runtime::resources::memory_limit::at_most(usize::MAX, 1) >> 20,
        "detected CPU and memory limits"
    );
    let ended = runtime.block_on(async {
        let stop = signals::stop()?;
        zooid_server::serve_process(loaded.config, values, stop).await
    });
    // Do not wait for the remaining connection tasks: they end with the process.
    runtime.shutdown_background();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            LossyLogWriter::write_fatal(&error.to_string());
            ExitCode::from(error.exit_code())
        }
    }
}
