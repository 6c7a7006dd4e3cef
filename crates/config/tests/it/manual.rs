//! Tests that `docs/reference/configuration.md` matches the key table and the loaded configuration.

use std::collections::BTreeSet;
use std::path::Path;

use zooid_config::{Config, ConfigError, ConfigSources, SystemProperty};

/// `UPDATE_DOCS=1 cargo test -p zooid-config --test it manual::` writes the page.
#[test]
fn the_page_of_the_manual_is_fresh() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    let made = zooid_config::render_markdown();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::create_dir_all(page.parent().unwrap()).unwrap();
        std::fs::write(&page, made).unwrap();
        return;
    }
    let written = std::fs::read_to_string(&page).unwrap_or_default();
    assert!(
        written == made,
        "docs/reference/configuration.md is not what the table of keys says; run \
         UPDATE_DOCS=1 cargo test -p zooid-config --test it manual::"
    );
}

const ENSEMBLE: &str = "initLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n";

/// Enables the features without which their settings are not read.
const FEATURES: &str = "secureClientPort=2281\nsslQuorum=true\n\
    ssl.keyStore.location=/a\nssl.trustStore.location=/b\n\
    ssl.quorum.keyStore.location=/a\nssl.quorum.trustStore.location=/b\n\
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
    backup.location=/backup\naudit.enable=true\nmultiAddress.enabled=true\n";

/// The configuration holds `None` for these keys, and `zooid-runtime` supplies the default.
const RUNTIME_DEFAULTS: [&str; 4] = [
    "autopurge.purgeInterval",
    "commitLogCount",
    "leaderConnectDelayDuringRetryMs",
    "snapshotSizeFactor",
];

/// Returns each name in the first column of the tables of settings, with the second column.
fn documented_settings(page: &str) -> BTreeSet<(&str, &str)> {
    let tables = page
        .split("\n\n")
        .filter(|text| text.starts_with("| setting |"));
    let mut settings = BTreeSet::new();
    for row in tables.flat_map(|table| table.lines().skip(2)) {
        let cells: Vec<&str> = row.split('|').collect();
        let names = cells[1].split('`').skip(1).step_by(2);
        settings.extend(names.map(|name| (name, cells[2].trim())));
    }
    settings
}

/// Loads `base` and one more setting, which is a line of the file or a `-D` option.
fn load(base: &str, setting: &str) -> Result<Config, ConfigError> {
    let property = SystemProperty::from_word(setting).filter(|_| setting.starts_with("-D"));
    let line = if property.is_some() { "" } else { setting };
    let sources = ConfigSources {
        text: Some(format!("dataDir=/nonexistent\nclientPort=2181\n{base}{line}").into()),
        system_properties: property.into_iter().collect(),
        my_id: Some(1),
        ..ConfigSources::default()
    };
    Ok(Config::load(sources)?.config)
}

/// Returns the effective values, without the fields that only record what was written.
fn effective_values(mut config: Config) -> impl PartialEq {
    // The field has Java's reading of `all-voters`.
    config.db_autocreate |= config.autocreates_with_all_voters;
    config.snapshot.snap_count_is_set = false;
    config.purge.retain_is_set = false;
    config.is_session_bytes_set = false;
    config.initial_text.clear();
    config.properties.clear();
    config.sasl.properties = Default::default();
    config.admin.api_is_set = false;
    config.admin.hottest_is_set = false;
    config
}

#[test]
fn setting_a_documented_default_changes_nothing() {
    let page = zooid_config::render_markdown();
    let defaults: Vec<(&str, &str)> = documented_settings(&page)
        .into_iter()
        .filter_map(|(name, cell)| Some((name, cell.strip_prefix('`')?.split('`').next()?)))
        .collect();
    assert!(defaults.len() > 100, "only {} defaults", defaults.len());
    let mut changed = BTreeSet::new();
    for base in ["", ENSEMBLE, &format!("{ENSEMBLE}{FEATURES}")] {
        let unset = effective_values(load(base, "").unwrap());
        for &(name, default) in &defaults {
            if base.contains(&format!("\n{name}=")) {
                continue;
            }
            // Naming the section makes a JAAS file mandatory.
            if name == "sasl.serverconfig" {
                assert_eq!(load(base, "").unwrap().sasl.section, default);
                continue;
            }
            if effective_values(load(base, &format!("{name}={default}")).unwrap()) != unset {
                changed.insert(name);
            }
        }
    }
    assert_eq!(changed, RUNTIME_DEFAULTS.into());
}

#[test]
fn the_settings_documented_as_unsupported_prevent_startup() {
    let page = zooid_config::render_markdown();
    let section = page
        .split("\n## ")
        .find(|text| text.starts_with("Unsupported"));
    let settings = documented_settings(section.unwrap());
    assert!(settings.iter().any(|(name, _)| *name == "ssl.ocsp"));
    for (name, _) in settings {
        let error = load(&format!("{ENSEMBLE}{FEATURES}"), &format!("{name}=true")).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}
