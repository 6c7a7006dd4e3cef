//! Provides a joining server's certificate from the directory of the ensemble's CA.

use std::path::Path;

use crate::pki::{InitOptions, KeyKind};
use anyhow::{Context as _, Error, ensure};
use zooid_config::Member;
use zooid_runtime::control::export_settings::SettingsTemplate;

/// Returns the key store settings of the listeners that trust the CA in `dir`.
pub(super) fn trusting_listeners(
    dir: &Path,
    template: &SettingsTemplate,
) -> anyhow::Result<Vec<String>> {
    let (pem, pkcs12) = (
        read(&dir.join("ca.pem"))?,
        std::fs::read(dir.join("ca.p12")).ok(),
    );
    let trusting = template.stores.iter().filter(|(_, (_, trust))| {
        let store = trust.as_ref().and_then(|path| template.files.get(path));
        store.is_some_and(|it| {
            String::from_utf8_lossy(it).contains(pem.trim()) || Some(it) == pkcs12.as_ref()
        })
    });
    let settings = Vec::from_iter(trusting.map(|(setting, _)| setting.clone()));
    ensure!(
        !settings.is_empty(),
        "the members do not trust the CA in {}: pass the directory of their CA with --ca-dir",
        dir.display()
    );
    Ok(settings)
}

/// Returns the member's key and chain in PEM format. It issues them unless `dir` has them.
pub(super) fn obtain(dir: &Path, member: &Member) -> anyhow::Result<String> {
    let hosts = Vec::from_iter(member.addresses.iter().map(|it| it.host.as_str()));
    let subject = crate::pki::names::member(&hosts.join(",")).map_err(Error::msg)?;
    let name = crate::pki::names::hosts(hosts[0])
        .map_err(Error::msg)?
        .remove(0);
    let path = dir.join(format!("{}.pem", name.replace(':', "_")));
    if !path.exists() {
        crate::pki::init(&InitOptions {
            dir: dir.to_owned(),
            members: vec![subject],
            clients: Vec::new(),
            ensemble: None,
            days: crate::pki::DEFAULT_VALIDITY_DAYS,
            key_kind: KeyKind::Ec,
            renew: false,
        })?;
    }
    read(&path)
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
