//! Interns access control lists (ACLs), so that each distinct list is stored once.

use crate::allocation::allocated;
use crate::index::{PathHash, PathIndex};
use foldhash::quality::FixedState;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use zooid_proto::records::Acl;

/// A handle to an ACL in the tree that issued it. It is valid until the last node with that ACL is
/// gone and another transaction is applied; after that it may be reused for another ACL.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AclId(u32);

impl AclId {
    /// No ACL: every operation is allowed. The server's built-in nodes use this.
    pub const OPEN: AclId = AclId(0);

    /// An ACL that a snapshot references but does not contain. Every operation is denied until a
    /// transaction repairs the node, which must happen before replay ends. Replay repairs a fuzzy
    /// snapshot written by Java, but not a corrupt one.
    pub const UNRESOLVED: AclId = AclId(1);

    /// Returns the ID used in snapshots, where -1 is the open ACL.
    pub fn file_id(self) -> i64 {
        if self == AclId::OPEN {
            -1
        } else {
            i64::from(self.0)
        }
    }
}

#[derive(Debug)]
struct Entry {
    /// `None` in a free slot.
    list: Option<Arc<[Acl<'static>]>>,
    uses: u32,
    /// The part of the hash that the index needs to grow.
    tag: u32,
}

/// Reference-counted ACLs, indexed by ID and by value.
#[derive(Debug)]
pub(crate) struct AclTable {
    entries: Vec<Entry>,
    free: Vec<u32>,
    /// Sharded like the index of paths, so that no insert rehashes all ACLs.
    by_value: PathIndex,
    /// ACLs whose use count dropped to zero since the last [`AclTable::reclaim`].
    unused: Vec<AclId>,
    /// The most recently interned ACL. Consecutive nodes usually have the same one.
    recent: AclId,
    state: FixedState,
    /// The sum of [`acl_bytes`] over the ACLs that are not reclaimed.
    pub(crate) used_bytes: usize,
}

impl AclTable {
    pub(crate) fn new(seed: u64) -> AclTable {
        let deny: Arc<[Acl<'static>]> = Arc::new([Acl::new(0, "world", "anyone")]);
        AclTable {
            entries: vec![
                Entry {
                    list: Some(Arc::new([])),
                    uses: 0,
                    tag: 0,
                },
                Entry {
                    list: Some(deny),
                    uses: 0,
                    tag: 0,
                },
            ],
            free: Vec::new(),
            by_value: PathIndex::new(seed),
            unused: Vec::new(),
            recent: AclId::OPEN,
            state: FixedState::with_seed(seed),
            used_bytes: 0,
        }
    }

    pub(crate) fn get(&self, id: AclId) -> &Arc<[Acl<'static>]> {
        self.entries[id.0 as usize]
            .list
            .as_ref()
            .expect("an ACL id is not used beyond its list")
    }

    /// Returns the use count of an ACL.
    pub(crate) fn uses(&self, id: AclId) -> usize {
        self.entries[id.0 as usize].uses as usize
    }

    /// Returns the number of distinct ACLs in use, excluding the open ACL.
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - 2 - self.free.len()
    }

    /// Returns the ACLs in use, with their IDs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (AclId, &Arc<[Acl<'static>]>)> {
        let lists = self.entries.iter().enumerate().skip(2);
        lists.filter_map(|(id, entry)| match &entry.list {
            Some(list) if entry.uses > 0 => Some((AclId(id as u32), list)),
            _ => None,
        })
    }

