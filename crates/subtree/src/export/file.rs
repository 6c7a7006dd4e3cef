//! Opens an export: detects its format and validates all of it before the first entry is used.

use std::collections::HashSet;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use flate2::read::MultiGzDecoder;
use tempfile::SpooledTempFile;
use zooid_client::CreateMode;
use zooid_proto::text::{decode, is_utf16};

use super::archive::{self, Extent};
use super::directory;
use super::entry::{Entry, Markers};
use super::json::JsonReader;
use super::json_values::MAX_VALUE_BYTES;
use crate::path::{absolute, ancestors};
use crate::tracker::OperationError;

/// Input that cannot be read twice is buffered in memory up to this size, and then in a file.
const MAX_SPOOL_MEMORY: usize = 16 << 20;
/// The size of a tar header, which is enough to detect every format.
const HEADER_BYTES: u64 = 512;
const TAR_MAGIC_OFFSET: usize = 257;
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
const UNSUPPORTED: [(&[u8], &str); 4] = [
    (b"PK\x03\x04", "zip"),
    (b"BZh", "bzip2"),
    (b"\xfd7zXZ", "xz"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
];

trait Seekable: Read + Seek + Send {}
impl<T: Read + Seek + Send> Seekable for T {}

enum Input {
    File(File),
    Stream(Box<dyn Read>),
}

/// An input that a reader owns, and that can still be rewound.
#[derive(Clone)]
struct SharedInput(Arc<Mutex<Box<dyn Seekable>>>);

impl SharedInput {
    fn lock(&self) -> MutexGuard<'_, Box<dyn Seekable>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn json_from(&self, start: u64) -> io::Result<Box<JsonReader<SharedInput>>> {
        self.lock().seek(SeekFrom::Start(start))?;
        Ok(Box::new(JsonReader::new(self.clone())))
    }
}

impl Read for SharedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.lock().read(buffer)
    }
}

enum Reader {
    /// With the offset of the first object.
    Json(Box<JsonReader<SharedInput>>, SharedInput, u64),
    Archive(Vec<(Entry, Option<Extent>)>, Box<dyn Seekable>),
    Directory(Vec<(Entry, Option<PathBuf>)>),
}

/// The relative paths in a file, stored as hashes.
#[derive(Default)]
struct PathSet {
    hasher: RandomState,
    listed: HashSet<u64>,
    /// Every node is looked up here, so it is kept apart from the many leaves.
    ancestors: HashSet<u64>,
}

impl PathSet {
    /// Returns `false` if the path was inserted before.
    fn insert(&mut self, path: &str) -> bool {
        for ancestor in ancestors(path).filter(|_| !path.is_empty()) {
            if !self
                .ancestors
                .insert(self.hasher.hash_one(ancestor.trim_suffix('/')))
            {
                break;
            }
        }
        self.listed.insert(self.hasher.hash_one(path))
    }

    fn of<L>(nodes: &[(Entry, L)]) -> PathSet {
        let mut paths = PathSet::default();
        nodes
            .iter()
            .for_each(|(entry, _)| _ = paths.insert(&entry.path));
        paths
    }
}

/// A valid export in any format: a directory, or JSON or tar, optionally compressed with gzip.
pub struct ExportFile {
    name: String,
    root: Option<String>,
    reader: Reader,
    /// The number of entries that were read.
    position: usize,
    paths: PathSet,
    markers: Markers,
}

impl ExportFile {
    /// Opens and validates the file at `path`.
    ///
    /// # Errors
    /// The file cannot be read, has no nodes, or is invalid anywhere.
    pub fn open(path: &str) -> Result<ExportFile, OperationError> {
        if Path::new(path).is_dir() {
            return load_directory(path).map_err(|reason| input_error(path, reason));
        }
        let input = File::open(path).and_then(|file| match file.metadata()?.is_file() {
            true => Ok(Input::File(file)),
            false => Ok(Input::Stream(Box::new(file))),
        });
        let file = input.map_err(reason).and_then(|input| load(path, input));
        file.map_err(|reason| input_error(path, reason))
    }

