//! A standalone server that uses the runtime's clock and has no sockets or disk.

use std::borrow::Cow;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep_until};
use zooid_node::{
    ClockReading, Conn, ConnHandle, ConnWaker, DriverAction, ServerCore, ServerState, Settings,
};
use zooid_proto::txn::{CreateTxn, DeleteTxn, Txn, TxnHeader, kind};
use zooid_tree::{Tree, TreeOptions};

/// The server of one run.
pub(crate) struct Server {
    pub(crate) shared: Arc<ServerState>,
    core: Mutex<ServerCore>,
    start: Instant,
}

/// The server's response to a batch of input.
pub(crate) struct Answer {
    pub(crate) bytes: Vec<u8>,
    /// Whether the input contained a write.
    pub(crate) wrote: bool,
    pub(crate) closed: bool,
}

struct Bell(Arc<Notify>);

impl ConnWaker for Bell {
    fn wake(&self) {
        self.0.notify_one();
    }
}

impl Server {
    pub(crate) fn start(settings: Settings) -> Arc<Server> {
        let settings = Settings {
            extended_types: true,
            ..settings
        };
        let options = TreeOptions {
            digest_enabled: true,
            extended_types: true,
            emulate353: false,
        };
        let mut tree = Tree::with_seed(options, 1);
        use_up_numbers(&mut tree);
        let start = Instant::now();
        let shared = Arc::new(ServerState::new(settings, tree, now(start)));
        let core = Mutex::new(ServerCore::new(shared.clone(), now(start)));
        let server = Arc::new(Server {
            shared,
            core,
            start,
        });
        let weak = Arc::downgrade(&server);
        tokio::spawn(async move {
            while let Some(server) = weak.upgrade() {
                let now = server.now();
                let next_ms = server.core.lock().next_tick_ms(now) - now.mono_ms;
                let next = Instant::now() + Duration::from_millis(next_ms.max(1) as u64);
                drop(server);
                sleep_until(next).await;
                if let Some(server) = weak.upgrade() {
                    let mut core = server.core.lock();
                    core.tick(server.now());
                    settle(&mut core);
                }
            }
        });
        server
    }

    fn now(&self) -> ClockReading {
        now(self.start)
    }

    /// Returns a new connection and a notifier that signals pending output.
    pub(crate) fn accept(&self) -> (Conn, Arc<Notify>) {
        let bell = Arc::new(Notify::new());
        let wake = Box::new(Bell(bell.clone()));
        let peer = ([127, 0, 0, 1], 40_000).into();
        let handle = ConnHandle::new(self.shared.next_conn(), peer, self.now().wall_ms, wake);
        let handle = Arc::new(handle);
        self.shared
            .handles
            .write()
            .insert(handle.id, handle.clone());
        (Conn::new(self.shared.clone(), handle), bell)
    }

    /// Processes a client's bytes and leaves the unprocessed ones in `input`. If `is_slow` is set,
    /// a write commits with the next write or tick, as when a leader waits for its followers.
    pub(crate) fn receive(&self, conn: &mut Conn, input: &mut Vec<u8>, is_slow: bool) -> Answer {
        let mut answer = Answer {
            bytes: Vec::new(),
            wrote: false,
            closed: false,
        };
        loop {
            let mut submits = Vec::new();
            let progress = conn.handle_input(input, self.now(), &mut answer.bytes, &mut submits);
            input.drain(..progress.consumed);
            progress.woken.iter().for_each(|handle| handle.wake());
            let has_asked = !submits.is_empty();
            if has_asked {
                answer.wrote = true;
                let mut core = self.core.lock();
                for submit in submits {
                    core.accept(submit, self.now());
                }
                if is_slow {
                    return answer;
                }
                settle(&mut core);
            }
            match progress.next {
                DriverAction::Again => {}
                // The submitted request has completed by now.
                DriverAction::More | DriverAction::Wait if has_asked => {}
                DriverAction::More | DriverAction::Wait => return answer,
                DriverAction::Authenticate | DriverAction::Word(_) | DriverAction::Close(_) => {
                    answer.closed = true;
                    return answer;
                }
            }
        }
    }

    /// Returns the current children of a node, or `None` if it does not exist.
    pub(crate) fn children(&self, path: &str) -> Option<Vec<String>> {
        let tree = self.shared.tree.read();
        let node = tree.get(path)?;
        Some(node.children().map(str::to_owned).collect())
    }
}

/// A node whose sequence numbers are nearly exhausted.
pub(crate) const USED_UP: &str = "/used-up";

/// A queue whose last item has the highest sequence number.
pub(crate) const EXHAUSTED: &str = "/exhausted";

fn use_up_numbers(tree: &mut Tree) {
    let create = |path, parent_cversion| {
        Txn::Create(CreateTxn {
            path,
            data: None,
            acl: None,
            ephemeral: false,
            parent_cversion,
        })
    };
    let child: Cow<'_, str> = Cow::Owned(format!("{USED_UP}/last"));
    let delete = Txn::Delete(DeleteTxn {
        path: child.clone(),
    });
    let last_item = Cow::Owned(format!("{EXHAUSTED}/qn-{}", i32::MAX));
    let txns = [
        (kind::CREATE, create(USED_UP.into(), 1)),
        (kind::CREATE, create(child, 2_000_000_001)),
        (kind::DELETE, delete),
        (kind::CREATE, create(EXHAUSTED.into(), 2)),
        (kind::CREATE, create(last_item, i32::MAX)),
    ];
    for ((kind, txn), zxid) in txns.iter().zip(1..) {
        let header = TxnHeader {
            client_id: 0,
            cxid: 0,
            zxid,
            time_ms: 1_800_000_000_000,
            kind: *kind,
        };
        tree.apply(&header, txn, &mut ());
    }
}

fn now(start: Instant) -> ClockReading {
    let ms = start.elapsed().as_millis() as i64;
    ClockReading {
        mono_ms: 1_000_000 + ms,
        wall_ms: 1_800_000_000_000 + ms,
    }
}

/// Reports all submitted transactions as durable immediately.
fn settle(core: &mut ServerCore) {
    loop {
        while core.advance() {}
        core.take_woken().for_each(|handle| handle.wake());
        match core.take_appends().last() {
            Some(last) => core.durable(last.zxid),
            None => return,
        }
    }
}
