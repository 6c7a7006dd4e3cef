//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::access::auth::assumed::assumed_identities;
pub use crate::access::local_token::LocalToken;
pub use crate::access::policy_node::{policy_writer, read_policy, replace_policy};
pub use crate::access::subtree_acls::{
    AccessExplanation, AccessLoss, AclCheck, AclSource, ClientLosses, DenialCount, Holding,
    LastDenial, MAX_RULE_PATHS, RuleChange, SubtreeAcls, SubtreeRule, describe_client,
    explain_access, explain_unmatchable, validate_rule, validate_rule_syntax,
};
pub use crate::access::subtree_requests::RequestCounts;
pub use crate::clients::account::active::ActiveLimits;
pub use crate::clients::account::demand::{Demand, demands};
pub use crate::clients::account::watches::required_watch_bytes;
pub use crate::clients::handle::close_cause::CloseCause;
pub use crate::clients::sessions::events::{
    ConnectionSummary, SessionEnd, SessionEvent, SessionEvents, detect_unnamed_login,
    users as connection_users,
};
pub use crate::clients::sessions::passwords::{
    MemberSupport, PasswordSetting, PasswordState, has_secret_password,
};
pub use crate::conn::submission::Submission;
pub use crate::persistence::disk::space::{LargeWrite, SpaceProvider};
pub use crate::persistence::feed::boundary::with_verified_boundaries;
pub use crate::persistence::log_transfer::encode_log;
pub use crate::persistence::recover::loader::{BatchExecutor, set_batch_executor};
pub use crate::persistence::recover::selection::{Depth, Selection};
pub use crate::persistence::transfer::guarded::GuardedNodes;
pub use crate::state::leader_priority::LeaderPriority;
pub use crate::state::shared::access_change::AccessChange;
pub use crate::state::shared::policy::{PolicyState, set_password_support, waive_session_secret};

use crate::access::administrators::{Administrators, Credential, LOCAL};
use crate::clients::account::ClientUsage;
use crate::clients::admission::{Admission, RequestSize};
use crate::clients::sessions::Session;
use crate::conn::{ConnFlow, RequestKind, WriteRequest};
use crate::member::Member;
use crate::metrics::cost::Cost;
use crate::persistence::disk::{Disk, DiskJob};
use crate::persistence::transfer::IncomingSnapshot;
use crate::{ClockReading, CloseReason, Conn, ConnHandle, ReceiveResult, ServerCore, ServerState};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use zooid_zab::{ConnId, DiskOp, DiskOpId};

/// Lets an in-process session use the protocol's extensions, such as paging.
pub fn enable_extensions(conn: &mut Conn) {
    conn.enable_extensions();
}

/// The queue of observations for the session history.
pub fn session_events(shared: &ServerState) -> &SessionEvents {
    &shared.session_events
}

/// Says why a connection is about to be closed, unless it already has a cause.
pub fn set_close_cause(link: &ConnHandle, cause: CloseCause) {
    link.set_close_cause(cause);
}

/// Reports the end of a connection to the session history. `closing` is `None` if the client has ended it.
pub fn report_end(conn: &Conn, closing: Option<&CloseReason>, now: ClockReading) {
    conn.report_end(closing, now);
}

/// Whether the history of a tree has never changed a node.
pub fn is_unused(tree: &zooid_tree::Tree) -> bool {
    crate::persistence::first_write::first_write(tree).is_none()
}

/// Lets a recovery leave out the nodes that `selection` does not have.
pub fn select(recovery: &mut crate::persistence::recover::Recovery<'_>, selection: &Selection) {
    recovery.select(selection);
}

/// How much the process can still allocate, according to the last measurement.
pub fn free_memory(shared: &ServerState) -> u64 {
    let capacity = &shared.capacity;
    let largest_tree = capacity.measured_tree_bytes.load(Relaxed);
    largest_tree.saturating_sub(capacity.tree_bytes.load(Relaxed))
}

/// The connection's end of the request path.
pub trait RequestSource {
    /// Handles the frames of `input` and the mailbox. Replies and events go to `out`, requests to `submit`.
    fn handle_input(
        &mut self,
        input: &[u8],
        now: ClockReading,
        out: &mut Vec<u8>,
        submit: &mut Vec<Submission>,
    ) -> ReceiveResult;
}

