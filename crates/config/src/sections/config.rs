//! Builds the server's typed configuration and applies the checks of `QuorumPeerConfig`.

use crate::BackupWriterChoice;
use crate::ClientAuth;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use zooid_proto::Compression;
use zooid_proto::address::is_wildcard;
use zooid_proto::words::{FOUR_LETTER_WORDS, KEEPER_WORDS, OPT_IN_WORDS};

use crate::keys::secrets;
use crate::keys::table::Key;
use crate::parsing::values::{Values, is_all_voters, java_trim};
use crate::problem::WarningSeverity;
use crate::sections::admin::AdminConfig;
use crate::sections::audit::{AuditConfig, MessagesConfig};
use crate::sections::backup::BackupConfig;
use crate::sections::ensemble::{EnsembleConfig, MembershipConfig};
use crate::sections::metrics::MetricsConfig;
use crate::sections::quorum_sasl::check_steps;
use crate::sections::read::{at_least, at_least_one, directory, kib, only, part, port, positive};
use crate::sections::sasl::{self, SaslConfig};
use crate::sections::settings::{Settings, check_session_timeouts};
use crate::sections::tls::ClientsTls;
use crate::sections::zooid_keys;
use crate::syntax::java::time_interval_ms;
use crate::{Member, Membership, Role};

