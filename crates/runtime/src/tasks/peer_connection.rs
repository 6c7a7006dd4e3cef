//! Provides the core's handle to a connection with another member.

use crate::net::filtered_socket::WriteHalf;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::AbortHandle;
use zooid_node::transfer::OutgoingSnapshot;
use zooid_zab::{Port, Sid};

/// How many leading bytes of a connection are retained to identify the peer's protocol.
pub const FIRST_BYTES: usize = 16;

/// How long a closed connection may take to flush. A hung member reads nothing, and its backlog can
/// reach half a gigabyte.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The position of the zxid in a learner packet, after the packet type.
const ZXID_RANGE: Range<usize> = 4..12;

/// The core's end of a connection.
pub struct PeerConnHandle {
    /// Set if the greeting was already sent during authentication. The first message from the
    /// consensus layer is then dropped as a duplicate.
    pub(crate) sent_initial_message: bool,
    /// Output buffered since the last [`PeerConnHandle::flush`].
    pub(crate) buffered: Vec<u8>,
    /// The number of packets sent, excluding snapshot and log transfers.
    pub(crate) sent: u64,
    /// The bytes of packets that were ever passed to the writer.
    pub(crate) enqueued_bytes: u64,
    /// The highest zxid in the packets sent.
    pub(crate) last_zxid: i64,
    /// When the connection was established, in Unix milliseconds.
    pub(crate) since_ms: i64,
    pub(crate) to: Arc<Mutex<WriteHalf>>,
    pub(crate) jobs: UnboundedSender<SendJob>,
    pub(crate) backlog: Arc<SendBacklog>,
    pub(crate) max_queued: usize,
    /// `None` once the reader may outlive this handle.
    pub(crate) reader: Option<AbortHandle>,
    pub(crate) writer: AbortHandle,
    /// Metadata about the peer.
    pub(crate) info: PeerConnInfo,
}

/// The pending work of a connection's writer task.
#[derive(Default)]
pub(crate) struct SendBacklog {
    /// Unfinished jobs. Only the core increments this, so when it reads zero it can write directly
    /// without reordering output.
    pub(crate) jobs: AtomicUsize,
    /// Queued bytes that the writer has not picked up.
    pub(crate) bytes: AtomicUsize,
    /// The bytes of packets that the writer has ever written.
    pub(crate) written_bytes: AtomicU64,
    /// Unfinished jobs that transfer a snapshot or a log.
    pub(crate) transfers: AtomicUsize,
}

/// A connection's metadata, which can outlive the connection.
#[derive(Clone)]
pub struct PeerConnInfo {
    pub(crate) port: Port,
    pub(crate) peer: Option<SocketAddr>,
    /// Whether the peer has admitted this server. With TLS alone, that is known only once the peer
    /// sends data.
    pub(crate) is_admitted: bool,
    /// The server that was dialled.
    pub(crate) dialed: Option<Sid>,
    /// Bytes sent in snapshot and log transfers.
    pub(crate) transferred_bytes: Arc<AtomicU64>,
    /// The first bytes received, used to identify the peer's protocol.
    pub(crate) first: Vec<u8>,
}

/// What the writer of a connection does, in order.
pub(crate) enum SendJob {
    Bytes(Vec<u8>),
    /// Quorum packets, of which the first `written` bytes are sent. The writer may reorder the rest.
    Packets {
        bytes: Vec<u8>,
        written: usize,
    },
    Snapshot(Box<OutgoingSnapshot>),
    Log {
        after: i64,
        upto: i64,
    },
    Close,
}

impl PeerConnHandle {
    /// Buffers bytes for the next [`PeerConnHandle::flush`]. Returns `false` if the backlog is over its
    /// limit, in which case the caller must drop the connection.
    pub fn send(&mut self, bytes: Vec<u8>) -> bool {
        if std::mem::take(&mut self.sent_initial_message) {
            return true;
        }
        let before = self.queued();
        self.sent += 1;
        if let Some(zxid) = bytes.get(ZXID_RANGE).and_then(<[u8]>::first_chunk) {
            self.last_zxid = self.last_zxid.max(i64::from_be_bytes(*zxid));
        }
        if self.buffered.is_empty() {
            self.buffered = bytes;
        } else {
            self.buffered.extend_from_slice(&bytes);
        }
        before <= self.max_queued
    }

    /// Returns the log message for a failed [`PeerConnHandle::send`].
    pub(crate) fn overflow_message(&self) -> String {
        let mib = self.max_queued >> 20;
        match self.backlog.transfers.load(Ordering::Relaxed) {
            0 => "disconnected: it is not reading the data sent to it".to_owned(),
            _ => format!(
                "disconnected: more than {mib} MiB of new transactions were queued while it was catching up, so \
                 its sync restarts. If this repeats and the member is not hung, start it from a copy of a recent \
                 snapshot, or when the write load is lower"
            ),
        }
    }

    /// Returns the number of unsent bytes.
    pub fn queued(&self) -> usize {
        self.backlog.bytes.load(Ordering::Relaxed) + self.buffered.len()
    }

