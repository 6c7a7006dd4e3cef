//! Checks each frame that a simulated client receives.
//!
//! The rules of [`committed`](crate::ensemble::check::committed) and
//! [`watches`](crate::ensemble::check::watches) apply to every connection. These apply where the
//! server and its leader have fast failover:
//!
//! - F1: no connected client trusts a session whose expiry is committed.
//! - F2: a `sync` reflects everything that was committed before it was sent. With linearizable
//!   reads, so does a read.
//! - F3: a handshake reports a session as expired only after its end is committed.

use std::fmt::Display;

use zooid_proto::client::{
    ConnectResponse, GetDataResponse, MultiHeader, ReplyHeader, WatcherEvent, xid,
};
use zooid_proto::records::Stat;
use zooid_proto::zxid::epoch;
use zooid_proto::{ErrorCode, Jute, Reader};

use super::clients::{
    ClientLibrary, Connection, Delivery, PendingRequest, RequestKind, ServerTerm,
};
use super::{Event, Simulation};
use crate::ensemble::check::clients as check;
use crate::ensemble::check::committed::{
    CommittedTxn, KeyChange, NodeState, WriteResult, key_of, writer_of,
};
use crate::ensemble::check::watches::Watch;

/// A reply, with the request that it answers.
struct Reply<'r> {
    request: PendingRequest,
    header: ReplyHeader,
    body: Reader<'r>,
    session: i64,
    server: usize,
    /// The last zxid that the client had seen before.
    seen: i64,
    /// Whether the guarantees of fast failover apply to the connection.
    has_fast_failover: bool,
}

fn undecodable(error: impl Display) -> String {
    format!("cannot decode a frame: {error}")
}

impl Simulation {
    /// Sends a server's frames to a client, and then its close if `closes`.
    pub(super) fn send_to_client(
        &mut self,
        c: usize,
        frames: Vec<u8>,
        term: ServerTerm,
        closes: bool,
    ) {
        if let Some(script) = &mut self.script {
            script.clients[c].is_closed = closes;
            return script.clients[c].received.extend(frames);
        }
        let delay_us = self.client_delay_us(c);
        let due_us = self.now_us + delay_us;
        self.connection(c).in_transit.push_back(Delivery {
            due_us,
            frames,
            term,
            closes,
        });
        match delay_us {
            0 => self.deliver_to_client(c),
            _ => self.at(due_us, Event::Delivery(c)),
        }
    }

    /// Passes the deliveries that are due to a client, in the order in which they were sent.
    pub(super) fn deliver_to_client(&mut self, c: usize) {
        while let Some(connection) = &mut self.clients[c].connection
            && connection
                .in_transit
                .front()
                .is_some_and(|next| next.due_us <= self.now_us)
            && let Some(delivery) = connection.in_transit.pop_front()
        {
            self.client_receives(c, &delivery.frames, delivery.term);
            if delivery.closes {
                self.connection_lost(c, "the server closed it");
            }
        }
    }