part! {
    /// The complete server configuration. It is validated, so every field satisfies its documented
    /// constraints.
    Config(v, source: Source<'_>, place: MembershipConfig) {
        /// The path of the configuration file, as given.
        file: Option<PathBuf> = source.file.map(Path::to_owned),
        /// The file's text with passwords redacted, for the `initial_configuration` command. Empty
        /// without a file.
        initial_text: String = secrets::hide(source.text),
        /// The system properties that a Java server would have from the same sources. Passwords are
        /// hidden.
        properties: BTreeMap<String, String> = secrets::hide_values(&v.properties),

        /// Directory of the snapshots (in its `version-2`), of `myid` and of `initialize`.
        data_dir: PathBuf = source.data_dir.clone(),
        /// Directory of the transaction logs (in its `version-2`).
        data_log_dir: PathBuf = directory(v, Key::DataLogDir).unwrap_or(source.data_dir),
        /// Whether missing `version-2` directories are created. Otherwise the server exits with
        /// code 3.
        datadir_autocreate: bool = v.bool(Key::DatadirAutocreate),
        /// Whether an empty database may start without the file `initialize`.
        db_autocreate: bool = v.bool(Key::DbAutocreate),
        /// Whether `db.autocreate` is `all-voters` or unset. Java reads that value as `false`, which is stricter.
        autocreates_with_all_voters: bool = v.text(Key::DbAutocreate).is_none_or(|it| is_all_voters(&it)),

        /// The client port; 0 selects a free port. `None` disables the listener.
        client_port: Option<u16> = place.client_port,
        /// The unresolved bind host of the client port, without brackets for IPv6. `None` binds all
        /// addresses.
        client_port_address: Option<String> = place.client_port_address,
        /// Client TLS. `None` means plaintext only.
        clients_tls: Option<ClientsTls> = ClientsTls::find(v),
        /// The accept queue length; negative uses the system default. `conf` reports the raw value.
        client_port_listen_backlog: i32 = v.int(Key::ClientPortListenBacklog),
        /// TCP keep-alive on client connections.
        client_tcp_keep_alive: bool = v.bool(Key::ClientTcpKeepAlive),
        /// A connection that opens no session is closed after this many ms.
        sessionless_timeout_ms: u64 = at_least_one(v, Key::SessionlessCnxnTimeout).into(),
        /// The per-address connection limit; 0 or less disables it. `conf` reports the raw value.
        max_client_cnxns: i32 = v.int(Key::MaxClientCnxns),
        /// The total connection limit. `None` means unlimited.
        max_cnxns: Option<u32> = positive(v.int(Key::MaxCnxns)),
        /// The number of identities that a connection may have.
        max_identities: u64 = zooid_keys::max_identities(v),
        /// The memory for the tree, if it is configured. 0 means no limit.
        max_tree_bytes: Option<u64> = zooid_keys::max_tree_bytes(v),
        /// Whether `waitingBytes.session` is configured. Its default applies only under memory pressure.
        is_session_bytes_set: bool = v.value(Key::WaitingBytesSession).is_some(),
        /// The names of the configured administrators, by the hash of their secret.
        administrators: BTreeMap<String, String> = zooid_keys::administrators(v),
        /// Whether new sessions get passwords that only the members can derive, if that is configured.
        secret_passwords: Option<bool> = zooid_keys::secret_passwords(v),
        /// The server's availability zone, if one is configured.
        availability_zone: Option<String> = zooid_keys::availability_zone(v),

        /// Session, authorization and limit settings.
        settings: Settings = Settings::read(v, place.ensemble.as_ref()),
        /// SASL.
        sasl: SaslConfig = SaslConfig::read(v),
        /// Transaction log.
        log: LogConfig = LogConfig::read(v),
        /// Snapshots.
        snapshot: SnapshotConfig = SnapshotConfig::read(v),
        /// Purging of old snapshots and logs.
        purge: PurgeConfig = PurgeConfig::read(v),
        /// The continuous backup. `None` disables it.
        backup: Option<BackupConfig> = BackupConfig::find(v),

        /// Which four-letter words are answered.
        four_letter_words: FourLetterWords = four_letter_words(v),
        /// The HTTP admin server.
        admin: AdminConfig = AdminConfig::read(v),
        /// Metrics export.
        metrics: MetricsConfig = MetricsConfig::read(v),
        /// The audit log.
        audit: AuditConfig = AuditConfig::read(v),
        /// The server's log.
        messages: MessagesConfig = MessagesConfig::read(v),

        /// Whether a membership with a single voter runs standalone.
        standalone_enabled: bool = v.bool(Key::StandaloneEnabled),
        /// Whether a member detects failures quickly and keeps its clients across elections.
        fast_failover: bool = v.bool(Key::FastFailover),
        /// The silence after which a member with fast failover suspects another, ms.
        failure_timeout_ms: u64 = zooid_keys::failure_timeout_ms(v),
        /// Whether this member, while it leads, offers conditional commit to its followers.
        conditional_commit: bool = v.bool(Key::ConditionalCommit),
        /// Whether a member confirms every read with a quorum.
        linearizable_reads: bool = v.bool(Key::LinearizableReads),
        /// A leader hands over to a member with a higher one.
        leader_priority: u32 = zooid_keys::leader_priority(v),
        /// The zxid counter at which this member, as the leader, ends its epoch.
        last_counter: u32 = zooid_keys::last_counter(v),
        /// The server ID, from `myid`.
        my_id: Option<i64> = place.my_id,
        /// The membership entry that this server maintains for itself if it discovers its peers.
        joins: Option<Member> = v.joins.clone(),
        /// The SASL users that are granted the whole tree of a new database.
        owners: Vec<String> = std::mem::take(&mut v.owners),
        /// The membership, if one is configured.
        membership: Option<Membership> = place.membership,
        /// The ensemble settings. `None` for a standalone server.
        ensemble: Option<EnsembleConfig> = place.ensemble,
        /// The dynamic configuration file that supplied the membership, if any.
        dynamic_config_file: Option<PathBuf> = place.dynamic_config_file,
        /// The last proposed membership, from the `.dynamic.next` file.
        next_membership: Option<Membership> = place.next_membership,
    }
}

