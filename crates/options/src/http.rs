//! The command-line options of commands that connect to the HTTP port.

use std::ffi::OsStr;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use zooid_link::SourceEndpoints;
use zooid_proto::admin::HTTP_USER;
use zooid_proto::{Secret, defaults};

use crate::args::ConnectionArgs;
use crate::http_discovery::discover;
use crate::layers::{self, Environment};
use crate::profile::{Certificate, Password, Profile};
use crate::{password, security};

/// Everything needed to send requests to an ensemble's HTTP ports.
#[derive(Clone)]
pub struct HttpConnection {
    /// Addresses as `HOST:PORT` or `https://HOST:PORT`.
    pub servers: Vec<String>,
    /// A user of the `digest` scheme, and the password.
    pub user: Option<(String, Secret)>,
    /// The trusted CAs (PEM), or `None` for those of the system.
    pub tls_ca: Option<Vec<u8>>,
    /// The client certificate and its key (PEM).
    pub cert: Option<Vec<u8>>,
}

impl HttpConnection {
    /// `user` replaces the profile's login.
    fn of(
        profile: &Profile,
        servers: Vec<String>,
        user: Option<(String, Secret)>,
    ) -> anyhow::Result<HttpConnection> {
        Ok(HttpConnection {
            user: match user {
                None => administrator(profile, &servers)?.or(digest_user(profile)?),
                user => user,
            },
            servers,
            tls_ca: profile.tls_ca.as_deref().map(read).transpose()?,
            cert: (profile.certificate.as_ref().map(read_certificate)).transpose()?,
        })
    }
}

impl fmt::Debug for HttpConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `cert` holds a private key.
        f.debug_struct("HttpConnection")
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}

/// The connection options for the HTTP port.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection", about = None, long_about = None)]
pub struct HttpArgs {
    /// HTTP addresses of the ensemble. Use https://HOST:PORT for TLS [env: ZOOID_HTTP_SERVER] [default: localhost:8080].
    #[arg(short, long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    server: Vec<String>,
    /// Use the addresses and credentials of a context (see `zooid context`) [env: ZOOID_CONTEXT].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Authenticate as this user of the digest scheme [default: the digest user in ZOOID_AUTH].
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Read the password from FILE instead of prompting [env: ZOOID_PASSWORD].
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// Authenticate as the administrator whose secret is in FILE (see `zooid admin`).
    #[arg(long, value_name = "FILE", conflicts_with = "user")]
    admin_file: Option<PathBuf>,
    /// Trust the CAs in FILE (PEM) instead of the system's.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Present the client certificate in FILE (PEM, with its key).
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
}

impl HttpArgs {
    /// Merges the flags with the environment and the context, reads the files, and prompts for a missing password.
    ///
    /// Also returns the chroot of the selected client address. The HTTP port has none, so the caller must apply it.
    ///
    /// # Errors
    /// A setting is invalid, a file is unreadable, the selected ensemble has no HTTP address, or the password is missing
    /// and there is no terminal.
    pub fn resolve(&self) -> anyhow::Result<(HttpConnection, Option<String>)> {
        self.resolve_in(Environment::of_process())
    }

    /// Selects a local member's HTTP port. Its token and CA apply unless a flag replaces them.
    pub fn at_member(
        &self,
        server: String,
        token: Option<PathBuf>,
        ca: Option<PathBuf>,
    ) -> HttpArgs {
        HttpArgs {
            server: vec![server],
            admin_file: self.admin_file.clone().or(token),
            tls_ca: self.tls_ca.clone().or(ca),
            ..self.clone()
        }
    }

