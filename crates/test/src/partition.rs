//! Simulates network partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zooid_proto::filter::{Filter, FilterError};
use zooid_runtime::net::filtered_socket::{ConnectionDirection, FilterFactory, Filters};

/// A switch that partitions all connections of a server.
#[derive(Debug, Clone, Default)]
pub struct PartitionSwitch {
    is_partitioned: Arc<AtomicBool>,
}

impl PartitionSwitch {
    /// Drops all traffic in both directions, but keeps the connections open.
    pub fn partition(&self) {
        self.is_partitioned.store(true, Ordering::SeqCst);
    }

    /// Restores traffic. Connections that lost data fail.
    pub fn heal(&self) {
        self.is_partitioned.store(false, Ordering::SeqCst);
    }

    /// Returns the filters to pass to [`zooid_server::serve_with`].
    pub fn filters(&self) -> Filters {
        let new = || -> FilterFactory {
            let wires = self.clone();
            Arc::new(move |_: ConnectionDirection<'_>| {
                Box::new(PartitionFilter {
                    switch: wires.clone(),
                    has_lost: false,
                })
            })
        };
        Filters {
            clients: Some(new()),
            members: Some(new()),
        }
    }
}

struct PartitionFilter {
    switch: PartitionSwitch,
    has_lost: bool,
}

impl PartitionFilter {
    fn passes(&mut self, bytes: &[u8]) -> Result<bool, FilterError> {
        let is_cut = self.switch.is_partitioned.load(Ordering::SeqCst);
        if is_cut {
            self.has_lost |= !bytes.is_empty();
        } else if self.has_lost {
            return Err(FilterError::new("the connection was cut"));
        }
        Ok(!is_cut)
    }
}

impl Filter for PartitionFilter {
    fn receive(&mut self, wire: &[u8], plain: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
        if self.passes(wire)? {
            plain(wire);
        }
        Ok(())
    }

    fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), FilterError> {
        if self.passes(plain)? {
            wire.extend_from_slice(plain);
        }
        Ok(())
    }

    fn is_handshaking(&self) -> bool {
        false
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn close(&mut self, _: &mut Vec<u8>) {}
}
