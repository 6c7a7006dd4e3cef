//! A connection's flow control: waiting for memory, a turn or a rate limit, pings and timeouts.

use super::driver::{OPTIONS, create, frame, get, handshake, set};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_node::conn::{ConnFlow, FlowAction};
use zooid_node::cost::{Cost, RateLimit};
use zooid_node::{
    ClockReading, Conn, ConnHandle, ConnWaker, DriverAction, ServerCore, ServerState, Settings,
};
use zooid_proto::client::{AddWatchRequest, Empty, GetChildrenRequest, MultiOp, MultiRequest, xid};
use zooid_proto::ops::Request;
use zooid_tree::Tree;

const SESSION_MS: i64 = 20_000;
const HANDSHAKE_MS: i64 = 7_000;
const NODE_BYTES: usize = 10_000;

struct NoopWake;

impl ConnWaker for NoopWake {
    fn wake(&self) {}
}

/// A server with one connection.
struct Driver {
    shared: Arc<ServerState>,
    core: ServerCore,
    flow: ConnFlow,
    now: ClockReading,
    input: Vec<u8>,
    /// The output of the last step.
    output: Vec<u8>,
}

impl Driver {
    fn new() -> Driver {
        let now = ClockReading::default();
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            Tree::new(OPTIONS),
            now,
        ));
        let handle = ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake));
        let conn = Conn::new(shared.clone(), Arc::new(handle));
        Driver {
            core: ServerCore::new(shared.clone(), now),
            flow: ConnFlow::new(conn, HANDSHAKE_MS as u64, now),
            shared,
            now,
            input: Vec::new(),
            output: Vec::new(),
        }
    }

    fn open_session(&mut self) {
        self.input = handshake(SESSION_MS as i32, 0, [0; 16]);
        self.step();
        self.step();
    }

    /// A connection with two reads of a large node, the first of which waits for memory.
    fn waiting() -> Driver {
        let mut driver = Driver::new();
        driver.open_session();
        frame(&mut driver.input, 1, &create("/large", &[7; NODE_BYTES], 0));
        driver.step();
        driver.step();
        driver.shared.output_budget.store(-1, Ordering::Relaxed);
        frame(&mut driver.input, 2, &get("/large", false));
        frame(&mut driver.input, 3, &get("/large", false));
        assert!(matches!(driver.step(), FlowAction::AwaitReplyMemory));
        assert!(driver.output.is_empty());
        driver
    }

    /// Handles the input, and commits the writes in it.
    fn receive(&mut self) -> DriverAction {
        let mut submit = Vec::new();
        self.output.clear();
        let result = self
            .flow
            .handle_input(&self.input, self.now, &mut self.output, &mut submit);
        self.input.drain(..result.consumed);
        for request in submit {
            self.core.accept(request, self.now);
        }
        for append in self.core.take_appends() {
            self.core.durable(append.zxid);
        }
        while self.core.advance() {}
        result.next
    }

    fn step(&mut self) -> FlowAction {
        let next = self.receive();
        self.flow.next_action(next, &self.input)
    }

    /// Continues on a new connection, and returns the previous one.
    fn connect_another(&mut self) -> ConnFlow {
        let handle = ConnHandle::new(
            self.flow.conn().handle().id + 1,
            ([127, 0, 0, 1], 1).into(),
            0,
            Box::new(NoopWake),
        );
        let conn = Conn::new(self.shared.clone(), Arc::new(handle));
        let previous = std::mem::replace(&mut self.flow, ConnFlow::new(conn, 0, self.now));
        self.open_session();
        previous
    }

    /// A session on a server with permits for four slices of reads.
    fn scheduled() -> Driver {
        let mut driver = Driver::new();
        driver.shared.scheduler.set_threads(2);
        driver.open_session();
        driver
    }

    fn pipeline(&mut self, count: i32, request: &Request<'_>) {
        (1..=count).for_each(|xid| frame(&mut self.input, xid, request));
    }

    /// Steps until the input is consumed, and lets time pass while a request is delayed.
    fn drain(&mut self) {
        while !self.input.is_empty() {
            if let FlowAction::AwaitTurn = self.step() {
                self.now.mono_ms = self.flow.timeout_ms().unwrap();
            }
        }
    }

    fn limit(&mut self, limits: &[&Arc<RateLimit>]) {
        let limits = limits.iter().copied().cloned().collect();
        self.flow.conn().handle().meter.set_rate_limits(limits);
    }

    fn ping(&mut self) {
        frame(&mut self.input, xid::PING, &Request::Ping(Empty {}));
    }

    /// The xids of the replies in the output of the last step.
    fn xids(&self) -> Vec<i32> {
        let (mut rest, mut xids) = (&self.output[..], Vec::new());
        while let Some((length, frame)) = rest.split_first_chunk() {
            xids.push(i32::from_be_bytes(*frame.first_chunk().unwrap()));
            rest = &frame[u32::from_be_bytes(*length) as usize..];
        }
        xids
    }

    fn expiry_ms(&self) -> i64 {
        self.shared.sessions.all()[0].expires_at_ms()
    }
}