    pub(crate) fn resolve_in(
        &self,
        mut environment: Environment,
    ) -> anyhow::Result<(HttpConnection, Option<String>)> {
        // As for the client port, `--server` replaces the variable together with its chroot.
        if !self.server.is_empty() {
            environment.0.remove(OsStr::new("ZOOID_SERVER"));
        }
        let servers = (!self.server.is_empty()).then(|| self.server.join(","));
        let flags = Profile {
            http_servers: servers,
            admin_file: self.admin_file.clone(),
            tls_ca: self.tls_ca.clone(),
            certificate: self
                .cert
                .clone()
                .map(|cert| Certificate { cert, key: None }),
            ..Profile::default()
        };
        let profile = layers::merge_http(flags, self.context.as_deref(), &environment)?;
        let servers = http_servers(&profile, "--server")?;
        let chroot = profile.servers.as_deref().and_then(layers::chroot);
        let user = match &self.user {
            Some(user) => {
                let file = self.password_file.clone().map(Password::File);
                let password = match file.or(environment.passwords()?.password) {
                    Some(password) => password.read()?,
                    None => password::prompt(user, "--password-file", "ZOOID_PASSWORD")?,
                };
                Some((user.clone(), password))
            }
            None => None,
        };
        let connection = HttpConnection::of(&profile, servers, user)?;
        Ok((connection, chroot.map(str::to_owned)))
    }
}

/// The HTTP side of a command that has the options of the client port, and `--http-server`.
impl ConnectionArgs {
    /// Whether a flag, a variable or the current context names client or HTTP addresses. An invalid setting counts too.
    pub fn selects_ensemble(&self) -> bool {
        let profile = self.http_profile(None).ok();
        profile.is_none_or(|it| it.servers.is_some() || it.http_servers.is_some())
    }

    /// Like [`HttpArgs::resolve`].
    pub fn resolve_http(
        &self,
        http_server: Option<&str>,
    ) -> anyhow::Result<(HttpConnection, Option<String>)> {
        let profile = self.http_profile(http_server)?;
        let servers = http_servers(&profile, "--http-server")?;
        let chroot = profile.servers.as_deref().and_then(layers::chroot);
        let connection = HttpConnection::of(&profile, servers, None)?;
        Ok((connection, chroot.map(str::to_owned)))
    }

    fn http_profile(&self, http_server: Option<&str>) -> anyhow::Result<Profile> {
        let flags = Profile {
            http_servers: http_server.map(str::to_owned),
            ..self.session.flags(self.server.as_deref())
        };
        let context = self.session.context_flag();
        layers::merge_http(flags, context, &Environment::of_process())
    }
}

/// The connection options for the source ensemble of a link. The environment and the current context describe the
/// target, so they do not apply here.
#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub struct SourceArgs {
    /// HTTP addresses of the source ensemble. Use https://HOST:PORT for TLS.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        required_unless_present = "from_context"
    )]
    pub from: Vec<String>,
    /// Use the addresses and credentials of a context for the source.
    #[arg(long, value_name = "NAME")]
    pub from_context: Option<String>,
    /// Authenticate to the source as this user of the digest scheme. Only super can read the hashes in ACLs.
    #[arg(long, value_name = "USER")]
    pub from_user: Option<String>,
    /// Read the source password from FILE instead of prompting [env: ZOOID_FROM_PASSWORD].
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_password_file: Option<PathBuf>,
    /// Trust the CAs in FILE (PEM) for the source, instead of the system's.
    #[arg(long, value_name = "FILE")]
    from_tls_ca: Option<PathBuf>,
    /// Present the client certificate in FILE (PEM, with its key) to the source.
    #[arg(long, value_name = "FILE")]
    from_cert: Option<PathBuf>,
}

