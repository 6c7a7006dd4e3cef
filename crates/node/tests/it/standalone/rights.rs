//! Authentication and authorization, including regression tests for vulnerabilities in Apache
//! ZooKeeper.

use crate::standalone::driver::{Frame, PeerId, World, create, exists, get, handshake, set};
use std::sync::Arc;
use zooid_node::auth::{certified, digest_of, sasl::SaslAcceptorFactory};
use zooid_node::handle::MAX_IDENTITIES;
use zooid_node::{CloseReason, DigestAlgorithm, Settings};
use zooid_proto::client::{
    AddWatchRequest, AuthPacket, CreateRequest, DeleteContainerRequest, Empty, GetAclRequest,
    GetAclResponse, SaslRequest, SetAclRequest, SetWatches2, WhoAmIResponse, create_mode, event,
};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, Id, perms};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader};
use zooid_sasl::{Acceptor, AcceptorStep, SaslError};

fn auth(scheme: &str, said: &[u8]) -> Request<'static> {
    Request::Auth(AuthPacket {
        kind: 0,
        scheme: Some(scheme.to_owned().into()),
        auth: Some(said.to_vec().into()),
    })
}

fn token(token: &str) -> Request<'static> {
    Request::Sasl(SaslRequest {
        token: Some(token.as_bytes().to_vec().into()),
    })
}

