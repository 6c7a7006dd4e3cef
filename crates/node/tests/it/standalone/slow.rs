//! The warnings about slow requests.

use crate::standalone::driver::{World, create, get, set};
use crate::support::with_log;
use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use zooid_node::Settings;
use zooid_proto::client::create_mode::PERSISTENT;
use zooid_proto::client::{MultiOp, MultiRequest, SetDataRequest};
use zooid_proto::ops::Request;

/// Collects the warnings about slow requests.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if ["message", "operation", "path", "times"].contains(&field.name()) {
            write!(self.0, "{}={value:?} ", field.name()).unwrap();
        }
    }
}

impl Subscriber for Log {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        about.target().contains("::slow_")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        self.0.lock().unwrap().push(line.0);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Returns the warnings for `requests` when the disk takes `ms`.
fn lines(requests: &[Request<'_>], ms: i64) -> Vec<String> {
    let mut world = World::new(Settings {
        slow_request_ms: 1000,
        ..World::settings()
    });
    let (client, _) = world.connect(10_000);
    world.send(client, &create("/a", b"", PERSISTENT));
    world.sync();
    let log = Log::default();
    with_log(log.clone(), || {
        world.send_all(client, requests);
        world.pass(ms);
        world.sync();
    });
    assert_eq!(world.frames(client).len(), 1 + requests.len());
    let lines = log.0.lock().unwrap();
    lines.clone()
}

#[test]
fn a_read_blocked_by_a_slow_write_is_also_logged() {
    let requests = [set("/a", b"1"), get("/a", false), get("/missing", false)];
    assert_eq!(lines(&requests, 1000), [""; 0]);
    let [write, read] = &lines(&requests, 1001)[..] else {
        panic!("a line for each kind");
    };
    assert!(write.contains("message=slow write, ") && write.contains("path=\"/a\""));
    for part in [
        "message=slow read, most time spent waiting for earlier writes",
        "operation=GetData",
        "path=\"/a\"",
        "times=1",
    ] {
        assert!(read.contains(part), "{part} is not in {read}");
    }
}

#[test]
fn a_slow_queued_read_is_logged() {
    let requests = [set("/a", b"1"), get("/missing", false), set("/a", b"2")];
    assert_eq!(lines(&requests, 1000), [""; 0]);
    let [_, read] = &lines(&requests, 1001)[..] else {
        panic!("a line for each kind");
    };
    assert!(read.contains("slow read, most time spent waiting for earlier writes"));
    assert!(
        read.contains("operation=GetData path=\"/missing\""),
        "{read}"
    );
}

#[test]
fn a_read_that_waits_for_memory_is_logged_with_that_cause() {
    let mut world = World::new(Settings {
        slow_request_ms: 1000,
        ..World::settings()
    });
    let (client, _) = world.connect(10_000);
    world.send(client, &create("/long", &[7; 5000], PERSISTENT));
    world.sync();
    let log = Log::default();
    with_log(log.clone(), || {
        world.be_brief(client, true);
        world.send(client, &get("/long", false));
        world.pass(1001);
        world.be_brief(client, false);
    });
    let lines = log.0.lock().unwrap();
    assert!(
        lines[0].contains("most time spent waiting for memory"),
        "{lines:?}"
    );
}

#[test]
fn a_slow_write_that_fails_shows_its_path() {
    let part = MultiOp::SetData(SetDataRequest {
        path: Some("/missing".into()),
        data: Some([7; 4000].as_slice().into()),
        version: -1,
    });
    let multi = Request::Multi(MultiRequest { ops: vec![part] });
    for request in [set("/missing", b""), set("/missing", &[7; 4000]), multi] {
        let lines = lines(&[request], 1001);
        assert!(lines[0].contains("path=\"/missing\""), "{lines:?}");
    }
}
