//! The context file, which stores the addresses and credential files of named ensembles.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use serde::{Deserialize, Serialize};
use zooid_client::internal::{is_srv, split_chroot, validate_connect_string};
use zooid_proto::address;
use zooid_proto::address::is_loopback;
use zooid_proto::admin::AdminSecret;
use zooid_store::AtomicFile;

use crate::profile::{
    Certificate, Credentials, Identity, Mechanism, Password, Profile, parse_session_timeout,
};
use crate::text;

/// The format version that this release reads and writes.
const FORMAT_VERSION: u32 = 1;
/// The file's path below the user's configuration directory.
pub(crate) const DEFAULT_PATH: &str = "zooid/contexts.json";

/// The connection settings of one ensemble. Secrets are stored as paths, never as values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// Name of the context.
    pub name: String,
    /// Client addresses of the ensemble, with an optional chroot.
    #[arg(long, value_name = "HOST:PORT,...")]
    pub server: String,
    /// HTTP addresses of the ensemble, which `zooid changes` and the source of a link need.
    #[arg(long, value_name = "HOST:PORT,...")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    http_server: Option<String>,
    /// Session timeout, such as 30s.
    #[arg(long, value_name = "DURATION")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session_timeout: Option<String>,
    /// Use TLS and trust the system's CAs.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tls: bool,
    /// Use TLS and trust the CAs in FILE.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_ca: Option<PathBuf>,
    /// Use TLS and present the client certificate in FILE.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate, if it is in a separate file.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<PathBuf>,
    /// Read the key store and trust store password from FILE.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    store_password_file: Option<PathBuf>,
    /// Authenticate with SASL as USER.
    #[arg(long, value_name = "USER")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sasl: Option<String>,
    /// SASL mechanism [default: digest-md5].
    #[arg(long, value_parser = Mechanism::value_parser(), ignore_case = true, value_name = "NAME")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sasl_mechanism: Option<Mechanism>,
    /// Read the SASL password from FILE.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_file: Option<PathBuf>,
    /// Authenticate with the Kerberos ticket from kinit.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    kerberos: bool,
    /// Read addAuth credentials from FILE, one SCHEME:ID per line.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    auth_file: Option<PathBuf>,
    /// Authenticate as the administrator whose secret is in FILE (see `zooid admin`).
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    admin_file: Option<PathBuf>,
    /// Properties file of a Java client.
    #[arg(long, value_name = "FILE")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_configuration: Option<PathBuf>,
}

impl Context {
    /// Creates a context without TLS or credentials.
    pub fn new(name: impl Into<String>, servers: impl Into<String>) -> Context {
        Context {
            name: name.into(),
            server: servers.into(),
            ..Context::default()
        }
    }

    /// Sets the file that [`save_secret`] wrote.
    #[must_use]
    pub fn with_admin_file(mut self, file: impl Into<PathBuf>) -> Context {
        self.admin_file = Some(file.into());
        self
    }

    /// Sets the HTTP addresses.
    #[must_use]
    pub fn with_http_server(mut self, servers: impl Into<String>) -> Context {
        self.http_server = Some(servers.into());
        self
    }

    /// Enables TLS with the CAs in `file`.
    #[must_use]
    pub fn with_tls_ca(mut self, file: impl Into<PathBuf>) -> Context {
        self.tls_ca = Some(file.into());
        self
    }

    /// Sets the client certificate, and its key if that is in a separate file.
    #[must_use]
    pub fn with_certificate(mut self, cert: impl Into<PathBuf>, key: Option<PathBuf>) -> Context {
        (self.cert, self.key) = (Some(cert.into()), key);
        self
    }

    /// Lists the security features that the context configures, such as `tls` and `sasl:bob`.
    pub fn security_summary(&self) -> Vec<String> {
        let features = [
            (
                self.tls || self.tls_ca.is_some() || self.cert.is_some(),
                "tls",
            ),
            (self.cert.is_some(), "cert"),
            (self.admin_file.is_some(), "admin"),
            (self.kerberos, "kerberos"),
            (self.auth_file.is_some(), "auth-file"),
            (self.client_configuration.is_some(), "client-configuration"),
        ];
        let features = features.iter().filter(|(is_set, _)| *is_set);
        let sasl = self.sasl.iter().map(|user| format!("sasl:{user}"));
        features
            .map(|(_, name)| (*name).to_owned())
            .chain(sasl)
            .collect()
    }

    /// Returns the client addresses on other hosts that would receive a secret or password without TLS.
    pub fn plaintext_recipients(&self) -> Vec<String> {
        let uses_tls = self.profile(Path::new("")).is_ok_and(|it| it.uses_tls());
        if uses_tls || self.admin_file.is_none() && self.auth_file.is_none() {
            return Vec::new();
        }
        // The records can name any host later.
        if is_srv(&self.server) {
            return vec![split_chroot(&self.server).0.to_owned()];
        }
        let mut servers = zooid_client::servers(&self.server).unwrap_or_default();
        servers.retain(|it| address::split(it).is_none_or(|(host, _)| !is_loopback(host)));
        servers
    }

