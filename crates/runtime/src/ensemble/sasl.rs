//! Implements SASL between members: the connecting side authenticates before any votes or data are
//! exchanged.
//!
//! Packets have no length prefix. Each consists of a magic number that starts no other first
//! packet, a status and a token (`QuorumAuth`, `QuorumAuthPacket`).

use crate::net::filtered_socket::FilteredSocket;
use bytes::{Buf, BytesMut};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use zooid_sasl::principal::member_host;
use zooid_sasl::{Acceptor, AcceptorStep, Initiator};

/// The first bytes of every SASL packet.
const MAGIC: u64 = 0x5f24_3501_3501_edcc;

/// Bytes before the token: magic, status, length.
const HEADER_BYTES: usize = 16;

/// The maximum token size. Tickets from large directory services reach about 48 KiB.
const MAX_TOKEN: usize = 128 << 10;

/// The maximum number of rounds. `SaslQuorumAuthServer` allows five after the first.
const MAX_ROUNDS: usize = 6;

const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// The status of a packet, and its token.
type Packet = (i32, Option<Vec<u8>>);

/// Creates the accepting side of an exchange.
pub type AcceptorFactory = Arc<dyn Fn() -> Box<dyn Acceptor> + Send + Sync>;

/// Creates the connecting side for the given host. It may block on the network to get a ticket.
pub type InitiatorFactory = Arc<dyn Fn(&str) -> Result<Box<dyn Initiator>, String> + Send + Sync>;

/// What an accepted connection begins with.
#[derive(Debug, PartialEq, Eq)]
pub enum DetectedProtocol {
    /// A SASL exchange.
    Sasl,
    /// Anything else.
    Otherwise,
}

/// Classifies the first bytes of a connection. Returns `None` if more are needed.
pub fn begins(first: &[u8]) -> Option<DetectedProtocol> {
    let magic = MAGIC.to_be_bytes();
    let known = first.len().min(magic.len());
    match first[..known] == magic[..known] {
        false => Some(DetectedProtocol::Otherwise),
        true => (known == magic.len()).then_some(DetectedProtocol::Sasl),
    }
}

/// Runs the accepting side and returns the peer's identity. `input` holds the bytes already read,
/// and retains any that follow the exchange. `may_join` rejects an authenticated peer that is not a
/// member.
pub async fn accept(
    wire: &mut FilteredSocket,
    input: &mut BytesMut,
    acceptor: Box<dyn Acceptor>,
    may_join: impl Fn(&str) -> Result<(), String>,
) -> Result<String, String> {
    let agreed = accept_steps(wire, input, acceptor, may_join).await;
    if agreed.is_err() {
        // The reason is logged locally and never disclosed to the peer.
        let _ = send(wire, ERROR, Some(&[])).await;
    }
    agreed
}

async fn accept_steps(
    wire: &mut FilteredSocket,
    input: &mut BytesMut,
    mut acceptor: Box<dyn Acceptor>,
    may_join: impl Fn(&str) -> Result<(), String>,
) -> Result<String, String> {
    for _ in 0..MAX_ROUNDS {
        let (_, token) = receive(wire, input).await?;
        let token = token.unwrap_or_default();
        // Kerberos reads files and may block on the network.
        let (back, step) = blocking(move || {
            let step = acceptor.step(&token);
            (acceptor, step)
        })
        .await?;
        acceptor = back;
        match step.map_err(|refused| refused.to_string())? {
            AcceptorStep::Continue(token) => send(wire, IN_PROGRESS, Some(&token)).await?,
            AcceptorStep::Done { token, id } => {
                may_join(&id)?;
                send(wire, SUCCESS, token.as_deref()).await?;
                return Ok(id);
            }
        }
    }
    Err("the SASL exchange exceeded the round limit".to_owned())
}

/// Runs the connecting side.
pub async fn initiate(
    wire: &mut FilteredSocket,
    input: &mut BytesMut,
    mut initiator: Box<dyn Initiator>,
) -> Result<(), String> {
    let mut status = IN_PROGRESS;
    let mut token = Vec::new();
    for _ in 0..=MAX_ROUNDS {
        let (back, answer) = blocking(move || {
            let answer = initiator.step(&token);
            (initiator, answer)
        })
        .await?;
        initiator = back;
        let answer = answer.map_err(|refused| refused.to_string())?;
        if status == SUCCESS {
            return match initiator.is_complete() {
                true => Ok(()),
                false => Err("it ended the SASL exchange too early".to_owned()),
            };
        }
        send(wire, IN_PROGRESS, Some(&answer.unwrap_or_default())).await?;
        let received = receive(wire, input).await?;
        status = received.0;
        match status {
            SUCCESS if initiator.is_complete() => return Ok(()),
            IN_PROGRESS | SUCCESS => token = received.1.unwrap_or_default(),
            _ => {
                return Err(
                    "it refuses the SASL identity of this server: its log says why; see the section \
                     for learners in the JAAS files of both"
                        .to_owned(),
                );
            }
        }
    }
    Err("the SASL exchange exceeded the round limit".to_owned())
}

/// Runs a step that may block on files or the network.
pub async fn blocking<T: Send + 'static>(
    step: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(step).await;
    done.map_err(|error| error.to_string())
}

async fn send(wire: &mut FilteredSocket, status: i32, token: Option<&[u8]>) -> Result<(), String> {
    let mut packet = MAGIC.to_be_bytes().to_vec();
    packet.extend_from_slice(&status.to_be_bytes());
    let length = token.map_or(-1, |token| token.len() as i32);
    packet.extend_from_slice(&length.to_be_bytes());
    packet.extend_from_slice(token.unwrap_or_default());
    send_bytes(wire, &packet).await
}

