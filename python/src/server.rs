//! Runs the server inside a Python subprocess, for tests.

use std::io::{self, BufRead, Write};
use std::path::PathBuf;
use std::thread;

use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tracing_subscriber::EnvFilter;
use zooid_config::{Config, ConfigSources, WarningSeverity};
use zooid_runtime::net::filtered_socket::Filters;
use zooid_runtime::startup::test_settings::{CLIENT_PORT_ONLY, MEMBER, SERVER};
use zooid_test::PartitionSwitch;

/// Returns the default settings of a server for tests.
#[pyfunction]
pub(crate) fn default_settings() -> Vec<(&'static str, &'static str)> {
    [CLIENT_PORT_ONLY, SERVER].concat()
}

/// Returns the additional default settings of an ensemble's members.
#[pyfunction]
pub(crate) fn default_member_settings() -> Vec<(&'static str, &'static str)> {
    MEMBER.to_vec()
}

/// Serves until SIGTERM or SIGINT. With `governed`, the parent controls the server through stdin: `cut` drops all
/// traffic, `heal` restores it, and end of input stops the server.
#[pyfunction]
#[pyo3(signature = (config=None, *, data_dir=None, client_port=None, governed=false, log="warn"))]
pub(crate) fn serve(
    py: Python<'_>,
    config: Option<PathBuf>,
    data_dir: Option<PathBuf>,
    client_port: Option<u16>,
    governed: bool,
    log: &str,
) -> PyResult<()> {
    let lines = EnvFilter::try_new(log)
        .map_err(|error| PyValueError::new_err(format!("log level {log:?}: {error}")))?;
    let _ = tracing_subscriber::fmt()
        .with_env_filter(lines)
        .with_writer(io::stderr)
        .with_ansi(false)
        .try_init();
    let sources = ConfigSources {
        file: config,
        data_dir,
        client_port,
        ..ConfigSources::default()
    };
    let loaded = Config::load(sources).map_err(|error| PyValueError::new_err(error.to_string()))?;
    for warning in &loaded.warnings {
        if warning.level != WarningSeverity::Note {
            tracing::warn!("{warning}");
        }
    }
    let ended = py.detach(|| run(loaded.config, governed));
    ended.map_err(PyRuntimeError::new_err)
}

fn run(config: Config, governed: bool) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let served = runtime.block_on(async {
        let (over, mut is_over) = mpsc::channel::<()>(1);
        let filters = match governed {
            false => Filters::default(),
            true => {
                let wires = PartitionSwitch::default();
                let filters = wires.filters();
                thread::spawn(move || {
                    run_commands(&wires);
                    drop(over);
                });
                filters
            }
        };
        let mut terminate = signal(SignalKind::terminate()).map_err(|error| error.to_string())?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| error.to_string())?;
        let stop = async move {
            tokio::select! {
                _ = terminate.recv() => {}
                // Ctrl-C reaches the whole process group. Let the tests stop their servers.
                _ = interrupt.recv(), if !governed => {}
                _ = is_over.recv(), if governed => {}
            }
        };
        zooid_server::serve_with(config, filters, stop)
            .await
            .map_err(|error| error.to_string())
    });
    // Remaining connections end with the process.
    runtime.shutdown_background();
    served
}

/// Executes commands from stdin until it closes, and acknowledges each on stdout.
fn run_commands(wires: &PartitionSwitch) {
    for line in io::stdin().lock().lines().map_while(Result::ok) {
        match line.trim() {
            "cut" => wires.partition(),
            "heal" => wires.heal(),
            other => tracing::warn!("{other:?}: expected cut or heal"),
        }
        let _ = writeln!(io::stdout(), "done");
    }
}