    /// Returns the ID of `list` and increments its use count. A null list is the open ACL.
    pub(crate) fn intern(&mut self, list: Option<&[Acl<'_>]>) -> AclId {
        let Some(list) = list else {
            return self.add_use(AclId::OPEN);
        };
        let recent = self.entries[self.recent.0 as usize].list.as_deref();
        if self.recent > AclId::UNRESOLVED && recent.is_some_and(|recent| same(recent, list)) {
            return self.add_use(self.recent);
        }
        let hash = hash_list(&self.state, list);
        if let Some(id) = self.find(hash, list) {
            self.recent = id;
            return self.add_use(id);
        }
        self.used_bytes += acl_bytes(list);
        let list: Vec<Acl<'static>> = list.iter().cloned().map(owned).collect();
        let entry = Entry {
            list: Some(list.into()),
            uses: 1,
            tag: hash.tag(),
        };
        let id = match self.free.pop() {
            Some(id) => {
                self.entries[id as usize] = entry;
                id
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };
        let entries = &self.entries;
        self.by_value
            .insert(hash, id, |id| entries[id as usize].tag);
        self.recent = AclId(id);
        AclId(id)
    }

    pub(crate) fn contains(&self, list: &[Acl<'_>]) -> bool {
        self.find(hash_list(&self.state, list), list).is_some()
    }

    fn find(&self, hash: PathHash, list: &[Acl<'_>]) -> Option<AclId> {
        let found = self.by_value.find(hash, |id| {
            let known = self.entries[id as usize].list.as_deref();
            known.is_some_and(|known| same(known, list))
        });
        found.map(AclId)
    }

    pub(crate) fn add_use(&mut self, id: AclId) -> AclId {
        self.entries[id.0 as usize].uses += 1;
        id
    }

    /// Decrements the use count. The ACL stays readable until the next [`AclTable::reclaim`].
    pub(crate) fn release(&mut self, id: AclId) {
        let entry = &mut self.entries[id.0 as usize];
        assert!(entry.uses > 0, "an ACL is released as often as it is used");
        entry.uses -= 1;
        if entry.uses == 0 && id > AclId::UNRESOLVED {
            self.unused.push(id);
        }
    }

    /// Frees the ACLs that are no longer used.
    #[inline]
    pub(crate) fn reclaim(&mut self) {
        if !self.unused.is_empty() {
            self.free_unused();
        }
    }

    fn free_unused(&mut self) {
        while let Some(AclId(id)) = self.unused.pop() {
            let entry = &mut self.entries[id as usize];
            if entry.uses > 0 {
                continue;
            }
            // An ID is queued twice if it was reused and released again in between.
            let Some(list) = entry.list.take() else {
                continue;
            };
            let hash = hash_list(&self.state, &list);
            self.by_value.remove(hash, id);
            self.used_bytes -= acl_bytes(&list);
            self.free.push(id);
        }
    }
}

/// Returns the memory that an interned ACL takes.
pub(crate) fn acl_bytes(list: &[Acl<'_>]) -> usize {
    /// Its share of the tables, and of the copy that a snapshot makes of them.
    const TABLE_BYTES: usize = 3 * size_of::<Entry>();
    const REFERENCE_COUNT_BYTES: usize = 2 * size_of::<usize>();
    let text = |acl: &Acl<'_>| allocated(acl.id.scheme().len()) + allocated(acl.id.name().len());
    let texts: usize = list.iter().map(text).sum();
    TABLE_BYTES + allocated(REFERENCE_COUNT_BYTES + size_of_val(list)) + texts
}

fn hash_list(state: &FixedState, list: &[Acl<'_>]) -> PathHash {
    let mut hasher = state.build_hasher();
    for acl in list {
        hasher.write_i32(acl.perms);
        hasher.write(acl.id.scheme().as_bytes());
        hasher.write_u8(0xFF);
        hasher.write(acl.id.name().as_bytes());
        hasher.write_u8(0xFF);
    }
    PathHash(hasher.finish())
}

fn same(known: &[Acl<'static>], list: &[Acl<'_>]) -> bool {
    fn shorter<'s, 'a>(list: &'s [Acl<'static>]) -> &'s [Acl<'a>] {
        list
    }
    shorter(known) == list
}

fn owned(acl: Acl<'_>) -> Acl<'static> {
    zooid_proto::Jute::into_owned(acl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lists_share_an_id_until_the_last_use_is_gone() {
        let mut table = AclTable::new(0);
        let all = [Acl::new(31, "world", "anyone")];
        let read = [Acl::new(1, "world", "anyone")];
        let a = table.intern(Some(&all));
        let b = table.intern(Some(&read));
        assert_eq!(
            (table.intern(Some(&all)), a == b, table.len()),
            (a, false, 2)
        );
        assert_eq!(table.intern(None), AclId::OPEN);
        table.release(a);
        table.release(a);
        assert_eq!(
            &table.get(a)[..],
            &all,
            "readable until the next transaction"
        );
        table.reclaim();
        assert_eq!(table.len(), 1);
        let c = table.intern(Some(&[Acl::new(31, "ip", "::1")]));
        assert_eq!((c, a.file_id(), AclId::OPEN.file_id()), (a, 2, -1));
        assert_ne!(table.intern(Some(&all)), a);
    }

    #[test]
    fn a_list_used_again_before_it_is_dropped_survives() {
        let mut table = AclTable::new(0);
        let all = [Acl::new(31, "world", "anyone")];
        let a = table.intern(Some(&all));
        table.release(a);
        assert_eq!(table.intern(Some(&all)), a);
        table.release(a);
        table.reclaim();
        let b = table.intern(Some(&all));
        table.reclaim();
        assert_eq!(&table.get(b)[..], &all);
        assert_eq!((table.uses(b), table.len()), (1, 1));
    }
}