    /// Reads and validates a stream. `name` appears in error messages.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn read(name: &str, stream: impl Read + 'static) -> Result<ExportFile, OperationError> {
        load(name, Input::Stream(Box::new(stream))).map_err(|reason| input_error(name, reason))
    }

    /// Holds the entries of the subtree `root`, whose parents must precede their children.
    pub fn of_entries(root: &str, entries: Vec<Entry>) -> ExportFile {
        let nodes = Vec::from_iter(entries.into_iter().map(|entry| (entry, None)));
        ExportFile {
            name: root.to_owned(),
            root: Some(root.to_owned()),
            paths: PathSet::of(&nodes),
            reader: Reader::Directory(nodes),
            position: 0,
            markers: Markers::default(),
        }
    }

    /// Returns the name of the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path that was exported. An archive or a directory does not record it.
    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    /// Returns `true` if the file has the node at this relative path, or one of its descendants.
    pub(crate) fn contains(&self, path: &str) -> bool {
        self.paths
            .listed
            .contains(&self.paths.hasher.hash_one(path))
            || self.has_children(path)
    }

    /// Returns `true` if the file has a descendant of the node at this relative path.
    pub(crate) fn has_children(&self, path: &str) -> bool {
        self.paths
            .ancestors
            .contains(&self.paths.hasher.hash_one(path))
    }

    /// Returns whether the export has the closing marker that it announces, or `None` if it announces none.
    pub fn is_complete(&self) -> Option<bool> {
        self.markers.is_announced.then_some(self.markers.is_closed)
    }

    pub(crate) fn next(&mut self) -> Result<Option<Entry>, OperationError> {
        let entry = match &mut self.reader {
            Reader::Json(reader, ..) => reader.next(),
            Reader::Archive(nodes, input) => with_data(nodes.get(self.position), |extent| {
                archive::read(input, *extent)
            }),
            Reader::Directory(nodes) => with_data(nodes.get(self.position), |file| fs::read(file)),
        };
        self.position += 1;
        let mut entry = entry.map_err(|reason| input_error(&self.name, reason))?;
        if let Some(entry) = &mut entry
            && self.markers.is_announced
            && !self.markers.is_untyped
        {
            entry.mode.get_or_insert(CreateMode::Persistent);
        }
        Ok(entry)
    }

    pub(crate) fn rewind(&mut self) -> Result<(), OperationError> {
        self.position = 0;
        if let Reader::Json(reader, input, start) = &mut self.reader {
            *reader = input
                .json_from(*start)
                .map_err(|error| input_error(&self.name, reason(error)))?;
        }
        Ok(())
    }

    fn new(
        name: &str,
        root: Option<String>,
        reader: Reader,
        paths: PathSet,
        markers: Markers,
    ) -> Result<ExportFile, String> {
        if paths.listed.is_empty() {
            return Err("the file has no nodes".into());
        }
        Ok(ExportFile {
            name: name.to_owned(),
            root,
            reader,
            position: 0,
            paths,
            markers,
        })
    }
}

fn with_data<L>(
    node: Option<&(Entry, Option<L>)>,
    read: impl FnOnce(&L) -> io::Result<Vec<u8>>,
) -> Result<Option<Entry>, String> {
    let Some((entry, location)) = node else {
        return Ok(None);
    };
    let data = location.as_ref().map(read).transpose();
    let data = data.map_err(|error| format!(".{}: {error}", entry.path))?;
    Ok(Some(Entry {
        data: data.map(Some).or_else(|| entry.data.clone()),
        ..entry.clone()
    }))
}

fn input_error(file: &str, reason: String) -> OperationError {
    let file = file.to_owned();
    OperationError::Input { file, reason }
}

fn reason(error: impl ToString) -> String {
    error.to_string()
}

fn load(name: &str, mut input: Input) -> Result<ExportFile, String> {
    let mut header = input.peek().map_err(reason)?;
    if header.starts_with(GZIP_MAGIC) {
        input = Input::Stream(Box::new(MultiGzDecoder::new(input.into_stream())));
        header = input.peek().map_err(reason)?;
    }
    let is_archive = (header.get(TAR_MAGIC_OFFSET..))
        .is_some_and(|rest| rest.starts_with(b"ustar\0") || rest.starts_with(b"ustar  \0"));
    if is_archive {
        let mut input =
            input.read_twice(|input| io::copy(input, &mut io::sink()).map(drop).map_err(reason))?;
        let index = archive::index(&mut input)?;
        let (markers, nodes) = (index.markers, index.into_nodes());
        let paths = PathSet::of(&nodes);
        return ExportFile::new(name, None, Reader::Archive(nodes, input), paths, markers);
    }
    if let Some((_, format)) = UNSUPPORTED.iter().find(|(m, _)| header.starts_with(m)) {
        return Err(format!(
            "{format} is not supported: use JSON or tar, optionally compressed with gzip"
        ));
    }
    load_json(name, input, &header)
}