impl SourceArgs {
    /// Reads the files and prompts for a missing password.
    ///
    /// # Errors
    /// The context is unusable, a file is unreadable, or the password is missing and there is no terminal.
    pub fn resolve(&self) -> anyhow::Result<HttpConnection> {
        let mut profile = Profile {
            http_servers: (!self.from.is_empty()).then(|| self.from.join(",")),
            tls_ca: self.from_tls_ca.clone(),
            certificate: (self.from_cert.clone()).map(|cert| Certificate { cert, key: None }),
            ..Profile::default()
        };
        let mut servers = self.from.clone();
        if let Some(name) = &self.from_context {
            profile = layers::merge_http(profile, Some(name), &Environment::of_source())?;
            if let Some(chroot) = profile.servers.as_deref().and_then(layers::chroot) {
                bail!(
                    "the context {name} has the chroot {chroot}, but a link reads absolute paths: use a context without one"
                );
            }
            servers = http_servers(&profile, "--from")?;
        }
        let with_password = |user: &String| {
            let file = self.from_password_file.as_deref();
            password::resolve(user, file, "--from-password-file", "ZOOID_FROM_PASSWORD")
                .map(|password| (user.clone(), password))
        };
        let user = self.from_user.as_ref().map(with_password).transpose()?;
        HttpConnection::of(&profile, servers, user)
    }
}

/// Returns the configured HTTP addresses, or those that the selected members report, or else the default one.
fn http_servers(profile: &Profile, flag: &str) -> anyhow::Result<Vec<String>> {
    if let Some(list) = &profile.http_servers {
        return Ok(list
            .split(',')
            .map(|server| server.trim().to_owned())
            .collect());
    }
    let Some(clients) = &profile.servers else {
        return Ok(vec![defaults::HTTP_SERVER.to_owned()]);
    };
    // The members are asked anonymously, so this must not prompt for a user's password.
    let anonymous = Profile {
        identity: None,
        admin_file: None,
        ..profile.clone()
    };
    let security = security::load(&anonymous, &Profile::default(), &[])?;
    let HttpConnection {
        servers,
        tls_ca,
        cert,
        ..
    } = HttpConnection::of(&anonymous, Vec::new(), None)?;
    let http = SourceEndpoints {
        servers,
        user: None,
        tls_ca,
        cert,
    };
    let is_default = !profile.uses_tls()
        && !zooid_client::internal::is_srv(clients)
        && zooid_client::servers(clients)? == [defaults::SERVER];
    match discover(clients, security.tls.as_ref(), &http) {
        Err(_) if is_default => Ok(vec![defaults::HTTP_SERVER.to_owned()]),
        found => found.map_err(|reason| anyhow!(
            "the HTTP address of the ensemble at {clients} is unknown ({reason:#}): pass {flag} HOST:PORT, or add the context with --http-server"
        )),
    }
}

/// Returns the login that carries an administrator's secret.
fn administrator(
    profile: &Profile,
    servers: &[String],
) -> anyhow::Result<Option<(String, Secret)>> {
    let Some(secret) = profile.admin_secret()? else {
        return Ok(None);
    };
    let is_protected = |server: &&String| {
        let server = server.trim_start_matches("http://");
        ["https://", "localhost:", "127.0.0.1:", "[::1]:"]
            .iter()
            .any(|start| server.starts_with(start))
    };
    if let Some(server) = servers
        .iter()
        .find(|server| profile.uses_tls() && !is_protected(server))
    {
        bail!(
            "{server} would receive the administrator's secret without TLS: use https://HOST:PORT (admin.portUnification)"
        );
    }
    Ok(Some((HTTP_USER.to_owned(), Secret::new(secret.reveal()))))
}

/// Returns the first `digest` credential.
fn digest_user(profile: &Profile) -> anyhow::Result<Option<(String, Secret)>> {
    let pairs = profile.auth_pairs()?;
    let Some((_, id)) = pairs.iter().find(|(scheme, _)| scheme == "digest") else {
        return Ok(None);
    };
    let id = String::from_utf8_lossy(id);
    let (user, password) = id
        .split_once(':')
        .context("expected digest:USER:PASSWORD")?;
    Ok(Some((user.to_owned(), Secret::new(password))))
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    crate::text::read(path).map(String::into_bytes)
}

fn read_certificate(certificate: &Certificate) -> anyhow::Result<Vec<u8>> {
    let mut pem = read(&certificate.cert)?;
    if let Some(key) = certificate
        .key
        .as_ref()
        .filter(|key| **key != certificate.cert)
    {
        pem.push(b'\n');
        pem.extend(read(key)?);
    }
    Ok(pem)
}
