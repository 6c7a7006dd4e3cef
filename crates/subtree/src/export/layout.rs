//! Maps nodes to the files of an archive or a directory, which can be edited with ordinary tools.
//!
//! A persistent leaf with data and an open ACL is a file. Any other node is a directory, in which files whose names start
//! with `@` hold its fields. A node name that starts with `@` or `.git` gets an `@` in front.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::time::Duration;

use zooid_client::{Acl, CreateMode};
use zooid_proto::path::{name, validate};
use zooid_proto::text::decode;

use super::entry::{Entry, FORMAT, Markers};
use crate::acl;
use crate::display::json_line;

const DATA: &str = "@data";
/// Also keeps the directory of a leaf from being empty, which Git would drop.
const NULL: &str = "@null";
const ACL: &str = "@acl";
pub(super) const SUBTREE_ACL: &str = "@subtree_acl";
const EPHEMERAL: &str = "@ephemeral";
const CONTAINER: &str = "@container";
const TTL: &str = "@ttl_ms";
const NEXT_SEQUENCE: &str = "@next_sequence";
/// The root's files for the [`Markers`].
pub(super) const FORMAT_FILE: &str = "@format";
pub(super) const UNTYPED: &str = "@untyped";
pub(crate) const END: &str = "@end";
/// Starts the names of Git's own files and those of its hosts, such as `.gitignore` and `.github`.
pub(super) const GIT: &str = ".git";

/// The maximum size of a field's file, other than `@data`.
const MAX_METADATA_BYTES: u64 = 8 << 20;
/// Replaces `/` in index keys, so that they sort in walk order. No node name contains it.
const SEPARATOR: &str = "\0";

/// Whether an export can write a file of this name for a node's field.
pub(super) fn is_field(name: &OsStr) -> bool {
    let fields = [
        DATA,
        NULL,
        ACL,
        SUBTREE_ACL,
        EPHEMERAL,
        CONTAINER,
        TTL,
        NEXT_SEQUENCE,
        FORMAT_FILE,
        UNTYPED,
        END,
    ];
    fields.iter().any(|field| name == *field)
}

/// Stores files by their relative paths. The path of a directory ends with a slash.
pub(crate) trait FileSink {
    fn append(&mut self, path: &str, content: &[u8]) -> io::Result<()>;
}

/// Stores the files of one node. Its parent must have been stored.
pub(crate) fn write_node(
    sink: &mut impl FileSink,
    entry: &Entry,
    has_children: bool,
) -> io::Result<()> {
    let escape = |name: &str| match name.starts_with('@') || name.starts_with(GIT) {
        true => format!("@{name}"),
        false => name.to_owned(),
    };
    let names: Vec<String> = entry.path.split('/').skip(1).map(escape).collect();
    let (path, is_root) = (names.join("/"), names.is_empty());
    let lines = |acl: &Vec<Acl<'_>>| {
        acl.iter()
            .map(|entry| format_acl_line(entry) + "\n")
            .collect()
    };
    let flag = |is_set: bool| is_set.then(String::new);
    let fields: [(&str, Option<String>); _] = [
        (FORMAT_FILE, is_root.then(|| format!("{FORMAT}\n"))),
        (UNTYPED, flag(is_root && entry.mode.is_none())),
        (SUBTREE_ACL, entry.subtree_acl.as_ref().map(lines)),
        (
            ACL,
            entry
                .acl
                .as_ref()
                .filter(|acl| **acl != zooid_client::acl::open())
                .map(lines),
        ),
        (NULL, flag(entry.data == Some(None))),
        (EPHEMERAL, flag(entry.is_ephemeral())),
        (CONTAINER, flag(entry.mode == Some(CreateMode::Container))),
        (TTL, entry.ttl_ms().map(|ms| format!("{ms}\n"))),
        (
            NEXT_SEQUENCE,
            entry.next_sequence.map(|next| format!("{next}\n")),
        ),
    ];
    if let Some(data) = entry.data()
        && !(has_children || is_editor_artifact(name(&entry.path)))
        && fields.iter().all(|(_, text)| text.is_none())
    {
        return sink.append(&path, data);
    }
    let directory = format!("{}/", if is_root { "." } else { &path });
    sink.append(&directory, b"")?;
    // The data comes last, so that a truncated archive does not have it without its ACLs.
    let fields = fields
        .iter()
        .map(|(name, text)| (*name, text.as_deref().map(str::as_bytes)));
    for (name, content) in fields.chain([(DATA, entry.data())]) {
        if let Some(content) = content {
            sink.append(&format!("{directory}{name}"), content)?;
        }
    }
    Ok(())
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
    let unquote = |line: &str| match line.starts_with('"') {
        true => serde_json::from_str(line).map_err(|error| format!("invalid JSON string: {error}")),
        false => Ok(line.to_owned()),
    };
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    acl::parse_entries(&lines.map(unquote).collect::<Result<Vec<_>, _>>()?)
}

