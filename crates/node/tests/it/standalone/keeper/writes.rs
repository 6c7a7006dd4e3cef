//! Keeper's checks and conditional writes, and the transactions that they become.

use super::{Fixture, get_op};
use crate::standalone::driver::{Frame, World, set};
use crate::support::keeper::{
    create, delete, multi, node, path, remove_recursive, results, single,
};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use zooid_node::Settings;
use zooid_node::audit::{AuditEntry, Auditor};
use zooid_proto::ErrorCode::{
    self, BadArguments, BadVersion, MarshallingError, NoAuth, NoChildrenForEphemerals, NoNode,
    NodeExists, NotEmpty, NotReadOnly,
};
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT_SEQUENTIAL};
use zooid_proto::client::{
    CheckVersionRequest, DeleteRequest, GetChildrenRequest, MultiOp, SetDataRequest, event,
};
use zooid_proto::keeper::{CheckStatRequest, ReadOp, WriteOp};
use zooid_proto::records::{Stat, perms};
use zooid_proto::txn::{LogEntry, Txn, kind};
use zooid_proto::{Jute, OpCode};

const OK: ErrorCode = ErrorCode::Ok;

fn not_exists(at: &str, version: i32) -> WriteOp<'static> {
    let path = path(at);
    WriteOp::CheckNotExists(CheckVersionRequest { path, version })
}

fn ensure(at: &str, flags: i32) -> WriteOp<'static> {
    WriteOp::CreateIfNotExists(node(at, flags))
}

fn check_stat(at: &str, version: i32, stat: Stat) -> WriteOp<'static> {
    let path = path(at);
    WriteOp::CheckStat(CheckStatRequest {
        path,
        version,
        stat,
    })
}

fn try_remove(at: &str, version: i32) -> WriteOp<'static> {
    let path = path(at);
    WriteOp::TryRemove(DeleteRequest { path, version })
}

fn set_data(at: &str, data: &[u8]) -> WriteOp<'static> {
    WriteOp::Standard(MultiOp::SetData(SetDataRequest {
        path: path(at),
        data: Some(data.to_vec().into()),
        version: -1,
    }))
}

fn any_stat() -> Stat {
    Stat::from_bytes(&[0xff; 68]).unwrap()
}

impl Fixture {
    /// Asserts the result of an operation without effect, both alone and in a multi.
    #[track_caller]
    fn expect(&mut self, op: &WriteOp<'_>, code: ErrorCode) {
        let digest = self.world.shared.tree.read().digest();
        assert_eq!(self.err(&single(op)), code, "{op:?} alone");
        let result = self.multi(std::slice::from_ref(op)).remove(0);
        match code {
            OK => assert!(!result.starts_with("error"), "{op:?}: {result}"),
            _ => assert_eq!(result, format!("error {}", code.code()), "{op:?}"),
        }
        assert_eq!(self.world.shared.tree.read().digest(), digest, "{op:?}");
    }

