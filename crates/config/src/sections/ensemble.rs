//! Reads the ensemble membership and this server's role in it.

use crate::parsing::values::without_brackets;
use std::path::{Path, PathBuf};

use crate::keys::table::Key;
use crate::os;
use crate::parsing::values::{Value, Values};
use crate::problem::{Problem, ValueOrigin, WarningSeverity};
use crate::sections::quorum_sasl::MembersSasl;
use crate::sections::read::{at_least, at_least_one, if_set, part, path, port, positive};
use crate::sections::stored_membership::{
    MembershipChoice, choose_membership, is_stored_version, list_as_observer, membership_file,
    read_stored_versions, stored_membership_path, void_versions,
};
use crate::sections::tls::MembersTls;
use crate::syntax::input::{encoding_problem, strip_bom};
use crate::{ClientAddress, Member, Membership, Role};
use zooid_proto::properties::{Entry, latin1};

part! {
    /// The settings of an ensemble member.
    EnsembleConfig(v, own: &Member) {
        /// The server ID.
        sid: i64 = own.id,
        /// Whether this server is an observer.
        observer: bool = own.role == Role::Observer,
        /// The timeout in ticks for epoch discovery and for synchronisation, each; at least 1.
        init_limit: u32 = ticks(v, Key::InitLimit).max(1),
        /// The timeout in ticks for traffic between leader and learner; at least 1.
        sync_limit: u32 = ticks(v, Key::SyncLimit).max(1),
        /// The timeout in ticks for connecting to the leader; 0 uses `init_limit`.
        connect_limit: u32 = ticks(v, Key::ConnectToLearnerMasterLimit),
        /// The port on which followers serve observers; 0 disables it.
        observer_master_port: u16 = port(v, Key::ObserverMasterPort).unwrap_or(0),
        /// The maximum random delay before an observer reconnects, ms.
        reconnect_delay_ms: u64 = u64::try_from(v.int(Key::ObserverReconnectDelay)).unwrap_or(0),
        /// The oracle file, which can allow one of two voters to continue alone.
        oracle_path: Option<PathBuf> = path(v, Key::OraclePath),
        /// Whether the quorum and election ports bind all local addresses.
        listen_on_all: bool = v.bool(Key::QuorumListenOnAllIps),
        /// The timeout for opening an election connection, ms.
        election_connect_ms: u32 = at_least(v, Key::CnxTimeout, 1),
        /// The initial wait for election notifications, ms; at least 1.
        min_notification_ms: u32 = at_least(v, Key::MinNotificationInterval, 1),
        /// The maximum wait for election notifications, ms; at least 1.
        max_notification_ms: u32 = at_least(v, Key::MaxNotificationInterval, 1),
        /// TCP keep-alive on election connections.
        keep_alive: bool = v.bool(Key::TcpKeepAlive),
        /// The number of attempts to bind a member port. `None` retries forever.
        bind_attempts: Option<u32> = bind_attempts(v),
        /// The handshake timeout of an election connection, ms. `None` uses `sync_limit`.
        greeting_ms: Option<u32> = positive(v.int(Key::QuorumCnxnTimeout)),
        /// The delay between attempts to connect to the leader, ms; at least 1. `None` uses the
        /// server's default.
        connect_retry_ms: Option<u32> = if_set(v, Key::LeaderConnectDelay, |v, key| at_least(v, key, 1)),
        /// The maximum lag in proposals for a DIFF synchronisation; at least 500. `None` uses the
        /// server's default.
        commit_log_count: Option<u32> = if_set(v, Key::CommitLogCount, |v, key| at_least(v, key, 500)),
        /// The largest fraction of the state, at most 1, for which a learner synchronises from the
        /// log. 0 removes the limit, a negative value disables this, and `None` uses the default.
        snapshot_size_factor: Option<f64> = snapshot_size_factor(v),
        /// Whether learners always synchronise by snapshot.
        force_snapshot_sync: bool = v.bool(Key::ForceSnapshotSync),
        /// The number of concurrent SNAP synchronisations at which observers must wait; at least 1.
        max_snap_syncs: u32 = at_least_one(v, Key::MaxConcurrentSnapSyncs),
        /// The number of concurrent DIFF synchronisations at which observers must wait; at least 1.
        max_diff_syncs: u32 = at_least_one(v, Key::MaxConcurrentDiffSyncs),
        /// Whether the server writes its transaction log while it is an observer.
        observer_logs: bool = if_set(v, Key::ObserverSyncEnabled, |v, key| v.bool(key))
            .unwrap_or(v.bool(Key::SyncEnabled)),
        /// The maximum random delay before an observer without a leader looks for one, ms.
        observer_election_delay_ms: u64 = if_set(v, Key::ObserverElectionDelay, |v, key| v.long(key))
            .map_or(0, |ms| u64::try_from(ms).unwrap_or(0)),
        /// How long a connection to a multi-address member may be unresponsive, ms; at least 1.
        /// `None` disables the check.
        reachability_ms: Option<u32> = reachability(v),
        /// SASL between members. `None` disables it.
        sasl: Option<MembersSasl> = MembersSasl::find(v),
        /// TLS between members. `None` means plaintext only.
        tls: Option<MembersTls> = MembersTls::find(v),
    }
}

