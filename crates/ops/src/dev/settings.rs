//! Validates the settings of a temporary ensemble, and applies them to its members.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use zooid_config::{
    ConfigSources, SettingScope, SystemProperty, Warning, WarningSeverity, examine, find, is_key,
    nearest, with_setting,
};
use zooid_runtime::startup::test_settings::{MEMBER, SERVER};

/// The ports, addresses and directories. One value cannot serve three members on one host, and the printed addresses
/// and the cleanup rely on them.
const RESERVED_KEYS: [&str; 12] = [
    "admin.enableServer",
    "admin.serverAddress",
    "admin.serverPort",
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "metricsProvider.httpPort",
    "observerMasterPort",
    "secureClientPort",
    "secureClientPortAddress",
];

/// The settings that replace the defaults of the test servers.
#[derive(Default)]
pub(super) struct DevSettings<'a> {
    lines: Vec<(&'a str, &'a str)>,
    /// `KEY=VALUE` for each key that has no effect in `zoo.cfg`, such as `jute.maxbuffer`.
    properties: Vec<String>,
}

impl<'a> DevSettings<'a> {
    /// Rejects unknown keys, of which a server only warns in a log that nobody would read.
    pub(super) fn new(settings: &'a [(String, String)]) -> Result<DevSettings<'a>> {
        let (mut all, mut seen) = (DevSettings::default(), BTreeSet::new());
        for (key, value) in settings {
            // The suffix of a key family is written to the file unescaped.
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            if !is_key(key) || !key.chars().all(is_plain) {
                let hint = nearest(key).map(|known| format!(": did you mean {known}?"));
                bail!("unknown setting {key:?}{}", hint.unwrap_or_default());
            }
            ensure!(
                !RESERVED_KEYS.contains(&key.as_str()) && !key.starts_with("server."),
                "{key} cannot be set: a temporary ensemble chooses its own addresses, ports and directories. \
                 Use --port for the client ports, and TMPDIR for the directories"
            );
            ensure!(seen.insert(key), "{key} is given twice");
            match find(key).is_some_and(|spec| spec.form == SettingScope::CommandLine) {
                true => all.properties.push(format!("{key}={value}")),
                false => all.lines.push((key, value)),
            }
        }
        Ok(all)
    }

    /// Writes the defaults and the settings to a member's `zoo.cfg`, so that they outlast a reload and a restart.
    pub(super) fn write(&self, config: &Path) -> Result<()> {
        let settings = SERVER.iter().chain(MEMBER).chain(&self.lines);
        let set =
            |text: Vec<u8>, (key, value): &(&str, &str)| with_setting(&text, key, Some(value));
        fs::read(config)
            .and_then(|text| fs::write(config, settings.fold(text, set)))
            .with_context(|| format!("cannot update {}", config.display()))
    }

    /// Returns the additional arguments of a member's command.
    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        self.properties.iter().map(|it| format!("-D{it}"))
    }

    /// Validates a written configuration, and returns the warnings about these settings.
    pub(super) fn check(&self, config: &Path) -> Result<Vec<String>> {
        let properties = self.properties.iter();
        let system_properties =
            Vec::from_iter(properties.filter_map(|it| SystemProperty::from_word(it)));
        let result = examine(ConfigSources {
            file: Some(config.to_owned()),
            system_properties,
            ..ConfigSources::default()
        });
        // The origins are omitted, because the user has not written the file.
        if let Some(mut problem) = result.problems.into_iter().next() {
            problem.origin = None;
            bail!("invalid setting: {problem}");
        }
        let names = self.properties.iter().filter_map(|it| it.split_once('='));
        let keys = Vec::from_iter(names.chain(self.lines.iter().copied()).map(|(key, _)| key));
        let is_relevant = |warning: &Warning| {
            warning.level > WarningSeverity::Note
                && warning
                    .key
                    .as_deref()
                    .is_some_and(|key| keys.contains(&key))
        };
        let describe = |mut warning: Warning| {
            warning.origin = None;
            warning.to_string()
        };
        let warnings = result.warnings.into_iter().filter(is_relevant);
        Ok(warnings.map(describe).collect())
    }
}