fn load_directory(name: &str) -> Result<ExportFile, String> {
    let index = directory::index(Path::new(name))?;
    let (markers, nodes) = (index.markers, index.into_nodes());
    let paths = PathSet::of(&nodes);
    ExportFile::new(name, None, Reader::Directory(nodes), paths, markers)
}

fn load_json(name: &str, mut input: Input, header: &[u8]) -> Result<ExportFile, String> {
    if is_utf16(header) {
        let mut bytes = Vec::new();
        let mut limited = input.into_stream().take(MAX_VALUE_BYTES + 1);
        if limited.read_to_end(&mut bytes).map_err(reason)? as u64 > MAX_VALUE_BYTES {
            return Err("too large for UTF-16: save the file as UTF-8".into());
        }
        let text = decode(&bytes).map_err(reason)?.into_owned();
        input = Input::Stream(Box::new(Cursor::new(text)));
    }
    let start = match header.starts_with(UTF8_BOM) {
        true => UTF8_BOM.len() as u64,
        false => 0,
    };
    let (mut root, mut markers, mut paths) = (None, Markers::default(), PathSet::default());
    let input = input.read_twice(|input| {
        io::copy(&mut input.take(start), &mut io::sink()).map_err(reason)?;
        let mut reader = JsonReader::new(input);
        while let Some(entry) = reader.next()? {
            if !paths.insert(&entry.path) {
                let path = absolute(reader.root.as_deref().unwrap_or("/"), &entry.path);
                return Err(format!("{path} appears twice"));
            }
        }
        (root, markers) = (reader.root, reader.markers);
        Ok(())
    })?;
    let input = SharedInput(Arc::new(Mutex::new(input)));
    let reader = Reader::Json(input.json_from(start).map_err(reason)?, input, start);
    ExportFile::new(name, root, reader, paths, markers)
}

impl Input {
    /// Returns the first bytes without consuming them.
    fn peek(&mut self) -> io::Result<Vec<u8>> {
        let mut header = Vec::new();
        match self {
            Input::File(file) => {
                file.take(HEADER_BYTES).read_to_end(&mut header)?;
                file.rewind()?;
            }
            Input::Stream(stream) => {
                stream.take(HEADER_BYTES).read_to_end(&mut header)?;
                let rest = std::mem::replace(stream, Box::new(io::empty()));
                *stream = Box::new(Cursor::new(header.clone()).chain(rest));
            }
        }
        Ok(header)
    }

    fn into_stream(self) -> Box<dyn Read> {
        match self {
            Input::File(file) => Box::new(file),
            Input::Stream(stream) => stream,
        }
    }

    /// Runs `first_pass`, which must read to the end, and returns the same bytes for a second pass.
    fn read_twice(
        self,
        first_pass: impl FnOnce(&mut dyn Read) -> Result<(), String>,
    ) -> Result<Box<dyn Seekable>, String> {
        match self {
            Input::File(mut file) => {
                first_pass(&mut file)?;
                Ok(Box::new(file))
            }
            Input::Stream(stream) => {
                let spool = SpooledTempFile::new(MAX_SPOOL_MEMORY);
                let mut tee = Tee { stream, spool };
                first_pass(&mut tee)?;
                Ok(Box::new(tee.spool))
            }
        }
    }
}

struct Tee {
    stream: Box<dyn Read>,
    spool: SpooledTempFile,
}

impl Read for Tee {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        self.spool.write_all(&buffer[..count]).map_err(|error| {
            io::Error::other(format!(
                "cannot buffer the input in a temporary file ({error}): set TMPDIR, or use an uncompressed file"
            ))
        })?;
        Ok(count)
    }
}
