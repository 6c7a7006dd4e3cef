//! Defines the settings that determine what a link writes to its target.

use std::sync::Arc;

use zooid_model::link::State;
use zooid_subtree::protection::RuleInstaller;

use crate::acls::AclPolicy;
use crate::map::PathMap;

/// How to replicate ephemeral nodes, whose sessions do not exist in the target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EphemeralPolicy {
    /// Skip them.
    #[default]
    Leave,
    /// Copy them as persistent nodes whose child `owner` names the session.
    Keep,
}

impl EphemeralPolicy {
    /// Returns the value of `--ephemerals`.
    pub fn word(self) -> &'static str {
        match self {
            EphemeralPolicy::Leave => "leave",
            EphemeralPolicy::Keep => "keep",
        }
    }
}

/// Which side wins if another client has written to a replicated node in the target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ConflictPolicy {
    /// The target.
    #[default]
    Refuse,
    /// The source.
    Overwrite,
}

/// The settings of a link's target side.
#[derive(Debug, Clone, Default)]
pub struct TargetOptions {
    /// The name of the link, and of its node below `/zooid/links`.
    pub name: String,
    /// The ID of the source ensemble.
    pub from: String,
    /// The subtrees to replicate.
    pub map: PathMap,
    /// How to replicate ephemeral nodes.
    pub ephemerals: EphemeralPolicy,
    /// How to replicate ACLs.
    pub acls: AclPolicy,
    /// Which side wins a conflict.
    pub conflicts: ConflictPolicy,
    /// The scheme and credentials of each `addAuth` call.
    pub auth: Vec<(String, Vec<u8>)>,
    /// Ignores the source's subtree ACLs.
    pub accepts_target_access: bool,
    /// Installs those in the target.
    pub installer: Option<Arc<dyn RuleInstaller>>,
}

impl TargetOptions {
    /// Returns the settings that the link `name` last ran with, as far as its state records them.
    pub(crate) fn from_state(name: &str, state: &State) -> anyhow::Result<TargetOptions> {
        anyhow::ensure!(
            !state.map.is_empty(),
            "the link {name} has not started its first sync: see its log"
        );
        let pairs = state.map.iter().map(|(from, to)| format!("{from}={to}"));
        Ok(TargetOptions {
            name: name.to_owned(),
            from: state.from.clone(),
            map: PathMap::new(&pairs.collect::<Vec<_>>())?,
            ephemerals: match state.ephemerals == EphemeralPolicy::Keep.word() {
                true => EphemeralPolicy::Keep,
                false => EphemeralPolicy::Leave,
            },
            acls: AclPolicy::new(&state.acl)?,
            accepts_target_access: state.accepts_target_access,
            ..TargetOptions::default()
        })
    }
}
