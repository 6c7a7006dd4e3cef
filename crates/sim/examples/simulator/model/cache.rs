//! Remembers the results of starts and elections, which many states share.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::election::{Elected, Server};
use super::scenario::{Hosts, SPARE};
use super::state::Disk;
use super::steps::Ensemble;

/// Neighbouring states share the most, so a larger cache gains little.
const MAX_ELECTIONS: usize = 1 << 18;

/// A started server, and a positive number that identifies it.
pub(super) type Started = (u32, Server);

/// The number of each host's server, or 0 if it is down.
pub(super) type Attendance = [u32; SPARE + 1];

#[derive(Default)]
pub(super) struct Cache {
    starts: [BTreeMap<Arc<Disk>, Arc<[Started]>>; SPARE + 1],
    last_number: u32,
    elections: BTreeMap<Attendance, Option<Arc<Elected>>>,
}

impl Cache {
    /// The server that starts on `disk`, for each `zoo.cfg` of the host with which one does.
    pub(super) fn start(
        &mut self,
        model: &Ensemble,
        host: usize,
        disk: &Arc<Disk>,
    ) -> Arc<[Started]> {
        let start = |file: Hosts| {
            self.last_number += 1;
            Some((self.last_number, model.start(disk, host, file)?))
        };
        let known = self.starts[host].entry(disk.clone());
        let all = || {
            model
                .scenario
                .files(host)
                .into_iter()
                .filter_map(start)
                .collect()
        };
        known.or_insert_with(all).clone()
    }

    pub(super) fn elect(
        &mut self,
        model: &Ensemble,
        key: Attendance,
        servers: &[&Server],
    ) -> Option<&Arc<Elected>> {
        if self.elections.len() >= MAX_ELECTIONS {
            self.elections.clear();
        }
        let known = self.elections.entry(key);
        known
            .or_insert_with(|| model.elect(servers).map(Arc::new))
            .as_ref()
    }
}
