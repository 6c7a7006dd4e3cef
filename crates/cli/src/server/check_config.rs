//! `zooid check-config`: reports what a configuration sets and whether a server would start with it.

use std::process::ExitCode;

use zooid_backup::reread_keys;
use zooid_config::{Config, ConfigSources, Problem, Warning, WarningSeverity};
use zooid_server::StartError;
use zooid_store::StoreError;

/// Prints the report. The exit code is the one that `zooid serve` would fail with, or 0.
pub(crate) fn run(sources: ConfigSources, json: bool) -> ExitCode {
    let report = zooid_config::check_with(sources, inspect);
    let lines =
        |prefix| Vec::from_iter(report.text.lines().filter_map(|it| it.strip_prefix(prefix)));
    let text = match json {
        false => report.text.clone(),
        true => {
            let object = serde_json::json!({
                "valid": report.exit_code == 0,
                "errors": lines("error: "),
                "dangers": lines("DANGER: "),
                "warnings": lines("warning: "),
                "notes": lines("note: "),
                "settings": lines("  "),
            });
            format!("{object:#}\n")
        }
    };
    crate::terminal::output::printed(&text, ExitCode::from(report.exit_code))
}

/// Runs the checks that depend on the environment, such as directories and certificates.
fn inspect(config: &Config) -> (Vec<Problem>, Vec<Warning>) {
    let mut warnings = Vec::from_iter(crate::shared::server_config::use_kerberos_config(config));
    let mut problems = Vec::new();
    let mut add_warning = |level, text| {
        warnings.push(Warning {
            level,
            origin: None,
            key: None,
            text,
        });
    };
    match zooid_runtime::dry_run(config) {
        Ok(security) => {
            if let Some(danger) = security.danger() {
                add_warning(WarningSeverity::Danger, danger);
            }
        }
        Err(error) => problems.push(problem(&error)),
    }
    for text in zooid_runtime::security::certificates::weak_certificates(config) {
        add_warning(WarningSeverity::Warning, text);
    }
    // A server starts without its backup keys.
    let key_file = config.backup.as_ref().and_then(|it| it.key_file.as_deref());
    if let Some(Err(error)) = key_file.and_then(reread_keys) {
        let text = format!("the backup cannot use backup.keyFile: {error}");
        add_warning(WarningSeverity::Warning, text);
    }
    for text in zooid_config::exposure(config) {
        add_warning(WarningSeverity::Note, text);
    }
    (problems, warnings)
}

fn problem(error: &StartError) -> Problem {
    let advice = match error {
        StartError::Directories(StoreError::NotWritable { .. }) => {
            "; if the server runs as another user, run this check as that user"
        }
        _ => "",
    };
    Problem {
        origin: None,
        setting: None,
        text: format!("{error}{advice}"),
        exit_code: error.exit_code(),
    }
}
