//! A stateless echo server that gives an upper bound for the machine, its network and this load generator. It answers
//! each frame with a reply of realistic length, and each write with one event per watching connection.

mod log;

pub use log::EchoLog;

use bytes::{Buf, BytesMut};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use zooid_proto::Writer;
use zooid_proto::client::{ConnectResponse, xid};
use zooid_proto::ops::OpCode;

/// The maximum frame size in bytes.
const MAX_FRAME_LEN: usize = 16 << 20;

/// The sizes of a reply header and a stat, in bytes.
const REPLY_HEADER_BYTES: usize = 16;
const STAT: usize = 68;

/// The approximate number of bytes by which a log entry exceeds its request.
const LOG_OVERHEAD_BYTES: usize = 50;

/// The maximum number of bytes per read.
const MAX_READ_BYTES: usize = 64 * 1024;

thread_local! {
    /// A shared read buffer, so that idle connections need none of their own.
    static ARRIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_READ_BYTES]);
}

/// The connections that watch for the next change.
type Watchers = Arc<Mutex<Vec<Arc<OwnedWriteHalf>>>>;

/// Answers connections until the task is dropped. A getData is answered with `size` bytes of data.
pub async fn serve(listener: TcpListener, size: usize) -> std::io::Result<()> {
    serve_with_log(listener, size, None).await
}

/// Like [`serve`]. With a log, the reply to a set or create waits for a sync.
pub async fn serve_with_log(
    listener: TcpListener,
    size: usize,
    log: Option<EchoLog>,
) -> std::io::Result<()> {
    let log = log.map(Arc::new);
    let watchers = Watchers::default();
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let (watchers, log) = (watchers.clone(), log.clone());
        tokio::spawn(async move {
            // The client disconnected.
            let _ = answer(stream, size, &watchers, log.as_deref()).await;
        });
    }
}

async fn answer(
    stream: TcpStream,
    size: usize,
    watchers: &Watchers,
    log: Option<&EchoLog>,
) -> std::io::Result<()> {
    let (mut from, to) = stream.into_split();
    let to = Arc::new(to);
    let (mut input, mut output) = (BytesMut::new(), Vec::new());
    let mut greeted = false;
    loop {
        if arrive(&mut from, &mut input).await? == 0 {
            return Ok(());
        }
        let (mut at, mut logged) = (0, 0);
        let mut last = false;
        while let Some(head) = input.get(at..).and_then(|rest| rest.first_chunk::<4>()) {
            let length = usize::try_from(i32::from_be_bytes(*head))
                .ok()
                .filter(|length| (8..=MAX_FRAME_LEN).contains(length))
                .ok_or(ErrorKind::InvalidData)?;
            let Some(frame) = input.get(at + 4..at + 4 + length) else {
                break;
            };
            at += 4 + length;
            if !greeted {
                write_connect_response(&mut output);
                greeted = true;
                continue;
            }
            let op = OpCode::from_i32(number(frame, 4));
            reply(frame, op, size, &mut output);
            last = op == Some(OpCode::CloseSession);
            if matches!(op, Some(OpCode::SetData | OpCode::Create)) {
                logged += length + LOG_OVERHEAD_BYTES;
            }
            if op == Some(OpCode::SetData) {
                notify_watchers(watchers, frame);
            } else if op == Some(OpCode::GetData) && frame.last() == Some(&1) {
                watchers
                    .lock()
                    .expect("the watchers mutex is not poisoned")
                    .push(to.clone());
            }
        }
        input.advance(at);
        if let Some(log) = log.filter(|_| logged > 0) {
            log.append(logged).await?;
        }
        send(&to, &output).await?;
        output.clear();
        if last {
            return Ok(());
        }
    }
}

