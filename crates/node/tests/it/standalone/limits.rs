//! The rules of `zooid limit`: who may set them, and whom they affect.

use super::closed::ask;
use crate::standalone::driver::{OPTIONS, PeerId, World, create, delete, get, handshake, set};
use zooid_node::Settings;
use zooid_node::administrators::REVOKED;
use zooid_node::auth::administrator_ids;
use zooid_node::limit_rules::{Rule, has_unenforced_quota};
use zooid_proto::ErrorCode::{InvalidAcl, NoAuth, Ok, QuotaExceeded};
use zooid_proto::client::{
    AuthPacket, CreateRequest, DeleteRequest, MultiOp, MultiRequest, SetAclRequest,
};
use zooid_proto::ops::Request;
use zooid_proto::reserved::{ADMINISTRATORS, LIMITS};
use zooid_proto::txn::{CreateTxn, SetDataTxn, Txn, TxnHeader};
use zooid_tree::Tree;

pub(super) const LOCAL: &str = "/zookeeper/limits/ip:127.0.0.1";
pub(super) const BLOCK: &str = "format=1 block";

pub(super) fn rule(path: &str, data: &'static str) -> Request<'static> {
    Request::Create(CreateRequest {
        path: Some(path.to_owned().into()),
        data: Some(data.as_bytes().into()),
        acl: Some(Rule::acl().into()),
        flags: 0,
    })
}

fn login(credentials: &'static str) -> Request<'static> {
    Request::Auth(AuthPacket {
        kind: 0,
        scheme: Some("digest".into()),
        auth: Some(credentials.as_bytes().into()),
    })
}

/// A server and an administrator's session.
pub(super) fn world(settings: Settings) -> (World, PeerId) {
    let mut world = World::new(settings);
    let admin = world.accept_as(administrator_ids(&world.shared.settings()));
    world.bytes(admin, &handshake(60_000, 0, [0; 16]));
    world.sync();
    world.frames(admin);
    assert_eq!(ask(&mut world, admin, &[rule(LIMITS, "")]), [Ok]);
    (world, admin)
}

fn is_refused(world: &mut World, session: i64, password: [u8; 16]) -> bool {
    let peer = world.accept();
    world.bytes(peer, &handshake(60_000, session, password));
    world.sync();
    world.ended(peer).is_some() && world.output(peer).is_empty()
}

#[test]
fn only_an_administrator_changes_rules_even_with_skip_acl() {
    let (mut world, admin) = world(Settings {
        skip_acl: true,
        ..World::settings()
    });
    let bob = "/zookeeper/limits/sasl:bob";
    let (client, _) = world.connect(60_000);
    let open = Request::SetAcl(SetAclRequest {
        path: Some(bob.into()),
        acl: Some(zooid_node::acl::open()),
        version: -1,
    });
    for (request, code) in [
        (rule(bob, BLOCK), Ok),
        (set(bob, b""), NoAuth),
        (open, NoAuth),
        (delete(bob), Ok),
        (delete(LIMITS), Ok),
        (create(LIMITS, b"", 0), NoAuth),
    ] {
        let request = [request];
        assert_eq!(ask(&mut world, client, &request), [NoAuth], "{request:?}");
        assert_eq!(ask(&mut world, admin, &request), [code], "{request:?}");
    }
    let beside = "/zookeeper/limits2";
    assert_eq!(
        ask(
            &mut world,
            client,
            &[rule(beside, ""), create(beside, b"", 0)]
        ),
        [InvalidAcl, Ok]
    );
}

#[test]
fn an_administrator_deletes_guarded_nodes_only_as_the_commands_do() {
    let (mut world, admin) = world(World::settings());
    let paths = ["a", "b", "c"].map(|digit| format!("{ADMINISTRATORS}/{}", digit.repeat(64)));
    let [credential, revocation, temporary] = paths.each_ref().map(String::as_str);
    let removal = |path: &str, version| DeleteRequest {
        path: Some(path.to_owned().into()),
        version,
    };
    let multi = |path, replacement: Option<Request<'static>>| {
        let mut ops = vec![MultiOp::Delete(removal(path, -1))];
        if let Some(Request::Create(new)) = replacement {
            ops.push(MultiOp::Create2(new));
        }
        Request::Multi(MultiRequest { ops })
    };
    // The data is as long as a revocation's.
    let grant = "format=1 name=al";
    let stored = [
        rule(ADMINISTRATORS, ""),
        rule(credential, grant),
        rule(LOCAL, BLOCK),
    ];
    assert_eq!(ask(&mut world, admin, &stored), [Ok; 3]);
    // Without a valid temporary credential, no command is running.
    for (request, code) in [
        (delete(credential), NoAuth),
        (rule(temporary, "format=1 name=super for_ms=0"), Ok),
        (delete(credential), NoAuth),
        (delete(temporary), Ok),
        (rule(temporary, "format=1 name=super for_ms=3600000"), Ok),
    ] {
        assert_eq!(ask(&mut world, admin, &[request]), [code]);
    }
    let in_flight = [rule(revocation, REVOKED), delete(revocation)];
    assert_eq!(ask(&mut world, admin, &in_flight), [Ok, NoAuth]);
    for (request, code) in [
        (delete(revocation), NoAuth),
        (multi(revocation, Some(rule(revocation, grant))), NoAuth),
        (multi(credential, Some(rule(credential, grant))), NoAuth),
        (multi(credential, None), NoAuth),
        (multi(LOCAL, None), NoAuth),
        (multi(LOCAL, Some(create(LOCAL, b"", 0))), NoAuth),
        (Request::Delete(removal(LOCAL, 0)), NoAuth),
        (multi(LOCAL, Some(rule(LOCAL, "format=1 rate=1"))), Ok),
        (delete(LOCAL), Ok),
        (delete(credential), Ok),
    ] {
        let request = [request];
        assert_eq!(ask(&mut world, admin, &request), [code], "{request:?}");
    }
}

#[test]
fn a_blocked_client_gets_no_further_event() {
    let (mut world, admin) = world(World::settings());
    let (client, _) = world.connect(60_000);
    assert_eq!(ask(&mut world, client, &[get("/", true)]), [Ok]);
    assert_eq!(
        ask(&mut world, admin, &[rule(LOCAL, BLOCK), set("/", b"late")]),
        [Ok, Ok]
    );
    assert!(world.frames(client).is_empty() && world.ended(client).is_some());
}

#[test]
fn a_node_that_another_leader_let_a_client_write_is_no_rule() {
    let data = || Some(BLOCK.as_bytes().into());
    let node = |path: &'static str, acl| {
        Txn::Create(CreateTxn {
            path: path.into(),
            data: data(),
            acl: Some(acl),
            ephemeral: false,
            parent_cversion: -1,
        })
    };
    let genuine = |path| node(path, Rule::acl().into());
    let edit = Txn::SetData(SetDataTxn {
        path: LOCAL.into(),
        data: data(),
        version: 1,
    });
    for (txns, blocks) in [
        (vec![genuine(LIMITS), genuine(LOCAL)], true),
        (
            vec![genuine(LIMITS), node(LOCAL, zooid_node::acl::open())],
            false,
        ),
        (vec![genuine(LIMITS), genuine(LOCAL), edit], false),
    ] {
        let mut tree = Tree::new(OPTIONS);
        for (zxid, txn) in (1..).zip(&txns) {
            let header = TxnHeader {
                client_id: 1,
                cxid: 1,
                zxid,
                time_ms: 1,
                kind: txn.kind(),
            };
            assert_eq!(tree.apply(&header, txn, &mut ()).err, 0);
        }
        let mut world = World::new(World::settings());
        world.restore(tree);
        assert_eq!(is_refused(&mut world, 0, [0; 16]), blocks, "{txns:?}");
    }
}

