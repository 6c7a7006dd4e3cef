//! Reads a member's session history.

use super::operation::{Caller, Operation};
use crate::Server;
use crate::session_history::{read_ended, read_sessions};
use std::sync::Arc;
use zooid_health::{EndedSessions, MemberRecords, ReadSessions};
use zooid_model::id::HexId;

impl Operation for ReadSessions {
    const NAME: &'static str = "readSessionHistory";
    type Reply = MemberRecords;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<MemberRecords, String> {
        read_sessions(server, self.sessions).await
    }
}

impl Operation for EndedSessions {
    const NAME: &'static str = "listEndedSessions";
    type Reply = Vec<(HexId, i64)>;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<Self::Reply, String> {
        read_ended(server, self).await
    }
}
