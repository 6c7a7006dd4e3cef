//! The tar export format, whose files can be unpacked, edited and packed again.
//!
//! A leaf with data and an open ACL is a file. Any other node is a directory, in which the files
//! `@data`, `@acl`, `@ephemeral` and `@next_sequence` hold the fields that differ from their
//! defaults. A node name that starts with `@` gets a second one.

use std::collections::{BTreeMap, btree_map};
use std::io::{self, Read, Seek, SeekFrom, Write};

use tar::{Builder, EntryType, Header};
use zooid_client::Acl;
use zooid_proto::Jute as _;
use zooid_proto::path::{name, validate};
use zooid_proto::text::decode;

use super::entry::Entry;
use crate::acl;
use crate::display::json_line;

const DATA: &str = "@data";
const ACL: &str = "@acl";
const EPHEMERAL: &str = "@ephemeral";
const NEXT_SEQUENCE: &str = "@next_sequence";
/// The maximum size of an `@acl` or `@next_sequence` file.
const MAX_METADATA_BYTES: u64 = 8 << 20;
/// Replaces `/` in index keys, so that they sort in walk order. No node name contains it.
const SEPARATOR: &str = "\0";

pub(super) struct ArchiveWriter<W: Write>(Builder<W>);

impl<W: Write> ArchiveWriter<W> {
    pub(super) fn new(output: W) -> ArchiveWriter<W> {
        ArchiveWriter(Builder::new(output))
    }

    pub(super) fn add(&mut self, entry: &Entry, has_children: bool) -> io::Result<()> {
        let escape = |name: &str| match name.starts_with('@') {
            true => format!("@{name}"),
            false => name.to_owned(),
        };
        let names: Vec<String> = entry.path.split('/').skip(1).map(escape).collect();
        let path = names.join("/");
        let acl = entry.acl();
        let acl: Option<String> = (acl != zooid_client::acl::open()).then(|| {
            acl.iter()
                .map(|entry| format_acl_line(entry) + "\n")
                .collect()
        });
        let next_sequence = entry.next_sequence.map(|next| format!("{next}\n"));
        let metadata = [
            (ACL, acl.as_deref()),
            (EPHEMERAL, entry.ephemeral.then_some("")),
            (NEXT_SEQUENCE, next_sequence.as_deref()),
        ];
        if let Some(data) = entry.data()
            && !(has_children || path.is_empty() || is_editor_artifact(name(&entry.path)))
            && metadata.iter().all(|(_, text)| text.is_none())
        {
            return self.append(EntryType::Regular, &path, data);
        }
        let directory = format!("{}/", if path.is_empty() { "." } else { &path });
        self.append(EntryType::Directory, &directory, b"")?;
        let metadata = metadata.map(|(name, text)| (name, text.map(str::as_bytes)));
        for (name, content) in [(DATA, entry.data())].into_iter().chain(metadata) {
            if let Some(content) = content {
                self.append(EntryType::Regular, &format!("{directory}{name}"), content)?;
            }
        }
        Ok(())
    }

    fn append(&mut self, kind: EntryType, path: &str, content: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(if kind.is_dir() { 0o700 } else { 0o600 });
        header.set_size(content.len() as u64);
        self.0.append_data(&mut header, path, content)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.0.into_inner().map(drop)
    }
}

/// An entry with control characters is written as a JSON string.
fn format_acl_line(entry: &Acl<'_>) -> String {
    let text = acl::format_entry(entry);
    match text.contains(char::is_control) {
        true => json_line(&text),
        false => text,
    }
}

fn parse_acl(text: &str) -> Result<Vec<Acl<'static>>, String> {
    let parse_line = |line: &str| {
        let text = match line.starts_with('"') {
            true => serde_json::from_str(line)
                .map_err(|error| format!("invalid JSON string: {error}"))?,
            false => line.to_owned(),
        };
        acl::parse_entry(&text).map(Acl::into_owned)
    };
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let acl: Vec<_> = lines.map(parse_line).collect::<Result<_, _>>()?;
    match acl.is_empty() {
        true => Err("the ACL is empty".into()),
        false => Ok(acl),
    }
}

/// Returns `true` for the files that editors and file managers leave in a directory.
fn is_editor_artifact(name: &str) -> bool {
    name.ends_with('~')
        || name.starts_with("._")
        || (name.starts_with('.') && [".swp", ".swo"].iter().any(|end| name.ends_with(end)))
        || (name.len() > 2 && name.starts_with('#') && name.ends_with('#'))
        || matches!(name, ".DS_Store" | "Thumbs.db" | "desktop.ini")
}

/// A node without its data, and the offset and length of the data in the archive.
#[derive(Default)]
struct IndexedEntry {
    entry: Entry,
    data: Option<(u64, u64)>,
}

