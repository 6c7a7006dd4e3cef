//! Collects one member's report over any transport, and holds it whether the member serves or not.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Deref;

use zooid_model::api::integrity::{MemberData, MemberDataState, PreservedData};
use zooid_model::id::{HexId, parse_hex};
use zooid_proto::filter::FilterError;
use zooid_proto::members::Membership;

use crate::ensemble::MemberSample;
use crate::reports::metrics::Metrics;
use crate::reports::report::{
    NOT_SERVING, ProbeFailure, ServerReport, parse_srvr, srvr_server_id, srvr_zxid,
};
use crate::reports::self_report::SelfReport;

/// Everything that one member has reported. New facts about a member go here.
#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    /// The member's address and server ID, and its counters if it serves.
    pub sample: MemberSample,
    /// The server ID in the response. An assumed address can lead to another member.
    pub reported_id: Option<i64>,
    /// The last zxid. Apache ZooKeeper reports it only while it serves.
    pub zxid: Option<i64>,
    /// The state of its data. Apache ZooKeeper reports none.
    pub data: Option<MemberData>,
    /// The state of the other members' data as this one sees it, by server ID.
    pub peer_states: BTreeMap<i64, MemberDataState>,
    /// What a Zooid server reports about itself.
    pub own: Option<SelfReport>,
    /// The membership by which it counts votes.
    pub membership: Option<Membership>,
}

impl Observation {
    /// Queries the member at `address`. `send` sends one four-letter word there, and returns the response.
    ///
    /// # Errors
    /// Those of `send`, which [`failed`](Self::failed) classifies.
    pub async fn collect<F: Future<Output = io::Result<String>>>(
        address: &str,
        send: impl Fn(&'static str) -> F,
    ) -> io::Result<Observation> {
        // Apache ZooKeeper closes without reading the argument, and can lose its response to the reset.
        for word in ["srvr zooid\n", "srvr"] {
            let response = send(word).await?;
            if !response.is_empty() {
                return Ok(Observation::parse(address, &response));
            }
        }
        let why = "closes the connection without an answer; it may have reached maxClientCnxns, or be stopped behind a proxy";
        let failure = ProbeFailure::Unexpected(why.to_owned());
        Ok(Observation::new(address, Err(failure)))
    }

    /// Describes a member that could not be queried.
    pub fn failed(address: &str, error: &io::Error) -> Observation {
        let is_tls = error.get_ref().is_some_and(|it| it.is::<FilterError>());
        let failure = match error.kind() {
            ErrorKind::ConnectionRefused => ProbeFailure::Refused(error.to_string()),
            // The member may well serve clients that have a suitable certificate.
            ErrorKind::InvalidData if is_tls => {
                ProbeFailure::Unknown(format!("TLS failed: {error}"))
            }
            _ => ProbeFailure::Unreachable(error.to_string()),
        };
        Observation::new(address, Err(failure))
    }

    /// Parses a response to `srvr zooid` or `srvr`.
    pub fn parse(address: &str, response: &str) -> Observation {
        let mut member = Observation::new(address, parse_srvr(response));
        member.read(response);
        member
    }

    /// Describes a member of which only `report` is known.
    pub fn new(address: &str, report: Result<ServerReport, ProbeFailure>) -> Observation {
        Observation::from(MemberSample {
            address: address.to_owned(),
            id: None,
            report,
        })
    }

    /// Whether a server responded, with or without a quorum.
    pub fn is_running(&self) -> bool {
        matches!(self.report, Ok(_) | Err(ProbeFailure::NotServing))
    }

    /// Why the query has told nothing about the server. That may be a fault of the caller's network.
    pub(crate) fn query_failure(&self) -> Option<&ProbeFailure> {
        let failure = self.report.as_ref().err();
        failure.filter(|it| !self.is_running() && !it.is_starting())
    }

    /// Its own reason for not serving.
    pub(crate) fn wait(&self) -> Option<&crate::reports::wait::Wait> {
        self.own
            .as_ref()?
            .wait
            .as_ref()
            .filter(|_| self.report.is_err())
    }

    /// Returns the state that the member reports for its own data.
    pub fn data_state(&self) -> Option<MemberDataState> {
        Some(self.data.as_ref()?.state)
    }

    pub(crate) fn read(&mut self, response: &str) {
        if response.starts_with(NOT_SERVING) {
            self.read_idle(response);
        }
        if let Some(own) = SelfReport::parse(response) {
            self.membership = own.membership().or(self.membership.take());
            self.own = Some(own);
        }
    }

    pub(crate) fn read_idle(&mut self, response: &str) {
        if self.report.is_err() {
            let metrics = Metrics::parse(response);
            (self.data, self.peer_states) = (parse_data(&metrics), parse_peer_states(&metrics));
            (self.zxid, self.reported_id) = (srvr_zxid(response), srvr_server_id(response));
        }
    }
}

impl From<MemberSample> for Observation {
    fn from(sample: MemberSample) -> Observation {
        let report = sample.report.as_ref().ok();
        let metrics = report.map(|one| &one.health_metrics);
        Observation {
            reported_id: report.and_then(|one| one.server_id),
            zxid: report.map(|one| one.zxid),
            data: metrics.and_then(parse_data),
            peer_states: metrics.map(parse_peer_states).unwrap_or_default(),
            own: None,
            membership: None,
            sample,
        }
    }
}

impl Deref for Observation {
    type Target = MemberSample;