/// Sends bytes.
pub async fn send_bytes(wire: &mut FilteredSocket, plain: &[u8]) -> Result<(), String> {
    let sent = async {
        let (to, bytes) = wire.outgoing(plain)?;
        to.write_all(bytes).await
    };
    sent.await.map_err(|error| error.to_string())
}

async fn receive(wire: &mut FilteredSocket, input: &mut BytesMut) -> Result<Packet, String> {
    loop {
        if let Some(packet) = parse(input)? {
            return Ok(packet);
        }
        receive_bytes(wire, input).await?;
    }
}

/// Waits for more bytes.
pub async fn receive_bytes(wire: &mut FilteredSocket, input: &mut BytesMut) -> Result<(), String> {
    match wire.read(input).await {
        Ok(0) => Err("it closed the connection".to_owned()),
        Ok(_) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

/// Removes one packet from the input. Returns `None` if it is incomplete.
fn parse(input: &mut BytesMut) -> Result<Option<Packet>, String> {
    if begins(input) == Some(DetectedProtocol::Otherwise) {
        return Err(match super::warning_limiter::name(input) {
            Some(who) => format!("it looks like {who}"),
            None => "it does not speak SASL (see quorum.auth.enableSasl there)".to_owned(),
        });
    }
    let Some(mut header) = input.get(..HEADER_BYTES) else {
        return Ok(None);
    };
    header.advance(8);
    let (status, length) = (header.get_i32(), header.get_i32());
    let token = match usize::try_from(length) {
        Ok(length) if length > MAX_TOKEN => {
            return Err(format!(
                "its SASL token of {length} bytes is too long: the limit is {MAX_TOKEN}"
            ));
        }
        Ok(length) if input.len() < HEADER_BYTES + length => return Ok(None),
        Ok(length) => Some(input[HEADER_BYTES..HEADER_BYTES + length].to_vec()),
        Err(_) => None,
    };
    input.advance(HEADER_BYTES + token.as_ref().map_or(0, Vec::len));
    Ok(Some((status, token)))
}

/// Checks that a Kerberos principal names a member's host.
pub fn is_member(principal: &str, hosts: &[String]) -> Result<(), String> {
    let host = member_host(principal).map_err(|refused| refused.to_string())?;
    match hosts.iter().any(|known| known.eq_ignore_ascii_case(host)) {
        true => Ok(()),
        false => Err(format!(
            "{principal} is not a member: the hosts of the members are {}",
            hosts.join(", ")
        )),
    }
}

/// Rejects a peer that skipped SASL, with an error packet that a Zooid member recognizes.
pub async fn refuse(wire: &mut FilteredSocket) -> Result<(), String> {
    send(wire, ERROR, Some(&[])).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_bytes_tell_the_exchange_from_others() {
        let packet = b"\x5f\x24\x35\x01\x35\x01\xed\xcc\0\0\0\0\0\0\0\0";
        for known in 0..8 {
            assert_eq!(begins(&packet[..known]), None);
        }
        assert_eq!(begins(packet), Some(DetectedProtocol::Sasl));
        // A vote, a learner's packet and a magic number whose last byte differs.
        for other in [
            &[0, 0, 0, 56][..],
            &[0, 0, 0, 11],
            b"\x5f\x24\x35\x01\x35\x01\xed\xcd",
        ] {
            assert_eq!(begins(other), Some(DetectedProtocol::Otherwise));
        }
    }

    #[test]
    fn packets_are_cut_anywhere_and_bounded() {
        let packet = |length: i32, token: &[u8]| {
            let mut packet = MAGIC.to_be_bytes().to_vec();
            packet.extend_from_slice(&[0, 0, 0, 1]);
            packet.extend_from_slice(&length.to_be_bytes());
            [packet, token.to_vec()].concat()
        };
        let whole = packet(3, b"abc");
        for cut in 0..whole.len() {
            let mut input = BytesMut::from(&whole[..cut]);
            assert_eq!(parse(&mut input), Ok(None), "{cut}");
            assert_eq!(input.len(), cut);
        }
        let mut input = BytesMut::from(&[&whole[..], b"votes"].concat()[..]);
        assert_eq!(
            parse(&mut input),
            Ok(Some((SUCCESS, Some(b"abc".to_vec()))))
        );
        assert_eq!(&input[..], b"votes");
        for none in [-1, i32::MIN] {
            let mut input = BytesMut::from(&packet(none, b"")[..]);
            assert_eq!(parse(&mut input), Ok(Some((SUCCESS, None))));
        }
        // An oversized token is rejected from the header alone.
        let mut input = BytesMut::from(&packet(i32::MAX, b"")[..]);
        assert!(
            parse(&mut input)
                .unwrap_err()
                .contains("the limit is 131072")
        );
    }

    #[test]
    fn cve_2023_44981_a_principal_without_a_known_host_is_no_member() {
        let hosts = ["zk1.example".to_owned(), "zk2.example".to_owned()];
        assert_eq!(is_member("zkquorum/zk2.example@EXAMPLE", &hosts), Ok(()));
        for principal in [
            "",
            "zkquorum@EXAMPLE",
            "zkquorum/zk2.example",
            "zkquorum/zk9.example@EXAMPLE",
            "zkquorum/@EXAMPLE",
            "/zk2.example@EXAMPLE",
            "zkquorum@zk2.example/EXAMPLE",
            "eve/zk2.example/zk9.example@EXAMPLE",
        ] {
            assert!(is_member(principal, &hosts).is_err(), "{principal}");
        }
    }
}
