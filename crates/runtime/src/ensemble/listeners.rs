//! Binds a member's ports and updates them when the membership changes.

use super::loopback;
use super::peer_network::PeerNetwork;
use crate::net::listen::{BoundPort, RejectingListener, listen, normalise_host};
use crate::state::error::StartError;
use crate::tasks::inbox::{ListenAddress, MemberInput};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::AbortHandle;
use zooid_config::{ClientAddresses, EnsembleConfig, Membership, Role};
use zooid_zab::{Port, Sid};

/// The interval between bind attempts, as in Java.
const BIND_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A member's listeners for other members, and the channel that moves its client port.
pub struct MemberListeners {
    net: PeerNetwork,
    settings: EnsembleConfig,
    /// The next ID for an accepted connection.
    next: Arc<AtomicUsize>,
    open: BTreeMap<ListenAddress, AbortHandle>,
    membership: Membership,
    is_leading: bool,
    /// The client address according to the membership.
    client: ClientAddresses,
    moves: UnboundedSender<ClientAddresses>,
}

/// Member ports that are bound but reset connections until [`MemberListeners::open`].
pub type BoundPorts = BTreeMap<ListenAddress, RejectingListener>;

/// Binds a member's ports before its data is opened. Startup fails if, after the configured number
/// of attempts, every port of one kind is held by another program or has another machine's address.
/// A clone therefore exits before it has contacted a member. Other failures, such as a name that
/// does not resolve yet, are left for [`MemberListeners::open`] to retry.
pub async fn bind(
    membership: &Membership,
    settings: &EnsembleConfig,
) -> Result<BoundPorts, StartError> {
    // As in Java, a member that retries forever follows a leader meanwhile.
    let blocks_start = |error: &io::Error| match error.kind() {
        io::ErrorKind::AddrNotAvailable => settings.bind_attempts.is_some(),
        kind => kind == io::ErrorKind::AddrInUse,
    };
    let mut bound = BoundPorts::new();
    let mut made = 0;
    loop {
        made += 1;
        let mut taken = Vec::new();
        for place in listen_addresses(membership, settings, false) {
            if bound.contains_key(&place) {
                continue;
            }
            let port = BoundPort::new(place.1.as_deref(), place.2).await;
            match port.and_then(BoundPort::refuse) {
                Ok(port) => drop(bound.insert(place, port)),
                Err(error) if blocks_start(&error) => taken.push((place, error)),
                Err(_) => {}
            }
        }
        // The observer master port is optional: see `MemberListeners::accept`.
        let needed = |place: &ListenAddress| {
            place.0 != Port::ObserverMaster && !bound.keys().any(|other| other.0 == place.0)
        };
        let Some((place, source)) = taken.into_iter().find(|(place, _)| needed(place)) else {
            return Ok(bound);
        };
        if settings.bind_attempts == Some(made) {
            return Err(cannot_bind(&place, source));
        }
        if made == 1 {
            warn_of(&place, settings.bind_attempts, &source);
        }
        tokio::time::sleep(BIND_RETRY_INTERVAL).await;
    }
}

impl MemberListeners {
    /// Starts accepting on the member ports, binding those that are not in `bound`. The `client`
    /// address is already open, and changes to it are sent to `moves`. A failed bind is retried:
    /// see [`MemberListeners::on_bind_failed`].
    pub fn open(
        membership: &Membership,
        ensemble: &EnsembleConfig,
        net: PeerNetwork,
        client: ClientAddresses,
        moves: UnboundedSender<ClientAddresses>,
        mut bound: BoundPorts,
    ) -> MemberListeners {
        let mut ports = MemberListeners {
            net,
            settings: ensemble.clone(),
            next: Arc::default(),
            open: BTreeMap::new(),
            membership: membership.clone(),
            is_leading: false,
            client,
            moves,
        };
        ports.update_known_hosts(membership);
        for place in listen_addresses(membership, ensemble, false) {
            let bound = bound.remove(&place);
            ports.accept(place, bound, ensemble.bind_attempts);
        }
        ports
    }

