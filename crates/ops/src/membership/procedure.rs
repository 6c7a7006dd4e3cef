//! Carries out a planned membership change.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use zooid_client::Reconfig;
use zooid_config::{Member, Membership};
use zooid_proto::path::CONFIG;
use zooid_proto::{ErrorCode, address};
use zooid_runtime::control::export_settings::{ExportSettings, SettingsTemplate};
use zooid_runtime::control::membership::{Invite, WithdrawInvitation};

use super::certificate;
use super::invitation::{Certificate, Invitation, JoinToken};
use super::plan::{Action, Change, Plan};
use super::roster::Roster;
use crate::administrator::{Administrator, CallError};
use crate::shell::quote;

/// How long to look for the outcome of a reconfiguration whose reply was lost.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const ENABLE_BY_RESTART: &str = "set reconfigEnabled=true on all members, and restart them one at a time while `zooid status --may-stop` allows it";

/// A change that has passed all checks. Nothing has been changed yet.
pub struct PreparedChange {
    roster: Roster,
    plan: Plan,
    /// Set if the change invites a server.
    template: Option<SettingsTemplate>,
    /// The directory of the CA, and the settings that its certificate applies to.
    issuer: Option<(PathBuf, Vec<String>)>,
}

impl PreparedChange {
    /// Checks a change against the running ensemble. `ca_dir` has the CA for a new certificate.
    ///
    /// # Errors
    /// The change is invalid or unsafe, or the members cannot carry it out.
    pub async fn new(
        admin: &Administrator,
        change: &Change,
        ca_dir: Option<&Path>,
    ) -> anyhow::Result<PreparedChange> {
        PreparedChange::with_roster(admin, Roster::read(admin).await?, change, ca_dir).await
    }

    /// Checks a change against a roster that the caller has read.
    pub async fn with_roster(
        admin: &Administrator,
        roster: Roster,
        change: &Change,
        ca_dir: Option<&Path>,
    ) -> anyhow::Result<PreparedChange> {
        let plan = roster.facts.plan(change, resolve)?;
        let mut prepared = PreparedChange {
            roster,
            plan,
            template: None,
            issuer: None,
        };
        if prepared.enables_reconfig() {
            prepared.check_static_membership()?;
        }
        if !matches!(prepared.plan.action, Action::Remove | Action::Withdraw) {
            let template = prepared.export_settings(admin).await?;
            if let Some(dir) = ca_dir.filter(|_| !template.stores.is_empty()) {
                prepared.issuer = Some((
                    dir.to_owned(),
                    certificate::trusting_listeners(dir, &template)?,
                ));
            }
            prepared.template = Some(template);
        }
        Ok(prepared)
    }

    /// Whether [`apply`](Self::apply) first sets `reconfigEnabled=true` on all members.
    pub fn enables_reconfig(&self) -> bool {
        let mut states = self.roster.contacts.values();
        !matches!(self.plan.action, Action::Reinstall | Action::Withdraw)
            && states.any(|(_, state)| !state.reconfig_enabled)
    }

    /// Returns the host of the member that the change applies to.
    pub fn host(&self) -> &str {
        &self.plan.member.addresses[0].host
    }

    /// Returns the addresses in a connect string at which a member listens that this change removes or moves.
    pub fn vacated(&self, servers: &str) -> Vec<String> {
        let before = &self.roster.facts.membership.members;
        let mut servers = zooid_client::servers(servers).unwrap_or_default();
        let leaving = before.values().filter(|old| {
            (self.plan.after.members.get(&old.id)).is_none_or(|new| !new.has_addresses_of(old))
        });
        let leaving = Vec::from_iter(leaving);
        let is_at = |member: &Member, server: &str| {
            let Some((host, port)) = address::split(server) else {
                return false;
            };
            // A line need not name the ports, or may name only one of them.
            let has_port = |member: &Member| {
                let clients = [member.plaintext_client(), member.secure_client()];
                let mut probed = (self.roster.contacts.values().map(|(it, _)| it))
                    .chain(self.roster.failures.iter().map(|(it, _)| it))
                    .filter(|it| it.id == Some(member.id))
                    .filter_map(|it| address::split(&it.address));
                clients.iter().flatten().any(|it| it.port == port) || probed.any(|it| it.1 == port)
            };
            let is_on_host = |member: &Member| {
                let mut hosts = member.addresses.iter().map(|it| &it.host);
                hosts
                    .any(|it| it == host || resolve(it).iter().any(|ip| resolve(host).contains(ip)))
            };
            is_on_host(member)
                && (has_port(member) || !self.plan.after.members.values().any(is_on_host))
        };
        servers.retain(|server| leaving.iter().any(|member| is_at(member, server)));
        servers
    }

