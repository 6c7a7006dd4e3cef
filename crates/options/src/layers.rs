//! Merges the flags, the environment and the selected context in order of precedence.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail};
use zooid_client::internal::{is_srv, split_chroot};
use zooid_probe::hosts::host_of;
use zooid_proto::Secret;

use crate::context::{self, ContextFile};
use crate::profile::{
    Certificate, Credentials, Identity, Mechanism, Password, Profile, parse_session_timeout,
};

/// The environment variables that configure a connection.
pub const VARIABLES: [&str; 14] = [
    "ZOOID_SERVER",
    "ZOOID_HTTP_SERVER",
    "ZOOID_CONTEXT",
    "ZOOID_CONTEXT_FILE",
    "ZOOID_SESSION_TIMEOUT",
    "ZOOID_TLS",
    "ZOOID_TLS_CA",
    "ZOOID_CERT",
    "ZOOID_KEY",
    "ZOOID_STORE_PASSWORD",
    "ZOOID_SASL",
    "ZOOID_SASL_MECHANISM",
    "ZOOID_PASSWORD",
    "ZOOID_AUTH",
];

/// The source of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingOrigin {
    /// A command-line argument, including `--context`.
    Flag,
    /// An environment variable.
    Environment,
    /// The current context, or the one in `ZOOID_CONTEXT`.
    Context,
    /// The built-in default.
    Default,
}

/// A snapshot of the environment variables.
#[derive(Default)]
pub(crate) struct Environment(pub(crate) HashMap<OsString, OsString>);

impl Environment {
    pub(crate) fn of_process() -> Environment {
        Environment(std::env::vars_os().collect())
    }

    /// The variables that apply to the source of a link. The others describe its target.
    pub(crate) fn of_source() -> Environment {
        let mut all = Environment::of_process();
        all.0.retain(|name, _| {
            name == "ZOOID_CONTEXT_FILE" || VARIABLES.iter().all(|it| name != it)
        });
        all
    }

    /// Returns a path variable. An empty variable counts as unset.
    fn path(&self, name: &str) -> Option<PathBuf> {
        let value = self.0.get(&OsString::from(name));
        value.filter(|value| !value.is_empty()).map(PathBuf::from)
    }

    /// Returns a text variable. An empty variable counts as unset.
    fn text(&self, name: &str) -> anyhow::Result<Option<String>> {
        let value = self.path(name).map(|v| v.into_os_string().into_string());
        value
            .transpose()
            .map_err(|_| anyhow!("{name} is not UTF-8"))
    }

    fn parsed<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> anyhow::Result<Option<T>> {
        let parse = |text: String| parse(&text).map_err(|why| anyhow!("{name}={text}: {why}"));
        self.text(name)?.map(parse).transpose()
    }

    /// Returns a password variable. An empty variable is an empty password.
    fn password(&self, name: &str) -> anyhow::Result<Option<Password>> {
        if !self.0.contains_key(&OsString::from(name)) {
            return Ok(None);
        }
        let text = self.text(name)?.unwrap_or_default();
        Ok(Some(Password::Value(Secret::new(text))))
    }

    pub(crate) fn context_file(&self) -> Option<PathBuf> {
        self.path("ZOOID_CONTEXT_FILE").or_else(|| {
            let home = || Some(self.path("HOME")?.join(".config"));
            let directory = self.path("XDG_CONFIG_HOME").or_else(home)?;
            Some(directory.join(context::DEFAULT_PATH))
        })
    }

    /// Returns a profile with only the passwords.
    pub(crate) fn passwords(&self) -> anyhow::Result<Profile> {
        Ok(Profile {
            store_password: self.password("ZOOID_STORE_PASSWORD")?,
            password: self.password("ZOOID_PASSWORD")?,
            ..Profile::default()
        })
    }

    fn profile(&self) -> anyhow::Result<Profile> {
        let (cert, key) = (self.path("ZOOID_CERT"), self.path("ZOOID_KEY"));
        if cert.is_none() && key.is_some() {
            bail!("ZOOID_KEY is set without ZOOID_CERT");
        }
        let tls = self.parsed("ZOOID_TLS", |text| match &*text.to_ascii_lowercase() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err("expected true or false".to_owned()),
        })?;
        let mechanism = self.parsed("ZOOID_SASL_MECHANISM", |text| {
            Mechanism::try_from(text.to_owned())
        })?;
        let auth = self
            .text("ZOOID_AUTH")?
            .filter(|text| !text.trim().is_empty());
        let auth = auth.map(|text| Credentials::Text("ZOOID_AUTH", Secret::new(text)));
        Ok(Profile {
            servers: self.text("ZOOID_SERVER")?,
            http_servers: self.text("ZOOID_HTTP_SERVER")?,
            session_timeout: self.parsed("ZOOID_SESSION_TIMEOUT", parse_session_timeout)?,
            tls: tls.unwrap_or(false),
            tls_ca: self.path("ZOOID_TLS_CA"),
            certificate: cert.map(|cert| Certificate { cert, key }),
            identity: self.text("ZOOID_SASL")?.map(Identity::User),
            mechanism,
            auth: auth.into_iter().collect(),
            ..self.passwords()?
        })
    }

    /// Loads the named context, or the current one.
    fn context(&self, name: Option<&str>) -> anyhow::Result<Profile> {
        let Some(path) = self.context_file() else {
            return match name {
                Some(name) => bail!("cannot find context {name}: set HOME or ZOOID_CONTEXT_FILE"),
                None => Ok(Profile::default()),
            };
        };
        // The default file is optional. A missing file that was asked for must not select localhost.
        let file = match self.path("ZOOID_CONTEXT_FILE") {
            Some(_) => ContextFile::load(&path)?,
            // A service user often inherits a HOME that it cannot enter.
            None if name.is_none() && !path.parent().is_some_and(|dir| dir.is_dir()) => {
                return Ok(Profile::default());
            }
            None => ContextFile::load_or_default(&path)?,
        };
        let Some(name) = name.or(file.current()) else {
            return Ok(Profile::default());
        };
        let context = file.get(name).with_context(|| path.display().to_string())?;
        context.profile(path.parent().unwrap_or(&path))
    }
}

