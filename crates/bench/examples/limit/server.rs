//! Starts the processes, and runs a replica's event loop in one of the designs.

use crate::log::Log;
use crate::replica::Replica;
use anyhow::{Context, bail};
use rustix::event::{EventfdFlags, epoll, eventfd};
use rustix::process::{Signal, set_parent_process_death_signal};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::Thread;
use std::time::Instant;

const USAGE: &str =
    "usage: limit [--buffered] [--hand-back | --finish] [--wait | --overlap] DIR PORT...";

/// The log threads of `--overlap`. Each has its own file, so they never share a block as in a real log.
const OVERLAPPING_SYNCS: usize = 4;

/// The event tokens that are not connection numbers.
const LISTENER: usize = usize::MAX;
const SYNCED: usize = usize::MAX - 1;

/// Which thread syncs, and which one continues afterwards.
#[derive(Clone, Copy, PartialEq)]
enum Design {
    /// The default, and the benchmark's reference: the only thread blocks in the sync, so there is no hand-off.
    Inline,
    /// A log thread syncs, and wakes the event loop.
    HandBack,
    /// A log thread syncs, and sends the replies or the acknowledgement.
    Finish,
}

pub(crate) fn main() -> anyhow::Result<()> {
    let (mut design, mut is_direct, mut follower) = (Design::Inline, true, None);
    let (mut waits, mut threads) = (false, 1);
    let mut args = std::env::args().skip(1).peekable();
    while let Some(flag) = args.next_if(|arg| arg.starts_with('-')) {
        match flag.as_str() {
            "--buffered" => is_direct = false,
            "--hand-back" => design = Design::HandBack,
            "--finish" => design = Design::Finish,
            "--wait" => waits = true,
            "--overlap" => threads = OVERLAPPING_SYNCS,
            "--follower" => follower = Some(args.next().context(USAGE)?.parse()?),
            _ => bail!(USAGE),
        }
    }
    if design == Design::Inline && (waits || threads > 1) || waits && threads > 1 {
        bail!(USAGE);
    }
    let dir = args.next().context(USAGE)?;
    let ports: Vec<u16> = args.map(|port| port.parse()).collect::<Result<_, _>>()?;
    let leader = ports.len().checked_sub(1).context(USAGE)?;
    let id = follower.unwrap_or(leader);
    let peers = if id == leader {
        (0..leader).map(spawn_follower).collect::<io::Result<_>>()?
    } else {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        vec![io::stdin().as_fd().try_clone_to_owned()?.into()]
    };
    let logs = (0..threads).map(|thread| {
        let path = Path::new(&dir).join(format!("limit-log.{id}.{thread}"));
        Log::create(&path, is_direct).with_context(|| format!("cannot create {}", path.display()))
    });
    let logs = logs.collect::<anyhow::Result<_>>()?;
    let mut server = Server {
        replica: Replica::new(id, id == leader, peers.len()),
        connections: BTreeMap::new(),
        accepted: 0,
        idle_threads: (0..threads).collect(),
        waits,
        epoll: Arc::new(epoll::create(epoll::CreateFlags::CLOEXEC)?),
    };
    peers.into_iter().try_for_each(|peer| server.add(peer))?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, ports[id]))?;
    run(server, &listener, logs, design)
}

/// Starts a follower, whose standard input is its TCP connection to this process.
fn spawn_follower(id: usize) -> io::Result<TcpStream> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let socket = TcpStream::connect(listener.local_addr()?)?;
    Command::new(std::env::current_exe()?)
        .args(["--follower", &id.to_string()])
        .args(std::env::args().skip(1))
        .stdin(OwnedFd::from(listener.accept()?.0))
        .spawn()?;
    Ok(socket)
}

/// Ends the event loop's turn: sends the output, and has the new writes synced.
type EndTurn = Box<dyn FnMut(&mut Server) -> io::Result<()>>;

fn run(
    server: Server,
    listener: &TcpListener,
    mut logs: Vec<Log>,
    design: Design,
) -> anyhow::Result<()> {
    let epoll = server.epoll.clone();
    watch(&epoll, listener, LISTENER)?;
    let server = Arc::new(Mutex::new(server));
    let mut end_turn: EndTurn = match design {
        Design::Inline => Box::new(move |server| {
            server.flush();
            if let Some((batch, count)) = server.replica.begin_sync() {
                logs[0].append(&batch)?;
                server.replica.end_sync(count);
                server.flush();
            }
            Ok(())
        }),
        Design::HandBack | Design::Finish => with_log_threads(&server, &epoll, logs, design)?,
    };
    let (mut events, mut buffer) = (Vec::with_capacity(256), vec![0; 1 << 20]);
    loop {
        rustix::io::retry_on_intr(|| {
            epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), None)
        })?;
        let server = &mut *server.lock().expect("no thread has panicked");
        for event in events.drain(..) {
            match event.data.u64() as usize {
                LISTENER => server.add(listener.accept()?.0)?,
                SYNCED => {}
                number => server.read(number, &mut buffer),
            }
        }
        end_turn(server)?;
    }
}

