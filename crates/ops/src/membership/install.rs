//! Writes the files of an invited server before it starts.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, lchown};
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context as _, Error, bail, ensure};
use zooid_config::{
    Config, ConfigSources, Member, Membership, examine, properties, stored_membership_path,
    with_dynamic_file_for, with_setting,
};
use zooid_proto::address;
use zooid_runtime::control::export_settings::{SCRIPTS, SettingsTemplate};
use zooid_runtime::ensemble::config_files::ConfigFiles;
use zooid_runtime::record_used_invitation;
use zooid_runtime::settings::storage_options::directories;
use zooid_runtime::startup::admission::{ADMISSION_FILE, Admission};
use zooid_runtime::startup::claim;
use zooid_runtime::startup::open::has_data;
use zooid_store::{AtomicFile, OsFileSystem};

use super::invitation::{Invitation, JoinToken};
use crate::shell::quote;
use crate::storage::files::{create_dirs, membership_files, with_owner};

/// The file in the data directory with the ID of the installed invitation.
const INSTALLED_FILE: &str = "zooid.invitation";

/// The settings that can name an interface of the member's own host.
const BIND_SETTINGS: [&str; 4] = [
    "clientPortAddress",
    "secureClientPortAddress",
    "admin.serverAddress",
    "metricsProvider.httpHost",
];