impl RequestSource for Conn {
    #[inline]
    fn handle_input(
        &mut self,
        input: &[u8],
        now: ClockReading,
        out: &mut Vec<u8>,
        submit: &mut Vec<Submission>,
    ) -> ReceiveResult {
        Conn::handle_input(self, input, now, out, submit)
    }
}

impl RequestSource for ConnFlow {
    #[inline]
    fn handle_input(
        &mut self,
        input: &[u8],
        now: ClockReading,
        out: &mut Vec<u8>,
        submit: &mut Vec<Submission>,
    ) -> ReceiveResult {
        ConnFlow::handle_input(self, input, now, out, submit)
    }
}

/// The core's end of the request path.
pub trait RequestSink {
    /// Accepts a request. Those of one connection must arrive in order.
    fn accept(&mut self, submission: Submission, now: ClockReading);
}

impl RequestSink for ServerCore {
    #[inline]
    fn accept(&mut self, submission: Submission, now: ClockReading) {
        ServerCore::accept(self, submission, now);
    }
}

impl RequestSink for Member {
    #[inline]
    fn accept(&mut self, submission: Submission, now: ClockReading) {
        Member::accept(self, submission, now);
    }
}

impl Submission {
    /// An operator's request, on the new connection `conn`, to close a global session.
    pub fn close_session(conn: &mut Conn, session: Arc<Session>, now: ClockReading) -> Self {
        conn.end_other_session(session, now)
    }

    /// A new session, for a simulation without connections.
    pub fn open(shared: &Arc<ServerState>, link: Arc<ConnHandle>, times: (i32, i64)) -> Self {
        let (permit, _) =
            Admission::new(shared.clone()).acquire(RequestSize::HANDSHAKE, Cost::ZERO);
        Submission::handshake(link, None, times, shared.settings(), permit)
    }

    /// A write, for a simulation without connections.
    pub fn write(shared: &Arc<ServerState>, request: WriteRequest) -> Self {
        let size = RequestSize::of_request(shared.settings(), &request.body);
        let (permit, _) = Admission::new(shared.clone()).acquire(size, Cost::ZERO);
        Submission::new(RequestKind::of(request.op), Box::new(request), permit)
    }
}

pub fn leader_priority(shared: &ServerState) -> &LeaderPriority {
    &shared.leader_priority
}

/// The job of a server that holds no clients meanwhile.
pub fn disk_job(token: DiskOpId, op: DiskOp) -> DiskJob {
    DiskJob {
        token,
        op,
        keeps_tree: false,
    }
}

pub fn client_limits(shared: &ServerState) -> &ActiveLimits {
    &shared.client_limits
}

pub fn local_token(all: &Administrators) -> Option<Arc<dyn LocalToken>> {
    all.local_token()
}

pub fn set_local_token(all: &Administrators, token: Option<Arc<dyn LocalToken>>) {
    all.set_local_token(token)
}

pub fn client_usage(shared: &ServerState) -> ClientUsage {
    ClientUsage::of_server(shared)
}

pub fn keep_guarded_nodes(
    core: &ServerCore,
    state: &mut crate::persistence::transfer::IncomingSnapshot<'_>,
) {
    core.keep_guarded_nodes(state)
}

pub fn set_space_provider(disk: &mut Disk, space: Arc<dyn SpaceProvider>) {
    disk.set_space_provider(space)
}

pub fn discard_snapshot(member: &mut Member) {
    member.discard_snapshot()
}

pub fn record_disk_progress(member: &mut Member, now: ClockReading) {
    member.record_disk_progress(now)
}

pub fn request_barrier(member: &mut Member, id: u64) {
    member.request_barrier(id)
}

pub fn has_passed_barrier(member: &Member, id: u64) -> bool {
    member.has_passed_barrier(id)
}

pub fn record_output(
    member: &mut Member,
    conn: ConnId,
    sent: u64,
    unsent: Option<u64>,
    now: ClockReading,
) {
    member.record_output(conn, sent, unsent, now)
}

pub fn discarded_bytes(snapshot: &IncomingSnapshot<'_>) -> Option<(u64, u64)> {
    snapshot.discarded_bytes()
}

pub fn policy_state(shared: &ServerState) -> &Arc<PolicyState> {
    &shared.policy
}

