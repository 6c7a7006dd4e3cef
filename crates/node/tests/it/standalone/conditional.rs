//! Writes that require the `czxid` of their node.

use crate::standalone::driver::{World, create, delete, exists, set};
use zooid_proto::client::{MultiOp, MultiRequest, SetAclRequest};
use zooid_proto::ops::{CzxidGuardedWrite, Request};
use zooid_proto::records::{Acl, perms};
use zooid_proto::{ErrorCode, Jute as _, Writer};

/// The frame of a request with the condition.
fn conditional(request: &Request<'_>, czxid: i64) -> Vec<u8> {
    let mut body = Vec::new();
    let to = &mut Writer::for_network(&mut body);
    to.i32(1000);
    to.i32(request.op().code());
    request.write(to);
    let request = zooid_proto::client::Empty {};
    CzxidGuardedWrite { request, czxid }.write(to);
    [&(body.len() as i32).to_be_bytes()[..], &body].concat()
}

#[test]
fn a_node_that_is_being_recreated_does_not_match() {
    let Request::Delete(last) = delete("/a") else {
        unreachable!()
    };
    let set_acl = Request::SetAcl(SetAclRequest {
        path: Some("/a".into()),
        acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
        version: 0,
    });
    let ops = vec![MultiOp::Delete(last)];
    let multi = Request::Multi(MultiRequest { ops });
    for request in [set("/a", b"x"), set_acl, delete("/a"), multi] {
        let mut world = World::new(World::settings());
        let (client, _) = world.connect(60_000);
        world.send(client, &create("/a", b"", 0));
        let first = *world.writing().last().expect("the create is in flight");
        world.sync();
        // Neither is applied yet when the conditions are checked.
        world.send_all(client, &[delete("/a"), create("/a", b"", 0)]);
        world.bytes(client, &conditional(&request, first));
        world.send(client, &exists("/a", false));
        world.sync();
        world.bytes(client, &conditional(&request, first + 2));
        world.sync();
        let codes: Vec<_> = world.frames(client).iter().map(|it| it.err()).collect();
        let (ok, other) = (ErrorCode::Ok, ErrorCode::BadVersion);
        assert_eq!(codes, [ok, ok, ok, other, ok, ok], "{request:?}");
    }
}
