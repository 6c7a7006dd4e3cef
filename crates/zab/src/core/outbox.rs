//! The queue of effects that a peer has produced and the driver has not yet taken.

use std::borrow::Cow;
use std::collections::VecDeque;
use zooid_proto::random::SplitMix64;

use crate::io::{ConnId, DiskOp, DiskOpId, Effect, Port, Sid};

/// A send effect of this size takes no further bytes.
const MAX_COALESCED_BYTES: usize = 64 << 10;

/// The number of effects that [`Outbox::send_batched`] searches. It exceeds the number of followers
/// in any usual ensemble.
const MAX_BATCH_DISTANCE: usize = 12;

/// Queues effects in order. It also issues connection IDs, disk tokens and random numbers, so that
/// a run is reproducible from its seed.
#[derive(Debug)]
pub(crate) struct Outbox {
    effects: VecDeque<Effect>,
    taken: u64,
    next_conn: u64,
    next_token: DiskOpId,
    random: SplitMix64,
}

impl Outbox {
    pub(crate) fn new(seed: u64) -> Outbox {
        Outbox {
            effects: VecDeque::new(),
            taken: 0,
            next_conn: 1,
            next_token: 1,
            random: SplitMix64(seed),
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Effect> {
        self.taken += 1;
        self.effects.pop_front()
    }

    /// Changes whenever the driver asks for an output. While it does not, nothing that is queued has been sent.
    pub(crate) fn taken(&self) -> u64 {
        self.taken
    }

    #[inline]
    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(crate) fn dial(
        &mut self,
        sid: Sid,
        port: Port,
        addresses: Vec<String>,
        timeout_ms: u64,
    ) -> ConnId {
        let conn = ConnId(self.next_conn);
        self.next_conn += 1;
        self.push(Effect::Dial {
            conn,
            sid,
            port,
            addresses,
            timeout_ms,
        });
        conn
    }

    pub(crate) fn send(&mut self, conn: ConnId, bytes: Vec<u8>) {
        self.push(Effect::Send { conn, bytes });
    }

    /// Sends bytes, appending them to the last effect if that is a send on the same connection.
    pub(crate) fn send_coalesced(&mut self, conn: ConnId, bytes: Cow<'_, [u8]>) {
        match self.effects.back_mut() {
            Some(Effect::Send {
                conn: last,
                bytes: before,
            }) if *last == conn && before.len() < MAX_COALESCED_BYTES => {
                before.extend_from_slice(&bytes)
            }
            _ => self.send(conn, bytes.into_owned()),
        }
    }

    /// Like [`Outbox::send_coalesced`], and also joins the send of the previous transaction. That send
    /// moves to the end of the queue, so no packet overtakes the effect that justifies it.
    pub(crate) fn send_batched(&mut self, conn: ConnId, bytes: &[u8]) {
        let may_pass = |output: &Effect| match output {
            Effect::Send { conn: other, .. } => *other != conn,
            Effect::Disk { op, .. } => matches!(op, DiskOp::Append(_)),
            Effect::Apply(_) => true,
            _ => false,
        };
        let recent = self.effects.iter().enumerate().rev();
        let barrier = (recent.take(MAX_BATCH_DISTANCE)).find(|(_, output)| !may_pass(output));
        if let Some((index, Effect::Send { .. })) = barrier
            && let Some(send) = self.effects.remove(index)
        {
            self.effects.push_back(send);
        }
        self.send_coalesced(conn, bytes.into());
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        self.push(Effect::Close { conn });
    }

    /// Requests a disk operation. The driver reports its completion with
    /// [`Input::Persisted`](crate::Input::Persisted) and the returned token.
    pub(crate) fn disk(&mut self, op: DiskOp) -> DiskOpId {
        let token = self.next_token;
        self.next_token += 1;
        self.push(Effect::Disk { token, op });
        token
    }

    /// Returns a pseudorandom number below `bound`.
    pub(crate) fn random(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Proposal;

    fn apply(zxid: i64) -> Effect {
        let bytes = [].into();
        Effect::Apply(Proposal { zxid, bytes })
    }

    fn send(conn: u64, bytes: &[u8]) -> Effect {
        let (conn, bytes) = (ConnId(conn), bytes.to_vec());
        Effect::Send { conn, bytes }
    }

    fn drain(mut out: Outbox) -> Vec<Effect> {
        std::iter::from_fn(|| out.pop()).collect()
    }

    #[test]
    fn batched_sends_follow_all_of_their_transactions() {
        let mut out = Outbox::new(0);
        for zxid in 1..=2 {
            out.push(apply(zxid.into()));
            out.send_batched(ConnId(1), &[zxid]);
            out.send_batched(ConnId(2), &[zxid]);
        }
        let expected = [apply(1), apply(2), send(1, &[1, 2]), send(2, &[1, 2])];
        assert_eq!(drain(out), expected);
    }

    #[test]
    fn a_batched_send_never_passes_a_snapshot() {
        let (mut out, conn) = (Outbox::new(0), ConnId(1));
        let snapshot = Effect::SendSnapshot { conn, zxid: 1 };
        out.send_batched(conn, &[1]);
        out.push(snapshot.clone());
        out.send_batched(conn, &[2]);
        assert_eq!(drain(out), [send(1, &[1]), snapshot, send(1, &[2])]);
    }
}