/// The membership and the client address, which a member entry can also set.
#[derive(Debug, Default)]
pub(crate) struct MembershipConfig {
    pub(crate) my_id: Option<i64>,
    pub(crate) membership: Option<Membership>,
    pub(crate) next_membership: Option<Membership>,
    pub(crate) ensemble: Option<EnsembleConfig>,
    pub(crate) dynamic_config_file: Option<PathBuf>,
    /// Whether that file is in the data directory and supersedes the configuration file.
    is_stored: bool,
    pub(crate) client_port: Option<u16>,
    pub(crate) client_port_address: Option<String>,
}

impl MembershipConfig {
    pub(crate) fn find(v: &mut Values, file: Option<&Path>, data_dir: &Path) -> MembershipConfig {
        let id = my_id(v, data_dir);
        let mut place = MembershipConfig {
            my_id: match id {
                MyId::Number(id) => Some(id),
                _ => None,
            },
            dynamic_config_file: path(v, Key::DynamicConfigFile),
            client_port: port(v, Key::ClientPort),
            client_port_address: v.text(Key::ClientPortAddress).map(without_brackets),
            ..MembershipConfig::default()
        };
        // The remaining checks need a valid membership.
        if place.read(v, file, data_dir).is_ok() {
            place.next_membership = next_membership(v, file, &place, data_dir);
            place.apply_member_client_address(v);
            place.apply_member_secure_address(v);
            place.ensemble = quorum(v, &place, id, data_dir);
        }
        place
    }

    /// Reads the membership that applies. The server and every tool use this function.
    fn read(&mut self, v: &mut Values, file: Option<&Path>, data_dir: &Path) -> Result<(), ()> {
        let (configured, choice) = choose(v, file, data_dir, v.bool(Key::ReconfigEnabled));
        let void = void_versions(&stored_membership_path(file, data_dir));
        if (self.dynamic_config_file.as_deref()).is_some_and(|it| void.contains(&version_of(it))) {
            let text = "a reset has discarded the version of this file. If this warning outlasts a restart, name \
                        the newest zoo.cfg.dynamic.VERSION in dataDir: Apache ZooKeeper would impose that membership on the ensemble";
            v.warn_key(WarningSeverity::Warning, Key::DynamicConfigFile, text);
        }
        let MembershipChoice::Stored(version) = choice else {
            self.membership = membership(v, self.dynamic_config_file.as_deref(), false)?;
            if let Some(edited) = self
                .membership
                .as_mut()
                .filter(|it| void.contains(&it.version))
            {
                edited.version = 0;
            }
            return Ok(());
        };
        let base = stored_membership_path(file, data_dir);
        let path = membership_file(&base, Some(version));
        let mut stored = membership(v, Some(&path), true)?.unwrap_or_default();
        if stored.members.is_empty() {
            let text = "the stored membership is empty: copy this file from another member";
            v.problem(None, format!("{}: {text}", path.display()));
            return Err(());
        }
        let is_same = configured.members.len() == stored.members.len()
            && configured.members.values().all(|member| {
                stored.members.get(&member.id).is_some_and(|it| {
                    let is_wildcard = has_wildcard(it) || has_wildcard(member);
                    it.role == member.role && (is_wildcard || it.has_addresses_of(member))
                })
            });
        if !is_same && v.joins.is_none() {
            report_other_members(v, &configured, &stored, &base, &path);
        }
        if stored.participants() == 1 && version > 0 {
            // It is what remains of an ensemble, and can grow again.
            v.add_option(
                Key::StandaloneEnabled,
                "false".to_owned(),
                IMPLIED_BY_MEMBERSHIP,
            );
        }
        let listed = self.my_id.and_then(|id| configured.members.get(&id));
        if let Some(own) = v.joins.as_ref().or(listed) {
            list_as_observer(&mut stored, own);
        }
        (self.membership, self.dynamic_config_file) = (Some(stored), Some(path));
        self.is_stored = true;
        Ok(())
    }

