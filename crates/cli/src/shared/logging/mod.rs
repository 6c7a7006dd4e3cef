//! Initialises server logging, and changes the log level at runtime.

mod lines;

use crate::terminal::output::{LossyLogWriter, is_journal};
use lines::LineFormatter;
use std::io::IsTerminal;
use std::sync::{Mutex, MutexGuard, OnceLock};
use tracing_subscriber::EnvFilter;
use zooid_config::MessagesConfig;
use zooid_runtime::settings::log_level::LogLevel;

/// The level if none is configured.
const DEFAULT_LEVEL: &str = "info";

/// The level that [`toggle_debug`] enables.
const DEBUG_LEVEL: &str = "debug";

static LEVEL: OnceLock<LogLevelControl> = OnceLock::new();

/// The runtime control of the log filter.
struct LogLevelControl {
    reload: Box<dyn Fn(EnvFilter) + Send + Sync>,
    /// The option or variable that took precedence over `log.level` at startup, and its filter.
    preferred: Option<(&'static str, String)>,
    active: Mutex<ActiveLevel>,
}

/// The current log level.
struct ActiveLevel {
    configured: String,
    /// The configured filter, or the one last set over HTTP.
    text: String,
    is_debug: bool,
}

impl LogLevelControl {
    fn active(&self) -> MutexGuard<'_, ActiveLevel> {
        self.active
            .lock()
            .unwrap_or_else(|error| error.into_inner())
    }

    /// Applies a filter that the caller has already validated.
    fn load(&self, text: &str) {
        (self.reload)(filter(text).unwrap_or_default());
    }
}

/// Lets operators read and set the level over HTTP, and with a reload.
struct HttpLevelControl;

impl LogLevel for HttpLevelControl {
    fn get(&self) -> String {
        let active = LEVEL.get().map(LogLevelControl::active);
        active.map_or_else(String::new, |active| match active.is_debug {
            true => DEBUG_LEVEL.to_owned(),
            false => active.text.clone(),
        })
    }

    fn set(&self, text: &str) -> Result<(), String> {
        let Some(level) = LEVEL.get() else {
            return Err("logging is not initialised".to_owned());
        };
        let text = match text.trim() {
            "" => level.active().configured.clone(),
            text => text.to_owned(),
        };
        self.check(Some(&text))?;
        level.load(&text);
        let mut active = level.active();
        (active.text, active.is_debug) = (text, false);
        Ok(())
    }

    fn check(&self, text: Option<&str>) -> Result<Option<String>, String> {
        let Some(text) = text else {
            return Ok(None);
        };
        filter(text).map_err(|why| {
            format!("{text:?} is not a valid log level: {why}; expected {EXPECTED}")
        })?;
        let preferred = LEVEL.get().and_then(|level| level.preferred.as_ref());
        Ok(preferred.map(|(name, text)| {
            format!("after a restart, {name}={text} overrides log.level again")
        }))
    }

    fn configure(&self, text: Option<&str>) {
        if let Some(level) = LEVEL.get() {
            let unset = level
                .preferred
                .as_ref()
                .map_or(DEFAULT_LEVEL, |(_, text)| text);
            level.active().configured = text.unwrap_or(unset).to_owned();
            let _ = self.set("");
        }
    }
}

/// Initialises logging. `level`, from the command line, overrides `ZOOID_LOG`, which overrides the configuration.
pub(crate) fn start(level: Option<String>, config: &MessagesConfig, my_id: Option<i64>) {
    let environment = std::env::var("ZOOID_LOG").ok();
    let environment = environment.filter(|text| !text.trim().is_empty());
    let sources = [
        ("--log", level),
        ("ZOOID_LOG", environment),
        ("log.level", config.level.clone()),
    ];
    let mut invalid = Vec::new();
    let mut configured = DEFAULT_LEVEL.to_owned();
    let mut preferred = None;
    for (name, text) in sources {
        let Some(text) = text else {
            continue;
        };
        match filter(&text) {
            Ok(_) => {
                preferred = (name != "log.level").then(|| (name, text.clone()));
                configured = text;
                break;
            }
            Err(why) => invalid.push((name, text, why)),
        }
    }
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter(&configured).unwrap_or_default())
        .with_ansi(std::io::stderr().is_terminal())
        .event_format(LineFormatter::new(config.format, is_journal(), my_id))
        .with_writer(Mutex::new(LossyLogWriter::default()))
        .with_filter_reloading();
    let handle = builder.reload_handle();
    builder.init();
    let _ = LEVEL.set(LogLevelControl {
        // Reloading fails only if the subscriber was dropped.
        reload: Box::new(move |filter| drop(handle.reload(filter))),
        active: Mutex::new(ActiveLevel {
            text: configured.clone(),
            configured,
            is_debug: false,
        }),
        preferred,
    });
    zooid_runtime::settings::log_level::control(Box::new(HttpLevelControl));
    for (name, text, why) in invalid {
        tracing::warn!("{name}={text:?} is not a valid log level: {why}; expected {EXPECTED}");
    }
}

const EXPECTED: &str = "error, warn, info, debug, trace or off";

/// Parses a level, or per-module directives such as `info,zooid_zab=debug`.
fn filter(text: &str) -> Result<EnvFilter, String> {
    let text = text.trim();
    // `EnvFilter` would take a misspelt level for a module name, and log nothing.
    let is_word = text.bytes().all(|byte| byte.is_ascii_alphabetic());
    let levels = ["error", "warn", "info", "debug", "trace", "off"];
    if is_word && !levels.iter().any(|level| level.eq_ignore_ascii_case(text)) {
        return Err("no such level".to_owned());
    }
    EnvFilter::try_new(text).map_err(|error| error.to_string())
}

/// Switches between `debug` and the previous level.
pub(crate) fn toggle_debug() {
    let Some(level) = LEVEL.get() else {
        return;
    };
    let mut active = level.active();
    active.is_debug = !active.is_debug;
    let (is_debug, text) = (active.is_debug, active.text.clone());
    drop(active);
    if is_debug {
        level.load(DEBUG_LEVEL);
        tracing::info!(
            level = DEBUG_LEVEL,
            "SIGUSR1: debug logging enabled; send it again to disable"
        );
    } else {
        tracing::info!(level = text, "SIGUSR1: previous log level restored");
        level.load(&text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_level_is_refused() {
        for text in ["info", "WARN", " debug ", "off", "info,zooid_zab=debug"] {
            assert!(filter(text).is_ok(), "{text}");
        }
        for text in ["inof", "CONSOLE", "zooid_zab=loud"] {
            assert!(filter(text).is_err(), "{text}");
        }
    }
}
