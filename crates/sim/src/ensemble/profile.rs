//! The server features and the client behaviour of a run, which complement its [`Plan`].

use std::fmt;
use std::ops::Range;

use zooid_node::Settings;
use zooid_proto::members::Membership;

use super::check::quorum::is_quorum;
use super::episode::Episode;
use super::plan::Plan;
use crate::dice::SimRng;

/// The server features and the client behaviour of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Profile {
    /// The Zooid servers whose bit is set have fast failover. The others behave like a release
    /// without it.
    pub fast_failover: u64,
    /// Whether sessions start as local ones, and are upgraded by their first ephemeral node.
    pub local_sessions: bool,
    /// Whether servers with fast failover make every read linearizable.
    pub linearizable_reads: bool,
    /// The maximum number of requests that a client keeps in flight.
    pub pipeline: usize,
    /// The number of clients that write. The others only read and watch, and half of them also sync.
    pub writers: usize,
    /// A client leaves its connection or its session once in this many steps; never if 0.
    pub churn: u64,
    /// The session timeout of every client, or `None` to derive it from the plan.
    pub session_timeout_ms: Option<i32>,
    /// Whether a client may ask for a different timeout when it resumes its session.
    pub renegotiates: bool,
    /// The maximum delay between a server's core and its connections, which are separate threads in
    /// production, µs.
    pub thread_delay_us: u64,
    /// The times of leadership transfers, µs.
    pub transfers: Vec<u64>,
    /// If set, clients of healthy members must keep their connections, and each of their writes
    /// must be answered within this time, µs.
    pub max_write_gap_us: Option<u64>,
    /// Whether any session expiry fails the run.
    pub forbids_expiry: bool,
    /// The maximum delay between a client and its server in each direction, µs.
    pub(crate) client_delay_us: u64,
    /// `znode.container.checkIntervalMs`
    pub(crate) sweep_interval_ms: i64,
    /// The times at which a client sends a request that exceeds the members' packet limit, µs.
    pub(crate) oversized_requests: Vec<u64>,
    /// Whether clients cut their think time short around each fault, so that it meets requests.
    pub(crate) is_busy_at_faults: bool,
    /// When all clients die silently, µs.
    pub(crate) clients_die_us: Option<u64>,
    /// The requests per second of each connection, until the faults end.
    pub(crate) rate_limit: Option<u64>,
    /// The most events that a write is charged for, which fills the write window without large data.
    pub(crate) max_fan_out: u64,
    /// What a slow disk adds to each operation, µs. By default, that is up to four ticks.
    pub(crate) slow_disk_us: Option<u64>,
    /// The times during which other clients hold all memory for replies, µs.
    pub(crate) memory_shortages: Vec<Range<u64>>,
    /// Whether members run out of memory and disk space from time to time during the faults.
    pub(crate) exhausts_capacity: bool,
    /// Whether an operator stops one voter for which the verdict permits that, once all faults are old.
    pub(crate) follows_verdict: bool,
    /// The size of the data of an ordinary `setData`, beyond its ID.
    pub(crate) padding_bytes: usize,
    /// The Zooid servers whose bit is set have self-repair. The others behave like a release.
    pub(crate) self_repair: u64,
    /// The storage episodes that have not begun, in order.
    pub(crate) episodes: Vec<Episode>,
    /// Whether `zoo.cfg` keeps its first lines, so that only the data directory has the membership.
    pub(crate) has_read_only_config: bool,
    /// `db.autocreate`. Without it, only a server's first start can found an ensemble.
    pub(crate) autocreates: bool,
    /// The wall-clock time at the start of the simulation, ms.
    pub(crate) start_wall_ms: i64,
}

/// The value of [`Profile::fast_failover`] that selects every server.
pub const ALL_SERVERS: u64 = u64::MAX;

const PROFILE: u64 = 0x9F0F;
const TIMEOUT: u64 = 0x7107;

/// With other settings than the defaults, runs longer than this mostly go without fast failover,
/// whose heartbeats would dominate their cost.
const LONG_RUN_US: u64 = 20 * 60_000_000;

