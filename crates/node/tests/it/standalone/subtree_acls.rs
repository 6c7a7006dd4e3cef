//! Every operation and every kind of watch against a subtree ACL, and secret session passwords.

use crate::standalone::driver::{self, Frame, PeerId, World, create, get, handshake, set};
use crate::support::counter_jump::{counter_jump, first_failure};
use crate::support::keeper::{self, RawRequest, node, path, single};
use zooid_config::{ActiveValues, ConfigSources, MemberConfig, Policy, SubtreeAcl};
use zooid_node::auth::administrator_ids;
use zooid_node::sessions::password as public_password;
use zooid_node::{
    GuardedNodes, is_unused, policy_writer, read_policy, replace_policy, waive_session_secret,
};
use zooid_proto::client::*;
use zooid_proto::keeper::{
    CheckStatRequest, FEATURE_FLAGS, FilteredListRequest, ListWithStatAndDataRequest, ReadOp,
    SubtreeRequest, WriteOp, op,
};
use zooid_proto::node_batch::{READ_NODES, ReadNodesRequest};
use zooid_proto::node_type::GET_ACL_AND_TYPE;
use zooid_proto::ops::Request;
use zooid_proto::paging::{LIST_PAGE, ListPageRequest};
use zooid_proto::path::CONFIG;
use zooid_proto::records::perms::{ADMIN, ALL, CREATE, DELETE, READ, WRITE};
use zooid_proto::records::{Acl, Id};
use zooid_proto::reserved::CLOSED;
use zooid_proto::rule_list::{RULE_LIST, RuleList};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};

/// A server whose nodes are all open, and its administrator.
struct Fixture {
    world: World,
    admin: PeerId,
}