    /// Applies the client address from this server's member entry, which must not contradict the
    /// static one.
    fn apply_member_client_address(&mut self, v: &mut Values) {
        if let Some(own) = &v.joins {
            // A joining server's settings determine its ports, and its member entry follows them.
            let port = own.plaintext_client().map(|client| client.port);
            self.client_port = self.client_port.or(port);
            return;
        }
        let own = self.my_id.zip(self.membership.as_ref());
        let own = own.and_then(|(id, membership)| membership.members.get(&id));
        let Some(client) = own.and_then(Member::plaintext_client) else {
            return;
        };
        if !self.is_stored {
            require_same_address(v, Key::ClientPort, Key::ClientPortAddress, &client);
        }
        self.client_port = Some(client.port);
        self.client_port_address = Some(client.host).filter(|host| host != "0.0.0.0");
    }

    /// Sets `secureClientPort` and its address from this server's member entry, so that they
    /// enable TLS like the static keys.
    fn apply_member_secure_address(&self, v: &mut Values) {
        let mut members = self.membership.iter().flat_map(|all| all.members.values());
        // Without a server ID, any entry shows that the TLS settings need to be checked.
        let own = members.find(|member| self.my_id.map_or(v.is_remote, |id| id == member.id));
        if v.joins.is_some() {
            return;
        }
        let Some(secure) = own.and_then(Member::secure_client) else {
            return;
        };
        let (port, host) = (Key::SecureClientPort, Key::SecureClientPortAddress);
        if !self.is_stored && self.my_id.is_some() {
            require_same_address(v, port, host, &secure);
        }
        v.add_option(port, secure.port.to_string(), "server.N");
        v.add_option(host, secure.host, "server.N");
    }
}

/// Says that the membership `stored` in the file `path` applies instead of the configured one.
fn report_other_members(
    v: &mut Values,
    configured: &Membership,
    stored: &Membership,
    base: &Path,
    path: &Path,
) {
    let path = path.display();
    // Every membership change leaves a read-only configuration in this state.
    if is_stored_version(configured, &read_stored_versions(base)) {
        let text = format!(
            "the configuration lists an earlier membership, so this server uses the current one in {path}"
        );
        return v.warn(WarningSeverity::Note, None, None, text);
    }
    let mut text = format!(
        "the configuration does not list the members that this server last had, so it uses {path}. Copy those \
         lines to the configuration to end this warning"
    );
    // A sole voter's former members are lost.
    if stored.participants() > 1 {
        let files = base.display();
        text += &format!(
            ". To apply an edit instead, stop all members and remove {files}.dynamic.* on each"
        );
    }
    v.warn(WarningSeverity::Warning, None, None, text);
}

/// The origin of a value that follows from the stored membership, and that no operator has set.
pub(crate) const IMPLIED_BY_MEMBERSHIP: &str = "the stored membership";

fn has_wildcard(member: &Member) -> bool {
    (member.addresses.iter()).any(|address| zooid_proto::address::is_wildcard(&address.host))
}