fn with_log_threads(
    server: &Arc<Mutex<Server>>,
    epoll: &OwnedFd,
    logs: Vec<Log>,
    design: Design,
) -> io::Result<EndTurn> {
    let mut threads = Vec::new();
    for log in logs {
        let synced = eventfd(0, EventfdFlags::CLOEXEC)?;
        watch(epoll, &synced, SYNCED)?;
        let synced = (design == Design::HandBack).then_some(synced);
        threads.push(spawn_log_thread(threads.len(), server.clone(), log, synced));
    }
    Ok(Box::new(move |server| {
        if !server.idle_threads.is_empty()
            && let Some(batch) = server.replica.begin_sync()
        {
            let (batches, thread) = &threads[server.idle_threads.remove(0)];
            batches.send(batch).map_err(io::Error::other)?;
            thread.unpark();
        }
        server.flush();
        Ok(())
    }))
}

/// After each sync, the thread signals `synced`, or else sends the output itself.
fn spawn_log_thread(
    number: usize,
    server: Arc<Mutex<Server>>,
    mut log: Log,
    synced: Option<OwnedFd>,
) -> (mpsc::Sender<(Vec<u8>, u64)>, Thread) {
    let (batches, inbox) = mpsc::channel::<(Vec<u8>, u64)>();
    let thread = std::thread::spawn(move || {
        let lock = || server.lock().expect("no thread has panicked");
        let (mut next, mut deadline) = (None, None::<Instant>);
        loop {
            // Parking takes one system call. A blocking `recv` first spins and yields.
            let Some((batch, count)) = next.take().or_else(|| inbox.try_recv().ok()) else {
                match deadline.map(|it| it - Instant::now()) {
                    None => std::thread::park(),
                    Some(left) if !left.is_zero() => std::thread::park_timeout(left),
                    Some(_) => {
                        let mut server = lock();
                        (server.replica.awaited, deadline) = (0, None);
                        next = server
                            .idle_threads
                            .pop()
                            .and_then(|_| server.next_batch(number));
                    }
                }
                continue;
            };
            let start = Instant::now();
            log.append(&batch).expect("the log is writable");
            let mut server = lock();
            if server.waits {
                server.replica.await_writers(count);
                deadline = Some(Instant::now() + start.elapsed() / 2);
            }
            server.replica.end_sync(count);
            next = server.next_batch(number);
            if let Some(synced) = &synced {
                drop(server);
                rustix::io::write(synced, &1_u64.to_ne_bytes()).expect("an eventfd is writable");
            } else {
                server.flush();
            }
        }
    });
    (batches, thread.thread().clone())
}

fn watch(epoll: &OwnedFd, source: impl AsFd, token: usize) -> io::Result<()> {
    // Edge triggering saves the read that would reset an eventfd.
    let mut flags = epoll::EventFlags::IN;
    flags.set(epoll::EventFlags::ET, token == SYNCED);
    Ok(epoll::add(
        epoll,
        source,
        epoll::EventData::new_u64(token as u64),
        flags,
    )?)
}

struct Server {
    replica: Replica,
    connections: BTreeMap<usize, Connection>,
    accepted: usize,
    idle_threads: Vec<usize>,
    /// Whether a log thread waits up to half a sync for the clients that it has just answered.
    waits: bool,
    epoll: Arc<OwnedFd>,
}

/// The socket blocks, so the writes in flight must fit in its buffers.
struct Connection {
    socket: TcpStream,
    input: Vec<u8>,
    is_new: bool,
}

impl Server {
    /// Returns the next batch for a log thread, which otherwise becomes idle.
    fn next_batch(&mut self, thread: usize) -> Option<(Vec<u8>, u64)> {
        let batch = self.replica.begin_sync();
        self.idle_threads.extend(batch.is_none().then_some(thread));
        batch
    }

    fn add(&mut self, socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        watch(&self.epoll, &socket, self.accepted)?;
        let (input, is_new) = (Vec::new(), true);
        self.connections.insert(
            self.accepted,
            Connection {
                socket,
                input,
                is_new,
            },
        );
        self.accepted += 1;
        Ok(())
    }

    fn read(&mut self, number: usize, buffer: &mut [u8]) {
        let connection = self.connections.get_mut(&number).expect("it is watched");
        let Ok(count @ 1..) = connection.socket.read(buffer) else {
            // Dropping it is not enough for a follower's standard input.
            let _ = epoll::delete(&self.epoll, &connection.socket);
            self.connections.remove(&number);
            return;
        };
        connection.input.extend_from_slice(&buffer[..count]);
        let mut unread = &connection.input[..];
        while let Some((length, rest)) = unread.split_first_chunk()
            && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            self.replica
                .receive(number, frame, std::mem::take(&mut connection.is_new));
            unread = rest;
        }
        let consumed = connection.input.len() - unread.len();
        connection.input.drain(..consumed);
    }

    fn flush(&mut self) {
        for (to, bytes) in std::mem::take(&mut self.replica.output) {
            if let Some(connection) = self.connections.get_mut(&to) {
                // The next read finds a closed connection.
                let _ = connection.socket.write_all(&bytes);
            }
        }
    }
}
