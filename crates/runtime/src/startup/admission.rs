//! Describes how an invited server enters the membership, and stores that until it has.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use zooid_config::{Member, Membership, Role};
use zooid_store::AtomicFile;

/// The file in the data directory that holds a pending [`Admission`].
pub const ADMISSION_FILE: &str = "zooid.admission";

const FORMAT: u32 = 1;

/// The reconfiguration that an invited server requests once it has synchronised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    format: u32,
    id: i64,
    line: String,
    group: Option<i64>,
    replaces: Option<i64>,
}

impl Admission {
    /// Adds `member` to `group`. The same transaction removes the member that it `replaces`, whose
    /// weight it inherits.
    pub fn new(member: &Member, group: Option<i64>, replaces: Option<i64>) -> Admission {
        Admission {
            format: FORMAT,
            id: member.id,
            line: member.to_string(),
            group,
            replaces,
        }
    }

    /// Returns the new member's entry.
    ///
    /// # Errors
    /// The stored line is invalid.
    pub fn member(&self) -> Result<Member, String> {
        Member::parse(self.id, &self.line, true)
    }

    /// Returns `current` with the new member.
    ///
    /// # Errors
    /// The server ID is taken, or the member does not fit the groups.
    pub fn apply(&self, current: &Membership) -> Result<Membership, String> {
        let (id, member, mut next) = (self.id, self.member()?, current.clone());
        if let Some(other) = current.members.get(&id) {
            return Err(format!("the server ID is taken by server.{id}={other}"));
        }
        let needs_group = current.hierarchical && member.role == Role::Participant;
        match self.group.and_then(|group| next.groups.get_mut(&group)) {
            Some(group) if needs_group => group.push(id),
            _ if needs_group => {
                let groups = Vec::from_iter(current.groups.keys().map(i64::to_string)).join(", ");
                return Err(format!(
                    "each voter is in a group: pass --group with one of {groups}"
                ));
            }
            _ if self.group.is_some() => {
                return Err("--group applies only to a voter of a hierarchical quorum".to_owned());
            }
            _ => {}
        }
        next.members.insert(id, member);
        if let Some(old) = self.replaces {
            next.weights
                .extend(current.weights.get(&old).map(|&weight| (id, weight)));
            remove_member(&mut next, old);
        }
        Ok(next)
    }

    /// Reads the pending admission of the server on `data_dir`.
    ///
    /// # Errors
    /// The file is unreadable, or has an unknown format.
    pub fn read(data_dir: &Path) -> io::Result<Option<Admission>> {
        let path = data_dir.join(ADMISSION_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let admission: Admission = serde_json::from_slice(&std::fs::read(path)?)?;
        match admission.format {
            FORMAT => Ok(Some(admission)),
            other => Err(io::Error::other(format!(
                "format {other} needs a newer release"
            ))),
        }
    }

    /// Stores the admission in `data_dir`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        AtomicFile::replace(
            &data_dir.join(ADMISSION_FILE),
            &serde_json::to_vec(self)?,
            0o644,
        )
    }
}

/// Removes a member with its weight, and its group if that becomes empty.
pub fn remove_member(membership: &mut Membership, id: i64) {
    membership.members.remove(&id);
    membership.weights.remove(&id);
    membership.groups.retain(|_, group| {
        group.retain(|&other| other != id);
        !group.is_empty()
    });
}