    /// Returns an administrator's context with other client addresses. Any other context may list a subset on purpose,
    /// and a `dns-srv://` name follows its records.
    pub fn moved_to(&self, servers: &[String]) -> Option<Context> {
        if self.admin_file.is_none() || servers.is_empty() || is_srv(&self.server) {
            return None;
        }
        let old = zooid_client::servers(&self.server).ok()?;
        // The HTTP addresses follow only if they are one port on each of the old hosts.
        let http_server = self.http_server.as_deref().and_then(|list| {
            let scheme = list.find("://").map_or("", |at| &list[..at + 3]);
            let port = list.rsplit(':').next()?.parse().ok()?;
            let on = |servers: &[String]| {
                let hosts = servers.iter().map(|it| zooid_probe::hosts::host_of(it));
                Vec::from_iter(hosts.map(|host| format!("{scheme}{}", address::join(host, port))))
                    .join(",")
            };
            (on(&old) == list).then(|| on(servers))
        });
        Some(Context {
            server: servers.join(",") + split_chroot(&self.server).1,
            http_server: http_server.or(self.http_server.clone()),
            ..self.clone()
        })
    }

    /// Makes every path absolute, so that the context works from any directory.
    fn make_paths_absolute(&mut self) -> anyhow::Result<()> {
        let paths = [
            &mut self.tls_ca,
            &mut self.cert,
            &mut self.key,
            &mut self.store_password_file,
            &mut self.password_file,
            &mut self.auth_file,
            &mut self.admin_file,
            &mut self.client_configuration,
        ];
        for path in paths.into_iter().flatten() {
            // Symbolic links are kept: Kubernetes rotates secrets by replacing them.
            *path = std::path::absolute(&*path)?;
            std::fs::metadata(&*path).with_context(|| format!("cannot read {}", path.display()))?;
        }
        Ok(())
    }

    fn validate(&self) -> anyhow::Result<()> {
        let is_name_char = |c: char| c.is_alphanumeric() || "-_.@:/".contains(c);
        ensure!(
            self.name.starts_with(char::is_alphanumeric) && self.name.chars().all(is_name_char),
            "a name starts with a letter or digit and contains only those and - _ . @ : /"
        );
        validate_connect_string(&self.server).context("server")?;
        ensure!(
            self.http_server
                .as_ref()
                .is_none_or(|list| !list.trim().is_empty()),
            "http_server is empty"
        );
        ensure!(
            self.key.is_none() || self.cert.is_some(),
            "key requires cert"
        );
        ensure!(
            self.sasl.is_some() || (self.password_file.is_none() && self.sasl_mechanism.is_none()),
            "password_file and sasl_mechanism require sasl"
        );
        ensure!(
            !(self.kerberos && self.sasl.is_some()),
            "sasl and kerberos exclude each other"
        );
        self.profile(Path::new("")).map(drop)
    }

    /// Returns the context's settings. Relative paths are resolved against `directory`.
    pub(crate) fn profile(&self, directory: &Path) -> anyhow::Result<Profile> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| directory.join(path));
        let timeout = self.session_timeout.as_deref().map(parse_session_timeout);
        let user = self.sasl.clone().map(Identity::User);
        let key = path(&self.key);
        Ok(Profile {
            servers: Some(self.server.clone()),
            http_servers: self.http_server.clone(),
            session_timeout: timeout
                .transpose()
                .map_err(|why| anyhow!("session_timeout: {why}"))?,
            tls: self.tls,
            tls_ca: path(&self.tls_ca),
            certificate: path(&self.cert).map(|cert| Certificate { cert, key }),
            store_password: path(&self.store_password_file).map(Password::File),
            identity: user.or(self.kerberos.then_some(Identity::Kerberos)),
            mechanism: self.sasl_mechanism,
            password: path(&self.password_file).map(Password::File),
            auth: Vec::from_iter(path(&self.auth_file).map(Credentials::File)),
            admin_file: path(&self.admin_file),
            client_configuration: path(&self.client_configuration),
        })
    }
}

/// Writes an administrator's secret to a file that only its owner can read.
///
/// # Errors
/// The file cannot be written.
pub fn save_secret(path: &Path, secret: &AdminSecret) -> anyhow::Result<()> {
    let text = secret.reveal() + "\n";
    AtomicFile::replace(path, text.as_bytes(), 0o600)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// The contents of the context file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ContextFile {
    version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    contexts: Vec<Context>,
}

impl Default for ContextFile {
    fn default() -> ContextFile {
        ContextFile {
            version: FORMAT_VERSION,
            current: None,
            contexts: Vec::new(),
        }
    }
}