impl Profile {
    /// The profile that a plan's seed selects. It keeps the shipped defaults if the plan does.
    pub fn of(plan: &Plan) -> Profile {
        let varied = Profile::varied(plan);
        if !plan.has_defaults() {
            return varied;
        }
        let dice = &mut SimRng::new(plan.seed, TIMEOUT);
        Profile {
            fast_failover: ALL_SERVERS,
            local_sessions: false,
            linearizable_reads: false,
            session_timeout_ms: Some(dice.of(&[4_000, 6_000, 10_000, 18_000, 30_000, 40_000])),
            sweep_interval_ms: Settings::default().container_check_interval_ms,
            is_busy_at_faults: true,
            ..varied
        }
    }

    fn varied(plan: &Plan) -> Profile {
        let dice = &mut SimRng::new(plan.seed, PROFILE);
        let some = dice.any() | dice.any();
        let fast_failover = dice.of(&[0, some, ALL_SERVERS, ALL_SERVERS, ALL_SERVERS]);
        let is_affordable = dice.once_in(32) || plan.storm_us < LONG_RUN_US;
        let transfers = dice.of(&[0, 0, 2, 8]);
        Profile {
            fast_failover: if is_affordable { fast_failover } else { 0 },
            local_sessions: dice.once_in(5),
            linearizable_reads: dice.once_in(4),
            pipeline: dice.of(&[1, 4, 12]),
            churn: dice.of(&[12, 12, 60, 300]),
            session_timeout_ms: None,
            renegotiates: dice.once_in(4),
            thread_delay_us: dice.of(&[0, 0, 200, 5_000]),
            transfers: (0..transfers).map(|_| dice.below(plan.storm_us)).collect(),
            writers: dice.of(&[usize::MAX, usize::MAX, 2]),
            max_write_gap_us: None,
            forbids_expiry: false,
            is_busy_at_faults: false,
            clients_die_us: None,
            rate_limit: None,
            max_fan_out: 0,
            slow_disk_us: None,
            memory_shortages: Vec::new(),
            exhausts_capacity: false,
            follows_verdict: false,
            padding_bytes: 0,
            self_repair: ALL_SERVERS,
            episodes: Vec::new(),
            has_read_only_config: false,
            autocreates: true,
            start_wall_ms: 1_700_000_000_000,
            client_delay_us: dice.of(&[0, 0, 500, 40_000]),
            sweep_interval_ms: plan.tick_ms as i64 * dice.of(&[1, 5, 30]),
            oversized_requests: (0..dice.of(&[0, 0, 1, 4]))
                .map(|_| dice.below(plan.storm_us))
                .collect(),
        }
    }

    /// Whether server `s` has fast failover.
    pub fn has_fast_failover(&self, plan: &Plan, s: usize) -> bool {
        self.fast_failover >> s & 1 == 1 && !plan.kind(s).is_java()
    }

    /// Whether fast detection can replace any leader, which is when members must enforce leases.
    pub(crate) fn enforces_leases(&self, plan: &Plan) -> bool {
        if plan.reconfig {
            return self.has_fast_failover_everywhere(plan);
        }
        let members =
            Membership::parse(&plan.members(), false).expect("the plan has valid members");
        (1..=plan.voters as i64).all(|leader| {
            is_quorum(&members, |id| {
                id != leader && self.has_fast_failover(plan, id as usize - 1)
            })
        }) || self.has_fast_failover_everywhere(plan)
    }

    /// Whether every server has fast failover.
    pub fn has_fast_failover_everywhere(&self, plan: &Plan) -> bool {
        (0..plan.servers()).all(|s| self.has_fast_failover(plan, s))
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "fast failover {:#b}, local sessions {}, linearizable reads {}, pipeline {}, churn {}, \
             renegotiation {}, thread delay {} us, transfers at {:?} us, client delay {} us, \
             sweep every {} ms, oversized requests at {:?} us",
            self.fast_failover & 0x1ff,
            self.local_sessions,
            self.linearizable_reads,
            self.pipeline,
            self.churn,
            self.renegotiates,
            self.thread_delay_us,
            self.transfers,
            self.client_delay_us,
            self.sweep_interval_ms,
            self.oversized_requests
        )
    }
}