#[test]
fn only_a_connection_without_a_session_times_out() {
    let mut driver = Driver::new();
    driver.now.mono_ms = 1_000;
    assert!(matches!(driver.step(), FlowAction::AwaitInput));
    assert_eq!(driver.flow.timeout_ms(), Some(HANDSHAKE_MS));
    driver.open_session();
    assert_eq!(driver.flow.timeout_ms(), None);
}

#[test]
fn a_turn_allows_large_replies_once() {
    let mut driver = Driver::waiting();
    driver.flow.memory_granted();
    assert!(matches!(driver.step(), FlowAction::AwaitInput));
    assert!(driver.output.len() > 2 * NODE_BYTES);
    frame(&mut driver.input, 4, &get("/large", false));
    assert!(matches!(driver.step(), FlowAction::AwaitReplyMemory));
}

#[test]
fn a_wake_up_does_not_let_a_connection_leave_the_queue() {
    let mut driver = Driver::waiting();
    driver
        .shared
        .output_budget
        .store(1 << 20, Ordering::Relaxed);
    assert!(matches!(driver.step(), FlowAction::AwaitReplyMemory));
    assert!(driver.output.is_empty());
}

#[test]
fn a_waiting_client_gets_no_extra_reply_and_keeps_its_session_only_if_it_sends() {
    let mut driver = Driver::waiting();
    let full = ConnFlow::MAX_UNREAD_BYTES;
    for (unread, is_alive) in [
        (0, false),
        (12, true),
        (12, false),
        (full, true),
        (full, true),
    ] {
        let before = driver.expiry_ms();
        driver.now.mono_ms += SESSION_MS / 4;
        assert_eq!(driver.flow.timeout_ms(), Some(driver.now.mono_ms));
        driver.flow.keepalive_due(unread, driver.now);
        assert!(matches!(driver.step(), FlowAction::AwaitReplyMemory));
        assert!(driver.output.is_empty());
        assert_eq!(
            driver.expiry_ms() > before,
            is_alive,
            "{unread} unread bytes"
        );
    }
}

#[test]
fn a_ping_behind_a_reply_that_waits_for_memory_is_answered_once() {
    let mut driver = Driver::waiting();
    for _ in 0..8 {
        driver.now.mono_ms += SESSION_MS / 4;
        driver.flow.keepalive_due(0, driver.now);
        assert!(driver.flow.reads_ahead(&driver.input));
        driver.ping();
        for expected in [&[xid::PING][..], &[]] {
            assert!(matches!(driver.step(), FlowAction::AwaitReplyMemory));
            assert_eq!(driver.xids(), expected);
        }
        assert!(driver.expiry_ms() >= driver.now.mono_ms + SESSION_MS);
    }
    driver
        .shared
        .output_budget
        .store(1 << 20, Ordering::Relaxed);
    driver.flow.memory_granted();
    driver.ping();
    assert!(matches!(driver.step(), FlowAction::AwaitInput));
    assert_eq!(driver.xids(), [2, 3, xid::PING]);
}

#[test]
fn each_large_request_waits_for_its_own_memory() {
    let mut driver = Driver::new();
    driver.open_session();
    for xid in 1..=2 {
        frame(&mut driver.input, xid, &set("/", &[7; 100_000]));
        let length = driver.input.len() - 4;
        let rest = driver.input.split_off(ConnFlow::LARGE_REQUEST_BYTES);
        assert!(matches!(driver.step(), FlowAction::AwaitRequestMemory(bytes) if bytes == length));
        driver.flow.memory_granted();
        assert!(matches!(driver.step(), FlowAction::AwaitInput));
        driver.input.extend(rest);
        driver.step();
        assert!(driver.input.is_empty());
    }
}