fn create_for(path: &str, acl: Vec<Acl<'static>>) -> Request<'static> {
    Request::Create(CreateRequest {
        path: Some(path.to_owned().into()),
        data: None,
        acl: Some(acl),
        flags: create_mode::PERSISTENT,
    })
}

/// One request and its answer.
fn ask(world: &mut World, peer: PeerId, request: &Request<'_>) -> Frame {
    world.frames(peer);
    world.send(peer, request);
    world.sync();
    let mut frames = world.frames(peer);
    assert_eq!(frames.len(), 1, "{frames:?}");
    frames.remove(0)
}

fn client(world: &mut World) -> PeerId {
    world.connect(60_000).0
}

/// Connects a client that authenticates as `user:secret`.
fn user(world: &mut World, name: &str) -> PeerId {
    let peer = client(world);
    let said = format!("{name}:secret");
    assert_eq!(
        ask(world, peer, &auth("digest", said.as_bytes())).err(),
        ErrorCode::Ok
    );
    peer
}

/// Scheme and name of each identity, in order.
fn who(world: &mut World, peer: PeerId) -> Vec<(String, String)> {
    let Frame::Reply { body, .. } = ask(world, peer, &Request::WhoAmI(Empty {})) else {
        panic!("no answer");
    };
    let infos = WhoAmIResponse::read(&mut Reader::new(&body)).unwrap().infos;
    let text = |text: Option<std::borrow::Cow<'_, str>>| text.unwrap().into_owned();
    let mut all: Vec<_> = (infos.unwrap().into_iter())
        .map(|info| (text(info.scheme), text(info.user)))
        .collect();
    all.sort();
    all
}

fn names(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    (pairs.iter())
        .map(|(scheme, name)| (scheme.to_string(), name.to_string()))
        .collect()
}

fn is_auth_failure(ended: Option<&CloseReason>) -> bool {
    matches!(ended, Some(CloseReason::Unauthenticated { why }) if !why.contains(char::is_control))
}

fn refused(xid: i32, err: ErrorCode) -> Frame {
    let body = (-1i32).to_be_bytes().to_vec();
    Frame::Reply {
        xid,
        zxid: 0,
        err,
        body,
    }
}

/// A two-step SASL exchange: any token, then `I am NAME`.
struct Script;

struct Talk {
    begun: bool,
}

impl SaslAcceptorFactory for Script {
    fn begin(&self, _first: &[u8]) -> Result<Box<dyn Acceptor>, SaslError> {
        Ok(Box::new(Talk { begun: false }))
    }
}

impl Acceptor for Talk {
    fn step(&mut self, token: &[u8]) -> Result<AcceptorStep, SaslError> {
        if !std::mem::replace(&mut self.begun, true) {
            return Ok(AcceptorStep::Continue(b"who?".to_vec()));
        }
        let name = token
            .strip_prefix(b"I am ")
            .ok_or_else(|| SaslError::new("who\nis that?"))?;
        Ok(AcceptorStep::Done {
            token: Some(b"hello".to_vec()),
            id: String::from_utf8(name.to_vec()).unwrap(),
        })
    }
}

fn with_sasl(change: impl FnOnce(&mut Settings)) -> World {
    let mut settings = World::settings();
    settings.auth.sasl = true;
    change(&mut settings);
    let world = World::new(settings);
    assert!(world.shared.exchanges.set(Arc::new(Script)).is_ok());
    world
}

#[test]
fn a_sasl_exchange_authenticates_a_name() {
    let mut world = with_sasl(|settings| settings.auth.sasl_super_users = vec!["root".to_owned()]);
    let bob = client(&mut world);
    let said = |text: &[u8]| [&(text.len() as i32).to_be_bytes(), text].concat();
    for (asked, answered) in [("", &b"who?"[..]), ("I am bob", b"hello")] {
        let Frame::Reply {
            zxid, err, body, ..
        } = ask(&mut world, bob, &token(asked))
        else {
            panic!("no answer");
        };
        assert_eq!((zxid, err, body), (0, ErrorCode::Ok, said(answered)));
    }
    assert_eq!(
        who(&mut world, bob),
        names(&[("ip", "127.0.0.1"), ("sasl", "bob")])
    );
    ask(
        &mut world,
        bob,
        &create_for("/bob", vec![Acl::new(perms::ALL, "sasl", "bob")]),
    );
    assert_eq!(
        ask(&mut world, bob, &get("/bob", false)).err(),
        ErrorCode::Ok
    );

    // A completed exchange cannot be repeated.
    let third = ask(&mut world, bob, &token("I am root"));
    assert_eq!(third, refused(third.xid(), ErrorCode::AuthFailed));
    assert!(is_auth_failure(world.ended(bob)));

    let root = client(&mut world);
    ask(&mut world, root, &token(""));
    ask(&mut world, root, &token("I am root"));
    assert_eq!(who(&mut world, root).last(), names(&[("super", "")]).last());
    assert_eq!(
        ask(&mut world, root, &get("/bob", false)).err(),
        ErrorCode::Ok
    );
}

#[test]
fn a_failed_exchange_ends_the_connection_unless_it_may_stay() {
    for (required, stays, code, ends) in [
        (false, false, ErrorCode::AuthFailed, true),
        (true, false, ErrorCode::SessionClosedRequireSaslAuth, true),
        (true, true, ErrorCode::SessionClosedRequireSaslAuth, true),
        (false, true, ErrorCode::Ok, false),
    ] {
        let mut world = with_sasl(|settings| {
            settings
                .enforced_schemes
                .extend(required.then(|| "sasl".to_owned()));
            settings.auth.keeps_sasl_failed = stays;
        });
        let client = client(&mut world);
        ask(&mut world, client, &token(""));
        let answer = ask(&mut world, client, &token("nobody"));
        assert_eq!(answer, refused(answer.xid(), code));
        assert_eq!(is_auth_failure(world.ended(client)), ends);
        if !ends {
            assert_eq!(
                ask(&mut world, client, &get("/", false)).err(),
                ErrorCode::Ok
            );
            // kazoo takes that reply for a step of the exchange, and would repeat the request
            // forever.
            for _ in 1..1000 {
                assert_eq!(ask(&mut world, client, &token("")).err(), ErrorCode::Ok);
            }
            let again = ask(&mut world, client, &token(""));
            assert_eq!(again, refused(again.xid(), ErrorCode::AuthFailed));
            assert!(is_auth_failure(world.ended(client)));
        }
    }
}

#[test]
fn sasl_without_users_succeeds_up_to_a_limit() {
    let mut world = World::new(World::settings());
    let client = client(&mut world);
    let answer = ask(&mut world, client, &token(""));
    assert_eq!(answer, refused(answer.xid(), ErrorCode::Ok));
    assert_eq!(world.ended(client), None);
    for _ in 1..1000 {
        assert_eq!(ask(&mut world, client, &token("")).err(), ErrorCode::Ok);
    }
    let again = ask(&mut world, client, &token(""));
    assert_eq!(again, refused(again.xid(), ErrorCode::AuthFailed));
    assert!(is_auth_failure(world.ended(client)));
}

#[test]
fn without_a_required_identity_no_operation_is_done() {
    let settings = || Settings {
        enforced_schemes: vec!["digest".to_owned()],
        ..World::settings()
    };
    for op in OpCode::ALL {
        if matches!(op, OpCode::Auth | OpCode::Sasl) {
            continue;
        }
        let mut world = World::new(settings());
        let client = client(&mut world);
        let frame = [12i32, 77, op.code(), 0].map(i32::to_be_bytes).concat();
        world.bytes(client, &frame);
        let answer = Frame::Reply {
            xid: 77,
            zxid: 0,
            err: ErrorCode::SessionClosedRequireSaslAuth,
            body: Vec::new(),
        };
        assert_eq!(world.frames(client), [answer], "{op:?}");
        assert!(is_auth_failure(world.ended(client)), "{op:?}");
        assert_eq!(world.writing(), [0i64; 0], "{op:?}");
    }
    let mut world = World::new(settings());
    let client = user(&mut world, "ann");
    assert_eq!(
        ask(&mut world, client, &get("/", false)).err(),
        ErrorCode::Ok
    );
}

#[test]
fn certificates_authenticate_subjects_and_super_users() {
    let mut settings = World::settings();
    settings.auth.x509 = true;
    settings.auth.x509_super_user = Some("CN=root".to_owned());
    let mut world = World::new(settings);
    let with_certificate = |world: &mut World, subject: &'static str| {
        let id = Id {
            scheme: Some("x509".into()),
            id: Some(subject.into()),
        };
        let ids = certified(&world.shared.settings(), vec![id]);
        let peer = world.accept_as(ids);
        world.bytes(peer, &handshake(60_000, 0, [0; 16]));
        world.sync();
        peer
    };
    let ann = with_certificate(&mut world, "CN=ann");
    ask(
        &mut world,
        ann,
        &create_for("/ann", vec![Acl::new(perms::ALL, "auth", "")]),
    );
    assert_eq!(
        who(&mut world, ann),
        names(&[("ip", "127.0.0.1"), ("x509", "CN=ann")])
    );
    assert_eq!(
        ask(&mut world, ann, &auth("x509", b"")).err(),
        ErrorCode::Ok
    );
    let bob = with_certificate(&mut world, "CN=bob");
    assert_eq!(
        ask(&mut world, bob, &get("/ann", false)).err(),
        ErrorCode::NoAuth
    );
    let root = with_certificate(&mut world, "CN=root");
    assert_eq!(
        ask(&mut world, root, &get("/ann", false)).err(),
        ErrorCode::Ok
    );
    assert_eq!(
        who(&mut world, root)[1..],
        names(&[("super", ""), ("x509", "CN=root")])
    );
    let plain = client(&mut world);
    assert_eq!(
        ask(&mut world, plain, &auth("x509", b"")).err(),
        ErrorCode::AuthFailed
    );
}

