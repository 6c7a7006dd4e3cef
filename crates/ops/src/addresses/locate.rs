//! Finds the addresses of an ensemble, and the TLS settings for them, in a member's files or in a survey.

use std::collections::BTreeMap;
use std::net::{TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use zooid_client::{Security, Tls};
use zooid_config::{AdminHttps, Config};
use zooid_health::{Observation, Survey, has_capacity_alarm};
use zooid_probe::hosts::{self, host_of};
use zooid_probe::{ProbeDepth, Prober, observe};
use zooid_proto::address::is_loopback;
use zooid_runtime::security::admin_token::{AdminToken, TOKEN_FILE};

use crate::addresses::endpoint::local_address;
use crate::administrator::{Administrator, member_tls};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether this user can read the member's token, and the member listens. A killed server leaves its token behind.
pub fn has_live_token(config: &Config) -> bool {
    AdminToken::read_current(&config.data_dir)
        .is_ok_and(|token| TcpStream::connect_timeout(&token.address, PROBE_TIMEOUT).is_ok())
}

/// Returns the address of the member on this host, and the settings that make a session there an administrator's.
///
/// # Errors
/// The token or a store cannot be read.
pub fn local_member(config: Config, tls: Option<Tls>) -> anyhow::Result<(String, Security)> {
    Ok(Administrator::local(config, tls)?.into_session_settings())
}

/// Returns the connect string of the members that `file` leads to. The member's own stores are the default for `tls`
/// if only TLS reaches them all, or if the connection `sends_secret` and other hosts accept TLS.
///
/// # Errors
/// The file is invalid or names no client port, or its stores are needed and unreadable.
pub fn members(
    file: &Path,
    config: Option<&Config>,
    tls: &mut Option<Tls>,
    sends_secret: bool,
) -> anyhow::Result<String> {
    let found = hosts::from_file(file).map_err(anyhow::Error::msg)?;
    // A standalone server's file can be a copy too. Only this host can bind its own addresses.
    let is_remote = |host: &str| {
        !is_loopback(host) && (found.secure_hosts.len() > 1 || UdpSocket::bind((host, 0)).is_err())
    };
    let has_remote_tls = found.secure_hosts.iter().any(|it| is_remote(host_of(it)));
    let is_local_only = has_remote_tls
        && config
            .and_then(|it| it.client_port_address.as_deref())
            .is_some_and(is_loopback);
    if tls.is_none() && (is_local_only || found.secure_hosts.len() > found.hosts.len()) {
        // A standalone server's file does not have the name in its certificate.
        let unverified = if found.membership.members.is_empty() {
            host_of(&found.secure_hosts[0])
        } else {
            ""
        };
        let unverified = Some(unverified)
            .filter(|it| is_loopback(it))
            .unwrap_or_default();
        let own = config
            .context("it is invalid on this host")
            .and_then(|it| member_tls::for_all(it, unverified.to_owned(), None));
        match own {
            Err(error) if found.hosts.is_empty() => bail!(
                "{} has only a TLS port, and its certificates cannot be used: {error:#}. Run this as the server's \
                 user or root, or use --tls-ca FILE or --tls",
                file.display()
            ),
            own => *tls = own.ok(),
        }
    }
    if tls.is_none() && sends_secret {
        if let Some(config) = config {
            *tls = member_tls::for_other_hosts(config, String::new(), None)?.map(|(_, tls)| tls);
        }
        ensure!(
            tls.is_some() || !has_remote_tls,
            "{} has a TLS port, so your credential is not sent in plaintext: pass --tls-ca FILE or --tls",
            file.display()
        );
    }
    let addresses = if tls.is_some() && !found.secure_hosts.is_empty() {
        found.secure_hosts
    } else {
        found.hosts
    };
    ensure!(
        !addresses.is_empty(),
        "{}: name the members as host:port,...",
        found
            .missing
            .as_deref()
            .unwrap_or("the configuration file names no member with a client port")
    );
    Ok(addresses.join(","))
}

/// Returns the client address of the server with this configuration, if its stored membership omits it.
pub fn unlisted_server(config: &Config, uses_tls: bool) -> Option<String> {
    let found = hosts::from_file(config.file.as_ref()?).ok()?;
    let own = config.membership.as_ref()?.members.get(&config.my_id?)?;
    if found.membership.members.contains_key(&own.id) {
        return None;
    }
    match found.secure_port.filter(|_| uses_tls) {
        Some(port) => hosts::secure_address(own, port),
        None => hosts::client_address(own, found.client_port),
    }
}

/// Returns the HTTP address of the member on this host, its token file if that is usable, and its CA file for HTTPS.
///
/// # Errors
/// The member has no HTTP port.
pub fn local_http(config: &Config) -> anyhow::Result<(String, Option<PathBuf>, Option<PathBuf>)> {
    let admin = &config.admin;
    let port = u16::try_from(admin.port)
        .ok()
        .filter(|port| admin.enabled && *port > 0);
    let port =
        port.context("this member has no HTTP port: set admin.enableServer and admin.serverPort")?;
    let token = has_live_token(config).then(|| config.data_dir.join(TOKEN_FILE));
    if admin.https != AdminHttps::Only {
        return Ok((local_address(&admin.address, port), token, None));
    }
    let own = config
        .membership
        .as_ref()
        .and_then(|all| all.members.get(&config.my_id?)?.addresses.first());
    let address = local_address(own.map_or(&admin.address, |it| &it.host), port);
    let trust = admin
        .tls
        .as_ref()
        .and_then(|it| zooid_runtime::security::certificates::settings(it).trust);
    Ok((
        format!("https://{address}"),
        token,
        trust.map(|it| it.location),
    ))
}

/// Returns the first of `servers` that has a quorum.
///
/// # Errors
/// None has one.
pub async fn first_serving(servers: &str, tls: Option<&Tls>) -> anyhow::Result<Observation> {
    let mut failures = String::new();
    for address in hosts::parse(servers).map_err(anyhow::Error::msg)? {
        let member = observe(&address, tls, PROBE_TIMEOUT).await;
        failures += &match &member.report {
            Ok(report) if report.mode != "read-only" => return Ok(member),
            Ok(_) => format!("\n  {address}: it is read-only"),
            Err(failure) => format!("\n  {address}: {failure}"),
        };
    }
    bail!("no member serves: see `zooid status`{failures}")
}

/// Whether the first of `servers` that has a quorum reports a capacity alarm.
pub async fn has_alarm(servers: &str, tls: Option<&Tls>) -> bool {
    let member = first_serving(servers, tls).await;
    let report = member.ok().and_then(|it| it.sample.report.ok());
    report.is_some_and(|it| has_capacity_alarm(&it))
}

/// Returns the client address of each member that `zooid status` would locate, by server ID.
///
/// # Errors
/// An address is invalid.
pub async fn client_addresses(
    servers: &str,
    security: &Security,
    auth: &[(String, Vec<u8>)],
) -> anyhow::Result<BTreeMap<i64, String>> {
    let prober =
        Prober::new(Some(servers), None, 0, security.clone()).map_err(anyhow::Error::msg)?;
    let mut prober = prober.with_auth(auth.to_vec()).best_effort(PROBE_TIMEOUT);
    let survey = prober.collect(ProbeDepth::All).await;
    let located = survey.members().filter(|one| !one.address.is_empty());
    Ok(located
        .filter_map(|one| Some((one.id?, one.address.clone())))
        .collect())
}

/// Returns each member's client address, and whether it serves there. It is empty unless a leader confirms a
/// reconfigurable membership in which every member has an address of its own.
pub fn current_addresses(survey: &Survey) -> Vec<(String, bool)> {
    let is_certain = survey.leader().is_some()
        && survey.shared().is_empty()
        && survey.unknown().is_empty()
        && survey.integrity().groups.is_empty();
    let Some(all) = survey
        .membership()
        .filter(|all| is_certain && all.version > 0)
    else {
        return Vec::new();
    };
    let members = survey
        .members()
        .filter(|one| one.id.is_none_or(|id| all.members.contains_key(&id)));
    members
        .map(|one| (one.address.clone(), one.report.is_ok()))
        .collect()
}
