//! Maps client addresses to server IDs, and samples all members concurrently.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time;
use zooid_client::{Client, Options, Security};
use zooid_health::{
    AnonymousAccess, DigestMismatchBaseline, Discovery, MemberQueries, MemberSample, Observation,
    PolicyWait, ProbeFailure, ReportRequest, SelfReport, ServerReport, Survey, SurveyBuilder,
    collect_reports, colocated_client_port, conf_membership, current_memberships, observations_mut,
};
use zooid_proto::address::join;
use zooid_proto::members::{Member, Membership};

use crate::admin::{AdminPort, ExpectedMember};
use crate::exposure::anonymous_access;
use crate::hosts;
use crate::member::{MemberProbe, ProbeDepth};
use crate::transport::DEFAULT_TIMEOUT;

const SESSION_TIMEOUT: Duration = Duration::from_secs(20);

/// Lets a leader publish a change that a follower has already reported.
const RESAMPLE_DELAY: Duration = Duration::from_millis(200);

/// Samples an ensemble, starting from the addresses of some of its members.
pub struct Prober {
    /// The client addresses: first those that the caller gave, then discovered ones.
    addresses: Vec<String>,
    /// The server ID of each address, confirmed or taken from the membership.
    ids: HashMap<String, i64>,
    /// Every server ID that has responded at each address.
    responders: BTreeMap<String, BTreeSet<i64>>,
    /// The mismatch counters from before the last sessions were opened.
    baselines: HashMap<String, DigestMismatchBaseline>,
    membership: Option<Membership>,
    /// The membership that each address has reported, and whether that server has a leader.
    views: BTreeMap<String, (bool, Membership)>,
    /// The membership in the configuration file, which may be outdated.
    configured: Option<Membership>,
    /// The client port assumed for members whose `server.N` line names none.
    client_port: Option<u16>,
    /// `clientPort` in the configuration file.
    file_client_port: Option<u16>,
    /// The TLS port assumed for all members, if TLS is used.
    secure_port: Option<u16>,
    admin_port: Option<u16>,
    security: Security,
    /// The scheme and credentials of each `addAuth` request.
    auth: Vec<(String, Vec<u8>)>,
    timeout: Duration,
    is_best_effort: bool,
}

/// The addresses that have timed out during one discovery. Each further query would cost another timeout.
type Unreachable = HashMap<String, ProbeFailure>;

/// One survey in progress.
struct Collection<'a> {
    prober: &'a mut Prober,
    depth: ProbeDepth,
    skip: Unreachable,
    /// False if a session could reveal more than the last reports.
    is_complete: bool,
}

impl MemberQueries for Collection<'_> {
    type Member = String;

    fn known(&self) -> Vec<String> {
        self.prober.addresses.clone()
    }

    async fn query(&mut self, addresses: Vec<String>) -> Vec<Observation> {
        let responses = self
            .prober
            .query(&addresses, self.depth, &mut self.skip)
            .await;
        self.is_complete = self.prober.learn(&responses);
        responses
    }

    async fn discover(&mut self) -> Discovery<String> {
        if self.is_complete || self.depth != ProbeDepth::All {
            return Discovery::Further(self.prober.add_listed(&mut self.skip).await);
        }
        // The sessions write transactions.
        self.prober.identify_reachable(&mut self.skip).await;
        Discovery::Outdated
    }

    /// A shallow survey serves a live view, and no verdict.
    fn has_waited(&self) -> bool {
        self.depth == ProbeDepth::All && !self.skip.is_empty()
    }
}

impl Prober {
    /// Creates a prober for the members in the connect string `servers`, or else for those in the `zoo.cfg` at
    /// `config`. An `admin_port` of 0 disables the HTTP fallback.
    ///
    /// # Errors
    /// An address or the file is invalid, or neither names a member.
    pub fn new(
        servers: Option<&str>,
        config: Option<&Path>,
        admin_port: u16,
        security: Security,
    ) -> Result<Prober, String> {
        let file = config
            .map(hosts::from_file)
            .transpose()?
            .unwrap_or_default();
        let uses_tls = security.tls.is_some();
        let has_secure_hosts = !file.secure_hosts.is_empty();
        let addresses = match servers {
            Some(list) => hosts::parse(list)?,
            None if uses_tls && has_secure_hosts => file.secure_hosts,
            None => file.hosts,
        };
        if addresses.is_empty() {
            return Err(match file.missing {
                Some(why) => format!("{why}: name the members as host:port,..."),
                None if has_secure_hosts => {
                    "the configuration file has only a TLS port: use --tls-ca FILE or --tls".to_owned()
                }
                None => "the configuration file names no member with a client port: name the members as host:port,...".to_owned(),
            });
        }
        // A `server.N` line may omit either port.
        let client_port = file.client_port.or(common_port(&addresses));
        let secure_port = file.secure_port.or(common_port(&addresses));
        Ok(Prober {
            addresses,
            ids: HashMap::new(),
            responders: BTreeMap::new(),
            baselines: HashMap::new(),
            membership: None,
            views: BTreeMap::new(),
            configured: Some(file.membership).filter(|all| !all.members.is_empty()),
            client_port,
            file_client_port: file.client_port,
            secure_port: secure_port.filter(|_| uses_tls),
            admin_port: Some(admin_port).filter(|port| *port > 0),
            security,
            auth: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            is_best_effort: false,
        })
    }