#[test]
fn the_sample_scheme_looks_into_the_tree() {
    let mut settings = World::settings();
    settings.auth.key = true;
    let mut world = World::new(settings);
    let first = client(&mut world);
    assert_eq!(
        ask(&mut world, first, &auth("key", b"anything")).err(),
        ErrorCode::Ok
    );
    ask(
        &mut world,
        first,
        &create("/key", b"7", create_mode::PERSISTENT),
    );
    assert_eq!(
        ask(&mut world, first, &auth("key", b"21")).err(),
        ErrorCode::Ok
    );
    assert_eq!(who(&mut world, first)[1..], names(&[("key", "")]));
    assert_eq!(
        ask(&mut world, first, &auth("key", b"22")).err(),
        ErrorCode::AuthFailed
    );
}

/// A login with a slow hash is answered once it has been verified.
#[test]
fn a_slow_hash_authenticates_like_a_fast_one() {
    let algorithm = DigestAlgorithm::Pbkdf2;
    let mut world = World::new(Settings {
        digest_algorithm: algorithm,
        super_digest: Some(digest_of(algorithm, "root:secret")),
        ..World::settings()
    });
    let ann = user(&mut world, "ann");
    ask(
        &mut world,
        ann,
        &create_for("/ann", vec![Acl::new(perms::ALL, "auth", "")]),
    );
    let bob = user(&mut world, "bob");
    assert_eq!(
        ask(&mut world, bob, &get("/ann", false)).err(),
        ErrorCode::NoAuth
    );
    let root = user(&mut world, "root");
    assert_eq!(
        ask(&mut world, root, &get("/ann", false)).err(),
        ErrorCode::Ok
    );
}

