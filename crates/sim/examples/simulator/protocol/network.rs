//! The connections between the servers, and what is in flight on them.

use zooid_zab::{ConnId, Sid};

use super::server::{Event, Packet, Port};

/// One direction of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Stream {
    pub(super) from: Sid,
    pub(super) to: Sid,
    pub(super) port: Port,
    /// The recipient's ID of the connection.
    conn: ConnId,
    /// The sender's ID, until either side has closed it.
    remote: Option<ConnId>,
    pub(super) events: Vec<Event>,
    /// Whether the first event is late.
    pub(super) is_held: bool,
}

/// The streams whose recipient has the connection open, ordered by recipient and ID.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Network {
    pub(super) streams: Vec<Stream>,
    pub(super) partition: Option<Partition>,
}

/// Separates one server from the others. Their streams stall, and lose nothing, as with TCP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Partition {
    pub(super) isolated: Sid,
    pub(super) since_ms: u64,
}

impl Partition {
    fn separates(self, stream: &Stream) -> bool {
        stream.from == self.isolated || stream.to == self.isolated
    }
}

impl Network {
    pub(super) fn dial(&mut self, from: Sid, conn: ConnId, to: Sid, port: Port, is_up: bool) {
        let stream = |(from, to), conn, remote, event| Stream {
            from,
            to,
            port,
            conn,
            remote,
            events: vec![event],
            is_held: false,
        };
        if is_up {
            // The lowest free ID, so that earlier connections leave no trace.
            let first = from.unsigned_abs() * 100 + u64::from(port == Port::Quorum) * 50;
            let mut ids = (first..).map(ConnId::accepted);
            let accepted = ids.find(|&id| self.position(to, id).is_none());
            let accepted = accepted.expect("the range is open");
            self.streams.extend([
                stream(
                    (from, to),
                    accepted,
                    Some(conn),
                    Event::Accepted(accepted, port),
                ),
                stream((to, from), conn, Some(accepted), Event::Dialed(conn)),
            ]);
        } else {
            (self.streams).push(stream((to, from), conn, None, Event::Closed(conn)));
        }
        self.streams.sort_by_key(|it| (it.to, it.conn));
    }

    pub(super) fn send(&mut self, from: Sid, conn: ConnId, packet: Packet) {
        if let Some(stream) = self.outgoing(from, conn) {
            stream.events.push(Event::Received(stream.conn, packet));
        }
    }

    pub(super) fn close(&mut self, from: Sid, conn: ConnId) {
        if let Some(stream) = self.outgoing(from, conn) {
            stream.remote = None;
            stream.events.push(Event::Closed(stream.conn));
        }
        self.streams.retain(|it| (it.to, it.conn) != (from, conn));
    }

    /// The streams whose next event can arrive, with their indices.
    pub(super) fn deliverable(&self) -> impl Iterator<Item = (usize, &Stream)> + Clone {
        let is_stalled = |stream| self.partition.is_some_and(|it| it.separates(stream));
        let streams = self.streams.iter().enumerate();
        streams.filter(move |&(_, stream)| !stream.events.is_empty() && !is_stalled(stream))
    }

    /// Ends the partition. What it has stalled arrives on the port `first`, and is late on the other.
    pub(super) fn heal(&mut self, first: Port) {
        let partition = self.partition.take().expect("a partition exists");
        for stream in self.streams.iter_mut().filter(|it| partition.separates(it)) {
            stream.is_held = stream.port != first && !stream.events.is_empty();
        }
    }

    /// Takes the next event of a stream.
    pub(super) fn take(&mut self, index: usize) -> Event {
        self.streams[index].is_held = false;
        let event = self.streams[index].events.remove(0);
        if matches!(event, Event::Closed(_)) {
            self.streams.remove(index);
        }
        event
    }

    /// Resets the connections that match `is_affected`. What is in flight is lost.
    pub(super) fn reset(&mut self, is_affected: impl Fn(Sid, Sid) -> bool) {
        let streams = self.streams.iter_mut();
        for stream in
            streams.filter(|it| is_affected(it.from, it.to) || is_affected(it.to, it.from))
        {
            (stream.remote, stream.is_held) = (None, false);
            stream.events = vec![Event::Closed(stream.conn)];
        }
    }

    pub(super) fn crash(&mut self, sid: Sid) {
        self.reset(|from, _| from == sid);
        self.streams.retain(|it| it.to != sid);
    }

    fn position(&self, sid: Sid, conn: ConnId) -> Option<usize> {
        (self.streams.iter()).position(|it| (it.to, it.conn) == (sid, conn))
    }

    fn outgoing(&mut self, from: Sid, conn: ConnId) -> Option<&mut Stream> {
        (self.streams.iter_mut()).find(|it| (it.from, it.remote) == (from, Some(conn)))
    }
}
