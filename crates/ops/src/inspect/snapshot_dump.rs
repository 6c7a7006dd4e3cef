//! Dumps a snapshot, as `SnapshotFormatter` does.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use zooid_proto::records::Acl;
use zooid_store::layout::{SNAPSHOT, zxid_of};
use zooid_store::snapshot::{SnapshotNode, SnapshotSink, read_file};
use zooid_store::{OsFileSystem, StoreError};

use crate::inspect::format::{DATE, Format, cell, iso, time};
use crate::inspect::json::{AclEntry, Data, NodeLine, SessionLine, acl_entries};
use crate::inspect::snapshot_file::explain;
use zooid_model::id::HexId;
use zooid_model::terminal::escape;
use zooid_model::terminal::json_line;

/// Columns of --csv.
const COLUMNS: &str = "path,bytes,czxid,ctime,mzxid,mtime,pzxid,version,cversion,aversion,ephemeralOwner,dataBase64\n";

/// Writes the nodes and sessions to `out` as they are read. Of a damaged file it writes what is readable.
///
/// # Errors
/// The file is damaged or is not a snapshot, or `out` fails.
pub fn dump_snapshot(
    path: &Path,
    format: Format,
    with_data: bool,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    dump(path, format, with_data, out)
}

/// A generic function would be compiled in the caller's crate, which may be unoptimised.
fn dump(
    path: &Path,
    format: Format,
    with_data: bool,
    mut out: &mut dyn Write,
) -> anyhow::Result<()> {
    match format {
        Format::Text => {
            // Java counts the root twice, under both its names.
            let count = count(path)? + 1;
            writeln!(out, "ZNode Details (count={count}):")?;
        }
        Format::Csv => out.write_all(COLUMNS.as_bytes())?,
        Format::Json => {}
    }
    let mut printer = Printer {
        out: &mut out,
        format,
        with_data,
        acls: HashMap::new(),
        sessions: Vec::new(),
        ephemerals: HashMap::new(),
        max_zxid: 0,
        failed: None,
    };
    let read = read_file(&OsFileSystem, path, &mut printer);
    if let Some(error) = printer.failed {
        return Err(error.into());
    }
    printer.finish(zxid_of_file(path))?;
    out.flush()?;
    read.map_err(|error| explain(path, error))?;
    Ok(())
}

/// Returns the zxid in the file name, or -1.
fn zxid_of_file(path: &Path) -> i64 {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    zxid_of(&name, SNAPSHOT).unwrap_or(-1)
}

/// Counts the readable nodes. Corruption is reported later, by the dump itself.
fn count(path: &Path) -> Result<u64, StoreError> {
    struct NodeCounter(u64);
    impl SnapshotSink for NodeCounter {
        fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
            Ok(())
        }
        fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
            Ok(())
        }
        fn node(&mut self, _node: &SnapshotNode<'_>) -> Result<(), String> {
            self.0 += 1;
            Ok(())
        }
    }
    let mut count = NodeCounter(0);
    match read_file(&OsFileSystem, path, &mut count) {
        Ok(_) | Err(StoreError::CorruptSnapshot { .. }) => Ok(count.0),
        Err(error) => Err(error),
    }
}

/// Prints nodes as they are read. Only sessions and ACLs stay in memory.
struct Printer<'o, W> {
    out: &'o mut W,
    format: Format,
    with_data: bool,
    acls: HashMap<i64, Vec<AclEntry>>,
    sessions: Vec<(i64, i32)>,
    ephemerals: HashMap<i64, u64>,
    max_zxid: i64,
    /// The error from writing the output, if any.
    failed: Option<io::Error>,
}

impl<W: Write> SnapshotSink for Printer<'_, W> {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.sessions.push((id, timeout_ms));
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        if self.format == Format::Json {
            self.acls.insert(id, acl_entries(acl));
        }
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let stat = &node.stat;
        self.max_zxid = self.max_zxid.max(stat.mzxid).max(stat.pzxid);
        if stat.ephemeral_owner != 0 {
            *self.ephemerals.entry(stat.ephemeral_owner).or_default() += 1;
        }
        let text = match self.format {
            Format::Text => self.text(node),
            Format::Json => self.json(node),
            Format::Csv => self.row(node),
        };
        self.out.write_all(text.as_bytes()).map_err(|error| {
            let why = error.to_string();
            self.failed = Some(error);
            why
        })
    }
}