async fn send(to: &OwnedWriteHalf, mut bytes: &[u8]) -> std::io::Result<()> {
    while !bytes.is_empty() {
        match to.try_write(bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == ErrorKind::WouldBlock => to.writable().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Writes an event to all watchers, on all cores.
fn notify_watchers(watchers: &Watchers, change: &[u8]) {
    let all = std::mem::take(&mut *watchers.lock().expect("the watchers mutex is not poisoned"));
    if all.is_empty() {
        return;
    }
    let event = event(change);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    for share in all.chunks(all.len().div_ceil(cores)) {
        let (share, event) = (share.to_vec(), event.clone());
        tokio::spawn(async move {
            for to in share {
                let _ = to.try_write(&event);
            }
        });
    }
}

/// Encodes a watch event: type, state and path.
fn event(change: &[u8]) -> Vec<u8> {
    let length = usize::try_from(number(change, 8)).unwrap_or(0);
    let path = change.get(12..12 + length).unwrap_or_default();
    let mut event = vec![0; 4 + REPLY_HEADER_BYTES];
    event[4..8].copy_from_slice(&xid::NOTIFICATION.to_be_bytes());
    for number in [3, 3, path.len() as i32] {
        event.extend_from_slice(&number.to_be_bytes());
    }
    event.extend_from_slice(path);
    let length = (event.len() - 4) as i32;
    event[..4].copy_from_slice(&length.to_be_bytes());
    event
}

/// Waits for data and reads all that is available. Returns 0 at the end of the stream.
///
/// Unlike try_read(), poll_read() treats a short read as draining the socket, which saves a system call.
async fn arrive(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
) -> std::io::Result<usize> {
    poll_fn(|context| {
        ARRIVED.with_borrow_mut(|arrived| {
            let mut arrived = ReadBuf::new(arrived);
            let done = ready!(Pin::new(&mut *stream).poll_read(context, &mut arrived));
            input.extend_from_slice(arrived.filled());
            Poll::Ready(done.map(|()| arrived.filled().len()))
        })
    })
    .await
}

/// Reads an integer from a frame, or 0 beyond its end.
fn number(frame: &[u8], at: usize) -> i32 {
    let bytes = frame.get(at..).and_then(|rest| rest.first_chunk());
    bytes.map_or(0, |bytes| i32::from_be_bytes(*bytes))
}

fn write_connect_response(out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    ConnectResponse {
        timeout_ms: 30_000,
        session_id: 1,
        password: [0; 16],
        read_only: Some(false),
    }
    .write(&mut Writer::for_network(out));
    let length = (out.len() - start - 4) as i32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

fn reply(frame: &[u8], op: Option<OpCode>, size: usize, out: &mut Vec<u8>) {
    let body = match op {
        Some(OpCode::GetData) => 4 + size + STAT,
        Some(OpCode::Exists | OpCode::SetData) => STAT,
        // An empty child list.
        Some(OpCode::GetChildren) => 4,
        // A path of usual length.
        Some(OpCode::Create) => 4 + 28,
        _ => 0,
    };
    let start = out.len();
    out.extend_from_slice(&((REPLY_HEADER_BYTES + body) as i32).to_be_bytes());
    out.extend_from_slice(&frame[..4]);
    out.resize(start + 4 + REPLY_HEADER_BYTES + body, 0);
    if op == Some(OpCode::GetData) {
        let length = start + 4 + REPLY_HEADER_BYTES;
        out[length..length + 4].copy_from_slice(&(size as i32).to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BenchConfig, Operation};
    use std::time::Duration;

    async fn plan(operation: Operation) -> BenchConfig {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        tokio::spawn(serve(listener, 100));
        BenchConfig {
            connections: 3,
            outstanding: 4,
            keys: 10,
            warm_up: Duration::from_millis(10),
            duration: Duration::from_millis(200),
            ..BenchConfig::new(&address, operation)
        }
    }

    async fn run(plan: &BenchConfig) -> crate::BenchResult {
        crate::run(plan, |_| Ok(()), async {}).await.expect("a run")
    }

    #[tokio::test]
    async fn the_closed_loop_asks_until_the_end() {
        let outcome = run(&plan(Operation::Get).await).await;
        assert!(outcome.requests > 0 && outcome.in_all >= outcome.requests);
        assert_eq!(outcome.reads_us.len(), outcome.requests);
        assert!(outcome.errors.is_empty());
    }

    /// Even on a slow machine, every scheduled request is sent and counted.
    #[tokio::test]
    async fn the_open_loop_sends_what_was_due() {
        let plan = BenchConfig {
            rate: Some(1000.0),
            ..plan(Operation::Mixed { writes_percent: 10 }).await
        };
        let outcome = run(&plan).await;
        assert_eq!(outcome.in_all, 210);
        let late = outcome.late_us.expect("it was paced");
        assert_eq!(late.len(), 200);
    }

    #[tokio::test]
    async fn values_of_a_megabyte_do_not_block_both_sides() {
        let plan = BenchConfig {
            size: 1_000_000,
            keys: 2,
            connections: 1,
            outstanding: 16,
            ..plan(Operation::Mixed { writes_percent: 50 }).await
        };
        let outcome = run(&plan).await;
        assert!(outcome.in_all > 0 && outcome.errors.is_empty());
    }

    #[tokio::test]
    async fn a_storm_opens_what_it_should() {
        let plan = BenchConfig {
            sessions: 50,
            abandon: 20,
            ..plan(Operation::Storm).await
        };
        let outcome = run(&plan).await;
        assert_eq!((outcome.requests, outcome.writes_us.len()), (50, 50));
        assert_eq!(outcome.more, vec![("connected", 30.0)]);
    }

    #[tokio::test]
    async fn all_watchers_receive_each_event() {
        let plan = BenchConfig {
            connections: 20,
            rounds: 3,
            ..plan(Operation::Fanout).await
        };
        let outcome = run(&plan).await;
        assert_eq!((outcome.requests, outcome.reads_us.len()), (60, 60));
    }

    #[tokio::test]
    async fn unreachable_server_is_reported() {
        let address = format!("127.0.0.1:{}", zooid_ports::free_port());
        let plan = BenchConfig::new(&address, Operation::Get);
        let error = crate::run(&plan, |_| Ok(()), async {})
            .await
            .expect_err("the port is closed");
        let text = format!("{error:#}");
        assert!(
            text.contains(&address) && text.contains("refused"),
            "{text}"
        );
    }
}