    /// Describes the change, its consequences and what the operator must provide, one line each.
    pub fn describe(&self) -> Vec<String> {
        let (mut lines, host) = (self.plan.description.clone(), self.host());
        if self.enables_reconfig() {
            lines.push(
                "This first sets reconfigEnabled=true on all members, without a restart."
                    .to_owned(),
            );
        }
        let Some(template) = &self.template else {
            return lines;
        };
        let mut members = self.roster.facts.membership.members.values();
        if self.plan.member.plaintext_client().is_some() && members.all(|it| it.client.is_none()) {
            lines.push(format!(
                "Curator clients will use only {host}, because no other line has a client port: omit the port, or set \
                 ensembleTracker(false) in them."
            ));
        }
        for (setting, (path, _)) in &template.stores {
            if !self
                .issuer
                .iter()
                .any(|(_, issued)| issued.contains(setting))
            {
                let path = path.display();
                lines.push(format!(
                    "{host} needs its own certificate in {path}: install it, or pass --ca-dir."
                ));
            }
        }
        lines.dedup();
        if !template.external.is_empty() {
            let names = template.external.join(", ");
            lines.push(format!(
                "{host} needs these system properties, which are not in a copied file: {names}."
            ));
        }
        lines
    }

    /// Makes the change. Returns the command that the [`host`](Self::host) must run within `ttl`.
    ///
    /// # Errors
    /// A step failed. The whole change can be repeated.
    pub async fn apply(
        mut self,
        admin: &Administrator,
        ttl: Duration,
    ) -> anyhow::Result<Option<String>> {
        let member = &self.plan.member;
        let certificate = match self.issuer.take() {
            Some((dir, settings)) => Some(Certificate {
                pem: certificate::obtain(&dir, member)?,
                settings,
            }),
            None => None,
        };
        if self.enables_reconfig() {
            let skips_one = self.roster.contacts.len() < self.roster.facts.membership.members.len();
            let enabled = crate::reload::set(admin, "reconfigEnabled", "true", skips_one).await;
            enabled.context("cannot enable reconfiguration")?;
            // The invited server needs that setting too.
            if self.template.is_some() {
                self.template = Some(self.export_settings(admin).await?);
            }
        }
        let (mut membership, mut admission) = (self.roster.facts.membership.clone(), None);
        match &self.plan.action {
            Action::Admit(wanted) => {
                // The new server adopts a membership only if it has a version.
                if membership.version == 0 {
                    membership = reconfigure(admin, &membership).await?;
                }
                admission = Some(wanted.clone());
            }
            Action::Move | Action::Remove => {
                membership = reconfigure(admin, &self.plan.after).await?
            }
            Action::Withdraw => {
                for (contact, _) in self.roster.contacts.values() {
                    let withdrawn = admin
                        .call(contact, &WithdrawInvitation::new(member.id))
                        .await;
                    withdrawn.with_context(|| contact.to_string())?;
                }
            }
            Action::Reinstall => {}
        }
        let Some(template) = self.template.take() else {
            return Ok(None);
        };
        let file = quote(template.path.display());
        let invitation = Invitation {
            server_id: member.id,
            membership: membership.to_string(),
            admission,
            has_moved: self.plan.action == Action::Move,
            template,
            certificate,
        };
        let token = quote(self.invite(admin, &invitation, ttl).await?);
        Ok(Some(format!("zooid serve --config {file} --join {token}")))
    }

    /// Checks that one membership can replace the `server.N` lines of all members.
    fn check_static_membership(&self) -> anyhow::Result<()> {
        let (roster, expected) = (&self.roster, &self.roster.facts.membership);
        let is_down = |id: &&i64| !roster.facts.live.contains(id);
        // A member that is down and leaves never needs the setting.
        let needed = (expected.members.keys())
            .filter(|id| !is_down(id) || self.plan.after.members.contains_key(id));
        let missing = Vec::from_iter(needed.filter(|id| !roster.contacts.contains_key(id)));
        ensure!(
            !missing.iter().any(is_down),
            "reconfiguration is disabled: start {}, and then run `zooid reload --set reconfigEnabled=true`. If that \
             is impossible, add --partial",
            super::plan::names(missing.iter().copied().filter(is_down))
        );
        ensure!(
            missing.is_empty(),
            "reconfiguration is disabled, and can be enabled at run time only if every member supports \
             that ({}). Otherwise, {ENABLE_BY_RESTART}",
            roster.describe_failures()
        );
        for (contact, state) in roster.contacts.values() {
            ensure!(
                Membership::parse(&state.membership, true)?.dynamic_file(false)
                    == expected.dynamic_file(false),
                "cannot enable reconfiguration, because the server.N lines of {contact} differ from the others: \
                 give all members the same lines, without 0.0.0.0 as a host, and restart them one at a time"
            );
        }
        Ok(())
    }