#[test]
fn a_block_survives_a_restart_and_expires() {
    let (mut world, admin) = world(World::settings());
    let (client, session) = world.connect(60_000);
    assert_eq!(
        ask(
            &mut world,
            admin,
            &[rule(LOCAL, "format=1 block for_ms=5000")]
        ),
        [Ok]
    );
    assert_eq!(ask(&mut world, client, &[create("/a", b"", 0)]), []);
    assert_eq!(ask(&mut world, admin, &[create("/a", b"", 0)]), [Ok]);
    let mut world = World::around(world.replayed(), World::settings());
    world.pass(4999);
    assert!(is_refused(&mut world, 0, [0; 16]));
    assert!(is_refused(&mut world, session.session_id, session.password));
    world.pass(1);
    assert!(!is_refused(
        &mut world,
        session.session_id,
        session.password
    ));
}

#[test]
fn a_blocked_user_cannot_keep_its_session_alive() {
    let (mut world, admin) = world(World::settings());
    assert_eq!(
        ask(
            &mut world,
            admin,
            &[rule("/zookeeper/limits/digest:bob", BLOCK)]
        ),
        [Ok]
    );
    let (client, session) = world.connect(60_000);
    assert_eq!(
        ask(&mut world, client, &[login("bobby:pw"), get("/", false)]),
        [Ok, Ok]
    );
    assert_eq!(
        ask(&mut world, client, &[login("bob:pw"), get("/", false)]),
        [Ok]
    );
    assert!(is_refused(&mut world, session.session_id, session.password));
    assert!(!is_refused(&mut world, 0, [0; 16]));
}

#[test]
fn the_super_user_logs_in_from_a_blocked_address() {
    let super_digest = Some("super:lK75jTNcA+U9vtVEw5vB51mj/w4=".into());
    let (mut world, admin) = world(Settings {
        super_digest,
        ..World::settings()
    });
    assert_eq!(ask(&mut world, admin, &[rule(LOCAL, BLOCK)]), [Ok]);
    for (credentials, replies) in [("super:wrong", &[Ok][..]), ("super:secret", &[Ok, Ok])] {
        let (client, _) = world.connect(60_000);
        assert_eq!(
            ask(&mut world, client, &[login(credentials), delete(LOCAL)]),
            replies
        );
    }
}

#[test]
fn a_rule_enforces_hard_quotas() {
    let (mut world, admin) = world(World::settings());
    let is_reported =
        |world: &World| has_unenforced_quota(&world.shared.settings(), &world.shared.tree.read());
    let (limits, quotas) = (
        "/zookeeper/quota/a/zookeeper_limits",
        "/zookeeper/limits/quotas",
    );
    for (request, code, is_unenforced) in [
        (create("/a", b"", 0), Ok, false),
        (create("/zookeeper/quota/a", b"", 0), Ok, false),
        (create(limits, b"count=1,bytes=1", 0), Ok, false),
        (
            create("/zookeeper/quota/a/zookeeper_stats", b"count=0,bytes=0", 0),
            Ok,
            false,
        ),
        (set(limits, b"count=-1,bytes=-1=;byteHardLimit=2"), Ok, true),
        (rule(quotas, "format=1 enforce"), Ok, false),
        (set("/a", b"123"), QuotaExceeded, false),
        (create("/a/b", b"123", 0), QuotaExceeded, false),
        (delete(quotas), Ok, true),
        (set("/a", b"123"), Ok, true),
    ] {
        let request = [request];
        assert_eq!(ask(&mut world, admin, &request), [code], "{request:?}");
        assert_eq!(is_reported(&world), is_unenforced, "{request:?}");
    }
}
