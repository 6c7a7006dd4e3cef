//! Provides the TLS configuration that Zooid and Java share.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::succeed;

const PASSWORD: &str = "measured";

/// A key store, and its certificate as a separate file.
pub(crate) struct Identity {
    store: PathBuf,
    pub(crate) certificate: PathBuf,
}

impl Identity {
    /// The `zoo.cfg` lines for TLS and plaintext on one port.
    pub(crate) fn settings(&self) -> Vec<String> {
        vec![
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".into(),
            "client.portUnification=true".into(),
            "ssl.clientAuth=none".into(),
            format!("ssl.keyStore.location={}", self.store.display()),
            format!("ssl.keyStore.password={PASSWORD}"),
        ]
    }
}

/// Creates a key and a self-signed certificate for this address.
pub(crate) fn identity(dir: &Path) -> Result<Identity> {
    let store = dir.join("server.p12");
    let certificate = dir.join("server.pem");
    let keytool = |words: &str| {
        let mut command = Command::new("keytool");
        command.args(words.split(' ')).arg("-keystore").arg(&store);
        command.args(["-storetype", "PKCS12", "-storepass", PASSWORD]);
        command
    };
    succeed(&mut keytool(
        "-genkeypair -alias server -dname CN=server -keyalg EC -groupname secp256r1 \
         -validity 3650 -ext san=ip:127.0.0.1",
    ))?;
    succeed(
        keytool("-exportcert -rfc -alias server")
            .arg("-file")
            .arg(&certificate),
    )?;
    Ok(Identity { store, certificate })
}
