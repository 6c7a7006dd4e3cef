//! Keeper's lists and its form of multiRead.

use super::{Fixture, get, get_op};
use crate::standalone::driver::{World, set};
use crate::support::keeper::{RawRequest, create, delete, node, path, single};
use zooid_node::Settings;
use zooid_proto::ErrorCode::{self, BadArguments, MarshallingError, NoAuth, NoNode};
use zooid_proto::client::{
    CreateTtlRequest, ExistsRequest, GetChildren2Request, GetChildren2Response, GetChildrenRequest,
    GetChildrenResponse, MultiHeader, MultiOp, create_mode, event,
};
use zooid_proto::keeper::{
    FEATURE_FLAGS, FilteredListRequest, ListFilter, ListWithStatAndDataRequest,
    ListWithStatAndDataResponse, MULTI_END, Operation, ReadOp, SubtreeRequest, WriteOp,
    write_multi,
};
use zooid_proto::records::perms;
use zooid_proto::{Jute, OpCode, Reader, Str, Writer};

fn multi_read(ops: &[ReadOp<'_>]) -> RawRequest {
    let mut body = Vec::new();
    write_multi(ops, &mut Writer::for_network(&mut body));
    (OpCode::MultiRead.code(), body)
}

fn header(op: i32, err: i32) -> Vec<u8> {
    let done = false;
    encoded(&MultiHeader { op, done, err })
}

fn encoded<'a>(record: &impl Jute<'a>) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.write(&mut Writer::for_network(&mut bytes));
    bytes
}

/// Decodes a reply, which must have no bytes left over.
fn decoded<'a, R: Jute<'a>>(reply: &'a [u8]) -> R {
    let from = &mut Reader::new(reply);
    let record = R::read(from).unwrap();
    assert_eq!(from.remaining(), 0);
    record
}

fn strings(list: Option<Vec<Str<'_>>>) -> Vec<String> {
    let list = list.unwrap().into_iter();
    list.map(|text| text.unwrap().into_owned()).collect()
}

fn filtered(at: &str, filter: ListFilter, watch: bool) -> ReadOp<'static> {
    let path = path(at);
    ReadOp::FilteredList(FilteredListRequest {
        path,
        watch,
        filter,
    })
}

fn with_data(at: &str, filter: ListFilter, (stat, data): (bool, bool)) -> ReadOp<'static> {
    ReadOp::ListWithStatAndData(ListWithStatAndDataRequest {
        path: path(at),
        watch: true,
        filter,
        with_stat: stat,
        with_data: data,
    })
}

fn recursive(at: &str, limit: u32) -> ReadOp<'static> {
    let path = path(at);
    ReadOp::ListRecursive(SubtreeRequest { path, limit })
}

/// One operation of each kind, with a watch if it can have one.
fn every_read(at: &str) -> Vec<ReadOp<'static>> {
    let (path, watch) = (|| path(at), true);
    vec![
        ReadOp::Exists(ExistsRequest {
            path: path(),
            watch,
        }),
        get_op(at, watch),
        ReadOp::GetChildren(GetChildrenRequest {
            path: path(),
            watch,
        }),
        ReadOp::GetChildren2(GetChildren2Request {
            path: path(),
            watch,
        }),
        filtered(at, ListFilter::Persistent, watch),
        with_data(at, ListFilter::All, (true, true)),
        recursive(at, 10),
    ]
}

#[test]
fn the_first_request_selects_the_form_of_multi_read() {
    let mut it = Fixture::new(&[]);
    let request = multi_read(&[get_op("/missing", false)]);
    let keepers = [header(4, -101), encoded(&MULTI_END)].concat();
    assert_eq!(it.ok(&request), keepers);
    let zookeepers = [header(-1, -101), encoded(&-101), encoded(&MULTI_END)].concat();
    let (other, _) = it.world.connect(30_000);
    assert_eq!(it.call_as(other, &request).1, zookeepers);
    it.call_as(other, &get(FEATURE_FLAGS));
    assert_eq!(it.call_as(other, &request).1, zookeepers);

    let (authenticated, _) = it.world.connect(30_000);
    it.call_as(
        authenticated,
        &(100, b"\0\0\0\0\0\0\0\x06digest\0\0\0\x03a:b".into()),
    );
    it.call_as(authenticated, &get(zooid_proto::keeper::API_VERSION));
    assert_eq!(it.call_as(authenticated, &request).1, keepers);
}

