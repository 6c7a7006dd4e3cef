//! Exports a member's configuration files as the template for a new member.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zooid_backup::EncryptionKeys;
use zooid_config::{Config, OVERRIDES_FILE, is_key};

use super::operation::{Caller, Operation};
use crate::Server;

/// The scripts beside `zoo.cfg` that can set system properties.
pub const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// Reads the files that all members share. Key stores and keytabs never leave their host.
#[derive(Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExportSettings {}

/// The reply to [`ExportSettings`]. It contains passwords.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingsTemplate {
    /// The absolute path of `zoo.cfg`.
    pub path: PathBuf,
    /// Its content.
    pub text: Vec<u8>,
    /// `dataDir`.
    pub data_dir: PathBuf,
    /// The shared files that the configuration refers to, and the overrides of `zooid reload`.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// The key store and the trust store of each TLS listener, by the key store's setting.
    pub stores: BTreeMap<String, (PathBuf, Option<PathBuf>)>,
    /// The system properties that come from the command line or the environment.
    pub external: Vec<String>,
}

impl Operation for ExportSettings {
    const NAME: &'static str = "export-settings";
    type Reply = SettingsTemplate;

    fn audit(&self) -> Option<String> {
        Some("for a new member".to_owned())
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<SettingsTemplate, String> {
        let server = server.clone();
        let exported = tokio::task::spawn_blocking(move || export(&server.config())).await;
        exported.map_err(|error| error.to_string())?
    }
}

/// Reads the configuration file, and the files that it refers to and that are the same on all members.
fn export(config: &Config) -> Result<SettingsTemplate, String> {
    if config.joins.is_some() {
        return Err("it runs with --peers: start the new member with the same option".to_owned());
    }
    let path = (config.file.as_deref().filter(|file| file.is_file()))
        .and_then(|file| absolute(file).ok())
        .ok_or("it has no configuration file to copy")?;
    let text = read(&path)?;
    let mut shared = shared_files(config, &path, &text);
    let mut stores = BTreeMap::new();
    let members = config.ensemble.iter().flat_map(|it| &it.tls);
    for tls in (members.map(|it| &it.tls)).chain(config.clients_tls.iter().map(|it| &it.tls)) {
        let trust = tls.trust.as_ref().map(|store| store.location.clone());
        shared.extend(trust.clone());
        shared.extend(tls.trust.iter().flat_map(|it| it.password_file.clone()));
        if let Some(keys) = &tls.keys {
            stores.insert(keys.key.clone(), (keys.location.clone(), trust));
        }
    }
    // One file can be both a trust store and a key store. It then stays on this host.
    shared.retain(|file| file.is_file() && stores.values().all(|(keys, _)| keys != file));
    let files = (shared.into_iter()).map(|file| read(&file).map(|bytes| (file, bytes)));
    let files: BTreeMap<_, _> = files.collect::<Result<_, _>>()?;
    let copied = Vec::from_iter(files.values().chain([&text]).map(Vec::as_slice));
    Ok(SettingsTemplate {
        external: external_properties(config, &copied),
        data_dir: config.data_dir.clone(),
        path,
        text,
        files,
        stores,
    })
}

/// The files besides trust stores that a new member needs, if they exist. `text` is the content of the `zoo.cfg` at `path`.
fn shared_files(config: &Config, path: &Path, text: &[u8]) -> Vec<PathBuf> {
    let mut shared = Vec::from(SCRIPTS.map(|name| path.with_file_name(name)));
    shared.push(config.data_dir.join(OVERRIDES_FILE));
    shared.extend(config.sasl.login_config.clone());
    shared.extend(config.sasl.password_file.clone());
    // If a copy in the data directory has replaced it, the configured file applies again on an empty disk.
    let entries = zooid_config::properties::parse(text).unwrap_or_default();
    let configured = entries
        .iter()
        .filter(|it| it.key.ends_with("sasl.passwordFile"));
    shared.extend(configured.map(|it| PathBuf::from(it.value.trim())));
    // A backup key that can decrypt never leaves its host.
    let is_public = |file: &PathBuf| EncryptionKeys::read(Some(file)).is_ok_and(|it| !it.decrypt());
    let key_file = config.backup.as_ref().and_then(|it| it.key_file.clone());
    shared.extend(key_file.filter(is_public));
    shared
}

/// The settings that none of the `copied` files names, and that therefore come from the command line or the environment.
fn external_properties(config: &Config, copied: &[&[u8]]) -> Vec<String> {
    let is_copied = |name: &str| {
        copied.iter().any(|text| {
            String::from_utf8_lossy(text)
                .lines()
                // An override with a `#format` prefix looks like a comment.
                .filter(|line| !line.starts_with('#') || line.starts_with("#format"))
                .any(|line| line.contains(name))
        })
    };
    let external = config.properties.keys().filter(|name| {
        let name = name.trim_start_matches("zookeeper.");
        let is_membership = ["server.", "group.", "weight."]
            .iter()
            .any(|it| name.starts_with(it));
        is_key(name) && !is_membership && !is_copied(name)
    });
    external.cloned().collect()
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
