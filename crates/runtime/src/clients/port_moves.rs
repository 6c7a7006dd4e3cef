//! Decides which client ports move, open or close when this server's `server.N` line changes.

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use zooid_config::{ClientAddress, ClientAddresses, Config, Member};

use crate::net::listen::normalise_host;

/// A port's new address, or `None` to close it, and a sender to drop when that is done.
pub(super) type PortMove = (Option<ClientAddress>, oneshot::Sender<()>);

type MoveSender = UnboundedSender<PortMove>;

/// Passes each change of the line's client part to the ports that it affects.
pub(super) async fn dispatch(
    config: &Config,
    mut lines: UnboundedReceiver<ClientAddresses>,
    move_client: MoveSender,
    move_secure: MoveSender,
) {
    let own = config.my_id.zip(config.membership.as_ref());
    let own = own.and_then(|(id, membership)| membership.members.get(&id));
    let listed = own.and_then(Member::plaintext_client);
    let mut client = ClientPort::new(
        config.client_port_address.as_deref(),
        config.client_port,
        listed,
        move_client,
    );
    let listed = own.and_then(Member::secure_client);
    let mut secure = (config.clients_tls.as_ref())
        .map(|tls| ClientPort::new(tls.address.as_deref(), tls.port, listed, move_secure));
    while let Some(line) = lines.recv().await {
        // A port closes first, because the other one may take over its number.
        if let (Some(port), None) = (&mut secure, &line.secure) {
            port.follow(None).await;
        }
        client.follow(line.plaintext).await;
        match (&mut secure, line.secure) {
            (Some(port), listed) => port.follow(listed).await,
            (None, Some(listed)) => tracing::error!(
                port = listed.port,
                "cannot open the TLS port in the membership, because this server started without client TLS: \
                 set ssl.keyStore.location and ssl.trustStore.location, and restart it"
            ),
            (None, None) => {}
        }
    }
}

struct ClientPort {
    address: Option<ClientAddress>,
    /// Whether only `zoo.cfg` had the port at startup. It then stays open if the line omits it.
    is_static: bool,
    moves: MoveSender,
}

impl ClientPort {
    fn new(
        host: Option<&str>,
        port: Option<u16>,
        listed: Option<ClientAddress>,
        moves: MoveSender,
    ) -> ClientPort {
        let host = host.unwrap_or("0.0.0.0").to_owned();
        ClientPort {
            address: port.map(|port| ClientAddress { host, port }),
            is_static: port.is_some() && listed.is_none(),
            moves,
        }
    }

    async fn follow(&mut self, listed: Option<ClientAddress>) {
        let endpoint = |it: &ClientAddress| (normalise_host(&it.host), it.port);
        let has_changed = listed.as_ref().map(endpoint) != self.address.as_ref().map(endpoint);
        if has_changed && (listed.is_some() || !self.is_static) {
            self.address.clone_from(&listed);
            let (done, is_done) = oneshot::channel();
            // The send fails only when the server is shutting down.
            let _ = self.moves.send((listed, done));
            let _ = is_done.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn only_another_address_moves_the_port() {
        for (host, is_moved) in [("0:0:0:0:0:0:0:1", false), ("::2", true)] {
            let (moves, mut received) = unbounded_channel();
            let mut port = ClientPort::new(Some("::1"), Some(2181), None, moves);
            let listed = ClientAddress {
                host: host.into(),
                port: 2181,
            };
            let follow = async move { port.follow(Some(listed)).await };
            let ((), has_moved) = tokio::join!(follow, async { received.recv().await.is_some() });
            assert_eq!(has_moved, is_moved, "{host}");
        }
    }
}