#[test]
fn each_result_equals_the_reply_to_the_single_request() {
    let mut it = Fixture::new(&["/a", "/a/b", "/a/b/c"]);
    let ops = [every_read("/a"), every_read("/missing")].concat();
    let mut expected = Vec::new();
    for op in &ops {
        let (err, body) = it.call_as(it.client, &single(op));
        let code = if op.code() == 500 { 12 } else { op.code() };
        expected.extend([header(code, err.code()), body].concat());
    }
    expected.extend(encoded(&MULTI_END));
    assert_eq!(it.ok(&multi_read(&ops)), expected);
    let with_write = crate::support::keeper::multi(&[delete("/a")]).1;
    assert_eq!(it.err(&(22, with_write)), MarshallingError);
}

#[test]
fn watches_in_a_multi_read_fire_once() {
    for (index, op) in every_read("/a").into_iter().enumerate() {
        let mut it = Fixture::new(&["/a"]);
        let writer = it.keeper_client();
        it.ok(&multi_read(&[op]));
        for child in ["/a/1", "/a/2"] {
            it.world.send(writer, &set("/a", b"new"));
            it.call_as(writer, &single(&create(child, 0)));
        }
        let expected = match index {
            0 | 1 => vec![(event::DATA_CHANGED, "/a".to_owned())],
            2..=5 => vec![(event::CHILDREN_CHANGED, "/a".to_owned())],
            _ => vec![],
        };
        assert_eq!(it.events(), expected, "operation {index}");
    }
}

#[test]
fn only_exists_watches_a_missing_node() {
    let mut it = Fixture::new(&[]);
    let writer = it.keeper_client();
    let ops = [&every_read("/a")[..1], &every_read("/b")[1..]].concat();
    it.ok(&multi_read(&ops));
    for at in ["/a", "/b", "/b/c"] {
        it.call_as(writer, &single(&create(at, 0)));
    }
    assert_eq!(it.events(), [(event::CREATED, "/a".to_owned())]);
}

#[test]
fn the_memory_budget_bounds_a_multi_read_request() {
    let mut settings = World::settings();
    settings.client_limits.all_bytes = 16 << 20;
    settings.multi_read_max_ops = 1000;
    (
        settings.large_request_threshold,
        settings.large_request_max_bytes,
    ) = (1000, 1000);
    let mut it = Fixture::with(settings, &["/a"]);
    let reply = it.ok(&multi_read(&vec![get_op("/a", false); 100_000]));
    assert_eq!(reply.len(), 100_000 * (9 + 4 + 2 + 68) + 9);
    let (ordinary, _) = it.world.connect(30_000);
    for (client, length) in [(it.client, (2_i32 << 20) + 1), (ordinary, 1 << 20)] {
        it.world.bytes(client, &length.to_be_bytes());
        assert!(it.world.ended(client).is_some(), "{length}");
    }
}

#[test]
fn a_reply_may_hold_the_whole_tree_if_memory_allows() {
    for (all_bytes, expected) in [(1 << 20, ErrorCode::Ok), (9000, BadArguments)] {
        let mut settings = World::settings();
        settings.client_limits.all_bytes = all_bytes;
        settings.multi_read_max_bytes = 1;
        let mut it = Fixture::with(settings, &["/a"]);
        let paths: Vec<_> = (0..100).map(|number| format!("/a/{number:0100}")).collect();
        for at in &paths {
            it.ok(&single(&create(at, 0)));
        }
        let gets: Vec<_> = paths.iter().map(|at| get_op(at, false)).collect();
        assert_eq!(it.err(&multi_read(&gets)), expected);
        for list in [
            filtered("/a", ListFilter::All, false),
            with_data("/a", ListFilter::All, (true, true)),
            recursive("/a", u32::MAX),
        ] {
            assert_eq!(it.err(&single(&list)), expected, "{list:?}");
        }
    }
}

#[test]
fn an_oversized_reply_is_refused_and_registers_no_watch() {
    let mut it = Fixture::new(&["/a", "/a/big"]);
    it.world
        .send(it.client, &set("/a/big", &vec![7; 1_000_000]));
    let reads = multi_read(&vec![get_op("/a/big", true); 1000]);
    assert_eq!(it.err(&reads), BadArguments);
    let lists = vec![with_data("/a", ListFilter::All, (false, true)); 1000];
    assert_eq!(it.err(&multi_read(&lists)), BadArguments);
    let writer = it.keeper_client();
    it.call_as(writer, &single(&delete("/a/big")));
    assert_eq!(it.events(), []);

    let settings = Settings {
        multi_read_max_bytes: 1000,
        ..World::settings()
    };
    let long = format!("/a/{}", "n".repeat(400));
    let mut it = Fixture::with(settings, &["/a", &long]);
    // The setting applies unchanged to a client that is not ClickHouse.
    it.client = it.world.connect(30_000).0;
    it.ok(&get("/"));
    it.ok(&get(FEATURE_FLAGS));
    let lists = [
        with_data("/a", ListFilter::All, (true, true)),
        recursive("/a", 9),
    ];
    for list in &lists {
        it.ok(&single(list));
    }
    for suffix in ["1", "2"] {
        it.ok(&single(&create(&format!("{long}{suffix}"), 0)));
    }
    for list in &lists {
        assert_eq!(it.err(&single(list)), BadArguments);
    }
    // Children that a filter omits count too, which bounds the work.
    let none = filtered("/a", ListFilter::Ephemeral, false);
    assert_eq!(it.err(&single(&none)), BadArguments);
}

