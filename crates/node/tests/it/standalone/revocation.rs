//! Revocations and blocks take effect at once, and a revocation never ends.

use super::closed::ask;
use super::driver::{OPTIONS, PeerId, World, delete, get, handshake, set};
use super::limits::{BLOCK, LOCAL, rule, world};
use zooid_node::DriverAction;
use zooid_node::administrators::{REVOKED, hash};
use zooid_node::auth::administrator_ids;
use zooid_proto::ErrorCode::{NoAuth, Ok};
use zooid_proto::Writer;
use zooid_proto::admin::AdminSecret;
use zooid_proto::client::{Empty, MultiOp, MultiRequest};
use zooid_proto::ops::Request;
use zooid_proto::reserved::ADMINISTRATORS;
use zooid_proto::txn::{CreateTxn, SetDataTxn, Txn, TxnHeader};
use zooid_tree::Tree;

const GRANT: &str = "format=1 name=alice";

fn secret() -> AdminSecret {
    AdminSecret::new([7; 16])
}

fn path() -> String {
    format!("{ADMINISTRATORS}/{}", hash(&secret()))
}

/// Returns a client that has read `/`. The end of its access and a later write are in flight.
fn losing_access(is_administrator: bool, watches: bool) -> (World, PeerId) {
    let (mut world, admin) = world(World::settings());
    let mut hello = handshake(60_000, 0, [0; 16]).split_off(4);
    let mut end = rule(LOCAL, BLOCK);
    if is_administrator {
        let names = [(hash(&secret()), "alice".to_owned())];
        world.shared.administrators.configure(names.into());
        secret().append_to_handshake(&mut Writer::for_network(&mut hello));
        end = rule(&path(), REVOKED);
    }
    let client = world.accept();
    world.bytes(client, &(hello.len() as u32).to_be_bytes());
    world.bytes(client, &hello);
    world.sync();
    world.frames(client);
    assert_eq!(ask(&mut world, client, &[get("/", watches)]), [Ok]);
    world.send_all(admin, &[rule(ADMINISTRATORS, ""), end, set("/", b"late")]);
    (world, client)
}

#[test]
fn access_that_ends_during_a_batch_ends_the_batch() {
    let (read, write) = (get("/", false), set("/", b""));
    let queued = [write.clone(), read.clone(), write.clone()];
    let mut leaks = Vec::new();
    for is_administrator in [false, true] {
        for (kind, earlier, request) in [
            ("read", &[][..], &read),
            ("event", &[], &write),
            ("queued read", &queued, &read),
        ] {
            let (mut world, client) = losing_access(is_administrator, kind == "event");
            world.send_all(client, earlier);
            let (output, next) = world.apply_during(request);
            if !output.is_empty() || !matches!(next, DriverAction::Close(_)) {
                leaks.push((kind, is_administrator));
            }
        }
    }
    assert_eq!(leaks, []);
}

#[test]
fn a_closing_session_gets_no_event_after_its_access_has_ended() {
    for is_administrator in [false, true] {
        let (mut world, client) = losing_access(is_administrator, true);
        world.send(client, &Request::CloseSession(Empty {}));
        world.sync();
        assert_eq!(world.frames(client), []);
    }
}

#[test]
fn a_request_that_is_read_after_access_has_ended_is_not_executed() {
    for is_administrator in [false, true] {
        let (mut world, client) = losing_access(is_administrator, false);
        world.sync();
        world.send(client, &set("/", b""));
        assert!(world.writing().is_empty() && world.ended(client).is_some());
    }
}

/// The tree after 0.1.1 has run `setAcl -R /`, and optionally overwritten the revocation.
fn damaged_tree(is_overwritten: bool) -> Tree {
    let mut txns = Vec::from([(ADMINISTRATORS.to_owned(), ""), (path(), REVOKED)].map(
        |(path, data)| {
            Txn::Create(CreateTxn {
                path: path.into(),
                data: Some(data.as_bytes().into()),
                acl: Some(zooid_node::acl::open()),
                ephemeral: false,
                parent_cversion: -1,
            })
        },
    ));
    if is_overwritten {
        txns.push(Txn::SetData(SetDataTxn {
            path: path().into(),
            data: None,
            version: 1,
        }));
    }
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
    tree
}

fn multi(parts: &[&Request<'static>]) -> Request<'static> {
    let ops = parts.iter().map(|part| match (*part).clone() {
        Request::Create(it) => MultiOp::Create2(it),
        Request::Delete(it) => MultiOp::Delete(it),
        other => panic!("{other:?}"),
    });
    Request::Multi(MultiRequest { ops: ops.collect() })
}

#[test]
fn a_damaged_revocation_can_only_be_replaced_by_a_revocation() {
    for is_overwritten in [false, true] {
        let mut world = World::around(damaged_tree(is_overwritten), World::settings());
        let admin = world.accept_as(administrator_ids(&world.shared.settings()));
        world.bytes(admin, &handshake(60_000, 0, [0; 16]));
        world.sync();
        world.frames(admin);
        let (remove, revoke) = (delete(&path()), rule(&path(), REVOKED));
        let (clear, parent) = (delete(ADMINISTRATORS), rule(ADMINISTRATORS, ""));
        for (request, code) in [
            (remove.clone(), NoAuth),
            // 0.1.1's `admin create` sends this.
            (multi(&[&remove, &clear]), NoAuth),
            (multi(&[&remove, &rule(&path(), GRANT)]), NoAuth),
            (multi(&[&remove, &revoke, &remove]), NoAuth),
            (multi(&[&remove, &clear, &parent, &revoke]), Ok),
        ] {
            let request = [request];
            assert_eq!(ask(&mut world, admin, &request), [code], "{request:?}");
        }
    }
}

#[test]
fn a_multi_cannot_replace_a_credential() {
    let (mut world, admin) = world(World::settings());
    let replace = multi(&[&delete(&path()), &rule(&path(), REVOKED)]);
    let requests = [rule(ADMINISTRATORS, ""), rule(&path(), GRANT), replace];
    assert_eq!(ask(&mut world, admin, &requests), [Ok, Ok, NoAuth]);
}
