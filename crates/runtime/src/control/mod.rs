//! Serves control requests: authenticated operations on the client port that need no session, quorum or whitelist.
//! [`CONTROL_GREETING`] describes the exchange.

pub(crate) mod access_check;
pub mod credentials;
pub mod export_settings;
pub mod membership;
pub mod open_subtrees;
mod operation;
pub(crate) mod policy;
pub(crate) mod policy_update;
pub(crate) mod policy_view;
pub mod reload;
mod report;
pub(crate) mod rule_preview;
mod session_history;
pub mod sessions;

pub use operation::{Caller, Operation};

use crate::Server;
use crate::net::filtered_socket::FilteredSocket;
use bytes::BytesMut;
use serde::Serialize;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use zooid_node::administrators::Credential;
use zooid_proto::admin::{AdminSecret, CONTROL_GREETING};

macro_rules! operations {
    ($($operation:ty,)*) => {
        /// The names of all operations.
        pub const OPERATIONS: &[&str] = &[$(<$operation>::NAME),*];

        async fn dispatch(name: &str, request: Request<'_>) -> String {
            $(if name == <$operation>::NAME {
                return request.run::<$operation>().await;
            })*
            reply("unsupported", &())
        }
    };
}

operations![
    // One line for each operation.
    access_check::CheckAccess,
    access_check::ListDenials,
    credentials::ListCredentials,
    open_subtrees::OpenSubtrees,
    policy::CommitPolicy,
    policy::FinishReload,
    policy::ListUsers,
    policy_update::UpdatePolicy,
    policy_view::DescribePolicy,
    reload::ApplyReload,
    reload::PlanReload,
    reload::RevertReload,
    rule_preview::PreviewSubtreeAcls,
    zooid_health::ReportRequest,
    zooid_health::EndedSessions,
    zooid_health::ReadSessions,
    sessions::CloseSession,
    sessions::DisconnectSessions,
    sessions::ListSessions,
    export_settings::ExportSettings,
    membership::GetMembership,
    membership::Invite,
    membership::WithdrawInvitation,
];

const MAX_REQUEST_BYTES: usize = 1 << 20;

/// The time in which an authenticated client must send its request, and again read the reply.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Answers one request. The client has `auth_timeout` to send its secret, and nothing more is buffered or parsed
/// before that is verified.
pub(crate) async fn serve(
    server: &Arc<Server>,
    wire: &mut FilteredSocket,
    peer: SocketAddr,
    is_local: bool,
    auth_timeout: Duration,
) -> io::Result<()> {
    let mut input = BytesMut::new();
    send(wire, CONTROL_GREETING).await?;
    let has_secret = |input: &[u8]| input.len() > AdminSecret::TEXT_BYTES;
    timeout(auth_timeout, read_until(wire, &mut input, has_secret)).await??;
    let secret = input.split_to(AdminSecret::TEXT_BYTES + 1);
    let secret = String::from_utf8_lossy(&secret).trim_end().parse().ok();
    let authenticate =
        || (server.shared).authenticate(secret.as_ref()?, is_local, server.clock.now());
    let mut credential = authenticate();
    if credential.is_some() {
        let is_complete = |input: &[u8]| input.ends_with(b"\n") || input.len() > MAX_REQUEST_BYTES;
        timeout(TRANSFER_TIMEOUT, read_until(wire, &mut input, is_complete)).await??;
        // The client may have held back its request until after a revocation.
        credential = authenticate();
    }
    let Some(credential) = credential else {
        let why = "the administrator credential is unknown, revoked or expired";
        server.handshakes.log_closed(peer, why);
        return send(wire, reply("denied", &why).as_bytes()).await;
    };
    let response = match str::from_utf8(&input)
        .ok()
        .and_then(|line| line.split_once(' '))
    {
        Some((name, json)) if input.len() <= MAX_REQUEST_BYTES => {
            dispatch(
                name,
                Request {
                    server,
                    credential,
                    peer,
                    json,
                },
            )
            .await
        }
        _ => reply(
            "refused",
            &format!("the request is malformed or exceeds {MAX_REQUEST_BYTES} bytes"),
        ),
    };
    send(wire, response.as_bytes()).await
}

struct Request<'a> {
    server: &'a Arc<Server>,
    credential: Credential,
    peer: SocketAddr,
    json: &'a str,
}

impl Request<'_> {
    async fn run<O: Operation>(self) -> String {
        // The parser's message could quote a secret.
        let Ok(operation) = serde_json::from_str::<O>(self.json) else {
            return reply(
                "refused",
                &format!(
                    "invalid {} request: use the same release as the server",
                    O::NAME
                ),
            );
        };
        let (shared, detail) = (&self.server.shared, operation.audit());
        if detail.is_some()
            && shared
                .auditor
                .get()
                .is_some_and(|auditor| !auditor.admits())
        {
            return reply(
                "refused",
                &"the audit log is required and cannot be written",
            );
        }
        // The credential may have been revoked while this member was down.
        if detail.is_some() && !self.credential.is_local_token() && self.server.awaits_data() {
            return reply(
                "refused",
                &"this member has yet to receive the ensemble's access rules: wait until it serves, or use --config on its host",
            );
        }
        let identity = self.credential.identity();
        let caller = Caller {
            name: self.credential.name,
            address: self.peer,
        };
        let result = operation.run(self.server, &caller).await;
        if let Some(detail) = detail {
            shared.audit_action(
                &[identity],
                self.peer.ip(),
                O::NAME,
                &detail,
                result.is_ok(),
            );
        }
        match result {
            Ok(value) => reply("ok", &value),
            Err(why) => reply("refused", &why),
        }
    }
}

fn reply(status: &str, value: &impl Serialize) -> String {
    match serde_json::to_string(value) {
        Ok(json) => format!("{status} {json}\n"),
        Err(error) => reply("refused", &format!("cannot encode the reply: {error}")),
    }
}

async fn read_until(
    wire: &mut FilteredSocket,
    input: &mut BytesMut,
    is_done: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    while !is_done(input) {
        if wire.read(input).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

async fn send(wire: &mut FilteredSocket, bytes: &[u8]) -> io::Result<()> {
    let (socket, bytes) = wire.outgoing(bytes)?;
    timeout(TRANSFER_TIMEOUT, socket.write_all(bytes)).await?
}
