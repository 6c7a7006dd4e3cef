//! A proxy that pauses a request, so that a test can act before the server receives it.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The protocol's opcodes.
pub(crate) const GET_DATA: i32 = 4;
pub(crate) const MULTI: i32 = 14;

pub(crate) struct Door {
    pub(crate) address: SocketAddr,
    /// Fires when the first request with that opcode arrives.
    pub(crate) stopped: oneshot::Receiver<()>,
    go_on: oneshot::Sender<Then>,
    task: JoinHandle<()>,
}

/// The action to take on the paused request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    GoOn,
    /// Forward the request, and drop the connection before the response.
    Break,
}

impl Door {
    pub(crate) async fn new(server: String, op: i32) -> Door {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let (said, stopped) = oneshot::channel();
        let (go_on, waits) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut stop = Some((said, waits));
            loop {
                let (client, _) = listener.accept().await.expect("a client");
                let server = TcpStream::connect(&server).await.expect("it serves");
                pass(client, server, op, &mut stop).await;
            }
        });
        Door {
            address,
            stopped,
            go_on,
            task,
        }
    }

    pub(crate) fn then(self, then: Then) -> JoinHandle<()> {
        self.go_on.send(then).expect("it waits");
        self.task
    }
}

type Stop = Option<(oneshot::Sender<()>, oneshot::Receiver<Then>)>;

/// Proxies one connection until it closes.
async fn pass(client: TcpStream, server: TcpStream, op: i32, stop: &mut Stop) {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let mut is_first = true;
    let answers = tokio::spawn(async move {
        let _ = copy(&mut from_server, &mut to_client).await;
    });
    while let Ok(length) = from_client.read_i32().await {
        let mut frame = vec![0; usize::try_from(length).expect("a frame")];
        if from_client.read_exact(&mut frame).await.is_err() {
            break;
        }
        // The first frame is the session handshake. In later frames, the opcode follows the xid.
        let is_wanted = !is_first && frame.get(4..8) == Some(&op.to_be_bytes());
        is_first = false;
        let mut then = Then::GoOn;
        if is_wanted && let Some((said, waits)) = stop.take() {
            said.send(()).expect("the test waits");
            then = waits.await.expect("the test resumes the request");
        }
        if then == Then::Break {
            answers.abort();
        }
        to_server.write_i32(length).await.expect("it reads");
        to_server.write_all(&frame).await.expect("it reads");
        if then == Then::Break {
            return;
        }
    }
    answers.abort();
}