#[test]
fn a_read_queues_again_after_a_blocked_send_without_more_input() {
    let mut driver = Driver::waiting();
    driver.flow.keepalive_due(0, driver.now);
    let next = driver.receive();
    driver.flow.send_blocked();
    driver.flow.send_progressed(0, driver.now);
    let action = driver.flow.next_action(next, &driver.input);
    assert!(matches!(action, FlowAction::AwaitReplyMemory));
}

#[test]
fn a_waiting_client_that_does_not_ping_is_disconnected_in_time_to_resume() {
    let mut driver = Driver::waiting();
    for is_closed in [false, false, true] {
        driver.now.mono_ms = driver.flow.timeout_ms().unwrap();
        driver.flow.keepalive_due(0, driver.now);
        assert_eq!(matches!(driver.step(), FlowAction::Close(_)), is_closed);
    }
    assert!(driver.expiry_ms() - driver.now.mono_ms >= SESSION_MS / 4);
}

#[test]
fn only_reads_after_a_full_slice_wait_for_a_permit() {
    let releases: [fn(ConnFlow) -> Option<ConnFlow>; 2] = [
        |_closed| None,
        |mut stalled| {
            stalled.send_blocked();
            Some(stalled)
        },
    ];
    for release in releases {
        let mut driver = Driver::scheduled();
        let [holder, _others @ ..] = [(); 4].map(|()| {
            driver.pipeline(600, &get("/", false));
            assert!(matches!(driver.step(), FlowAction::Continue));
            assert_eq!(driver.flow.conn().handle().meter.total().requests(), 256);
            assert!(matches!(driver.step(), FlowAction::AwaitTurn));
            driver.connect_another()
        });
        for _ in 0..50 {
            driver.pipeline(16, &get("/", false));
            assert!(matches!(driver.step(), FlowAction::AwaitInput));
        }
        driver.pipeline(300, &get("/", false));
        driver.step();
        for _ in 0..3 {
            assert!(matches!(driver.step(), FlowAction::AwaitTurn));
        }
        let _holder = release(holder);
        assert!(matches!(driver.step(), FlowAction::AwaitInput));
    }
}

#[test]
fn the_first_read_of_a_large_node_needs_a_permit() {
    let mut driver = Driver::scheduled();
    driver.pipeline(1, &set("/", &vec![7; 300_000]));
    driver.drain();
    driver.connect_another();
    driver.pipeline(1, &get("/", false));
    assert!(matches!(driver.step(), FlowAction::AwaitTurn));
    driver.step();
    assert!(driver.input.is_empty());
}

#[test]
fn the_first_long_listing_needs_a_permit() {
    let mut driver = Driver::scheduled();
    driver.pipeline(14_000, &create("/n", b"", 2));
    driver.drain();
    let (path, watch) = (Some("/".into()), false);
    driver.pipeline(1, &Request::GetChildren(GetChildrenRequest { path, watch }));
    assert!(matches!(driver.step(), FlowAction::AwaitTurn));
    driver.step();
    assert!(driver.input.is_empty());
}

#[test]
fn a_client_that_does_not_read_holds_no_share_of_the_write_window() {
    let mut driver = Driver::scheduled();
    driver.pipeline(2, &set("/", &vec![7; 1_000_000]));
    assert!(matches!(driver.step(), FlowAction::AwaitTurn));
    assert!(driver.shared.scheduler.writes_in_flight() > Cost::ZERO);
    driver.flow.send_blocked();
    assert_eq!(driver.shared.scheduler.writes_in_flight(), Cost::ZERO);
}

#[test]
fn a_rate_covers_reads_writes_and_reconnects() {
    let (mut driver, limit) = (Driver::scheduled(), Arc::new(RateLimit::new(100)));
    for _ in 0..100 {
        driver.connect_another();
        driver.limit(&[&limit]);
        driver.pipeline(1, &get("/", false));
        driver.pipeline(1, &set("/", b"x"));
        driver.drain();
    }
    // The first request and a burst of 100 ms do not wait.
    assert_eq!(driver.now.mono_ms, 1_890);
}

