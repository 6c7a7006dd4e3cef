//! Accepts connections and dispatches their requests to the router.

use crate::body::{CountedBody, PacedBody};
use crate::budget::TransferBudget;
use crate::caller::{Caller, foreign};
use crate::limits::{
    ConnectionLimiter, ConnectionSlot, MAX_ACTIVE_REQUESTS, RequestClass, RequestControl,
};
use crate::stream::Stream;
use axum::Router;
use axum::body::Body;
use axum::extract::DefaultBodyLimit;
use axum::http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, STRICT_TRANSPORT_SECURITY};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tower_service::Service;
use zooid_tls::Context;

/// The maximum number of blocking threads. They run at normal priority, because a starved thread
/// that holds a lock would block more important work.
pub const MAX_BLOCKING_THREADS: usize = 2;

/// The maximum size of a request head in bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;

/// The maximum number of request headers.
const MAX_HEADERS: usize = 64;

/// The maximum size of a buffered request body in bytes. A handler must stream larger bodies.
const MAX_BODY_BYTES: usize = 64 << 10;

/// The first byte of each TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The path prefix of the data API.
const DATA: &str = "/v1/";

/// The HSTS header value, which restricts browsers to TLS for one day, as in Java.
const HSTS: HeaderValue = HeaderValue::from_static("max-age=86400; includeSubDomains");

/// The maximum time that a request waits for a permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay after a failed `accept`, which usually means that file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The protocols that a port accepts.
#[derive(Debug, Clone)]
pub enum AcceptedProtocols {
    /// Plaintext only.
    Plain,
    /// TLS only. A plaintext request receives no response.
    Tls(Context),
    /// Both plaintext and TLS.
    Both(Context),
}

/// The options of a port.
#[derive(Debug, Clone)]
pub struct Options {
    /// The accepted protocols.
    pub speaks: AcceptedProtocols,
    /// The timeout for an idle connection, a handshake, a request head and a stalled response. It
    /// also limits the wait for a request permit.
    pub idle: Duration,
    /// The connection limit, capped at [`CONNECTIONS`](crate::CONNECTIONS). Each connection uses a
    /// file descriptor.
    pub connections: usize,
    /// The host names of this server. Browsers may make changes only through one of these or an IP
    /// address.
    pub names: Vec<String>,
}

/// The HTTP server thread. Dropping it closes all its ports.
#[derive(Debug)]
pub struct HttpServer {
    handle: Handle,
    max_active_requests: usize,
    _stop: oneshot::Sender<()>,
}

impl HttpServer {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// Fails if the runtime or the thread cannot be created.
    pub fn start() -> io::Result<HttpServer> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(MAX_BLOCKING_THREADS)
            .thread_name("http-worker")
            .build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        thread::Builder::new()
            .name("http".to_owned())
            .spawn(move || {
                let _: Result<(), _> = runtime.block_on(stopped);
                runtime.shutdown_background();
            })?;
        Ok(HttpServer {
            handle,
            max_active_requests: MAX_ACTIVE_REQUESTS,
            _stop: stop,
        })
    }

    /// Limits concurrent `/v1` requests to `most`, capped at [`MAX_ACTIVE_REQUESTS`]. Each request may hold
    /// several copies of a node's data in memory.
    pub fn with_max_active_requests(mut self, most: usize) -> HttpServer {
        self.max_active_requests = most;
        self
    }

    /// Serves `router` on sockets that are already listening.
    ///
    /// # Errors
    ///
    /// Fails if a socket cannot be registered with the runtime.
    pub fn serve(
        &self,
        sockets: Vec<TcpListener>,
        router: Router,
        options: Options,
    ) -> io::Result<()> {
        let port = Arc::new(PortState {
            router: router.layer(DefaultBodyLimit::max(MAX_BODY_BYTES)),
            limiter: ConnectionLimiter::new(options.connections, self.max_active_requests),
            options,
        });
        let _inside = self.handle.enter();
        for socket in sockets {
            socket.set_nonblocking(true)?;
            let socket = tokio::net::TcpListener::from_std(socket)?;
            self.handle.spawn(port.clone().accept(socket));
        }
        Ok(())
    }
}

struct PortState {
    router: Router,
    options: Options,
    limiter: Arc<ConnectionLimiter>,
}

