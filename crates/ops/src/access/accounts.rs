//! Creates, lists and revokes named administrators.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;
use zooid_node::administrators::{LOCAL, hash};
use zooid_node::auth::SUPER;
use zooid_probe::{ProbeDepth, hosts};
use zooid_proto::admin::{AdminSecret, is_valid_name};
use zooid_runtime::control::credentials::ListCredentials;
pub use zooid_runtime::control::credentials::ListedCredential;

use crate::access::credentials;
use crate::administrator::Administrator;

/// How long a member may take to apply a committed revocation.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the credentials that any member accepts, and a message for each member that did not answer.
///
/// # Errors
/// No member answers.
pub async fn list(
    admin: &Administrator,
) -> anyhow::Result<(BTreeSet<ListedCredential>, Vec<String>)> {
    let (replies, failures) = admin.gather(&ListCredentials::default()).await?;
    let temporary = admin.temporary_hash().await;
    let all = replies.into_iter().flat_map(|(_, all)| all);
    let active = all.filter(|one| !one.is_expired && Some(&one.hash) != temporary.as_ref());
    Ok((active.collect(), failures))
}

/// Makes the holder of `secret` an administrator.
///
/// # Errors
/// The name is invalid or taken, or the credential cannot be stored.
pub async fn create(
    admin: &Administrator,
    name: &str,
    secret: &AdminSecret,
    duration: Option<Duration>,
) -> anyhow::Result<()> {
    check_name(name)?;
    ensure!(
        list(admin).await?.0.iter().all(|one| one.name != name),
        "the administrator {name} already exists: choose another name, or run zooid admin rm {name}"
    );
    admin.store(name, secret, duration).await
}

/// Returns the valid credential of the administrator `name` that has `secret`.
///
/// # Errors
/// The ensemble has no quorum, without which the answer may be outdated.
pub async fn find(
    admin: &Administrator,
    name: &str,
    secret: &AdminSecret,
) -> anyhow::Result<Option<ListedCredential>> {
    admin.session().await?;
    let (all, hash) = (list(admin).await?.0, hash(secret));
    Ok(all
        .into_iter()
        .find(|one| one.name == name && one.hash == hash))
}

/// Checks the name of a new administrator.
///
/// # Errors
/// It is invalid or reserved.
pub fn check_name(name: &str) -> anyhow::Result<()> {
    ensure!(
        is_valid_name(name),
        "invalid name {name:?}: start with a letter or digit, and use up to 64 of those and - _ . @"
    );
    ensure!(
        ![LOCAL, SUPER].contains(&name),
        "the name {name} is reserved: choose another"
    );
    Ok(())
}

/// Revokes an administrator's credentials, and waits until no answering member accepts them. Returns a message for
/// each member that did not answer.
///
/// # Errors
/// The name is unknown or the caller's own, or a member has not applied the revocation.
pub async fn revoke(admin: &Administrator, name: &str) -> anyhow::Result<Vec<String>> {
    let (mut revoked, mut revoked_at) = (BTreeSet::new(), Instant::now());
    loop {
        let (mut accepted, failures) = list(admin).await?;
        accepted.retain(|one| one.name == name);
        if accepted.is_empty() {
            ensure!(
                !revoked.is_empty(),
                "there is no administrator {name:?}: see zooid admin list"
            );
            return Ok(failures);
        }
        for one in &accepted - &revoked {
            ensure!(
                admin.own_hash().as_ref() != Some(&one.hash),
                "{name} cannot revoke itself: run this as another administrator, or on a member's host with its --config"
            );
            match one.is_stored {
                true => credentials::delete(admin.session().await?, &one.hash).await?,
                false => credentials::mark_revoked(admin.session().await?, &one.hash).await?,
            }
            revoked.insert(one);
            revoked_at = Instant::now();
        }
        ensure!(
            revoked_at.elapsed() < REVOCATION_TIMEOUT,
            "{name} is revoked, but a member that is out of sync still accepts it: see zooid status"
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the members' addresses for use on another host, and whether they require TLS.
///
/// # Errors
/// An address is invalid.
pub async fn connect_string(admin: &Administrator) -> anyhow::Result<(String, bool)> {
    let mut prober = admin.prober().await?;
    let survey = prober.collect(ProbeDepth::All).await;
    let local = admin.local_member().map(|member| member.address);
    let uses_tls = prober.security().tls.is_some();
    let addresses = survey.members().map(|one| {
        let listed = survey
            .config_of(one)
            .filter(|_| Some(&one.address) == local.as_ref() || admin.secure_port().is_some());
        let port = hosts::port_of(&one.address).parse().ok();
        let public = listed.and_then(|member| match uses_tls {
            true => hosts::secure_address(member, admin.secure_port().or(port)?),
            false => hosts::client_address(member, port),
        });
        public.unwrap_or_else(|| one.address.clone())
    });
    Ok((Vec::from_iter(addresses).join(","), uses_tls))
}
