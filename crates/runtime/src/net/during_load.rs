//! Holds the clients that connect while the server loads its data, and answers the query for that state.

use socket2::Socket;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use zooid_health::{STARTING_QUERY, STARTING_REPLY};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Further connections wait in the kernel's backlog.
const MAX_HELD: u64 = 4096;

/// Accepted connections from which nothing has been read.
#[derive(Debug, Default)]
pub(super) struct EarlyConnections(VecDeque<(TcpStream, SocketAddr)>);

impl EarlyConnections {
    /// Accepts from non-blocking `listeners`. Cancelling this loses no connection.
    pub(super) async fn hold(&mut self, listeners: &[Socket]) -> Infallible {
        // There can be two client ports, and loading needs descriptors too.
        let limit = MAX_HELD.min(crate::resources::descriptors::for_clients() / 4) as usize;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for listener in listeners {
                while self.0.len() < limit
                    && let Ok((socket, peer)) = listener.accept()
                    && socket.set_nonblocking(true).is_ok()
                {
                    self.0
                        .extend(peer.as_socket().map(|peer| (socket.into(), peer)));
                }
            }
            self.0.retain(|(stream, _)| !answer(stream));
        }
    }

    /// Returns the connection that has waited longest.
    pub(super) fn pop(&mut self) -> Option<io::Result<(tokio::net::TcpStream, SocketAddr)>> {
        let (stream, peer) = self.0.pop_front()?;
        Some(tokio::net::TcpStream::from_std(stream).map(|stream| (stream, peer)))
    }
}

/// Answers the query if it has arrived. Returns whether the connection is finished.
fn answer(mut stream: &TcpStream) -> bool {
    let mut start = [0; STARTING_QUERY.len()];
    match stream.peek(&mut start) {
        Ok(_) if start == STARTING_QUERY.as_bytes() => {
            // Closing with unread input would reset the connection.
            let _ = stream.read_exact(&mut start);
            let _ = stream.write_all(STARTING_REPLY.as_bytes());
            true
        }
        Ok(length) => length == 0,
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn only_the_query_is_answered_early() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let (address, listeners) = (listener.local_addr().unwrap(), [listener.into()]);
        TcpStream::connect(address)
            .unwrap()
            .write_all(b"srvr")
            .unwrap();
        let mut status = tokio::net::TcpStream::connect(address).await.unwrap();
        status.write_all(STARTING_QUERY.as_bytes()).await.unwrap();
        let (mut early, mut reply, mut request) =
            (EarlyConnections::default(), String::new(), String::new());
        tokio::select! {
            never = early.hold(&listeners) => match never {},
            read = status.read_to_string(&mut reply) => read.unwrap(),
        };
        early
            .pop()
            .unwrap()
            .unwrap()
            .0
            .read_to_string(&mut request)
            .await
            .unwrap();
        assert_eq!((&*reply, &*request), (STARTING_REPLY, "srvr"));
        assert!(early.pop().is_none());
    }
}
