//! One simulation run: a server, the network to its clients and the injected faults, all determined
//! by a seed.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use zooid_client::{Client, Dialer, Options, Security, SessionState};
use zooid_node::Settings;

use crate::simulated::server::Server;

/// The clients' session timeout. The server grants at least two ticks.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(6);

/// The duration of the fault injection phase.
const STORM: Duration = Duration::from_secs(90);

/// A deterministic random number generator.
#[derive(Debug, Clone)]
pub(crate) struct Dice(u64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Dice {
        Dice(seed)
    }

    pub(crate) fn any(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.any() % end.max(1)
    }

    pub(crate) fn once_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    pub(crate) fn of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize]
    }

    /// Returns a random duration below `limit`.
    pub(crate) fn within(&mut self, limit: Duration) -> Duration {
        Duration::from_millis(self.below(limit.as_millis() as u64))
    }
}

/// The state shared by all parties of a run.
pub(crate) struct World {
    pub(crate) server: Arc<Server>,
    pub(crate) seed: u64,
    start: Instant,
    net: Mutex<Net>,
    log: Mutex<Vec<String>>,
    steps: Mutex<Steps>,
}

/// The outcome of a run's single planned fault.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Steps {
    /// Whether the party reached the message at which the fault was planned.
    pub(crate) is_hurt: bool,
    /// Whether the fault expired the party's session.
    pub(crate) has_expired: bool,
}

struct Net {
    dice: Dice,
    /// The average number of messages per fault.
    rarity: u64,
    /// Until when a party's traffic is blocked in both directions.
    silent: BTreeMap<usize, Instant>,
    /// Until when a party cannot connect.
    alone: BTreeMap<usize, Instant>,
    /// Until when a party receives nothing while the server still receives from it, which keeps its
    /// session alive.
    deaf: BTreeMap<usize, Instant>,
    /// The planned faults. If set, no random faults are injected.
    planned: Option<Vec<Planned>>,
}

/// A fault planned for one message of a party.
struct Planned {
    party: usize,
    /// The number of messages that precede the fault.
    after: u64,
    fault: u64,
}

/// An upper bound on the messages of a party that is tested with a fault at each one.
pub(crate) const STEPS: u64 = 100;
/// The number of fault kinds.
pub(crate) const FAULTS: u64 = 7;
/// The fault that expires a session on the client only.
pub(crate) const DEAF: u64 = 5;

/// What the network does with a client's message.
enum Fate {
    Arrives,
    /// The connection fails before the message arrives.
    Lost,
    /// The connection fails before the reply arrives.
    Unanswered,
    /// Like `Unanswered`, and the client may reconnect before its write commits.
    Slow,
}

impl World {
    pub(crate) fn new(seed: u64) -> Arc<World> {
        World::with(seed, Settings::default())
    }

    /// Creates a world with custom server settings.
    pub(crate) fn with(seed: u64, settings: Settings) -> Arc<World> {
        let mut dice = Dice::new(seed);
        let rarity = 2 + dice.below(60);
        Arc::new(World {
            server: Server::start(settings),
            seed,
            start: Instant::now(),
            net: Mutex::new(Net {
                dice,
                rarity,
                silent: BTreeMap::new(),
                alone: BTreeMap::new(),
                deaf: BTreeMap::new(),
                planned: None,
            }),
            log: Mutex::default(),
            steps: Mutex::default(),
        })
    }

    /// Returns `true` once fault injection has stopped.
    pub(crate) fn is_calm(&self) -> bool {
        self.start.elapsed() >= STORM
    }

    /// Returns `true` once earlier faults have played out: sessions have expired and clients have
    /// reconnected.
    pub(crate) fn is_settled(&self) -> bool {
        self.start.elapsed() >= STORM + 5 * TIMEOUT
    }

    /// Disables all faults except planned ones.
    pub(crate) fn plan(&self) {
        self.net.lock().planned.get_or_insert_default();
    }