#[test]
fn lists_filter_by_owner_and_return_the_requested_vectors() {
    let mut it = Fixture::new(&["/p", "/p/plain"]);
    it.ok(&single(&create("/p/ephemeral", create_mode::EPHEMERAL)));
    let container = MultiOp::CreateContainer(node("/p/container", create_mode::CONTAINER));
    let ttl = node("/p/ttl", create_mode::PERSISTENT_WITH_TTL);
    let ttl = MultiOp::CreateTtl(CreateTtlRequest {
        path: ttl.path,
        data: ttl.data,
        acl: ttl.acl,
        flags: ttl.flags,
        ttl_ms: 60_000,
    });
    for op in [container, ttl] {
        it.ok(&single(&WriteOp::Standard(op)));
    }
    for (filter, expected) in [
        (ListFilter::All, "container ephemeral plain ttl"),
        (ListFilter::Persistent, "container plain ttl"),
        (ListFilter::Ephemeral, "ephemeral"),
    ] {
        let reply = it.ok(&single(&filtered("/p", filter, false)));
        let list: GetChildren2Response<'_> = decoded(&reply);
        let names = strings(list.children);
        let mut sorted = names.clone();
        sorted.sort();
        assert_eq!((&*sorted.join(" "), list.stat.num_children), (expected, 4));
        for wanted in [(false, false), (true, false), (false, true), (true, true)] {
            let reply = it.ok(&single(&with_data("/p", filter, wanted)));
            let list: ListWithStatAndDataResponse<'_> = decoded(&reply);
            assert_eq!(strings(list.children), names);
            assert_eq!(Some(list.stat), it.stat("/p"));
            let paths = || names.iter().map(|name| format!("/p/{name}"));
            let stats = paths().filter(|_| wanted.0).map(|at| it.stat(&at).unwrap());
            assert_eq!(list.stats, Some(stats.collect()));
            let data = paths()
                .filter(|_| wanted.1)
                .map(|at| Some(at.into_bytes().into()));
            assert_eq!(list.data, Some(data.collect()));
        }
    }
}

#[test]
fn one_unreadable_child_fails_a_list_that_reveals_more_than_names() {
    let mut it = Fixture::new(&["/p", "/p/open"]);
    it.restricted("/p/hidden", perms::ALL - perms::READ);
    it.ok(&single(&filtered("/p", ListFilter::All, false)));
    it.ok(&single(&with_data("/p", ListFilter::All, (false, false))));
    for op in [
        filtered("/p", ListFilter::Ephemeral, false),
        with_data("/p", ListFilter::All, (true, false)),
        with_data("/p", ListFilter::All, (false, true)),
        filtered("/p/hidden", ListFilter::All, false),
    ] {
        assert_eq!(it.err(&single(&op)), NoAuth, "{op:?}");
    }
}

#[test]
fn a_recursive_list_goes_level_by_level_and_omits_hidden_branches() {
    let mut it = Fixture::new(&["/t", "/t/a", "/t/a/x", "/t/a/x/y", "/t/b"]);
    it.restricted("/t/hidden", perms::CREATE);
    it.ok(&single(&create("/t/hidden/open", 0)));
    let mut list = |at, limit| {
        let reply = it.ok(&single(&recursive(at, limit)));
        strings(decoded::<GetChildrenResponse<'_>>(&reply).children)
    };
    assert_eq!(list("/t", u32::MAX), ["/t/a", "/t/b", "/t/a/x", "/t/a/x/y"]);
    assert_eq!(list("/t", 1), ["/t/a"]);
    assert_eq!(list("/t", 0), [""; 0]);
    assert_eq!(list("/", 2), ["/zookeeper", "/t"]);
    assert_eq!(it.err(&single(&recursive("/t/hidden", 9))), NoAuth);
    assert_eq!(it.err(&single(&recursive("/missing", 9))), NoNode);
}