    /// Configures the prober for monitoring: it waits at most `timeout` per step, and falls back to HTTP if a
    /// client port does not respond.
    pub fn best_effort(mut self, timeout: Duration) -> Prober {
        self.timeout = timeout;
        self.is_best_effort = true;
        self
    }

    /// Sets the `addAuth` credentials for the sessions that read the membership.
    pub fn with_auth(mut self, auth: Vec<(String, Vec<u8>)>) -> Prober {
        self.auth = auth;
        self
    }

    /// Sets the TLS port of the members whose `server.N` line names none.
    pub fn with_secure_port(mut self, port: u16) -> Prober {
        self.secure_port = Some(port);
        self
    }

    /// Continues with the credentials of `other`, and keeps the timeout and the HTTP port. The addresses change too,
    /// because a secret that is meant for TLS ports must not reach the plaintext ones.
    pub fn switch_to(&mut self, other: Prober) {
        *self = Prober {
            admin_port: self.admin_port,
            timeout: self.timeout,
            ..other
        };
    }

    /// Returns the TLS settings and credentials.
    pub fn security(&self) -> &Security {
        &self.security
    }

    /// Discovers and samples all members for a verdict. If a member has counted digest mismatches, it writes
    /// transactions and samples again to find out whether the member's data still differs.
    pub async fn survey(&mut self) -> Survey {
        let mut survey = self.survey_once().await;
        // Members that were sampled before and after a reconfiguration resemble two ensembles.
        if !survey.is_settled() || !survey.integrity().groups.is_empty() {
            time::sleep(RESAMPLE_DELAY).await;
            survey = self.survey_once().await;
        }
        let mut wait = PolicyWait::new(self.timeout);
        while let Some(delay) = wait.delay(&survey, Instant::now()) {
            time::sleep(delay).await;
            survey = self.survey_once().await;
        }
        self.check_trust(&mut survey).await;
        survey
    }

    /// Discovers and samples all members once. Below [`ProbeDepth::All`], it opens no session.
    pub async fn collect(&mut self, depth: ProbeDepth) -> Survey {
        let mut collection = Collection {
            prober: self,
            depth,
            skip: Unreachable::new(),
            is_complete: true,
        };
        let responses = collect_reports(&mut collection).await;
        self.assemble(responses, depth)
    }

    pub(crate) async fn survey_once(&mut self) -> Survey {
        let depth = ProbeDepth::All;
        self.views.clear();
        let survey = self.collect(depth).await;
        if survey.serving().all(|(_, one)| one.mismatches <= Some(0)) {
            return survey;
        }
        self.identify().await;
        resample(self, depth).await
    }

    /// Has each member check the others' certificate chains, which only an administrator sees.
    async fn check_trust(&self, survey: &mut Survey) {
        let with_chain = || survey.reports().filter(|(_, own)| !own.chain.is_empty());
        let mut request = ReportRequest::default();
        request.chains = with_chain()
            .filter_map(|(_, own)| Some((own.id?, own.chain.clone())))
            .collect();
        let mut tasks = JoinSet::new();
        for (member, _) in with_chain() {
            let (probe, request) = (self.probe(&member.address), request.clone());
            tasks.spawn(async move {
                let reply = probe.full_report(&request).await?;
                Some((probe.address, SelfReport::parse(&reply.srvr)?.distrusted))
            });
        }
        let mut replies = BTreeMap::from_iter(tasks.join_all().await.into_iter().flatten());
        for member in observations_mut(survey) {
            if let (Some(ids), Some(own)) = (replies.remove(&member.address), &mut member.own) {
                own.distrusted = ids;
            }
        }
    }

