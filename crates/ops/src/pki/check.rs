//! Checks certificate files and TLS ports.

use crate::pki::handshake;
use crate::pki::report::Report;
use std::fs;
use std::path::Path;
use zooid_proto::Secret;
use zooid_tls::stores::StoreErrorKind;
use zooid_tls::{
    CertificateSummary, Context, StoreFile, read_keys, read_trust, weak_in_chain, weak_key,
};

/// Splits `host:port`. An IPv6 address is in brackets.
pub fn address(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let inner = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let host = inner.unwrap_or(host);
    Some((host, port.parse().ok()?)).filter(|(host, _)| !host.is_empty())
}

/// Returns whether a file is text without PEM blocks. All other store formats are binary.
pub fn is_configuration(path: &Path) -> bool {
    let text = fs::read(path)
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok());
    text.is_some_and(|text| text.contains('=') && !text.contains("-----BEGIN "))
}

/// Checks a key store or a trust store.
pub fn file(path: &Path, password: Option<Secret>, report: &mut Report) {
    let store = StoreFile {
        password,
        ..StoreFile::at(path)
    };
    let name = path.display();
    match read_keys(&store) {
        Ok(entries) => {
            report.note(format_args!("{name}: a private key with its certificate"));
            for about in entries
                .iter()
                .flat_map(|entry| &entry.chain)
                .filter_map(CertificateSummary::of)
            {
                report.certificate(&about);
            }
            report.weak(
                &name,
                entries.iter().flat_map(|entry| weak_in_chain(&entry.chain)),
            );
        }
        Err(error) if matches!(error.cause, StoreErrorKind::NoKey(_)) => match read_trust(&store) {
            Ok(trusted) => {
                report.note(format_args!("{name}: certificates to trust, without a key"));
                for about in trusted.iter().filter_map(CertificateSummary::of) {
                    report.certificate(&about);
                }
                report.weak(&name, trusted.iter().filter_map(weak_key));
            }
            Err(error) => report.fail(name, error.reason()),
        },
        Err(error) => report.fail(name, error.reason()),
    }
}

/// Checks a server by performing a client handshake.
pub fn server(
    (context, trusts_system): (&Context, bool),
    target: &str,
    at: (&str, u16),
    name: &str,
    report: &mut Report,
) {
    let mut probe = match context.probe(name) {
        Ok(probe) => probe,
        Err(error) => return report.fail(target, error),
    };
    let socket = handshake::connect(at);
    match socket.and_then(|socket| handshake::complete_handshake(&mut probe, socket)) {
        Ok(()) => {
            let (version, suite) = probe.negotiated().unwrap_or_default();
            report.note(format_args!("{target}: ok, {version} with {suite}"));
        }
        Err(why) => report.fail(target, why),
    }
    if trusts_system {
        report.note("  verified against the system's CAs (use --tls-ca for others)");
    }
    for about in probe
        .certificates()
        .iter()
        .filter_map(CertificateSummary::of)
    {
        report.certificate(&about);
    }
    if probe.is_certificate_requested() {
        let ours = context
            .client_chain()
            .first()
            .and_then(CertificateSummary::of);
        let ours = ours.map(|about| about.subject);
        report.note(match &ours {
            Some(subject) => format!("  the server requests a client certificate; sent {subject}"),
            None => "  the server requests a client certificate; sent none (use --cert)".to_owned(),
        });
    }
}
