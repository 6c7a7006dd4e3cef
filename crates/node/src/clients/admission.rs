//! Counts the requests in the pipeline, and the bytes of large ones, against the server's limits.
//!
//! A connection acquires a [`Permit`] for each request that it submits, and the request carries it until
//! it is answered or dropped. The permit also holds the request's share of the write window.
//! It releases that capacity exactly once, on drop.

use crate::Settings;
use crate::metrics::cost::Cost;
use crate::state::shared::ServerState;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::Jute;
use zooid_proto::client::RequestHeader;

/// The capacity that one request occupies.
#[derive(Clone, Copy)]
pub(crate) struct RequestSize {
    /// The length of the frame, or 0 if the request is not large.
    large_bytes: i64,
}

impl RequestSize {
    pub(crate) const HANDSHAKE: RequestSize = RequestSize { large_bytes: 0 };

    #[inline]
    pub(crate) fn of_request(settings: &Settings, body: &[u8]) -> RequestSize {
        let length = (RequestHeader::MIN_BYTES + body.len()) as i64;
        let is_large = (0..length).contains(&settings.large_request_threshold);
        RequestSize {
            large_bytes: if is_large { length } else { 0 },
        }
    }

    /// Whether the request would take the large requests in flight above their limit.
    #[inline]
    pub(crate) fn exceeds_large_request_limit(self, shared: &ServerState) -> bool {
        self.large_bytes > 0
            && shared.large_request_bytes.load(Ordering::Relaxed) + self.large_bytes
                > shared.settings().large_request_max_bytes
    }
}

/// One connection's handle to the counters. Permits share this handle and not the server state, whose
/// reference count every connection thread contends for.
pub(crate) struct Admission(pub Arc<ServerState>);

impl Admission {
    pub(crate) fn new(shared: Arc<ServerState>) -> Arc<Admission> {
        Arc::new(Admission(shared))
    }

    /// Takes the capacity for a request. Also returns whether it is the only one in the pipeline.
    #[inline]
    pub(crate) fn acquire(
        self: &Arc<Self>,
        size: RequestSize,
        window_share: Cost,
    ) -> (Permit, bool) {
        if size.large_bytes > 0 {
            (self.0.large_request_bytes).fetch_add(size.large_bytes, Ordering::Relaxed);
        }
        let permit = Permit {
            admission: self.clone(),
            size,
            window_share,
        };
        (
            permit,
            self.0.outstanding.fetch_add(1, Ordering::Relaxed) == 0,
        )
    }
}

/// Releases the capacity of one request when it is dropped.
///
/// Drop it before the reply is posted. Otherwise the client's next request could be refused for the
/// capacity of its previous one.
pub(crate) struct Permit {
    pub admission: Arc<Admission>,
    pub size: RequestSize,
    pub window_share: Cost,
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        let shared = &self.admission.0;
        shared.outstanding.fetch_sub(1, Ordering::Relaxed);
        if self.size.large_bytes > 0 {
            (shared.large_request_bytes).fetch_sub(self.size.large_bytes, Ordering::Relaxed);
        }
        shared.scheduler.release_write(self.window_share);
    }
}