/// Returns the configured membership, which is empty if it is invalid, and whether it applies.
pub(crate) fn choose(
    v: &Values,
    file: Option<&Path>,
    data_dir: &Path,
    is_reconfig_enabled: bool,
) -> (Membership, MembershipChoice) {
    let mut configured = Membership::default();
    // A server that discovers its peers has only the stored membership.
    if v.joins.is_none() {
        let quiet = &mut v.clone();
        quiet.add_option(Key::MultiAddressEnabled, "true".to_owned(), "");
        let dynamic = path(quiet, Key::DynamicConfigFile);
        let read = membership(quiet, dynamic.as_deref(), false);
        configured = read.ok().flatten().unwrap_or_default();
        configured.version = dynamic.as_deref().map_or(0, version_of);
    }
    let base = stored_membership_path(file, data_dir);
    if void_versions(&base).contains(&configured.version) {
        configured.version = 0;
    }
    // Beside the configuration file, these may be the leftovers of a reconfiguration under Java.
    let is_beside = file.is_some_and(|file| os::is_same(file, &base)) && v.joins.is_none();
    let stored = read_stored_versions(&base);
    // Lines that were there and are gone have been removed, as for a clone that must not join the original.
    let is_silent = v.family(Key::Server).is_empty() && v.text(Key::DynamicConfigFile).is_none();
    let had_lines =
        (stored.get(&0).and_then(Option::as_ref)).is_some_and(|it| !it.members.is_empty());
    let is_detached = is_silent && had_lines && v.joins.is_none();
    let prefers_stored = is_reconfig_enabled && !is_beside && !is_detached;
    let choice = choose_membership(&configured, &stored, prefers_stored);
    (configured, choice)
}

/// Why a tool cannot read the membership of a configuration.
#[derive(Debug)]
pub enum MembershipError {
    /// The file that holds it is unreadable. The configuration may be a copy from another host.
    Unreadable(String),
    /// A line is invalid.
    Invalid(String),
}

/// Reads the last membership that the server with this configuration has had, and checks nothing else.
pub(crate) fn read_for_tool(v: &mut Values, file: &Path) -> Result<Membership, MembershipError> {
    v.add_option(Key::MultiAddressEnabled, "true".to_owned(), "");
    let data_dir = path(v, Key::DataDir).unwrap_or_default();
    let mut place = MembershipConfig {
        dynamic_config_file: path(v, Key::DynamicConfigFile),
        ..MembershipConfig::default()
    };
    v.problems.clear();
    if place.read(v, Some(file), &data_dir).is_ok() {
        return Ok(place.membership.unwrap_or_default());
    }
    let why = v.problems[0].to_string();
    Err(match place.dynamic_config_file {
        Some(path) if os::read(&path).is_err() => MembershipError::Unreadable(why),
        _ => MembershipError::Invalid(why),
    })
}

/// Reports a static client address that contradicts the `listed` one.
fn require_same_address(v: &mut Values, port_key: Key, host_key: Key, listed: &ClientAddress) {
    let Some(port) = v.opt_int(port_key) else {
        return;
    };
    // Host names are not resolved here, so only IP addresses can conflict.
    let address = zooid_proto::address::ip;
    let fixed = v.text(host_key).map_or("0.0.0.0".into(), without_brackets);
    let differ = match (address(&fixed), address(&listed.host)) {
        (Some(fixed), Some(own)) => !fixed.is_unspecified() && fixed != own,
        _ => false,
    };
    if port != i32::from(listed.port) || differ {
        let text = format!(
            "the client address {fixed}:{port} is different from {}:{} in this server's server.N line",
            listed.host, listed.port
        );
        v.problem_key(port_key, text);
    }
}

/// The content of the `myid` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MyId {
    Missing,
    Number(i64),
    /// -1, Java's value for an unset server ID.
    MinusOne,
    /// The cause has been recorded as a problem.
    Unreadable,
}

/// Reads the first line of `dataDir/myid`. Unlike Java, this accepts surrounding whitespace and a
/// byte order mark, both of which Windows tools write.
fn my_id(v: &mut Values, data_dir: &Path) -> MyId {
    let path = data_dir.join("myid");
    let bytes = match os::read_if_file(&path) {
        None => return v.my_id.map_or(MyId::Missing, MyId::Number),
        Some(Ok(bytes)) => bytes,
        Some(Err(error)) => {
            v.problem(None, format!("{}: {error}", path.display()));
            return MyId::Unreadable;
        }
    };
    let text = latin1(&bytes);
    let text = strip_bom(&text).unwrap_or(&text);
    let line = text.split(['\r', '\n']).next().unwrap_or_default();
    match crate::syntax::java::decimal(line.trim()) {
        Some(-1) => MyId::MinusOne,
        Some(id) => MyId::Number(id),
        None => {
            let path = path.display();
            let text = match encoding_problem(&bytes) {
                Some(problem) => format!("{path}: {problem}"),
                None => format!("{path} holds {line:?}: expected the ID of this server alone"),
            };
            v.problem(None, text);
            MyId::Unreadable
        }
    }
}