#[test]
fn a_ping_overtakes_a_long_pipeline_of_short_delays_once() {
    let mut driver = Driver::scheduled();
    driver.limit(&[&Arc::new(RateLimit::new(10))]);
    driver.pipeline(200, &get("/", false));
    driver.ping();
    let (mut xids, mut pinged_ms) = (Vec::new(), Vec::new());
    while !driver.input.is_empty() {
        let action = driver.step();
        for xid in driver.xids() {
            match xid {
                xid::PING => pinged_ms.push(driver.now.mono_ms),
                xid => xids.push(xid),
            }
        }
        if let FlowAction::AwaitTurn = action {
            let reads_ahead = driver.flow.reads_ahead(&driver.input);
            assert_eq!(reads_ahead, !pinged_ms.is_empty());
            driver.now.mono_ms = driver.flow.timeout_ms().unwrap();
        }
    }
    assert_eq!(pinged_ms, [SESSION_MS / 8]);
    assert_eq!(xids, Vec::from_iter(1..=200));
}

#[test]
fn a_read_waits_for_a_permit_for_a_third_of_the_timeout_at_most() {
    let mut driver = Driver::scheduled();
    let _holders = [(); 4].map(|()| {
        driver.pipeline(600, &get("/", false));
        driver.step();
        driver.step();
        driver.connect_another()
    });
    driver.pipeline(257, &get("/", false));
    driver.drain();
    assert_eq!(driver.now.mono_ms, SESSION_MS / 3);
}

#[test]
fn a_write_waits_for_the_window_for_a_third_of_the_timeout_at_most() {
    let mut driver = Driver::scheduled();
    driver.pipeline(2, &set("/", &vec![7; 1_000_000]));
    // The core never receives these, as if its disk had stalled.
    let mut submit = Vec::new();
    while !driver.input.is_empty() {
        let (flow, input) = (&mut driver.flow, &mut driver.input);
        let result = flow.handle_input(input, driver.now, &mut driver.output, &mut submit);
        input.drain(..result.consumed);
        driver.now.mono_ms = flow.timeout_ms().unwrap_or(driver.now.mono_ms);
    }
    assert_eq!((submit.len(), driver.now.mono_ms), (2, SESSION_MS / 3));
}

#[test]
fn a_throttled_request_waits_for_a_third_of_the_timeout_at_most_and_leaves_its_debt() {
    let mut driver = Driver::scheduled();
    driver.limit(&[&Arc::new(RateLimit::new(1))]);
    driver.pipeline(1, &set("/", &[7; 60_000]));
    driver.step();
    driver.step();
    for round in 1..=3 {
        driver.pipeline(1, &get("/", false));
        while let FlowAction::AwaitTurn = driver.step() {
            assert!(driver.output.is_empty());
            driver.now.mono_ms = driver.flow.timeout_ms().unwrap();
        }
        assert_eq!(driver.xids(), [1]);
        assert_eq!(driver.now.mono_ms, round * (SESSION_MS / 3));
    }
    let delayed_ms = driver.flow.conn().handle().meter.delayed_ms();
    assert_eq!(delayed_ms as i64, driver.now.mono_ms);

    driver.pipeline(1, &get("/", false));
    assert!(matches!(driver.step(), FlowAction::AwaitTurn));
    driver.limit(&[]);
    assert!(matches!(driver.step(), FlowAction::AwaitInput));
}

#[test]
fn a_long_burst_of_events_takes_turns_with_reads() {
    let mut driver = Driver::scheduled();
    let handle = driver.flow.conn().handle().clone();
    driver.shared.handles.write().insert(handle.id, handle);
    let (path, mode) = (Some("/".into()), 1);
    driver.pipeline(1, &Request::AddWatch(AddWatchRequest { path, mode }));
    let Request::Create(op) = create(&format!("/{:0500}", 0), b"", 2) else {
        unreachable!()
    };
    let ops = vec![MultiOp::Create(op); 1000];
    driver.pipeline(1, &Request::Multi(MultiRequest { ops }));
    driver.drain();
    let (mut turns, mut bytes) = (0, 0);
    for _ in 0..30 {
        turns += usize::from(matches!(driver.step(), FlowAction::AwaitTurn));
        bytes += driver.output.len();
    }
    assert!(
        turns >= 5 && bytes > 2 * 500 * 1000,
        "{turns} turns, {bytes} bytes"
    );
    assert_eq!(driver.flow.timeout_ms(), None);
}
