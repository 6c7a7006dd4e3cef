//! Decides the result of a leadership transfer, for `zooid transfer-leader` and its HTTP route.
//!
//! The leader's answer only says that it will step down if the successor responds. A transfer has
//! succeeded once a member serves in a later epoch under the requested leader.

use std::fmt;
use std::time::Duration;

use zooid_model::api::elections::LeaderTransfer;
use zooid_proto::leadership::{TransferAnswer, TransferRequest};

use crate::elections::Leadership;

/// How often the caller reads the current leader while it waits.
pub const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long the old leader may keep serving before the caller repeats its request.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A transfer that is about to be requested, or in progress.
#[derive(Debug, Clone, Copy)]
pub struct Transfer {
    /// The leader before the request.
    pub from: Leadership,
    /// The server ID of the next leader, or `None` for any other voter.
    pub target: Option<i64>,
}

/// Why a transfer did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferFailure {
    /// The leader rejected the request, and nothing has changed.
    Rejected {
        /// The reason.
        answer: TransferAnswer,
        /// The requested member.
        target: Option<i64>,
    },
    /// An election took place, and the winner is not a requested member.
    OtherLeader(Leadership),
    /// No later epoch was seen in time. The transfer may still complete.
    TimedOut(Duration),
}

impl Transfer {
    /// Returns the request for the leader.
    pub fn request(self) -> TransferRequest {
        TransferRequest {
            target: self.target,
            epoch: self.from.epoch,
        }
    }

    /// Returns the result if the leader's answer decides it. Otherwise, and if the answer was lost,
    /// the caller waits for [`Transfer::observed`] to return one.
    pub fn answered(
        self,
        answer: TransferAnswer,
        elapsed: Duration,
    ) -> Option<Result<LeaderTransfer, TransferFailure>> {
        let target = self.target;
        match answer {
            TransferAnswer::Started | TransferAnswer::EpochEnded => None,
            // A quorum has committed this answer in the epoch of the request.
            TransferAnswer::AlreadyLeader => Some(Ok(self.report(self.from, elapsed))),
            answer => Some(Err(TransferFailure::Rejected { answer, target })),
        }
    }

    /// Whether to repeat the request, which is the only way to learn that the leader has abandoned the
    /// transfer. The request names its epoch, so it cannot cause a second transfer.
    pub fn should_repeat(self, current: Leadership, since_request: Duration) -> bool {
        current == self.from && since_request >= REPEAT_INTERVAL
    }

    /// Returns the failure if the answer to a repeated request shows that the transfer was abandoned.
    pub fn abandoned(self, answer: TransferAnswer) -> Option<TransferFailure> {
        let target = self.target;
        matches!(answer, TransferAnswer::NotReady | TransferAnswer::NoQuorum)
            .then_some(TransferFailure::Rejected { answer, target })
    }

    /// Returns the result if `current`, the leader under which a member serves, decides it.
    pub fn observed(
        self,
        current: Leadership,
        elapsed: Duration,
    ) -> Option<Result<LeaderTransfer, TransferFailure>> {
        let is_requested = match self.target {
            Some(target) => current.leader == target,
            None => current.leader != self.from.leader,
        };
        (current.epoch > self.from.epoch).then(|| match is_requested {
            true => Ok(self.report(current, elapsed)),
            false => Err(TransferFailure::OtherLeader(current)),
        })
    }

    fn report(self, current: Leadership, elapsed: Duration) -> LeaderTransfer {
        LeaderTransfer {
            old_leader: self.from.leader,
            new_leader: current.leader,
            epoch: current.epoch,
            changed: current.leader != self.from.leader,
            duration_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

const CHECK_STATUS: &str = "check the members with `zooid status`";

impl fmt::Display for TransferFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            TransferFailure::Rejected { answer, target } => f.write_str(&rejection(answer, target)),
            TransferFailure::OtherLeader(Leadership { leader, epoch }) => write!(
                f,
                "the election did not choose the requested member: server.{leader} leads epoch {epoch}; \
                 {CHECK_STATUS}, then retry"
            ),
            TransferFailure::TimedOut(timeout) => write!(
                f,
                "no new leader was seen within {timeout:?}, and the transfer may still complete: {CHECK_STATUS}"
            ),
        }
    }
}

