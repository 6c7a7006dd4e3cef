//! Writes and reads the token that makes the owner of a data directory an administrator.
//!
//! Each start creates a new token, and the server accepts it only from its own host. A copy in a
//! backup therefore grants nothing elsewhere, or after a restart. A change of the file, such as
//! of its mode, also ends the token.

use crate::Server;
use crate::security::file_modes::is_in_private_directory;
use parking_lot::Mutex;
use rustix::process::{getegid, getgroups};
use std::fs::{self, Metadata, OpenOptions};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, UNIX_EPOCH};
use zooid_node::LocalToken;
use zooid_proto::admin::AdminSecret;

/// The name of the token's file in `dataDir`.
pub const TOKEN_FILE: &str = "zooid.admin";

const FORMAT: &str = "format=1";

/// How often the file is examined for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long after a change of the file a command waits for the next token.
const REPLACE_TIMEOUT: Duration = CHECK_INTERVAL.saturating_mul(2);

/// Held while a file and its token are replaced together.
static PUBLISHING: Mutex<()> = Mutex::new(());

/// The content of [`TOKEN_FILE`].
#[non_exhaustive]
pub struct AdminToken {
    /// The local administrator's secret.
    pub secret: AdminSecret,
    /// The server's client port.
    pub address: SocketAddr,
    /// Whether that port requires TLS.
    pub uses_tls: bool,
}

impl AdminToken {
    /// Reads the token of the server that runs on `data_dir`.
    ///
    /// # Errors
    /// The file is missing, belongs to another user, or has another format.
    pub fn read(data_dir: &Path) -> io::Result<AdminToken> {
        let token = AdminToken::parse(&fs::read_to_string(data_dir.join(TOKEN_FILE))?);
        token.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unknown format"))
    }

    /// Like [`AdminToken::read`], but if the file has just been changed, as by `chown -R`, this blocks
    /// until the server has replaced it.
    ///
    /// # Errors
    /// As for [`AdminToken::read`].
    pub fn read_current(data_dir: &Path) -> io::Result<AdminToken> {
        let (file, start) = (data_dir.join(TOKEN_FILE), Instant::now());
        let mut is_stale = false;
        loop {
            let is_changed = fs::metadata(&file).map(|it| {
                let changed = Duration::new(it.ctime().unsigned_abs(), it.ctime_nsec() as u32);
                let is_recent = (UNIX_EPOCH + changed)
                    .elapsed()
                    .is_ok_and(|age| age < REPLACE_TIMEOUT);
                is_recent && (it.ctime(), it.ctime_nsec()) != (it.mtime(), it.mtime_nsec())
            });
            let token = AdminToken::read(data_dir);
            // The file is briefly missing or empty while it is replaced.
            is_stale = is_changed.unwrap_or(false) || is_stale && token.is_err();
            if !is_stale || start.elapsed() >= REPLACE_TIMEOUT {
                return token;
            }
            std::thread::sleep(CHECK_INTERVAL / 20);
        }
    }

    fn parse(text: &str) -> Option<AdminToken> {
        let [FORMAT, secret, address, transport @ ("plain" | "tls")] =
            Vec::from_iter(text.split_whitespace())[..]
        else {
            return None;
        };
        Some(AdminToken {
            secret: secret.parse().ok()?,
            address: address.parse().ok()?,
            uses_tls: transport == "tls",
        })
    }
}

/// Returns a new secret.
///
/// # Errors
/// The system's random number generator fails.
pub fn generate_secret() -> io::Result<AdminSecret> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(AdminSecret::new(random))
}

/// Applies the setting `administrators`.
pub(crate) fn configure(server: &Server) {
    (server.shared.administrators).configure(server.config().administrators.clone());
}

/// A token whose file has been written.
struct Published {
    secret: AdminSecret,
    file: PathBuf,
    /// The file's [`stamp`] when it was written, unless its file system dictates the mode.
    stamp: Option<Stamp>,
}

/// The ctime also reveals a mode that was widened and restored.
type Stamp = (u32, i64, i64);

fn stamp(file: &Metadata) -> Stamp {
    (file.mode(), file.ctime(), file.ctime_nsec())
}

impl LocalToken for Published {
    fn secret(&self) -> &AdminSecret {
        &self.secret
    }

    fn is_private(&self) -> io::Result<bool> {
        let now = match fs::symlink_metadata(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            now => now?,
        };
        Ok(match self.stamp {
            Some(written) => written == stamp(&now),
            None => !is_exposed(&self.file, &now),
        })
    }
}

/// Whether other users can read a file despite the mode that was requested. A volume that is mounted for one of the
/// server's groups, as Kubernetes does for `fsGroup`, is meant for the server.
fn is_exposed(path: &Path, file: &Metadata) -> bool {
    let mut groups = getgroups().unwrap_or_default();
    groups.push(getegid());
    let is_own_group = groups.iter().any(|gid| gid.as_raw() == file.gid());
    let readers = if is_own_group { 0o004 } else { 0o044 };
    file.mode() & readers != 0 && !is_in_private_directory(path)
}

