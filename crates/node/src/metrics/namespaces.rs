//! Metrics per namespace, the first component of a path: bytes read, bytes written and quota
//! violations.

use crate::metrics::summary::{Summary, SummaryView};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use zooid_proto::txn::Txn;

/// The maximum number of namespaces with metrics, because clients choose the names. Further
/// namespaces are not counted.
const MAX_NAMESPACES: usize = 256;

/// The maximum length of a tracked namespace, in bytes.
const MAX_NAME_BYTES: usize = 256;

/// The bytes counted for a read in addition to path and data (`DataTree.STAT_OVERHEAD_BYTES`).
pub(crate) const STAT_BYTES: usize = 68;

/// The metrics of all namespaces.
#[derive(Debug, Default)]
pub struct NamespaceMetrics {
    reads: Mutex<BTreeMap<String, Summary>>,
    writes: Mutex<BTreeMap<String, Summary>>,
    exceeded: Mutex<BTreeMap<String, u64>>,
}

impl NamespaceMetrics {
    /// Records a sampled read of an existing node.
    pub(crate) fn read(&self, path: &str, bytes: usize, weight: u32) {
        record(&self.reads, path, bytes + STAT_BYTES, weight);
    }

    /// Records an applied write.
    pub(crate) fn write(&self, path: &str, bytes: usize, weight: u32) {
        record(&self.writes, path, bytes, weight);
    }

    /// Records the writes of a transaction, unless it failed.
    pub(crate) fn applied(&self, txn: &Txn<'_>, err: i32, weight: u32) {
        if err != 0 {
            return;
        }
        let (path, data) = match txn {
            Txn::Create(txn) | Txn::Create2(txn) => (&txn.path, &txn.data),
            Txn::CreateContainer(txn) => (&txn.path, &txn.data),
            Txn::CreateTtl(txn) => (&txn.path, &txn.data),
            Txn::SetData(txn) | Txn::Reconfig(txn) => (&txn.path, &txn.data),
            Txn::Delete(txn) | Txn::DeleteContainer(txn) => (&txn.path, &None),
            Txn::Multi(parts) => {
                return parts.iter().for_each(|part| self.applied(part, 0, weight));
            }
            Txn::CloseSession { paths: Some(paths) } => {
                let ephemerals = paths.iter().flatten();
                return ephemerals.for_each(|path| self.write(path, 0, weight));
            }
            _ => return,
        };
        let bytes = data.as_deref().map_or(0, <[u8]>::len);
        self.write(path, bytes, weight);
    }

    /// Records a write that was rejected for exceeding a quota.
    pub(crate) fn exceeded(&self, path: &str) {
        if let Some(count) = of(&mut self.exceeded.lock(), path) {
            *count += 1;
        }
    }

    /// Bytes per read in each namespace, summarized by `view`.
    pub fn reads(&self, view: impl Fn(&Summary) -> SummaryView) -> BTreeMap<String, SummaryView> {
        views(&self.reads, view)
    }

    /// Bytes per write in each namespace, summarized by `view`.
    pub fn writes(&self, view: impl Fn(&Summary) -> SummaryView) -> BTreeMap<String, SummaryView> {
        views(&self.writes, view)
    }

    /// The number of writes in each namespace that were rejected for exceeding a quota.
    pub fn quotas_exceeded(&self) -> BTreeMap<String, u64> {
        self.exceeded.lock().clone()
    }

    /// Resets all values. As in Java, the names remain.
    pub fn reset(&self) {
        self.reads.lock().values().for_each(Summary::reset);
        self.writes.lock().values().for_each(Summary::reset);
        self.exceeded
            .lock()
            .values_mut()
            .for_each(|count| *count = 0);
    }
}

fn record(all: &Mutex<BTreeMap<String, Summary>>, path: &str, bytes: usize, weight: u32) {
    if let Some(summary) = of(&mut all.lock(), path) {
        // Java measures the path in UTF-16 code units.
        let bytes = match path.is_ascii() {
            true => path.len() + bytes,
            false => path.encode_utf16().count() + bytes,
        };
        summary.add_for(i64::try_from(bytes).unwrap_or(i64::MAX), weight.into());
    }
}

fn views(
    all: &Mutex<BTreeMap<String, Summary>>,
    view: impl Fn(&Summary) -> SummaryView,
) -> BTreeMap<String, SummaryView> {
    let all = all.lock();
    let views = all
        .iter()
        .map(|(name, summary)| (name.clone(), view(summary)));
    views.collect()
}

/// Returns the entry for a path's namespace, creating it if the limits allow. The root has none.
fn of<'a, T: Default>(all: &'a mut BTreeMap<String, T>, path: &str) -> Option<&'a mut T> {
    let name = path.split('/').nth(1)?;
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return None;
    }
    if !all.contains_key(name) {
        if all.len() >= MAX_NAMESPACES {
            return None;
        }
        all.insert(name.to_owned(), T::default());
    }
    all.get_mut(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_the_first_part_of_a_path_and_bounded() {
        let namespaces = NamespaceMetrics::default();
        namespaces.write("/", 5, 1);
        namespaces.write("/a", 5, 1);
        namespaces.write("/a/b", 6, 3);
        let writes = namespaces.writes(Summary::view);
        assert_eq!(writes.keys().collect::<Vec<_>>(), ["a"]);
        assert_eq!((writes["a"].count, writes["a"].sum), (4, 7 + 3 * 10));
        for number in 0..2 * MAX_NAMESPACES {
            namespaces.read(&format!("/{number}"), 0, 1);
        }
        assert_eq!(namespaces.reads(Summary::view).len(), MAX_NAMESPACES);
        namespaces.exceeded("/a/b");
        assert_eq!(namespaces.quotas_exceeded(), [("a".to_owned(), 1)].into());
        namespaces.reset();
        assert_eq!(namespaces.writes(Summary::view)["a"].count, 0);
        assert_eq!(namespaces.quotas_exceeded()["a"], 0);
    }
}