part! {
    /// Transaction log.
    LogConfig(v) {
        /// The preallocation increment in bytes. `None` disables preallocation.
        pre_alloc_bytes: Option<u64> = pre_alloc_size(v),
        /// The size in bytes at which the log rolls over. `None` rolls it only at snapshots.
        size_limit_bytes: Option<u64> = kib(v.long(Key::TxnLogSizeLimit)),
        /// Whether the log is synced to disk before a write is acknowledged.
        force_sync: bool = force_sync(v),
        /// Whether the log bypasses the page cache where that is possible.
        direct_writes: bool = v.bool(Key::DirectLogWrites),
        /// A sync that takes longer, in ms, is counted and logged.
        fsync_warning_threshold_ms: i64 = v.long(Key::FsyncWarningThreshold),
    }
}

part! {
    /// Snapshots.
    SnapshotConfig(v) {
        /// The transaction count that triggers a snapshot, at least 2. The actual threshold lies
        /// between half of this value and the full value.
        snap_count: u32 = at_least(v, Key::SnapCount, 2),
        /// Whether `snapCount` has a valid value, even its default. If not, snapshots also wait for the
        /// log to outgrow the last one.
        snap_count_is_set: bool = v.text(Key::SnapCount).is_some_and(|it| Key::SnapCount.spec().parse(&it).is_ok()),
        /// The log size in bytes that triggers a snapshot, with the same range. `None` disables it.
        size_limit_bytes: Option<u64> = snap_size_limit(v),
        /// The compression of new snapshots.
        compression: Compression = compression(v),
        /// Whether logs without a snapshot are trusted.
        trust_empty: bool = v.bool(Key::SnapshotTrustEmpty),
        /// Whether a snapshot ends with its last processed zxid.
        serialize_last_processed_zxid: bool = v.bool(Key::SerializeLastProcessedZxid),
    }
}

part! {
    /// Purging of old snapshots and logs.
    PurgeConfig(v) {
        /// The number of snapshots to retain, at least 3.
        retain: u32 = at_least(v, Key::SnapRetainCount, 3),
        /// Whether `autopurge.snapRetainCount` is set, even to its default. If not, a nearly full disk
        /// retains fewer snapshots.
        retain_is_set: bool = v.value(Key::SnapRetainCount).is_some(),
        /// The configured purge interval. The first purge runs at startup.
        interval: Option<Duration> = purge_interval(v),
        /// Whether `autopurge.purgeInterval` is set explicitly, even to 0.
        interval_is_set: bool = v.value(Key::PurgeInterval).is_some(),
    }
}

/// Which four-letter words are answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FourLetterWords {
    /// The words, unknown ones included.
    pub words: BTreeSet<String>,
    /// Whether the list contains `*`, which also enables telnet's close sequence (ff f4 ff fd).
    pub all: bool,
}

impl Config {
    /// Returns the configuration used without a file, flags or environment: port 2181, data in
    /// `./data`, and Apache ZooKeeper's defaults, including a 3000 ms tick.
    pub fn default_standalone() -> Config {
        let loaded = Config::load(crate::ConfigSources::default());
        loaded
            .expect("the defaults of the table make a configuration")
            .config
    }

    /// Connections per address; `None`: no limit.
    pub fn client_connection_limit(&self) -> Option<u32> {
        positive(self.max_client_cnxns)
    }
}

impl FourLetterWords {
    /// Whether this word is answered.
    pub fn allows(&self, word: &str) -> bool {
        self.words.contains(word)
    }
}

/// The source of the configuration.
pub(crate) struct Source<'a> {
    file: Option<&'a Path>,
    text: &'a [u8],
    data_dir: PathBuf,
}

