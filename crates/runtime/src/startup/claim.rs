//! Acquires exclusive write access to a data directory. Apache ZooKeeper takes no lock, so this
//! module looks for another writing process before anything is modified.
//!
//! Every command that writes to a data directory calls [`claim`] first.

use crate::platform;
use crate::state::error::StartError;
use std::fmt;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use zooid_store::layout::DirLocks;
use zooid_store::{DataDirs, FileSystem, StoreError};

/// How many of the newest logs and snapshots to check. A server writes only to the last one.
const FILES_TO_CHECK: usize = 8;

/// If the kernel cannot report writers, a file modified this recently is watched for changes.
const RECENT_WRITE_WINDOW: Duration = Duration::from_secs(10);

/// How long to watch such a file. A server with clients writes several times a second.
const WATCH_DURATION: Duration = Duration::from_secs(1);

/// The polling interval for a watched file.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Another process that uses a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDirHolder {
    /// The file that it writes, or the directory.
    pub file: PathBuf,
    /// The process ID and command, or `None` if the process is not visible.
    pub process: Option<(u32, String)>,
}

impl fmt::Display for DataDirHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.process {
            Some((pid, command)) => write!(f, "process {pid} ({command})")?,
            None => f.write_str("a process of another user, container or machine")?,
        }
        write!(f, " uses {}", self.file.display())
    }
}

/// Locks the directories. Fails without modifying them if another process writes to them.
pub fn claim(
    dirs: &DataDirs,
    files: &dyn FileSystem,
    autocreate: bool,
) -> Result<DirLocks, StartError> {
    // Check first: taking the lock creates a file, which must not happen in a directory that
    // another process uses.
    check(dirs, files)?;
    dirs.open(files, autocreate)
        .map_err(StartError::Directories)
}

/// Fails if another process writes to the directories. Modifies nothing.
pub fn check(dirs: &DataDirs, files: &dyn FileSystem) -> Result<(), StartError> {
    match find_writer(dirs, files).map_err(StartError::Directories)? {
        Some(writer) => Err(StartError::InUse(writer.to_string())),
        None => Ok(()),
    }
}

/// Looks for another process that writes to the newest logs and snapshots. Changes nothing.
pub fn find_writer(
    dirs: &DataDirs,
    files: &dyn FileSystem,
) -> Result<Option<DataDirHolder>, StoreError> {
    let (logs, snapshots) = (dirs.logs(files)?, dirs.snapshots(files)?);
    let newest =
        (logs.iter().rev().take(FILES_TO_CHECK)).chain(snapshots.iter().take(FILES_TO_CHECK));
    let newest: Vec<&Path> = newest.map(|file| file.path.as_path()).collect();
    let mut written = None;
    let mut unsure = Vec::new();
    for (path, is_written) in newest.iter().zip(platform::are_written(&newest)) {
        match is_written {
            Some(false) => {}
            Some(true) => written = written.or(Some(*path)),
            None => unsure.push(*path),
        }
    }
    if let Some(file) = written {
        return Ok(Some(DataDirHolder {
            file: file.to_path_buf(),
            process: find_writing_process(&[file]).map(|(process, _)| process),
        }));
    }
    if (!logs.is_empty() || !snapshots.is_empty())
        && let Some(writer) = idle_java(dirs)
    {
        return Ok(Some(writer));
    }
    // The kernel could not answer for these files. Fall back to the processes that are visible, and
    // only then to watching for changes, which delays startup.
    if unsure.is_empty() {
        return Ok(None);
    }
    if let Some((process, file)) = find_writing_process(&unsure) {
        let process = Some(process);
        return Ok(Some(DataDirHolder { file, process }));
    }
    let changing = unsure.into_iter().find(|path| changes(path));
    Ok(changing.map(|file| DataDirHolder {
        file: file.to_path_buf(),
        process: None,
    }))
}

/// Finds a visible process that has one of the files open for writing.
fn find_writing_process(files: &[&Path]) -> Option<((u32, String), PathBuf)> {
    let (pid, file) = platform::find_writer(files)?;
    Some(((pid, command(pid)), file))
}

/// Finds a Java server through the configuration file in its command line. A server that has
/// written nothing since it started has no data file open.
fn idle_java(dirs: &DataDirs) -> Option<DataDirHolder> {
    let own = [dirs.data_dir(), dirs.data_log_dir()];
    let own = own.map(|dir| fs::metadata(dir).ok().as_ref().map(identity));
    let mut servers = platform::command_lines().into_iter().filter(|(_, words)| {
        let is_main_class = |word: &String| word.contains("org.apache.zookeeper.server.");
        words.iter().any(is_main_class)
    });
    servers.find_map(|(pid, words)| {
        let seen = |name: &str| platform::path_in_process(pid, name);
        let text = fs::read_to_string(seen(words.last()?)?).ok()?;
        let mut settings = text.lines().filter_map(|line| line.split_once('='));
        let uses = settings.any(|(key, dir)| {
            let is_dir = matches!(key.trim(), "dataDir" | "dataLogDir");
            let found = seen(dir.trim()).and_then(|dir| fs::metadata(dir).ok());
            is_dir && found.is_some_and(|found| own.contains(&Some(identity(&found))))
        });
        uses.then(|| DataDirHolder {
            file: dirs.data_dir().to_path_buf(),
            process: Some((pid, command(pid))),
        })
    })
}