    fn accept(
        &mut self,
        place: ListenAddress,
        bound: Option<RejectingListener>,
        attempts: Option<u32>,
    ) {
        let (net, next) = (self.net.clone(), self.next.clone());
        // A Java follower that cannot bind this port starts a new election and retries forever.
        let attempts = attempts.filter(|_| place.0 != Port::ObserverMaster);
        let accepting = accept(net, place.clone(), next, bound, attempts);
        let accepting = tokio::spawn(accepting).abort_handle();
        self.open.insert(place, accepting);
    }

    /// Handles a port whose bind attempts are exhausted. As in Java, this is fatal unless a port of
    /// the same kind remains on another address.
    pub fn on_bind_failed(
        &mut self,
        place: &ListenAddress,
        source: io::Error,
    ) -> Result<(), StartError> {
        self.open.remove(place);
        if self.open.keys().any(|other| other.0 == place.0) {
            return Ok(());
        }
        Err(cannot_bind(place, source))
    }

    /// Applies this server's entry in a new membership. Established connections stay open. A server
    /// that was removed keeps its ports, because it still follows the leader.
    pub fn follow(&mut self, membership: &Membership) {
        self.update_known_hosts(membership);
        let Some(own) = membership.members.get(&self.settings.sid) else {
            return;
        };
        if let Some(client) = &own.client
            && *client != self.client
        {
            self.client = client.clone();
            // The send fails only when the server is shutting down.
            let _ = self.moves.send(client.clone());
        }
        self.membership = membership.clone();
        self.update_listeners();
    }

    /// Binds or releases a quorum port that this member shares with another.
    pub(crate) fn set_leading(&mut self, is_leading: bool) {
        let addresses = |is_leading| listen_addresses(&self.membership, &self.settings, is_leading);
        let has_changed = addresses(is_leading) != addresses(self.is_leading);
        self.is_leading = is_leading;
        if has_changed {
            self.update_listeners();
        }
    }

    fn update_listeners(&mut self) {
        let places = listen_addresses(&self.membership, &self.settings, self.is_leading);
        self.open.retain(|place, accepting| {
            let stays = places.contains(place);
            if !stays {
                accepting.abort();
            }
            stays
        });
        for place in places {
            if !self.open.contains_key(&place) {
                self.accept(place, None, None);
            }
        }
    }

    /// Updates the known hosts and the DNS cache for a membership.
    fn update_known_hosts(&self, membership: &Membership) {
        // The reachability timeout applies to new connections only if there is another address to
        // try.
        let mut members = membership.members.values();
        let several = members.any(|one| one.addresses.len() > 1);
        self.net.several.store(several, Ordering::Relaxed);
        let hosts = other_hosts(membership, self.settings.sid);
        self.net.entrance.hosts.follow(hosts);
        self.net.names.follow(self.net.entrance.hosts.all());
        if self.net.entrance.requires_handshake() {
            for sid in self.net.entrance.hosts.unnamed() {
                tracing::warn!(
                    sid,
                    "member has only a wildcard address, so its host name cannot be verified: put its host \
                     into its server.N line"
                );
            }
        }
    }
}

/// The hosts of all members except `own`.
pub fn other_hosts(membership: &Membership, own: Sid) -> BTreeMap<Sid, Vec<String>> {
    let others = membership
        .members
        .values()
        .filter(|member| member.id != own);
    let hosts = others.map(|member| {
        let hosts = member.addresses.iter().map(|address| address.host.clone());
        (member.id, hosts.collect())
    });
    hosts.collect()
}

fn listen_addresses(
    membership: &Membership,
    settings: &EnsembleConfig,
    is_leading: bool,
) -> Vec<ListenAddress> {
    let own = membership.members.get(&settings.sid);
    let mut places = Vec::new();
    for address in own.map_or(&[][..], |own| &own.addresses) {
        let host = (!settings.listen_on_all).then(|| normalise_host(&address.host));
        // Java binds the quorum port only to lead, so members on one host may have the same one.
        let others = membership
            .members
            .values()
            .filter(|it| it.id != settings.sid);
        let is_shared = (others.flat_map(|it| &it.addresses))
            .any(|it| it.host == address.host && it.quorum_port == address.quorum_port);
        if is_leading || !is_shared {
            places.push((Port::Quorum, host.clone(), address.quorum_port));
        }
        places.push((Port::Election, host.clone(), address.election_port));
        let votes = own.is_some_and(|own| own.role == Role::Participant);
        if votes && settings.observer_master_port != 0 {
            places.push((Port::ObserverMaster, host, settings.observer_master_port));
        }
    }
    // When listening on all addresses, several entries map to the same port.
    places.sort_unstable();
    places.dedup();
    places
}

