//! Provides a connection's byte stream, hiding the socket and its optional [`Filter`], such as TLS,
//! from the protocol layer.

use bytes::BytesMut;
use parking_lot::Mutex;
use socket2::SockRef;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Semaphore;
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::records::Id;

/// The maximum size of one read, in bytes.
const MAX_READ_BYTES: usize = 64 << 10;

/// The minimum read size for the remainder of a large frame, in bytes.
const MIN_READ_BYTES: usize = 8 << 10;

/// Buffers larger than this are freed once empty.
pub const MAX_IDLE_BUFFER_BYTES: usize = 64 << 10;

/// The largest filter output buffer that an idle client connection retains, in bytes.
const MAX_IDLE_ENCODED_BYTES: usize = 4 << 10;

/// The maximum byte count that [`FilteredSocket::unread_bytes`] reports.
pub const MAX_UNREAD_BYTES: usize = zooid_node::conn::ConnFlow::MAX_UNREAD_BYTES;

/// How long to drain input after the final message.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    /// A per-thread read buffer, so that an idle connection needs no buffer of its own.
    static ARRIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_READ_BYTES]);
}

/// Which end of a connection a filter is for.
#[derive(Debug, Clone, Copy)]
pub enum ConnectionDirection<'a> {
    /// The peer opened the connection.
    Accepted,
    /// This server dialed the member with this configured `host:port`.
    Dialed(&'a str),
}