/// Fetches an invitation, and writes the configuration `file`, the files that it refers to and
/// `myid`. It does nothing if that invitation is installed already.
///
/// # Errors
/// The invitation is unavailable or for another host, or this host has another server's data.
pub fn install(token: &JoinToken, file: &Path, data_dir: Option<&Path>) -> anyhow::Result<()> {
    let (file, data_dir) = (&absolute(file)?, data_dir.map(absolute).transpose()?);
    let old_text = std::fs::read(file).ok();
    let old = old_text.as_ref().and_then(|text| parse(file, text).ok());
    let installed = old
        .as_ref()
        .and_then(|old| std::fs::read(old.data_dir.join(INSTALLED_FILE)).ok());
    if installed.is_some_and(|id| id == token.id()) {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let invitation = runtime.block_on(token.redeem())?;
    let (id, template) = (invitation.server_id, &invitation.template);
    let mut membership = Membership::parse(&invitation.membership, true)?;
    if let Some(admission) = &invitation.admission {
        list_as_observer(&mut membership, admission)?;
    }
    let own = membership
        .members
        .get(&id)
        .context("the invitation does not list this server")?;

    let keeps_settings =
        invitation.admission.is_none() && old.as_ref().is_some_and(|it| it.membership.is_some());
    let (mut text, mut files) = match &old_text {
        Some(text) if keeps_settings => (text.clone(), Vec::new()),
        _ => instantiate(template, file, data_dir.as_deref(), &membership, own),
    };
    if let Some(dir) = &data_dir {
        text = with_setting(&text, "dataDir", Some(&dir.to_string_lossy()));
    }
    if !keeps_settings || invitation.has_moved {
        text = with_bind_host(text, &own.addresses[0].host);
        if let Some(certificate) = &invitation.certificate {
            let path = file.with_file_name("member.pem");
            for setting in &certificate.settings {
                text = with_key_store(text, setting, &path);
            }
            files.push((path, certificate.pem.clone().into_bytes()));
        }
    }
    // Only this host may be behind NAT.
    if old_text.as_deref().is_some_and(listens_on_all) {
        text = with_setting(&text, LISTEN_ON_ALL, Some("true"));
    }
    let config = parse(file, &text)?;
    for config in old.iter().chain([&config]) {
        check_data(config, file, &invitation)?;
    }
    check_host(own, &membership, &text, file)?;
    adopt_new_disk(&config.data_dir, file)
        .with_context(|| format!("cannot set the owner of {}", config.data_dir.display()))?;
    if keeps_settings {
        // Overrides and passwords can be in the data directory, and so be lost with the disk.
        let relocate = |path: &Path| {
            let relative = path.strip_prefix(&template.data_dir).ok()?;
            Some(config.data_dir.join(relative))
        };
        files.extend(template.files.iter().filter_map(|(path, content)| {
            let target = relocate(path).filter(|target| !target.exists())?;
            Some((target, copy_of(path, content, relocate)))
        }));
    }

    // The server must not take the inviter's lines for edits of those that it had on this host before.
    for name in [zooid_config::LAST_READ_FILE, zooid_config::EDITS_FILE] {
        let path = config.data_dir.join(name);
        if !keeps_settings && path.exists() {
            std::fs::remove_file(&path)
                .with_context(|| format!("cannot remove {}", path.display()))?;
        }
    }
    if old_text.as_ref() != Some(&text) {
        let backup = file.with_extension("cfg.before-join");
        files.extend(
            old_text
                .filter(|_| !backup.exists())
                .map(|text| (backup, text)),
        );
        files.push((file.clone(), text));
    }
    files.push((config.data_dir.join("myid"), format!("{id}\n").into_bytes()));
    for (path, content) in &files {
        write(path, content)
            .context("--join needs a user who may write the configuration, or another --config")?;
    }
    if !keeps_settings && !has_data(&config)? {
        // The memberships of the host's former server would make the new lines look like an edit.
        let base = stored_membership_path(Some(file), &config.data_dir);
        zooid_runtime::ensemble::config_files::retire(
            &zooid_store::OsFileSystem,
            &base,
            "join",
            None,
            |_| true,
        )?;
    }
    if let Some(admission) = &invitation.admission {
        admission.write(&config.data_dir)?;
        share_with_server(&config.data_dir.join(ADMISSION_FILE), &config.data_dir)?;
    } else if config
        .membership
        .as_ref()
        .is_none_or(|it| it.version < membership.version)
    {
        store(&config, id, &membership)?;
    }
    for path in files.iter().map(|(path, _)| path).chain([file]) {
        share_with_server(path, &config.data_dir)?;
    }
    // Storing the membership creates a dynamic file, which the server must read too.
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let dynamic = parse(file, &text)?.dynamic_config_file;
    for path in membership_files(&config.data_dir).chain(dynamic) {
        share_with_server(&path, &config.data_dir)?;
    }
    if invitation.admission.is_none() {
        let holders = record_used_invitation(&config.data_dir, token.id(), token.contacts.clone())
            .with_context(|| format!("cannot write to {}", config.data_dir.display()))?;
        share_with_server(&holders, &config.data_dir)?;
    }
    // This comes last, so that an interrupted installation is repeated.
    let installed = config.data_dir.join(INSTALLED_FILE);
    write(&installed, &token.id())?;
    share_with_server(&installed, &config.data_dir)
}

/// A new file system belongs to root. Gives it to the service's user, whose primary group owns the configuration `file`.
fn adopt_new_disk(data_dir: &Path, file: &Path) -> std::io::Result<()> {
    let (Ok(dir), Ok(file)) = (data_dir.metadata(), file.metadata()) else {
        return Ok(());
    };
    if !rustix::process::geteuid().is_root() || dir.uid() != 0 || file.gid() == 0 {
        return Ok(());
    }
    let is_empty = data_dir
        .read_dir()?
        .all(|it| it.is_ok_and(|it| it.file_name() == "lost+found"));
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let users = accounts.lines().filter_map(|line| {
        let mut ids = line.split(':').skip(2).map(|it| it.parse().ok());
        ids.next()?.filter(|_| ids.next() == Some(Some(file.gid())))
    });
    if is_empty && let [user] = Vec::from_iter(users)[..] {
        chown(data_dir, Some(user), Some(file.gid()))?;
        std::fs::set_permissions(data_dir, Permissions::from_mode(0o750))?;
    }
    Ok(())
}

/// When root prepares the host for a service, gives a file in the data directory to that directory's
/// owner, and lets its group read any other.
fn share_with_server(path: &Path, data_dir: &Path) -> anyhow::Result<()> {
    let share = || {
        let server = std::fs::metadata(data_dir)?;
        if !rustix::process::geteuid().is_root() || server.uid() == 0 {
            return Ok(());
        }
        if path.starts_with(data_dir) {
            return lchown(path, Some(server.uid()), Some(server.gid()));
        }
        chown(path, None, Some(server.gid()))?;
        std::fs::set_permissions(path, Permissions::from_mode(0o640))
    };
    share().with_context(|| format!("cannot set the owner of {}", path.display()))
}

/// Lets a server start that stopped before its admission, with a membership that omits it.
///
/// # Errors
/// The admission cannot be read, or the membership cannot be written.
pub fn resume_admission(config: &Config) -> anyhow::Result<()> {
    let admission = Admission::read(&config.data_dir).with_context(|| {
        format!(
            "cannot read {}",
            config.data_dir.join(ADMISSION_FILE).display()
        )
    })?;
    if let (Some(admission), Some(id)) = (admission, config.my_id)
        && let Some(stored) = &config.membership
        && stored.version > 0
        && !stored.members.contains_key(&id)
    {
        let mut membership = stored.clone();
        list_as_observer(&mut membership, &admission)?;
        store(config, id, &membership)?;
    }
    Ok(())
}

/// A server starts only if its membership lists it.
fn list_as_observer(membership: &mut Membership, admission: &Admission) -> anyhow::Result<()> {
    zooid_config::list_as_observer(membership, &admission.member().map_err(Error::msg)?);
    Ok(())
}

fn store(config: &Config, id: i64, membership: &Membership) -> anyhow::Result<()> {
    let files = ConfigFiles::find(config.file.as_deref(), &config.data_dir, id, &OsFileSystem);
    Ok(files.commit(&OsFileSystem, &membership.to_string())?)
}

/// Adapts another member's settings to this one. Returns `zoo.cfg` and the other files to write.
fn instantiate(
    template: &SettingsTemplate,
    file: &Path,
    data_dir: Option<&Path>,
    membership: &Membership,
    own: &Member,
) -> (Vec<u8>, Vec<(PathBuf, Vec<u8>)>) {
    let (old_dir, new_dir) = (template.path.with_file_name(""), file.with_file_name(""));
    let relocate = |path: &Path| {
        let moves = [
            (&template.data_dir, data_dir.unwrap_or(&template.data_dir)),
            (&old_dir, &new_dir),
        ];
        (moves.iter()).find_map(|(from, to)| Some(to.join(path.strip_prefix(from).ok()?)))
    };
    let mut text = with_dynamic_file_for(&template.text, "", Some(own));
    for key in ["dynamicConfigFile", "availabilityZone", "leaderPriority"] {
        text = with_setting(&text, key, None);
    }
    text = with_setting(&text, "dataDir", Some(&template.data_dir.to_string_lossy()));
    if membership.participants() == 1 {
        // After a recovery, only the inviter's stored membership says so.
        text = with_setting(&text, "standaloneEnabled", Some("false"));
    }
    text = with_relocated_paths(text, relocate);
    text.extend(format!("{}\n", membership.dynamic_file(false)).bytes());

    let files = template.files.iter().filter_map(|(path, content)| {
        // A file in another directory may belong to other programs too, so it is not replaced.
        let target = relocate(path).or_else(|| (!path.exists()).then(|| path.clone()))?;
        let script = str::from_utf8(content)
            .ok()
            .filter(|_| SCRIPTS.iter().any(|it| path.ends_with(it)));
        let script =
            script.map(|it| it.replace(&*old_dir.to_string_lossy(), &new_dir.to_string_lossy()));
        let content = match script {
            Some(script) => script.into_bytes(),
            None => copy_of(path, content, relocate),
        };
        Some((target, content))
    });
    (text, files.collect())
}

/// The content of another member's file for this one. Overrides can name files in its directories, and its priority.
fn copy_of(path: &Path, content: &[u8], relocate: impl Fn(&Path) -> Option<PathBuf>) -> Vec<u8> {
    match path.ends_with(zooid_config::OVERRIDES_FILE) {
        true => {
            let lines = content.split_inclusive(|&byte| byte == b'\n');
            let shared =
                lines.filter(|line| !String::from_utf8_lossy(line).contains(" leaderPriority="));
            with_relocated_paths(shared.flatten().copied().collect(), relocate)
        }
        false => content.to_vec(),
    }
}

fn with_relocated_paths(mut text: Vec<u8>, relocate: impl Fn(&Path) -> Option<PathBuf>) -> Vec<u8> {
    for entry in properties::parse(&text).unwrap_or_default() {
        let old = Path::new(entry.value.trim());
        if let Some(new) = relocate(old).filter(|new| new != old) {
            text = with_setting(&text, &entry.key, Some(&new.to_string_lossy()));
        }
    }
    text
}

fn with_bind_host(mut text: Vec<u8>, host: &str) -> Vec<u8> {
    for entry in properties::parse(&text).unwrap_or_default() {
        if BIND_SETTINGS.contains(&entry.key.as_str()) && is_remote(entry.value.trim()) {
            text = with_setting(&text, &entry.key, Some(host));
        }
    }
    text
}

fn with_key_store(mut text: Vec<u8>, setting: &str, path: &Path) -> Vec<u8> {
    let setting = setting.trim_start_matches("zookeeper.");
    for suffix in ["type", "password", "passwordPath"] {
        text = with_setting(&text, &setting.replace("location", suffix), None);
    }
    with_setting(&text, setting, Some(&path.to_string_lossy()))
}

/// Refuses to take over a running server, or the data of another one.
fn check_data(config: &Config, file: &Path, invitation: &Invitation) -> anyhow::Result<()> {
    if !has_data(config)? {
        return Ok(());
    }
    let (id, dirs) = (invitation.server_id, directories(config));
    claim::check(&dirs, &OsFileSystem)?;
    // A package starts a standalone server, which leaves an empty snapshot.
    let snapshots = dirs.snapshots(&OsFileSystem)?;
    if dirs.logs(&OsFileSystem)?.is_empty() && snapshots.iter().all(|it| it.zxid == 0) {
        return Ok(());
    }
    let is_own = match invitation.admission {
        Some(_) => config.my_id == Some(id) && config.data_dir.join(ADMISSION_FILE).exists(),
        None => config.my_id.is_none_or(|stored| stored == id),
    };
    ensure!(
        is_own,
        "cannot set up server.{id}, because {} has the data of another server or a removed one: choose another --config and \
         --data-dir, or move that data aside with `zooid reset -c {}`",
        config.data_dir.display(),
        quote(file.display())
    );
    Ok(())
}

const LISTEN_ON_ALL: &str = "quorumListenOnAllIPs";

fn listens_on_all(text: &[u8]) -> bool {
    let entries = properties::parse(text).unwrap_or_default();
    (entries.iter())
        .any(|it| it.key == LISTEN_ON_ALL && it.value.trim().eq_ignore_ascii_case("true"))
}

/// Refuses the wrong host, which would become a voter that no member can reach.
fn check_host(
    own: &Member,
    membership: &Membership,
    text: &[u8],
    file: &Path,
) -> anyhow::Result<()> {
    let peer = &own.addresses[0];
    // Behind NAT, the listed address is not local. On the host of another member, that is no explanation.
    let mut hosts = (membership.members.values())
        .flat_map(|it| &it.addresses)
        .map(|it| &it.host);
    let is_listed_host = hosts.any(|host| {
        !address::is_wildcard(host) && TcpListener::bind((address::resolvable(host), 0)).is_ok()
    });
    let host = if listens_on_all(text) && !is_listed_host {
        "0.0.0.0"
    } else {
        address::resolvable(&peer.host)
    };
    if let Err(error) = TcpListener::bind((host, peer.election_port)) {
        let nat = match error.kind() == ErrorKind::AddrNotAvailable && !is_listed_host {
            true => format!(
                ". If that address leads here through NAT, first add {LISTEN_ON_ALL}=true to {}",
                file.display()
            ),
            false => String::new(),
        };
        bail!(
            "cannot listen on {} for server.{}: {error}. Run this command on that host, with its old server stopped{nat}",
            address::join(&peer.host, peer.election_port),
            own.id
        );
    }
    Ok(())
}

fn is_remote(host: &str) -> bool {
    let bound = TcpListener::bind((address::resolvable(host), 0));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// Reads a configuration whose other files may not exist yet.
fn parse(file: &Path, text: &[u8]) -> anyhow::Result<Config> {
    let sources = ConfigSources {
        file: Some(file.to_owned()),
        text: Some(text.to_vec()),
        ..ConfigSources::default()
    };
    examine(sources)
        .config
        .context("cannot parse the ensemble's configuration")
}

fn write(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    let replace = || {
        path.parent().map_or(Ok(()), create_dirs)?;
        // The file may contain passwords, so it does not inherit the mode of a packaged one.
        let mut file = AtomicFile::create_like(path, None, 0o600)?;
        std::io::Write::write_all(&mut file, content)?;
        file.commit()
    };
    (replace().map_err(|error| with_owner(error, path)))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_overrides_name_the_new_members_own_files() {
        let relocate = |path: &Path| Some(Path::new("/two").join(path.strip_prefix("/one").ok()?));
        let text = b"maxCnxns=5\nsasl.passwordFile=/one/zooid.users\n";
        assert_eq!(
            copy_of(Path::new("/one/zooid.overrides.cfg"), text, relocate),
            b"maxCnxns=5\nsasl.passwordFile=/two/zooid.users\n"
        );
        let text = b"#format4 leaderPriority=10\nmaxCnxns=5\n";
        assert_eq!(
            copy_of(Path::new("/one/zooid.overrides.cfg"), text, relocate),
            b"maxCnxns=5\n"
        );
        assert_eq!(copy_of(Path::new("/one/zooid.users"), text, relocate), text);
    }
}
