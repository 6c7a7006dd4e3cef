//! Collects the report of one member.

use std::io::{self, ErrorKind};
use std::time::Duration;

use zooid_client::{Tls, is_refusal};
use zooid_health::{
    Clients, DiskUsage, FourLetterReply, Metrics, ProbeFailure, ServerImplementation, ServerReport,
    parse_conf, parse_digests, parse_srvr,
};

use crate::admin::AdminPort;
use crate::transport::{USE_TLS, four_letter_word, speaks_tls};

/// Zooid adds its own fields to the response. Apache ZooKeeper ignores the argument.
const SRVR: &str = "srvr zooid\n";

/// Which four-letter words are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProbeDepth {
    /// `srvr` and `mntr`, plus `cons` for Apache ZooKeeper, which has no metrics per client.
    Live,
    /// `srvr` and `mntr`.
    Quick,
    /// Also `hash`.
    Digests,
    /// Also `conf` and `cons`.
    All,
}

/// The connection settings for one member.
pub(crate) struct MemberProbe {
    pub(crate) address: String,
    pub(crate) tls: Option<Tls>,
    pub(crate) admin: AdminPort,
    pub(crate) timeout: Duration,
    pub(crate) is_best_effort: bool,
}

impl MemberProbe {
    pub(crate) async fn report(&self, depth: ProbeDepth) -> Result<ServerReport, ProbeFailure> {
        let mut report = match self.srvr().await {
            Err(failure @ (ProbeFailure::NotServing | ProbeFailure::Unknown(_))) => {
                return Err(failure);
            }
            Err(failure) if self.is_best_effort => self.admin.report().await.ok_or(failure)?,
            result => result?,
        };
        let is_zooid = report.kind.is_zooid();
        let mntr = if is_zooid { "mntr zooid\n" } else { "mntr" };
        let needs_cons = depth == ProbeDepth::All || depth == ProbeDepth::Live && !is_zooid;
        let (metrics, conf, clients) = tokio::join!(
            self.optional(true, mntr, Metrics::parse),
            self.optional(depth == ProbeDepth::All, "conf", parse_conf),
            self.optional(needs_cons, "cons", Clients::parse),
        );
        (report.conf, report.clients) = (conf, clients);
        let use_http =
            metrics.is_refused() || self.is_best_effort && metrics == FourLetterReply::Missing;
        report.set_metrics(match use_http {
            true => self
                .admin
                .metrics(is_zooid)
                .await
                .map_or(metrics, FourLetterReply::Received),
            false => metrics,
        });
        let digests = self.optional(depth >= ProbeDepth::Digests, "hash", parse_digests);
        report.digests = match digests.await {
            FourLetterReply::NotAllowed => (self.admin.digests().await)
                .map_or(FourLetterReply::NotAllowed, FourLetterReply::Received),
            digests => digests,
        };
        if self.is_best_effort && depth == ProbeDepth::All {
            report.disk = match report.conf.get().and_then(DiskUsage::from_conf) {
                None => self.admin.disk_usage().await,
                usage => usage,
            };
        }
        Ok(report)
    }

    pub(crate) async fn srvr(&self) -> Result<ServerReport, ProbeFailure> {
        let mut text = self.send(SRVR).await.map_err(connection_failure)?;
        if text.is_empty() {
            // A server that closes before it has read the argument can lose its response to the reset.
            text = self.send("srvr").await.map_err(connection_failure)?;
        }
        let report = match parse_srvr(&text) {
            Err(ProbeFailure::Unexpected(_))
                if self.tls.is_none() && speaks_tls(&self.address).await =>
            {
                return Err(ProbeFailure::Unknown(USE_TLS.to_owned()));
            }
            Err(_) if text.is_empty() => {
                let why =
                    "closes the connection without an answer; it may have reached maxClientCnxns";
                return Err(ProbeFailure::Unexpected(why.to_owned()));
            }
            result => result?,
        };
        if report.kind == ServerImplementation::Java && !self.is_best_effort {
            // Zooid responds like Java if a proxy splits the request right after the word.
            let second = self.send(SRVR).await.ok();
            return Ok(second
                .and_then(|text| parse_srvr(&text).ok())
                .unwrap_or(report));
        }
        Ok(report)
    }

    /// Returns the unparsed response to `srvr zooid`.
    pub(crate) async fn srvr_text(&self) -> Option<String> {
        self.send(SRVR).await.ok()
    }

    async fn optional<T>(
        &self,
        wanted: bool,
        word: &str,
        parse: fn(&str) -> T,
    ) -> FourLetterReply<T> {
        match wanted {
            true => FourLetterReply::parse(self.send(word).await.ok().as_deref(), parse),
            false => FourLetterReply::Missing,
        }
    }

    async fn send(&self, word: &str) -> io::Result<String> {
        four_letter_word(&self.address, word, self.tls.as_ref(), self.timeout).await
    }
}

fn connection_failure(error: io::Error) -> ProbeFailure {
    match error.kind() {
        ErrorKind::ConnectionRefused => ProbeFailure::Refused(error.to_string()),
        _ if is_refusal(&error) => ProbeFailure::Unknown(format!("TLS failed: {error}")),
        _ => ProbeFailure::Unreachable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::admin::ExpectedMember;

    #[tokio::test]
    async fn a_split_request_does_not_turn_zooid_into_java() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let timeout = Duration::from_secs(60);
        let owner = ExpectedMember {
            client_port: None,
            uses_tls: false,
            id: None,
        };
        let probe = MemberProbe {
            address: listener.local_addr().unwrap().to_string(),
            tls: None,
            admin: AdminPort::new(None, owner, timeout),
            timeout,
            is_best_effort: false,
        };
        tokio::spawn(async move {
            for extra in ["", "Zooid version: 0.1.0\n"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.read_exact(&mut [0; SRVR.len()]).await.unwrap();
                let text = format!("Zookeeper version: 3.9.5\nZxid: 0x1\nMode: follower\n{extra}");
                stream.write_all(text.as_bytes()).await.unwrap();
            }
        });
        assert!(probe.srvr().await.unwrap().kind.is_zooid());
    }
}
