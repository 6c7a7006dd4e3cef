//! Polls the oracle file (`oraclePath`), which can allow one of two voters to continue alone.

use crate::tasks::inbox::MemberInput;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// The polling interval. Java reads the file for each decision, and once per tick on a leader. It
/// holds one byte, so a recent reading is equivalent.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Sends each change of the oracle's verdict to the core, until the core exits.
pub async fn watch(path: PathBuf, core: UnboundedSender<MemberInput>) {
    let mut said = None;
    loop {
        let file = path.clone();
        let Ok(answer) = tokio::task::spawn_blocking(move || read_oracle(&file)).await else {
            return;
        };
        let answer = answer.map_err(|error| error.kind());
        if said.as_ref() != Some(&answer) {
            let alone = matches!(answer, Ok(true));
            match &answer {
                Ok(_) => tracing::info!(path = %path.display(), alone, "read the oracle"),
                Err(error) => tracing::warn!(
                    path = %path.display(),
                    %error,
                    "cannot read the oracle file: this server cannot form a quorum alone"
                ),
            }
            if core.send(MemberInput::Oracle { alone }).is_err() {
                return;
            }
            said = Some(answer);
        }
        if core.is_closed() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the first character is 1, as `QuorumOracleMaj.askOracle` reads it.
fn read_oracle(path: &Path) -> io::Result<bool> {
    let mut first = [0];
    let read = File::open(path)?.read(&mut first)?;
    Ok(read == 1 && first == *b"1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_character_decides() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("oracle");
        assert_eq!(
            read_oracle(&path).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
        for (text, alone) in [
            ("1", true),
            ("1\n", true),
            ("10", true),
            ("0", false),
            ("", false),
        ] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(read_oracle(&path).unwrap(), alone, "{text:?}");
        }
    }
}
