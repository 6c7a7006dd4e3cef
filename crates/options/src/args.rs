//! The command-line options of commands that connect to the client port.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use zooid_client::Security;
use zooid_proto::Secret;
use zooid_tls::StoreFile;

use crate::connection::Connection;
use crate::layers::{self, Environment};
use crate::profile::{
    Certificate, Credentials, Identity, Mechanism, Password, Profile, parse_session_timeout,
};
use crate::{security, text};

// These structs have `about = None`, so that their doc comments do not become the flattening command's description.

/// All connection options, including `--server`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection", about = None, long_about = None)]
pub struct ConnectionArgs {
    /// Client addresses of the ensemble, with an optional chroot [env: ZOOID_SERVER] [default: localhost:2181].
    #[arg(long, value_name = "HOST:PORT,...")]
    pub server: Option<String>,
    /// The options other than `--server`.
    #[command(flatten)]
    pub session: SessionArgs,
}

/// The connection options without `--server`, for commands that name the servers with another flag.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection", about = None, long_about = None)]
pub struct SessionArgs {
    /// Use the addresses and credentials of a context (see `zooid context`) [env: ZOOID_CONTEXT].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Session timeout to request, such as 30s. A bare number is in milliseconds [env: ZOOID_SESSION_TIMEOUT].
    #[arg(long, value_name = "DURATION", value_parser = parse_session_timeout)]
    session_timeout: Option<Duration>,
    /// Authenticate with addAuth, as in digest:USER:PASSWORD. Repeatable. Visible in the process list: prefer
    /// --auth-file [env: ZOOID_AUTH].
    #[arg(long, value_name = "SCHEME:ID", value_parser = |text: &str| Ok::<_, String>(Secret::new(text)))]
    auth: Vec<Secret>,
    /// Read addAuth credentials from FILE, one SCHEME:ID per line. Repeatable.
    // Read during parsing, so that a pipe is read only once.
    #[arg(long, value_name = "FILE", value_parser = read_auth_file)]
    auth_file: Vec<Secret>,
    #[command(flatten)]
    security: SecurityArgs,
}

/// The TLS and SASL options.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection", about = None, long_about = None)]
pub struct SecurityArgs {
    /// Use TLS and trust the system's CAs [env: ZOOID_TLS].
    #[arg(long)]
    tls: bool,
    #[command(flatten)]
    files: TlsFileArgs,
    /// Read the key store and trust store password from FILE instead of prompting [env: ZOOID_STORE_PASSWORD].
    #[arg(long, value_name = "FILE")]
    store_password_file: Option<PathBuf>,
    /// Authenticate with SASL as USER [env: ZOOID_SASL].
    #[arg(long, value_name = "USER")]
    sasl: Option<String>,
    /// SASL mechanism. Apache ZooKeeper supports only digest-md5 [default: digest-md5].
    #[arg(long, value_parser = Mechanism::value_parser(), ignore_case = true, value_name = "NAME")]
    sasl_mechanism: Option<Mechanism>,
    /// Read the SASL password from FILE instead of prompting [env: ZOOID_PASSWORD].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Authenticate with the Kerberos ticket from kinit.
    #[arg(long, conflicts_with = "sasl")]
    kerberos: bool,
    /// Authenticate as the administrator whose secret is in FILE (see `zooid admin`).
    #[arg(long, value_name = "FILE")]
    admin_file: Option<PathBuf>,
    /// Properties file of a Java client, as for zkCli.sh.
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
    /// System property of a Java client, such as -Dzookeeper.client.secure=true.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
}

/// The certificate files of a TLS client.
#[derive(Debug, Clone, Default, Args)]
#[command(about = None, long_about = None)]
pub struct TlsFileArgs {
    /// Use TLS and trust the CAs in FILE (PEM, PKCS12 or JKS).
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Use TLS and present the client certificate in FILE (PEM with its key, PKCS12 or JKS).
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM), if it is in a separate file.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

fn read_auth_file(path: &str) -> Result<Secret, String> {
    let text = text::read(Path::new(path)).map_err(|error| format!("{error:#}"))?;
    match text.trim().is_empty() {
        true => Err("the file is empty: expected one SCHEME:ID per line".to_owned()),
        false => Ok(Secret::new(text)),
    }
}

