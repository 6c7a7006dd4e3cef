//! Checks source compatibility with the first release by naming every field and variant.

use std::time::Duration;

use zooid_client::{Client, Error, NoReplyReason, Options, SessionState};

/// A new field would break this.
fn options() -> Options {
    Options {
        session_timeout: Duration::from_secs(5),
        patience: Duration::ZERO,
        read_only: false,
        max_reply: 1 << 20,
        attach: None,
    }
}

/// A new variant would break this.
fn kind(error: &Error) -> &'static str {
    match error {
        Error::Refused { .. } => "refused",
        Error::Lost { loss, .. } => match loss {
            NoReplyReason::Connection
            | NoReplyReason::Expired
            | NoReplyReason::AuthFailed
            | NoReplyReason::Closed => "lost",
        },
        Error::Multi { .. } => "multi",
        Error::Path { .. } => "path",
        Error::Address { .. } => "address",
        Error::Connect { .. } => "connect",
        Error::Reply { .. } => "reply",
        Error::WatchOverflow { .. } => "overflow",
    }
}

/// A new state would break this.
fn is_over(state: SessionState) -> bool {
    match state {
        SessionState::Disconnected | SessionState::Connected | SessionState::ConnectedReadOnly => {
            false
        }
        SessionState::Expired | SessionState::AuthFailed | SessionState::Closed => true,
    }
}

#[tokio::test]
async fn programs_for_the_first_release_compile() {
    let address = format!("127.0.0.1:{}", zooid_ports::free_port());
    let error = Client::connect(&address, options()).await.unwrap_err();
    assert_eq!(kind(&error), "connect");
    assert!(is_over(SessionState::Closed));
}