/// Writes the file for the current client port. A server also runs without it.
pub(crate) fn publish(server: &Server) {
    let _publishing = PUBLISHING.lock();
    replace(server);
}

/// Replaces a token that others may have read. It is refused from the moment of the change, and its open sessions end
/// here.
pub(crate) async fn watch(server: Weak<Server>) {
    let check = |server: &Server| {
        let token = || server.shared.administrators.local_token();
        let is_changed = || token().is_some_and(|it| it.is_private().is_ok_and(|is| !is));
        if is_changed() {
            let _publishing = PUBLISHING.lock();
            // The server may have been rewriting or removing the file.
            if is_changed() {
                replace(server);
            }
        }
    };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(server) = server.upgrade() else {
            return;
        };
        let _ = tokio::task::spawn_blocking(move || check(&server)).await;
    }
}

fn replace(server: &Server) {
    let administrators = &server.shared.administrators;
    let file = server.dirs.data_dir().join(TOKEN_FILE);
    let mut old = administrators.local_token();
    if old
        .take_if(|it| !it.is_private().unwrap_or(false))
        .is_some()
    {
        tracing::warn!(file = %file.display(), "the administrator token's file was changed, so other users may have read it; replacing the token");
    }
    // An existing file could have a wider mode, or be a link.
    let _ = fs::remove_file(&file);
    let written = write(server, &file, old.map(|it| it.secret().clone()));
    let token = written.unwrap_or_else(|error| {
        let _ = fs::remove_file(&file);
        tracing::warn!(file = %file.display(), %error, "cannot write the administrator token; administer the ensemble from another member");
        None
    });
    if let Some(token) = &token {
        administrators
            .local_secret
            .get_or_init(|| token.secret.clone());
    }
    administrators.set_local_token(token.map(|it| Arc::new(it) as _));
}

fn write(
    server: &Server,
    path: &Path,
    secret: Option<AdminSecret>,
) -> io::Result<Option<Published>> {
    let plain = server
        .client_address
        .read()
        .map(|address| (address, "plain"));
    let secure = server.tls_address().map(|address| (address, "tls"));
    let Some((mut address, transport)) = plain.or(secure) else {
        return Ok(None);
    };
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let secret = secret.map_or_else(generate_secret, Ok)?;
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    let created = file.metadata()?;
    if is_exposed(path, &created) {
        return Err(io::Error::other(
            "its file system lets other users read it: mount that with a private mode, or below a private directory",
        ));
    }
    file.write_all(format!("{FORMAT} {} {address} {transport}\n", secret.reveal()).as_bytes())?;
    // A network file system sets the ctime when the file is closed.
    drop(file);
    // With the mode of the creation, a change since then also invalidates the token.
    let (_, ctime, nanos) = stamp(&fs::symlink_metadata(path)?);
    Ok(Some(Published {
        secret,
        file: path.to_owned(),
        stamp: (created.mode() & 0o077 == 0).then_some((created.mode(), ctime, nanos)),
    }))
}

pub(crate) fn remove(server: &Server) {
    let _publishing = PUBLISHING.lock();
    server.shared.administrators.set_local_token(None);
    let _ = fs::remove_file(server.dirs.data_dir().join(TOKEN_FILE));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file system that ignores modes has no stamp, and reports the same mode for every file.
    #[test]
    fn a_dictated_mode_may_admit_only_the_servers_group() {
        use std::os::unix::fs::PermissionsExt;
        let chmod = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        };
        let dir = tempfile::tempdir_in("/tmp").unwrap();
        let token = Published {
            secret: AdminSecret::new([0; 16]),
            file: dir.path().join(TOKEN_FILE),
            stamp: None,
        };
        fs::write(&token.file, "").unwrap();
        std::os::unix::fs::chown(&token.file, None, Some(getegid().as_raw())).unwrap();
        for (dir_mode, mode, is_private) in [
            (0o755, 0o660, true),
            (0o755, 0o777, false),
            (0o700, 0o777, true),
        ] {
            chmod(dir.path(), dir_mode);
            chmod(&token.file, mode);
            assert_eq!(
                token.is_private().unwrap(),
                is_private,
                "{dir_mode:o} {mode:o}"
            );
        }
    }

    #[test]
    fn format_1_is_read() {
        let sample = "format=1 000102030405060708090a0b0c0d0e0f [::1]:2281 tls\n";
        let token = AdminToken::parse(sample).unwrap();
        assert_eq!(token.secret.reveal(), sample[9..41]);
        assert_eq!((token.address.port(), token.uses_tls), (2281, true));
        assert!(AdminToken::parse(&sample.replace("=1", "=2")).is_none());
        assert!(AdminToken::parse(&sample[..52]).is_none());
    }
}
