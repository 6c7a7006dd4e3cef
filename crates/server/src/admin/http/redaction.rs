//! Copies a snapshot without the password hashes of the policy.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::path::Path;
use zooid_config::Policy;
use zooid_proto::Jute;
use zooid_proto::records::Acl;
use zooid_proto::reserved::is_policy;
use zooid_store::files::unfinished;
use zooid_store::snapshot::{SnapshotEncoder, SnapshotNode, SnapshotSink, read_any};

/// Returns the copy, which has no name in `dir`, and its length. The digest omits the policy, so it still matches.
pub(super) fn redacted_copy(snapshot: File, dir: &Path) -> io::Result<(File, u64)> {
    let path = unfinished(&dir.join("download"));
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)?;
    std::fs::remove_file(path)?;
    let mut sink = RedactingSink {
        file: &file,
        sessions: Vec::new(),
        acls: Vec::new(),
        encoder: None,
    };
    let meta = read_any(BufReader::new(snapshot), &mut sink)
        .map_err(|it| io::Error::other(it.to_string()))?;
    sink.take_encoder()?.finish(meta.digest, meta.last_zxid)?;
    let length = file.stream_position()?;
    file.rewind()?;
    Ok((file, length))
}

struct RedactingSink<'f> {
    file: &'f File,
    sessions: Vec<(i64, i32)>,
    acls: Vec<(i64, Vec<Acl<'static>>)>,
    /// Created at the first node.
    encoder: Option<SnapshotEncoder<&'f File>>,
}

impl<'f> RedactingSink<'f> {
    fn take_encoder(&mut self) -> io::Result<SnapshotEncoder<&'f File>> {
        let acls = self.acls.iter().map(|(id, acl)| (*id, &acl[..]));
        let create = || SnapshotEncoder::new(self.file, self.sessions.iter().copied(), acls);
        self.encoder.take().map_or_else(create, Ok)
    }
}

impl SnapshotSink for RedactingSink<'_> {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.sessions.push((id, timeout_ms));
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        self.acls
            .push((id, acl.iter().cloned().map(Acl::into_owned).collect()));
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let redacted = node.data.filter(|_| is_policy(&node.path)).map(|data| {
            Policy::decode(data).map_or(Vec::new(), |mut policy| {
                policy.redact();
                policy.encode()
            })
        });
        let node = SnapshotNode {
            data: redacted.as_deref().or(node.data),
            ..node.clone()
        };
        let written = self
            .take_encoder()
            .and_then(|it| self.encoder.insert(it).node(&node));
        written.map_err(|error| error.to_string())
    }
}