    fn deref(&self) -> &MemberSample {
        &self.sample
    }
}

fn parse_peer_states(metrics: &Metrics) -> BTreeMap<i64, MemberDataState> {
    let states = metrics.series("peer_data_state").filter_map(|(_, labels)| {
        let id = labels.get("member")?.parse().ok()?;
        Some((id, parse_state(labels.get("state")?)))
    });
    states.collect()
}

/// Returns what a member reports about its own data, or `None` for Apache ZooKeeper.
pub(crate) fn parse_data(metrics: &Metrics) -> Option<MemberData> {
    let count = |name: &str| metrics.number(name).map_or(0, i64::unsigned_abs);
    let mut data = MemberData::default();
    data.state = parse_state(&metrics.active_labels("data_state", "state").next()?);
    data.cause = metrics.active_labels("data_recovery", "cause").next();
    let awaited = metrics.active_labels("waiting_for_member", "member");
    data.waiting_for = awaited.filter_map(|id| id.parse().ok()).collect();
    let mut lost = metrics.active_labels("writes_possibly_lost", "after_zxid");
    data.lost_after = lost.find_map(|zxid| parse_hex(&zxid)).map(HexId);
    data.repairs = count("data_repairs_total");
    data.scrub_repairs = count("scrub_repairs_total");
    data.needs_scrub_repair = count("scrub_repair_pending") > 0;
    for (series, mut labels) in metrics.series("preserved_data_bytes") {
        let mut copy = PreservedData::default();
        copy.name = labels.remove("copy").unwrap_or_default();
        copy.reason = labels.remove("reason").unwrap_or_default();
        copy.bytes = count(series);
        data.preserved.push(copy);
    }
    Some(data)
}

fn parse_state(name: &str) -> MemberDataState {
    let mut states = MemberDataState::ALL.iter().copied();
    let known = states.find(|state| state.name() == name);
    known.unwrap_or(MemberDataState::Unknown)
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn collect(extended: &str, plain: &str) -> (bool, Option<i64>) {
        let send = |word| ready(Ok(if word == "srvr" { plain } else { extended }.to_owned()));
        let query = std::pin::pin!(Observation::collect("zk1:2181", send));
        match query.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(member)) => (member.is_running(), member.zxid),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_member_without_a_quorum_may_report_its_last_zxid() {
        let with_zxid = format!("{NOT_SERVING}\nZxid: 0x300000012\n");
        assert_eq!(collect(&with_zxid, ""), (true, Some(0x3_0000_0012)));
        assert_eq!(collect("HTTP/1.1 400 Bad Request\n", ""), (false, None));
    }

    #[test]
    fn a_lost_response_is_requested_again_without_the_argument() {
        assert_eq!(collect("", NOT_SERVING), (true, None));
        assert_eq!(collect("", ""), (false, None));
    }
}
