//! The transport of a connection: a TCP socket or a stream provided by [`Dialer`].

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A custom transport that replaces TCP, such as a tunnel or an in-memory stream in a test.
///
/// ```
/// use zooid_client::Dialer;
///
/// // To the server's end of `duplex` a test would connect what it has for a server.
/// let dial = Dialer::new(|server: &str| {
///     let server = server.to_owned();
///     async move {
///         let (here, _there) = tokio::io::duplex(64 << 10);
///         println!("connected to {server}");
///         Ok(here)
///     }
/// });
/// ```
#[derive(Clone)]
pub struct Dialer(Arc<DialFn>);

type DialFn = dyn Fn(&str) -> DialFuture + Send + Sync;
type DialFuture = Pin<Box<dyn Future<Output = io::Result<Transport>> + Send>>;

impl Dialer {
    /// Creates a transport that calls `connect` with a server's `host:port` to open each
    /// connection.
    pub fn new<F, C>(connect: impl Fn(&str) -> F + Send + Sync + 'static) -> Dialer
    where
        F: Future<Output = io::Result<C>> + Send + 'static,
        C: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        Dialer(Arc::new(move |server| {
            let connecting = connect(server);
            Box::pin(async move { Ok(Transport::Other(Box::new(connecting.await?))) })
        }))
    }

    pub(crate) fn connect(&self, server: &str) -> DialFuture {
        (self.0)(server)
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

pub(crate) enum Transport {
    Tcp(TcpStream),
    Other(Box<dyn AsyncReadWrite>),
}

pub(crate) trait AsyncReadWrite: AsyncRead + AsyncWrite + Send + Unpin {}

impl<C: AsyncRead + AsyncWrite + Send + Unpin> AsyncReadWrite for C {}

impl Transport {
    /// Returns `None` for a custom transport.
    pub(crate) fn peer_addr(&self) -> Option<SocketAddr> {
        match self {
            Transport::Tcp(socket) => socket.peer_addr().ok(),
            Transport::Other(_) => None,
        }
    }

    /// Writes as many bytes as possible without waiting.
    pub(crate) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Transport::Tcp(socket) => socket.try_write(bytes),
            Transport::Other(other) => {
                let context = &mut Context::from_waker(Waker::noop());
                match Pin::new(other).poll_write(context, bytes) {
                    Poll::Ready(result) => result,
                    Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
                }
            }
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Tcp(socket) => Pin::new(socket).poll_read(context, into),
            Transport::Other(other) => Pin::new(other).poll_read(context, into),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Transport::Tcp(socket) => Pin::new(socket).poll_write(context, bytes),
            Transport::Other(other) => Pin::new(other).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Tcp(socket) => Pin::new(socket).poll_flush(context),
            Transport::Other(other) => Pin::new(other).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Tcp(socket) => Pin::new(socket).poll_shutdown(context),
            Transport::Other(other) => Pin::new(other).poll_shutdown(context),
        }
    }
}
