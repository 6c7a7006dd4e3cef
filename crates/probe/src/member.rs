//! Collects the report of one member.

use std::io;
use std::time::Duration;

use zooid_client::Security;
use zooid_health::{
    Clients, DiskUsage, FourLetterReply, FullReport, Metrics, Observation, ProbeFailure,
    ReportRequest, STARTING_QUERY, STARTING_REPLY, ServerImplementation, ServerReport, parse_conf,
    parse_digests,
};

use crate::admin::AdminPort;
use crate::control;
use crate::transport::{USE_TLS, four_letter_word, observe, speaks_tls};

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
    pub(crate) security: Security,
    pub(crate) admin: AdminPort,
    pub(crate) timeout: Duration,
    pub(crate) is_best_effort: bool,
}

impl MemberProbe {
    pub(crate) async fn query(&self, depth: ProbeDepth) -> Observation {
        let mut member = self.srvr().await;
        let mut full = None;
        let reported = member.own.as_ref().map(|own| self.admin.reported(own));
        if member.own.is_some() {
            full = self.full_report(&ReportRequest::default()).await;
        } else if self.is_best_effort && !member.is_running() && !member.is_unknown() {
            member = self.admin.report(&self.address).await.unwrap_or(member);
        }
        if let Some(full) = &full {
            member = Observation::parse(&self.address, &full.srvr);
        }
        match (&mut member.sample.report, full) {
            (Ok(report), Some(full)) => {
                let conf = parse_conf(&full.conf);
                report.set_metrics(FourLetterReply::Received(Metrics::parse(&full.mntr)));
                report.digests = FourLetterReply::Received(parse_digests(&full.hash));
                report.disk = DiskUsage::from_conf(&conf);
                report.conf = FourLetterReply::Received(conf);
                report.clients = self
                    .optional(depth == ProbeDepth::All, "cons", Clients::parse)
                    .await;
            }
            (Ok(report), None) => {
                self.add_words(report, reported.as_ref().unwrap_or(&self.admin), depth)
                    .await;
            }
            (Err(_), _) => {}
        }
        member
    }

    /// Asks as an administrator, if the caller is one.
    pub(crate) async fn full_report(&self, request: &ReportRequest) -> Option<FullReport> {
        self.security.administrator()?;
        let name = ReportRequest::OPERATION;
        control::call(&self.address, &self.security, name, request, self.timeout)
            .await
            .ok()
    }

    /// Adds the words that the whitelist allows, and their equivalents on the HTTP port.
    async fn add_words(&self, report: &mut ServerReport, admin: &AdminPort, depth: ProbeDepth) {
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
            true => admin
                .metrics(is_zooid)
                .await
                .map_or(metrics, FourLetterReply::Received),
            false => metrics,
        });
        let digests = self.optional(depth >= ProbeDepth::Digests, "hash", parse_digests);
        report.digests = match digests.await {
            FourLetterReply::NotAllowed => (admin.digests().await)
                .map_or(FourLetterReply::NotAllowed, FourLetterReply::Received),
            digests => digests,
        };
        if self.is_best_effort && depth == ProbeDepth::All {
            report.disk = match report.conf.get().and_then(DiskUsage::from_conf) {
                None => admin.disk_usage().await,
                usage => usage,
            };
        }
    }

    pub(crate) async fn srvr(&self) -> Observation {
        let (address, tls) = (&self.address, self.security.tls.as_ref());
        let member = tokio::select! {
            member = observe(address, tls, self.timeout) => member,
            Some(member) = self.starting() => member,
        };
        match &member.report {
            Err(ProbeFailure::Unexpected(_)) if tls.is_none() && speaks_tls(address).await => {
                Observation::new(address, Err(ProbeFailure::Unknown(USE_TLS.to_owned())))
            }
            Ok(report) if report.kind == ServerImplementation::Java && !self.is_best_effort => {
                // Zooid responds like Java if a proxy splits the request right after the word.
                let second = Some(observe(address, tls, self.timeout).await);
                second.filter(|one| one.report.is_ok()).unwrap_or(member)
            }
            _ => member,
        }
    }

    /// Asks a member that is slow to respond whether it is loading its data.
    async fn starting(&self) -> Option<Observation> {
        tokio::time::sleep(self.timeout / 2).await;
        let reply = four_letter_word(&self.address, STARTING_QUERY, None, self.timeout).await;
        let reply = reply.ok().filter(|it| it == STARTING_REPLY)?;
        Some(Observation::new(
            &self.address,
            Err(ProbeFailure::Unreachable(reply)),
        ))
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
        four_letter_word(
            &self.address,
            word,
            self.security.tls.as_ref(),
            self.timeout,
        )
        .await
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
            security: Security::default(),
            admin: AdminPort::new(None, owner, timeout),
            timeout,
            is_best_effort: false,
        };
        tokio::spawn(async move {
            for extra in ["", "Zooid version: 0.1.0\n"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream
                    .read_exact(&mut [0; "srvr zooid\n".len()])
                    .await
                    .unwrap();
                let text = format!("Zookeeper version: 3.9.5\nZxid: 0x1\nMode: follower\n{extra}");
                stream.write_all(text.as_bytes()).await.unwrap();
            }
        });
        assert!(probe.srvr().await.sample.report.unwrap().kind.is_zooid());
    }
}
