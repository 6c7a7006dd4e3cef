//! The formats of an export, and their readers.

mod archive;
pub(crate) mod directory;
mod entry;
mod file;
pub(crate) mod json;
mod json_values;
pub(crate) mod layout;
#[cfg(test)]
mod tests;

use crate::tracker::OperationError;
pub use entry::Entry;
pub use file::ExportFile;

/// File name extensions that promise a format which is not supported.
const UNSUPPORTED_EXTENSIONS: [&str; 12] = [
    "zip", "7z", "bz2", "tbz", "tbz2", "xz", "txz", "zst", "tzst", "lz4", "yaml", "yml",
];

/// The format of an export. The default is uncompressed JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Format {
    /// A tar archive instead of JSON.
    pub tar: bool,
    /// Compressed with gzip.
    pub gzip: bool,
}

impl Format {
    /// Returns the format that a file name implies.
    ///
    /// # Errors
    /// The name implies an unsupported format.
    pub fn from_file_name(name: &str) -> Result<Format, OperationError> {
        let lower = name.to_ascii_lowercase();
        let stem = lower.strip_suffix(".gz").unwrap_or(&lower);
        match stem.rsplit_once('.').map_or("", |(_, extension)| extension) {
            extension if UNSUPPORTED_EXTENSIONS.contains(&extension) => {
                Err(OperationError::Precondition(format!(
                    "{name}: .{extension} is not supported: use .json, .json.gz, .tar or .tar.gz"
                )))
            }
            extension => Ok(Format {
                tar: matches!(extension, "tar" | "tgz"),
                gzip: stem != lower || extension == "tgz",
            }),
        }
    }
}