    /// Plans a fault for one of a party's next messages. A fault with a duration outlasts the
    /// session timeout.
    pub(crate) fn hurt(&self, party: usize, after: u64, fault: u64) {
        let planned = &mut self.net.lock().planned;
        planned.get_or_insert_default().push(Planned {
            party,
            after,
            fault,
        });
    }

    /// Returns the current round of [`sweep_steps`](crate::simulated::sweep_steps).
    pub(crate) fn round(&self) -> u64 {
        self.seed / FAULTS / STEPS
    }

    /// Opens a session for party 0 and plans one fault. The seed selects the fault and the message.
    pub(crate) async fn begin_steps(self: &Arc<World>) -> Client {
        self.plan();
        let client = self.connect(0).await;
        self.hurt(0, self.seed / FAULTS % STEPS, self.seed % FAULTS);
        let (world, mut states) = (self.clone(), client.session_events());
        tokio::spawn(async move {
            while let Some(state) = states.next().await {
                world.steps.lock().has_expired |= state == SessionState::Expired;
            }
        });
        client
    }

    /// Cancels any fault that has not occurred yet, because the party has finished.
    pub(crate) fn end_steps(&self) {
        self.net.lock().planned = Some(Vec::new());
    }

    pub(crate) fn steps(&self) -> Steps {
        *self.steps.lock()
    }

    /// Logs an event. The log is printed on failure and compared between runs of the same seed.
    pub(crate) fn note(&self, what: impl std::fmt::Display) {
        let at = self.start.elapsed().as_millis();
        self.log.lock().push(format!("{at:>7} {what}"));
    }

    pub(crate) fn log(&self) -> Vec<String> {
        self.log.lock().clone()
    }

    /// Opens a new session for a party.
    pub(crate) async fn connect(self: &Arc<World>, party: usize) -> Client {
        let world = self.clone();
        let dial = Dialer::new(move |_: &str| {
            let world = world.clone();
            async move { world.dial(party).await }
        });
        let options = Options {
            session_timeout: TIMEOUT,
            patience: STORM * 2,
            ..Options::default()
        };
        loop {
            let security = Security::default();
            let connected = Client::connect_through(&dial, "server", options.clone(), &security);
            match connected.await {
                Ok(client) => {
                    self.note(format_args!(
                        "{party} has session {:x}",
                        client.credentials().id
                    ));
                    return client;
                }
                Err(error) => self.note(format_args!("{party} has no session: {error}")),
            }
        }
    }

    async fn dial(self: Arc<World>, party: usize) -> io::Result<DuplexStream> {
        let alone = self.net.lock().alone.get(&party).copied();
        if alone.is_some_and(|until| until > Instant::now()) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (here, there) = duplex(1 << 20);
        tokio::spawn(async move { self.carry(party, there).await });
        Ok(here)
    }

    /// Carries bytes between a client and the server until the connection ends.
    async fn carry(&self, party: usize, stream: DuplexStream) {
        let (mut from_client, mut to_client) = split(stream);
        let (up, mut arrived) = mpsc::unbounded_channel::<Vec<u8>>();
        let (down, mut answers) = mpsc::unbounded_channel::<Vec<u8>>();
        let read = async move {
            let mut buffer = vec![0; 16 << 10];
            while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
                self.travel(party).await;
                if up.send(buffer[..count].to_vec()).is_err() {
                    break;
                }
            }
        };
        let serve = async {
            let (mut conn, bell) = self.server.accept();
            let mut input = Vec::new();
            loop {
                let mut fate = Fate::Arrives;
                tokio::select! {
                    biased;
                    bytes = arrived.recv() => match bytes {
                        Some(bytes) => {
                            input.extend(bytes);
                            fate = self.fate(party);
                        }
                        None => break,
                    },
                    () = bell.notified() => {}
                }
                if matches!(fate, Fate::Lost) {
                    break;
                }
                let is_slow = matches!(fate, Fate::Slow);
                let answer = self.server.receive(&mut conn, &mut input, is_slow);
                if matches!(fate, Fate::Unanswered | Fate::Slow) && answer.wrote {
                    self.note(format_args!("{party} gets no answer"));
                    break;
                }
                let _ = down.send(answer.bytes);
                if answer.closed {
                    // Data already sent is still delivered.
                    sleep(Duration::from_secs(1)).await;
                    break;
                }
            }
            conn.closed();
        };
        let write = async {
            while let Some(bytes) = answers.recv().await {
                self.travel(party).await;
                if let Some(until) = self.deaf_until(party) {
                    sleep_until(until.min(self.start + STORM)).await;
                    return;
                }
                if to_client.write_all(&bytes).await.is_err() {
                    return;
                }
            }
            pending().await
        };
        // The server detects the disconnect when `up` ends.
        let ended = async {
            tokio::select! {
                biased;
                () = read => {}
                () = write => {}
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = serve => {}
            () = ended => {}
        }
    }

