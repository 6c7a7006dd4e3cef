//! Checks R1: no two configurations share a version, and a server's active configuration only moves
//! forward.

use std::collections::BTreeMap;

use zooid_proto::members::Membership;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader, kind};
use zooid_proto::{Jute, jute::Reader};
use zooid_zab::Proposal;

/// Every configuration that was ever active.
#[derive(Debug, Default)]
pub struct ConfigHistory {
    texts: BTreeMap<i64, String>,
    in_force: BTreeMap<usize, i64>,
    read: BTreeMap<String, Membership>,
}

/// The configuration that a transaction proposes, if it is a reconfig.
pub(crate) fn proposed_config(txn: &Proposal) -> Option<String> {
    if TxnHeader::read(&mut Reader::new(&txn.bytes)).ok()?.kind != kind::RECONFIG {
        return None;
    }
    match LogEntry::decode(&txn.bytes).ok()?.txn {
        Txn::Reconfig(set) => Some(String::from_utf8_lossy(&set.data?).into_owned()),
        _ => None,
    }
}

impl ConfigHistory {
    /// Forgets a server's active version, because it restarts with the configuration on its disk.
    pub fn starts(&mut self, server: usize) {
        self.in_force.remove(&server);
    }

    /// Forgets the configurations after `text`, which were lost with the end of their history.
    pub(crate) fn forget_after(&mut self, text: &str) {
        let last = self.parsed(text).version;
        self.texts.retain(|&version, _| version <= last);
    }

    /// The newest configuration that any server has activated.
    pub fn newest(&self) -> Option<&str> {
        self.texts.last_key_value().map(|(_, text)| text.as_str())
    }

    /// The configurations in each of which a quorum must have `txn` before it commits.
    pub fn needed(&mut self, in_force: &str, txn: &Proposal) -> Vec<Membership> {
        let proposed = proposed_config(txn);
        let texts = [in_force].into_iter().chain(proposed.as_deref());
        texts.map(|text| self.read(text)).collect()
    }

    /// Parses a membership, with caching.
    pub fn read(&mut self, text: &str) -> Membership {
        self.parsed(text).clone()
    }

    /// Like [`ConfigHistory::read`], without a copy.
    pub(crate) fn parsed(&mut self, text: &str) -> &Membership {
        if !self.read.contains_key(text) {
            let members = Membership::parse(text, true).unwrap_or_default();
            self.read.insert(text.to_owned(), members);
        }
        &self.read[text]
    }

    /// Records and checks that a server activated a configuration.
    pub fn in_force(&mut self, server: usize, text: &str) -> Result<Membership, String> {
        let members = Membership::parse(text, true)
            .map_err(|error| format!("R1: cannot parse a membership: {error}"))?;
        let version = members.version;
        if version == 0 {
            // This comes from a file, which an operator may have edited.
            return Ok(members);
        }
        let mut lines: Vec<&str> = text.lines().map(str::trim).collect();
        lines.sort_unstable();
        let lines = lines.join("\n");
        let known = self.texts.entry(version).or_insert_with(|| lines.clone());
        if *known != lines {
            return Err(format!(
                "R1: membership version {version:x} has two different contents:\n{known}\nand\n{lines}"
            ));
        }
        let newest = self.in_force.entry(server).or_insert(version);
        if *newest > version {
            return Err(format!(
                "D6: the membership version of server {} went back from {newest:x} to {version:x}",
                server + 1
            ));
        }
        *newest = version;
        Ok(members)
    }
}
