//! Checks the certificates that a `zoo.cfg` names, and whether the members accept each other.

use std::path::Path;

use zooid_config::{Config, ConfigSources, TlsConfig};
use zooid_proto::address::is_wildcard;
use zooid_proto::members::MemberAddress;
use zooid_runtime::security::certificates;
use zooid_tls::{CertificateSummary, Context, weak_certificates};

use crate::pki::handshake;
use crate::pki::report::Report;

/// Loads the stores that a configuration names, and uses them to connect to the other members. `sources` must be what a
/// server started with this file would use.
pub fn check(path: &Path, sources: ConfigSources, report: &mut Report) {
    let name = path.display();
    let config = match Config::load(sources) {
        Ok(loaded) => loaded.config,
        Err(error) => return report.fail(name, error),
    };
    let clients = config.clients_tls.as_ref().map(|clients| &clients.tls);
    let ensemble = config.ensemble.as_ref();
    let members = ensemble.and_then(|ensemble| ensemble.tls.as_ref());
    if clients.is_none() && members.is_none() {
        return report.fail(
            name,
            "it sets neither secureClientPort nor sslQuorum: TLS is disabled",
        );
    }
    if let Some(tls) = clients {
        load(path, "clients", tls, report);
    }
    let Some((ensemble, tls)) = ensemble.zip(members) else {
        return;
    };
    let Some(mut context) = load(path, "members", &tls.tls, report) else {
        return;
    };
    if let Some(outbound) = &tls.outbound {
        let Some(outbound) = load(path, "members (outgoing)", outbound, report) else {
            return;
        };
        context = context.with_outbound(outbound);
    }
    let all = config
        .membership
        .iter()
        .flat_map(|list| list.members.values());
    for member in all {
        for address in &member.addresses {
            let name = format!(
                "member {} at {}:{}",
                member.id, address.host, address.election_port
            );
            if member.id == ensemble.sid {
                check_own_certificate(&context, &name, address, report);
            } else if is_wildcard(&address.host) {
                report.note(format_args!(
                    "{name}: not checked, it is listed with a wildcard address; run zooid tls check on that member"
                ));
            } else {
                other(&context, &name, address, report);
            }
        }
    }
}

/// Loads the stores for client or quorum connections, and reports this member's certificate.
fn load(path: &Path, of: &str, tls: &TlsConfig, report: &mut Report) -> Option<Context> {
    let name = format!("{}, TLS with {of}", path.display());
    let settings = certificates::settings(tls);
    match Context::load(settings.clone()) {
        Ok(context) => {
            match weak_certificates(&settings) {
                weak if weak.is_empty() => {
                    report.note(format_args!("{name}: the stores are valid"))
                }
                weak => report.weak(&name, weak),
            }
            for about in context
                .server_chain()
                .iter()
                .filter_map(CertificateSummary::of)
            {
                report.certificate(&about);
            }
            Some(context)
        }
        Err(error) => {
            report.fail(name, error);
            None
        }
    }
}

/// Checks that a member with the same stores would accept this member's certificate, as both client and server.
fn check_own_certificate(context: &Context, name: &str, at: &MemberAddress, report: &mut Report) {
    match context.verify_own_chain(&at.host) {
        Ok(()) => report.note(format_args!(
            "{name}: this member; the others accept its certificate"
        )),
        Err(error) => report.fail(
            name,
            format_args!("this member; the others would reject its certificate: {error}"),
        ),
    }
}

/// Checks that this member and a peer accept each other's certificates.
fn other(context: &Context, name: &str, at: &MemberAddress, report: &mut Report) {
    let shaken = context.probe(&at.host).map_err(|error| error.to_string());
    let socket = match handshake::connect((&at.host, at.election_port)) {
        Ok(socket) => socket,
        // Not a failure: the peer may not have started yet.
        Err(why) => return report.note(format_args!("{name}: not checked, {why}")),
    };
    match shaken.and_then(|mut probe| handshake::complete_handshake(&mut probe, socket)) {
        Ok(()) => report.note(format_args!("{name}: ok")),
        Err(why) => report.fail(name, why),
    }
}