    /// Waits for the simulated network latency.
    async fn travel(&self, party: usize) {
        let lag = match self.is_calm() {
            true => Duration::from_millis(1),
            false => {
                let dice = &mut self.net.lock().dice;
                let most = if dice.once_in(20) { 1000 } else { 20 };
                dice.within(Duration::from_millis(most))
            }
        };
        sleep(lag).await;
        loop {
            let silent = self.net.lock().silent.get(&party).copied();
            match silent {
                Some(until) if until > Instant::now() && !self.is_calm() => {
                    sleep_until(until.min(self.start + STORM)).await;
                }
                _ => return,
            }
        }
    }

    /// Returns when the party can receive again. Its connections then fail, because they lost data.
    fn deaf_until(&self, party: usize) -> Option<Instant> {
        let until = self.net.lock().deaf.get(&party).copied();
        until.filter(|until| *until > Instant::now() && !self.is_calm())
    }

    /// Decides what happens to a message from a client.
    fn fate(&self, party: usize) -> Fate {
        if self.is_calm() {
            return Fate::Arrives;
        }
        let net = &mut *self.net.lock();
        let (fault, lasts) = match &mut net.planned {
            Some(planned) => {
                let Some(at) = planned.iter().position(|one| one.party == party) else {
                    return Fate::Arrives;
                };
                if planned[at].after > 0 {
                    planned[at].after -= 1;
                    return Fate::Arrives;
                }
                let fault = planned.remove(at).fault;
                self.steps.lock().is_hurt = true;
                // The client gives up after 4/3 of the timeout, and the server a little later.
                let timeouts = if fault == DEAF { 1.4 } else { 3.0 };
                (fault, TIMEOUT.mul_f64(timeouts))
            }
            None if !net.dice.once_in(net.rarity) => return Fate::Arrives,
            // The duration is often shorter than the session timeout, and often longer.
            None => {
                let most = TIMEOUT * net.dice.of(&[1, 6]) / 2;
                (net.dice.below(FAULTS), net.dice.within(most))
            }
        };
        let until = Instant::now() + lasts;
        match fault {
            0 => {
                self.note(format_args!("{party} is cut off"));
                Fate::Lost
            }
            1 => Fate::Unanswered,
            6 => Fate::Slow,
            2 | 3 => {
                net.alone.insert(party, until.min(self.start + STORM));
                self.note(format_args!("{party} is cut off for {lasts:?}"));
                match fault {
                    2 => Fate::Lost,
                    _ => Fate::Unanswered,
                }
            }
            DEAF => {
                net.deaf.insert(party, until);
                self.note(format_args!("{party} hears nothing for {lasts:?}"));
                Fate::Arrives
            }
            _ => {
                net.silent.insert(party, until);
                self.note(format_args!("{party} is not heard for {lasts:?}"));
                Fate::Arrives
            }
        }
    }
}