impl ContextFile {
    pub(crate) fn load(path: &Path) -> anyhow::Result<ContextFile> {
        ContextFile::parse(&text::read(path)?)
            .with_context(|| format!("invalid context file {}", path.display()))
    }

    /// Reads the file. A missing file has no contexts.
    ///
    /// # Errors
    /// The file is unreadable, or it has an unknown key, an invalid value or another format version.
    pub fn load_or_default(path: &Path) -> anyhow::Result<ContextFile> {
        match path.try_exists() {
            Ok(false) => Ok(ContextFile::default()),
            _ => ContextFile::load(path),
        }
    }

    fn parse(text: &str) -> anyhow::Result<ContextFile> {
        #[derive(Deserialize)]
        #[serde(expecting = "an object with the keys version and contexts")]
        struct Header {
            version: u32,
        }
        // The version is checked first, because a later format may have keys that this one rejects.
        let Header { version } = serde_json::from_str(text)?;
        ensure!(
            version == FORMAT_VERSION,
            "format version {version} is not supported: this release reads version {FORMAT_VERSION}"
        );
        let file: ContextFile = serde_json::from_str(text)?;
        for (index, context) in file.contexts.iter().enumerate() {
            let name = &context.name;
            context
                .validate()
                .with_context(|| format!("context {name:?}"))?;
            let is_duplicate = file.contexts[..index]
                .iter()
                .any(|other| other.name == *name);
            ensure!(!is_duplicate, "context {name:?} is defined twice");
        }
        Ok(file)
    }

    /// Applies `change` to the file and replaces the file atomically. Concurrent updates are serialized.
    ///
    /// # Errors
    /// The file is invalid or cannot be written, or `change` fails. The file is then unchanged.
    pub fn update<T>(
        path: &Path,
        change: impl FnOnce(&mut ContextFile) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let context = || format!("cannot write {}", path.display());
        let path = &std::path::absolute(path).with_context(context)?;
        let directory = path.parent().with_context(context)?;
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory);
        created.with_context(context)?;
        // The lock is on the directory, because the rename replaces the file's inode.
        let lock = std::fs::File::open(directory).with_context(context)?;
        lock.lock().with_context(context)?;
        let mut file = ContextFile::load_or_default(path)?;
        let result = change(&mut file)?;
        let text = serde_json::to_string_pretty(&file)? + "\n";
        AtomicFile::replace(path, text.as_bytes(), 0o600).with_context(context)?;
        Ok(result)
    }

    /// Returns the name of the current context.
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// Returns all contexts.
    pub fn contexts(&self) -> &[Context] {
        &self.contexts
    }

    /// Returns the named context.
    ///
    /// # Errors
    /// It does not exist. The message lists those that do.
    pub fn get(&self, name: &str) -> anyhow::Result<&Context> {
        if let Some(context) = self.contexts.iter().find(|context| context.name == name) {
            return Ok(context);
        }
        let names: Vec<&str> = self.contexts.iter().map(|context| &*context.name).collect();
        match names.is_empty() {
            true => bail!("context {name:?} does not exist: create it with `zooid context add`"),
            false => bail!(
                "context {name:?} does not exist (available: {})",
                names.join(", ")
            ),
        }
    }

    /// Adds a context, or replaces the one with the same name if `replace` is set.
    ///
    /// # Errors
    /// The context is invalid, refers to a missing file, or already exists.
    pub fn add(&mut self, mut context: Context, replace: bool) -> anyhow::Result<()> {
        let name = context.name.clone();
        context
            .validate()
            .with_context(|| format!("context {name:?}"))?;
        context.make_paths_absolute()?;
        match self.contexts.iter_mut().find(|other| other.name == name) {
            Some(existing) if replace => *existing = context,
            Some(_) => bail!("context {name:?} already exists: use --force to replace it"),
            None => self.contexts.push(context),
        }
        Ok(())
    }

    /// Unlike [`ContextFile::add`], this keeps paths that are relative to the file.
    pub fn replace(&mut self, old: &Context, new: Context) -> anyhow::Result<()> {
        let entry = self.contexts.iter_mut().find(|it| *it == old);
        *entry.context("the context was changed meanwhile")? = new;
        Ok(())
    }

    /// Sets the current context, or clears it.
    ///
    /// # Errors
    /// The context does not exist.
    pub fn select(&mut self, name: Option<&str>) -> anyhow::Result<()> {
        name.map(|name| self.get(name)).transpose()?;
        self.current = name.map(str::to_owned);
        Ok(())
    }

    /// Removes a context. If it was the current one, no context is current afterwards.
    ///
    /// # Errors
    /// The context does not exist.
    pub fn remove(&mut self, name: &str) -> anyhow::Result<()> {
        self.get(name)?;
        self.contexts.retain(|context| context.name != name);
        self.current.take_if(|current| current == name);
        Ok(())
    }
}