/// The rules in force, or `None` if there are none.
pub fn subtree_acls(shared: &ServerState) -> Option<Arc<SubtreeAcls>> {
    shared.subtree_acls.get()
}

/// The paths that have usage metrics, each with this server's requests.
pub fn subtree_requests(shared: &ServerState) -> std::collections::BTreeMap<String, RequestCounts> {
    shared.subtree_requests.counts()
}

/// Whether new sessions should get secret passwords.
pub fn wants_secret_passwords(shared: &ServerState) -> bool {
    password_state(shared).is_enabled()
}

/// Whether they do not, because this member could not commit a secret.
pub fn lacks_session_secret(shared: &ServerState) -> bool {
    let state = password_state(shared);
    state.is_enabled() && state.is_waived && !state.has_secret
}

/// What decides the passwords of this server's sessions.
pub fn password_state(shared: &ServerState) -> PasswordState {
    shared.sessions.passwords.state()
}

/// The number of global sessions that began with a secret password.
pub fn secret_sessions(shared: &ServerState) -> usize {
    let tree = shared.tree.read();
    let ids = tree.sessions().keys();
    ids.filter(|&&id| has_secret_password(id)).count()
}

/// How many of those are connected to this server, and have received their public password.
pub fn reconnected_sessions(shared: &ServerState) -> usize {
    if !password_state(shared).issues_only_public() {
        return 0;
    }
    // The connections from before the change have a cause.
    let mut ids = Vec::from_iter(
        (shared.links.read().values())
            .filter(|link| link.close_cause.get().is_none())
            .map(|link| link.counters.session.load(Relaxed)),
    );
    let tree = shared.tree.read();
    ids.retain(|id| has_secret_password(*id) && tree.sessions().contains_key(id));
    ids.len()
}

/// The password with which a session is resumed.
pub fn session_password(shared: &ServerState, id: i64) -> [u8; 16] {
    shared.sessions.passwords.of(id).unwrap_or_default()
}

/// Identifies the hash with which a client has logged in through SASL, or is 0.
pub fn password_id(link: &ConnHandle) -> u64 {
    link.password_id.load(Relaxed)
}

pub fn blocked_subjects(shared: &ServerState, now: ClockReading) -> Vec<String> {
    shared.limits.blocked_subjects(now)
}

pub fn has_synchronised(shared: &ServerState) -> bool {
    shared
        .has_synchronised
        .load(std::sync::atomic::Ordering::Acquire)
}

/// Whether a credential is that of the data directory's owner. Its temporary ones have the same name.
pub fn is_local_token(credential: &Credential) -> bool {
    credential.name == LOCAL && !credential.is_stored
}

pub fn subject_matches(
    subject: &crate::access::limit_rules::Subject,
    scheme: &str,
    name: &str,
) -> bool {
    subject.matches(&[zooid_proto::records::Acl::new(0, scheme, name).id])
}

/// Limits the tree, the watches and one reply to what fits in the measured memory. The caller must hold no lock.
pub fn set_measured_memory(
    shared: &ServerState,
    tree_bytes: u64,
    watch_bytes: u64,
    reply_bytes: u64,
    is_exhausted: bool,
) {
    let (capacity, limits) = (&shared.capacity, &shared.client_limits);
    capacity.measured_tree_bytes.store(tree_bytes, Relaxed);
    limits.measured_watch_bytes.set(watch_bytes);
    limits.measured_reply_bytes.set(reply_bytes);
    limits.is_memory_exhausted.store(is_exhausted, Relaxed);
    crate::clients::account::watches::evict_watchers(shared, capacity.tree_bytes.load(Relaxed));
}

pub fn queued_writes(disk: &Disk) -> impl Iterator<Item = Option<u64>> {
    disk.queued_writes()
}

#[inline]
pub fn has_writes_in_flight(member: &Member) -> bool {
    member.has_writes_in_flight()
}

pub fn pending_events(link: &crate::ConnHandle) -> u64 {
    link.peek(|mailbox| mailbox.events)
}

/// Keeps an empty member from founding an ensemble while a voter is absent. Call it before its peer is configured.
pub fn await_all_voters(shared: &ServerState) {
    shared.storage.await_all_voters();
}

/// Whether [`await_all_voters`] was called.
pub fn awaits_all_voters(shared: &ServerState) -> bool {
    shared.storage.awaits_all_voters()
}
