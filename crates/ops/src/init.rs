//! Writes the files of a new ensemble: a directory for each member, an administrator, and optionally certificates.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::pki::setting_line;
use crate::pki::{CertificateSubject, InitOptions, KeyKind};
use anyhow::{Context as _, Result, bail, ensure};
use zooid_store::AtomicFile;
use zooid_store::layout::INITIALIZE;

use crate::access::credentials;
use crate::shell;

/// The name of the first administrator, and of its client certificate.
const ADMINISTRATOR: &str = "admin";
/// The file with that administrator's secret.
pub(crate) const ADMIN_FILE: &str = "admin.token";
pub(crate) const CLIENT_PORT: u16 = 2181;
pub(crate) const QUORUM_PORT: u16 = 2888;
pub(crate) const ELECTION_PORT: u16 = 3888;
pub(crate) const HTTP_PORT: u16 = 8080;

/// An ensemble with one member on each host.
#[derive(Debug, Clone)]
pub struct NewEnsemble {
    /// The names of each host. Members connect to the first one.
    hosts: Vec<Vec<String>>,
    config_dir: PathBuf,
    data_dir: PathBuf,
    /// Whether clients and members must use TLS.
    pub tls: bool,
    /// Whether members authenticate each other with a shared password.
    pub quorum_sasl: bool,
    /// Whether the hosts do not have the addresses under which the other members reach them.
    pub is_behind_nat: bool,
}

/// The files that the first administrator connects with.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AdministratorFiles {
    /// The secret.
    pub secret: PathBuf,
    /// The CA certificate and the client certificate.
    pub tls: Option<(PathBuf, PathBuf)>,
}

impl NewEnsemble {
    /// Validates the hosts, each a comma-separated list of names, and the directories that they will use.
    ///
    /// # Errors
    /// A host is invalid, repeated or unreachable for the others, or a path cannot appear in the configuration.
    pub fn new(hosts: &[String], config_dir: &Path, data_dir: &Path) -> Result<NewEnsemble> {
        ensure!(!hosts.is_empty(), "an ensemble needs at least one host");
        let parsed = hosts.iter().map(|host| crate::pki::names::hosts(host));
        let hosts: Vec<_> = parsed
            .collect::<Result<_, _>>()
            .map_err(anyhow::Error::msg)?;
        let mut seen = BTreeSet::new();
        for host in hosts.iter().map(|names| names[0].to_lowercase()) {
            let ip = host.parse::<IpAddr>().ok();
            ensure!(
                !host.contains('*') && !ip.is_some_and(|ip| ip.is_unspecified()),
                "{host} is a wildcard: use a name or address that the other members can connect to"
            );
            ensure!(
                host.parse::<u64>().is_err(),
                "{host} is not a host name: list the hosts with spaces between them, as in `zooid init zk1 zk2 zk3`"
            );
            let is_loopback = host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
            ensure!(
                seen.insert(host.clone()) && (!is_loopback || hosts.len() == 1),
                "{host}: each member needs a host of its own; `zooid dev` runs three members on this machine"
            );
        }
        for dir in [config_dir, data_dir] {
            // java.env is a shell script, and its flags are split at spaces.
            let text = dir.display().to_string();
            ensure!(
                dir.is_absolute() && shell::quote(&text) == text,
                "{text:?}: expected an absolute path on the hosts, without spaces or special characters"
            );
        }
        Ok(NewEnsemble {
            hosts,
            config_dir: config_dir.components().collect(),
            data_dir: data_dir.components().collect(),
            tls: false,
            quorum_sasl: false,
            is_behind_nat: false,
        })
    }

