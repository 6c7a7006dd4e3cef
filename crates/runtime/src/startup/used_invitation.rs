//! Ends the invitation of a replaced member once that has synchronised.
//!
//! The membership does not change, and only the leader sees who is in sync. The member therefore reports to each holder
//! of the invitation itself.

use crate::Server;
use crate::control::membership::MAX_INVITATION_TTL;
use crate::ensemble::invitations::{InvitationId, report_used};
use crate::startup::joining::is_in_sync;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;
use std::{fs, io};
use tokio::time::sleep;
use zooid_store::AtomicFile;

/// The file in the data directory that holds an [`Unreported`] invitation.
const FILE: &str = "zooid.invitation-holders";

const FORMAT: u32 = 1;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout of a report, and the delay before an unreachable holder is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Unreported {
    format: u32,
    id: InvitationId,
    /// The election addresses of the members that hold it.
    holders: Vec<String>,
}

/// Stores what the server on `data_dir` needs to end its invitation, and returns the file.
///
/// # Errors
/// The file cannot be written.
pub fn record(data_dir: &Path, id: InvitationId, holders: Vec<String>) -> io::Result<PathBuf> {
    let (file, format) = (data_dir.join(FILE), FORMAT);
    let json = serde_json::to_vec(&Unreported {
        format,
        id,
        holders,
    })?;
    AtomicFile::replace(&file, &json, 0o600).map(|()| file)
}

fn parse(json: &[u8]) -> Option<Unreported> {
    (serde_json::from_slice(json).ok()).filter(|it: &Unreported| it.format == FORMAT)
}

/// Reports until every holder has been reached, or the invitation must have expired.
pub(crate) async fn report(server: Weak<Server>) -> Option<()> {
    let file = server.upgrade()?.config().data_dir.join(FILE);
    let Unreported {
        id, mut holders, ..
    } = parse(&fs::read(&file).ok()?)?;
    let installed = fs::metadata(&file).ok()?.modified().ok()?;
    while !is_in_sync(&*server.upgrade()?) {
        sleep(POLL_INTERVAL).await;
    }
    while installed.elapsed().unwrap_or_default() < MAX_INVITATION_TTL {
        for holder in std::mem::take(&mut holders) {
            match report_used(&holder, &id, RETRY_INTERVAL).await {
                // A member that has stopped has forgotten its invitations.
                Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => {
                    holders.push(holder)
                }
                _ => {}
            }
        }
        if holders.is_empty() {
            break;
        }
        sleep(RETRY_INTERVAL).await;
        server.upgrade()?;
    }
    fs::remove_file(&file).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored data: later releases must still read this sample.
    #[test]
    fn format_1_is_read() {
        let sample = format!(
            r#"{{"format":1,"id":{:?},"holders":["zk1:3888"]}}"#,
            [7; 32]
        );
        let read = parse(sample.as_bytes()).unwrap();
        assert_eq!(
            (read.id, read.holders),
            ([7; 32], vec!["zk1:3888".to_owned()])
        );
        assert!(parse(sample.replace(":1,", ":2,").as_bytes()).is_none());
    }
}
