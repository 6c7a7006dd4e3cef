//! ClickHouse Keeper's extensions: discovery here, the operations in the submodules.

mod reads;
mod writes;

use crate::standalone::driver::{Frame, PeerId, World};
use crate::support::keeper::{RawRequest, create, multi, node, path, remove_recursive, single};
use zooid_node::Settings;
use zooid_proto::client::{CreateRequest, GetDataRequest, MultiOp};
use zooid_proto::keeper::{
    API_VERSION, AVAILABILITY_ZONE, FEATURE_FLAGS, MAX_REQUEST_SIZE, ReadOp, WriteOp,
};
use zooid_proto::records::{Acl, Stat};
use zooid_proto::{ErrorCode, Reader};

/// A server with one client that has read the feature flags first, as ClickHouse does.
struct Fixture {
    world: World,
    client: PeerId,
}

impl Fixture {
    fn new(nodes: &[&str]) -> Fixture {
        Fixture::with(World::settings(), nodes)
    }

    fn with(settings: Settings, nodes: &[&str]) -> Fixture {
        let world = World::new(settings);
        let mut fixture = Fixture { world, client: 0 };
        fixture.client = fixture.keeper_client();
        for at in nodes {
            fixture.ok(&single(&create(at, 0)));
        }
        fixture
    }

    fn keeper_client(&mut self) -> PeerId {
        let (client, _) = self.world.connect(30_000);
        assert_eq!(self.call_as(client, &get(FEATURE_FLAGS)).0, ErrorCode::Ok);
        client
    }

    /// Sends a request, and leaves its transaction in flight.
    fn send(&mut self, client: PeerId, (code, body): &RawRequest) {
        let head = [body.len() as i32 + 8, 1, *code].map(i32::to_be_bytes);
        self.world
            .bytes(client, &[&head.concat(), &body[..]].concat());
    }

    fn call_as(&mut self, client: PeerId, request: &RawRequest) -> (ErrorCode, Vec<u8>) {
        self.send(client, request);
        self.world.sync();
        match self.world.frames(client).pop() {
            Some(Frame::Reply { err, body, .. }) => (err, body),
            other => panic!("expected a reply, got {other:?}"),
        }
    }

    fn err(&mut self, request: &RawRequest) -> ErrorCode {
        self.call_as(self.client, request).0
    }

    #[track_caller]
    fn ok(&mut self, request: &RawRequest) -> Vec<u8> {
        let (err, body) = self.call_as(self.client, request);
        assert_eq!(err, ErrorCode::Ok);
        body
    }

    /// Creates a node that grants everyone only `perms`.
    fn restricted(&mut self, at: &str, perms: i32) {
        let acl = Some(vec![Acl::new(perms, "world", "anyone")]);
        let create = MultiOp::Create(CreateRequest { acl, ..node(at, 0) });
        self.ok(&single(&WriteOp::Standard(create)));
    }

    fn stat(&self, at: &str) -> Option<Stat> {
        self.world.shared.tree.read().get(at).map(|it| it.stat())
    }

    /// The watch events that the client has received since its last request.
    fn events(&mut self) -> Vec<(i32, String)> {
        let frames = self.world.frames(self.client).into_iter();
        let event = |frame| match frame {
            Frame::Event { kind, path } => (kind, path),
            other => panic!("expected an event, got {other:?}"),
        };
        frames.map(event).collect()
    }
}

fn get_op(at: &str, watch: bool) -> ReadOp<'static> {
    let path = path(at);
    ReadOp::GetData(GetDataRequest { path, watch })
}

fn get(at: &str) -> RawRequest {
    single(&get_op(at, false))
}

fn data(reply: &[u8]) -> &[u8] {
    Reader::new(reply).raw().unwrap().unwrap()
}

#[test]
fn virtual_nodes_ignore_the_root_acl_and_are_not_in_the_tree() {
    let mut it = Fixture::new(&[]);
    let set_acl = zooid_proto::client::SetAclRequest {
        path: path("/"),
        acl: Some(vec![Acl::new(31, "ip", "192.0.2.1")]),
        version: -1,
    };
    let request = zooid_proto::ops::Request::SetAcl(set_acl);
    it.world.send(it.client, &request);
    it.world.sync();
    assert_eq!(it.err(&get("/")), ErrorCode::NoAuth);
    let digest = it.world.shared.tree.read().digest();
    assert_eq!(data(&it.ok(&get(FEATURE_FLAGS))), [0xff, 0xfe]);
    assert_eq!(data(&it.ok(&get(API_VERSION))), b"2");
    assert_eq!(data(&it.ok(&get(MAX_REQUEST_SIZE))), b"134217728");
    assert_eq!(it.err(&get(AVAILABILITY_ZONE)), ErrorCode::NoNode);
    it.world.shared.availability_zone.set("b".into()).unwrap();
    assert_eq!(data(&it.ok(&get(AVAILABILITY_ZONE))), b"b");
    assert_eq!(it.stat("/keeper"), None);
    assert_eq!(it.stat("/").unwrap().num_children, 1);
    assert_eq!(it.world.replayed().digest(), digest);
}

#[test]
fn ttl_nodes_are_offered_only_if_they_are_enabled() {
    let mut it = Fixture::with(Settings::default(), &[]);
    assert_eq!(data(&it.ok(&get(FEATURE_FLAGS))), [0xff, 0xf6]);
}

#[test]
fn a_connection_must_read_the_flags_before_it_uses_an_extension() {
    let mut it = Fixture::new(&["/a"]);
    let remove = remove_recursive("/a", 1);
    let (plain, _) = it.world.connect(30_000);
    let in_multi = it.call_as(plain, &multi(std::slice::from_ref(&remove)));
    assert_eq!(in_multi.0, ErrorCode::MarshallingError);
    let alone = it.call_as(plain, &single(&remove));
    assert_eq!(alone.0, ErrorCode::Unimplemented);
    assert!(it.world.ended(plain).is_some() && it.stat("/a").is_some());

    let (late, _) = it.world.connect(30_000);
    it.call_as(late, &get("/a"));
    assert_eq!(data(&it.call_as(late, &get(FEATURE_FLAGS)).1), [0xff, 0xfe]);
    assert_eq!(it.call_as(late, &single(&remove)).0, ErrorCode::Ok);
    assert_eq!(it.stat("/a"), None);
}

#[test]
fn stored_flags_are_visible_to_ordinary_clients_only() {
    let mut it = Fixture::new(&["/keeper", FEATURE_FLAGS]);
    assert_eq!(data(&it.ok(&get(FEATURE_FLAGS))), [0xff, 0xfe]);
    let (plain, _) = it.world.connect(30_000);
    it.call_as(plain, &get("/keeper"));
    let stored = it.call_as(plain, &get(FEATURE_FLAGS)).1;
    assert_eq!(data(&stored), FEATURE_FLAGS.as_bytes());
}