/// Creates the filter for each new connection.
pub type FilterFactory = Arc<dyn Fn(ConnectionDirection<'_>) -> Box<dyn Filter> + Send + Sync>;

/// The filters of a server's ports. `None` passes bytes through unchanged.
#[derive(Clone, Default)]
pub struct Filters {
    /// The filter for client connections.
    pub clients: Option<FilterFactory>,
    /// The filter for connections between members.
    pub members: Option<FilterFactory>,
}

/// A socket with an optional filter.
pub struct FilteredSocket {
    socket: TcpStream,
    filter: Option<Box<dyn Filter>>,
    /// Plaintext that arrived with the end of the handshake.
    early: Vec<u8>,
    /// Output of the filter.
    encoded: Vec<u8>,
}

impl FilteredSocket {
    /// Wraps a connected socket. With a filter, call [`FilteredSocket::handshake`] first.
    pub fn new(
        socket: TcpStream,
        filter: Option<&FilterFactory>,
        side: ConnectionDirection<'_>,
    ) -> FilteredSocket {
        FilteredSocket::with(socket, filter.map(|new| new(side)))
    }

    /// Like [`FilteredSocket::new`], with an existing filter.
    pub fn with(socket: TcpStream, filter: Option<Box<dyn Filter>>) -> FilteredSocket {
        FilteredSocket {
            socket,
            filter,
            early: Vec::new(),
            encoded: Vec::new(),
        }
    }

    /// Whether the connection has a filter and therefore needs a handshake.
    pub fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// Performs the filter's handshake with a client.
    pub async fn handshake(&mut self, timeout: Duration) -> io::Result<()> {
        self.agree(timeout, &CLIENTS).await
    }

    /// Performs the handshake with a member, using permits separate from those of clients.
    pub async fn peer_handshake(&mut self, timeout: Duration) -> io::Result<()> {
        self.agree(timeout, &MEMBERS).await
    }

    async fn agree(&mut self, timeout: Duration, turns: &Semaphore) -> io::Result<()> {
        let Some(filter) = &mut self.filter else {
            return Ok(());
        };
        let shaking = run_handshake(&mut self.socket, &mut **filter, &mut self.early, turns);
        let done = tokio::time::timeout(timeout, shaking).await;
        done.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Pushes back excess input. It is returned first after the connection is split.
    pub fn unread(&mut self, input: &[u8]) {
        self.early.splice(..0, input.iter().copied());
    }

    /// Takes back what [`FilteredSocket::unread`] has pushed.
    pub(crate) fn take_unread(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.early)
    }

    /// Returns the peer identities that the handshake authenticated.
    pub fn identities(&self) -> Vec<Id<'static>> {
        let filter = self.filter.as_ref();
        filter.map_or(Vec::new(), |filter| filter.identities())
    }

    /// Returns the peer's address.
    pub fn peer(&self) -> Option<SocketAddr> {
        self.socket.peer_addr().ok()
    }

    /// Reads the available input. Returns 0 at the end of the stream.
    ///
    /// Unlike `try_read`, `poll_read` treats a short read as having drained the socket, which saves
    /// the system call that would return `WouldBlock`.
    pub async fn read(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        let Some(filter) = &mut self.filter else {
            if !input.is_empty() {
                // This continues a large frame. Doubling keeps memory proportional to the bytes
                // received.
                input.reserve(MIN_READ_BYTES.max(input.len()));
                return self.socket.read_buf(input).await;
            }
            return poll_fn(|context| {
                ARRIVED.with_borrow_mut(|arrived| {
                    let mut arrived = ReadBuf::new(arrived);
                    let done = ready!(Pin::new(&mut self.socket).poll_read(context, &mut arrived));
                    input.extend_from_slice(arrived.filled());
                    Poll::Ready(done.map(|()| arrived.filled().len()))
                })
            })
            .await;
        };
        // The buffer has been sent, and the connection may now be idle for a long time.
        if self.encoded.capacity() > MAX_IDLE_ENCODED_BYTES {
            self.encoded = Vec::new();
        }
        let before = input.len();
        input.extend_from_slice(&std::mem::take(&mut self.early));
        while input.len() == before && !filter.is_closed() {
            let take = |arrived: &[u8]| {
                filter.receive(arrived, &mut |plain| input.extend_from_slice(plain))
            };
            if !receive(&mut self.socket, take).await? {
                break;
            }
        }
        Ok(input.len() - before)
    }

    /// Returns the number of unread bytes in the socket, up to [`MAX_UNREAD_BYTES`], or `None` if the
    /// peer has closed the connection and everything has been read.
    pub fn unread_bytes(&self) -> io::Result<Option<usize>> {
        let mut unread = [MaybeUninit::uninit(); MAX_UNREAD_BYTES];
        match SockRef::from(&self.socket).peek(&mut unread) {
            Ok(0) => Ok(None),
            Ok(count) => Ok(Some(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Some(0)),
            Err(error) => Err(error),
        }
    }

    /// Encodes `plain` and returns the socket along with the bytes to write to it.
    pub fn outgoing<'a>(
        &'a mut self,
        plain: &'a [u8],
    ) -> io::Result<(&'a mut (impl AsyncWrite + Unpin + use<>), &'a [u8])> {
        let Some(filter) = &mut self.filter else {
            return Ok((&mut self.socket, plain));
        };
        let (before, last) = split_last_frame(plain);
        encode(&mut **filter, before, &mut self.encoded)?;
        if !last.is_empty() {
            filter.send(last, &mut self.encoded).map_err(invalid)?;
        }
        Ok((&mut self.socket, &self.encoded))
    }

    /// Closes the connection gracefully, without waiting for a peer that does not read.
    pub async fn end(mut self) {
        if let Some(filter) = &mut self.filter {
            self.encoded.clear();
            filter.close(&mut self.encoded);
            let _ = self.socket.try_write(&self.encoded);
        }
        let _ = self.socket.shutdown().await;
        // Unread input would make the kernel reset the connection and discard the last replies.
        let mut rest = [0; 1024];
        while matches!(self.socket.try_read(&mut rest), Ok(n) if n > 0) {}
    }

    /// Closes the connection after a final message, such as the reason for a rejection. Input is
    /// drained until the peer closes, because unread bytes cause a reset that discards the message.
    pub async fn linger_close(mut self) {
        let _ = self.socket.shutdown().await;
        let to_the_end =
            async { while matches!(receive(&mut self.socket, |_| Ok(())).await, Ok(true)) {} };
        let _ = tokio::time::timeout(LINGER_TIMEOUT, to_the_end).await;
    }

    /// Resets the connection, discarding unsent output.
    pub fn reset(self) {
        let _ = SockRef::from(&self.socket).set_linger(Some(Duration::ZERO));
    }

    /// Splits the connection into halves for a reader task and a writer task.
    pub fn split(self) -> (ReadHalf, WriteHalf) {
        let (from, to) = self.socket.into_split();
        let filter = self.filter.map(|filter| Arc::new(Mutex::new(filter)));
        let reader = ReadHalf {
            socket: from,
            filter: filter.clone(),
            early: self.early,
        };
        let writer = WriteHalf {
            socket: to,
            filter,
            encoded: self.encoded,
        };
        (reader, writer)
    }
}

