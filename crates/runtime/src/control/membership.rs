//! The requests of `zooid member` that read a member's state and manage its invitations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use zooid_config::{Member, highest_stored_id, stored_membership_path};

use super::operation::{Caller, Operation};
use crate::Server;
use crate::admin::member::members;
use crate::ensemble::invitations::{Invitation, InvitationId};
use crate::ensemble::status::MemberStatus;

/// The longest lifetime of an invitation.
pub const MAX_INVITATION_TTL: Duration = Duration::from_secs(24 * 3600);

/// Bounds the memory of pending invitations.
const MAX_INVITATIONS: usize = 32;

/// Reads what a membership change depends on.
#[derive(Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetMembership {}

/// The reply to [`GetMembership`].
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct MembershipState {
    /// The member's server ID.
    pub id: i64,
    /// Its copy of `/zookeeper/config`.
    pub membership: String,
    /// `reconfigEnabled`.
    pub reconfig_enabled: bool,
    /// `standaloneEnabled`.
    pub standalone_enabled: bool,
    /// The servers that replicate from it, including those outside the membership.
    pub learners: BTreeSet<i64>,
    /// The `server.N` values of the invited servers that have not joined yet.
    pub invited: BTreeMap<i64, String>,
    /// The highest server ID in the memberships that it has stored.
    #[serde(default)]
    pub highest_id: Option<i64>,
}

impl Operation for GetMembership {
    const NAME: &'static str = "membership";
    type Reply = MembershipState;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<MembershipState, String> {
        let config = server.config();
        let base = stored_membership_path(config.file.as_deref(), &config.data_dir);
        let highest_id = tokio::task::spawn_blocking(move || highest_stored_id(&base)).await;
        let highest_id = highest_id.map_err(|error| error.to_string())?;
        let (own, membership) = (own_status(server)?, members(server));
        let status = own.state.lock().status.clone();
        let pending = own.hosts.invitations.pending();
        let invited = pending.iter().filter(|(_, it)| it.is_new);
        Ok(MembershipState {
            id: status.sid,
            highest_id,
            membership,
            reconfig_enabled: server.shared.settings().reconfig,
            standalone_enabled: server.config().standalone_enabled,
            learners: status.learners.iter().map(|it| it.sid).collect(),
            invited: (invited.map(|(&id, it)| (id, it.member.to_string()))).collect(),
        })
    }
}

/// Stores an invitation, which supersedes an earlier one for the same server.
#[derive(Serialize, Deserialize)]
pub struct Invite {
    server_id: i64,
    line: String,
    is_new: bool,
    id: InvitationId,
    content: String,
    ttl: Duration,
}

impl Invite {
    /// Invites `member`. `is_new` says that the membership does not list it yet.
    pub fn new(
        member: &Member,
        is_new: bool,
        id: InvitationId,
        content: String,
        ttl: Duration,
    ) -> Invite {
        Invite {
            server_id: member.id,
            line: member.to_string(),
            is_new,
            id,
            content,
            ttl,
        }
    }
}

impl Operation for Invite {
    const NAME: &'static str = "invite";
    type Reply = ();

    fn audit(&self) -> Option<String> {
        Some(format!("server.{}={}", self.server_id, self.line))
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<(), String> {
        let member = Member::parse(self.server_id, &self.line, true)?;
        let own = own_status(server)?;
        let mut pending = own.hosts.invitations.pending();
        match pending.get(&member.id) {
            Some(other) if other.is_new && !other.member.has_addresses_of(&member) => {
                return Err(format!(
                    "another command has just invited server.{}={}: run this one again",
                    member.id, other.member
                ));
            }
            None if pending.len() >= MAX_INVITATIONS => {
                return Err(format!(
                    "{MAX_INVITATIONS} invitations are pending: withdraw one with `zooid member remove`"
                ));
            }
            _ => {}
        }
        let invitation = Invitation {
            id: self.id,
            member,
            is_new: self.is_new,
            content: self.content,
            expires: Instant::now() + self.ttl.min(MAX_INVITATION_TTL),
        };
        pending.insert(self.server_id, invitation);
        own.hosts.changed.notify_waiters();
        Ok(())
    }
}

/// Deletes the invitation of a server, if there is one.
#[derive(Serialize, Deserialize)]
pub struct WithdrawInvitation {
    server_id: i64,
}

impl WithdrawInvitation {
    /// Withdraws the invitation of this server.
    pub fn new(server_id: i64) -> WithdrawInvitation {
        WithdrawInvitation { server_id }
    }
}

impl Operation for WithdrawInvitation {
    const NAME: &'static str = "withdraw-invitation";
    type Reply = ();

    fn audit(&self) -> Option<String> {
        Some(format!("server.{}", self.server_id))
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<(), String> {
        let own = own_status(server)?;
        own.hosts.invitations.pending().remove(&self.server_id);
        Ok(())
    }
}

fn own_status(server: &Server) -> Result<&MemberStatus, String> {
    (server.member()).ok_or_else(|| "this server is standalone".to_owned())
}