/// Reads the configured membership. Fails if any entry is invalid.
fn membership(
    v: &mut Values,
    dynamic: Option<&Path>,
    is_kept: bool,
) -> Result<Option<Membership>, ()> {
    // In ZooKeeper 3.9.5 the key in the file is not enough to enable this; in Zooid it is.
    let multi = v.bool(Key::MultiAddressEnabled);
    let mut membership = Membership::default();
    let families = [Key::Server, Key::Group, Key::Weight];
    let values: Vec<_> = families.into_iter().flat_map(|key| v.family(key)).collect();
    let problems = v.problems.len();
    if let Some(path) = dynamic {
        if !is_kept {
            let text = "must be in the dynamic configuration file that dynamicConfigFile names";
            for value in values {
                v.problem_value(Key::Server.spec(), &value, text);
            }
        }
        dynamic_file(v, path, multi, &mut membership);
    } else {
        for value in values {
            if let Err(text) = membership.add(&value.name, &value.text, multi) {
                v.problem_value(Key::Server.spec(), &value, text);
            } else if value.text.contains(['"', '\'']) {
                let text = "a host cannot contain quotation marks: remove them";
                v.problem_value(Key::Server.spec(), &value, text);
            }
        }
    }
    if v.problems.len() > problems {
        return Err(());
    }
    let named = !membership.members.is_empty() || membership.hierarchical;
    Ok((named || dynamic.is_some()).then_some(membership))
}

fn dynamic_file(v: &mut Values, path: &Path, multi: bool, membership: &mut Membership) {
    let bytes = match os::read(path) {
        Ok(bytes) => bytes,
        Err(error) => {
            let text = format!("{} cannot be read: {error}", path.display());
            return v.problem_key(Key::DynamicConfigFile, text);
        }
    };
    for Entry { key, value, line } in v.entries(path, &bytes) {
        let value = Value {
            name: key,
            text: value,
            origin: ValueOrigin::File {
                path: path.to_owned(),
                line,
            },
        };
        let key = value.name.as_str();
        let text = if strip_bom(key).is_some() {
            "the file begins with a byte order mark: save it without the mark".to_owned()
        } else if key == "version" {
            "a dynamic configuration file must not contain a version; the suffix of its name is the version"
                .to_owned()
        } else if !["server.", "group", "weight"]
            .iter()
            .any(|family| key.starts_with(family))
        {
            "unrecognised in a dynamic configuration file: expected server.N, group.G or weight.N"
                .to_owned()
        } else if let Err(text) = membership.add(key, &value.text, multi) {
            text
        } else {
            continue;
        };
        v.problem_value(Key::Server.spec(), &value, text);
    }
    membership.version = version_of(path);
}

/// Parses the membership version from the file name's hexadecimal suffix.
fn version_of(path: &Path) -> i64 {
    let ending = path.to_string_lossy();
    let ending = ending.rsplit_once('.').map_or("", |(_, ending)| ending);
    i64::from_str_radix(ending, 16).unwrap_or(0)
}

/// Reads the last proposed membership. As in Java, it applies only if the active membership comes
/// from a dynamic configuration file.
fn next_membership(
    v: &mut Values,
    file: Option<&Path>,
    place: &MembershipConfig,
    data_dir: &Path,
) -> Option<Membership> {
    place.dynamic_config_file.as_ref()?;
    // Java writes only the one beside the configuration file.
    let stored = stored_membership_path(file, data_dir);
    let beside_file = if place.is_stored { None } else { file };
    let bases = [Some(&*stored), beside_file];
    let proposals = bases.into_iter().flatten();
    let proposals = proposals.filter_map(|base| proposal(v, &membership_file(base, None)));
    proposals.max_by_key(|next| next.version)
}

fn proposal(v: &mut Values, path: &Path) -> Option<Membership> {
    let read = os::read_if_file(path)?
        .map_err(|error| error.to_string())
        .and_then(|bytes| {
            let text = latin1(&bytes);
            Membership::parse(&text, true).map_err(|error| error.to_string())
        });
    match read {
        Ok(next) => Some(next),
        Err(error) => {
            let text = format!(
                "{}: {error}: it holds the last proposed membership; you can remove it if another member is running",
                path.display()
            );
            v.problem(None, text);
            None
        }
    }
}

