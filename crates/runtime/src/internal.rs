//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::control::access_check::{
    AccessDecision, AccessReport, AclKind, CheckAccess, CheckedAcl, DeniedClient, ListDenials,
    MemberDenials, NODE_OPERATIONS,
};
pub use crate::control::policy::{AcceptPolicy, CommitPolicy, FinishReload, ListUsers};
pub use crate::control::policy_update::{PathRules, PolicyUpdate, RuleReplacement, UpdatePolicy};
pub use crate::control::policy_view::{
    AclEntry, DenialView, DescribePolicy, PolicyView, SubtreeAclView,
};
pub use crate::control::rule_preview::{AffectedClient, PreviewSubtreeAcls, RulePreview};
pub use crate::resources::command_memory::{
    MemoryShortage, MemoryWatchdog, require_memory_for_tree,
};
pub use crate::resources::memory_monitor::monitor_memory;
pub use crate::security::file_modes::{is_in_private_directory, readable_secrets};
pub use crate::security::open_streams::{OpenStream, StreamRegistration};
pub use crate::session_history::{read_sessions, record_close};
pub use crate::settings::reload::messages::PolicyPlan;
pub use crate::startup::stateful_set::StatefulSet;
pub use crate::startup::used_invitation::record as record_used_invitation;
pub use crate::storage::parallel_load::load_trees_in_parallel;

/// The default settings of servers for tests.
pub mod test_settings {
    pub use crate::startup::test_settings::{CLIENT_PORT_ONLY, MEMBER, SERVER, lines};
}

use crate::security::admin_token::AdminToken;
use crate::security::visibility::ReadPermissions;
use crate::settings::reload::{Edits, Reloader};
use crate::state::Server;
use crate::tasks::inbox::{CoreMessage, RestoreRequest};
use std::io;
use std::path::Path;
use zooid_config::{ActiveValues, Config, Membership};
use zooid_node::ServerState;
use zooid_node::internal::Submission;
use zooid_proto::members::Member;
use zooid_proto::records::Id;
use zooid_store::{OsFileSystem, StoreError};

/// Moves the requests of one connection to the core.
pub fn submit(server: &Server, requests: &mut Vec<Submission>) {
    server.submit(requests);
}

/// Asks the core to replace its state. If it cannot, it drops [`RestoreRequest::done`].
pub fn restore(server: &Server, request: RestoreRequest) {
    let _ = server.core.send(CoreMessage::Restore(request));
}

/// Whether this machine has the address of `host`. It blocks for a DNS lookup.
pub fn is_local(host: &str) -> bool {
    crate::net::listen::is_local(host)
}

/// Returns a member's candidate client addresses, each with the context that it needs for TLS.
pub fn client_ports(server: &Server, member: &Member) -> Vec<(String, Option<zooid_tls::Context>)> {
    crate::admin::peer_queries::client_ports(server, member)
}

pub fn has_core_exited(server: &Server) -> bool {
    server.core.is_closed()
}

pub fn is_member(server: &Server) -> bool {
    server.member().is_some()
}

/// Allows reloading a server whose configuration was loaded together with `values`.
pub fn enable_reload(server: &std::sync::Arc<Server>, values: ActiveValues) {
    *server.reloader.lock() = Some(Reloader::new(values));
    crate::settings::policy_task::start(server);
}

pub fn read_current_token(data_dir: &Path) -> io::Result<AdminToken> {
    AdminToken::read_current(data_dir)
}

pub fn explain_nested_database(config: &Config) -> Option<String> {
    crate::storage::nested_database::explain(
        config,
        &crate::settings::storage_options::directories(config),
    )
}

pub fn has_data(config: &Config) -> Result<bool, StoreError> {
    crate::storage::nested_database::has_data(&crate::settings::storage_options::directories(
        config,
    ))
}

/// The highest server ID in the memberships that a member has stored.
pub fn highest_id(state: &crate::control::membership::MembershipState) -> Option<i64> {
    state.highest_id
}

pub fn reset_marker(dirs: &zooid_store::DataDirs) -> std::path::PathBuf {
    crate::startup::open::reset_marker(dirs)
}

pub fn write_membership(base: &Path, members: &Membership) -> Result<(), StoreError> {
    crate::ensemble::config_files::write_membership(&OsFileSystem, base, members)
}

pub fn retire_memberships(
    base: &Path,
    label: &str,
    is_selected: impl Fn(i64) -> bool,
) -> Result<(), StoreError> {
    crate::ensemble::config_files::retire(&OsFileSystem, base, label, None, is_selected)
}

/// Turns the `--unset` of `key` into an override of its line with `default`.
pub fn unset_to_default(edits: &mut Edits, key: &str, default: &str) {
    (edits.settings).insert(key.to_owned(), Some(default.to_owned()));
    edits.defaults.insert(key.to_owned());
}

/// Makes each `--unset` end only the local override.
pub fn unset_only_overrides(edits: &mut Edits) {
    edits.keeps_policy = true;
}

pub fn policy_plan(plan: &crate::settings::reload::Plan) -> Option<&PolicyPlan> {
    plan.policy.as_ref()
}

/// The permissions of these identities, under the subtree ACLs in force.
pub fn read_permissions<'a>(
    shared: &'a ServerState,
    ids: &'a [Id<'static>],
) -> ReadPermissions<'a> {
    ReadPermissions::on(shared, ids)
}

/// Whether any subtree ACL applies to the caller.
pub fn has_subtree_acls(permissions: &ReadPermissions<'_>) -> bool {
    permissions.has_subtree_acls()
}

/// Whether the subtree ACLs let the caller read `path`, and list every node from `top` down to it.
pub fn may_reach(permissions: &ReadPermissions<'_>, top: &str, path: &str) -> bool {
    permissions.may_reach(top, path)
}

/// Counts an HTTP read of `path` for the subtree ACL that denies it, or the trial that would.
pub fn count_denied_read(server: &Server, operation: &str, path: &str, ids: &[Id<'_>]) {
    if let Some(acls) = zooid_node::internal::subtree_acls(&server.shared) {
        acls.count_read(
            server.shared.settings(),
            operation,
            path,
            ids,
            server.clock.now(),
        );
    }
}

/// Lets previews of the subtree ACLs name the reader of a change stream.
pub fn register_stream(server: &Server, stream: OpenStream) -> StreamRegistration {
    server.open_streams.register(stream)
}

/// Answers `/metrics` with the query `asked`.
pub async fn scrape(
    server: std::sync::Arc<Server>,
    asked: Option<String>,
    is_administrator: bool,
) -> zooid_http::axum::response::Response {
    crate::admin::scrape::respond(server, asked, is_administrator).await
}

pub fn awaits_data(server: &Server) -> bool {
    server.awaits_data()
}

/// Whether the volume of `dir` can take `bytes` without becoming low.
pub fn has_room(dir: &std::path::Path, bytes: u64) -> bool {
    crate::storage::reclaim::has_room(dir, bytes)
}
