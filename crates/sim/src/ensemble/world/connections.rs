//! The server side of client connections, driven as the production runtime drives them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zooid_node::conn::{ConnFlow, FlowAction};
use zooid_node::cost::{Cost, RateLimit};
use zooid_node::{Conn, ConnHandle, ConnWaker};
use zooid_proto::records::Id;

use super::{Event, Simulation};
use crate::dice::hash;

/// Identifies a client connection within a run.
pub(super) type SocketId = u64;

/// A client connection, as its server sees it.
pub(super) struct ServerSocket {
    id: SocketId,
    /// The client that reads the replies, until it leaves.
    client: Option<usize>,
    /// The session that the client had when it left.
    session: Option<i64>,
    flow: ConnFlow,
    is_woken: Arc<AtomicBool>,
    /// Bytes that the driver has not read from the socket.
    unread: Vec<u8>,
    /// Bytes that the driver has read, and the connection has not consumed.
    input: Vec<u8>,
    wait: Wait,
    /// When `unread` arrives, µs.
    readable_us: u64,
    /// When the client's close arrives, µs.
    closed_us: u64,
    /// The rate limit that the connection has, in requests per second.
    rate: Option<u64>,
    /// The number of writes whose fan-out has been charged.
    charged_writes: u64,
}

/// What a connection's driver waits for, besides a wake-up.
#[derive(Clone, Copy)]
enum Wait {
    Input,
    Wake,
    /// The timeout of a delayed request.
    Turn {
        until_us: u64,
    },
    /// The end of a memory shortage or the next check of the client, whichever is first.
    Memory {
        until_us: u64,
    },
}

impl ServerSocket {
    /// Applies the profile's rate limit, and charges events for watchers that are not simulated.
    fn impose_load(&mut self, rate: Option<u64>, max_fan_out: u64, now_us: u64) {
        let answered = self.flow.conn().answered_writes();
        let writes = answered - std::mem::replace(&mut self.charged_writes, answered);
        let link = self.flow.conn().handle();
        if std::mem::replace(&mut self.rate, rate) != rate {
            link.meter
                .set_rate_limits(Vec::from_iter(rate.map(RateLimit::new).map(Arc::new)));
        }
        if max_fan_out > 0 {
            // Connections differ in cost, so that cheap ones could starve expensive ones.
            let events = (hash(self.id, now_us, 0) % max_fan_out) >> (link.id % 3 * 2);
            link.meter
                .charge_fan_out(Cost::EVENT.times((writes * events) as usize));
        }
    }

    fn is_runnable(&self, now_us: u64) -> bool {
        let is_readable = !self.unread.is_empty() && now_us >= self.readable_us;
        self.is_woken.load(Ordering::Relaxed)
            || match self.wait {
                Wait::Input => is_readable || now_us >= self.closed_us,
                Wait::Wake => false,
                Wait::Turn { until_us } | Wait::Memory { until_us } => {
                    now_us >= until_us || is_readable && self.flow.reads_ahead(&self.input)
                }
            }
    }
}

/// Stores a wake-up until the driver runs.
struct WakeFlag(Arc<AtomicBool>);

