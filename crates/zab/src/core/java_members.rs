//! Recognises the members that run Apache ZooKeeper, and so would serve the tree without its subtree ACLs.

use super::PeerContext;
use crate::io::Sid;

/// Why a master closes the connection of such a learner.
pub(crate) const JAVA_REFUSAL: &str = "it runs Apache ZooKeeper, which cannot enforce the subtree ACLs: run Zooid on \
     it, or remove the rules with `zooid subtree-acl remove`";

impl PeerContext {
    /// Whether the last notification of `sid` had no data report. Every learner finds its master through
    /// notifications, and only Java's come without one.
    pub(crate) fn runs_java(&self, sid: Sid) -> bool {
        let reports = &self.elections.reports;
        reports.has_heard_from(sid) && reports.last_of(sid).is_none()
    }

    pub(crate) fn ignores_subtree_acls(&self, sid: Sid) -> bool {
        self.enforces_subtree_acls && self.runs_java(sid)
    }

    /// Whether this server is in contact with a quorum of Zooid voters on the election port.
    pub(crate) fn hears_zooid_quorum(&self) -> bool {
        let elections = &self.elections;
        elections.is_quorum(|sid| {
            let is_reporting = elections.reports.reporting().any(|it| it.0 == sid);
            sid == self.params.sid || is_reporting && !elections.detector.is_suspected(sid)
        })
    }
}