#[test]
fn cve_2019_0201_hashes_are_shown_to_administrators_only() {
    let mut world = World::new(World::settings());
    let ann = user(&mut world, "ann");
    let id = digest_of(DigestAlgorithm::Sha1, "ann:secret");
    let list = |others: i32, id: &str| {
        vec![
            Acl::new(perms::ALL, "digest", id),
            Acl::new(others, "world", "anyone"),
        ]
        .into_iter()
        .map(|acl| Acl {
            perms: acl.perms,
            id: Id {
                scheme: acl.id.scheme.map(|text| text.into_owned().into()),
                id: acl.id.id.map(|text| text.into_owned().into()),
            },
        })
        .collect::<Vec<Acl<'static>>>()
    };
    ask(
        &mut world,
        ann,
        &create_for("/read", list(perms::READ, &id)),
    );
    ask(
        &mut world,
        ann,
        &create_for("/write", list(perms::WRITE, &id)),
    );
    let shown = |world: &mut World, peer, path: &'static str| {
        let request = Request::GetAcl(GetAclRequest {
            path: Some(path.into()),
        });
        let Frame::Reply { err, body, .. } = ask(world, peer, &request) else {
            panic!("no answer");
        };
        let answer = GetAclResponse::read(&mut Reader::new(&body));
        let first = answer
            .ok()
            .and_then(|answer| Some(answer.acl?[0].id.name().to_owned()));
        (err, first)
    };
    let anonymous = client(&mut world);
    assert_eq!(
        shown(&mut world, anonymous, "/read"),
        (ErrorCode::Ok, Some("ann:x".to_owned()))
    );
    assert_eq!(
        shown(&mut world, anonymous, "/write"),
        (ErrorCode::NoAuth, None)
    );
    assert_eq!(shown(&mut world, ann, "/read"), (ErrorCode::Ok, Some(id)));
}

#[test]
fn cve_2024_23944_watches_tell_nothing_of_hidden_nodes() {
    let mut world = World::new(World::settings());
    let ann = user(&mut world, "ann");
    ask(
        &mut world,
        ann,
        &create("/open", b"", create_mode::PERSISTENT),
    );
    let anonymous = client(&mut world);
    for (path, mode) in [("/open", 1), ("/open/hidden", 0)] {
        let watch = Request::AddWatch(AddWatchRequest {
            path: Some(path.into()),
            mode,
        });
        assert_eq!(ask(&mut world, anonymous, &watch).err(), ErrorCode::Ok);
    }
    let only_ann = || vec![Acl::new(perms::ALL, "auth", "")];
    ask(&mut world, ann, &create_for("/open/hidden", only_ann()));
    ask(&mut world, ann, &set("/open/hidden", b"1"));
    ask(
        &mut world,
        ann,
        &create_for("/open/hidden/below", only_ann()),
    );
    ask(
        &mut world,
        ann,
        &crate::standalone::driver::delete("/open/hidden/below"),
    );
    ask(
        &mut world,
        ann,
        &crate::standalone::driver::delete("/open/hidden"),
    );
    assert_eq!(world.frames(anonymous), []);
    ask(
        &mut world,
        ann,
        &create("/open/seen", b"", create_mode::PERSISTENT),
    );
    let seen = Frame::Event {
        kind: event::CREATED,
        path: "/open/seen".to_owned(),
    };
    assert_eq!(world.frames(anonymous), [seen]);
}

#[test]
fn cve_2026_59739_a_client_that_comes_back_hears_nothing_of_hidden_nodes() {
    let mut world = World::new(World::settings());
    let ann = user(&mut world, "ann");
    ask(
        &mut world,
        ann,
        &create_for("/hidden", vec![Acl::new(perms::ALL, "auth", "")]),
    );
    ask(
        &mut world,
        ann,
        &create_for("/hidden/below", vec![Acl::new(perms::ALL, "auth", "")]),
    );
    ask(
        &mut world,
        ann,
        &create("/open", b"", create_mode::PERSISTENT),
    );
    let paths = || Some(vec![Some("/hidden".into()), Some("/open".into())]);
    let request = Request::SetWatches2(SetWatches2 {
        relative_zxid: 0,
        data: paths(),
        exist: paths(),
        child: paths(),
        persistent: Some(vec![]),
        recursive: Some(vec![]),
    });
    let back = client(&mut world);
    world.send(back, &request);
    let frames = world.frames(back);
    let hears = |frame: &Frame| matches!(frame, Frame::Event { path, .. } if path == "/hidden");
    assert!(!frames.iter().any(hears), "{frames:?}");
    assert_eq!(
        frames.len(),
        4,
        "three events of the open node, and the answer: {frames:?}"
    );

    // The watch is still registered, and fires once the client may read the node.
    let open = Request::SetAcl(SetAclRequest {
        path: Some("/hidden".into()),
        acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
        version: -1,
    });
    ask(&mut world, ann, &open);
    ask(&mut world, ann, &set("/hidden", b"1"));
    assert_eq!(
        world
            .frames(back)
            .iter()
            .filter(|frame| hears(frame))
            .count(),
        1
    );
}