/// Builds the configuration and records any errors in `v.problems`.
pub(crate) fn build(v: &mut Values, file: Option<&Path>, text: &[u8]) -> Config {
    if v.value(Key::DataDir).is_none() {
        let text =
            "dataDir is not set: expected the path of the data directory, as in dataDir=./data";
        v.problem(None, text);
    }
    let data_dir = directory(v, Key::DataDir).unwrap_or_default();
    v.data_dir.clone_from(&data_dir);
    needs(v, Key::ClientPortAddress, Key::ClientPort);
    needs(v, Key::SecureClientPortAddress, Key::SecureClientPort);
    port(v, Key::ObserverMasterPort);
    let is_3 = |text: &str| text.parse() == Ok(3);
    only(v, Key::ElectionAlg, is_3, "only 3 is supported");
    let role = |text: &str| Role::parse(text).is_some();
    only(v, Key::PeerType, role, "expected participant or observer");
    zooid_keys::check_failover(v);
    check_steps(v);
    crate::sections::auth::check_classes(v);
    let place = MembershipConfig::find(v, file, &data_dir);
    let source = Source {
        file,
        text,
        data_dir,
    };
    let config = Config::read(v, source, place);
    check_session_timeouts(v, &config.settings);
    check_ports(v, &config);
    check_backup(v, &config);
    let has_secure_port = (config.clients_tls.as_ref()).is_some_and(|tls| tls.port.is_some());
    sasl::check(
        v,
        &config.sasl,
        &config.settings,
        crate::sections::sasl::may_have_policy(v),
    );
    if config.client_port.is_none() && !has_secure_port && v.problems.is_empty() {
        let text = "no clientPort: nothing listens, and no client can connect";
        v.warn(WarningSeverity::Danger, None, None, text);
    }
    config
}

/// Rejects a conflict between the two client ports, which `bind` would report only as an address in
/// use.
fn check_ports(v: &mut Values, config: &Config) {
    let Some(tls) = &config.clients_tls else {
        return;
    };
    let is_everywhere = |host: &Option<String>| host.as_deref().is_none_or(is_wildcard);
    let (plain, secure) = (&config.client_port_address, &tls.address);
    let meet = plain == secure || is_everywhere(plain) || is_everywhere(secure);
    if tls.port.is_some_and(|port| port != 0) && tls.port == config.client_port && meet {
        let place = v.origin(Key::ClientPort);
        let place = place.map_or(String::new(), |place| format!(" ({place})"));
        let text = format!(
            "clientPort{place} has the same number: remove one of the two, or remove this one and let \
             clientPort take both TLS and plain text with client.portUnification=true"
        );
        v.problem_key(Key::SecureClientPort, text);
    }
}

fn needs(v: &mut Values, key: Key, needed: Key) {
    if v.value(key).is_some() && v.value(needed).is_none() {
        let text = format!(
            "{} is set but {} is not",
            key.spec().name,
            needed.spec().name
        );
        v.problem_key(key, text);
    }
}

