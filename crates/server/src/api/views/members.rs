//! Serves `GET /v1/members`: the health verdict on a sample of all members.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use zooid_health::{
    DigestMismatchBaseline, HealthState, MemberSample, MemberVerdict, PolicyWait, ServerReport,
    Survey, Verdict, observations_mut,
};
use zooid_model::api::members::{self as wire, EnsembleState, MemberReport, ServerKind};
use zooid_model::id::HexId;
use zooid_proto::members::Role;
use zooid_proto::zxid::epoch;
use zooid_runtime::Server;
use zooid_runtime::admin::cluster;

/// Limits how often requests can make this server query the others.
const CACHE_TTL: Duration = Duration::from_millis(500);

/// The members view. Concurrent requests share one sample.
#[derive(Default)]
pub(super) struct MembersView(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    response: Option<(Instant, wire::EnsembleHealth)>,
    /// Each member's last two samples with different zxids, to tell whether its digest mismatches continue.
    baselines: BTreeMap<Option<i64>, [DigestMismatchBaseline; 2]>,
    policy_wait: PolicyWait,
}

impl MembersView {
    pub(super) async fn show(&self, server: &Server, with_traffic: bool) -> wire::EnsembleHealth {
        let mut cache = self.0.lock().await;
        if let Some((at, response)) = &cache.response
            && at.elapsed() < CACHE_TTL
            && (response.traffic.is_some() || !with_traffic)
        {
            let mut response = response.clone();
            response.traffic.take_if(|_| !with_traffic);
            return response;
        }
        let mut now_ms = server.clock.now().wall_ms;
        let mut survey = cluster::survey(server, |_| true).await;
        while let Some(delay) = cache.policy_wait.delay(&survey, Instant::now()) {
            tokio::time::sleep(delay).await;
            now_ms = server.clock.now().wall_ms;
            survey = cluster::survey(server, |_| true).await;
        }
        for member in observations_mut(&mut survey) {
            let member = &mut member.sample;
            if let Ok(report) = &mut member.report
                && let Some(current) = report.baseline()
            {
                let [older, newer] = cache.baselines.entry(member.id).or_insert([current; 2]);
                if newer.zxid != current.zxid {
                    *older = std::mem::replace(newer, current);
                }
                report.before = Some(*older);
            }
        }
        let verdict = survey.evaluate();
        let mut response = describe(server, &survey, &verdict, now_ms);
        if with_traffic {
            cluster::add_traffic(server, &mut survey).await;
            response.traffic = Some(survey.traffic());
        }
        cache.response = Some((Instant::now(), response.clone()));
        response
    }
}

fn describe(
    server: &Server,
    survey: &Survey,
    verdict: &Verdict,
    now_ms: i64,
) -> wire::EnsembleHealth {
    let located = survey.members().map(|one| (one.id, Some(one)));
    let unlocated = survey.unknown().iter().map(|id| (Some(*id), None));
    let mut members: Vec<wire::Member> = (located.chain(unlocated).zip(&verdict.members))
        .map(|((id, observation), verdict)| member(survey, id, observation, verdict, now_ms))
        .collect();
    members.sort_by_key(|member| member.id);
    let finding = |finding: &zooid_health::Finding| wire::Finding {
        about: finding.about.clone(),
        text: finding.text.clone(),
        advice: finding.advice.clone(),
    };
    let status = server.member_state().map(|seen| seen.status);
    let reported_leader = survey.leader().and_then(|(leader, _)| leader.id);
    wire::EnsembleHealth {
        time_ms: now_ms,
        own: status.as_ref().map(|status| status.sid),
        // A leader with `leaderServes=no` gives no report.
        leader: reported_leader.or(status.and_then(|status| status.leader)),
        state: match verdict.state {
            HealthState::Healthy => EnsembleState::Healthy,
            HealthState::Degraded => EnsembleState::Warning,
            HealthState::Unavailable => EnsembleState::Down,
        },
        serves: verdict.state != HealthState::Unavailable,
        survives_one_loss: verdict.survives_one_loss,
        members,
        warnings: verdict.warnings().map(finding).collect(),
        notes: verdict.notes().map(finding).collect(),
        summary: verdict.summary.clone(),
        integrity: survey.integrity(),
        servers: survey.server_views(verdict),
        traffic: None,
    }
}

fn member(
    survey: &Survey,
    id: Option<i64>,
    observation: Option<&MemberSample>,
    verdict: &MemberVerdict,
    now_ms: i64,
) -> wire::Member {
    let config = id.and_then(|id| survey.membership()?.members.get(&id));
    let report = observation.and_then(|one| one.report.as_ref().ok());
    let lag = |_| u32::try_from(survey.lag_of(observation?)?).ok();
    wire::Member {
        id,
        address: observation
            .map(|one| one.address.clone())
            .filter(|address| !address.is_empty()),
        member_addresses: config.map(|config| {
            let addresses = config.addresses.iter();
            addresses
                .map(|at| format!("{}:{}:{}", at.host, at.quorum_port, at.election_port))
                .collect()
        }),
        votes: config.map(|config| config.role == Role::Participant),
        presence: verdict.presence,
        trouble: match observation {
            Some(one) => survey.trouble(one),
            None => Some("its client address is unknown".to_owned()),
        },
        report: report.map(|report| member_report(report, now_ms)),
        lag: report.filter(|_| id.is_some()).map(lag),
        may_stop: verdict.may_stop,
        may_stop_why: verdict.reason.to_owned(),
    }
}

fn member_report(report: &ServerReport, now_ms: i64) -> MemberReport {
    // Apache ZooKeeper resets `uptime` when its role changes.
    let from_uptime = || Some(now_ms.saturating_sub(report.metric("uptime")?));
    MemberReport {
        kind: match report.kind.is_zooid() {
            true => ServerKind::Zooid,
            false => ServerKind::Java,
        },
        version: report.version.to_string(),
        zooid_version: report.kind.zooid_version().map(str::to_owned),
        role: report.mode.clone(),
        since_ms: report.role_since_ms.or_else(from_uptime),
        zxid: HexId(report.zxid),
        epoch: epoch(report.zxid),
        nodes: report.nodes,
        connections: report.connections,
    }
}
