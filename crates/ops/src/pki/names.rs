//! Validates the names of members and clients.

use crate::pki::ca::CertificateSubject;
use anyhow::Result;
use std::net::IpAddr;

/// Parses the comma-separated host names and addresses of one member.
///
/// # Errors
/// A name cannot appear in a certificate.
pub fn member(text: &str) -> Result<CertificateSubject, String> {
    hosts(text).map(CertificateSubject::Member)
}

/// Like [`member`], and returns the names. There is at least one.
///
/// # Errors
/// A name cannot appear in a certificate.
pub fn hosts(text: &str) -> Result<Vec<String>, String> {
    let names = text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    let names: Vec<String> = names.map(host).collect::<Result<_, _>>()?;
    match names[..] {
        [] => Err("a member needs a name".into()),
        _ => Ok(names),
    }
}

/// Normalises a host name or address for a certificate.
fn host(name: &str) -> Result<String, String> {
    let address = name.trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = address.parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let name = name.trim_end_matches('.');
    if name.contains([':', '/']) {
        return Err(format!(
            "{name}: expected a host name without port or scheme"
        ));
    }
    if !name.is_ascii() {
        return Err(format!("{name}: use the Punycode form, with xn--"));
    }
    let is_label = |label: &str| {
        let is_letter = |letter: u8| letter.is_ascii_alphanumeric() || b"-_".contains(&letter);
        (1..=63).contains(&label.len()) && label.bytes().all(is_letter)
    };
    let plain = name.strip_prefix("*.").unwrap_or(name);
    if plain.len() > 253 || !plain.split('.').all(is_label) {
        return Err(format!("{name}: not a host name"));
    }
    Ok(name.to_owned())
}

/// Parses the name of a client.
///
/// # Errors
/// The name cannot be a common name.
pub fn client(name: &str) -> Result<CertificateSubject, String> {
    let name = name.trim();
    match name.chars().count() {
        1..=64 if !name.contains(char::is_control) => {
            Ok(CertificateSubject::Client(name.to_owned()))
        }
        1..=64 => Err("the name must not contain control characters".into()),
        _ => Err("the name must have 1 to 64 characters".into()),
    }
}
