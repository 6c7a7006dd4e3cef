//! Queries the system's name servers for SRV records, which `getaddrinfo` cannot do.

use hickory_resolver::Resolver;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{RData, Record};
use zooid_proto::address;

use crate::connect::is_dns_name;

/// Returns the targets of the first name in the search order that has SRV records, or the reason that there is none.
pub(super) async fn servers(name: &str) -> Result<Vec<String>, String> {
    // A new resolver has no cached answer, and sees a changed `/etc/resolv.conf`.
    let resolver = (Resolver::builder_tokio().and_then(|it| it.build()))
        .map_err(|error| format!("cannot use /etc/resolv.conf: {error}"))?;
    let lookup = resolver.srv_lookup(name).await;
    let servers = targets(lookup.map_err(|error| describe(name, &error))?.answers());
    match servers.is_empty() {
        true => Err(format!("{name} has no record with a valid host and port")),
        false => Ok(servers),
    }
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
