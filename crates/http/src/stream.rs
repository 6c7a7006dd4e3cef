//! Adapts a plaintext or TLS connection to async reads and writes.

use crate::budget::TransferBudget;
use crate::caller::PeerCertificates;
use socket2::SockRef;
use std::future::{Future, poll_fn};
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::records::Id;

/// The maximum number of bytes per read, and per write to the filter.
const CHUNK_BYTES: usize = 16 << 10;

/// The limit on unsent bytes in the kernel. Without it, the kernel could buffer a whole response,
/// which would use memory without holding a permit.
const MAX_UNSENT_BYTES: u32 = 128 << 10;

/// How long to drain input after the final response. Closing a socket with unread data resets the
/// connection, which can discard the response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection that times out if the client does not read its responses.
pub(crate) struct Stream {
    /// Shared with handlers that watch for a disconnect.
    socket: Arc<TcpStream>,
    filter: Option<Box<dyn Filter>>,
    /// Received plaintext that has not been read yet.
    plain: Vec<u8>,
    /// Encoded output. The bytes from offset `sent` are still unsent.
    encoded: Vec<u8>,
    sent: usize,
    budget: TransferBudget,
    end: Option<Pin<Box<Sleep>>>,
}

impl Stream {
    /// Creates a stream whose writes time out after stalling for `budget`.
    pub(crate) fn new(
        socket: TcpStream,
        filter: Option<Box<dyn Filter>>,
        budget: Duration,
    ) -> Stream {
        crate::platform::limit_unsent_bytes(&socket, MAX_UNSENT_BYTES);
        Stream {
            socket: Arc::new(socket),
            filter,
            plain: Vec::new(),
            encoded: Vec::new(),
            sent: 0,
            budget: TransferBudget::new(budget),
            end: None,
        }
    }

    /// Returns the shared socket.
    pub(crate) fn socket(&self) -> Arc<TcpStream> {
        self.socket.clone()
    }

    /// The certificates that the other end presented in the handshake.
    pub(crate) fn peer_certificates(&self) -> PeerCertificates {
        let chain = self.filter.iter().flat_map(|tls| tls.peer_certificates());
        PeerCertificates(chain.map(Into::into).collect())
    }

    /// Completes the TLS handshake, if any, and returns the client's authenticated identities.
    pub(crate) async fn handshake(&mut self) -> io::Result<Vec<Id<'static>>> {
        while let Some(filter) = &mut self.filter {
            filter.send(&[], &mut self.encoded).map_err(invalid)?;
            let is_done = !filter.is_handshaking();
            poll_fn(|context| self.poll_send(context)).await?;
            if is_done {
                break;
            }
            if let Err(error) = poll_fn(|context| self.poll_receive(context)).await {
                // Send the alert on a best-effort basis, so that the client learns the reason.
                if let Some(filter) = &mut self.filter {
                    let _ = filter.send(&[], &mut self.encoded);
                    let _ = self.socket.try_write(&self.encoded);
                }
                return Err(error);
            }
        }
        let filter = self.filter.as_ref();
        Ok(filter.map_or(Vec::new(), |filter| filter.identities()))
    }

    /// Reads once and decrypts the data. Returns `false` at the end of the stream.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut arrived = Vec::with_capacity(CHUNK_BYTES);
        let count = loop {
            ready!(self.socket.poll_read_ready(context))?;
            match self.socket.try_read_buf(&mut arrived) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                count => break count?,
            }
        };
        let (plain, arrived) = (&mut self.plain, &arrived[..count]);
        match &mut self.filter {
            Some(filter) => {
                let mut take = |bytes: &[u8]| plain.extend_from_slice(bytes);
                filter.receive(arrived, &mut take).map_err(invalid)?;
            }
            None => plain.extend_from_slice(arrived),
        }
        Poll::Ready(Ok(!arrived.is_empty()))
    }

    /// Flushes the buffered output.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.encoded.len() {
            let rest = &self.encoded[self.sent..];
            match self.socket.poll_write_ready(context) {
                Poll::Ready(ready) => {
                    ready?;
                    let sent = match self.socket.try_write(rest) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                        sent => sent?,
                    };
                    self.budget.moved(sent);
                    self.sent += sent;
                }
                Poll::Pending => {
                    ready!(self.budget.poll_expired(context));
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
            }
        }
        self.encoded.clear();
        self.sent = 0;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.plain.is_empty() {
            let is_closed = (self.filter.as_ref()).is_some_and(|filter| filter.is_closed());
            if is_closed || !ready!(self.poll_receive(context))? {
                return Poll::Ready(Ok(()));
            }
        }
        let taken = self.plain.len().min(into.remaining());
        into.put_slice(&self.plain[..taken]);
        self.plain.drain(..taken);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        plain: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        let plain = &plain[..plain.len().min(CHUNK_BYTES)];
        let this = &mut *self;
        match &mut this.filter {
            Some(filter) => filter.send(plain, &mut this.encoded).map_err(invalid)?,
            None => this.encoded.extend_from_slice(plain),
        }
        Poll::Ready(Ok(plain.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.end.is_none() {
            if let Some(mut filter) = this.filter.take() {
                filter.close(&mut this.encoded);
            }
            ready!(this.poll_send(context))?;
            SockRef::from(&*this.socket).shutdown(Shutdown::Write)?;
        }
        let end = this
            .end
            .get_or_insert_with(|| Box::pin(sleep(LINGER_TIMEOUT)));
        if end.as_mut().poll(context).is_ready() {
            return Poll::Ready(Ok(()));
        }
        while ready!(this.poll_receive(context))? {
            this.plain.clear();
        }
        Poll::Ready(Ok(()))
    }
}

fn invalid(error: FilterError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