    /// Returns the bytes that the writer has sent and, unless a transfer is unfinished, has yet to send.
    pub(crate) fn output(&self) -> (u64, Option<u64>) {
        let is_transferring = self.backlog.transfers.load(Ordering::Acquire) > 0;
        let written = self.backlog.written_bytes.load(Ordering::Relaxed);
        let unsent = (!is_transferring).then(|| self.enqueued_bytes - written);
        (written + self.info.transferred_bytes(), unsent)
    }

    /// Sends the buffered output. The socket usually accepts it immediately, which avoids waking a
    /// task. Any remainder goes to the writer.
    pub fn flush(&mut self) {
        if self.buffered.is_empty() {
            return;
        }
        let (mut bytes, mut written) = (std::mem::take(&mut self.buffered), 0);
        // Held until the remainder is queued, so that a `SideSender` cannot write inside a frame.
        let is_idle = self.backlog.jobs.load(Ordering::Acquire) == 0;
        let mut to = is_idle.then(|| self.to.try_lock());
        if let Some(Ok(to)) = &mut to {
            // On an error, the writer hits the same error and handles it.
            written = to.try_write(&bytes).unwrap_or(0);
        }
        if written < bytes.len() {
            (self.backlog.bytes).fetch_add(bytes.len() - written, Ordering::Relaxed);
            self.enqueued_bytes += (bytes.len() - written) as u64;
            self.enqueue(match self.info.port {
                Port::Election => SendJob::Bytes(bytes.split_off(written)),
                Port::Quorum | Port::ObserverMaster => SendJob::Packets { bytes, written },
            });
        }
    }

    pub(crate) fn side_sender(&self) -> SideSender {
        SideSender {
            to: Arc::downgrade(&self.to),
            backlog: self.backlog.clone(),
        }
    }

    /// Sends a snapshot.
    pub fn send_snapshot(&mut self, outgoing: OutgoingSnapshot) {
        self.flush();
        self.enqueue(SendJob::Snapshot(Box::new(outgoing)));
    }

    /// Sends transactions from the log.
    pub fn send_log(&mut self, after: i64, upto: i64) {
        self.flush();
        self.enqueue(SendJob::Log { after, upto });
    }

    /// Closes the connection once its output is flushed, or after [`CLOSE_TIMEOUT`].
    pub fn close(mut self) {
        self.flush();
        self.enqueue(SendJob::Close);
        let writer = self.writer.clone();
        // Input on a closed socket causes a reset, which discards output that is still in flight,
        // such as the name of a leader's successor. The reader therefore drains the input until the
        // peer closes. A peer that was sent nothing must not hold a descriptor that long.
        let lingers = self.sent > 0 && self.info.port != Port::Election;
        let reader = self.reader.take_if(|_| lingers);
        tokio::spawn(async move {
            tokio::time::sleep(CLOSE_TIMEOUT).await;
            writer.abort();
            reader.iter().for_each(AbortHandle::abort);
        });
    }

    /// Whether the writer has unfinished jobs.
    #[cfg(test)]
    pub(crate) fn is_busy(&self) -> bool {
        self.backlog.jobs.load(Ordering::Acquire) > 0
    }

    fn enqueue(&self, job: SendJob) {
        self.backlog.jobs.fetch_add(1, Ordering::Relaxed);
        if matches!(job, SendJob::Snapshot(_) | SendJob::Log { .. }) {
            self.backlog.transfers.fetch_add(1, Ordering::Relaxed);
        }
        // If the writer has exited, it or the reader notifies the core.
        let _ = self.jobs.send(job);
    }

    /// Aborts the connection and discards its unsent output.
    pub fn abort(self) -> PeerConnInfo {
        self.writer.abort();
        self.info.clone()
    }
}

impl Drop for PeerConnHandle {
    fn drop(&mut self) {
        self.reader.iter().for_each(AbortHandle::abort);
    }
}

/// Sends on an election connection without the help of the core or of any task.
pub(crate) struct SideSender {
    to: Weak<Mutex<WriteHalf>>,
    backlog: Arc<SendBacklog>,
}

impl SideSender {
    pub(crate) fn is_closed(&self) -> bool {
        self.to.strong_count() == 0
    }

    /// Sends a small frame, unless the connection is closed or in the middle of another frame.
    pub(crate) fn try_send(&self, frame: &[u8]) {
        // With a filter, queued jobs are whole frames. They may be waiting for a blocked worker.
        if let Some(to) = self.to.upgrade()
            && let Ok(mut to) = to.try_lock()
            && (to.is_filtered() || self.backlog.jobs.load(Ordering::Acquire) == 0)
        {
            to.write_or_shut_down(frame);
        }
    }
}

impl PeerConnInfo {
    /// Describes the peer's address and the port, for log lines.
    pub fn peer(&self) -> String {
        let port = self.port.name();
        match self.peer {
            Some(peer) => format!("{peer} ({port} port)"),
            None => format!("a disconnected peer ({port} port)"),
        }
    }

    /// Returns the bytes sent in snapshot and log transfers.
    pub fn transferred_bytes(&self) -> u64 {
        self.transferred_bytes.load(Ordering::Relaxed)
    }

    /// Retains the first bytes received.
    pub(crate) fn record_first_bytes(&mut self, bytes: &[u8]) {
        let room = FIRST_BYTES - self.first.len();
        if room > 0 {
            self.first
                .extend_from_slice(&bytes[..room.min(bytes.len())]);
        }
    }
}