#[test]
fn cve_2026_79993_clients_delete_no_containers() {
    let mut world = World::new(World::settings());
    let ann = user(&mut world, "ann");
    ask(
        &mut world,
        ann,
        &create("/empty", b"", create_mode::PERSISTENT),
    );
    let anonymous = client(&mut world);
    let request = Request::DeleteContainer(DeleteContainerRequest {
        path: Some(b"/empty".to_vec().into()),
    });
    let answer = ask(&mut world, anonymous, &request);
    assert_eq!(answer.err(), ErrorCode::Unimplemented);
    assert_eq!(world.ended(anonymous), Some(&CloseReason::Flush));

    // The same operation inside a multi: header, opcode, path.
    let anonymous = client(&mut world);
    let mut body = [77i32, OpCode::Multi.code(), OpCode::DeleteContainer.code()]
        .map(i32::to_be_bytes)
        .concat();
    body.extend([0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 6]);
    body.extend(b"/empty");
    body.extend([0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff]);
    let frame = [(body.len() as i32).to_be_bytes().to_vec(), body].concat();
    world.bytes(anonymous, &frame);
    world.sync();
    assert_eq!(
        world.frames(anonymous)[0].err(),
        ErrorCode::MarshallingError
    );
    assert_eq!(
        ask(&mut world, ann, &exists("/empty", false)).err(),
        ErrorCode::Ok
    );
}

#[test]
fn exceeding_the_identity_limit_fails_authentication() {
    let mut world = World::new(World::settings());
    let client = client(&mut world);
    let add = |number: usize| auth("digest", format!("{number}:secret").as_bytes());
    // The connection starts with its `ip` identity.
    for number in 1..MAX_IDENTITIES {
        assert_eq!(ask(&mut world, client, &add(number)).err(), ErrorCode::Ok);
    }
    let last = ask(&mut world, client, &add(0));
    assert_eq!(last.err(), ErrorCode::AuthFailed);
    let Some(CloseReason::Unauthenticated { why }) = world.ended(client) else {
        panic!("the connection is still open");
    };
    assert!(why.contains("at most 256 identities"), "{why}");
}

#[test]
fn cve_2026_84439_a_refused_client_writes_one_line_of_the_log() {
    let mut world = World::new(World::settings());
    for scheme in ["no\nsuch", "no\tsuch\r", "\u{1b}[1m"] {
        let client = client(&mut world);
        let answer = ask(&mut world, client, &auth(scheme, b"x"));
        assert_eq!(answer.err(), ErrorCode::AuthFailed);
        assert!(is_auth_failure(world.ended(client)), "{scheme:?}");
    }
}

#[test]
fn cve_2026_84501_the_name_of_another_ensemble_is_one_line() {
    let mut settings = World::settings();
    settings.auth.ensemble = true;
    settings.auth.ensemble_names = Some(vec!["east".to_owned()]);
    let mut world = World::new(settings);
    let client = client(&mut world);
    for name in ["", "east"] {
        assert_eq!(
            ask(&mut world, client, &auth("ensemble", name.as_bytes())).err(),
            ErrorCode::Ok
        );
    }
    world.send(client, &auth("ensemble", b"west\nINFO nothing happened"));
    assert_eq!(world.frames(client), [], "it shall try the next server");
    let Some(CloseReason::OtherEnsemble { name }) = world.ended(client) else {
        panic!("{:?}", world.ended(client));
    };
    assert_eq!(name, "west\\nINFO nothing happened");
}
