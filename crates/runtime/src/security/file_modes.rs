//! Finds the files that hold passwords, hashes or keys, and keeps other local users from reading them.

use crate::security::certificates::tls_configs;
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use zooid_config::{Config, OVERRIDES_FILE, properties};

/// The permissions of everyone but the owner.
pub(crate) const NOT_OWNER: u32 = 0o077;

/// The permissions of everyone but the owner and the group.
pub(crate) const OTHERS: u32 = 0o007;

/// Returns the files with secrets whose mode lets every user read them.
pub fn readable_secrets(config: &Config) -> BTreeSet<PathBuf> {
    let has_secret = |file: &PathBuf| file.is_file() && !secrets_of(file).is_empty();
    let overrides = config.data_dir.join(OVERRIDES_FILE);
    let copies = config.file.iter().flat_map(|file| {
        let mut backup = file.clone().into_os_string();
        backup.push(".bak");
        [
            file.clone(),
            backup.into(),
            file.with_extension("cfg.before-join"),
        ]
    });
    let settings = copies.chain([overrides]);
    let mut files = BTreeSet::from_iter(settings.filter(has_secret));
    files.extend(config.sasl.password_file.clone());
    // A JAAS file for Kerberos names only a keytab.
    files.extend(config.sasl.login_config.clone().filter(|file| {
        fs::read_to_string(file).is_ok_and(|it| it.contains("user_") || it.contains("password"))
    }));
    for keys in tls_configs(config)
        .into_iter()
        .filter_map(|(_, tls)| tls.keys)
    {
        files.extend(keys.password_file.into_iter().chain([keys.location]));
    }
    files.retain(|file| fs::metadata(file).is_ok_and(|it| it.mode() & 0o004 != 0));
    files
}

/// Whether a directory above the file admits only its owner.
pub fn is_in_private_directory(file: &Path) -> bool {
    let is_private = |dir: &Path| fs::metadata(dir).is_ok_and(|it| it.mode() & 0o011 == 0);
    fs::canonicalize(file).is_ok_and(|file| file.ancestors().skip(1).any(is_private))
}

/// Returns the settings in a configuration text whose values are passwords or their hashes.
pub(crate) fn secrets_in(text: &[u8]) -> BTreeSet<(String, String)> {
    let entries = properties::parse_text(&properties::latin1(text)).unwrap_or_default();
    let secrets = entries.into_iter().filter(|entry| {
        let key = entry.key.to_lowercase();
        (key.ends_with("password") || key.ends_with("superdigest")) && !entry.value.is_empty()
    });
    secrets.map(|entry| (entry.key, entry.value)).collect()
}

pub(crate) fn secrets_of(file: &Path) -> BTreeSet<(String, String)> {
    secrets_in(&fs::read(file).unwrap_or_default())
}

/// Clears the permission bits `denied` of a file, if it exists.
pub(crate) fn restrict(file: &Path, denied: u32) -> io::Result<()> {
    match fs::metadata(file).map(|it| it.mode()) {
        Ok(mode) if mode & denied != 0 => {
            fs::set_permissions(file, Permissions::from_mode(mode & !denied))
        }
        _ => Ok(()),
    }
}

/// Keeps other users from the snapshots, the logs and their preserved copies, once those have password hashes.
pub(crate) fn restrict_data(dirs: &zooid_store::DataDirs) {
    let entries = [dirs.data_dir(), dirs.data_log_dir()]
        .into_iter()
        .flat_map(std::fs::read_dir)
        .flatten()
        .flatten();
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_copy = name.starts_with("zooid-") && name.ends_with(|c: char| c.is_ascii_digit());
        if (is_copy || name == "version-2")
            && let Err(error) = restrict(&entry.path(), OTHERS)
        {
            tracing::warn!(path = %entry.path().display(), %error, "cannot keep other users from the policy's password hashes");
        }
    }
}
