//! Decides between the configured membership and those that the data directory stores.
//!
//! The directory has every committed membership as `zoo.cfg.dynamic.VERSION`, and the lines that the
//! server first had as version 0. It can therefore tell a file that is out of date from an edit.
//!
//! The price is that an edit back to an earlier membership looks stale, except in the newest dynamic file. Files that a
//! copy from another ensemble leaves behind have no server in common with their successor, so recognising them needs no
//! format of its own.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use zooid_proto::address::is_wildcard;

use crate::os;
use crate::{Member, Membership, Role};
use zooid_proto::properties::latin1;

/// The version of a membership that has outlived its history. That of any running ensemble supersedes
/// it, and the next leader gives it a new one.
pub const CARRIED_OVER: i64 = 1;

/// The stored memberships by version. An unreadable or invalid one is `None`.
pub type StoredVersions = BTreeMap<i64, Option<Membership>>;

/// Which membership a server starts with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipChoice {
    /// The configured one, which is at least as new as the stored ones.
    Configured,
    /// The stored one with this version, because the configuration is out of date.
    Stored(i64),
    /// The configured one, which an operator has edited. The stored ones no longer apply.
    Edited,
}

/// Chooses the membership. `configured` has no members if the configuration lists none, or is invalid.
///
/// `prefers_stored` decides where nothing can be compared: without configured members, and in a
/// directory that has no version 0.
pub fn choose_membership(
    configured: &Membership,
    stored: &StoredVersions,
    prefers_stored: bool,
) -> MembershipChoice {
    let Some((&version, newest)) = stored.last_key_value() else {
        return MembershipChoice::Configured;
    };
    let lines = configured.dynamic_file(false);
    // An unreadable version may be the configured one.
    let is_same =
        |it: &Option<Membership>| it.as_ref().is_none_or(|it| it.dynamic_file(false) == lines);
    let has_same_quorum =
        |it: &Option<Membership>| it.as_ref().is_some_and(|it| same_quorum(it, configured));
    let is_stale = if configured.version > version {
        return MembershipChoice::Configured;
    } else if configured.members.is_empty() {
        match prefers_stored {
            true => true,
            false => return MembershipChoice::Configured,
        }
    } else if configured.version == version {
        // A file with the current version in its name is no outdated template, even if it returns to earlier lines.
        match is_same(newest) {
            true => return MembershipChoice::Configured,
            false => false,
        }
    } else if !stored.contains_key(&0) {
        prefers_stored
    } else {
        // Changing a client port in an outdated file must not bring back its voters.
        let mut earlier = lineage(stored);
        earlier.clone().any(is_same) || earlier.any(has_same_quorum) && !has_same_quorum(newest)
    };
    match is_stale {
        true => MembershipChoice::Stored(version),
        false => MembershipChoice::Edited,
    }
}

/// Returns the newest membership with its predecessors, and version 0.
///
/// A copy from another ensemble replaces version 0, but leaves the other versions that the directory had. They must
/// not make the configuration look like an earlier state of that ensemble. Consecutive versions of one ensemble have a
/// server in common, so the predecessors end where two have none.
fn lineage(stored: &StoredVersions) -> impl Iterator<Item = &Option<Membership>> + Clone {
    let newest_first = stored.range(CARRIED_OVER..).rev();
    let readable = newest_first.filter_map(|(&version, it)| Some((version, it.as_ref()?)));
    let mut steps = readable.clone().zip(readable.skip(1));
    let foreign = steps.find(|((_, later), (_, earlier))| !have_common_server(later, earlier));
    let last_foreign = foreign.map_or(0, |(_, (version, _))| version);
    let own = stored.range(last_foreign + 1..).map(|(_, it)| it);
    own.chain(stored.get(&0))
}

fn have_common_server(one: &Membership, other: &Membership) -> bool {
    let [one, other] = [one, other].map(|all| {
        let addresses = all.members.values().flat_map(|it| &it.addresses);
        let named = addresses.filter(|it| !is_wildcard(&it.host));
        BTreeSet::from_iter(named.map(|it| (it.host.to_ascii_lowercase(), it.election_port)))
    });
    !one.is_disjoint(&other)
}

