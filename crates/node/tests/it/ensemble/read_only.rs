//! Read-only mode on a member without a leader.

use crate::ensemble::{Hello, NEW, World, create, settings};
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::client::{Empty, ExistsRequest, SyncRequest};
use zooid_proto::ops::Request;

const READ_ONLY: Hello = Hello {
    read_only: true,
    ..NEW
};

fn exists(path: &'static str) -> Request<'static> {
    Request::Exists(ExistsRequest {
        path: Some(path.into()),
        watch: true,
    })
}

#[test]
fn a_member_that_is_cut_off_answers_reads() {
    let mut world = World::new(&settings());
    let at = (world.leader().unwrap() + 1) % 3;
    let (writer, global) = world.client(at, NEW);
    world.ask(writer, &[create("/a", EPHEMERAL)]);
    world.isolate(at);
    // Read-only mode starts only after a grace period, which most elections do not outlast.
    world.pass(1000);
    assert!(world.connect(at, READ_ONLY).is_none());
    world.pass(1000);
    assert!(world.is_closed(writer));
    world.pass(19_000);
    assert!(world.shared(at).is_read_only());
    let zxid = world.zxid(at);
    let back = |hello: Hello| Hello {
        session: global,
        ..hello
    };
    for hello in [NEW, back(NEW), back(READ_ONLY)] {
        assert!(world.connect(at, hello).is_none(), "{hello:?}");
    }
    let (client, answer) = world.connect(at, READ_ONLY).unwrap();
    assert_eq!(answer.read_only, Some(true));
    let sync = Request::Sync(SyncRequest {
        path: Some("/".into()),
    });
    let asked = [exists("/a"), create("/b", PERSISTENT), sync, exists("/b")];
    let expected = [
        (zxid, ErrorCode::Ok),
        (zxid, ErrorCode::NotReadOnly),
        (zxid, ErrorCode::NotReadOnly),
        (zxid, ErrorCode::NoNode),
    ];
    assert_eq!(world.ask(client, &asked), expected);
    let (other, second) = world.client(at, READ_ONLY);
    let close = Request::CloseSession(Empty {});
    assert_eq!(world.ask(other, &[close]), [(zxid, ErrorCode::Ok)]);
    let hello = Hello {
        session: second,
        ..READ_ONLY
    };
    let refused = world.connect(at, hello).unwrap().1;
    assert_eq!((refused.session_id, refused.read_only), (0, Some(true)));

    // The quorum kept writing. After rejoining, the member has those writes and its local sessions
    // have ended.
    let elsewhere = (0..3).find(|other| *other != at).unwrap();
    let (wrote, _) = world.client(elsewhere, NEW);
    assert_eq!(
        world.ask(wrote, &[create("/c", PERSISTENT)])[0].1,
        ErrorCode::Ok
    );
    world.heal();
    world.until_all_serve();
    assert!(world.is_closed(client));
    assert!(!world.shared(at).is_read_only());
    assert_eq!(world.zxid(at), world.zxid(elsewhere));
    let hello = Hello {
        session: answer.session_id,
        ..READ_ONLY
    };
    assert_eq!(world.connect(at, hello).unwrap().1.session_id, 0);
    let (client, answer) = world.connect(at, READ_ONLY).unwrap();
    assert_eq!(answer.read_only, Some(false));
    assert_eq!(
        world.ask(client, &[create("/d", PERSISTENT)])[0].1,
        ErrorCode::Ok
    );
}

#[test]
fn a_silent_session_expires_in_read_only_mode() {
    let mut world = World::new(&settings());
    let at = (world.leader().unwrap() + 1) % 3;
    world.isolate(at);
    world.pass(20_000);
    let hello = Hello {
        timeout_ms: 3000,
        ..READ_ONLY
    };
    let (client, _) = world.client(at, hello);
    world.pass(2000);
    assert!(!world.is_closed(client));
    world.pass(3000);
    assert!(world.is_closed(client));
    assert_eq!(world.sessions(at), (0, 0));
}

#[test]
fn read_only_mode_needs_local_sessions() {
    let mut world = World::new(&Settings {
        local_sessions: false,
        ..settings()
    });
    let at = (world.leader().unwrap() + 1) % 3;
    world.isolate(at);
    world.pass(20_000);
    assert!(world.shared(at).is_read_only());
    assert!(world.connect(at, READ_ONLY).is_none());
}

#[test]
fn read_only_mode_must_be_enabled() {
    let mut world = World::new(&Settings {
        read_only_mode: false,
        ..settings()
    });
    let at = (world.leader().unwrap() + 1) % 3;
    world.isolate(at);
    world.pass(60_000);
    assert!(!world.shared(at).is_serving());
}