/// The rules of `parseDynamicConfig` and `checkValidity`.
fn quorum(
    v: &mut Values,
    place: &MembershipConfig,
    my_id: MyId,
    data_dir: &Path,
) -> Option<EnsembleConfig> {
    let none = Membership::default();
    let membership = place.membership.as_ref().unwrap_or(&none);
    let standalone = v.bool(Key::StandaloneEnabled);
    let (participants, observers) = (membership.participants(), membership.observers());
    if let Some(id) = membership.without_group().first() {
        let text = format!("server.{id} is not in a group: each voter must be in one");
        v.problem(None, text);
    }
    if participants == 0 {
        if !standalone {
            let text = "with false the number of participants must be above 0: expected server.N \
                        lines";
            v.problem_key(Key::StandaloneEnabled, text);
        } else if observers > 0 {
            let text = "server.N: an ensemble needs participants, but only observers are listed";
            v.problem(None, text);
        }
    } else if participants == 1 && standalone {
        if observers > 0 {
            let text = "server.N: a single participant runs standalone and cannot have observers; set \
                 standaloneEnabled=false";
            v.problem(None, text);
        } else {
            let text = "only one server is listed: it runs standalone";
            v.warn(WarningSeverity::Note, None, Some("server.N"), text);
        }
    }
    let distributed = participants > 1 || (participants > 0 && !standalone);
    if !distributed {
        return None;
    }
    for key in [Key::InitLimit, Key::SyncLimit] {
        if v.int(key) == 0 {
            let text = "not set: an ensemble requires a number of ticks above 0";
            v.problem_key(key, text);
        }
    }
    let file = data_dir.join("myid");
    let file = file.display();
    let ids: Vec<String> = membership.members.keys().map(i64::to_string).collect();
    let expected = format!("expected the ID of this server, one of {}", ids.join(", "));
    match my_id {
        MyId::Unreadable => {}
        MyId::Missing if v.is_remote => {
            let any = membership.members.values().next()?;
            return Some(EnsembleConfig::read(v, any));
        }
        MyId::Missing if os::is_denied(&data_dir.join("myid")) => v.problem(
            None,
            format!("{file}: permission denied: run as the owner of dataDir, or change its owner with chown -R"),
        ),
        MyId::Missing => v.problem(None, format!("{file}: the file is missing: {expected}")),
        MyId::MinusOne => v.problem(None, format!("{file} holds -1: {expected}")),
        MyId::Number(id) if !membership.members.contains_key(&id) => v.problems.push(Problem {
            origin: None,
            setting: None,
            text: format!("{file} holds {id}, which is not in the list of members. If this server was removed, do not give it \
                 a member's ID: run `zooid reset -c zoo.cfg` here, and add it again with `zooid member add`. Otherwise: {expected}"),
            exit_code: 1,
        }),
        MyId::Number(_) => {}
    }
    let own = membership.members.get(&place.my_id?)?;
    Some(EnsembleConfig::read(v, own))
}

fn ticks(v: &mut Values, key: Key) -> u32 {
    u32::try_from(v.int(key)).unwrap_or(0)
}

/// As in `QuorumCnxManager.Listener`, 0 retries forever and a negative value means the default.
fn bind_attempts(v: &mut Values) -> Option<u32> {
    match v.int(Key::ElectionPortBindRetry) {
        0 => None,
        _ => Some(at_least_one(v, Key::ElectionPortBindRetry)),
    }
}

/// Java checks reachability only if multiple addresses are enabled.
fn reachability(v: &mut Values) -> Option<u32> {
    let checked = v.bool(Key::MultiAddressReachabilityCheckEnabled);
    let limit_ms = at_least(v, Key::MultiAddressReachabilityCheckTimeout, 1);
    (v.bool(Key::MultiAddressEnabled) && checked).then_some(limit_ms)
}

/// As in `ZKDatabase`, a value above 1 means the default.
fn snapshot_size_factor(v: &mut Values) -> Option<f64> {
    let factor = if_set(v, Key::SnapshotSizeFactor, |v, key| v.double(key))?;
    if factor <= 1.0 {
        return Some(factor);
    }
    let text = "is not a fraction up to 1; using the default";
    v.warn_key(WarningSeverity::Warning, Key::SnapshotSizeFactor, text);
    None
}