    /// Returns the known client addresses: first those that the caller gave, then discovered ones.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns a member's response to `srvr zooid`. The future does not borrow the prober.
    pub fn srvr(
        &self,
        address: &str,
    ) -> impl Future<Output = Result<ServerReport, ProbeFailure>> + use<> {
        let probe = self.probe(address);
        async move { probe.srvr().await.sample.report }
    }

    /// Asks a member's AdminServer for the text of its configuration file, if reported, and its system properties.
    /// Both can contain passwords. The future does not borrow the prober.
    pub fn startup_settings(
        &self,
        address: &str,
    ) -> impl Future<Output = Option<(Option<String>, BTreeMap<String, String>)>> + use<> {
        let probe = self.probe(address);
        async move { probe.admin.startup_settings().await }
    }

    /// Opens an authenticated session on one member.
    ///
    /// # Errors
    /// The member does not accept the session or the credentials.
    pub async fn connect(&self, address: &str) -> Result<Client, zooid_client::Error> {
        connect(address, &self.security, &self.auth).await
    }

    /// Opens and closes a session on each serving member to learn the server IDs and the membership.
    ///
    /// Returns the members that refused a session, with the reason.
    pub async fn identify(&mut self) -> Vec<(String, String)> {
        self.identify_reachable(&mut Unreachable::new()).await
    }

    async fn identify_reachable(&mut self, skip: &mut Unreachable) -> Vec<(String, String)> {
        self.baselines.clear();
        // A member that is not serving would only cost the timeout.
        let serving = self.record_baselines(skip).await;
        let mut refused = self.open_sessions(serving).await;
        let mut added = self.add_listed(skip).await;
        if !added.is_empty() {
            self.record_baselines(skip).await;
            added.retain(|address| !skip.contains_key(address));
            refused.extend(self.open_sessions(added).await);
        }
        refused
    }

    fn probe(&self, address: &str) -> MemberProbe {
        let owner = ExpectedMember {
            client_port: hosts::port_of(address).parse().ok(),
            uses_tls: self.security.tls.is_some(),
            id: self.ids.get(address).copied(),
        };
        let admin = self
            .admin_port
            .map(|port| join(hosts::host_of(address), port));
        MemberProbe {
            address: address.to_owned(),
            security: self.security.clone(),
            admin: AdminPort::new(admin, owner, self.timeout),
            timeout: self.timeout,
            is_best_effort: self.is_best_effort,
        }
    }

    async fn query(
        &self,
        addresses: &[String],
        depth: ProbeDepth,
        skip: &mut Unreachable,
    ) -> Vec<Observation> {
        let (mut tasks, mut responses) = (JoinSet::new(), Vec::new());
        for address in addresses {
            if let Some(failure) = skip.get(address) {
                responses.push(Observation::new(address, Err(failure.clone())));
                continue;
            }
            let probe = self.probe(address);
            tasks.spawn(async move {
                let started = time::Instant::now();
                (probe.query(depth).await, started.elapsed())
            });
        }
        for (response, elapsed) in tasks.join_all().await {
            if let Err(failure @ ProbeFailure::Unreachable(_)) = &response.report
                && elapsed >= self.timeout
            {
                skip.insert(response.address.clone(), failure.clone());
            }
            responses.push(response);
        }
        responses.sort_by_key(|response| addresses.iter().position(|one| *one == response.address));
        responses
    }

    fn assemble(&self, mut members: Vec<Observation>, depth: ProbeDepth) -> Survey {
        for member in &mut members {
            let address = &member.sample.address;
            if let Ok(report) = &mut member.sample.report {
                report.before = self.baselines.get(address).copied();
            }
            member.sample.id = self.ids.get(address).copied();
            if member.membership.is_none() {
                member.membership = self.views.get(address).map(|(_, view)| view.clone());
            }
        }
        let mut strays = Vec::new();
        if self.is_reconfigurable() && self.listed().all(|one| self.is_located(one.id)) {
            // A context or a connect string can still name a member that was removed and stopped.
            let silent = members.extract_if(.., |one| {
                one.id.is_none()
                    && matches!(
                        one.report,
                        Err(ProbeFailure::Refused(_) | ProbeFailure::Unreachable(_))
                    )
            });
            strays.extend(silent.map(|one| one.sample.address));
        }
        let builder = SurveyBuilder {
            shared: self.ambiguous_addresses(),
            strays,
            membership: self.membership.clone(),
            has_digests: depth >= ProbeDepth::Digests,
            ..SurveyBuilder::default()
        };
        builder.build(members)
    }

