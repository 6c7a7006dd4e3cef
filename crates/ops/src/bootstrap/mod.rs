//! Forms an ensemble from the hosts of a headless service, and removes members from it.
//!
//! A member with data starts with the membership in its data directory, under the names of the
//! service. An empty member first probes its peers:
//!
//! - If a peer has data, the member starts as an observer, and `zooid_runtime::startup::joining` promotes it
//!   once it has synchronised.
//! - If all initial members are empty, they form a new ensemble. Each waits until it has seen all
//!   the others waiting, so empty members never outvote an unreachable one that may have data.
//!   In Kubernetes, every replica and every retained volume counts as an initial member.

pub(crate) mod discovery;
mod negotiation;
mod peer_set;

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use tokio::net::TcpListener;
use zooid_config::{
    CARRIED_OVER, ConfigSources, Member, Membership, Role, examine, read_stored_versions,
    stored_membership_path,
};
use zooid_proto::defaults::CLIENT_PORT;
use zooid_proto::zxid;
use zooid_runtime::StatefulSet;
use zooid_runtime::startup::joining::{LEAVE, LEAVE_ID};
use zooid_runtime::startup::open::{explain_nested_database, has_data};
use zooid_store::layout::INITIALIZE;

use crate::recover::last_recovery_epoch;
use crate::storage::files::{create_dirs, with_owner, write_atomically};
pub use discovery::is_waiting;
use discovery::{ClientPort, POLL_INTERVAL, answer_queries, probe_peers};
use negotiation::{Decision, Negotiation};
pub use peer_set::{HeadlessService, PeerOptions};
use peer_set::{MAX_MEMBERS, PeerSet};

/// How often an unchanged waiting state is reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);
/// How often [`leave`] checks whether the server has acted.
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How [`prepare`] ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapOutcome {
    /// The server can be started.
    Ready,
    /// The wait for peers was cancelled.
    Cancelled,
}

