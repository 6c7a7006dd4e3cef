//! Writes the configuration files of a new ensemble.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Result, bail};

use crate::pki::directory::PrivateDirectory;

/// The secure client port.
pub const CLIENT_PORT: u16 = 2281;

/// The quorum port and the election port.
const PORTS: [u16; 2] = [2888, 3888];

/// One member: its host, and the file with its key.
pub(super) struct MemberKeyFile<'a> {
    pub(super) host: &'a str,
    pub(super) keys: String,
}

/// A new ensemble: `1.cfg`, `2.cfg` and so on, each with a data directory.
pub(super) struct Ensemble<'a> {
    directory: PrivateDirectory,
    members: Vec<MemberKeyFile<'a>>,
}

impl<'a> Ensemble<'a> {
    /// Checks that none of the files exists.
    pub(super) fn new(path: &Path, members: Vec<MemberKeyFile<'a>>) -> Result<Ensemble<'a>> {
        let directory = PrivateDirectory::open(path)?;
        for (number, member) in (1..).zip(&members) {
            if member.host.contains('*') {
                bail!(
                    "{}: the first name of a member must be a host name or address",
                    member.host
                );
            }
            for name in [format!("{number}.cfg"), number.to_string()] {
                if directory.has(&name) {
                    let path = directory.path(&name);
                    bail!(
                        "{} already exists: use another directory (--ensemble)",
                        path.display()
                    );
                }
            }
        }
        Ok(Ensemble { directory, members })
    }

    /// Writes all files, and returns the paths of the configurations.
    pub(super) fn write(&self, authority: &str) -> Result<Vec<std::path::PathBuf>> {
        let mut servers = String::new();
        for (number, member) in (1..).zip(&self.members) {
            let host = match member.host {
                host if host.contains(':') => format!("[{host}]"),
                host => host.to_owned(),
            };
            let [quorum, election] = PORTS.map(|port| port + self.port_offset(number));
            writeln!(servers, "server.{number}={host}:{quorum}:{election}")?;
        }
        let mut configs = Vec::new();
        for (number, member) in (1..).zip(&self.members) {
            let data = self.directory.path(&number.to_string());
            PrivateDirectory::open(&data)?.add("myid", format!("{number}\n").as_bytes())?;
            let port = CLIENT_PORT + self.port_offset(number);
            let tls = settings(port, &member.keys, authority);
            let text = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\n{}{tls}{servers}",
                setting_line("dataDir", &data.to_string_lossy())
            );
            let name = format!("{number}.cfg");
            self.directory.add(&name, text.as_bytes())?;
            configs.push(self.directory.path(&name));
        }
        Ok(configs)
    }

    /// Counts the earlier members on the same host, so that each gets distinct ports.
    fn port_offset(&self, number: usize) -> u16 {
        let host = self.members[number - 1].host;
        let before = self.members[..number - 1].iter();
        before.filter(|member| member.host == host).count() as u16
    }
}

/// Returns the `zoo.cfg` settings for client and quorum TLS.
pub fn settings(port: u16, keys: &str, authority: &str) -> String {
    format!("secureClientPort={port}\n") + &store_settings(keys, authority)
}

/// Like [`settings`], for a member whose `server.N` line has the port.
pub fn store_settings(keys: &str, authority: &str) -> String {
    let stores = |prefix| {
        setting_line(&format!("{prefix}.keyStore.location"), keys)
            + &setting_line(&format!("{prefix}.trustStore.location"), authority)
    };
    format!(
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n{}sslQuorum=true\n{}",
        stores("ssl"),
        stores("ssl.quorum")
    )
}

/// Returns a line of `zoo.cfg`, with the escapes that its encoding needs.
pub(crate) fn setting_line(key: &str, value: &str) -> String {
    let line = zooid_config::with_setting(b"", key, Some(value));
    String::from_utf8_lossy(&line).into_owned()
}