    fn current_views(&self) -> Vec<&Membership> {
        current_memberships(
            self.views
                .values()
                .map(|(has_leader, view)| (*has_leader, view)),
        )
    }

    /// Returns the members of all memberships in force. The configuration file supplies hidden addresses.
    fn listed(&self) -> impl Iterator<Item = &Member> {
        let mut listed = BTreeMap::new();
        let views = self.membership.iter().chain(self.current_views());
        for (id, member) in views.flat_map(|view| &view.members) {
            let configured = self.configured.as_ref().and_then(|all| all.members.get(id));
            let configured = configured.filter(|_| member.addresses.is_empty());
            listed.entry(id).or_insert(configured.unwrap_or(member));
        }
        listed.into_values()
    }

    /// Takes server IDs and memberships from the responses. Returns false if a session could reveal more.
    fn learn(&mut self, responses: &[Observation]) -> bool {
        let (mut is_complete, mut is_hidden) = (true, false);
        for member in responses {
            let (address, report) = (&member.address, &member.report);
            let conf = report
                .as_ref()
                .ok()
                .and_then(|one| conf_membership(one.conf.get()?));
            if let Some(own) = &member.own
                && !(own.hides_addresses() && conf.is_some())
                && let Some((id, membership)) = own.id.zip(member.membership.clone())
            {
                self.confirm(address, id);
                self.update_membership(address, own.has_leader(), membership);
                is_hidden |= own.hides_addresses();
                continue;
            }
            let Ok(report) = report else {
                self.views.remove(address);
                continue;
            };
            if report.mode == "standalone" || report.is_read_only() {
                continue;
            }
            if let Some((id, membership)) = conf {
                self.confirm(address, id);
                self.update_membership(address, true, membership);
                continue;
            }
            is_complete = false;
            if let Some(id) = report.server_id {
                self.confirm(address, id);
            }
        }
        let has_identity =
            !self.auth.is_empty() || self.security.login.is_some() || self.security.tls.is_some();
        let lacks_address = |one: &Member| one.addresses.is_empty() && !self.is_located(one.id);
        is_complete && !(is_hidden && has_identity && self.listed().any(lacks_address))
    }

    fn confirm(&mut self, address: &str, id: i64) {
        self.responders
            .entry(address.to_owned())
            .or_default()
            .insert(id);
        self.ids.insert(address.to_owned(), id);
    }

    fn update_membership(&mut self, address: &str, has_leader: bool, membership: Membership) {
        self.views
            .insert(address.to_owned(), (has_leader, membership));
        self.membership = self.current_views().first().copied().cloned();
    }

    /// Returns the addresses at which several members responded, and the members that responded at several.
    fn ambiguous_addresses(&self) -> Vec<(Vec<String>, Vec<i64>)> {
        let mut ambiguous = Vec::new();
        let mut aliases: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        for (address, ids) in &self.responders {
            match Vec::from_iter(ids.iter().copied()) {
                ids if ids.len() > 1 => ambiguous.push((vec![address.clone()], ids)),
                ids => aliases.entry(ids[0]).or_default().push(address.clone()),
            }
        }
        let aliases = aliases.into_iter().filter(|(_, names)| names.len() > 1);
        ambiguous.extend(aliases.map(|(id, names)| (names, vec![id])));
        ambiguous
    }

    /// Adds the members that the caller did not name, and returns their addresses.
    async fn add_listed(&mut self, skip: &mut Unreachable) -> Vec<String> {
        if self.membership.is_none() && self.is_best_effort {
            self.membership = self.configured.clone();
        }
        let is_unified = |port: &u16| {
            let mut clients = self.listed().filter_map(|member| member.plaintext_client());
            clients.any(|client| client.port == *port)
        };
        let secure_port = self.secure_port.filter(|port| !is_unified(port));
        let derived = self.listed().filter_map(|member| {
            let address = match secure_port {
                Some(port) => hosts::secure_address(member, port),
                None if self.security.tls.is_some() && member.secure_client().is_some() => {
                    hosts::address_of(member, member.secure_client(), None)
                }
                None => hosts::client_address(member, self.client_port),
            };
            Some((member.id, address?))
        });
        let derived: Vec<(i64, String)> = derived.collect();
        let mut added = Vec::new();
        for (id, address) in &derived {
            // An assumed port cannot be right for several members on one host.
            if derived.iter().filter(|(_, other)| other == address).count() > 1 {
                continue;
            }
            if self.addresses.contains(address) {
                // A member that is down cannot report its ID.
                self.ids.entry(address.clone()).or_insert(*id);
            } else if !self.is_located(*id) {
                self.ids.insert(address.clone(), *id);
                added.push(address.clone());
            }
        }
        added.extend(self.locate_colocated(skip).await);
        if self.is_reconfigurable() && self.addresses.iter().any(|one| !self.ids.contains_key(one))
        {
            // The address without an ID may be a former member's, so its successor must not be paired with it.
            let responses = self.query(&added, ProbeDepth::Quick, skip).await;
            self.learn(&responses);
        }
        self.match_by_elimination(&added);
        added.retain(|address| self.ids.contains_key(address));
        self.addresses.extend(added.iter().cloned());
        added
    }