type SharedFilter = Arc<Mutex<Box<dyn Filter>>>;

/// Reads from a connection.
pub struct ReadHalf {
    socket: OwnedReadHalf,
    filter: Option<SharedFilter>,
    early: Vec<u8>,
}

impl ReadHalf {
    /// Reads the available input. An empty result marks the end of the stream.
    pub async fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut input = std::mem::take(&mut self.early);
        while input.is_empty() {
            let take = |arrived: &[u8]| match &self.filter {
                None => {
                    input.extend_from_slice(arrived);
                    Ok(())
                }
                Some(filter) => {
                    let plain = &mut |plain: &[u8]| input.extend_from_slice(plain);
                    filter.lock().receive(arrived, plain)
                }
            };
            let is_closed = (self.filter.as_ref()).is_some_and(|filter| filter.lock().is_closed());
            if is_closed || !receive(&mut self.socket, take).await? {
                break;
            }
        }
        Ok(input)
    }
}

/// Writes to a connection.
pub struct WriteHalf {
    socket: OwnedWriteHalf,
    filter: Option<SharedFilter>,
    encoded: Vec<u8>,
}

impl WriteHalf {
    /// Writes without blocking and returns how much of `plain` was sent. With a filter this sends
    /// nothing and leaves it to [`WriteHalf::write_all`], because the peer cannot use a partial
    /// record.
    pub fn try_write(&mut self, plain: &[u8]) -> io::Result<usize> {
        match self.filter {
            None => self.socket.try_write(plain),
            Some(_) => Ok(0),
        }
    }

    /// Sends all of `plain`.
    pub async fn write_all(&mut self, plain: &[u8]) -> io::Result<()> {
        let Some(filter) = &self.filter else {
            return self.socket.write_all(plain).await;
        };
        encode(&mut **filter.lock(), plain, &mut self.encoded)?;
        self.socket.write_all(&self.encoded).await
    }

    pub(crate) fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// Sends all of `plain` without waiting. If the socket is full, the connection ends, because nothing
    /// may follow a partial write.
    pub(crate) fn write_or_shut_down(&mut self, plain: &[u8]) {
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        let written = std::pin::pin!(self.write_all(plain)).poll(context);
        if !matches!(written, Poll::Ready(Ok(()))) {
            let _ = SockRef::from(self.socket.as_ref()).shutdown(std::net::Shutdown::Both);
        }
    }

    /// Shuts down the write side. Nothing may be sent afterwards.
    pub async fn end(&mut self) -> io::Result<()> {
        if let Some(filter) = &self.filter {
            self.encoded.clear();
            filter.lock().close(&mut self.encoded);
            self.socket.write_all(&self.encoded).await?;
        }
        self.socket.shutdown().await
    }
}

/// Waits for input and passes it to `take`. Returns `false` at the end of the stream. This function
/// is cancel safe.
async fn receive(
    socket: &mut (impl AsyncRead + Unpin),
    mut take: impl FnMut(&[u8]) -> Result<(), FilterError>,
) -> io::Result<bool> {
    poll_fn(|context| {
        ARRIVED.with_borrow_mut(|arrived| {
            let mut arrived = ReadBuf::new(arrived);
            ready!(Pin::new(&mut *socket).poll_read(context, &mut arrived))?;
            take(arrived.filled()).map_err(invalid)?;
            Poll::Ready(Ok(!arrived.filled().is_empty()))
        })
    })
    .await
}

/// Splits `plain` before its last frame. Input that is not framed is returned whole as the second
/// part.
///
/// The last reply needs its own TLS record. The C client and kazoo read one reply each time the
/// socket is readable, and ignore replies that TLS has already decrypted. The last record keeps the
/// socket readable until the earlier replies are consumed, and it contains no further reply.
fn split_last_frame(plain: &[u8]) -> (&[u8], &[u8]) {
    let mut last = 0;
    let mut end = 0;
    while let Some(length) = plain[end..].first_chunk() {
        last = end;
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        end = end
            .saturating_add(4)
            .saturating_add(length)
            .min(plain.len());
    }
    plain.split_at(last)
}

