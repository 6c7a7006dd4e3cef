//! Opens an administrator's session on the local server, with the token in its data directory.

use anyhow::{Context as _, anyhow};
use zooid_client::{Client, Options, Security, SessionCredentials, Tls};
use zooid_config::Config;
use zooid_runtime::admin_token::{AdminToken, TOKEN_FILE};

use crate::container::probe::unverified_context;

/// Connects to the running server that has this configuration. `tls` replaces the server's own key
/// store if its only port requires TLS.
///
/// The session is an administrator until its first connection ends.
///
/// # Errors
/// The token cannot be read, or the server does not serve.
pub async fn connect(config: &Config, tls: Option<Tls>) -> anyhow::Result<Client> {
    let token = AdminToken::read(&config.data_dir).map_err(|error| {
        anyhow!(
            "cannot read {}: {error}. Run this on the host of a running member, as the server's user or root, \
             with its --config or --data-dir",
            config.data_dir.join(TOKEN_FILE).display()
        )
    })?;
    let tls = match tls {
        _ if !token.uses_tls => None,
        Some(tls) => Some(tls),
        None => {
            let port = config.clients_tls.as_ref();
            let port =
                port.context("the server accepts only TLS: pass its --config, or --tls-ca")?;
            // The token is valid only while its server runs, and so holds this local port.
            let context = unverified_context(&port.tls)?;
            Some(Tls::new(move |host| context.connect_unverified(host)))
        }
    };
    let options = Options {
        attach: Some(SessionCredentials {
            id: 0,
            password: token.secret,
        }),
        ..Options::default()
    };
    let security = Security { tls, login: None };
    Ok(Client::connect_secure(&token.address.to_string(), options, &security).await?)
}