impl std::error::Error for TransferFailure {}

fn rejection(answer: TransferAnswer, target: Option<i64>) -> String {
    use TransferAnswer::*;
    match (answer, target) {
        (NotAuthorized, _) => "permission denied: a transfer requires WRITE permission on /zookeeper/config; \
             authenticate as an administrator (see zooid admin --help), or as an identity in that node's ACL"
            .to_owned(),
        (Standalone, _) => "the server is standalone, so it has no leadership to transfer".to_owned(),
        (Unsupported, _) => "the leader cannot transfer leadership, because it runs Apache ZooKeeper or an older \
             Zooid: restart it to cause an election"
            .to_owned(),
        (UnknownMember, Some(id)) => {
            format!("server.{id} is not a member of the ensemble: `zooid status` lists the members")
        }
        (NotVoter, Some(id)) => {
            format!("server.{id} cannot lead, because it is an observer or has weight 0: name a voter")
        }
        (NotReady, Some(id)) => {
            format!("server.{id} is down or lags behind the leader: {CHECK_STATUS}, or name another follower")
        }
        (NoQuorum, _) => format!(
            "the healthy followers are not a quorum without the leader: {CHECK_STATUS}, or name a healthy follower"
        ),
        (TargetUnsupported, Some(id)) => format!(
            "server.{id} cannot be named as the next leader, because that requires Zooid with fastFailover on \
             it, on the leader and on a quorum: name no member, and the other voters elect one"
        ),
        (Busy, _) => "a reconfiguration, a shutdown or another transfer is in progress: retry when it has finished"
            .to_owned(),
        (answer, _) => format!("the leader rejected the transfer: {answer:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: Leadership = Leadership {
        leader: 3,
        epoch: 5,
    };
    const ELAPSED: Duration = Duration::from_millis(12);

    fn observe(
        target: Option<i64>,
        leader: i64,
        epoch: i64,
    ) -> Option<Result<i64, TransferFailure>> {
        let transfer = Transfer { from: FROM, target };
        let result = transfer.observed(Leadership { leader, epoch }, ELAPSED)?;
        Some(result.map(|report| report.new_leader))
    }

    #[test]
    fn only_a_later_epoch_under_a_requested_leader_is_a_success() {
        let other = |leader| {
            Some(Err(TransferFailure::OtherLeader(Leadership {
                leader,
                epoch: 6,
            })))
        };
        assert_eq!(observe(Some(1), 3, 5), None);
        // A member that is cut off can still report a leader from before.
        assert_eq!(observe(Some(1), 1, 4), None);
        assert_eq!(observe(Some(1), 1, 6), Some(Ok(1)));
        assert_eq!(observe(Some(1), 2, 6), other(2));
        assert_eq!(observe(Some(1), 3, 6), other(3));
        assert_eq!(observe(None, 2, 7), Some(Ok(2)));
        assert_eq!(observe(None, 3, 6), other(3));
    }

    #[test]
    fn an_accepted_request_is_not_yet_a_success() {
        let target = Some(3);
        let answered = |answer| Transfer { from: FROM, target }.answered(answer, ELAPSED);
        assert_eq!(answered(TransferAnswer::Started), None);
        assert_eq!(answered(TransferAnswer::EpochEnded), None);
        let report = answered(TransferAnswer::AlreadyLeader).unwrap().unwrap();
        assert_eq!(
            (report.changed, report.new_leader, report.epoch),
            (false, 3, 5)
        );
        let failure = answered(TransferAnswer::Busy).unwrap().unwrap_err();
        assert!(failure.to_string().contains("in progress"), "{failure}");
    }
}