/// Whether `configured` has exactly the lines of a stored version, so that no edit is lost if a later one applies.
pub(crate) fn is_stored_version(configured: &Membership, stored: &StoredVersions) -> bool {
    let lines = configured.dynamic_file(false);
    (stored.values().flatten()).any(|it| it.dynamic_file(false) == lines)
}

fn same_quorum(one: &Membership, other: &Membership) -> bool {
    let voters = |all: &Membership| {
        let voters = all
            .members
            .values()
            .filter(|it| it.role == Role::Participant);
        let without_client = |it: &Member| Member {
            client: None,
            ..it.clone()
        };
        let members = voters.map(|it| (it.id, without_client(it))).collect();
        let voters = Membership {
            members,
            ..all.clone()
        };
        voters.dynamic_file(false)
    };
    voters(one) == voters(other)
}

/// Lets a server start that `membership` omits, so that it can be added again. As an observer it cannot
/// affect an election, and the lower version lets the ensemble's membership supersede this one.
pub fn list_as_observer(membership: &mut Membership, own: &Member) {
    if let Entry::Vacant(place) = membership.members.entry(own.id) {
        place.insert(Member {
            role: Role::Observer,
            ..own.clone()
        });
        membership.version = (membership.version - 1).max(0);
    }
}

/// Returns the base path of the membership files in the data directory.
pub fn stored_membership_path(file: Option<&Path>, data_dir: &Path) -> PathBuf {
    data_dir.join(file.and_then(Path::file_name).unwrap_or("zoo.cfg".as_ref()))
}

/// Returns the file beside `base` that has this version, or else the proposed membership.
pub fn membership_file(base: &Path, version: Option<i64>) -> PathBuf {
    let mut path = base.as_os_str().to_owned();
    match version {
        Some(version) => path.push(format!(".dynamic.{version:x}")),
        None => path.push(".dynamic.next"),
    }
    path.into()
}

/// The name of an empty file, format 1, between `zoo.cfg.dynamic.` and a version.
const VOID: &str = "void-1.";

/// Returns the file which records that a reset has discarded `version`. The configuration may be read-only, and
/// would otherwise keep a version from another history.
pub fn void_marker(base: &Path, version: i64) -> PathBuf {
    let mut path = base.as_os_str().to_owned();
    path.push(format!(".dynamic.{VOID}{version:x}"));
    path.into()
}

/// Returns the versions that have a [`void_marker`].
pub fn void_versions(base: &Path) -> Vec<i64> {
    versions_named(base, VOID)
}

fn versions_named(base: &Path, infix: &str) -> Vec<i64> {
    let name = base.file_name().unwrap_or_default().to_string_lossy();
    let prefix = format!("{name}.dynamic.{infix}");
    let names = os::names(base.parent().unwrap_or(base)).into_iter();
    let versions = names.filter_map(|it| i64::from_str_radix(it.strip_prefix(&prefix)?, 16).ok());
    versions.collect()
}

/// Returns the highest server ID in any membership file beside `base`, including the retired ones.
pub fn highest_stored_id(base: &Path) -> Option<i64> {
    stored_members(base).iter().map(|it| it.id).max()
}

/// Returns the servers in all membership files beside `base`, including the retired ones.
pub fn stored_members(base: &Path) -> Vec<Member> {
    let name = base.file_name().unwrap_or_default().to_string_lossy();
    let infix = format!("{name}.dynamic.");
    let names = os::names(base.parent().unwrap_or(base)).into_iter();
    let memberships = names
        .filter(|name| name.contains(&infix))
        .filter_map(|name| {
            let bytes = os::read(&base.with_file_name(name)).ok()?;
            Membership::parse(&latin1(&bytes), true).ok()
        });
    memberships
        .flat_map(|it| it.members.into_values())
        .collect()
}

/// Reads the memberships beside `base`.
pub fn read_stored_versions(base: &Path) -> StoredVersions {
    let void = void_versions(base);
    let versions = versions_named(base, "")
        .into_iter()
        .filter(|it| !void.contains(it));
    let read = |version| {
        let bytes = os::read(&membership_file(base, Some(version))).ok()?;
        let membership = Membership::parse(&latin1(&bytes), true).ok()?;
        // Version 0 is empty if the first lines are unknown.
        (version == 0 || !membership.members.is_empty()).then_some(Membership {
            version,
            ..membership
        })
    };
    versions.map(|version| (version, read(version))).collect()
}