/// Returns `true` for the files that editors and file managers leave in a directory.
fn is_editor_artifact(name: &str) -> bool {
    name.ends_with('~')
        || name.starts_with("._")
        || (name.starts_with('.') && [".swp", ".swo"].iter().any(|end| name.ends_with(end)))
        || (name.len() > 2 && name.starts_with('#') && name.ends_with('#'))
        || matches!(name, ".DS_Store" | "Thumbs.db" | "desktop.ini")
}

/// Fails for a file that is probably not meant as a node.
pub(super) fn reject_stray_file(path: &str) -> Result<(), String> {
    match is_editor_artifact(name(&format!("/{path}"))) {
        true => Err(format!(
            "this looks like a file left by an editor or a file manager: remove it (on macOS, run tar with \
             COPYFILE_DISABLE=1), or store the node as a directory with a {DATA} file"
        )),
        false => Ok(()),
    }
}

/// The nodes of files in any order, each with the location `L` of its data instead of the data.
pub(super) struct Index<L> {
    nodes: BTreeMap<String, (Entry, Option<L>)>,
    pub(super) markers: Markers,
}

impl<L> Index<L> {
    pub(super) fn new() -> Index<L> {
        Index {
            nodes: BTreeMap::new(),
            markers: Markers::default(),
        }
    }

    /// Adds a file with its location, or a directory without one. `open` is called only for the file of a field.
    pub(super) fn add<R: Read>(
        &mut self,
        path: &str,
        location: Option<L>,
        open: impl FnOnce() -> io::Result<R>,
    ) -> Result<(), String> {
        let (mut key, mut field) = (String::new(), None);
        for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
            if let Some(field) = field {
                return Err(format!("{field} must be a file"));
            }
            // An archive need not list the directories of its files.
            self.nodes.entry(key.clone()).or_default();
            let name = match part.strip_prefix('@') {
                Some(escaped) if escaped.starts_with('@') || escaped.starts_with(GIT) => escaped,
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
        let is_root = key.is_empty();
        let (entry, data) = self.nodes.entry(key).or_default();
        match field {
            None if location.is_none() => {}
            Some(field) if location.is_none() => return Err(format!("{field} must be a file")),
            None | Some(DATA) => *data = location,
            Some(NULL) => entry.data = Some(None),
            Some(ACL) => entry.acl = Some(parse_acl(&read_text(open)?)?),
            Some(SUBTREE_ACL) => entry.subtree_acl = Some(parse_acl(&read_text(open)?)?),
            Some(EPHEMERAL) => entry.set_mode(CreateMode::Ephemeral)?,
            Some(CONTAINER) => entry.set_mode(CreateMode::Container)?,
            Some(TTL) => {
                entry.set_mode(CreateMode::Ttl(Duration::from_millis(read_number(open)?)))?
            }
            Some(NEXT_SEQUENCE) => entry.next_sequence = Some(read_number(open)?),
            Some(FORMAT_FILE) if is_root => self.markers.announce(read_number(open)?)?,
            Some(UNTYPED) if is_root => self.markers.is_untyped = true,
            Some(END) if is_root => self.markers.is_closed = true,
            Some(FORMAT_FILE | UNTYPED | END) => {
                return Err(
                    "only the top directory of an export has this file: import that directory"
                        .to_owned(),
                );
            }
            Some(_) => {
                return Err(format!(
                    "expected {DATA}, {NULL}, {ACL}, {SUBTREE_ACL}, {EPHEMERAL}, {CONTAINER}, {TTL} or {NEXT_SEQUENCE}; a node \
                     name that starts with @ needs a second @"
                ));
            }
        }
        Ok(())
    }

    /// Returns the nodes in walk order.
    pub(super) fn into_nodes(self) -> Vec<(Entry, Option<L>)> {
        let with_path = |(key, (entry, data)): (String, (Entry, _))| {
            (
                Entry {
                    path: key.replace(SEPARATOR, "/"),
                    ..entry
                },
                data,
            )
        };
        self.nodes.into_iter().map(with_path).collect()
    }
}

fn read_text<R: Read>(open: impl FnOnce() -> io::Result<R>) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = open().and_then(|file| file.take(MAX_METADATA_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > MAX_METADATA_BYTES {
        return Err(format!("exceeds {MAX_METADATA_BYTES} bytes"));
    }
    let text = decode(&bytes).map_err(|error| error.to_string())?;
    Ok(text.into_owned())
}

fn read_number<R: Read, N: std::str::FromStr>(
    open: impl FnOnce() -> io::Result<R>,
) -> Result<N, String> {
    let number = read_text(open)?.trim().parse();
    number.map_err(|_| "expected a number".to_owned())
}