fn user(name: &'static str) -> Id<'static> {
    Acl::new(0, "digest", name).id
}

fn raw(request: &Request<'_>) -> RawRequest {
    let mut body = Vec::new();
    request.write(&mut Writer::for_network(&mut body));
    (request.op().code(), body)
}

impl Fixture {
    fn new(nodes: &[&str]) -> Fixture {
        let mut fixture = Fixture {
            world: World::new(World::settings()),
            admin: 0,
        };
        let mut ids = administrator_ids(&World::settings());
        ids.push(policy_writer());
        fixture.admin = fixture.connect(ids);
        nodes
            .iter()
            .for_each(|at| fixture.write(&create(at, b"", 0)));
        fixture
    }

    fn connect(&mut self, ids: Vec<Id<'static>>) -> PeerId {
        let peer = self.world.accept_as(ids);
        self.world.bytes(peer, &handshake(60_000, 0, [0; 16]));
        self.world.sync();
        assert_eq!(self.world.frames(peer).len(), 1);
        peer
    }

    fn keeper_client(&mut self, name: &'static str) -> PeerId {
        let peer = self.connect(vec![user(name)]);
        assert_eq!(
            self.error(peer, &raw(&get(FEATURE_FLAGS, false))),
            ErrorCode::Ok
        );
        peer
    }

    fn call(&mut self, peer: PeerId, (code, body): &RawRequest) -> (ErrorCode, Vec<u8>) {
        let head = [body.len() as i32 + 8, 1, *code].map(i32::to_be_bytes);
        self.world
            .bytes(peer, &[&head.concat(), &body[..]].concat());
        self.world.sync();
        match self.world.frames(peer).pop() {
            Some(Frame::Reply { err, body, .. }) => (err, body),
            other => panic!("expected a reply to {code}, got {other:?}"),
        }
    }

    /// The error of a request, or of the first operation of a multi.
    fn error(&mut self, peer: PeerId, request: &RawRequest) -> ErrorCode {
        let (err, body) = self.call(peer, request);
        let is_multi = [OpCode::Multi, OpCode::MultiRead]
            .map(OpCode::code)
            .contains(&request.0);
        match MultiHeader::read(&mut Reader::new(&body)) {
            Ok(header) if is_multi => ErrorCode::from_i32(header.err).unwrap(),
            _ => err,
        }
    }

    fn write(&mut self, request: &Request<'_>) {
        assert_eq!(self.error(self.admin, &raw(request)), ErrorCode::Ok);
    }

    fn commit(&mut self, rules: impl IntoIterator<Item = (&'static str, SubtreeAcl)>) {
        let request = {
            let tree = self.world.shared.tree.read();
            let mut policy = read_policy(&tree).unwrap();
            (policy.version, policy.secret) = (policy.version + 1, [7; 32]);
            (policy.subtree_acls).extend(rules.into_iter().map(|(at, it)| (at.to_owned(), it)));
            Request::Multi(replace_policy(&tree, &policy))
        };
        self.write(&request);
    }

    /// Gives each user its subtree, under a root that everyone may read.
    fn separate(&mut self) {
        self.commit([
            ("/", rule(READ, "world", "anyone")),
            ("/apps/ann", rule(ALL, "digest", "ann:x")),
            ("/apps/bob", rule(ALL, "digest", "bob:x")),
        ]);
    }

    fn events(&mut self, peer: PeerId) -> Vec<String> {
        let frames = self.world.frames(peer).into_iter();
        let paths = frames.filter_map(|frame| match frame {
            Frame::Event { path, .. } => Some(path),
            _ => None,
        });
        paths.collect()
    }
}

const TENANTS: [&str; 3] = ["/apps", "/apps/ann", "/apps/bob"];

/// Requests with an opcode for the path `at`, each with the permissions of which it needs one.
///
/// The list is empty for an operation that names no node, and `None` for an unknown one.
#[rustfmt::skip]
fn requests(code: i32, at: &str) -> Option<Vec<(RawRequest, i32)>> {
    let (path, watch, version) = (path(at), true, -1);
    let check = || CheckVersionRequest { path: path.clone(), version };
    let delete = || DeleteRequest { path: path.clone(), version };
    let subtree = || SubtreeRequest { path: path.clone(), limit: 10 };
    let get_data = || GetDataRequest { path: path.clone(), watch };
    let children = || GetChildrenRequest { path: path.clone(), watch };
    let set_data = || SetDataRequest { path: path.clone(), data: None, version };
    let with_ttl = || CreateTtlRequest { path: path.clone(), data: None, acl: node(at, 0).acl, flags: 5, ttl_ms: 9 };
    let one = |request: Request<'_>, needed| vec![(raw(&request), needed)];
    let write = |op: WriteOp<'_>, needed| vec![(single(&op), needed), (keeper::multi(&[op]), needed)];
    let read = |op: ReadOp<'_>| vec![(single(&op), READ)];
    let standard = |op: MultiOp<'_>, needed| write(WriteOp::Standard(op), needed);
    let Some(op) = OpCode::from_i32(code) else {
        return Some(match code {
            op::FILTERED_LIST => read(ReadOp::FilteredList(FilteredListRequest { path, watch, ..Default::default() })),
            op::LIST_WITH_STAT_AND_DATA => read(ReadOp::ListWithStatAndData(ListWithStatAndDataRequest { path, ..Default::default() })),
            op::LIST_RECURSIVE => read(ReadOp::ListRecursive(subtree())),
            op::CHECK_NOT_EXISTS => write(WriteOp::CheckNotExists(check()), READ),
            op::CHECK_STAT => write(WriteOp::CheckStat(CheckStatRequest { path, ..Default::default() }), READ),
            op::CREATE_IF_NOT_EXISTS => write(WriteOp::CreateIfNotExists(node(at, 0)), CREATE),
            op::REMOVE_RECURSIVE => write(WriteOp::RemoveRecursive(subtree()), DELETE),
            op::TRY_REMOVE => write(WriteOp::TryRemove(delete()), DELETE),
            GET_ACL_AND_TYPE => vec![((code, raw(&Request::GetAcl(GetAclRequest { path })).1), READ | ADMIN)],
            READ_NODES => {
                let mut body = Vec::new();
                ReadNodesRequest { first: path, with_acl: true, ..Default::default() }.write(&mut Writer::for_network(&mut body));
                vec![((code, body), READ)]
            }
            LIST_PAGE => {
                let mut body = Vec::new();
                ListPageRequest { path, after: Some("".into()), max_czxid: 0 }.write(&mut Writer::for_network(&mut body));
                vec![((code, body), READ)]
            }
            _ => return None,
        });
    };
    Some(match op {
        OpCode::Create => [standard(MultiOp::Create(node(at, 0)), CREATE), one(Request::Create(node(at, 2)), CREATE)].concat(),
        OpCode::Create2 => standard(MultiOp::Create2(node(at, 1)), CREATE),
        OpCode::CreateContainer => standard(MultiOp::CreateContainer(node(at, 4)), CREATE),
        OpCode::CreateTtl => standard(MultiOp::CreateTtl(with_ttl()), CREATE),
        OpCode::Delete => standard(MultiOp::Delete(delete()), DELETE),
        OpCode::SetData => standard(MultiOp::SetData(set_data()), WRITE),
        OpCode::Check => standard(MultiOp::Check(check()), READ),
        OpCode::SetAcl => one(Request::SetAcl(SetAclRequest { path, acl: node(at, 0).acl, version }), ADMIN),
        OpCode::Exists => one(Request::Exists(ExistsRequest { path, watch }), READ),
        OpCode::GetData => one(Request::GetData(get_data()), READ),
        OpCode::GetAcl => one(Request::GetAcl(GetAclRequest { path }), READ | ADMIN),
        OpCode::GetChildren => one(Request::GetChildren(children()), READ),
        OpCode::GetChildren2 => one(Request::GetChildren2(GetChildren2Request { path, watch }), READ),
        OpCode::GetAllChildrenNumber => one(Request::GetAllChildrenNumber(GetAllChildrenNumberRequest { path }), READ),
        OpCode::AddWatch => one(Request::AddWatch(AddWatchRequest { path, mode: 1 }), READ),
        OpCode::MultiRead => [MultiOp::GetData(get_data()), MultiOp::GetChildren(children())]
            .map(|op| (raw(&Request::MultiRead(MultiRequest { ops: vec![op] })), READ)).into(),
        // Other tests cover these, and the rows above have each part of a multi.
        OpCode::Multi | OpCode::Reconfig | OpCode::SetWatches | OpCode::SetWatches2 => Vec::new(),
        // These concern only the caller's own session. No client may send `deleteContainer`.
        OpCode::Sync | OpCode::Ping | OpCode::CheckWatches | OpCode::RemoveWatches | OpCode::GetEphemerals | OpCode::WhoAmI
        | OpCode::Auth | OpCode::Sasl | OpCode::CloseSession | OpCode::DeleteContainer => Vec::new(),
    })
}

#[test]
fn every_operation_needs_its_permission_whether_or_not_the_node_exists() {
    let mut checked = 0;
    for (at, code) in ["/app/node", "/app/missing"].into_iter().flat_map(|at| {
        (-20..2000)
            .chain([LIST_PAGE, GET_ACL_AND_TYPE, READ_NODES])
            .map(move |code| (at, code))
    }) {
        for (request, needed) in requests(code, at).unwrap_or_default() {
            for (granted, is_trial) in [READ, WRITE, CREATE, DELETE, ADMIN]
                .into_iter()
                .flat_map(|it| [(it, false), (it, true)])
            {
                let mut fixture = Fixture::new(&["/app", "/app/node"]);
                let client = fixture.keeper_client("ann:x");
                let acl = Some(vec![Acl::new(granted, "digest", "ann:x")]);
                let (enforced, trial) = if is_trial { (None, acl) } else { (acl, None) };
                fixture.commit([("/app", SubtreeAcl { enforced, trial })]);
                let error = fixture.error(client, &request);
                let (is_denied, case) = (
                    granted & needed == 0,
                    format!("{code} {at} {granted} {is_trial}: {error:?}"),
                );
                assert!(
                    ![ErrorCode::MarshallingError, ErrorCode::Unimplemented].contains(&error),
                    "{case}"
                );
                assert_eq!(error == ErrorCode::NoAuth, is_denied && !is_trial, "{case}");
                let acls = fixture.world.shared.subtree_acls().unwrap();
                assert_eq!(
                    acls.rules().next().unwrap().denials().requests,
                    u64::from(is_denied),
                    "{case}"
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 700, "{checked}");
}

#[test]
fn a_counter_jump_needs_admin_permission_on_the_parent() {
    for (granted, expected) in [(ALL, None), (ALL & !ADMIN, Some((2, ErrorCode::NoAuth)))] {
        let mut fixture = Fixture::new(&["/app"]);
        let client = fixture.connect(vec![user("ann:x")]);
        let enforced = Some(vec![Acl::new(granted, "digest", "ann:x")]);
        let trial = None;
        fixture.commit([("/app", SubtreeAcl { enforced, trial })]);
        let ops = counter_jump("/app", 5_000_000).to_vec();
        let (_, reply) = fixture.call(client, &raw(&Request::Multi(MultiRequest { ops })));
        assert_eq!(first_failure(&reply), expected);
    }
}

#[test]
fn the_matrix_has_every_operation_that_the_server_answers() {
    let mut fixture = Fixture::new(&[]);
    for code in (-20..2000).chain(LIST_PAGE - 100..LIST_PAGE + 100) {
        if requests(code, "/").is_none() {
            let client = fixture.keeper_client("ann:x");
            assert_eq!(
                fixture.error(client, &(code, vec![0; 40])),
                ErrorCode::Unimplemented,
                "{code}"
            );
        }
    }
}

#[test]
fn no_write_leaves_its_subtree() {
    let mut fixture = Fixture::new(&TENANTS);
    fixture.write(&Request::SetAcl(SetAclRequest {
        path: path(CONFIG),
        acl: node("", 0).acl,
        version: -1,
    }));
    fixture.separate();
    let ann = fixture.keeper_client("ann:x");
    let if_not_exists = |at| single(&WriteOp::CreateIfNotExists(node(at, 0)));
    for (request, expected) in [
        (raw(&create("/apps/ann/", b"", 2)), ErrorCode::Ok),
        (raw(&create("/apps/ann", b"", 2)), ErrorCode::NoAuth),
        (raw(&create("/apps/anna", b"", 0)), ErrorCode::NoAuth),
        (raw(&set("", b"")), ErrorCode::NoAuth),
        (
            raw(&Request::Reconfig(ReconfigRequest::default())),
            ErrorCode::NoAuth,
        ),
        (if_not_exists("/apps"), ErrorCode::Ok),
        (if_not_exists("/other"), ErrorCode::NoAuth),
        (
            (OpCode::SetData.code(), vec![1]),
            ErrorCode::MarshallingError,
        ),
        (
            single(&keeper::remove_recursive("/apps/ann", 10)),
            ErrorCode::Ok,
        ),
        (raw(&create("/apps/ann", b"", 0)), ErrorCode::Ok),
    ] {
        assert_eq!(fixture.error(ann, &request), expected, "{request:?}");
    }
    let parts = ["/apps/ann/1", "/apps/bob/2", "/apps/ann/3"].map(|at| keeper::create(at, 0));
    let (_, body) = fixture.call(ann, &keeper::multi(&parts));
    let codes = body
        .as_chunks::<13>()
        .0
        .iter()
        .map(|it| i32::from_be_bytes(*it.last_chunk().unwrap()));
    assert_eq!(Vec::from_iter(codes), [0, -102, -2]);
    assert!(
        fixture
            .world
            .shared
            .tree
            .read()
            .get("/apps/ann/1")
            .is_none()
    );

    let acl = Some(vec![Acl::new(ALL, "world", "anyone")]);
    fixture.commit([(
        "/",
        SubtreeAcl {
            enforced: acl,
            trial: None,
        },
    )]);
    assert_eq!(
        fixture.error(ann, &single(&keeper::remove_recursive("/apps", 10))),
        ErrorCode::NoAuth
    );
}

fn rule(perms: i32, scheme: &'static str, id: &'static str) -> SubtreeAcl {
    SubtreeAcl {
        enforced: Some(vec![Acl::new(perms, scheme, id)]),
        trial: None,
    }
}

#[rustfmt::skip]
fn set_acl(at: &str) -> RawRequest {
    raw(&Request::SetAcl(SetAclRequest { path: path(at), acl: node(at, 0).acl, version: -1 }))
}

#[rustfmt::skip]
fn delete(at: &str) -> RawRequest {
    raw(&Request::Delete(DeleteRequest { path: path(at), version: -1 }))
}

const ANN_LIMITS: &str = "/zookeeper/quota/apps/ann/zookeeper_limits";
const ANN_STATS: &str = "/zookeeper/quota/apps/ann/zookeeper_stats";
const QUOTA: &[u8] = b"count=1,bytes=1";

/// Every request that acts on `/apps/ann` from outside, each with the requests that prepare it. `true` marks those
/// that also act on `/apps/bob`.
///
/// The other nodes with such an effect have their own protection: only administrators change the guarded nodes
/// (`/zookeeper/limits`, `administrators` and `policy`), `/zookeeper/config` is read-only, and a link refuses a
/// state below `/zooid` that others can modify.
#[rustfmt::skip]
fn control_requests() -> Vec<(Vec<RawRequest>, RawRequest, bool)> {
    let new = |at, data: &[u8]| raw(&create(at, data, 0));
    let put = |at, data: &[u8]| raw(&set(at, data));
    let remove = |at| single(&keeper::remove_recursive(at, 10));
    let (none, fence) = (|| vec![new(CLOSED, b"")], || vec![new(CLOSED, b"/apps/ann 0x1\n/open")]);
    let directories = || vec![new("/zookeeper/quota/apps", b""), new("/zookeeper/quota/apps/ann", b"")];
    let quota = || [directories(), vec![new(ANN_LIMITS, QUOTA), new(ANN_STATS, QUOTA)]].concat();
    let mut in_multi = node(CLOSED, 0);
    in_multi.data = Some(b"/apps/ann"[..].into());
    vec![
        (vec![], new(CLOSED, b"/apps/ann"), false),
        (vec![], keeper::multi(&[WriteOp::CreateIfNotExists(in_multi)]), false),
        (vec![], raw(&create(CLOSED, b"", create_mode::EPHEMERAL)), true),
        (vec![], raw(&Request::CreateContainer(node(CLOSED, 4))), true),
        (none(), put(CLOSED, b"/open\n /apps/ann/below/ "), false),
        (none(), put(CLOSED, b"/apps"), true),
        (none(), put(CLOSED, b"/"), true),
        (fence(), put(CLOSED, b"/open"), false),
        (fence(), put(CLOSED, b"/apps/ann 0x2\n/open"), false),
        (fence(), put(CLOSED, ("/open\n".repeat(1000) + "/apps/ann 0x1").as_bytes()), false),
        (fence(), delete(CLOSED), false),
        (fence(), remove("/zooid"), false),
        (fence(), set_acl(CLOSED), false),
        (directories(), new(ANN_LIMITS, QUOTA), false),
        (directories(), new("/zookeeper/quota/apps/ann/below", b""), false),
        (directories(), set_acl("/zookeeper/quota/apps/ann"), false),
        (directories(), new("/zookeeper/quota/apps/zookeeper_limits", QUOTA), true),
        (vec![new("/zookeeper/quota/zooid", b"")], new("/zookeeper/quota/zooid/zookeeper_limits", QUOTA), true),
        (quota(), put(ANN_LIMITS, QUOTA), false),
        (quota(), put(ANN_STATS, QUOTA), false),
        (quota(), delete(ANN_LIMITS), false),
        (quota(), set_acl(ANN_LIMITS), false),
        (quota(), new("/zookeeper/quota/apps/ann/zookeeper_limits/child", b""), false),
        (quota(), remove("/zookeeper/quota/apps/ann"), false),
        (quota(), remove("/zookeeper/quota/apps"), true),
        (vec![], set_acl("/apps"), true),
        (vec![], set_acl("/"), true),
    ]
}

#[test]
fn a_node_that_acts_on_a_subtree_from_outside_needs_admin_from_its_rules() {
    for (row, (setup, request, affects_bob)) in control_requests().into_iter().enumerate() {
        for (name, is_trial, is_permitted) in [
            ("stranger:x", false, false),
            ("bob:x", false, false),
            ("writer:x", false, false),
            ("ann:x", false, !affects_bob),
            ("both:x", false, true),
            ("stranger:x", true, false),
        ] {
            let mut fixture = Fixture::new(&[&TENANTS[..], &["/zooid"]].concat());
            let rule = |owner| {
                let entries = [(ALL, owner), (ALL, "both:x"), (ALL & !ADMIN, "writer:x")];
                let acl = Some(entries.map(|it| Acl::new(it.0, "digest", it.1)).into());
                let (enforced, trial) = if is_trial { (None, acl) } else { (acl, None) };
                SubtreeAcl { enforced, trial }
            };
            fixture.commit([("/apps/ann", rule("ann:x")), ("/apps/bob", rule("bob:x"))]);
            for request in &setup {
                assert_eq!(fixture.error(fixture.admin, request), ErrorCode::Ok);
            }
            let client = fixture.keeper_client(name);
            let expected = match is_permitted || is_trial {
                true => ErrorCode::Ok,
                false => ErrorCode::NoAuth,
            };
            let case = format!("row {row} as {name}, trial: {is_trial}");
            assert_eq!(fixture.error(client, &request), expected, "{case}");
            let acls = fixture.world.shared.subtree_acls().unwrap();
            let is_counted = acls.rules().any(|it| it.denials().requests == 1);
            assert_eq!(is_counted, !is_permitted, "{case}");
        }
    }
}

#[test]
fn a_rule_leaves_the_fences_and_quotas_of_other_subtrees_alone() {
    let mut fixture = Fixture::new(&[&TENANTS[..], &["/zooid", "/team"]].concat());
    fixture.commit([
        ("/apps/ann", rule(ALL, "digest", "ann:x")),
        ("/team", rule(ALL, "digest", "lead:x")),
        ("/team/public", rule(READ, "world", "anyone")),
    ]);
    fixture.write(&create(CLOSED, b"/apps/ann", 0));
    let client = fixture.keeper_client("lead:x");
    for request in [
        raw(&set(CLOSED, b"/apps/anna\n/apps/ann/\n/apps/bob")),
        raw(&set(CLOSED, b"/apps/ann")),
        raw(&create("/zookeeper/quota/apps", b"", 0)),
        raw(&create("/zookeeper/quota/apps/bob", b"", 0)),
        raw(&create(
            "/zookeeper/quota/apps/bob/zookeeper_limits",
            QUOTA,
            0,
        )),
        set_acl("/apps/bob"),
        set_acl("/team"),
    ] {
        assert_eq!(
            fixture.error(client, &request),
            ErrorCode::Ok,
            "{request:?}"
        );
    }
}

#[test]
fn a_stranger_cannot_lift_a_fence_that_is_still_in_flight() {
    let mut fixture = Fixture::new(&["/app", "/zooid", CLOSED]);
    fixture.commit([("/app", rule(ALL, "digest", "ann:x"))]);
    let stranger = fixture.connect(Vec::new());
    fixture.world.send(fixture.admin, &set(CLOSED, b"/app"));
    fixture.world.send(stranger, &set(CLOSED, b""));
    fixture.world.sync();
    assert_eq!(fixture.world.frames(stranger)[0].err(), ErrorCode::NoAuth);
}

#[test]
fn the_rule_list_shows_entries_only_to_readers_and_never_a_hash() {
    let mut fixture = Fixture::new(&[]);
    let trial = SubtreeAcl {
        enforced: None,
        trial: rule(ALL, "digest", "ann:hash").enforced,
    };
    fixture.commit([
        ("/ann", rule(ALL, "digest", "ann:hash")),
        ("/bob", rule(ALL, "digest", "bob:hash")),
        ("/tried", trial),
    ]);
    let ann = fixture.connect(vec![user("ann:hash")]);
    let check = |fixture: &mut Fixture, others: &[_]| {
        let (_, body) = fixture.call(ann, &raw(&get(RULE_LIST, false)));
        let data = Reader::new(&body).raw().unwrap().unwrap();
        let rules = RuleList::read(&mut Reader::new(data))
            .unwrap()
            .rules
            .unwrap();
        let own = ("/ann", Some(vec![Acl::new(ALL, "digest", "ann:x")]));
        assert_eq!(
            Vec::from_iter(rules.iter().map(|it| (&*it.path, it.acl.clone()))),
            Vec::from_iter(std::iter::once(own).chain(others.iter().map(|it| (*it, None))))
        );
    };
    check(&mut fixture, &["/bob"]);
    fixture.commit([("/", rule(ALL, "digest", "root:hash"))]);
    check(&mut fixture, &[]);
    let (_, features) = fixture.call(ann, &raw(&get(zooid_proto::paging::FEATURES, false)));
    assert!(String::from_utf8_lossy(&features).contains("list_page"));
}

#[test]
fn no_listing_and_no_queued_read_shows_another_subtree() {
    let mut fixture =
        Fixture::new(&[&TENANTS[..], &["/apps/ann/own", "/apps/bob/secret"]].concat());
    let ann = fixture.keeper_client("ann:x");
    assert_eq!(
        fixture.error(ann, &raw(&get("/apps/bob/secret", false))),
        ErrorCode::Ok
    );
    fixture.separate();
    let (_, listing) = fixture.call(
        ann,
        &single(&ReadOp::ListRecursive(SubtreeRequest {
            path: path("/"),
            limit: 99,
        })),
    );
    let listing = String::from_utf8_lossy(&listing).into_owned();
    assert!(
        listing.contains("/apps/ann/own") && !listing.contains("secret"),
        "{listing}"
    );
    let with_data = ListWithStatAndDataRequest {
        path: path("/apps"),
        with_data: true,
        ..Default::default()
    };
    assert_eq!(
        fixture.error(ann, &single(&ReadOp::ListWithStatAndData(with_data))),
        ErrorCode::NoAuth
    );

    let (ann, write) = (fixture.connect(vec![user("ann:x")]), set("/apps/ann", b""));
    fixture
        .world
        .send_all(ann, &[write.clone(), get("/apps/bob/secret", false), write]);
    fixture.world.sync();
    let errors = Vec::from_iter(fixture.world.frames(ann).iter().map(Frame::err));
    assert_eq!(errors, [ErrorCode::Ok, ErrorCode::NoAuth, ErrorCode::Ok]);
}

#[test]
fn no_watch_reports_another_subtree() {
    let mut fixture = Fixture::new(&TENANTS);
    let [ann, bob] = ["ann:x", "bob:x"].map(|name| fixture.connect(vec![user(name)]));
    for client in [ann, bob] {
        let watch = Request::AddWatch(AddWatchRequest {
            path: path("/"),
            mode: 1,
        });
        assert_eq!(fixture.error(client, &raw(&watch)), ErrorCode::Ok);
    }
    fixture.separate();
    let _ = [ann, bob].map(|client| fixture.events(client));
    // One event, and enough of them that the watchers share them.
    for count in [1, 3000] {
        let paths = Vec::from_iter((0..count).map(|number| format!("/apps/bob/{count}-{number}")));
        let ops = paths
            .iter()
            .map(|at| MultiOp::Create(node(at, 0)))
            .collect();
        fixture.write(&Request::Multi(MultiRequest { ops }));
        fixture.write(&set("/apps", b""));
        assert_eq!(fixture.events(ann), ["/apps"]);
        assert_eq!(
            fixture.events(bob),
            [paths, vec!["/apps".to_owned()]].concat()
        );
    }

    let restored = fixture.connect(vec![user("ann:x")]);
    let list = || {
        Some(
            ["/apps/bob", "/apps/bob/missing", "/apps/ann"]
                .map(path)
                .into(),
        )
    };
    let request = SetWatches {
        relative_zxid: 0,
        data: list(),
        exist: list(),
        child: list(),
    };
    fixture.world.send(restored, &Request::SetWatches(request));
    fixture.write(&set("/apps/bob", b""));
    assert_eq!(fixture.events(restored), ["/apps/ann"; 3]);
}

fn configure(world: &World, line: &str) {
    let text = Some(format!("dataDir=/data\nclientPort=2181\n{line}\n").into());
    let (loaded, values) = ActiveValues::load(ConfigSources {
        text,
        ..ConfigSources::default()
    })
    .unwrap();
    world
        .shared
        .policy
        .configure(&world.shared, MemberConfig::new(loaded.config, values));
}

#[test]
fn secret_passwords_protect_new_sessions_and_end_none() {
    let mut fixture = Fixture::new(&[]);
    let (_, earlier) = fixture.world.connect(30_000);
    configure(&fixture.world, "session.secretPasswords=true");
    let waiting = fixture.world.accept();
    fixture.world.bytes(waiting, &handshake(30_000, 0, [0; 16]));
    fixture.world.sync();
    assert_eq!(fixture.world.frames(waiting), []);
    fixture.commit([]);
    fixture.world.sync();
    let [Frame::Connected(secret)] = &fixture.world.frames(waiting)[..] else {
        panic!("the secret ends the wait");
    };
    for line in ["session.secretPasswords=true", ""] {
        configure(&fixture.world, line);
        let mut resumes =
            |id, password| fixture.world.attach(30_000, id, password).1.session_id == id;
        assert!(!resumes(
            secret.session_id,
            public_password(secret.session_id)
        ));
        assert!(resumes(secret.session_id, secret.password));
        assert!(resumes(earlier.session_id, earlier.password));
    }
    let (_, later) = fixture.world.connect(30_000);
    assert_eq!(later.password, public_password(later.session_id));
}

/// A new server that has committed only the secret.
fn with_initial_policy() -> (World, PeerId) {
    let mut world = World::new(World::settings());
    let mut ids = administrator_ids(&World::settings());
    ids.push(policy_writer());
    let writer = world.accept_as(ids);
    world.bytes(writer, &handshake(30_000, 0, [0; 16]));
    world.sync();
    let policy = Policy {
        version: 1,
        secret: [7; 32],
        ..Policy::default()
    };
    let request = Request::Multi(replace_policy(&world.shared.tree.read(), &policy));
    world.send(writer, &request);
    world.sync();
    assert!(world.shared.policy.current().has_secret());
    (world, writer)
}

#[test]
fn the_secret_alone_leaves_the_data_unused() {
    for path in ["/node", "/zookeeper/node"] {
        let (mut world, writer) = with_initial_policy();
        assert!(is_unused(&world.shared.tree.read()));
        for request in [create(path, b"", 0), driver::delete(path)] {
            world.send(writer, &request);
            world.sync();
            assert!(!is_unused(&world.shared.tree.read()), "{path}");
        }
    }
}

#[test]
fn the_secret_alone_does_not_replace_the_rules_of_a_restored_snapshot() {
    let (new_server, _) = with_initial_policy();
    let mut source = Fixture::new(&[]);
    source.separate();
    let kept = GuardedNodes::of(&new_server.shared.tree.read());
    kept.replace_in(&mut source.world.replayed(), |_, txn, _| {
        panic!("it changes {:?}", txn.path())
    });
}

#[test]
fn a_member_that_cannot_commit_a_secret_still_opens_sessions() {
    let mut world = World::new(World::settings());
    configure(&world, "session.secretPasswords=true");
    waive_session_secret(&world.shared);
    let (_, session) = world.connect(30_000);
    assert_eq!(session.password, public_password(session.session_id));
}