/// Writes a membership to the data directory if it has none, and sets the server ID in `sources`.
///
/// Blocks until the peers allow a decision or `cancel` completes. Meanwhile `on_waiting` receives
/// the host names of the initial members that do not answer. Call it before starting any thread,
/// because it may configure Kerberos.
pub fn prepare(
    host_name: &str,
    options: PeerOptions,
    sources: &mut ConfigSources,
    cancel: impl Future<Output = io::Result<()>>,
    on_waiting: impl FnMut(&[String]),
) -> anyhow::Result<BootstrapOutcome> {
    if !sources.problems.is_empty() {
        // Startup reports them. Write nothing first: the data directory may be the wrong one.
        return Ok(BootstrapOutcome::Ready);
    }
    let config = examine(sources.clone())
        .config
        .context("the configuration cannot be read")?;
    let peers = PeerSet::new(host_name, options)?;
    // An existing `myid` takes precedence. Startup rejects an invalid one.
    let stored_id = std::fs::read_to_string(config.data_dir.join("myid")).ok();
    let id = stored_id
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(peers.id(peers.ordinal));
    let port = match (&config.clients_tls, config.client_port) {
        (Some(tls), None) if tls.port.is_some() => None,
        (_, port) => Some(port.unwrap_or(CLIENT_PORT)),
    };
    // Curator replaces its connect string by the client addresses in the membership, so that lists none.
    let this_member = |role| peers.member(peers.ordinal, id, role, None);
    let voter = |ordinal| peers.member(ordinal, peers.id(ordinal), Role::Participant, None);
    sources.my_id = Some(id);
    sources.joins = Some(peers.member(peers.ordinal, id, Role::Participant, port));

    let base = stored_membership_path(sources.file.as_deref(), &config.data_dir);
    let newest = || read_stored_versions(&base).into_keys().next_back();
    if newest() == Some(CARRIED_OVER) {
        // After a reset or a restore, the service knows the members better than the directory.
        zooid_runtime::ensemble::config_files::retire(
            &zooid_store::OsFileSystem,
            &base,
            "discovery",
            None,
            |_| true,
        )?;
    }
    let recovered = last_recovery_epoch(&config.data_dir)?.map(|epoch| zxid::make(epoch, 0));
    if let Some(version) = recovered.filter(|&version| newest() < Some(version)) {
        // After a recovery this is the only voter. The others join as new members.
        write_list(&base, version, [this_member(Role::Participant)].into_iter())?;
    }
    if let Some((_, stored)) = read_stored_versions(&base).pop_last() {
        if let Some(renamed) = stored.and_then(|it| peers.rename(&it, id)) {
            // The volume is a copy, or has moved. Its proposal has the former names too.
            zooid_runtime::ensemble::config_files::retire(
                &zooid_store::OsFileSystem,
                &base,
                "move",
                None,
                |_| false,
            )?;
            zooid_runtime::ensemble::config_files::write_membership(
                &zooid_store::OsFileSystem,
                &base,
                &renamed,
            )?;
        }
        return Ok(BootstrapOutcome::Ready);
    }
    if let Some(why) = explain_nested_database(&config) {
        bail!(why);
    }
    for dir in [&config.data_dir, &config.data_log_dir] {
        create_dirs(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    if has_data(&config)? {
        // The data comes from a chart with a static membership, which this list reproduces.
        let extra = (!peers.is_initial_member()).then(|| this_member(Role::Participant));
        write_list(
            &base,
            0,
            (0..peers.options.initial_members).map(voter).chain(extra),
        )?;
        return Ok(BootstrapOutcome::Ready);
    }

    if let Some(kerberos) = &config.sasl.kerberos_config {
        // This works only before the first thread starts. Startup reports a failure.
        let _ = zooid_runtime::use_kerberos_config(kerberos);
    }
    let clients = ClientPort::new(&config)?;
    let set = sources.joins.as_ref().and_then(StatefulSet::of);
    let commit = |count| {
        write_list(&base, 0, (0..count).map(voter))?;
        write_atomically(&config.data_log_dir.join(INITIALIZE), "")
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let decision = runtime.block_on(async {
        tokio::select! {
            biased;
            cancelled = cancel => cancelled.map(|()| None).map_err(anyhow::Error::from),
            decision = negotiate(peers.clone(), set, &clients, commit, on_waiting) => decision.map(Some),
        }
    })?;
    match decision {
        None => return Ok(BootstrapOutcome::Cancelled),
        Some(Decision::Join(running)) => {
            let members: Vec<Member> = running.into_iter().map(voter).collect();
            write_list(
                &base,
                0,
                members.into_iter().chain([this_member(Role::Observer)]),
            )?;
        }
        // `commit` has written the list.
        Some(_) => {}
    }
    Ok(BootstrapOutcome::Ready)
}

fn write_list(base: &Path, version: i64, members: impl Iterator<Item = Member>) -> io::Result<()> {
    let membership = Membership {
        members: members.map(|member| (member.id, member)).collect(),
        version,
        ..Membership::default()
    };
    zooid_runtime::ensemble::config_files::write_membership(
        &zooid_store::OsFileSystem,
        base,
        &membership,
    )
    .map_err(io::Error::other)
}

/// Probes the peers until this member can bootstrap or join.
///
/// `commit` persists the decision to bootstrap. It runs before any peer can see this member as
/// ready, so a ready member takes part in the bootstrap even after a crash.
async fn negotiate(
    mut peers: PeerSet,
    set: Option<StatefulSet>,
    clients: &ClientPort,
    commit: impl Fn(usize) -> io::Result<()>,
    mut on_waiting: impl FnMut(&[String]),
) -> anyhow::Result<Decision> {
    let is_committed = Arc::new(AtomicBool::new(false));
    let port = peers.election_port();
    let listener = match TcpListener::bind(("::", port)).await {
        // The host has no IPv6.
        Err(_) => TcpListener::bind(("0.0.0.0", port)).await,
        dual_stack => dual_stack,
    };
    let listener = listener.with_context(|| format!("cannot listen on port {port}"))?;
    let responder = tokio::spawn(answer_queries(listener, is_committed.clone()));
    let mut negotiation = Negotiation::default();
    let mut reported: Option<(Instant, Vec<String>)> = None;
    let configured = peers.options.initial_members;
    let decision = loop {
        let mut missing = Vec::new();
        if let Some(set) = set.as_ref().filter(|_| !negotiation.is_ready) {
            match set.ordinals_in_use().await {
                Ok(count) => peers.options.initial_members = count.clamp(configured, MAX_MEMBERS),
                Err(error) => missing.push(format!(
                    "the Kubernetes API ({error}; allow access, or reinstall the chart with kubernetesApi.enabled=false)"
                )),
            }
        }
        let states = probe_peers(&peers, clients).await;
        negotiation.is_size_unknown = !missing.is_empty();
        let decision = negotiation.decide(&peers, &states);
        if matches!(decision, Decision::Join(_)) {
            break decision;
        }
        let commits_now = negotiation.is_ready && !is_committed.load(Ordering::Relaxed);
        if commits_now {
            commit(peers.options.initial_members).context("cannot write the membership file")?;
            is_committed.store(true, Ordering::Relaxed);
        }
        if decision == Decision::Bootstrap {
            break decision;
        }
        if commits_now {
            continue;
        }
        let absent = peers
            .other_initial_members()
            .filter(|ordinal| !states.contains_key(ordinal));
        missing.extend(absent.map(|ordinal| match ordinal < configured {
            true => peers.host(ordinal),
            false => {
                peers.host(ordinal)
                    + " (its volume may have data: start that pod, or delete its claim)"
            }
        }));
        if reported
            .as_ref()
            .is_none_or(|(at, last)| at.elapsed() > REPORT_INTERVAL || *last != missing)
        {
            on_waiting(&missing);
            reported = Some((Instant::now(), missing));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    // Release the election port for the server.
    responder.abort();
    let _ = responder.await;
    Ok(decision)
}

/// Asks the server on `data_dir` to remove itself from the ensemble, and waits until it has.
///
/// The request is a file in the data directory, so write access to it is the authorisation.
pub fn leave(data_dir: &Path, timeout: Duration) -> anyhow::Result<()> {
    let request = data_dir.join(LEAVE);
    std::fs::write(&request, "")
        .map_err(|error| with_owner(error, &request))
        .with_context(|| format!("cannot write {}", request.display()))?;
    await_removal(data_dir, &request, timeout)
}

/// Like [`leave`], on behalf of a member that is not running. Succeeds if `id` is not a member.
pub fn leave_for(data_dir: &Path, id: i64, timeout: Duration) -> anyhow::Result<()> {
    let request = data_dir.join(LEAVE_ID);
    // Overwriting a pending request would report success for a member that was not removed.
    match File::create_new(&request).and_then(|mut file| file.write_all(id.to_string().as_bytes()))
    {
        Ok(()) => await_removal(data_dir, &request, timeout),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => bail!(
            "another removal is pending: wait for it, or delete {}",
            request.display()
        ),
        Err(error) => Err(with_owner(error, &request))
            .with_context(|| format!("cannot write {}", request.display())),
    }
}

fn await_removal(data_dir: &Path, request: &Path, timeout: Duration) -> anyhow::Result<()> {
    let started = Instant::now();
    while request.exists() {
        if started.elapsed() > timeout {
            // Withdraw the request, so that the server does not act on it later.
            let _ = std::fs::remove_file(request);
            bail!(
                "the member was not removed within {} s: a server with reconfigEnabled=true must be running on {} \
                 and have a quorum. Members that have already left rejoin when they restart",
                timeout.as_secs_f64(),
                data_dir.display()
            );
        }
        std::thread::sleep(LEAVE_POLL_INTERVAL);
    }
    Ok(())
}