    fn multi(&mut self, ops: &[WriteOp<'_>]) -> Vec<String> {
        results(&self.ok(&multi(ops)))
    }

    /// The kinds of the entries in the last transaction, which must be a multi.
    fn logged(&self) -> Vec<i32> {
        match LogEntry::decode(self.world.log.last().unwrap())
            .unwrap()
            .txn
        {
            Txn::Multi(entries) => entries.iter().map(Txn::kind).collect(),
            other => panic!("expected a multi, got {other:?}"),
        }
    }

    #[track_caller]
    fn assert_log_matches_tree(&self) {
        let shared = &self.world.shared;
        assert_eq!(shared.digest_mismatches.load(Ordering::Relaxed), 0);
        assert_eq!(self.world.replayed().digest(), shared.tree.read().digest());
    }

    fn watch(&mut self, at: &str) {
        self.ok(&single(&get_op(at, true)));
        let (path, watch) = (path(at), true);
        self.ok(&single(&ReadOp::GetChildren(GetChildrenRequest {
            path,
            watch,
        })));
    }
}

#[test]
fn check_not_exists_fails_only_for_a_matching_version() {
    let mut it = Fixture::new(&["/a"]);
    it.restricted("/hidden", perms::WRITE);
    it.expect(&not_exists("/missing", -1), OK);
    it.expect(&not_exists("/missing/child", 0), OK);
    it.expect(&not_exists("/a", -1), NodeExists);
    it.expect(&not_exists("/a", 0), NodeExists);
    it.expect(&not_exists("/a", 1), OK);
    it.expect(&not_exists("/hidden", 1), NoAuth);
    it.expect(&not_exists("relative", -1), BadArguments);
    let after_create = it.multi(&[create("/b", 0), not_exists("/b", -1), delete("/a")]);
    assert_eq!(after_create, ["error 0", "error -110", "error -2"]);
    assert_eq!(it.logged(), [kind::CHECK, kind::ERROR, kind::ERROR]);
    assert_eq!(
        it.multi(&[delete("/a"), not_exists("/a", -1)]),
        ["2", "501"]
    );
    assert_eq!(it.logged(), [kind::DELETE, kind::CHECK]);
}

#[test]
fn a_check_that_stands_alone_is_not_logged() {
    let mut it = Fixture::new(&["/a"]);
    let logged = it.world.log.len();
    for (version, code) in [(0, OK), (1, BadVersion)] {
        let path = path("/a");
        let check = WriteOp::Standard(MultiOp::Check(CheckVersionRequest { path, version }));
        assert_eq!(it.err(&single(&check)), code);
    }
    assert_eq!(it.ok(&single(&not_exists("/b", -1))), b"");
    assert_eq!(it.world.log.len(), logged);
}

#[test]
fn create_if_not_exists_leaves_an_existing_node_alone() {
    let mut it = Fixture::new(&["/p", "/p/a"]);
    it.ok(&single(&create("/owned", EPHEMERAL)));
    it.restricted("/closed", perms::READ);
    it.watch("/p");
    it.watch("/p/a");
    let writer = it.keeper_client();
    let reply = it.call_as(writer, &single(&ensure("/p/a", EPHEMERAL)));
    assert_eq!(reply, (OK, b"\0\0\0\x04/p/a".to_vec()));
    assert_eq!((it.logged(), it.events()), (vec![kind::CHECK], vec![]));
    it.expect(&ensure("/p/a", 0), OK);
    it.expect(&ensure("/p/a", PERSISTENT_SEQUENTIAL), BadArguments);
    it.expect(&ensure("/missing/a", PERSISTENT_SEQUENTIAL), NoNode);
    it.expect(&ensure("/closed/a", 0), NoAuth);
    it.expect(&ensure("/owned/a", 0), NoChildrenForEphemerals);
    let twice = it.multi(&[ensure("/b", 0), ensure("/b", 0)]);
    assert_eq!(twice, ["502 /b", "502 /b"]);
    assert_eq!(it.logged(), [kind::CREATE, kind::CHECK]);
}

#[test]
fn racing_conditional_creates_make_one_node() {
    let mut it = Fixture::new(&["/p"]);
    let clients: Vec<_> = (0..100).map(|_| it.keeper_client()).collect();
    for client in &clients {
        it.send(*client, &single(&ensure("/p/a", 0)));
    }
    assert_eq!(it.world.writing().len(), 100);
    it.world.sync();
    assert!(clients.iter().all(|at| it.world.frames(*at)[0].err() == OK));
    assert_eq!(it.stat("/p").unwrap().cversion, 1);
}

#[test]
fn remove_recursive_deletes_everything_or_nothing() {
    let mut it = Fixture::new(&["/t", "/t/a", "/t/a/x", "/t/b"]);
    it.expect(&remove_recursive("/t", 3), NotEmpty);
    it.expect(&remove_recursive("/t/b", 0), NotEmpty);
    it.expect(&remove_recursive("/missing", 0), OK);
    it.expect(&remove_recursive("/missing/child", 0), OK);
    it.expect(&remove_recursive("/", 100), BadArguments);
    it.expect(&remove_recursive("/zookeeper", 100), BadArguments);
    it.restricted("/t/a/protected", perms::ALL - perms::DELETE);
    it.expect(&remove_recursive("/t", 100), NoAuth);
    it.expect(&remove_recursive("/t/a/protected/missing", 1), NoAuth);
    it.ok(&single(&delete("/t/a/protected")));
    let below = it.multi(&[remove_recursive("/t", 4), create("/t/new", 0)]);
    assert_eq!(below, ["error 0", "error -101"]);
    assert_eq!(it.logged(), [kind::CHECK, kind::ERROR]);

    it.watch("/t/a/x");
    it.watch("/t");
    let writer = it.keeper_client();
    let reply = it.call_as(writer, &single(&remove_recursive("/t", 4)));
    assert_eq!((reply, it.logged()), ((OK, vec![]), vec![kind::DELETE; 4]));
    let expected = [
        (event::DELETED, "/t/a/x".to_owned()),
        (event::CHILDREN_CHANGED, "/t".to_owned()),
        (event::DELETED, "/t".to_owned()),
    ];
    assert_eq!((it.events(), it.stat("/t")), (expected.to_vec(), None));
    it.assert_log_matches_tree();
}

#[test]
fn remove_recursive_respects_a_closed_subtree() {
    let mut it = Fixture::new(&["/t", "/t/a", "/zooid", "/zooid/closed"]);
    it.ok(&single(&set_data("/zooid/closed", b"/t/a")));
    it.expect(&remove_recursive("/t", 100), NotReadOnly);
}

#[test]
fn remove_recursive_sees_the_writes_in_flight() {
    let mut it = Fixture::new(&["/t", "/t/gone", "/t/stays"]);
    let (first, second) = (it.keeper_client(), it.keeper_client());
    for (owner, at) in [(first, "/t/first"), (second, "/t/second")] {
        it.call_as(owner, &single(&create(at, EPHEMERAL)));
    }
    let close = (OpCode::CloseSession.code(), Vec::new());
    it.send(first, &close);
    for op in [
        delete("/t/gone"),
        create("/t/new", 0),
        create("/t/new/x", 0),
    ] {
        it.send(it.client, &single(&op));
    }
    it.send(it.client, &single(&remove_recursive("/t", 4)));
    it.send(it.client, &single(&remove_recursive("/t", 5)));
    it.send(second, &close);
    it.world.sync();
    let replies = it.world.frames(it.client);
    let codes: Vec<_> = replies.iter().map(Frame::err).collect();
    assert_eq!(
        (codes, it.stat("/t")),
        (vec![OK, OK, OK, NotEmpty, OK], None)
    );
    assert_eq!(it.world.shared.tree.read().ephemerals_count(), 0);
    it.assert_log_matches_tree();
}

#[test]
fn remove_recursive_never_exceeds_the_transaction_limit() {
    let settings = Settings {
        max_frame_bytes: 1000,
        ..World::settings()
    };
    let mut it = Fixture::with(settings, &["/a", "/b"]);
    for number in 0..30 {
        for top in ["/a", "/b"] {
            it.ok(&single(&create(&format!("{top}/{number:040}"), 0)));
        }
    }
    let both = it.multi(&[remove_recursive("/a", 99), remove_recursive("/b", 99)]);
    assert_eq!(both, ["error 0", "error -111"]);
    it.ok(&single(&remove_recursive("/a", 99)));
    for number in 30..40 {
        it.ok(&single(&create(&format!("/b/{number:040}"), 0)));
    }
    it.expect(&remove_recursive("/b", 99), NotEmpty);
}

#[test]
fn check_stat_compares_each_field_as_clients_see_it() {
    let mut it = Fixture::new(&["/a", "/a/x", "/a/y"]);
    it.ok(&single(&delete("/a/y")));
    it.ok(&single(&set_data("/a", b"12345")));
    it.ok(&single(&create("/owned", EPHEMERAL)));
    for at in ["/a", "/owned"] {
        let (actual, mut start) = (it.stat(at).unwrap().bytes(), 0);
        for width in [8, 8, 8, 8, 4, 4, 4, 8, 4, 4, 8] {
            let mut bytes = [0xff; 68];
            bytes[start..start + width].copy_from_slice(&actual[start..start + width]);
            it.expect(&check_stat(at, -1, Stat::from_bytes(&bytes).unwrap()), OK);
            start += width;
            bytes[start - 1] ^= 1;
            let wrong = Stat::from_bytes(&bytes).unwrap();
            it.expect(&check_stat(at, -1, wrong), BadVersion);
        }
    }
    it.expect(&check_stat("/a", 1, any_stat()), OK);
    it.expect(&check_stat("/a", 0, any_stat()), BadVersion);
    it.expect(&check_stat("/missing", -1, any_stat()), NoNode);
    let old = it.stat("/a/x").unwrap();
    it.multi(&[delete("/a/x"), create("/a/x", 0)]);
    it.expect(&check_stat("/a/x", 0, old), BadVersion);
}

#[test]
fn check_stat_counts_the_end_of_a_session_in_flight() {
    let mut it = Fixture::new(&["/p"]);
    let owner = it.keeper_client();
    it.call_as(owner, &single(&create("/p/e", EPHEMERAL)));
    it.send(owner, &(OpCode::CloseSession.code(), Vec::new()));
    let after = Stat {
        cversion: 2,
        num_children: 0,
        ..any_stat()
    };
    assert_eq!(it.multi(&[check_stat("/p", -1, after)]), ["504"]);
}

#[test]
fn try_remove_is_silent_unless_it_is_forbidden() {
    let mut it = Fixture::new(&["/a", "/a/b"]);
    it.restricted("/keep", perms::ALL - perms::DELETE);
    it.expect(&try_remove("/missing/child", -1), OK);
    it.expect(&try_remove("/a/b", 7), OK);
    it.expect(&try_remove("/a", -1), OK);
    it.expect(&try_remove("/keep/child", -1), NoAuth);
    it.expect(&try_remove("/", -1), BadArguments);
    let both = it.multi(&[try_remove("/a/b", 0), try_remove("/a", -1)]);
    assert_eq!((both, it.stat("/a")), (vec!["505".to_owned(); 2], None));
}

#[test]
fn an_oversized_write_is_rejected_in_order_and_not_logged() {
    let mut it = Fixture::new(&["/a"]);
    let logged = it.world.log.len();
    let oversized = set_data("/a", &vec![7; 1 << 20]);
    for request in [
        single(&create("/b", 0)),
        single(&oversized),
        multi(&[oversized]),
        single(&delete("/b")),
    ] {
        it.send(it.client, &request);
    }
    it.world.sync();
    let codes: Vec<_> = it.world.frames(it.client).iter().map(Frame::err).collect();
    assert_eq!(codes, [OK, BadArguments, BadArguments, OK]);
    assert_eq!(it.world.log.len(), logged + 2);
}

#[test]
fn a_truncated_extension_is_a_marshalling_error() {
    let mut it = Fixture::new(&["/a"]);
    for op in [
        ensure("/b", 0),
        remove_recursive("/a", 1),
        not_exists("/a", 1),
    ] {
        for (code, body) in [single(&op), multi(&[op])] {
            for cut in 0..body.len() {
                assert_eq!(it.err(&(code, body[..cut].to_vec())), MarshallingError);
            }
        }
    }
    assert!(it.stat("/a").is_some() && it.stat("/b").is_none());
}

#[derive(Default)]
struct AuditLog(Mutex<Vec<String>>);

impl Auditor for AuditLog {
    fn admits(&self) -> bool {
        true
    }

