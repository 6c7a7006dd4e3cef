//! Collects the reports of this server and of the other members, for `zooid-health` to evaluate.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use zooid_health::{
    Discovery, FourLetterReply, MemberQueries, Metrics, Observation, ProbeFailure, SelfReport,
    ServerImplementation, Survey, SurveyBuilder, collect_reports, colocated_client_port,
    current_memberships, explain_data_fault, observations_mut,
};
use zooid_http::client::Request;
use zooid_proto::address;
use zooid_proto::members::{Member, Membership};
use zooid_zab::Role;

use crate::Server;
use crate::admin::peer_queries::{CandidateAddress, candidate_addresses};
use crate::admin::{data_metrics, health_metrics, member, mntr, self_report};
use crate::ensemble::status::MemberState;

/// The limit for all queries to one member.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds the work for a membership that is far too large by mistake.
const MAX_MEMBERS: usize = 100;

/// Far more than a report with the busiest paths and clients.
const MAX_TRAFFIC_BYTES: usize = 1 << 20;

/// Surveys this server, and the other members that `is_queried` selects.
pub async fn survey(server: &Server, is_queried: impl Fn(&Member) -> bool) -> Survey {
    let Some(seen) = server.member_state() else {
        return SurveyBuilder::default().build(vec![observe_self(server, None)]);
    };
    let (own, own_id) = (membership(server), seen.status.sid);
    let mut peers = Peers {
        server,
        own_id,
        own: &own,
        is_queried,
        listed: BTreeMap::new(),
        views: BTreeMap::new(),
        timed_out: BTreeMap::new(),
    };
    peers.add_listed();
    let mut observed = collect_reports(&mut peers).await;
    // Only this server's own copy is sure to have the addresses.
    let mut membership = peers.current()[0].clone();
    for (id, member) in membership
        .members
        .iter_mut()
        .filter(|(_, one)| one.addresses.is_empty())
    {
        member.addresses.extend(
            own.members
                .get(id)
                .into_iter()
                .flat_map(|own| own.addresses.clone()),
        );
    }
    server.await_current_status().await;
    observed.push(observe_self(server, own.members.get(&own_id)));
    // The queries took time, in which the quorum may have been lost.
    let seen = server.member_state().unwrap_or(seen);
    let builder = SurveyBuilder {
        membership: Some(membership),
        in_quorum: in_quorum(&seen),
        has_digests: true,
        ..SurveyBuilder::default()
    };
    builder.build(observed)
}

/// Adds each member's busiest paths and clients, as far as its HTTP port shows them to anyone.
pub async fn add_traffic(server: &Server, survey: &mut Survey) {
    let own_id = server.config().ensemble.as_ref().map(|own| own.sid);
    let config = server.config();
    let commands = config.admin.command_url.trim_end_matches('/');
    let mut tasks = JoinSet::new();
    for (member, report) in survey.reports().filter(|(one, _)| one.id != own_id) {
        let host = member
            .address
            .rsplit_once(':')
            .map(|(host, _)| address::without_brackets(host));
        let Some((host, port)) = host.zip(report.http_port).filter(|_| !report.hides_traffic)
        else {
            continue;
        };
        let (id, address, path) = (
            member.id,
            address::join(host, port),
            format!("{commands}/server_stats?zooid"),
        );
        tasks.spawn(timeout(QUERY_TIMEOUT, async move {
            let response = Request::get(&address, &path, QUERY_TIMEOUT)
                .send()
                .await
                .ok()?;
            let json: serde_json::Value =
                response.text(MAX_TRAFFIC_BYTES).await.ok()?.parse().ok()?;
            let text = json["zooid"].as_str()?;
            // On a shared host, another server may hold the port.
            (SelfReport::parse(text)?.id == id).then(|| (id, Metrics::parse(text)))
        }));
    }
    let own = (own_id, health_metrics::by_name(&mntr::traffic(server)));
    for (id, metrics) in tasks
        .join_all()
        .await
        .into_iter()
        .flatten()
        .flatten()
        .chain([own])
    {
        let member = observations_mut(survey).iter_mut().find(|one| one.id == id);
        if let Some(Ok(report)) = member.map(|one| &mut one.sample.report) {
            report.set_metrics(FourLetterReply::Received(metrics));
        }
    }
}

/// Returns the membership by which this server counts votes.
pub fn membership(server: &Server) -> Membership {
    member::own_membership(server)
}

/// Explains why its data keeps this member from serving, if it does.
pub fn data_fault(server: &Server) -> Option<String> {
    explain_data_fault(&data_metrics::replication_state(
        server.data_status().as_ref(),
    ))
}

