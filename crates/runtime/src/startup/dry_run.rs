//! Predicts whether a server would start, without changing a file or taking a port.
//!
//! It runs the same `preflight` as a start, and probes the two things that a start does for real: opening the
//! audit log and binding the ports. Resources that another process holds do not count, because the old server is
//! often still running.

use crate::net::listen::probe;
use crate::security::certificates::TlsContexts;
use crate::settings::preflight::preflight;
use crate::state::error::StartError;
use rustix::fs::{Access, access};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use zooid_config::{Config, MemberAddress};
use zooid_proto::address::join;
use zooid_store::OsFileSystem;

/// Returns the certificates that the server would use.
///
/// # Errors
/// The error that would stop the start.
pub fn dry_run(config: &Config) -> Result<TlsContexts, StartError> {
    if let Some(path) = config.audit.file.as_ref().filter(|_| config.audit.enabled) {
        probe_file(path).map_err(|error| {
            let path = path.display();
            StartError::Audit(format!(
                "cannot open the audit log {path} (audit.file): {error}"
            ))
        })?;
    }
    let security = preflight(config, &OsFileSystem)?;
    let mut listeners = Listeners::default();
    listeners.add_client_ports(config)?;
    listeners.add_member_ports(config)?;
    Ok(security)
}

/// Checks that a file could be opened for appending, after creating its directories.
fn probe_file(path: &Path) -> io::Result<()> {
    for candidate in std::path::absolute(path)?.ancestors() {
        match candidate.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(_) if path.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Ok(_) => return Ok(access(candidate, Access::WRITE_OK)?),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// The addresses that the server would have bound so far.
#[derive(Default)]
struct Listeners(Vec<(IpAddr, u16)>);

impl Listeners {
    fn add(&mut self, host: Option<&str>, port: u16) -> io::Result<()> {
        let ips = probe(host, port)?;
        let overlaps = |&(other, other_port): &(IpAddr, u16)| {
            let meets = |ip: &IpAddr| *ip == other || ip.is_unspecified() || other.is_unspecified();
            port != 0 && port == other_port && ips.iter().any(meets)
        };
        if self.0.iter().any(overlaps) {
            let text = "the configuration uses this port twice";
            return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
        }
        self.0.extend(ips.into_iter().map(|ip| (ip, port)));
        Ok(())
    }

    fn add_client_ports(&mut self, config: &Config) -> Result<(), StartError> {
        let plain = (config.client_port, config.client_port_address.as_deref());
        let tls = config.clients_tls.as_ref();
        let secure = tls.map_or((None, None), |tls| (tls.port, tls.address.as_deref()));
        for ((port, host), key) in [(plain, "clientPort"), (secure, "secureClientPort")] {
            let Some(port) = port else { continue };
            self.add(host, port).map_err(|source| StartError::Listen {
                address: join(host.unwrap_or("*"), port),
                source,
                hint: format!("; check {key} and {key}Address"),
            })?;
        }
        Ok(())
    }

    /// A member needs each of its two ports on at least one of its addresses, unless it retries forever.
    fn add_member_ports(&mut self, config: &Config) -> Result<(), StartError> {
        let (Some(ensemble), Some(membership)) = (&config.ensemble, &config.membership) else {
            return Ok(());
        };
        let own = membership.members.get(&ensemble.sid);
        let Some(own) = own.filter(|_| ensemble.bind_attempts.is_some()) else {
            return Ok(());
        };
        let ports: [fn(&MemberAddress) -> u16; 2] = [|at| at.quorum_port, |at| at.election_port];
        for port in ports {
            let attempts = own.addresses.iter().map(|at| {
                let host = (!ensemble.listen_on_all).then_some(at.host.as_str());
                let added = self.add(host, port(at));
                added.map_err(|source| StartError::MemberPort {
                    address: join(host.unwrap_or("*"), port(at)),
                    source,
                })
            });
            attempts.reduce(Result::or).unwrap_or(Ok(()))?;
        }
        Ok(())
    }
}
