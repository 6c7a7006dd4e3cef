//! Builds the TLS context and the SASL login from merged settings.

use std::path::Path;

use anyhow::{Context as _, bail};
use zooid_client::{Login, Security, Tls};
use zooid_config::SystemProperty;
use zooid_sasl::{PasswordMechanism, jaas};
use zooid_tls::stores::StoreErrorKind;
use zooid_tls::{Context, Settings, StoreError, StoreFile, read_keys, read_trust};

use crate::java::JavaProperties;
use crate::profile::{Certificate, Identity, Password, Profile};
use crate::{password, warn};

/// Reads the files that `profile` and the `-D` arguments name, and prompts for missing passwords.
///
/// `flags` is the part of `profile` that came from the command line.
pub(crate) fn load(
    profile: &Profile,
    flags: &Profile,
    properties: &[String],
) -> anyhow::Result<Security> {
    let java = JavaProperties::load(properties, profile.client_configuration.as_deref())?;
    let uses_tls = java.is_secure()? || profile.uses_tls();
    for warning in java.check_names(uses_tls)? {
        warn(&warning);
    }
    // Java settings on the command line rank below the other flags and above the environment and the context.
    let has_java_flags = !properties.is_empty() || flags.client_configuration.is_some();
    let above_java = if has_java_flags { flags } else { profile };
    let tls = match uses_tls {
        true => Some(Tls::from(Context::load(tls_settings(
            profile, above_java, &java,
        )?)?)),
        false => None,
    };
    let from_jaas = match above_java.identity {
        Some(_) => None,
        None => java.login()?,
    };
    let login = match (from_jaas, &profile.identity) {
        (Some(login), _) => Some(login),
        (None, Some(Identity::User(user))) => Some(password_login(user, profile)?),
        (None, Some(Identity::Kerberos)) => {
            let ticket = jaas::Krb5LoginOptions {
                ticket_cache: true,
                ..jaas::Krb5LoginOptions::default()
            };
            Some(Login::kerberos(ticket, &java.service_principal()))
        }
        (None, None) => None,
    };
    if flags.password.is_some() && !matches!(profile.identity, Some(Identity::User(_))) {
        bail!("--password-file requires --sasl USER");
    }
    let security = Security { tls, login };
    // A key store in the Java settings on the command line replaces the context's secret, as `--cert` does.
    let is_from_flags =
        has_java_flags && profile.client_configuration == flags.client_configuration;
    let has_own_keys = uses_tls && is_from_flags && java.tls()?.keys.is_some();
    let administrator = if has_own_keys { flags } else { profile };
    Ok(match administrator.admin_secret()? {
        Some(secret) => security.with_administrator(secret),
        None => security,
    })
}

pub(crate) fn key_store(certificate: &Certificate) -> StoreFile {
    StoreFile {
        key_file: certificate
            .key
            .clone()
            .filter(|key| *key != certificate.cert),
        ..StoreFile::at(&certificate.cert)
    }
}

fn tls_settings(
    profile: &Profile,
    above_java: &Profile,
    java: &JavaProperties,
) -> anyhow::Result<Settings> {
    let trust = |profile: &Profile| profile.tls_ca.as_ref().map(StoreFile::at);
    let keys = |profile: &Profile| profile.certificate.as_ref().map(key_store);
    let mut settings = java.tls()?;
    settings.trust = trust(above_java).or(settings.trust).or(trust(profile));
    settings.keys = keys(above_java).or(settings.keys).or(keys(profile));
    let stores = [&mut settings.keys, &mut settings.trust]
        .into_iter()
        .flatten();
    for store in stores.filter(|store| store.password.is_none() && store.password_file.is_none()) {
        match profile.store_password.clone() {
            Some(Password::File(path)) => store.password_file = Some(path),
            Some(Password::Value(secret)) => store.password = Some(secret),
            None => {}
        }
    }
    prompt_if_encrypted(&mut settings.keys, read_keys)?;
    prompt_if_encrypted(&mut settings.trust, read_trust)?;
    Ok(settings)
}

fn prompt_if_encrypted<T>(
    store: &mut Option<StoreFile>,
    read: fn(&StoreFile) -> Result<T, StoreError>,
) -> anyhow::Result<()> {
    if let Some(store) = store
        && let Err(error) = read(store)
        && error.cause == StoreErrorKind::NoPassword
    {
        let password =
            password::prompt_password(&format!("Password of {}: ", store.location.display()))?;
        let advice = || format!("{error}: use --store-password-file or ZOOID_STORE_PASSWORD");
        store.password = Some(password.with_context(advice)?);
    }
    Ok(())
}

fn password_login(user: &str, profile: &Profile) -> anyhow::Result<Login> {
    let password = match &profile.password {
        Some(password) => password.read()?,
        None => password::prompt(user, "--password-file", "ZOOID_PASSWORD")?,
    };
    let mechanism = profile
        .mechanism
        .map_or(PasswordMechanism::DIGEST_MD5, |named| named.0);
    Ok(Login::with_password(mechanism, user, password))
}

/// Points the Kerberos library at the file that a Java client with these `-D` arguments would read.
pub(crate) fn use_kerberos_config(properties: &[String]) {
    let mut properties = properties
        .iter()
        .rev()
        .filter_map(|word| SystemProperty::from_word(word));
    let property = properties.find(|property| property.name == "java.security.krb5.conf");
    if let Some(file) = property.filter(|property| !property.value.is_empty())
        && let Err(error) = zooid_kerberos::use_config(Path::new(&file.value))
    {
        warn(&error.to_string());
    }
}