impl PortState {
    async fn accept(self: Arc<PortState>, listener: tokio::net::TcpListener) {
        loop {
            match listener.accept().await {
                Ok((socket, address)) => {
                    let Some(place) = self.limiter.take(address.ip()) else {
                        tracing::debug!(%address, "closed: too many HTTP connections");
                        continue;
                    };
                    let port = self.clone();
                    tokio::spawn(async move {
                        if let Err(error) = port.serve(socket, address, &place).await {
                            tracing::debug!(%address, "HTTP connection closed: {error}");
                        }
                    });
                }
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            }
        }
    }

    async fn serve(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        place: &ConnectionSlot,
    ) -> Result<(), String> {
        let idle = self.options.idle;
        let greeting = tokio::time::timeout(idle, self.negotiate(socket, address)).await;
        let greeted = greeting.map_err(|_| "timed out waiting for the first request")?;
        let (stream, caller) = greeted.map_err(|error| error.to_string())?;
        let socket = stream.socket();
        let certificates = stream.peer_certificates();
        let answer = service_fn(|request: hyper::Request<Incoming>| async {
            let mut request = request;
            request.extensions_mut().insert(certificates.clone());
            let work = match request.uri().path().starts_with(DATA) {
                true => RequestClass::Data,
                false => RequestClass::Operators,
            };
            let path = request.uri().path();
            let Some(turn) = place.begin(work, idle.min(PERMIT_TIMEOUT)).await else {
                let why = "too many concurrent requests; this one was not processed, retry later";
                let mut reply = refusal(path, StatusCode::SERVICE_UNAVAILABLE, why);
                let headers = reply.headers_mut();
                headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
                return Ok(reply);
            };
            let line = RequestControl {
                socket: socket.clone(),
                has_tls: caller.has_tls,
                permit: turn.clone(),
            };
            let reply = self.answer(request, caller.clone(), line).await?;
            Ok::<_, Infallible>(reply.map(|body| Body::new(CountedBody::new(body, turn))))
        });
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle)
            .max_buf_size(MAX_HEAD_BYTES)
            .max_headers(MAX_HEADERS)
            // `nc` half-closes the connection after sending the request.
            .half_close(true)
            .serve_connection(TokioIo::new(stream), answer);
        serving.await.map_err(|error| error.to_string())
    }

    /// Detects the client's protocol and performs the TLS handshake if needed.
    async fn negotiate(
        &self,
        socket: TcpStream,
        address: SocketAddr,
    ) -> io::Result<(Stream, Caller)> {
        let tls = match &self.options.speaks {
            AcceptedProtocols::Plain => None,
            AcceptedProtocols::Tls(tls) => Some(tls),
            AcceptedProtocols::Both(tls) => {
                let mut first = [0];
                socket.peek(&mut first).await?;
                (first[0] == TLS_HANDSHAKE).then_some(tls)
            }
        };
        let filter = tls.map(|tls| tls.accept_from(&[address.ip().to_string()]));
        let mut stream = Stream::new(socket, filter, self.options.idle);
        let caller = Caller {
            address,
            has_tls: tls.is_some(),
            identities: stream.handshake().await?.into(),
            foreign: None,
        };
        Ok((stream, caller))
    }

    async fn answer(
        &self,
        request: hyper::Request<Incoming>,
        mut caller: Caller,
        line: RequestControl,
    ) -> Result<Response, Infallible> {
        let budget = TransferBudget::new(self.options.idle);
        let mut request = request.map(|body| Body::new(PacedBody { body, budget }));
        let has_tls = caller.has_tls;
        caller.foreign = foreign(request.headers(), &self.options.names);
        let only_reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
        let mut reply = match caller.foreign.filter(|_| !only_reads) {
            Some(why) => refusal(request.uri().path(), StatusCode::FORBIDDEN, why),
            None => {
                request.extensions_mut().insert(caller);
                request.extensions_mut().insert(line);
                self.router.clone().call(request).await?
            }
        };
        if has_tls {
            let headers = reply.headers_mut();
            headers.insert(STRICT_TRANSPORT_SECURITY, HSTS);
        }
        Ok(reply)
    }
}

/// Builds the response for a request that is rejected before it reaches a handler.
fn refusal(path: &str, status: StatusCode, why: &str) -> Response {
    if !path.starts_with(DATA) {
        return (status, format!("{why}\n")).into_response();
    }
    // All data API errors are problem details (RFC 9457).
    let kind = HeaderValue::from_static("application/problem+json");
    let title = status.canonical_reason().unwrap_or_default();
    let body = format!(
        "{{\"type\":\"about:blank\",\"title\":{title:?},\"status\":{},\"detail\":{why:?}}}\n",
        status.as_u16()
    );
    (status, [(CONTENT_TYPE, kind)], body).into_response()
}
