//! Tracks the open change streams, so that a change of the subtree ACLs can name their readers.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use zooid_proto::records::Id;

/// The reader of a change stream.
pub struct OpenStream {
    /// Its address.
    pub peer: SocketAddr,
    /// Its identities.
    pub ids: Vec<Id<'static>>,
    /// The roots of the subtrees that it follows.
    pub prefixes: Vec<String>,
}

/// The open streams of a server.
#[derive(Clone, Default)]
pub(crate) struct OpenStreams(Arc<Mutex<BTreeMap<u64, Arc<OpenStream>>>>);

/// Lists a stream as open until it is dropped.
pub struct StreamRegistration {
    streams: OpenStreams,
    key: u64,
}

impl OpenStreams {
    pub(crate) fn register(&self, stream: OpenStream) -> StreamRegistration {
        let mut all = self.0.lock();
        let key = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(key, Arc::new(stream));
        let streams = self.clone();
        StreamRegistration { streams, key }
    }

    pub(crate) fn all(&self) -> Vec<Arc<OpenStream>> {
        self.0.lock().values().cloned().collect()
    }
}

impl Drop for StreamRegistration {
    fn drop(&mut self) {
        self.streams.0.lock().remove(&self.key);
    }
}