fn purge_interval(v: &mut Values) -> Option<Duration> {
    let Some(ms) = time_interval_ms(&v.text(Key::PurgeInterval)?) else {
        let text =
            "expected a whole number of hours, or one with the unit ms, s, m, h or d, as in 30m";
        v.problem_key(Key::PurgeInterval, text);
        return None;
    };
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn force_sync(v: &mut Values) -> bool {
    let force_sync = v.bool(Key::ForceSync);
    if !force_sync {
        let text = "the log is not forced to the disk: a crash of the machine can lose acknowledged \
                    writes";
        v.warn_key(WarningSeverity::Danger, Key::ForceSync, text);
    }
    force_sync
}

/// Recovery reads a log's padding to prove that no entry follows, so a larger size delays restarts.
const LARGE_PRE_ALLOC_BYTES: u64 = 1 << 30;

fn pre_alloc_size(v: &mut Values) -> Option<u64> {
    let bytes = kib(v.long(Key::PreAllocSize))?;
    if bytes > LARGE_PRE_ALLOC_BYTES {
        let text = format!(
            "is in KiB, so each log file is padded to {} GiB. A restart reads all of it, and the file \
             system may reject the size. Remove the setting to use 64 MiB",
            bytes >> 30
        );
        v.warn_key(WarningSeverity::Warning, Key::PreAllocSize, text);
    }
    Some(bytes)
}

fn snap_size_limit(v: &mut Values) -> Option<u64> {
    let limit = v.long(Key::SnapSizeLimit);
    if limit == 0 {
        let text = "0 switches this limit off here; Apache ZooKeeper 3.9.5 crashes on it";
        v.warn_key(WarningSeverity::Warning, Key::SnapSizeLimit, text);
    }
    kib(limit)
}

fn compression(v: &mut Values) -> Compression {
    let method = v.text(Key::SnapshotCompression).unwrap_or_default();
    let compression = Compression::from_method(&method.to_ascii_lowercase());
    if compression == Compression::Plain && !method.is_empty() {
        let text = format!("{method:?} means no compression: expected gz or snappy");
        v.warn_key(WarningSeverity::Warning, Key::SnapshotCompression, text);
    }
    compression
}

pub(crate) fn four_letter_words(v: &mut Values) -> FourLetterWords {
    let mut known = FourLetterWords {
        words: ["srvr".to_owned()].into(),
        all: false,
    };
    let listed = v.text(Key::FourLetterWhitelist).unwrap_or_default();
    for word in crate::syntax::java::split(&listed, ',') {
        match java_trim(word) {
            "*" => {
                known.all = true;
                known.words.extend(FOUR_LETTER_WORDS.map(str::to_owned));
                let implied = KEEPER_WORDS.iter().filter(|w| !OPT_IN_WORDS.contains(w));
                known.words.extend(implied.map(|word| (*word).to_owned()));
            }
            "" => {}
            word => drop(known.words.insert(word.to_owned())),
        }
    }
    for text in explain_unknown_words(&listed) {
        v.warn_key(WarningSeverity::Warning, Key::FourLetterWhitelist, text);
    }
    if v.bool(Key::ReadOnlyMode) {
        known.words.insert("isro".to_owned());
    }
    known
}

/// Returns a message for each entry of a whitelist that is not a four-letter word.
pub(crate) fn explain_unknown_words(whitelist: &str) -> Vec<String> {
    let is_valid = |word: &&str| {
        matches!(*word, "" | "*") || FOUR_LETTER_WORDS.contains(word) || KEEPER_WORDS.contains(word)
    };
    let explain = |word: &str| {
        format!(
            "{word:?} is not a four-letter word: expected some of {} {}",
            FOUR_LETTER_WORDS.join(" "),
            KEEPER_WORDS.join(" ")
        )
    };
    let words = crate::syntax::java::split(whitelist, ',')
        .into_iter()
        .map(java_trim);
    words.filter(|word| !is_valid(word)).map(explain).collect()
}

impl Config {
    /// Whether no client port accepts a client without a certificate.
    pub fn requires_client_certificate(&self) -> bool {
        let secure_port = self.clients_tls.as_ref().filter(|tls| tls.port.is_some());
        self.client_port.is_none()
            && secure_port.is_none_or(|port| port.tls.client_auth == ClientAuth::Need)
    }

    /// Whether the data API requires a client certificate. An explicit `api.access` waives it.
    pub fn api_requires_certificate(&self) -> bool {
        self.requires_client_certificate() && !self.admin.api_is_set
    }

    /// Whether metrics name the busiest paths, clients and sessions. Metrics need no login, so a server whose clients
    /// must authenticate shows these only on request.
    pub fn shows_hottest(&self) -> bool {
        self.metrics.hottest > 0 && (self.admin.hottest_is_set || !self.requires_authentication())
    }

    /// Whether every client needs a login or a certificate.
    pub fn requires_authentication(&self) -> bool {
        self.requires_client_certificate() || !self.settings.enforced_schemes.is_empty()
    }
}

/// Warns if `backup.member` names a server that is not a member.
fn check_backup(v: &mut Values, config: &Config) {
    let archiver = config.backup.as_ref().map(|backup| backup.archiver);
    if config.ensemble.is_some()
        && let Some(BackupWriterChoice::Member(id)) = archiver
        && let Some(members) = &config.membership
        && !members.members.contains_key(&id)
    {
        let text = "no member has this server ID, so any member writes the backup";
        v.warn_key(WarningSeverity::Warning, Key::BackupMember, text);
    }
}