fn identity(meta: &Metadata) -> (u64, u64) {
    use std::os::unix::fs::MetadataExt;
    (meta.dev(), meta.ino())
}

/// Returns a process's command line. A long one, such as a JVM's with its class path, is shortened
/// to the program and the last two arguments: the main class and the configuration file.
fn command(pid: u32) -> String {
    shorten(platform::command_line(pid).iter().map(String::as_str))
}

fn shorten<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let words: Vec<&str> = words.collect();
    match words.as_slice() {
        [first, _, .., main, last] if words.len() > 4 => format!("{first} ... {main} {last}"),
        _ => words.join(" "),
    }
}

/// Whether a recently modified file is still changing.
fn changes(path: &Path) -> bool {
    let look = || -> io::Result<_> {
        let meta = fs::metadata(path)?;
        Ok((meta.len(), meta.modified()?))
    };
    let Ok(before) = look() else { return false };
    let age = SystemTime::now().duration_since(before.1);
    if age.is_ok_and(|age| age > RECENT_WRITE_WINDOW) {
        return false;
    }
    let deadline = Instant::now() + WATCH_DURATION;
    while Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
        if look().is_ok_and(|now| now != before) {
            return true;
        }
    }
    false
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::fs::File;
    use std::io::{BufRead, BufReader};
    use std::process::{Child, Command, Stdio};
    use zooid_store::OsFileSystem;

    /// A process that has a file open, for writing or reading.
    fn holding(path: &Path, redirect: &str) -> Child {
        let script = format!(
            "exec 3{redirect}'{}'; echo ready; read wait",
            path.display()
        );
        let mut child = Command::new("sh")
            .args(["-c", &script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        let said = child.stdout.as_mut().unwrap();
        BufReader::new(said).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        child
    }

    fn end(mut child: Child) {
        drop(child.stdin.take());
        child.wait().unwrap();
    }

    #[test]
    fn a_log_that_another_process_writes_is_not_ours() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path(), None);
        let log = dir.path().join("version-2/log.5");
        fs::create_dir(dir.path().join("version-2")).unwrap();
        fs::write(&log, "an entry").unwrap();
        fs::write(dir.path().join("version-2/log.1"), "an old one").unwrap();

        let reader = holding(&log, "<");
        assert_eq!(find_writer(&dirs, &OsFileSystem).unwrap(), None);
        end(reader);

        let other = holding(&log, ">>");
        let refused = claim(&dirs, &OsFileSystem, true).unwrap_err();
        assert_eq!(refused.exit_code(), 3);
        let refused = refused.to_string();
        let who = format!("process {} (sh -c ", other.id());
        assert!(refused.contains(&who), "{refused}");
        assert!(refused.contains(log.to_str().unwrap()), "{refused}");
        assert!(!dir.path().join("zooid.lock").exists());
        // `/proc` identifies the writer even without a lease.
        let (found, file) = find_writing_process(&[&log]).unwrap();
        assert_eq!((found.0, file), (other.id(), log));
        end(other);

        claim(&dirs, &OsFileSystem, true).unwrap();
    }

    #[test]
    fn an_idle_java_server_is_found_by_its_configuration() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path().join("data"), None);
        fs::create_dir_all(dirs.snap_dir()).unwrap();
        fs::write(dirs.snap_dir().join("snapshot.0"), "").unwrap();
        // The path is relative to that process's working directory.
        fs::write(
            dir.path().join("zoo.cfg"),
            "tickTime=2000\ndataDir = data\n",
        )
        .unwrap();
        let mut java = Command::new("sh")
            .args([
                "-c",
                "echo; read wait",
                "org.apache.zookeeper.server.Main",
                "zoo.cfg",
            ])
            .current_dir(dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(java.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        let found = find_writer(&dirs, &OsFileSystem).unwrap().unwrap();
        assert_eq!(found.process.map(|process| process.0), Some(java.id()));
        let elsewhere = DataDirs::new(dir.path().join("other"), None);
        assert_eq!(idle_java(&elsewhere), None);
        end(java);
        assert_eq!(find_writer(&dirs, &OsFileSystem).unwrap(), None);
    }

    #[test]
    fn a_file_that_changes_is_seen_without_its_writer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.1");
        fs::write(&path, "0").unwrap();
        std::thread::scope(|threads| {
            let looking = threads.spawn(|| changes(&path));
            while !looking.is_finished() {
                fs::write(&path, "1").unwrap();
                fs::write(&path, "22").unwrap();
                std::thread::yield_now();
            }
            assert!(looking.join().unwrap());
        });
        let old = SystemTime::now() - 2 * RECENT_WRITE_WINDOW;
        let file = File::options().write(true).open(&path).unwrap();
        file.set_modified(old).unwrap();
        assert!(!changes(&path));
    }

    #[test]
    fn a_long_command_line_is_abbreviated() {
        let java = "java -Xmx1g -cp /a:/b org.apache.zookeeper.Main /etc/zoo.cfg";
        for (command, told) in [
            (java, "java ... org.apache.zookeeper.Main /etc/zoo.cfg"),
            ("zooid serve -c zoo.cfg", "zooid serve -c zoo.cfg"),
            ("", ""),
        ] {
            assert_eq!(shorten(command.split(' ')), told);
        }
    }
}