impl ConnectionArgs {
    /// Merges the flags with the environment and the context, reads the files, and prompts for missing passwords.
    ///
    /// Call it once, before the process starts threads: it may have to set the Kerberos configuration variable.
    ///
    /// # Errors
    /// A setting is invalid, a file is unreadable, or a password is missing and there is no terminal.
    pub fn resolve(&self) -> anyhow::Result<Connection> {
        self.resolve_at(None)
    }

    /// Like [`ConnectionArgs::resolve`], for commands that also accept the servers as a positional argument.
    ///
    /// # Errors
    /// As for `resolve`, and if the servers are given both ways.
    pub fn resolve_at(&self, positional: Option<&str>) -> anyhow::Result<Connection> {
        self.resolve_in(positional, &Environment::of_process())
    }

    pub(crate) fn resolve_in(
        &self,
        positional: Option<&str>,
        environment: &Environment,
    ) -> anyhow::Result<Connection> {
        if let (Some(positional), Some(flag)) = (positional, &self.server) {
            bail!("the servers are given twice: {positional} and --server {flag}");
        }
        let servers = positional.or(self.server.as_deref());
        self.session.resolve_in(servers, environment)
    }

    /// Returns the file of `--tls-ca`, which may come from the environment or the context.
    pub fn tls_ca(&self) -> Option<std::path::PathBuf> {
        let flags = Profile {
            servers: self.server.clone(),
            ..self.session.security.profile()
        };
        let context = self.session.context.as_deref();
        let (profile, _) = layers::merge(flags, context, &Environment::of_process()).ok()?;
        profile.tls_ca
    }

    /// If `word` is one of these options with one or two dashes, as zkCli.sh writes them, returns its two-dash form and
    /// whether a value follows.
    pub fn option(word: &str) -> Option<(String, bool)> {
        recognize::<Self>(word)
    }

    /// Parses the options that [`ConnectionArgs::option`] returned, with their values.
    ///
    /// # Errors
    /// A one-line description of the usage error.
    pub fn parse(words: &[String]) -> Result<Self, String> {
        parse(words)
    }
}

impl SessionArgs {
    /// The value of `--context`.
    pub fn context_flag(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// Resolves the context of a link's source.
    pub fn resolve_source(name: &str, servers: Option<&str>) -> anyhow::Result<Connection> {
        let args = SessionArgs {
            context: Some(name.to_owned()),
            ..SessionArgs::default()
        };
        args.resolve_in(servers, &Environment::of_source())
    }

    /// Like [`ConnectionArgs::resolve`]. `servers` is the value of the command's own flag.
    ///
    /// # Errors
    /// As for [`ConnectionArgs::resolve`].
    pub fn resolve(&self, servers: Option<&str>) -> anyhow::Result<Connection> {
        self.resolve_in(servers, &Environment::of_process())
    }

    /// Returns the servers that the context or the environment selects, without reading any credential.
    pub fn selection(&self) -> Option<(String, crate::SettingOrigin)> {
        let merged = layers::merge(
            Profile::default(),
            self.context.as_deref(),
            &Environment::of_process(),
        );
        merged
            .ok()
            .map(|(profile, origin)| (profile.servers.unwrap_or_default(), origin))
    }

    /// Returns the settings of the flags alone.
    pub(crate) fn flags(&self, servers: Option<&str>) -> Profile {
        let inline = self.auth.iter().map(|text| ("--auth", text));
        let auth = inline.chain(self.auth_file.iter().map(|text| ("--auth-file", text)));
        Profile {
            servers: servers.map(str::to_owned),
            session_timeout: self.session_timeout,
            auth: auth
                .map(|(flag, text)| Credentials::Text(flag, text.clone()))
                .collect(),
            ..self.security.profile()
        }
    }

    fn resolve_in(
        &self,
        servers: Option<&str>,
        environment: &Environment,
    ) -> anyhow::Result<Connection> {
        let flags = self.flags(servers);
        let (profile, servers_origin) =
            layers::merge(flags.clone(), self.context.as_deref(), environment)?;
        self.security.use_kerberos_config();
        let servers = profile.servers.as_deref();
        Ok(Connection {
            servers: servers.unwrap_or(zooid_proto::defaults::SERVER).to_owned(),
            servers_origin,
            auth: profile.auth_pairs()?,
            security: security::load(&profile, &flags, &self.security.properties)?,
            session_timeout: profile.session_timeout,
        })
    }
}

impl SecurityArgs {
    fn profile(&self) -> Profile {
        let user = self.sasl.clone().map(Identity::User);
        Profile {
            tls: self.tls,
            tls_ca: self.files.tls_ca.clone(),
            certificate: self.files.certificate(),
            store_password: self.store_password_file.clone().map(Password::File),
            identity: user.or(self.kerberos.then_some(Identity::Kerberos)),
            mechanism: self.sasl_mechanism,
            password: self.password_file.clone().map(Password::File),
            admin_file: self.admin_file.clone(),
            client_configuration: self.client_configuration.clone(),
            ..Profile::default()
        }
    }

