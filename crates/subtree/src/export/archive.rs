//! Stores the files of the [layout](super::layout) in a tar archive.

use std::io::{self, Read, Seek, SeekFrom, Write};

use tar::{Builder, EntryType, Header};

use super::layout::{FileSink, Index, reject_stray_file};

/// The offset and the length of a file's content in an archive.
pub(super) type Extent = (u64, u64);

impl<W: Write> FileSink for Builder<W> {
    fn append(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        let (kind, mode) = match path.ends_with('/') {
            true => (EntryType::Directory, 0o700),
            false => (EntryType::Regular, 0o600),
        };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        self.append_data(&mut header, path, content)
    }
}

/// Indexes an archive whose files are in any order.
pub(super) fn index(mut input: impl Read + Seek) -> Result<Index<Extent>, String> {
    let invalid = |error: io::Error| format!("invalid tar archive: {error}");
    let length = input.seek(SeekFrom::End(0)).map_err(invalid)?;
    input.rewind().map_err(invalid)?;
    let mut index = Index::new();
    let mut archive = tar::Archive::new(input);
    for file in archive.entries_with_seek().map_err(invalid)? {
        let file = file.map_err(invalid)?;
        let path = String::from_utf8(file.path_bytes().into_owned()).map_err(|error| {
            let path = String::from_utf8_lossy(error.as_bytes());
            format!("the name {path} is not UTF-8")
        })?;
        if file.raw_file_position().saturating_add(file.size()) > length {
            return Err(format!("the archive is truncated in {path}"));
        }
        add(&mut index, &path, file).map_err(|reason| format!("{path}: {reason}"))?;
    }
    Ok(index)
}

fn add(
    index: &mut Index<Extent>,
    path: &str,
    file: tar::Entry<'_, impl Read>,
) -> Result<(), String> {
    let extent = match file.header().entry_type() {
        EntryType::XGlobalHeader => return Ok(()),
        EntryType::Directory => None,
        EntryType::Regular | EntryType::Continuous => Some((file.raw_file_position(), file.size())),
        _ => return Err("not a regular file or a directory".into()),
    };
    // Only `export` leaves the owner blank. An existing archive can store such nodes as files.
    if extent.is_some() && file.header().as_old().uid != [0; 8] {
        reject_stray_file(path)?;
    }
    index.add(path, extent, || Ok(file))
}

pub(super) fn read(
    input: &mut (impl Read + Seek),
    (offset, length): Extent,
) -> io::Result<Vec<u8>> {
    let mut data = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    input.seek(SeekFrom::Start(offset))?;
    input.read_exact(&mut data)?;
    Ok(data)
}
