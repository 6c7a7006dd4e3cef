//! Defines Zooid's request to transfer leadership, and the leader's answers.
//!
//! The request is a `reconfig` whose new membership has no members, so every member forwards it to
//! the leader with the client's identities, and a leader without the extension rejects it. The
//! answer is an error transaction, with the code `Ok` if the transfer has begun.

use crate::ErrorCode;
use crate::client::ReconfigRequest;

const TARGET_KEY: &str = "zooid.transferLeader=";
const EPOCH_KEY: &str = ",zooid.epoch=";
const ANY_TARGET: &str = "any";

/// Asks the leader to step down for another voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferRequest {
    /// The server ID of the next leader, or `None` to let the leader choose.
    pub target: Option<i64>,
    /// The epoch that the transfer ends. A request that is resubmitted after an election therefore
    /// cannot depose the next leader too.
    pub epoch: i64,
}

impl TransferRequest {
    /// Returns the request as it is sent.
    pub fn to_reconfig(self) -> ReconfigRequest<'static> {
        let target = (self.target).map_or(ANY_TARGET.to_owned(), |id| id.to_string());
        ReconfigRequest {
            joining: None,
            leaving: None,
            members: Some(format!("{TARGET_KEY}{target}{EPOCH_KEY}{}", self.epoch).into()),
            config_id: -1,
        }
    }

    /// Returns `None` for an ordinary `reconfig`.
    pub fn from_reconfig(request: &ReconfigRequest<'_>) -> Option<TransferRequest> {
        if request.joining.is_some() || request.leaving.is_some() || request.config_id != -1 {
            return None;
        }
        let text = request.members.as_deref()?.strip_prefix(TARGET_KEY)?;
        let (target, epoch) = text.split_once(EPOCH_KEY)?;
        Some(TransferRequest {
            target: match target {
                ANY_TARGET => None,
                id => Some(id.parse().ok()?),
            },
            epoch: epoch.parse().ok()?,
        })
    }
}

/// The answer to a [`TransferRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferAnswer {
    /// The leader has begun to step down. Only the next epoch shows who succeeded it.
    Started,
    /// The target is the leader.
    AlreadyLeader,
    /// The epoch of the request has ended.
    EpochEnded,
    /// The client may not write `/zookeeper/config`.
    NotAuthorized,
    /// The server is not a member of an ensemble.
    Standalone,
    /// The leader does not have the extension.
    Unsupported,
    /// The target is not in the membership.
    UnknownMember,
    /// The target is an observer or has no weight.
    NotVoter,
    /// The target is not connected to the leader, or lags.
    NotReady,
    /// The healthy followers are not a quorum without the leader.
    NoQuorum,
    /// The target, the leader or too many other voters do not have fast failover.
    TargetUnsupported,
    /// A reconfiguration, a shutdown or another transfer is in progress.
    Busy,
}

/// The code of each answer. Java members reject codes that they do not know, so existing ones are
/// reused. A leader without the extension answers with none of them in another meaning.
const CODES: [(TransferAnswer, ErrorCode); 13] = [
    (TransferAnswer::Started, ErrorCode::Ok),
    (TransferAnswer::AlreadyLeader, ErrorCode::NodeExists),
    (TransferAnswer::EpochEnded, ErrorCode::BadVersion),
    (TransferAnswer::NotAuthorized, ErrorCode::NoAuth),
    (TransferAnswer::Standalone, ErrorCode::Unimplemented),
    (TransferAnswer::Unsupported, ErrorCode::ReconfigDisabled),
    (TransferAnswer::Unsupported, ErrorCode::BadArguments),
    (TransferAnswer::UnknownMember, ErrorCode::NoNode),
    (TransferAnswer::NotVoter, ErrorCode::NotEmpty),
    (TransferAnswer::NotReady, ErrorCode::InvalidAcl),
    (TransferAnswer::NoQuorum, ErrorCode::NewConfigNoQuorum),
    (TransferAnswer::TargetUnsupported, ErrorCode::NoWatcher),
    (TransferAnswer::Busy, ErrorCode::ReconfigInProgress),
];

impl TransferAnswer {
    /// Returns the code that carries the answer.
    pub fn code(self) -> ErrorCode {
        let entry = CODES.iter().find(|(answer, _)| *answer == self);
        entry.expect("every answer has a code").1
    }

    /// Returns `None` for an error that any request can have, such as an expired session.
    pub fn from_code(code: ErrorCode) -> Option<TransferAnswer> {
        let entry = CODES.iter().find(|(_, own)| *own == code);
        entry.map(|(answer, _)| *answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Membership;

    #[test]
    fn a_request_survives_encoding_and_is_no_valid_membership() {
        for (target, text) in [
            (Some(2), "zooid.transferLeader=2,zooid.epoch=7"),
            (None, "zooid.transferLeader=any,zooid.epoch=7"),
        ] {
            let request = TransferRequest { target, epoch: 7 };
            let reconfig = request.to_reconfig();
            assert_eq!(reconfig.members.as_deref(), Some(text));
            assert_eq!(TransferRequest::from_reconfig(&reconfig), Some(request));
            assert!(Membership::parse(&text.replace(',', "\n"), true).is_err());
        }
    }

    #[test]
    fn any_other_reconfig_is_not_a_transfer() {
        let (target, epoch) = (Some(2), 7);
        let valid = TransferRequest { target, epoch }.to_reconfig();
        let with_members = |text: &'static str| ReconfigRequest {
            members: Some(text.into()),
            ..valid.clone()
        };
        for request in [
            with_members("server.1=a:1:2"),
            with_members("zooid.transferLeader=2"),
            with_members("zooid.transferLeader=two,zooid.epoch=7"),
            with_members("zooid.transferLeader=2,zooid.epoch=7,server.1=a:1:2"),
            ReconfigRequest {
                leaving: Some("3".into()),
                ..valid.clone()
            },
        ] {
            let decoded = TransferRequest::from_reconfig(&request);
            assert_eq!(decoded, None, "{request:?}");
        }
    }

    #[test]
    fn each_code_has_one_meaning() {
        for (answer, code) in CODES {
            assert_eq!(TransferAnswer::from_code(code), Some(answer));
        }
    }
}