    /// Loads the settings of these flags, ignoring contexts. Only passwords are taken from the environment.
    ///
    /// # Errors
    /// As for [`ConnectionArgs::resolve`].
    pub fn security(&self) -> anyhow::Result<Security> {
        let profile = self.profile().or(Environment::of_process().passwords()?);
        security::load(&profile, &self.profile(), &self.properties)
    }

    /// Applies `-Djava.security.krb5.conf`. This works only before the process starts threads.
    pub fn use_kerberos_config(&self) {
        security::use_kerberos_config(&self.properties);
    }

    /// Like [`ConnectionArgs::option`].
    pub fn option(word: &str) -> Option<(String, bool)> {
        recognize::<Self>(word)
    }

    /// Like [`ConnectionArgs::parse`].
    ///
    /// # Errors
    /// A one-line description of the usage error.
    pub fn parse(words: &[String]) -> Result<Self, String> {
        parse(words)
    }
}

impl TlsFileArgs {
    /// Fills the files that no flag names from the environment and from `context`. The current context does not apply.
    ///
    /// # Errors
    /// A variable or the context is invalid.
    pub fn resolve(&self, context: Option<&str>) -> anyhow::Result<TlsFileArgs> {
        let flags = Profile {
            // The caller names its servers, which disables the current context.
            servers: Some(String::new()),
            tls_ca: self.tls_ca.clone(),
            certificate: self.certificate(),
            ..Profile::default()
        };
        let (profile, _) = layers::merge(flags, context, &Environment::of_process())?;
        let (cert, key) = profile.certificate.map(|it| (it.cert, it.key)).unzip();
        Ok(TlsFileArgs {
            tls_ca: profile.tls_ca,
            cert,
            key: key.flatten(),
        })
    }

    fn certificate(&self) -> Option<Certificate> {
        let key = self.key.clone();
        self.cert.clone().map(|cert| Certificate { cert, key })
    }

    /// Returns the trust store, or `None` to trust the system's CAs.
    pub fn trust(&self) -> Option<StoreFile> {
        self.tls_ca.as_ref().map(StoreFile::at)
    }

    /// Returns the client certificate and its key.
    pub fn keys(&self) -> Option<StoreFile> {
        self.certificate().as_ref().map(security::key_store)
    }
}

fn command<T: Args>() -> clap::Command {
    let command = clap::Command::new("zooid cli").no_binary_name(true);
    // As in zkCli.sh, the last occurrence of an option wins.
    T::augment_args(command.disable_help_flag(true).args_override_self(true))
}

fn recognize<T: Args>(word: &str) -> Option<(String, bool)> {
    if word.starts_with("-D") {
        return Some((word.to_owned(), word == "-D"));
    }
    let name = word.strip_prefix('-')?;
    let name = name.strip_prefix('-').unwrap_or(name);
    let long = name.split_once('=').map_or(name, |(long, _)| long);
    let command = command::<T>();
    let option = command
        .get_arguments()
        .find(|arg| arg.get_long() == Some(long))?;
    let takes_value = option.get_action().takes_values() && long == name;
    Some((format!("--{name}"), takes_value))
}

fn parse<T: Args>(words: &[String]) -> Result<T, String> {
    let matches = command::<T>().try_get_matches_from(words);
    let args = matches.and_then(|matches| T::from_arg_matches(&matches));
    args.map_err(|error| {
        let text = error.to_string();
        let summary = text.split("\n\n").next().unwrap_or_default();
        let lines: Vec<&str> = summary.lines().map(str::trim).collect();
        lines.join(" ").trim_start_matches("error: ").to_owned()
    })
}