    async fn export_settings(&self, admin: &Administrator) -> anyhow::Result<SettingsTemplate> {
        let mut others = self
            .roster
            .contacts
            .iter()
            .filter(|(id, _)| **id != self.plan.member.id);
        let Some((_, (contact, _))) = others.find(|(id, _)| self.roster.facts.live.contains(id))
        else {
            bail!(
                "no member can provide its settings: {}",
                self.roster.describe_failures()
            );
        };
        let exported = admin.call(contact, &ExportSettings::default()).await;
        exported.with_context(|| format!("cannot copy the settings of {contact}"))
    }

    async fn invite(
        &self,
        admin: &Administrator,
        invitation: &Invitation,
        ttl: Duration,
    ) -> anyhow::Result<JoinToken> {
        let (mut token, member) = (JoinToken::generate()?, &self.plan.member);
        let is_new = invitation.admission.is_some();
        let request = Invite::new(member, is_new, token.id(), token.encrypt(invitation)?, ttl);
        // Concurrent commands use the same order, so the first member decides who gets a server ID.
        for (id, (contact, _)) in self
            .roster
            .contacts
            .iter()
            .filter(|(id, _)| **id != member.id)
        {
            let peer = &self.roster.facts.membership.members[id].addresses[0];
            ensure!(
                self.roster.contacts.len() > 1 || !address::is_wildcard(&peer.host),
                "no other host can reach server.{id} at {}: write only its server.{id} line, with its host name, \
                 to its zoo.cfg, and restart it. quorumListenOnAllIPs=true replaces the wildcard",
                peer.host
            );
            match admin.call(contact, &request).await {
                Ok(()) => token
                    .contacts
                    .push(address::join(&peer.host, peer.election_port)),
                Err(CallError::Unreachable(_)) => {}
                Err(error) => bail!("cannot store the invitation on {contact}: {error}"),
            }
        }
        ensure!(
            !token.contacts.is_empty(),
            "cannot store the invitation: no member is reachable"
        );
        Ok(token)
    }
}

/// Commits `wanted` if the membership still has its version, and returns it with the new version.
async fn reconfigure(admin: &Administrator, wanted: &Membership) -> anyhow::Result<Membership> {
    // The incremental form supports neither groups nor lines without a client port.
    let lines = wanted.dynamic_file(false);
    let members = lines.replace('\n', ",");
    let request = Reconfig {
        joining: None,
        leaving: None,
        members: Some(&members),
        version: Some(wanted.version),
    };
    let session = admin.session().await?;
    // A leader applies a changed `reconfigEnabled` when it next handles a request.
    session.sync(CONFIG).await?;
    let error = match session.reconfigure(&request).await {
        Ok((text, _)) => {
            let committed = Membership::parse(&String::from_utf8_lossy(&text), true)?;
            ensure!(
                committed.version > wanted.version,
                "the members ignore this change, because their membership has a version from before a wipe or restore: \
                 restart the leader with this release of Zooid, let it lead, and run the command again"
            );
            return Ok(committed);
        }
        Err(error) => error,
    };
    // A change of leader can close the connection before the reply arrives.
    let deadline = Instant::now() + OUTCOME_TIMEOUT;
    while error.may_have_executed() && Instant::now() < deadline {
        if let Ok(roster) = Roster::read(admin).await
            && roster.facts.membership.version > wanted.version
            && roster.facts.membership.dynamic_file(false) == lines
        {
            return Ok(roster.facts.membership);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    match error.code() {
        Some(ErrorCode::BadVersion | ErrorCode::ReconfigInProgress) => {
            bail!(
                "another membership change came first, so this one was not made: run the command again"
            )
        }
        Some(ErrorCode::ReconfigDisabled) => {
            bail!("the leader has reconfiguration disabled: {ENABLE_BY_RESTART}")
        }
        Some(ErrorCode::NoAuth) => bail!(
            "changing members needs WRITE permission on {CONFIG}: use an administrator's context, or run this on a \
             member's host with --config"
        ),
        _ => bail!(
            "the reconfiguration failed: {error}. Check `zooid member list`, and run the command again"
        ),
    }
}

fn resolve(host: &str) -> Vec<IpAddr> {
    let found = (address::resolvable(host), 0).to_socket_addrs();
    found
        .into_iter()
        .flatten()
        .map(|it| it.ip().to_canonical())
        .collect()
}
