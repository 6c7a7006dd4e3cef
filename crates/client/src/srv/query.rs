//! Queries the system's name servers for SRV records, which `getaddrinfo` cannot do.

use hickory_resolver::Resolver;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{RData, Record};
use hickory_resolver::system_conf::read_system_conf;
use tokio::task::JoinSet;
use zooid_proto::address;

use crate::connect::is_dns_name;

/// Returns the targets of the first name in the search order that has SRV records, or the reason that there is none.
pub(super) async fn servers(name: &str) -> Result<Vec<String>, String> {
    // A new resolver has no cached answer, and sees a changed `/etc/resolv.conf`.
    let (config, options) = read_system_conf().map_err(unusable)?;
    // Each name server has its own resolver. A shared one waits for a silent server until no time is left to repeat a
    // truncated query over TCP.
    let mut lookups = JoinSet::new();
    for server in &config.name_servers {
        let mut config = config.clone();
        config.name_servers = vec![server.clone()];
        let builder = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        let resolver = builder
            .with_options(options.clone())
            .build()
            .map_err(unusable)?;
        let name = name.to_owned();
        lookups.spawn(async move { resolver.srv_lookup(name).await });
    }
    let mut failure = NetError::NoConnections;
    let servers = loop {
        match lookups.join_next().await {
            Some(Ok(Ok(lookup))) => break targets(lookup.answers()),
            // An answer says more than another server's silence.
            Some(Ok(Err(error))) if !matches!(failure, NetError::Dns(_)) => failure = error,
            Some(_) => {}
            None => return Err(describe(name, &failure)),
        }
    };
    match servers.is_empty() {
        true => Err(format!("{name} has no record with a valid host and port")),
        false => Ok(servers),
    }
}

fn unusable(error: impl std::fmt::Display) -> String {
    format!("cannot use /etc/resolv.conf: {error}")
}

fn describe(name: &str, error: &NetError) -> String {
    match error {
        NetError::Dns(DnsError::NoRecordsFound(empty)) => match empty.response_code {
            ResponseCode::NXDomain => format!("{name} does not exist"),
            _ => format!("{name} has no SRV records"),
        },
        NetError::Dns(DnsError::ResponseCode(code)) => {
            format!("a name server answered \"{code}\"")
        }
        _ => format!("no name server of /etc/resolv.conf answered: {error}"),
    }
}

/// Returns the usable targets as sorted `host:port`.
fn targets(records: &[Record]) -> Vec<String> {
    let mut servers = Vec::new();
    for record in records {
        if let RData::SRV(srv) = &record.data {
            // Some resolvers vary the case. The target `.` means that the service is not offered.
            let host = srv.target.to_ascii().to_ascii_lowercase();
            if srv.port != 0 && is_dns_name(&host) {
                servers.push(address::join(host.trim_end_matches('.'), srv.port));
            }
        }
    }
    servers.sort();
    servers.dedup();
    servers
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::Name;
    use hickory_resolver::proto::rr::rdata::SRV;

    use super::*;

    #[test]
    fn records_without_a_valid_host_or_port_are_skipped() {
        let records: [(&[&[u8]], u16); 7] = [
            (&[b"b", b"example"], 1),
            (&[b"B", b"example"], 1),
            (&[b"a", b"example"], 2),
            (&[b"c", b"example"], 0),
            (&[], 3),
            (&[b"x,y/z"], 4),
            (&[b"\x1b[2J"], 5),
        ];
        let records = records.map(|(labels, port)| {
            let target = Name::from_labels(labels.iter().copied()).unwrap();
            Record::from_rdata(Name::root(), 1, RData::SRV(SRV::new(0, 1, port, target)))
        });
        assert_eq!(targets(&records), ["a.example:2", "b.example:1"]);
    }
}