/// Returns the client-visible path: `/` for the root.
pub(super) fn path_of<'n>(node: &'n SnapshotNode<'_>) -> &'n str {
    match &*node.path {
        "" => "/",
        path => path,
    }
}

impl<W: Write> Printer<'_, W> {
    fn text(&self, node: &SnapshotNode<'_>) -> String {
        let (stat, data) = (&node.stat, node.data.unwrap_or_default());
        let data = match self.with_data {
            true => format!("data = {}", BASE64_STANDARD.encode(data)),
            false => format!("dataLength = {}", data.len()),
        };
        format!(
            "----\n{}\n  cZxid = {:#016x}\n  ctime = {}\n  mZxid = {:#016x}\n  mtime = {}\n  pZxid = {:#016x}\n  \
             cversion = {}\n  dataVersion = {}\n  aclVersion = {}\n  ephemeralOwner = {:#016x}\n  {data}\n",
            escape(path_of(node)),
            stat.czxid,
            time(stat.ctime, DATE),
            stat.mzxid,
            time(stat.mtime, DATE),
            stat.pzxid,
            stat.cversion,
            stat.version,
            stat.aversion,
            stat.ephemeral_owner,
        )
    }

    fn json(&self, node: &SnapshotNode<'_>) -> String {
        let stat = &node.stat;
        let open = acl_entries(&[Acl::new(31, "world", "anyone")]);
        let acl = match node.acl_id {
            -1 => Some(&open),
            id => self.acls.get(&id),
        };
        json_line(&NodeLine {
            acl: acl.map(Vec::as_slice),
            aversion: stat.aversion,
            bytes: node.data.unwrap_or_default().len(),
            ctime: iso(stat.ctime),
            cversion: stat.cversion,
            czxid: HexId(stat.czxid),
            data: self.with_data.then(|| Data::new(node.data)),
            ephemeral_owner: HexId(stat.ephemeral_owner),
            mtime: iso(stat.mtime),
            mzxid: HexId(stat.mzxid),
            path: path_of(node),
            pzxid: HexId(stat.pzxid),
            version: stat.version,
        }) + "\n"
    }

    fn row(&self, node: &SnapshotNode<'_>) -> String {
        let (stat, data) = (&node.stat, node.data.unwrap_or_default());
        let encoded = match self.with_data {
            true => BASE64_STANDARD.encode(data),
            false => String::new(),
        };
        format!(
            "{},{},0x{:x},{},0x{:x},{},0x{:x},{},{},{},0x{:x},{encoded}\n",
            cell(path_of(node)),
            data.len(),
            stat.czxid,
            iso(stat.ctime),
            stat.mzxid,
            iso(stat.mtime),
            stat.pzxid,
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.ephemeral_owner,
        )
    }

    /// Writes the trailer after the nodes. `zxid` comes from the file name.
    fn finish(&mut self, zxid: i64) -> io::Result<()> {
        let ephemerals = |id| self.ephemerals.get(&id).copied().unwrap_or(0);
        let sessions = self
            .sessions
            .iter()
            .map(|&(id, ms)| (id, ms, ephemerals(id)));
        match self.format {
            Format::Text => {
                writeln!(
                    self.out,
                    "----\nSession Details (sid, timeout, ephemeralCount):"
                )?;
                for (id, timeout_ms, count) in sessions {
                    writeln!(self.out, "{id:#016x}, {timeout_ms}, {count}")?;
                }
                writeln!(self.out, "----\nLast zxid: 0x{:x}", zxid.max(self.max_zxid))
            }
            Format::Json => {
                for (id, timeout_ms, count) in sessions {
                    let line = json_line(&SessionLine {
                        ephemerals: count,
                        session: HexId(id),
                        timeout_ms,
                    });
                    writeln!(self.out, "{line}")?;
                }
                Ok(())
            }
            Format::Csv => Ok(()),
        }
    }
}
