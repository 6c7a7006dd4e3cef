//! Chooses the timeline of a one-shot backup, so that its keys alone restore what it adds.
//!
//! The command cannot make a server take a snapshot. Other keys therefore start another timeline, which repeats the
//! log since an existing snapshot.

use anyhow::bail;
use zooid_backup::{
    Archive, Catalog, CheckpointDetails, Contents, EpochHistory, KeyHistory, StoredCheckpoint,
    TOOL_WRITER, Timeline, TimelineCheckpoint, TimelineEntry, require_encryption,
};

use super::{CreatedBackup, now_ms};

/// A server that has not renewed its checkpoint for this long no longer writes the timeline.
const ACTIVE_WRITER_MS: i64 = 300_000;

#[derive(Default)]
pub(super) struct Destination<'a> {
    /// The timeline being continued, as it was before this backup.
    pub(super) previous: Option<&'a TimelineEntry>,
    /// The timeline of the same data with other or unknown keys.
    pub(super) superseded: Option<&'a TimelineEntry>,
    pub(super) keys: KeyHistory,
    /// What a server has recorded about the continued timeline.
    contents: Option<Contents>,
}

impl<'a> Destination<'a> {
    /// `own` is the timeline that holds the earlier backups of this data.
    pub(super) async fn choose(
        archive: &Archive,
        catalog: &Catalog,
        own: Option<&'a TimelineEntry>,
        started_ms: i64,
    ) -> anyhow::Result<(Destination<'a>, CreatedBackup)> {
        require_encryption(
            archive.keys(),
            own.map_or(&catalog.timelines, std::slice::from_ref),
        )?;
        let mut created = CreatedBackup::new(Timeline::begin(started_ms));
        let mut chosen = Destination::default();
        chosen.keys.continue_with(archive.keys(), 0);
        let Some(line) = own else {
            created.notes.extend(catalog.timelines.iter().find_map(server_writing).map(|mark| {
                format!("server {} writes another timeline here, so a restore now needs --timeline: use a separate location", mark.member)
            }));
            return Ok((chosen, created));
        };
        let CheckpointDetails {
            mut keys, contents, ..
        } = archive.read_details(&line.timeline).await?.1;
        keys.check_snapshots(line);
        let is_same = keys.matches(archive.keys(), line, i64::MAX) && !keys.needs_snapshot();
        match server_writing(line) {
            _ if is_same => {}
            Some(mark) => bail!(
                "server {} writes this backup, and has stored no snapshot with these keys: pass its backup.keyFile as \
                 --key-file, or use another location",
                mark.member
            ),
            None => {
                created.notes.push(format!(
                    "timeline {} has other or unrecorded keys, so this is a full backup in a new timeline; delete \
                     archive-1/{0} once you no longer need it",
                    line.timeline
                ));
                chosen.superseded = own;
                return Ok((chosen, created));
            }
        }
        (created.timeline, chosen.previous, chosen.keys) = (line.timeline.clone(), own, keys);
        chosen.contents = contents;
        Ok((chosen, created))
    }

    pub(super) async fn write_checkpoint(
        self,
        archive: &Archive,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        history: EpochHistory,
    ) -> anyhow::Result<()> {
        let (keys, zxid) = (self.keys, checkpoint.progress.zxid);
        let details = CheckpointDetails {
            history,
            keys,
            contents: self.contents,
        };
        archive.write_details(timeline, checkpoint, details).await?;
        if let Some(line) = self.superseded
            && let Some(mark) = line.progress.as_ref().filter(|mark| mark.zxid <= zxid)
        {
            (archive.write_final_checkpoint(&line.timeline, mark, timeline)).await?;
        }
        Ok(())
    }
}

fn server_writing(line: &TimelineEntry) -> Option<&TimelineCheckpoint> {
    let mark = line.progress.as_ref()?;
    (!mark.member.starts_with(TOOL_WRITER) && now_ms() - mark.time_ms < ACTIVE_WRITER_MS)
        .then_some(mark)
}