/// Returns the members that this server knows to be in the quorum without asking them.
pub fn in_quorum(seen: &MemberState) -> BTreeSet<i64> {
    match seen.status.role {
        Role::Following {
            leader,
            serving: true,
            ..
        } => [leader, seen.status.sid].into(),
        Role::Leading { serving: true, .. } => {
            let learners = seen.status.learners.iter();
            let synced = learners.filter(|one| one.voting && !one.observer && one.synced);
            synced.map(|one| one.sid).chain([seen.status.sid]).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn observe_self(server: &Server, config: Option<&Member>) -> Observation {
    let listed = config.and_then(|config| {
        candidate_addresses(server, config)
            .first()
            .map(CandidateAddress::to_string)
    });
    let bound = (*server.client_address.read()).or(server.tls_address());
    let address = listed.or(bound.map(|address| address.to_string()));
    self_report::observe(server, address.unwrap_or_default())
}

/// The other members during one survey.
struct Peers<'a, F> {
    server: &'a Server,
    own_id: i64,
    own: &'a Membership,
    is_queried: F,
    listed: BTreeMap<i64, Member>,
    /// The memberships that they have reported, each with whether that member has a leader.
    views: BTreeMap<i64, (bool, Membership)>,
    timed_out: BTreeMap<i64, Observation>,
}

impl<F: Fn(&Member) -> bool> Peers<'_, F> {
    /// During a change of the membership, the others may count on members that this server does not list.
    fn current(&self) -> Vec<&Membership> {
        let has_leader = self.server.shared.is_running() && !self.server.shared.is_read_only();
        let views = self
            .views
            .values()
            .map(|(has_leader, view)| (*has_leader, view));
        current_memberships([(has_leader, self.own)].into_iter().chain(views))
    }

    /// Returns the members that were not listed before.
    fn add_listed(&mut self) -> Vec<i64> {
        let all = [self.own]
            .into_iter()
            .chain(self.current())
            .flat_map(|view| view.members.values());
        let all = Vec::from_iter(
            all.filter(|one| one.id != self.own_id && (self.is_queried)(one))
                .cloned(),
        );
        let mut added = Vec::new();
        for member in all {
            if self.listed.len() < MAX_MEMBERS && !self.listed.contains_key(&member.id) {
                added.push(member.id);
                self.listed.insert(member.id, member);
            }
        }
        added
    }
}

impl<F: Fn(&Member) -> bool> MemberQueries for Peers<'_, F> {
    type Member = i64;

    fn known(&self) -> Vec<i64> {
        self.listed.keys().copied().collect()
    }

    /// Omits the members whose client address is unknown.
    async fn query(&mut self, ids: Vec<i64>) -> Vec<Observation> {
        let (mut tasks, mut reports, started) = (JoinSet::new(), Vec::new(), Instant::now());
        for id in ids {
            if let Some(failed) = self.timed_out.get(&id) {
                reports.push(failed.clone());
                continue;
            }
            let (configured, guesses) = addresses(
                self.server,
                self.own.members.get(&self.own_id),
                &self.listed[&id],
            );
            tasks.spawn(async move {
                (
                    id,
                    observe_peer(id, configured, guesses).await,
                    started.elapsed(),
                )
            });
        }
        for (id, report, elapsed) in tasks.join_all().await {
            let Some(report) = report else { continue };
            if elapsed >= QUERY_TIMEOUT {
                self.timed_out.insert(id, report.clone());
            }
            if let (Some(own), Some(view)) = (&report.own, &report.membership) {
                self.views.insert(id, (own.has_leader(), view.clone()));
            }
            reports.push(report);
        }
        reports
    }

    async fn discover(&mut self) -> Discovery<i64> {
        Discovery::Further(self.add_listed())
    }

    fn has_waited(&self) -> bool {
        !self.timed_out.is_empty()
    }
}

/// Returns the configured client addresses of a member, and those that are guesses.
fn addresses(
    server: &Server,
    own: Option<&Member>,
    peer: &Member,
) -> (Vec<CandidateAddress>, Vec<CandidateAddress>) {
    let (mut guesses, mut configured) = (Vec::new(), Vec::new());
    for place in candidate_addresses(server, peer) {
        // This server's port cannot be that of another member on the same host.
        let ports = own.zip(place.local_port());
        match ports.and_then(|(own, port)| colocated_client_port(own, port, peer)) {
            Some(port)
                if peer.client.is_none()
                    || (place.uses_tls() && peer.secure_client().is_none()) =>
            {
                guesses.push(place.at_port(port))
            }
            _ => configured.push(place),
        }
    }
    (configured, guesses)
}

async fn observe_peer(
    id: i64,
    configured: Vec<CandidateAddress>,
    guesses: Vec<CandidateAddress>,
) -> Option<Observation> {
    let attempts = async {
        let mut first_failure = None;
        for place in &configured {
            let member = match query(place).await {
                // The address is this server's or another member's, so the assumed port was wrong.
                Err(error) if error.kind() == ErrorKind::AddrInUse => continue,
                Ok(member) if member.reported_id.is_some_and(|other| other != id) => continue,
                Ok(member) if member.is_running() => return Some(member),
                Ok(member) => member,
                Err(error) => Observation::failed(&place.to_string(), &error),
            };
            first_failure.get_or_insert(member);
        }
        for place in &guesses {
            if let Ok(member) = query(place).await
                && member.reported_id == Some(id)
            {
                return Some(member);
            }
        }
        first_failure
    };
    let mut member = timeout(QUERY_TIMEOUT, attempts).await.unwrap_or_else(|_| {
        let failure = Err(ProbeFailure::Unreachable("no answer in time".to_owned()));
        Some(Observation::new(&configured.first()?.to_string(), failure))
    })?;
    member.sample.id = Some(id);
    Some(member)
}

async fn query(place: &CandidateAddress) -> io::Result<Observation> {
    let send = |word| place.send_command(word);
    let mut member = Observation::collect(&place.to_string(), send).await?;
    if let Ok(report) = &mut member.sample.report
        && report.kind == ServerImplementation::Java
    {
        let response = send("mntr").await.ok();
        report.set_metrics(FourLetterReply::parse(response.as_deref(), Metrics::parse));
    }
    Ok(member)
}