    /// Returns the hosts in the order of their server IDs, which start at 1. Each also names its directory.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|names| names[0].as_str())
    }

    /// Returns the connection string for clients.
    pub fn servers(&self) -> String {
        self.addresses(self.client_port()).join(",")
    }

    /// Returns the comma-separated addresses of the HTTP ports.
    pub fn http_servers(&self) -> String {
        let scheme = if self.tls { "https://" } else { "" };
        let addresses = self.addresses(HTTP_PORT).into_iter();
        Vec::from_iter(addresses.map(|address| format!("{scheme}{address}"))).join(",")
    }

    /// Creates `dir` with all files, and passes the administrator's to `register`.
    ///
    /// # Errors
    /// `dir` exists, a file cannot be written, or `register` fails. The new directory is then removed.
    pub fn create(
        &self,
        dir: &Path,
        register: impl FnOnce(AdministratorFiles) -> Result<()>,
    ) -> Result<()> {
        let shown = dir.display();
        match DirBuilder::new().mode(0o700).create(dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => bail!(
                "{shown} already exists: choose another --name or --dir, or extend a running ensemble with `zooid member add`"
            ),
            created => created.with_context(|| format!("cannot create {shown}"))?,
        }
        self.write(dir).and_then(register).inspect_err(|_| {
            let _ = fs::remove_dir_all(dir);
        })
    }

    fn write(&self, dir: &Path) -> Result<AdministratorFiles> {
        let settings = create_administrator(dir)? + &self.settings()?;
        let certificates = self.tls.then(|| self.issue_certificates(dir)).transpose()?;
        let jaas = self.quorum_sasl.then(quorum_logins).transpose()?;
        for (index, host) in self.hosts().enumerate() {
            let member = dir.join(host);
            ensure!(
                !member.exists(),
                "the name {host} is reserved: use the host's full name"
            );
            write_member(
                &member,
                index + 1,
                &self.config_dir,
                &self.data_dir,
                &settings,
            )?;
            let conf = member.join("conf");
            if let Some(files) = &certificates {
                let (_, stem, _) = &files.issued[index];
                let read = |name: &str| fs::read_to_string(files.dir.join(name));
                write_private(&conf, "member.pem", &read(&format!("{stem}.pem"))?)?;
                write_private(&conf, "ca.pem", &read("ca.pem")?)?;
            }
            if let Some(jaas) = &jaas {
                write_private(&conf, "jaas.conf", jaas)?;
                let script = format!(
                    "SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -Djava.security.auth.login.config={}\"\n",
                    self.config_dir.join("jaas.conf").display()
                );
                write_private(&conf, "java.env", &script)?;
            }
        }
        let certificate = format!("{ADMINISTRATOR}.pem");
        Ok(AdministratorFiles {
            secret: dir.join(ADMIN_FILE),
            tls: certificates.map(|files| (files.dir.join("ca.pem"), files.dir.join(certificate))),
        })
    }

    fn issue_certificates(&self, dir: &Path) -> Result<crate::pki::GeneratedFiles> {
        crate::pki::init(&InitOptions {
            dir: dir.join("tls"),
            members: Vec::from_iter(self.hosts.iter().cloned().map(CertificateSubject::Member)),
            clients: vec![CertificateSubject::Client(ADMINISTRATOR.to_owned())],
            ensemble: None,
            days: crate::pki::DEFAULT_VALIDITY_DAYS,
            key_kind: KeyKind::Ec,
            renew: false,
        })
    }

    /// Returns the security settings and the membership.
    fn settings(&self) -> Result<String> {
        let mut text = String::new();
        if self.tls {
            let path = |name| self.config_dir.join(name).display().to_string();
            text += "\n";
            text += &crate::pki::store_settings(&path("member.pem"), &path("ca.pem"));
            text += "# The HTTP port accepts HTTPS too.\nadmin.portUnification=true\n";
            text +=
                "# No client can take over the session of another.\nsession.secretPasswords=true\n";
        }
        if self.quorum_sasl {
            text += "\n# The members' password is in jaas.conf, which java.env names.\n\
                     quorum.auth.enableSasl=true\n\
                     quorum.auth.learnerRequireSasl=true\n\
                     quorum.auth.serverRequireSasl=true\n";
        }
        // Curator would replace its connect string by the client addresses in the `server.N` lines.
        let key = if self.tls {
            "secureClientPort"
        } else {
            "clientPort"
        };
        writeln!(text, "\n{key}={}", self.client_port())?;
        if self.is_behind_nat {
            text += "\n# The hosts are behind NAT. This also lets a clone of a member join, so never start one in this network.\n\
                     quorumListenOnAllIPs=true\n";
        }
        text += "\n# After the first start, change the members only with `zooid member`.\n";
        for (id, address) in (1..).zip(self.addresses(QUORUM_PORT)) {
            writeln!(text, "server.{id}={address}:{ELECTION_PORT}")?;
        }
        Ok(text)
    }

    fn client_port(&self) -> u16 {
        match self.tls {
            true => crate::pki::CLIENT_PORT,
            false => CLIENT_PORT,
        }
    }

    fn addresses(&self, port: u16) -> Vec<String> {
        let address = |host: &str| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        self.hosts().map(address).collect()
    }
}

/// Writes the first administrator's secret to `dir`, and returns the setting with its hash.
pub(crate) fn create_administrator(dir: &Path) -> Result<String> {
    let secret = credentials::generate()?;
    write_private(dir, ADMIN_FILE, &format!("{}\n", secret.reveal()))?;
    Ok(credentials::config_line(ADMINISTRATOR, &secret) + "\n")
}

/// Writes `dir/conf` and `dir/data`, which the member will find at `config_dir` and `data_dir`.
pub(crate) fn write_member(
    dir: &Path,
    id: usize,
    config_dir: &Path,
    data_dir: &Path,
    settings: &str,
) -> Result<()> {
    let config = format!(
        "# `zooid check-config FILE` explains each setting, and `zooid reload` applies changes.\n\
         {}\
         tickTime=2000\n\
         initLimit=10\n\
         syncLimit=5\n\
         reconfigEnabled=true\n\
         standaloneEnabled=false\n\
         # An empty member founds an ensemble only with the file `initialize`, which its first start removes.\n\
         db.autocreate=false\n\
         \n\
         # Authentication is optional for clients. `zooid user add` adds users.\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         {}\
         {settings}",
        setting_line("dataDir", &data_dir.to_string_lossy()),
        setting_line(
            "sasl.passwordFile",
            &config_dir.join("users").to_string_lossy()
        ),
    );
    write_private(&dir.join("conf"), "zoo.cfg", &config)?;
    write_private(&dir.join("conf"), "users", "")?;
    write_private(&dir.join("data"), INITIALIZE, "")?;
    write_private(&dir.join("data"), "myid", &format!("{id}\n"))
}

/// Returns a JAAS file with a random password that all members share.
fn quorum_logins() -> Result<String> {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let password = credentials::generate()?.reveal();
    Ok(format!(
        "QuorumServer {{\n    {module}\n    user_member=\"{password}\";\n}};\n\
         QuorumLearner {{\n    {module}\n    username=\"member\"\n    password=\"{password}\";\n}};\n"
    ))
}

/// Writes a file that only this user can read, and creates its directory.
fn write_private(dir: &Path, name: &str, text: &str) -> Result<()> {
    let path = dir.join(name);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created
        .and_then(|()| AtomicFile::replace(&path, text.as_bytes(), 0o600))
        .with_context(|| format!("cannot write {}", path.display()))
}
