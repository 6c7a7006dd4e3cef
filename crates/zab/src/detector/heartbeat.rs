//! The wire format of heartbeats, and the announcement that a member understands them.

use zooid_proto::vote::MAX_FRAME;

use crate::io::Sid;

/// Starts a heartbeat, where a notification has its state, and ends an announcing notification.
const MAGIC: [u8; 4] = *b"ZHB1";

/// The size of a notification without its configuration.
const NOTIFICATION_HEADER_BYTES: usize = 44;

pub(crate) const HEARTBEAT_BYTES: usize = 80;

const SERVING: u32 = 1;
const REACHES_QUORUM: u32 = 2;
const BACKLOG_FULL: u32 = 4;
const BUSY: u32 = 8;

/// The part of a heartbeat whose changes are sent at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The sender's leader, unless it suspects that leader. A leader names itself while it has a
    /// quorum.
    pub(crate) leader: Option<Sid>,
    /// The sender's `currentEpoch`.
    pub(crate) epoch: i64,
    /// Whether the sender is up to date with `leader`, which is established.
    pub(crate) serving: bool,
    pub(crate) reaches_quorum: bool,
}

/// What a member knows about the voters, for health reports only. Bit N of each set stands for the
/// voter with the Nth lowest ID.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct VoterBits {
    /// Identifies the sender's voters, groups and weights. It is 0 if the sets are missing.
    pub(crate) fingerprint: u32,
    /// The voters whose heartbeats the sender receives.
    pub(crate) heard: u32,
    /// From an established leader: itself, and the voters that follow it.
    pub(crate) following: u32,
    /// Those of them that have left a proposal unacknowledged for `syncLimit`.
    pub(crate) stalled: u32,
}

/// What a member tells all others about itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) standing: Standing,
    /// The number of voters that the sender exchanges heartbeats with.
    pub(crate) reach: u64,
    /// How long the sender has had no contact with its leader.
    pub(crate) leader_silence_ms: u64,
    /// The duration of the sender's slowest recent disk operation.
    pub(crate) disk_ms: u64,
    /// Whether the sender's unsynced transactions have reached their bound.
    pub(crate) backlog_full: bool,
    /// The sender's leader priority.
    pub(crate) priority: u32,
    /// What the sender observes of the voters.
    pub(crate) voters: VoterBits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Heartbeat {
    /// The sender's clock.
    pub(super) sent_ms: u64,
    /// The recipient's last `sent_ms`, plus the time for which the sender has held it.
    pub(super) echo_ms: Option<u64>,
    /// How long the sender has received nothing from the recipient.
    pub(super) silence_ms: u64,
    /// The suspicion timeout that the sender asks for.
    pub(super) timeout_ms: u64,
    /// Whether this repeats an earlier heartbeat, because the sender is in a long operation.
    pub(super) is_busy: bool,
    pub(super) report: Report,
}

impl Heartbeat {
    pub(super) fn frame(&self) -> Vec<u8> {
        let (report, standing) = (&self.report, &self.report.standing);
        let mut frame = Vec::with_capacity(4 + HEARTBEAT_BYTES);
        frame.extend_from_slice(&(HEARTBEAT_BYTES as u32).to_be_bytes());
        frame.extend_from_slice(&MAGIC);
        let echo_ms = self.echo_ms.map_or(-1, |ms| ms as i64);
        for long in [
            self.sent_ms as i64,
            echo_ms,
            standing.leader.unwrap_or(-1),
            standing.epoch,
        ] {
            frame.extend_from_slice(&long.to_be_bytes());
        }
        let flag = |is_set: bool, bit: u32| if is_set { bit } else { 0 };
        let flags = flag(standing.serving, SERVING)
            | flag(standing.reaches_quorum, REACHES_QUORUM)
            | flag(report.backlog_full, BACKLOG_FULL)
            | flag(self.is_busy, BUSY);
        for int in [
            flags.into(),
            report.reach,
            self.silence_ms,
            self.timeout_ms,
            report.leader_silence_ms,
            report.disk_ms,
            report.priority.into(),
            report.voters.fingerprint.into(),
            report.voters.heard.into(),
            report.voters.following.into(),
            report.voters.stalled.into(),
        ] {
            frame.extend_from_slice(&u32::try_from(int).unwrap_or(u32::MAX).to_be_bytes());
        }
        frame
    }

