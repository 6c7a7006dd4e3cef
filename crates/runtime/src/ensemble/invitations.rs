//! Holds the invitations of `zooid member`, and serves them on the election port.
//!
//! A new host has no certificate or password yet, so it fetches its invitation before any
//! handshake. The content is encrypted with a secret that the members do not have.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zooid_config::Member;
use zooid_zab::Sid;

/// Starts a request. No member starts a connection with its first byte.
const MAGIC: &[u8; 8] = b"ZOOIDJN1";

/// Starts the report that an invitation has been used. Whoever knows its ID can send it.
const USED_MAGIC: &[u8; 8] = b"ZOOIDUS1";

/// The size limit of a control request, which has delivered the content.
const MAX_CONTENT_BYTES: u64 = 1 << 20;

/// Identifies an invitation: the SHA-256 hash of its secret.
pub type InvitationId = [u8; 32];

#[derive(Debug)]
pub(crate) struct Invitation {
    pub(crate) id: InvitationId,
    pub(crate) member: Member,
    /// Whether the server has yet to enter the membership.
    pub(crate) is_new: bool,
    pub(crate) content: String,
    pub(crate) expires: Instant,
}

/// The pending invitations, by server ID. They do not survive a restart.
#[derive(Debug, Default)]
pub(crate) struct Invitations(Mutex<BTreeMap<Sid, Invitation>>);

impl Invitations {
    pub(crate) fn pending(&self) -> MutexGuard<'_, BTreeMap<Sid, Invitation>> {
        let mut all = self.0.lock();
        all.retain(|_, invitation| invitation.expires > Instant::now());
        all
    }

    /// Answers a request for an invitation, or returns the stream unread if it is a member's.
    pub(crate) async fn intercept(&self, mut stream: TcpStream) -> io::Result<Option<TcpStream>> {
        let mut magic = [0; MAGIC.len()];
        stream.peek(&mut magic[..1]).await?;
        if magic[0] != MAGIC[0] {
            return Ok(Some(stream));
        }
        let mut id = InvitationId::default();
        stream.read_exact(&mut magic).await?;
        stream.read_exact(&mut id).await?;
        if magic == *USED_MAGIC {
            // An invitation to enter the membership is needed until the server has.
            (self.pending()).retain(|_, invitation| invitation.is_new || invitation.id != id);
            return Ok(None);
        }
        let found = (self.pending().values())
            .find(|invitation| magic == *MAGIC && invitation.id == id)
            .map(|invitation| (invitation.member.id, invitation.content.clone()));
        if let Some((sid, content)) = found {
            let peer = stream.peer_addr()?;
            tracing::info!(sid, %peer, "sending an invitation");
            stream.write_all(content.as_bytes()).await?;
        }
        Ok(None)
    }
}

/// Requests an invitation from an election port. The caller must authenticate the response.
///
/// # Errors
/// The member is unreachable, or does not respond within `limit`.
pub async fn fetch(address: &str, id: &InvitationId, limit: Duration) -> io::Result<Vec<u8>> {
    exchange(address, MAGIC, id, limit).await
}

/// Makes a member forget the invitation of a server that the membership already lists.
pub(crate) async fn report_used(
    address: &str,
    id: &InvitationId,
    limit: Duration,
) -> io::Result<()> {
    exchange(address, USED_MAGIC, id, limit).await.map(drop)
}

async fn exchange(
    address: &str,
    magic: &[u8],
    id: &InvitationId,
    limit: Duration,
) -> io::Result<Vec<u8>> {
    let request = async {
        let mut stream = TcpStream::connect(zooid_proto::address::endpoint(address)?).await?;
        stream.write_all(&[magic, id].concat()).await?;
        let mut content = Vec::new();
        match (stream.take(MAX_CONTENT_BYTES).read_to_end(&mut content)).await {
            // A member without invitations rejects the request as an invalid greeting.
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
            _ => Ok(content),
        }
    };
    tokio::time::timeout(limit, request).await?
}