    fn is_reconfigurable(&self) -> bool {
        self.membership.as_ref().is_some_and(|all| all.version > 0)
    }

    fn is_located(&self, id: i64) -> bool {
        self.ids.values().any(|known| *known == id)
    }

    /// Finds members that share a host with a confirmed member, and returns the addresses that are new.
    async fn locate_colocated(&mut self, skip: &Unreachable) -> Vec<String> {
        let mut tasks = JoinSet::new();
        for member in self.listed().filter(|member| !self.is_located(member.id)) {
            let guess = self.responders.keys().find_map(|address| {
                let known = self
                    .listed()
                    .find(|one| Some(&one.id) == self.ids.get(address))?;
                let port =
                    colocated_client_port(known, hosts::port_of(address).parse().ok()?, member)?;
                Some(join(hosts::host_of(address), port))
            });
            let guess = guess.filter(|address| !skip.contains_key(address));
            if let Some(probe) = guess.map(|address| self.probe(&address)) {
                let id = member.id;
                tasks.spawn(async move {
                    (probe.srvr().await.reported_id == Some(id)).then_some((probe.address, id))
                });
            }
        }
        let mut added = Vec::new();
        for (address, id) in tasks.join_all().await.into_iter().flatten() {
            self.confirm(&address, id);
            added.extend(Some(address).filter(|one| !self.addresses.contains(one)));
        }
        added
    }

    /// Pairs the only address without an ID with the only member without a confirmed address. The membership may use
    /// another name for the same host.
    fn match_by_elimination(&mut self, added: &[String]) {
        let unidentified = self
            .addresses
            .iter()
            .filter(|one| !self.ids.contains_key(*one));
        let unidentified: Vec<String> = unidentified.cloned().collect();
        let is_certain = |id: &i64| {
            let mut addresses = self.ids.iter().filter(|(_, known)| *known == id);
            addresses.any(|(address, _)| {
                !added.contains(address) || self.responders.contains_key(address)
            })
        };
        let listed = self.listed().map(|member| member.id);
        let open: Vec<i64> = listed.filter(|id| !is_certain(id)).collect();
        if let ([address], [id]) = (unidentified.as_slice(), open.as_slice()) {
            self.ids.retain(|_, known| known != id);
            self.ids.insert(address.clone(), *id);
        }
    }

    /// Records a baseline for each member that has none, and returns the addresses of the serving members.
    async fn record_baselines(&mut self, skip: &mut Unreachable) -> Vec<String> {
        let reports = self.query(&self.addresses, ProbeDepth::Quick, skip).await;
        let survey = self.assemble(reports, ProbeDepth::Quick);
        let mut serving = Vec::new();
        for (member, report) in survey.serving() {
            serving.push(member.address.clone());
            if let Some(baseline) = report.baseline() {
                self.baselines
                    .entry(member.address.clone())
                    .or_insert(baseline);
            }
        }
        serving
    }

    async fn open_sessions(&mut self, addresses: Vec<String>) -> Vec<(String, String)> {
        let mut tasks = JoinSet::new();
        for address in addresses {
            let (security, timeout) = (self.security.clone(), self.timeout * 2);
            let auth = self.auth.clone();
            tasks.spawn(async move {
                (
                    open_session(&address, &security, &auth, timeout).await,
                    address,
                )
            });
        }
        let (mut opened, mut refused) = (Vec::new(), Vec::new());
        for (result, address) in tasks.join_all().await {
            match result {
                Ok((id_bits, membership)) => {
                    if let Some(membership) = membership {
                        self.update_membership(&address, true, membership);
                    }
                    opened.push((address, id_bits));
                }
                Err(why) => refused.push((address, why)),
            }
        }
        for (address, id_bits) in opened {
            let listed = self.listed().map(|member| member.id);
            let matching: Vec<i64> = listed.filter(|id| Some(id & 0xff) == id_bits).collect();
            if let [id] = matching[..] {
                self.confirm(&address, id);
            }
        }
        refused.sort();
        refused
    }
}