    /// Decodes a frame body, or returns `None` if it is truncated. Further bytes and unknown flags
    /// are left to later releases.
    pub(super) fn read(body: &[u8]) -> Option<Heartbeat> {
        let long = |at: usize| Some(i64::from_be_bytes(*body.get(at..)?.first_chunk()?));
        let int = |at: usize| Some(u32::from_be_bytes(*body.get(at..)?.first_chunk()?));
        let flags = int(36)?;
        let voters = || {
            Some(VoterBits {
                fingerprint: int(64)?,
                heard: int(68)?,
                following: int(72)?,
                stalled: int(76)?,
            })
        };
        Some(Heartbeat {
            sent_ms: u64::try_from(long(4)?).ok()?,
            echo_ms: u64::try_from(long(12)?).ok(),
            silence_ms: int(44)?.into(),
            timeout_ms: int(48)?.into(),
            is_busy: flags & BUSY != 0,
            report: Report {
                standing: Standing {
                    leader: Some(long(20)?).filter(|&sid| sid >= 0),
                    epoch: long(28)?,
                    serving: flags & SERVING != 0,
                    reaches_quorum: flags & REACHES_QUORUM != 0,
                },
                reach: int(40)?.into(),
                leader_silence_ms: int(52)?.into(),
                disk_ms: int(56)?.into(),
                backlog_full: flags & BACKLOG_FULL != 0,
                priority: int(60).unwrap_or(0),
                voters: voters().unwrap_or_default(),
            },
        })
    }
}

pub(crate) fn is_heartbeat(body: &[u8]) -> bool {
    body.starts_with(&MAGIC)
}

/// Appends the announcement to a notification frame. Java and earlier Zooid releases stop reading
/// at the end of the configuration.
pub(crate) fn announce(frame: &mut Vec<u8>) {
    let length = frame.len() - 4 + MAGIC.len();
    if length <= MAX_FRAME {
        frame.extend_from_slice(&MAGIC);
        frame[..4].copy_from_slice(&(length as u32).to_be_bytes());
    }
}

/// Whether the body of a valid notification carries the announcement.
pub(crate) fn is_announcement(body: &[u8]) -> bool {
    trailer(body).is_some_and(|trailer| trailer.starts_with(&MAGIC))
}

/// The bytes of a valid notification that follow its configuration and any announcement.
pub(crate) fn after_announcement(body: &[u8]) -> &[u8] {
    let trailer = trailer(body).unwrap_or_default();
    trailer.strip_prefix(&MAGIC).unwrap_or(trailer)
}

fn trailer(body: &[u8]) -> Option<&[u8]> {
    let (header, rest) = body.split_at_checked(NOTIFICATION_HEADER_BYTES)?;
    rest.get(u32::from_be_bytes(*header.last_chunk()?) as usize..)
}

#[cfg(test)]
mod tests {
    use zooid_proto::vote::{Notification, PeerState};

    use super::*;

    #[test]
    fn heartbeat_has_the_documented_layout() {
        let heartbeat = Heartbeat {
            sent_ms: 1,
            echo_ms: None,
            silence_ms: 6,
            timeout_ms: 7,
            is_busy: true,
            report: Report {
                standing: Standing {
                    leader: Some(3),
                    epoch: 4,
                    serving: true,
                    reaches_quorum: false,
                },
                reach: 2,
                leader_silence_ms: 8,
                disk_ms: 9,
                backlog_full: true,
                priority: 10,
                voters: VoterBits {
                    fingerprint: 11,
                    heard: 5,
                    following: 7,
                    stalled: 1,
                },
            },
        };
        let mut expected = b"\0\0\0\x50ZHB1".to_vec();
        expected.extend([1i64, -1, 3, 4].iter().flat_map(|long| long.to_be_bytes()));
        expected.extend(
            [13u32, 2, 6, 7, 8, 9, 10, 11, 5, 7, 1]
                .iter()
                .flat_map(|int| int.to_be_bytes()),
        );
        assert_eq!(heartbeat.frame(), expected);
        for length in 4..64 {
            assert_eq!(Heartbeat::read(&expected[4..length]), None);
        }
        let with_disk = Heartbeat::read(&expected[4..64]).unwrap();
        assert_eq!(
            (with_disk.report.disk_ms, with_disk.report.priority),
            (9, 0)
        );
        let with_priority = Heartbeat::read(&expected[4..68]).unwrap().report;
        assert_eq!(
            (with_priority.priority, with_priority.voters),
            (10, VoterBits::default())
        );
        expected.push(0xff);
        assert_eq!(Heartbeat::read(&expected[4..]), Some(heartbeat));
    }

    #[test]
    fn announcement_leaves_the_notification_unchanged() {
        for config in ["", "ZHB1", "server.1=a:1:2\nversion=0"] {
            let notification = Notification {
                state: Some(PeerState::Looking),
                leader: 1,
                zxid: 2,
                election_epoch: 3,
                peer_epoch: 4,
                version: 2,
                config: Some(config.into()),
            };
            let mut frame = Vec::new();
            notification.encode_frame(&mut frame);
            assert!(!is_announcement(&frame[4..]));
            announce(&mut frame);
            assert_eq!(frame[..4], (frame.len() as u32 - 4).to_be_bytes());
            assert!(is_announcement(&frame[4..]) && !is_heartbeat(&frame[4..]));
            assert_eq!(Notification::read(&frame[4..]), Ok(notification));
        }
    }
}