/// Reads an archive whose files are in any order. Only the index is held in memory.
pub(super) struct ArchiveReader<R> {
    input: R,
    nodes: btree_map::IntoIter<String, IndexedEntry>,
}

impl<R: Read + Seek> ArchiveReader<R> {
    pub(super) fn open(mut input: R) -> Result<ArchiveReader<R>, String> {
        let invalid = |error: io::Error| format!("invalid tar archive: {error}");
        let length = input.seek(SeekFrom::End(0)).map_err(invalid)?;
        input.rewind().map_err(invalid)?;
        let mut nodes = BTreeMap::new();
        let mut archive = tar::Archive::new(&mut input);
        for file in archive.entries_with_seek().map_err(invalid)? {
            let mut file = file.map_err(invalid)?;
            let path = String::from_utf8(file.path_bytes().into_owned()).map_err(|error| {
                let path = String::from_utf8_lossy(error.as_bytes());
                format!("the name {path} is not UTF-8")
            })?;
            if file.raw_file_position().saturating_add(file.size()) > length {
                return Err(format!("the archive is truncated in {path}"));
            }
            index(&mut nodes, &path, &mut file).map_err(|reason| format!("{path}: {reason}"))?;
        }
        let nodes = nodes.into_iter();
        Ok(ArchiveReader { input, nodes })
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Entry>> {
        let Some((key, IndexedEntry { mut entry, data })) = self.nodes.next() else {
            return Ok(None);
        };
        entry.path = key.replace(SEPARATOR, "/");
        if let Some((offset, length)) = data {
            let mut data = vec![0; usize::try_from(length).map_err(io::Error::other)?];
            self.input.seek(SeekFrom::Start(offset))?;
            self.input.read_exact(&mut data)?;
            entry.data = Some(Some(data));
        }
        Ok(Some(entry))
    }
}

fn index(
    nodes: &mut BTreeMap<String, IndexedEntry>,
    path: &str,
    file: &mut tar::Entry<'_, impl Read>,
) -> Result<(), String> {
    let is_directory = match file.header().entry_type() {
        EntryType::XGlobalHeader => return Ok(()),
        EntryType::Directory => true,
        EntryType::Regular | EntryType::Continuous => false,
        _ => return Err("not a regular file or a directory".into()),
    };
    // Only `export` leaves the owner blank. An existing archive can store such nodes as files.
    let is_exported = file.header().as_old().uid == [0; 8];
    if !is_directory && !is_exported && is_editor_artifact(name(&format!("/{path}"))) {
        return Err(format!(
            "this looks like a file left by an editor or a file manager: remove it (on macOS, run tar with \
             COPYFILE_DISABLE=1), or store the node as a directory with a {DATA} file"
        ));
    }
    let (mut key, mut field) = (String::new(), None);
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if let Some(field) = field {
            return Err(format!("{field} must be a file"));
        }
        // An archive need not list the directories of its files.
        nodes.entry(key.clone()).or_default();
        let name = match part.strip_prefix('@') {
            Some(escaped) if escaped.starts_with('@') => escaped,
            Some(_) => {
                field = Some(part);
                continue;
            }
            None => part,
        };
        validate(&format!("/{name}")).map_err(|error| format!("invalid node name: {error}"))?;
        key += SEPARATOR;
        key += name;
    }
    let node = nodes.entry(key).or_default();
    match field {
        None if is_directory => {}
        Some(field) if is_directory => return Err(format!("{field} must be a file")),
        None | Some(DATA) => node.data = Some((file.raw_file_position(), file.size())),
        Some(EPHEMERAL) => node.entry.ephemeral = true,
        Some(ACL) => node.entry.acl = Some(parse_acl(&read_text(file)?)?),
        Some(NEXT_SEQUENCE) => {
            let next = read_text(file)?.trim().parse();
            node.entry.next_sequence = Some(next.map_err(|_| "expected a number")?);
        }
        Some(_) => {
            return Err(format!(
                "expected {DATA}, {ACL}, {EPHEMERAL} or {NEXT_SEQUENCE}; a node name that starts with @ needs a second @"
            ));
        }
    }
    Ok(())
}

fn read_text(file: &mut tar::Entry<'_, impl Read>) -> Result<String, String> {
    if file.size() > MAX_METADATA_BYTES {
        return Err(format!("exceeds {MAX_METADATA_BYTES} bytes"));
    }
    let mut bytes = Vec::new();
    let read = file.read_to_end(&mut bytes);
    read.map_err(|error| error.to_string())?;
    let text = decode(&bytes).map_err(|error| error.to_string())?;
    Ok(text.into_owned())
}