    fn client_receives(&mut self, c: usize, mut frames: &[u8], term: ServerTerm) {
        while let Some((length, rest)) = frames.split_first_chunk() {
            let (frame, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
            frames = rest;
            let checked = self.receive_frame(c, Reader::new(frame), term);
            if let Err(error) = checked.and_then(|()| self.check_trust(c)) {
                return self.fail(format!("client {c}: {error}"));
            }
        }
        self.set_client_timer(c);
    }

    fn connection(&mut self, c: usize) -> &mut Connection {
        let connection = self.clients[c].connection.as_mut();
        connection.expect("the client is connected")
    }

    fn receive_frame(
        &mut self,
        c: usize,
        mut body: Reader<'_>,
        term: ServerTerm,
    ) -> Result<(), String> {
        let client = &mut self.clients[c];
        let connection = client.connection.as_mut().expect("the client is connected");
        connection.received_us = self.now_us;
        let server = connection.server;
        let Some(first_term) = connection.term else {
            let response = ConnectResponse::read(&mut body).map_err(undecodable)?;
            return self.receive_handshake(c, &response, term);
        };
        let header = ReplyHeader::read(&mut body).map_err(undecodable)?;
        let restores = connection
            .pending
            .front()
            .is_some_and(|next| next.kind == RequestKind::SetWatches);
        if header.xid == xid::NOTIFICATION && restores {
            let event = WatcherEvent::read(&mut body).map_err(undecodable)?;
            let key = event.path.as_deref().and_then(key_of);
            connection.watches.replay(
                key.ok_or("W2: an event for a node without a watch")?,
                event.kind,
            );
            self.count_coverage("a restored watch that fired at once");
            return Ok(());
        }
        if header.xid == xid::AUTH {
            return match header.err {
                0 => Ok(()),
                err => Err(format!("C7: authentication failed with {err}")),
            };
        }
        self.committed.check_visible(header.zxid)?;
        let (changes, zxid) = (self.committed.changes(), header.zxid);
        if header.xid == xid::NOTIFICATION {
            let event = WatcherEvent::read(&mut body).map_err(undecodable)?;
            // A recursive watch also reports nodes that the model does not track.
            if let Some(key) = event.path.as_deref().and_then(key_of) {
                let (event, owner) = (event.kind, self.committed.owner(key, zxid));
                (connection.watches).event(
                    changes,
                    KeyChange {
                        zxid,
                        key,
                        event,
                        owner,
                    },
                )?;
                self.count_coverage(match term == first_term {
                    true => "a watch event",
                    false => "a watch event after an election",
                });
            }
            self.log_event(|| format!("client {c} receives an event at {zxid:x}"));
            return Ok(());
        }
        connection.watches.reply(changes, zxid)?;
        if header.xid == xid::PING {
            connection.open_pings = (connection.open_pings.checked_sub(1))
                .ok_or("a ping reply that no ping has asked for")?;
            self.log_event(|| format!("client {c} receives a ping reply"));
            return Ok(());
        }
        let request = connection.pending.pop_front();
        let Some(request) = request.filter(|request| request.xid == header.xid) else {
            let (got, asked) = (header.xid, request.map(|request| request.xid));
            return Err(format!(
                "request {asked:?} received the reply for request {got}"
            ));
        };
        let (session, _) = client.session.ok_or("a reply after the session ended")?;
        let seen = std::mem::replace(&mut client.last_zxid_seen, zxid);
        self.log_event(|| format!("client {c} receives {}: {header:x?}", request.id));
        if term != first_term {
            self.count_coverage(match term.epoch == first_term.epoch {
                true => "a reply on a connection kept within an epoch",
                false => "a reply on a connection kept across an election",
            });
        }
        check::read(zxid, seen)?;
        self.sessions.answered(session, request.id as i32, zxid)?;
        let reply = Reply {
            request,
            header,
            body,
            session,
            server,
            seen,
            has_fast_failover: first_term.has_fast_failover,
        };
        match request.kind {
            RequestKind::Read(key, watch) => self.receive_read(c, reply, key, watch),
            RequestKind::Sync => self.receive_sync(c, &reply),
            RequestKind::AddWatch(watch) if header.err == 0 => {
                self.connection(c).watches.add(watch);
                Ok(())
            }
            RequestKind::SetWatches if header.err == 0 => {
                let client = &mut self.clients[c];
                let lost = std::mem::take(&mut client.lost_watches);
                let connection = client.connection.as_mut().expect("the client is connected");
                connection
                    .watches
                    .restore(&lost, &self.committed, seen, zxid)
            }
            RequestKind::AddWatch(_) | RequestKind::SetWatches => {
                Err(format!("{:?} failed with {}", request.kind, header.err))
            }
            _ => self.receive_write_reply(c, reply, term),
        }
    }

    fn receive_handshake(
        &mut self,
        c: usize,
        response: &ConnectResponse,
        term: ServerTerm,
    ) -> Result<(), String> {
        let id = response.session_id;
        self.log_event(|| format!("client {c} has session {id:x}"));
        let connection = self.connection(c);
        connection.term = Some(term);
        let committed_at_connect = connection.committed_at_connect;
        let client = &mut self.clients[c];
        let session = (id != 0).then_some((id, response.password));
        let requested = std::mem::replace(&mut client.session, session);
        let is_in_doubt = std::mem::take(&mut client.is_in_doubt);
        if requested != session {
            client.lost_watches.clear();
        }
        if id != 0 {
            self.committed.authenticate(id, client.user);
            self.queue_preamble(c);
        }
        let Some((requested, _)) = requested else {
            self.clients[c].answered += 1;
            self.count_coverage("a session that began");
            return match id {
                0 => Err("a new session was refused".into()),
                _ => Ok(()),
            };
        };
        if id == 0 {
            self.count_coverage("a session that had gone");
            self.incidents.expiries.push(self.now_us);
            // A local session is unknown to other members until its upgrade is committed.
            let is_live = self.committed.session(requested).is_some_and(|record| {
                let is_global = record
                    .created
                    .is_some_and(|(at, _)| at <= committed_at_connect);
                is_global && record.closed.is_none()
            });
            if is_live && term.has_fast_failover {
                return Err(format!(
                    "F3: the live session {requested:x} was reported as expired"
                ));
            }
            return Ok(());
        }
        self.count_coverage("a session that moved");
        if is_in_doubt {
            // As a lock recipe does after ConnectionLoss: did my write happen?
            self.count_coverage("a read right after a write was left undecided");
            self.queue_read(c, 0, false);
        }
        Ok(())
    }

    fn receive_read(
        &mut self,
        c: usize,
        mut reply: Reply<'_>,
        key: usize,
        watch: bool,
    ) -> Result<(), String> {
        self.stats.reads += 1;
        self.clients[c].answered += u64::from(c >= self.profile.writers);
        let (id, zxid) = (reply.request.id, reply.header.zxid);
        let is_refused = self.check_access(&reply, key)?;
        let node = match reply.header.err {
            0 => {
                let node = GetDataResponse::read(&mut reply.body).map_err(undecodable)?;
                Some(NodeState {
                    writer: writer_of(node.data.as_deref()),
                    version: node.stat.version,
                    mzxid: node.stat.mzxid,
                })
            }
            err if is_refused || err == ErrorCode::NoNode.code() => None,
            err => return Err(format!("read {id} failed with {err}")),
        };
        if !is_refused {
            self.committed.check_node(key, zxid, node)?;
        }
        // Without fast failover, a deposed leader may resume a session that has written through its
        // successor.
        let is_current = reply.has_fast_failover || epoch(zxid) >= self.clients[c].write_epoch;
        let is_strict = is_current && !self.plan.has_java_masters();
        (self.committed).check_read_position(reply.session, id, zxid, is_strict)?;
        let connection = self.connection(c);
        if watch && node.is_some() {
            connection.watches.add(Watch::OneShot(key));
        }
        let mut later = connection.pending.iter();
        if later.any(|request| request.kind.changes_data()) {
            self.count_coverage("a read ahead of a pipelined write");
        }
        if reply.has_fast_failover && self.profile.linearizable_reads {
            self.count_coverage("a linearizable read");
            check_linearizable(&reply)?;
        }
        Ok(())
    }

    /// C7. Returns whether the ACL has refused the request.
    fn check_access(&mut self, reply: &Reply<'_>, key: usize) -> Result<bool, String> {
        let ReplyHeader { err, zxid, .. } = reply.header;
        let is_refused = err == ErrorCode::NoAuth.code();
        if is_refused {
            self.count_coverage("a request that an ACL refused");
        }
        if is_refused || err == 0 {
            self.committed
                .check_access(reply.session, key, zxid, is_refused)?;
        }
        Ok(is_refused)
    }

    fn receive_sync(&mut self, c: usize, reply: &Reply<'_>) -> Result<(), String> {
        self.clients[c].answered += 1;
        self.stats.syncs += 1;
        if !self.servers[reply.server].leads() {
            self.count_coverage("a sync through the leader");
        }
        let mut is_checked =
            check::sync(reply.request.before, self.leadership(), reply.header.zxid)?;
        if !is_checked {
            self.count_coverage("a sync while leaders changed");
        }
        if reply.has_fast_failover {
            check_linearizable(reply)?;
            is_checked = true;
        }
        self.stats.strict_syncs += u64::from(is_checked);
        Ok(())
    }

    fn receive_write_reply(
        &mut self,
        c: usize,
        mut reply: Reply<'_>,
        term: ServerTerm,
    ) -> Result<(), String> {
        let (request, header, session) = (reply.request, reply.header, reply.session);
        let (id, zxid) = (request.id, header.zxid);
        let is_expired = header.err == ErrorCode::SessionExpired.code();
        let client = &mut self.clients[c];
        if is_expired {
            self.stats.refused += 1;
        } else {
            self.stats.answered += 1;
            client.answered += 1;
        }
        if request.kind == RequestKind::Close {
            client.session = None;
            // A local session ends without a transaction.
            let record = self.committed.session(session);
            if self.profile.local_sessions && record.is_none_or(|one| one.created.is_none()) {
                return Ok(());
            }
        }
        let result = match request.kind {
            RequestKind::Multi if header.err == ErrorCode::QuotaExceeded.code() => {
                return Err("a refused multi has no results".into());
            }
            _ if header.err != 0 => WriteResult::Failed(header.err),
            RequestKind::Multi => match MultiHeader::read(&mut reply.body).map_err(undecodable)? {
                MultiHeader { op: -1, err, .. } => WriteResult::of_failed_multi(err),
                _ => WriteResult::Applied(Some(id)),
            },
            RequestKind::Set(key) => {
                let stat = Stat::read(&mut reply.body).map_err(undecodable)?;
                let node = NodeState {
                    writer: Some(id),
                    version: stat.version,
                    mzxid: stat.mzxid,
                };
                self.committed.check_node(key, zxid, Some(node))?;
                WriteResult::Applied(Some(id))
            }
            kind => WriteResult::Applied(kind.changes_data().then_some(id)),
        };
        let txn = CommittedTxn {
            session,
            xid: request.xid,
            result,
        };
        if self.is_unlogged_refusal(zxid, txn, request.committed.max(reply.seen)) {
            return self.committed.reject(session, id);
        }
        self.committed.check_write(id, zxid, txn)?;
        if let RequestKind::Set(key) = request.kind {
            self.check_access(&reply, key)?;
        }
        if request.kind == RequestKind::Reconfig && header.err != 0 {
            self.count_coverage("a refused reconfiguration");
        }
        if epoch(zxid) < term.epoch && request.term != term {
            self.count_coverage("a write answered from the next leader's history");
        } else if epoch(zxid) > request.term.epoch {
            self.count_coverage("a write submitted to the next leader");
        }
        self.answered = self.answered.max(zxid);
        self.check_write_gap(&request, reply.server)?;
        check::write(request.before, zxid, reply.seen)
    }

    /// A2: in a run with availability targets, a healthy member answers each write in time.
    fn check_write_gap(&mut self, request: &PendingRequest, s: usize) -> Result<(), String> {
        let took_us = self.now_us - request.since_us;
        let is_healthy = self.servers[s].faulty_until_us <= request.since_us;
        match self.profile.max_write_gap_us {
            Some(max_us) if is_healthy && took_us > max_us => Err(format!(
                "A2: the healthy server {} answered write {} after {took_us} us; the limit is {max_us} us",
                s + 1,
                request.id
            )),
            _ => Ok(()),
        }
    }

    /// F1: each frame makes a client trust its session for two thirds of the timeout, unless the
    /// connection closes first. Kazoo trusts it for as long as it can send, which only a server that
    /// runs can prevent.
    pub(super) fn check_trust(&self, c: usize) -> Result<(), String> {
        let client = &self.clients[c];
        let (Some((session, _)), Some(connection)) = (client.session, &client.connection) else {
            return Ok(());
        };
        let Some(record) = self.committed.session(session).filter(|one| one.is_expired) else {
            return Ok(());
        };
        // A new leader knows only the timeout in createSession.
        let created_ms = record.created.map_or(i32::MAX, |(_, ms)| ms);
        let trust_us = connection.timeout_ms.min(created_ms) as u64 * 2000 / 3;
        let silent_us = self.now_us - connection.received_us;
        let server = &self.servers[connection.server];
        let has_run = server.process.is_some()
            && server.paused == 0
            && server.resumed_us <= connection.received_us;
        let trusts = silent_us < trust_us || client.library == ClientLibrary::Kazoo && has_run;
        if trusts
            && connection.term.is_some_and(|term| term.has_fast_failover)
            && self.profile.enforces_leases(&self.plan)
            && !self.may_know_java_member(connection.server)
        {
            return Err(format!(
                "F1: session {session:x} has expired, but its {:?} client is connected to server {}, which sent a frame {silent_us} us ago; 2T/3 is {trust_us} us",
                client.library,
                connection.server + 1
            ));
        }
        Ok(())
    }
}

fn check_linearizable(reply: &Reply<'_>) -> Result<(), String> {
    let (request, zxid) = (reply.request, reply.header.zxid);
    if zxid >= request.committed {
        return Ok(());
    }
    Err(format!(
        "F2: request {} ({:?}) returned at {zxid:x}, although {:x} was committed before it was sent",
        request.id, request.kind, request.committed
    ))
}