/// Returns the effective settings and the source of their server list.
///
/// `context_flag` is the value of `--context`. As a flag, it ranks its context above the environment.
pub(crate) fn merge(
    flags: Profile,
    context_flag: Option<&str>,
    environment: &Environment,
) -> anyhow::Result<(Profile, SettingOrigin)> {
    merge_layers(flags, context_flag, environment, |layer| {
        layer.servers.is_some()
    })
}

/// Like [`merge`], for a command that connects to the HTTP port.
pub(crate) fn merge_http(
    flags: Profile,
    context_flag: Option<&str>,
    environment: &Environment,
) -> anyhow::Result<Profile> {
    let names_servers = |layer: &Profile| layer.servers.is_some() || layer.http_servers.is_some();
    Ok(merge_layers(flags, context_flag, environment, names_servers)?.0)
}

fn merge_layers(
    flags: Profile,
    context_flag: Option<&str>,
    environment: &Environment,
    names_servers: fn(&Profile) -> bool,
) -> anyhow::Result<(Profile, SettingOrigin)> {
    let mut layers = vec![(flags, SettingOrigin::Flag)];
    let context_index = if context_flag.is_some() { 1 } else { 2 };
    if context_flag.is_some() {
        layers.push((environment.context(context_flag)?, SettingOrigin::Flag));
    }
    layers.push((environment.profile()?, SettingOrigin::Environment));
    if context_flag.is_none() {
        let name = environment.text("ZOOID_CONTEXT")?;
        // The current context's credentials must not reach servers that were named elsewhere.
        if name.is_some() || !layers.iter().any(|(layer, _)| names_servers(layer)) {
            layers.push((
                environment.context(name.as_deref())?,
                SettingOrigin::Context,
            ));
        }
    }
    // Naming one member of a context must not leave the context's chroot. `HOST:PORT/` does that explicitly.
    let context_servers = layers
        .get(context_index)
        .and_then(|(layer, _)| layer.servers.as_deref());
    if let Some(chroot) = context_servers.and_then(chroot).map(str::to_owned) {
        let named = layers[..context_index]
            .iter_mut()
            .filter_map(|(layer, _)| layer.servers.as_mut());
        named
            .filter(|servers| split_chroot(servers).1.is_empty())
            .for_each(|servers| *servers += &chroot);
    }
    // Nor must a bare host name leave the context's TLS port.
    if let Some((named, [(context, _), ..])) = layers.split_at_mut_checked(context_index)
        && let Some(listed) = context.servers.as_deref().filter(|_| context.uses_tls())
    {
        for servers in named.iter_mut().filter_map(|it| it.0.servers.as_mut()) {
            // A complete address must work while DNS is down.
            if !is_srv(listed) || servers.split(',').any(|host| !host.contains(':')) {
                *servers = with_ports(servers, &zooid_client::servers(listed)?);
            }
        }
    }
    drop_replaced_login(&mut layers, context_index);
    let with_servers = layers.iter().find(|(layer, _)| layer.servers.is_some());
    let origin = with_servers.map_or(SettingOrigin::Default, |(_, origin)| *origin);
    let profiles = layers.into_iter().map(|(profile, _)| profile);
    Ok((profiles.fold(Profile::default(), Profile::or), origin))
}

/// Removes the context's login if the certificate in use comes from a flag or a variable. The command would otherwise have the
/// rights of both.
fn drop_replaced_login(layers: &mut [(Profile, SettingOrigin)], context_index: usize) {
    let certified = layers.iter().position(|it| it.0.certificate.is_some());
    if context_index >= layers.len() || certified.is_none_or(|index| index == context_index) {
        return;
    }
    let identity = &layers[context_index].0.identity;
    let is_named_again = layers
        .iter()
        .filter(|it| it.0.identity == *identity)
        .count()
        > 1;
    let context = &mut layers[context_index].0;
    (context.admin_file, context.auth) = (None, Vec::new());
    if !is_named_again {
        (context.identity, context.password) = (None, None);
    }
}

/// Replaces each bare host name with its address in `listed`.
fn with_ports(servers: &str, listed: &[String]) -> String {
    let (hosts, chroot) = split_chroot(servers);
    let addresses = hosts.split(',').map(|host| {
        let found = listed.iter().find(|it| host_of(it) == host);
        found.map_or(host, String::as_str)
    });
    Vec::from_iter(addresses).join(",") + chroot
}

/// Returns the chroot of a connect string, unless it is the root.
pub(crate) fn chroot(servers: &str) -> Option<&str> {
    Some(split_chroot(servers).1).filter(|chroot| !matches!(*chroot, "" | "/"))
}

/// Returns the path of the context file: `ZOOID_CONTEXT_FILE`, or `zooid/contexts.json` in the user's configuration
/// directory.
///
/// # Errors
/// No variable names a directory.
pub fn context_file_path() -> anyhow::Result<PathBuf> {
    let path = Environment::of_process().context_file();
    path.context("cannot locate the context file: set HOME or ZOOID_CONTEXT_FILE")
}