fn encode<'a>(
    filter: &mut dyn Filter,
    plain: &[u8],
    coded: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    coded.clear();
    if coded.capacity() > MAX_IDLE_BUFFER_BYTES {
        *coded = Vec::new();
    }
    filter.send(plain, coded).map_err(invalid)?;
    Ok(coded)
}

/// Permits for the CPU-bound part of client handshakes.
static CLIENTS: LazyLock<Semaphore> = LazyLock::new(turns);

/// Separate permits for members. When a leader fails, all its clients reconnect, and the election
/// must not wait for their handshakes.
static MEMBERS: LazyLock<Semaphore> = LazyLock::new(turns);

/// Limits concurrent handshake computation. A signature occupies a thread for up to a millisecond,
/// so a burst of handshakes would otherwise stall established connections.
fn turns() -> Semaphore {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(threads.saturating_sub(1).max(1))
}

async fn run_handshake(
    socket: &mut TcpStream,
    filter: &mut dyn Filter,
    early: &mut Vec<u8>,
    turns: &Semaphore,
) -> io::Result<()> {
    let mut received = Ok(true);
    let mut arrived = Vec::new();
    loop {
        let is_done = !filter.is_handshaking();
        // After an error, this output tells the peer the reason.
        let mut said = Vec::new();
        filter.send(&[], &mut said).map_err(invalid)?;
        let sent = socket.write_all(&said).await;
        if !received? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        sent?;
        if is_done {
            return Ok(());
        }
        arrived.clear();
        let take = |bytes: &[u8]| {
            arrived.extend_from_slice(bytes);
            Ok(())
        };
        received = receive(socket, take).await;
        let turn = turns.acquire().await;
        let taken = filter.receive(&arrived, &mut |plain| early.extend_from_slice(plain));
        drop(turn);
        received = received.and_then(|more| taken.map(|()| more).map_err(invalid));
    }
}

fn invalid(error: FilterError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// A filter whose handshake completes on the first input.
    #[derive(Default)]
    struct OneStepFilter {
        has_heard: bool,
    }

    impl Filter for OneStepFilter {
        fn receive(&mut self, _: &[u8], _: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
            self.has_heard = true;
            Ok(())
        }

        fn send(&mut self, _: &[u8], _: &mut Vec<u8>) -> Result<(), FilterError> {
            Ok(())
        }

        fn is_handshaking(&self) -> bool {
            !self.has_heard
        }

        fn is_closed(&self) -> bool {
            false
        }

        fn close(&mut self, _: &mut Vec<u8>) {}
    }

    #[tokio::test]
    async fn members_do_not_wait_behind_clients() {
        let all = turns().available_permits() as u32;
        let _taken = CLIENTS.acquire_many(all).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for is_member in [true, false] {
            let mut other = TcpStream::connect(address).await.unwrap();
            other.write_all(b"hello").await.unwrap();
            let (socket, _) = listener.accept().await.unwrap();
            let mut wire = FilteredSocket::with(socket, Some(Box::<OneStepFilter>::default()));
            if is_member {
                let shaken = wire.peer_handshake(Duration::from_secs(20)).await;
                shaken.unwrap();
            } else {
                let late = wire.handshake(Duration::from_millis(1)).await;
                assert_eq!(late.unwrap_err().kind(), io::ErrorKind::TimedOut);
            }
        }
    }

    #[test]
    fn the_last_frame_is_split_from_the_others() {
        let frames = [0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 8, 9];
        for (length, last) in [(15, 9), (9, 5), (5, 0)] {
            let frames = &frames[..length];
            assert_eq!(split_last_frame(frames), frames.split_at(last));
        }
        for whole in [&b""[..], b"\0\0", b"imok", b"\0\0\0\x09half"] {
            assert_eq!(split_last_frame(whole), (&[][..], whole));
        }
    }
}
