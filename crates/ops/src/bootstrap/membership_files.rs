//! Reads and writes the versioned membership files (`zoo.cfg.dynamic.VERSION`) in a data directory.

use std::io;
use std::path::{Path, PathBuf};

use zooid_config::Member;

use crate::files::{file_names, write_atomically};

/// Prepares a member that left the ensemble to join again; does nothing for a current member.
///
/// Its newest list omits it. It adds itself under an older version, so that the ensemble's active
/// membership supersedes the edited list.
pub(super) fn rejoin(base: &Path, newest: i64, own: &Member) -> io::Result<()> {
    let list = list_file(base, newest);
    let text = std::fs::read_to_string(&list)?;
    let key = format!("server.{}=", own.id);
    if text.lines().any(|line| line.starts_with(&key)) {
        return Ok(());
    }
    let older = list_file(base, newest.saturating_sub(1).max(0));
    write_atomically(&older, &format!("{}\n{key}{own}\n", text.trim_end()))?;
    match older == list {
        true => Ok(()),
        false => std::fs::remove_file(list),
    }
}

pub(super) fn write_list(
    base: &Path,
    version: i64,
    members: impl Iterator<Item = Member>,
) -> io::Result<()> {
    let lines = members.map(|member| format!("server.{}={member}\n", member.id));
    write_atomically(&list_file(base, version), &lines.collect::<String>())
}

/// Returns the newest stored list.
pub(crate) fn newest_list(base: &Path) -> Option<PathBuf> {
    versions(base).max().map(|newest| list_file(base, newest))
}

fn list_file(base: &Path, version: i64) -> PathBuf {
    let mut path = base.as_os_str().to_owned();
    path.push(format!(".dynamic.{version:x}"));
    path.into()
}

/// Returns the versions of the stored versions.
pub(super) fn versions(base: &Path) -> impl Iterator<Item = i64> + use<> {
    let prefix = base.file_name().unwrap_or_default().to_string_lossy();
    let prefix = format!("{prefix}.dynamic.");
    file_names(base.parent().unwrap_or(base))
        .filter_map(move |name| i64::from_str_radix(name.strip_prefix(&prefix)?, 16).ok())
}

#[cfg(test)]
mod tests {
    use super::super::peer_set::PeerSet;
    use super::*;
    use zooid_config::Role;

    fn member(ordinal: usize, role: Role) -> Member {
        PeerSet::example(0).member(ordinal, ordinal as i64 + 1, role, None)
    }

    #[test]
    fn only_numbered_lists_have_a_version() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("zoo.cfg");
        std::fs::write(dir.path().join("zoo.cfg.dynamic.next"), "").unwrap();
        assert_eq!(versions(&base).next(), None);
        write_list(&base, 0, [member(0, Role::Participant)].into_iter()).unwrap();
        assert_eq!(versions(&base).collect::<Vec<_>>(), [0]);
    }

    #[test]
    fn a_member_that_left_rejoins_as_an_observer() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().join("zoo.cfg");
        write_list(&base, 7, [member(0, Role::Participant)].into_iter()).unwrap();
        for ordinal in [0, 1, 1] {
            let newest = versions(&base).max().unwrap();
            rejoin(&base, newest, &member(ordinal, Role::Observer)).unwrap();
        }
        // The ensemble's active list is newer.
        assert_eq!(versions(&base).collect::<Vec<_>>(), [6]);
        let text = std::fs::read_to_string(dir.path().join("zoo.cfg.dynamic.6")).unwrap();
        let lines = "server.1=zk-0.zk.default.svc:2888:3888:participant\n\
                     server.2=zk-1.zk.default.svc:2888:3888:observer\n";
        assert_eq!(text, lines);
    }
}
