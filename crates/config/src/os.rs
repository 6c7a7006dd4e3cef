//! Wraps the crate's operating system access, all of which is read-only.

use std::io;
use std::path::Path;

/// The file size limit. A larger file is not a configuration file and was named by mistake.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Reads a whole file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    use io::Read;
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(MAX_FILE_BYTES + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let text = format!("longer than {MAX_FILE_BYTES} bytes: not a configuration file");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(bytes)
}

/// Lists the UTF-8 file names in a directory. An unreadable directory yields none.
pub(crate) fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.collect()
}

/// Whether both paths resolve to the same existing file.
pub(crate) fn is_same(a: &Path, b: &Path) -> bool {
    let real = |path| std::fs::canonicalize(path).ok();
    real(a).is_some_and(|real_a| real(b) == Some(real_a))
}

/// Whether the path exists.
pub(crate) fn exists(path: &Path) -> bool {
    path.exists()
}

/// Whether this process may change the file. It writes nothing.
pub(crate) fn is_writable(path: &Path) -> bool {
    let is_suitable = |file: std::fs::Metadata| file.is_file() && !file.permissions().readonly();
    path.metadata().is_ok_and(is_suitable)
        && std::fs::File::options().append(true).open(path).is_ok()
}

/// Whether a path is not known to be absent. This includes a dangling link and a file in an inaccessible directory.
pub fn may_exist(path: &Path) -> bool {
    let is_absent = |kind| matches!(kind, io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
    !path
        .symlink_metadata()
        .is_err_and(|error| is_absent(error.kind()))
}

/// Reads a regular file such as `myid`. Returns `None` if there is no such file.
pub(crate) fn read_if_file(path: &Path) -> Option<io::Result<Vec<u8>>> {
    path.is_file().then(|| read(path))
}

/// Whether this user may not enter a directory above `path`.
pub(crate) fn is_denied(path: &Path) -> bool {
    std::fs::metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// Returns the environment variables of the process that are valid UTF-8.
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Reads a whole file as text.
pub(crate) fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    read(path.as_ref()).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns an environment variable of the process.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Returns the working directory.
pub(crate) fn current_dir() -> Option<String> {
    Some(std::env::current_dir().ok()?.display().to_string())
}

/// Returns the real user ID of the process.
pub(crate) fn user_id() -> Option<u32> {
    let status = read_text("/proc/self/status").ok()?;
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    ids.split_whitespace().next()?.parse().ok()
}
