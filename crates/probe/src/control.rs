//! Sends an administrator's control request to a client port.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::time;
use zooid_client::{Security, Stream, is_refusal};
use zooid_proto::address::endpoint;
use zooid_proto::admin::{CONTROL_GREETING, CONTROL_WORD};

use crate::transport::DEFAULT_TIMEOUT;

const MAX_REPLY_BYTES: usize = 64 << 20;

/// Why a control request returned no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The connection failed or timed out. The operation may have run.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The member does not know the operation.
    #[error("not supported: it runs Apache ZooKeeper or an earlier Zooid release")]
    Unsupported,
    /// The credential is missing or invalid.
    #[error("access denied: {0}")]
    Denied(String),
    /// The operation failed.
    #[error("{0}")]
    Refused(String),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> CallError {
        CallError::Unreachable(match is_refusal(&error) {
            true => format!(
                "{error}; pass a --tls-ca and a --cert that suit it, or a --context that lists it by a name in its certificate"
            ),
            false => error.to_string(),
        })
    }
}

/// Runs the operation `name` on one member. The secret is sent only after the member has announced control requests.
///
/// # Errors
/// See [`CallError`]. `timeout` limits connecting, and again the operation.
pub async fn call<R: DeserializeOwned>(
    address: &str,
    security: &Security,
    name: &str,
    request: &impl Serialize,
    timeout: Duration,
) -> Result<R, CallError> {
    let timed_out = |_| io::Error::new(ErrorKind::TimedOut, "no answer in time");
    let invalid = |error| CallError::Refused(format!("invalid {name} message: {error}"));
    let stream = time::timeout(timeout.min(DEFAULT_TIMEOUT), open(address, security)).await;
    let mut stream = stream.map_err(timed_out)??;
    let Some(secret) = security.administrator() else {
        return Err(CallError::Denied("no administrator credential".to_owned()));
    };
    let json = serde_json::to_string(request).map_err(invalid)?;
    stream.send(&mut format!("{} {name} {json}\n", secret.reveal()).into_bytes())?;
    let is_complete = |input: &[u8]| input.ends_with(b"\n");
    let reply = time::timeout(timeout, read_until(&mut stream, is_complete)).await;
    let reason = |json| serde_json::from_str(json).map_err(invalid);
    let reply = reply.map_err(timed_out)??;
    let reply = String::from_utf8_lossy(&reply);
    match reply.split_once(' ') {
        Some(("ok", json)) => serde_json::from_str(json).map_err(invalid),
        Some(("refused", json)) => Err(CallError::Refused(reason(json)?)),
        Some(("denied", json)) => Err(CallError::Denied(reason(json)?)),
        _ => Err(CallError::Unsupported),
    }
}

async fn open(address: &str, security: &Security) -> Result<Stream, CallError> {
    let socket = TcpStream::connect(endpoint(address)?).await?;
    socket.set_nodelay(true)?;
    let mut stream = Stream::new(socket, security.tls.as_ref(), address).await?;
    stream.send(&mut CONTROL_WORD.to_vec())?;
    let greeting = read_until(&mut stream, |input| input.len() >= CONTROL_GREETING.len()).await?;
    match greeting == CONTROL_GREETING {
        true => Ok(stream),
        false => Err(CallError::Unsupported),
    }
}

async fn read_until(stream: &mut Stream, is_done: impl Fn(&[u8]) -> bool) -> io::Result<BytesMut> {
    let mut input = BytesMut::new();
    while !is_done(&input) {
        if input.len() > MAX_REPLY_BYTES {
            return Err(io::Error::other(format!(
                "the reply exceeds {MAX_REPLY_BYTES} bytes"
            )));
        }
        if stream.receive(&mut input).await? == 0 {
            return Err(io::Error::other("the server closed the connection"));
        }
    }
    Ok(input)
}
