//! Write fencing of subtrees through the node `/zooid/closed`.

use crate::standalone::driver::{Frame, OPTIONS, PeerId, World, create, delete, get, set};
use zooid_node::auth::digest_of;
use zooid_node::{DigestAlgorithm, Settings};
use zooid_proto::ErrorCode::{self, NotReadOnly, Ok};
use zooid_proto::client::{
    AuthPacket, CheckVersionRequest, CreateRequest, DeleteRequest, Empty, MultiOp, MultiRequest,
    SetAclRequest, SetDataRequest, create_mode,
};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, perms};

const NODE: &str = "/zooid/closed";

/// A server with `/a`, which has children, and `/b`.
fn world() -> (World, PeerId) {
    let mut world = World::new(World::settings());
    let (client, _) = world.connect(60_000);
    for path in ["/zooid", "/a", "/a/b", "/b"] {
        assert_eq!(
            ask(&mut world, client, &[create(path, b"", 0)]),
            [Ok],
            "{path}"
        );
    }
    (world, client)
}

/// Sends the requests as one batch, so that each is validated while earlier ones are in flight.
pub(super) fn ask(world: &mut World, client: PeerId, requests: &[Request<'_>]) -> Vec<ErrorCode> {
    world.send_all(client, requests);
    world.sync();
    let frames = world.frames(client);
    frames.iter().map(code).collect()
}

/// The error code of a reply. For a failed multi, this is the code of the operation that caused the
/// failure.
fn code(frame: &Frame) -> ErrorCode {
    const PART: usize = 13;
    match frame {
        Frame::Reply { body, .. } if body.starts_with(&[0xff; 4]) => {
            let errors = body
                .as_chunks::<PART>()
                .0
                .iter()
                .map(|part| part.last_chunk().expect("4 bytes"));
            let mut errors = errors.map(|error| ErrorCode::from_i32(i32::from_be_bytes(*error)));
            let of_others = [Some(Ok), Some(ErrorCode::RuntimeInconsistency)];
            let own = errors.find(|error| !of_others.contains(error)).flatten();
            own.expect("one part has failed")
        }
        other => other.err(),
    }
}

fn multi(ops: Vec<MultiOp<'static>>) -> Request<'static> {
    Request::Multi(MultiRequest { ops })
}

fn part(path: &'static str, data: &'static [u8], version: i32) -> MultiOp<'static> {
    MultiOp::SetData(SetDataRequest {
        path: Some(path.into()),
        data: Some(data.into()),
        version,
    })
}

#[test]
fn all_writes_below_are_refused_from_that_transaction_on() {
    let (mut world, client) = world();
    let own = Request::SetAcl(SetAclRequest {
        path: Some("/a/b".into()),
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        version: -1,
    });
    let never = Request::SetData(SetDataRequest {
        path: Some("/a".into()),
        data: None,
        version: 7,
    });
    let both = multi(vec![part("/b", b"", -1), part("/a", b"", -1)]);
    let requests = [
        set("/a", b"1"),
        create(NODE, b"/a", 0),
        set("/a", b"2"),
        create("/a/c", b"", 0),
        create("/a/c", b"", create_mode::EPHEMERAL_SEQUENTIAL),
        delete("/a/b"),
        own,
        never,
        both,
        set("/b", b"2"),
        create("/ab", b"", 0),
        get("/a", false),
    ];
    let codes = ask(&mut world, client, &requests);
    let refused = [NotReadOnly; 7];
    assert_eq!(codes, [&[Ok; 2], &refused[..], &[Ok; 3]].concat());
    // The subtree accepts writes again from the transaction that reopens it.
    let again = [
        set(NODE, b""),
        set("/a", b"3"),
        set(NODE, b"/a"),
        set("/a", b"4"),
        delete(NODE),
        set("/a", b"5"),
    ];
    assert_eq!(
        ask(&mut world, client, &again),
        [Ok, Ok, Ok, NotReadOnly, Ok, Ok]
    );
}

#[test]
fn a_refused_multi_closes_and_opens_nothing() {
    let (mut world, client) = world();
    let wrong = || part("/b", b"", 7);
    let close = MultiOp::Create(CreateRequest {
        path: Some(NODE.into()),
        data: Some(b"/a".as_slice().into()),
        acl: Some(vec![Acl::new(31, "world", "anyone")]),
        flags: 0,
    });
    let open = MultiOp::Delete(DeleteRequest {
        path: Some(NODE.into()),
        version: -1,
    });
    let check = MultiOp::Check(CheckVersionRequest {
        path: Some("/a".into()),
        version: -1,
    });
    let requests = [
        multi(vec![close.clone(), wrong()]),
        set("/a", b"1"),
        // A later operation in the same multi is rejected, which also rolls back the fence.
        multi(vec![close.clone(), part("/a", b"", -1)]),
        set("/a", b"2"),
        multi(vec![part("/a", b"", -1), close, check]),
        set("/a", b"3"),
        multi(vec![open.clone(), part("/a", b"", -1), wrong()]),
        set("/a", b"4"),
        multi(vec![open, part("/a", b"", -1)]),
        set("/a", b"5"),
    ];
    let codes = ask(&mut world, client, &requests);
    let wanted = [
        ErrorCode::BadVersion,
        Ok,
        NotReadOnly,
        Ok,
        Ok,
        NotReadOnly,
        ErrorCode::BadVersion,
        NotReadOnly,
        Ok,
        Ok,
    ];
    assert_eq!(codes, wanted);
}

#[test]
fn one_session_may_still_write() {
    let (mut world, client) = world();
    let (other, response) = world.connect(60_000);
    let line = format!("/a 0x{:x}\n", response.session_id);
    assert_eq!(
        ask(
            &mut world,
            client,
            &[create(NODE, line.as_bytes(), 0), set("/a", b"")]
        ),
        [Ok, NotReadOnly]
    );
    assert_eq!(
        ask(&mut world, other, &[set("/a", b""), create("/a/x", b"", 0)]),
        [Ok, Ok]
    );
}

/// Connects a client that authenticates as `NAME:secret`.
fn user(world: &mut World, name: &str) -> PeerId {
    let (client, _) = world.connect(60_000);
    let proof = Request::Auth(AuthPacket {
        kind: 0,
        scheme: Some("digest".into()),
        auth: Some(format!("{name}:secret").into_bytes().into()),
    });
    assert_eq!(ask(world, client, &[proof]), [Ok]);
    client
}

/// A request for a node on which only its creator has permissions.
fn own(path: &'static str, perms: i32) -> Request<'static> {
    Request::Create(CreateRequest {
        path: Some(path.into()),
        data: None,
        acl: Some(vec![Acl::new(perms, "auth", "")]),
        flags: 0,
    })
}

/// Every way to change the list of closed subtrees. After all of them, nothing is closed.
fn changes() -> [Request<'static>; 4] {
    [
        create(NODE, b"/", 0),
        set(NODE, b""),
        multi(vec![part(NODE, b"/a", -1)]),
        delete(NODE),
    ]
}

#[test]
fn changing_closed_subtrees_requires_all_write_permissions() {
    let mut world = World::new(Settings {
        super_digest: Some(digest_of(DigestAlgorithm::Sha1, "super:secret")),
        ..World::settings()
    });
    let (anonymous, _) = world.connect(60_000);
    let [alice, super_user] = ["alice", "super"].map(|name| user(&mut world, name));
    // An ACL that grants only READ protects no writes.
    let made = [create("/zooid", b"", 0), own("/read", perms::READ)];
    assert_eq!(ask(&mut world, alice, &made), [Ok; 2]);
    assert_eq!(ask(&mut world, anonymous, &changes()), [Ok; 4]);
    // Alice's ACL counts as soon as its transaction is prepared, before it is durable.
    world.send(alice, &own("/write", perms::WRITE));
    let no = ErrorCode::NoAuth;
    assert_eq!(ask(&mut world, anonymous, &changes()[..1]), [no]);
    world.frames(alice);
    assert_eq!(ask(&mut world, alice, &changes()[..1]), [Ok]);
    assert_eq!(ask(&mut world, anonymous, &changes()[1..]), [no; 3]);
    assert_eq!(ask(&mut world, alice, &[set("/write", b"")]), [NotReadOnly]);
    assert_eq!(ask(&mut world, super_user, &changes()[1..]), [Ok; 3]);
    assert_eq!(ask(&mut world, alice, &[set("/write", b"")]), [Ok]);
}

#[test]
fn any_client_closes_subtrees_with_skip_acl() {
    let mut world = World::new(Settings {
        skip_acl: true,
        ..World::settings()
    });
    let (anonymous, _) = world.connect(60_000);
    let alice = user(&mut world, "alice");
    let made = [create("/zooid", b"", 0), own("/write", perms::WRITE)];
    assert_eq!(ask(&mut world, alice, &made), [Ok; 2]);
    assert_eq!(ask(&mut world, anonymous, &changes()), [Ok; 4]);
}

#[test]
fn closed_subtrees_survive_restart_and_restore() {
    let (mut world, client) = world();
    assert_eq!(ask(&mut world, client, &[create(NODE, b"/a", 0)]), [Ok]);
    let mut again = World::around(world.replayed(), World::settings());
    let (client, _) = again.connect(60_000);
    assert_eq!(
        ask(&mut again, client, &[set("/a", b""), set("/b", b"")]),
        [NotReadOnly, Ok]
    );

    let mut other = World::new(World::settings());
    other.restore(world.replayed());
    let (client, _) = other.connect(60_000);
    assert_eq!(
        ask(&mut other, client, &[set("/a", b""), set("/b", b"")]),
        [NotReadOnly, Ok]
    );
    other.restore(zooid_tree::Tree::new(OPTIONS));
    let (client, _) = other.connect(60_000);
    assert_eq!(ask(&mut other, client, &[create("/a", b"", 0)]), [Ok]);
}

#[test]
fn closed_subtrees_block_the_sweep_but_not_ephemeral_cleanup() {
    let mut world = World::new(Settings {
        container_check_interval_ms: 10_000,
        ..World::settings()
    });
    let (client, _) = world.connect(60_000);
    let (other, _) = world.connect(60_000);
    for path in ["/a", "/b"] {
        let container = Request::CreateContainer(CreateRequest {
            path: Some(format!("{path}/c").into()),
            data: None,
            acl: Some(vec![Acl::new(31, "world", "anyone")]),
            flags: create_mode::CONTAINER,
        });
        let child = format!("{path}/c/d");
        let made = [
            create(path, b"", 0),
            container,
            create(&child, b"", 0),
            delete(&child),
        ];
        assert_eq!(ask(&mut world, client, &made), [Ok; 4]);
    }
    assert_eq!(
        ask(
            &mut world,
            other,
            &[create("/a/e", b"", create_mode::EPHEMERAL)]
        ),
        [Ok]
    );
    assert_eq!(
        ask(
            &mut world,
            client,
            &[create("/zooid", b"", 0), create(NODE, b"/a", 0)]
        ),
        [Ok; 2]
    );
    world.pass(11_000);
    world.sync();
    world.send(other, &Request::CloseSession(Empty {}));
    world.sync();
    let there = |world: &World, path| world.shared.tree.read().get(path).is_some();
    assert!(there(&world, "/a/c") && !there(&world, "/b/c") && !there(&world, "/a/e"));
    // The sweep creates no transaction for the container while the subtree is closed.
    let before = world.log.len();
    world.pass(10_000);
    world.sync();
    assert_eq!(world.log.len(), before);
    assert_eq!(ask(&mut world, client, &[delete(NODE)]), [Ok]);
    world.pass(10_000);
    world.sync();
    assert!(!there(&world, "/a/c"));
}