    fn note(&self, line: &AuditEntry<'_>) {
        let entry = format!("{:?} {:?} {:?}", line.operation, line.path, line.node_type);
        self.0.lock().unwrap().push(entry);
    }

    fn counts(&self) -> [u64; 2] {
        [0, 0]
    }
}

#[test]
fn the_audit_log_has_each_change_and_no_check() {
    let mut it = Fixture::new(&["/t", "/t/a"]);
    let log = Arc::new(AuditLog::default());
    it.world.shared.auditor.get_or_init(|| log.clone());
    it.ok(&single(&ensure("/t", 0)));
    it.multi(&[
        set_data("/t", &[7; 5000]),
        try_remove("/missing", -1),
        remove_recursive("/t", 9),
        ensure("/e", EPHEMERAL),
    ]);
    let expected = [
        r#"SetData Some("/t") None"#,
        r#"Delete Some("/t/a") None"#,
        r#"Delete Some("/t") None"#,
        r#"Create Some("/e") Some("ephemeral")"#,
    ];
    assert_eq!(*log.0.lock().unwrap(), expected);
}

/// The same requests must have the same results whether or not earlier ones are still in flight.
#[test]
fn random_multis_do_not_depend_on_pipelining() {
    for seed in 0..20_u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 33) % bound
        };
        let (mut serial, mut pipelined) = (Fixture::new(&[]), Fixture::new(&[]));
        let mut expected = Vec::new();
        for _ in 0..200 {
            let mut ops = Vec::new();
            for _ in 0..=below(4) {
                let at: String = (0..=below(3)).map(|_| format!("/{}", below(2))).collect();
                ops.push(match below(10) {
                    0..=4 => ensure(&at, 0),
                    5 => remove_recursive(&at, below(8) as u32),
                    6 => try_remove(&at, -1),
                    7 => not_exists(&at, 1),
                    8 => create(&at, PERSISTENT_SEQUENTIAL),
                    _ => check_stat(&at, -1, serial.stat(&at).unwrap_or_default()),
                });
            }
            expected.push(serial.multi(&ops));
            assert_eq!(expected.last().unwrap().len(), ops.len(), "seed {seed}");
            pipelined.send(pipelined.client, &multi(&ops));
            if below(20) == 0 {
                let in_flight = pipelined.world.writing().len();
                pipelined.world.sync_some(in_flight / 2);
            }
        }
        pipelined.world.send(pipelined.client, &set("/", b""));
        pipelined.world.sync();
        let replies = pipelined.world.frames(pipelined.client);
        assert_eq!(replies.len(), expected.len() + 1);
        for (reply, expected) in replies.iter().zip(expected) {
            let Frame::Reply { body, .. } = reply else {
                panic!("expected a reply, got {reply:?}");
            };
            assert_eq!(results(body), expected, "seed {seed}");
        }
        pipelined.assert_log_matches_tree();
    }
}