fn cannot_bind(place: &ListenAddress, source: io::Error) -> StartError {
    let address = format!("{}:{}", host_of(place), place.2);
    StartError::MemberPort { address, source }
}

fn warn_of(place: &ListenAddress, attempts: Option<u32>, error: &io::Error) {
    tracing::warn!(
        host = host_of(place),
        port = place.2,
        attempts,
        %error,
        "cannot bind this member's address yet; check its `server.N` line"
    );
}

fn host_of(place: &ListenAddress) -> &str {
    place.1.as_deref().unwrap_or("*")
}

/// Binds an address, with retries, and accepts members on it. `attempts` includes the first one.
async fn accept(
    net: PeerNetwork,
    mut place: ListenAddress,
    next: Arc<AtomicUsize>,
    mut bound: Option<RejectingListener>,
    mut attempts: Option<u32>,
) {
    let mut made = 1;
    loop {
        let listener = match bound.take() {
            Some(bound) => bound.open().await,
            None => listen(place.1.as_deref(), place.2, 0).await,
        };
        let error = match listener {
            Ok(listener) if loopback::is_accidental(place.1.as_deref(), &listener) => {
                tokio::select! {
                    () = net.clone().accept(listener, place.0, next.clone()) => return,
                    peer = loopback::remote_peer(&net.entrance.hosts) => tracing::info!(
                        host = host_of(&place),
                        port = place.2,
                        peer,
                        "listening on all addresses, because this member's name resolves to loopback and a peer is remote"
                    ),
                }
                (place.1, attempts, made) = (None, None, 1);
                continue;
            }
            Ok(listener) => return net.accept(listener, place.0, next).await,
            Err(error) => error,
        };
        if attempts == Some(made) {
            let given_up = MemberInput::PortGivenUp(place, error);
            let _ = net.core.send(given_up);
            return;
        }
        if made == 1 {
            warn_of(&place, attempts, &error);
        }
        tokio::time::sleep(BIND_RETRY_INTERVAL).await;
        made = made.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use zooid_ports::{free_port, free_ports};

    use super::*;
    use crate::ensemble::peer_auth::PeerAuthenticator;
    use crate::tasks::inbox::PeerEvent;
    use crate::tasks::peer_connection::PeerConnHandle;
    use tokio::io::AsyncReadExt;
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
    use zooid_config::{Config, ConfigSources};
    use zooid_node::{ClockReading, ServerState};
    use zooid_store::{DataDirs, OsFileSystem};
    use zooid_tree::{Tree, TreeOptions};

    const MEMBER: &str = "initLimit=5\nsyncLimit=2\nmultiAddress.enabled=true\nserver.2=b:1:2\n";

    /// Returns the ports of server 1 and the inbox of its core.
    fn ports(lines: &str) -> (MemberListeners, UnboundedReceiver<MemberInput>) {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("myid"), "1").unwrap();
        let text = format!("dataDir={}\n{MEMBER}{lines}", dir.path().display());
        let config = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = config.unwrap_or_else(|error| panic!("{error}")).config;
        let (core, inputs) = unbounded_channel();
        let settings = config.settings.clone();
        let net = PeerNetwork {
            core,
            shared: Arc::new(ServerState::new(
                settings,
                Tree::new(TreeOptions::default()),
                ClockReading::default(),
            )),
            dirs: DataDirs::new(dir.path(), None),
            files: Arc::new(OsFileSystem),
            names: Arc::default(),
            entrance: PeerAuthenticator::default(),
            keep_alive: false,
            reachability: None,
            several: Arc::default(),
        };
        let client = ClientAddresses::from(zooid_config::ClientAddress {
            host: "0.0.0.0".into(),
            port: 0,
        });
        let ensemble = config.ensemble.unwrap();
        let members = config.membership.unwrap();
        let moves = unbounded_channel().0;
        let bound = BoundPorts::new();
        let ports = MemberListeners::open(&members, &ensemble, net, client, moves, bound);
        (ports, inputs)
    }

    /// Occupies a port on a local address.
    fn taken(host: &str) -> (std::net::TcpListener, u16) {
        let port = free_port();
        (std::net::TcpListener::bind((host, port)).unwrap(), port)
    }

    /// Connects until this member accepts.
    async fn reached(host: &str, port: u16, inputs: &mut UnboundedReceiver<MemberInput>) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
        loop {
            let _connected = tokio::net::TcpStream::connect((host, port)).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
            match inputs.try_recv() {
                Ok(MemberInput::Peer(_)) => return,
                Ok(MemberInput::PortGivenUp(place, error)) => panic!("{place:?}: {error}"),
                Ok(_) => panic!("only ports are open"),
                Err(_) => assert!(tokio::time::Instant::now() < deadline, "not accepted"),
            }
        }
    }

    async fn given_up(
        ports: &mut MemberListeners,
        inputs: &mut UnboundedReceiver<MemberInput>,
    ) -> Option<u8> {
        match inputs.recv().await {
            Some(MemberInput::PortGivenUp(place, error)) => {
                let given_up = ports.on_bind_failed(&place, error);
                given_up.err().map(|error| error.exit_code())
            }
            _ => panic!("a port cannot be bound"),
        }
    }

    #[tokio::test]
    async fn a_member_that_cannot_bind_exits() {
        let (_held, taken) = taken("127.0.0.1");
        let free = free_port();
        for lines in [
            format!("server.1=127.0.0.1:{free}:{taken}"),
            format!("server.1=127.0.0.1:{taken}:{free}"),
        ] {
            let (mut ports, mut inputs) = ports(&format!("{lines}\nelectionPortBindRetry=1"));
            assert_eq!(given_up(&mut ports, &mut inputs).await, Some(14), "{lines}");
        }
    }

    #[tokio::test]
    async fn a_respelled_address_keeps_its_listeners() {
        let [q, e] = free_ports();
        let (mut ports, _inputs) = ports(&format!("server.1=[::1]:{q}:{e}"));
        let tasks =
            |ports: &MemberListeners| Vec::from_iter(ports.open.values().map(AbortHandle::id));
        let before = tasks(&ports);
        let respelled = format!("server.1=[0:0:0:0:0:0:0:1]:{q}:{e}");
        ports.follow(&Membership::parse(&respelled, false).unwrap());
        assert_eq!(tasks(&ports), before);
    }

    #[tokio::test]
    async fn one_address_is_enough() {
        let (_held, taken) = taken("127.0.0.1");
        let [q, e] = free_ports();
        let (mut ports, mut inputs) = ports(&format!(
            "server.1=127.0.0.1:{}:{taken}|127.0.0.2:{q}:{e}\nelectionPortBindRetry=1",
            free_port()
        ));
        assert_eq!(given_up(&mut ports, &mut inputs).await, None);
        reached("127.0.0.2", e, &mut inputs).await;
    }

    #[tokio::test]
    async fn a_port_that_becomes_free_is_used() {
        let (held, port) = taken("127.0.0.1");
        let line = format!("server.1=127.0.0.1:{}:{port}", free_port());
        let (ports, mut inputs) = ports(&format!("{line}\nelectionPortBindRetry=0"));
        // One yield is enough for the first attempt, because a literal address needs no lookup.
        tokio::task::yield_now().await;
        drop(held);
        reached("127.0.0.1", port, &mut inputs).await;
        drop(ports);
    }

    #[tokio::test]
    async fn a_port_for_observers_does_not_end_a_voter() {
        let host = "127.0.0.3";
        let ((held, port), [q, e]) = (taken(host), free_ports());
        let (ports, mut inputs) = ports(&format!(
            "server.1={host}:{q}:{e}\nelectionPortBindRetry=1\nobserverMasterPort={port}"
        ));
        tokio::task::yield_now().await;
        drop(held);
        reached(host, port, &mut inputs).await;
        drop(ports);
    }

    /// Returns a peer connected to a member's quorum port, and the member's handle.
    async fn connected(host: &str) -> (tokio::net::TcpStream, PeerConnHandle, MemberListeners) {
        let [q, e] = free_ports();
        let (ports, mut inputs) = ports(&format!("server.1={host}:{q}:{e}"));
        let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
        let peer = loop {
            match tokio::net::TcpStream::connect((host, q)).await {
                Ok(peer) => break peer,
                Err(error) => assert!(tokio::time::Instant::now() < deadline, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let Some(MemberInput::Peer(PeerEvent::Accepted(_, _, handle))) = inputs.recv().await else {
            panic!("the peer is accepted");
        };
        (peer, handle, ports)
    }

    #[tokio::test]
    async fn direct_writes_bypass_the_writer_and_preserve_order() {
        let (mut peer, mut handle, _ports) = connected("127.0.0.5").await;
        let mut direct = 0;
        for number in 0..9_u32 {
            handle.send(number.to_be_bytes().to_vec());
            handle.flush();
            direct += u32::from(!handle.is_busy());
            assert_eq!(peer.read_u32().await.unwrap(), number);
        }
        assert!(direct > 0);

        // 16 MiB exceeds the socket buffers.
        const MANY: u32 = 4 << 20;
        handle.send((0..MANY).flat_map(u32::to_be_bytes).collect());
        handle.flush();
        assert!(handle.is_busy());
        for number in MANY..MANY + 9 {
            handle.send(number.to_be_bytes().to_vec());
            handle.flush();
        }
        let mut arrived = vec![0; 4 * (MANY as usize + 9)];
        peer.read_exact(&mut arrived).await.unwrap();
        assert!((0..MANY + 9).flat_map(u32::to_be_bytes).eq(arrived));
    }

    #[tokio::test]
    async fn queued_output_is_freed_with_its_connection() {
        let (mut peer, mut handle, _ports) = connected("127.0.0.4").await;
        const MUCH: usize = 64 << 20;
        handle.send(vec![0; MUCH]);
        handle.flush();
        // The core may hold on to this metadata indefinitely after the connection ends.
        let about = handle.abort();
        let reading = async {
            let (mut all, mut buffer) = (0, vec![0; 1 << 20]);
            loop {
                match peer.read(&mut buffer).await {
                    Ok(0) | Err(_) => return all,
                    Ok(read) => all += read,
                }
            }
        };
        let read = tokio::time::timeout(Duration::from_secs(60), reading).await;
        assert!(read.expect("the connection is closed") < MUCH);
        assert!(about.peer().contains("quorum port"));
    }

    #[tokio::test]
    async fn a_closed_connection_waits_a_moment_for_its_last_bytes() {
        let (mut peer, mut handle, _ports) = connected("127.0.0.6").await;
        handle.send(b"last words".to_vec());
        handle.close();
        let mut heard = Vec::new();
        peer.read_to_end(&mut heard).await.unwrap();
        assert_eq!(heard, b"last words");

        // This peer hangs: it stays connected but reads nothing.
        let (_peer, mut handle, _ports) = connected("127.0.0.7").await;
        handle.send(vec![0; 64 << 20]);
        // The writer holds the backlog, like the queued output, until it exits.
        let backlog = Arc::downgrade(&handle.backlog);
        handle.close();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
        while backlog.strong_count() > 0 {
            assert!(tokio::time::Instant::now() < deadline, "it still writes");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    #[test]
    fn all_ports_are_opened_on_all_addresses() {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        let _entered = runtime.enter();
        // Any ports will do, because nothing connects and a failed bind is retried.
        let line = "server.1=127.0.0.1:61881:61883|127.0.0.2:61882:61884";
        let places = |lines: &str| {
            let (ports, _) = ports(&format!("{line}\n{lines}"));
            let places = ports.open.keys().map(|place| place.2);
            let mut places: Vec<u16> = places.collect();
            places.sort_unstable();
            places
        };
        let all = [61_881, 61_882, 61_883, 61_884];
        assert_eq!(places(""), all);
        assert_eq!(places("quorumListenOnAllIPs=true"), all);
    }
}