impl ConnWaker for WakeFlag {
    fn wake(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

const THREADS: u64 = 0x7EAD;

impl Simulation {
    /// Accepts a connection from client `c`. The kernel does so even for a paused server.
    pub(super) fn accept_client(
        &mut self,
        s: usize,
        c: usize,
        identities: Vec<Id<'static>>,
    ) -> Option<SocketId> {
        let (now, id) = (self.now(s), self.counter());
        let process = self.servers[s].process.as_mut();
        let process = process.filter(|process| !process.stopping)?;
        let shared = &process.shared;
        let is_woken = Arc::new(AtomicBool::new(false));
        let waker = Box::new(WakeFlag(is_woken.clone()));
        let address = ([127, 0, 0, 1 + u8::from(c.is_multiple_of(4))], c as u16).into();
        let link = ConnHandle::new(shared.next_conn(), address, now.wall_ms, waker).with_socket();
        link.add_identities(identities);
        let link = Arc::new(link);
        shared.handles.write().insert(link.id, link.clone());
        process.sockets.push(ServerSocket {
            id,
            client: Some(c),
            session: None,
            // A simulated client sends its handshake at once.
            flow: ConnFlow::new(Conn::new(shared.clone(), link), u64::MAX, now),
            is_woken,
            unread: Vec::new(),
            input: Vec::new(),
            wait: Wait::Input,
            readable_us: 0,
            closed_us: u64::MAX,
            rate: None,
            charged_writes: 0,
        });
        Some(id)
    }

    /// Whether a server has yet to process bytes from a connection that a session's client has left.
    pub(super) fn has_unread_input(&self, session: i64) -> bool {
        let processes = self
            .servers
            .iter()
            .filter_map(|server| server.process.as_ref());
        processes
            .flat_map(|process| &process.sockets)
            .any(|socket| {
                socket.session == Some(session) && socket.unread.len() + socket.input.len() > 0
            })
    }

    pub(super) fn socket(&mut self, s: usize, id: SocketId) -> Option<&mut ServerSocket> {
        let sockets = &mut self.servers[s].process.as_mut()?.sockets;
        sockets.iter_mut().find(|socket| socket.id == id)
    }

    /// Puts a client's bytes into its socket. They are lost if the server has lost power.
    pub(super) fn write_to_server(&mut self, s: usize, id: SocketId, bytes: &[u8], delay_us: u64) {
        let readable_us = self.now_us + delay_us;
        let Some(socket) = self.socket(s, id) else {
            return;
        };
        // Later bytes arrive together with those in transit.
        let is_first = socket.unread.is_empty();
        socket.unread.extend_from_slice(bytes);
        if is_first && delay_us > 0 {
            socket.readable_us = readable_us;
            self.at(readable_us, Event::Sockets(s, self.servers[s].incarnation));
        }
    }

    /// Detaches the client from a connection. The bytes that the server has not read arrive after
    /// `delay_us`, and the close arrives `linger_us` after them, or never if that is `u64::MAX`.
    pub(super) fn leave_socket(
        &mut self,
        s: usize,
        id: SocketId,
        session: Option<i64>,
        delay_us: u64,
        linger_us: u64,
    ) {
        let readable_us = self.now_us + delay_us;
        let Some(socket) = self.socket(s, id) else {
            return;
        };
        (socket.client, socket.session) = (None, session);
        (socket.readable_us, socket.closed_us) =
            (readable_us, readable_us.saturating_add(linger_us));
        let event = Event::Sockets(s, self.servers[s].incarnation);
        self.at(readable_us, event);
        if (1..u64::MAX).contains(&linger_us) {
            self.at(readable_us + linger_us, event);
        }
    }

    /// Lets a server notice new bytes in its sockets.
    pub(super) fn notify_server(&mut self, s: usize) {
        if self.servers[s].paused > 0 || self.profile.thread_delay_us > 0 {
            self.schedule_sockets(s);
        } else {
            self.pump(s);
        }
    }

    fn schedule_sockets(&mut self, s: usize) {
        let server = &mut self.servers[s];
        let life = server.incarnation;
        if let Some(process) = server.process.as_mut()
            && !std::mem::replace(&mut process.has_sockets_event, true)
        {
            let choice = hash(self.plan.seed ^ THREADS, self.now_us, s as u64);
            let delay_us = choice % (self.profile.thread_delay_us + 1);
            self.after(delay_us, Event::Sockets(s, life));
        }
    }

    /// Runs the work that was delayed between a server's threads: the core receives what the
    /// connections submitted earlier, and then the connections run.
    pub(super) fn sockets_due(&mut self, s: usize) {
        self.process(s).has_sockets_event = false;
        self.deliver_submissions(s);
        self.run_sockets(s);
        self.pump(s);
    }

    /// Wakes the connections that have new output, and runs them now or after the thread delay.
    /// Returns whether the core may have new work.
    pub(super) fn poll_sockets(&mut self, s: usize) -> bool {
        let now_us = self.now_us;
        let process = self.process(s);
        process.member.take_woken().for_each(|link| link.wake());
        let mut sockets = process.sockets.iter();
        if process.submissions.is_empty() && !sockets.any(|socket| socket.is_runnable(now_us)) {
            return false;
        }
        if self.servers[s].paused > 0 || self.profile.thread_delay_us > 0 {
            self.schedule_sockets(s);
            return false;
        }
        self.run_sockets(s);
        self.deliver_submissions(s);
        true
    }

    fn deliver_submissions(&mut self, s: usize) {
        let now = self.now(s);
        let process = self.process(s);
        for request in std::mem::take(&mut process.submissions) {
            if !process.stopping {
                process.member.accept(request, now);
            }
        }
    }

    /// Gives each runnable connection of a server one turn.
    pub(super) fn run_sockets(&mut self, s: usize) {
        let mut index = 0;
        while index < self.process(s).sockets.len() && self.failure.is_none() {
            index += usize::from(self.run_socket(s, index));
        }
        self.check_write_window(s);
    }

    /// A4: the write window is empty unless a request is in flight, or a connection is about to use
    /// its grant. A leaked share or a lost wake-up would starve other connections.
    fn check_write_window(&mut self, s: usize) {
        let process = self.process(s);
        let is_idle = process.shared.outstanding.load(Ordering::Relaxed) == 0
            && !process
                .sockets
                .iter()
                .any(|it| it.is_woken.load(Ordering::Relaxed));
        if is_idle && process.shared.scheduler.writes_in_flight() > Cost::ZERO {
            self.fail(format!(
                "A4: the write window of the idle server {} is in use",
                s + 1
            ));
        }
    }

    /// When the current shortage of memory for replies ends, if there is one, µs.
    fn shortage_end_us(&self) -> Option<u64> {
        let mut shortages = self.profile.memory_shortages.iter();
        Some(shortages.find(|span| span.contains(&self.now_us))?.end)
    }

    /// Queues a connection for memory.
    fn await_memory(&mut self, s: usize, index: usize) -> Wait {
        self.count_coverage("a reply that waited for memory");
        let keepalive_ms = self.process(s).sockets[index].flow.timeout_ms();
        let keepalive_us = self.at_clock(s, keepalive_ms.expect("the wait has a timeout") as u64);
        let until_us = keepalive_us
            .min(self.shortage_end_us().unwrap_or(0))
            .max(self.now_us + 1);
        self.at(until_us, Event::Sockets(s, self.servers[s].incarnation));
        Wait::Memory { until_us }
    }

    fn await_turn(&mut self, s: usize, index: usize) -> Wait {
        self.count_coverage("a delayed request");
        let resume_ms = self.process(s).sockets[index].flow.timeout_ms();
        let resume_us = self.at_clock(s, resume_ms.expect("the wait has a timeout") as u64);
        let until_us = resume_us.max(self.now_us + 1);
        self.at(until_us, Event::Sockets(s, self.servers[s].incarnation));
        Wait::Turn { until_us }
    }

    /// Runs one iteration of a connection's driver. Returns `false` if it removed the connection.
    fn run_socket(&mut self, s: usize, index: usize) -> bool {
        let (now, now_us) = (self.now(s), self.now_us);
        let is_short = self.shortage_end_us().is_some();
        let rate = self.profile.rate_limit.filter(|_| !self.calm);
        let max_fan_out = self.profile.max_fan_out;
        let process = self.process(s);
        let socket = &mut process.sockets[index];
        if !socket.is_runnable(now_us) {
            return true;
        }
        let is_woken = socket.is_woken.swap(false, Ordering::Relaxed);
        match socket.wait {
            Wait::Memory { .. } if !is_short => socket.flow.memory_granted(),
            Wait::Memory { until_us } if now_us >= until_us => {
                let arrived = if now_us >= socket.readable_us {
                    socket.unread.len()
                } else {
                    0
                };
                socket.flow.keepalive_due(arrived, now);
            }
            Wait::Turn { until_us } if now_us >= until_us => {}
            // As in the runtime, a wake-up takes precedence over the socket.
            _ if is_woken => {}
            _ if socket.unread.is_empty() => {
                process.sockets.remove(index);
                return false;
            }
            _ => socket.input.append(&mut socket.unread),
        }
        socket.impose_load(rate, max_fan_out, now_us);
        let free_bytes = if is_short { -1 } else { i64::MAX };
        process
            .shared
            .output_budget
            .store(free_bytes, Ordering::Relaxed);
        let (flow, mut output) = (&mut socket.flow, Vec::new());
        let progress = flow.handle_input(&socket.input, now, &mut output, &mut process.submissions);
        progress.woken.iter().for_each(|link| link.wake());
        flow.conn()
            .log_slow_reads(&socket.input, now, || now.mono_ms);
        socket.input.drain(..progress.consumed);
        let client = socket.client;
        let is_reset = !output.is_empty() && now_us >= socket.closed_us;
        let wait = match flow.next_action(progress.next, &socket.input) {
            FlowAction::AwaitInput => Some(Wait::Input),
            FlowAction::AwaitWake => Some(Wait::Wake),
            FlowAction::AwaitTurn => Some(self.await_turn(s, index)),
            FlowAction::Continue => {
                flow.conn().handle().wake();
                Some(Wait::Wake)
            }
            FlowAction::AwaitReplyMemory | FlowAction::AwaitRequestMemory(_) => {
                Some(self.await_memory(s, index))
            }
            FlowAction::Close(_) => None,
            _ => unreachable!("simulated clients use no slow authentication or four-letter words"),
        };
        let is_open = wait.is_some() && !is_reset;
        let process = self.process(s);
        match wait {
            Some(wait) if is_open => process.sockets[index].wait = wait,
            _ => drop(process.sockets.remove(index)),
        }
        let term = process.term;
        if let Some(c) = client.filter(|_| !output.is_empty() || !is_open) {
            self.send_to_client(c, output, term, !is_open);
        }
        is_open
    }
}