/// Samples the members whose addresses are known, without discovering others.
pub async fn resample(prober: &Prober, depth: ProbeDepth) -> Survey {
    let skip = &mut Unreachable::new();
    prober.assemble(prober.query(&prober.addresses, depth, skip).await, depth)
}

/// Connects without TLS or credentials to each known plaintext port of the serving members.
pub async fn check_exposure(prober: &Prober, survey: &Survey) -> Vec<(String, AnonymousAccess)> {
    let mut tasks = JoinSet::new();
    for (member, report) in survey.serving() {
        let reported = report
            .conf
            .get()
            .and_then(|conf| conf.get("clientPort")?.parse().ok());
        let listed = survey
            .config_of(member)
            .and_then(|one| Some(one.plaintext_client()?.port));
        let port = reported
            .or(listed)
            .or(prober.file_client_port)
            .filter(|port| *port > 0);
        let address = match (&prober.security.tls, port) {
            (None, _) => member.address.clone(),
            (Some(_), Some(port)) => join(hosts::host_of(&member.address), port),
            (Some(_), None) => continue,
        };
        let timeout = prober.timeout * 2;
        tasks.spawn(async move { (address.clone(), anonymous_access(&address, timeout).await) });
    }
    let mut results = tasks.join_all().await;
    results.sort_by(|a, b| a.0.cmp(&b.0));
    results
}

/// Returns the member with this server ID, client address or host, and its index.
///
/// # Errors
/// No member or more than one has that name.
pub fn member_named<'s>(
    survey: &'s Survey,
    name: &str,
) -> Result<(usize, &'s MemberSample), String> {
    let name = name.trim().trim_start_matches("server.");
    let is_named = |one: &MemberSample| {
        one.id.is_some_and(|id| id.to_string() == name)
            || one.address == name
            || hosts::host_of(&one.address) == name
    };
    let mut matching = survey.members().enumerate().filter(|(_, it)| is_named(it));
    let problem = match (matching.next(), matching.next()) {
        (Some(found), None) => return Ok(found),
        (None, _) => "is not among the discovered members",
        _ => "matches several members",
    };
    let names: Vec<String> = survey.members().map(MemberSample::name).collect();
    Err(format!(
        "{name} {problem}: name one of {}",
        names.join(", ")
    ))
}

fn common_port(addresses: &[String]) -> Option<u16> {
    let first = hosts::port_of(addresses.first()?);
    let is_common = addresses.iter().all(|one| hosts::port_of(one) == first);
    first.parse().ok().filter(|_| is_common)
}

async fn connect(
    address: &str,
    security: &Security,
    auth: &[(String, Vec<u8>)],
) -> Result<Client, zooid_client::Error> {
    let options = Options {
        session_timeout: SESSION_TIMEOUT,
        patience: Duration::ZERO,
        ..Options::default()
    };
    let client = Client::connect_secure(address, options, security).await?;
    for (scheme, credentials) in auth {
        client.add_auth(scheme, credentials).await?;
    }
    Ok(client)
}

/// Returns the low eight bits of the server ID, which lead every session ID, and the membership.
async fn open_session(
    address: &str,
    security: &Security,
    auth: &[(String, Vec<u8>)],
    timeout: Duration,
) -> Result<(Option<i64>, Option<Membership>), String> {
    let session = async {
        let client = connect(address, security, auth).await;
        let client = client.map_err(|error| error.to_string())?;
        let id_bits = (client.credentials().id >> 56) & 0xff;
        let config = client.get_config().await;
        let _ = time::timeout(timeout / 4, client.close()).await;
        // A standalone server has no membership, and numbers its sessions as server 1 would.
        let is_standalone = matches!(&config, Ok((_, stat)) if stat.data_length == 0);
        let membership = config.ok().and_then(|(data, _)| {
            let membership = Membership::parse(&String::from_utf8_lossy(data.as_deref()?), true);
            membership.ok().filter(|all| !all.members.is_empty())
        });
        Ok(((!is_standalone).then_some(id_bits), membership))
    };
    let timed_out = |_| Err("a session could not be opened in time".to_owned());
    time::timeout(timeout, session)
        .await
        .unwrap_or_else(timed_out)
}
