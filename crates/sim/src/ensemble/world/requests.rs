//! The requests that simulated clients send.

use zooid_proto::OpCode;
use zooid_proto::client::{
    AddWatchRequest, AuthPacket, CheckVersionRequest, CreateRequest, CreateTtlRequest,
    DeleteRequest, GetDataRequest, MultiOp, MultiRequest, ReconfigRequest, SetAclRequest,
    SetDataRequest, SetWatches2, SyncRequest, create_mode, xid,
};
use zooid_proto::members::{Membership, Role};
use zooid_proto::records::{Acl, perms};

use super::Simulation;
use super::clients::{Client, RequestKind};
use super::membership::MIN_EPISODE_VOTERS;
use crate::dice::SimRng;
use crate::ensemble::check::access::User;
use crate::ensemble::check::committed::{ACL_KEY, CONTAINER_KEY, KEYS, TTL_KEY};
use crate::ensemble::check::watches::Watch;
use crate::ensemble::divergence::FILLER;

/// A version that no node reaches, so that a write which expects it fails.
const WRONG_VERSION: i32 = i32::MAX;

/// The maximum size of a large write that is within the packet limit, in bytes.
const MAX_LARGE_BYTES: u64 = 12 << 10;

impl Simulation {
    /// Queues one request of the workload.
    pub(super) fn queue_random_request(&mut self, c: usize, dice: &mut SimRng) {
        let writes = c < self.profile.writers;
        if writes && self.plan.filler > 0 && !self.is_filled {
            return self.queue_create(c, FILLER, self.plan.filler, create_mode::PERSISTENT);
        }
        let key = dice.below(KEYS.len() as u64) as usize;
        let path = Some(KEYS[key].into());
        // A client without a write in flight is the one that a cut-off server can still answer.
        let choice = match writes {
            true => dice.below(36),
            false if c.is_multiple_of(2) => 6 + dice.below(12),
            false => 10 + dice.below(8),
        };
        match choice {
            0 | 1 => {
                let path = format!("/e{}", self.next_request_id());
                self.queue_create(c, &path, 0, create_mode::EPHEMERAL);
            }
            2 | 3 => {
                // A delete has no data, so a second operation carries the request's ID.
                let delete = MultiOp::Delete(DeleteRequest { path, version: -1 });
                self.queue_multi(c, delete, "/");
            }
            4 => {
                let version = dice.of(&[-1, WRONG_VERSION]);
                let check = MultiOp::Check(CheckVersionRequest { path, version });
                self.queue_multi(c, check, KEYS[key]);
            }
            5 => {
                let first = MultiOp::SetData(self.set_request(dice.of(&KEYS), -1));
                self.queue_multi(c, first, KEYS[key]);
            }
            6..=9 => self.queue_request(c, RequestKind::Sync, OpCode::Sync, &SyncRequest { path }),
            10..=16 => self.queue_read(c, key, dice.once_in(2)),
            17 => {
                let (watch, path, mode) = match dice.once_in(3) {
                    true => (Watch::Recursive, Some("/".into()), 1),
                    false => (Watch::Persistent(key), path, 0),
                };
                let request = AddWatchRequest { path, mode };
                self.queue_request(c, RequestKind::AddWatch(watch), OpCode::AddWatch, &request);
            }
            18..=21 if key == TTL_KEY && !dice.once_in(8) => self.queue_create_ttl(c, dice),
            18..=21 if key == CONTAINER_KEY && !dice.once_in(8) => {
                self.queue_create(c, KEYS[key], 0, create_mode::CONTAINER)
            }
            18..=21 => self.queue_create(c, KEYS[key], 0, create_mode::PERSISTENT),
            22 => self.queue_set(c, key, WRONG_VERSION),
            23 => {
                let owner = dice.of(&[User::Anonymous, User::Alice, User::Bob]);
                let request = SetAclRequest {
                    path: Some(KEYS[ACL_KEY].into()),
                    acl: Some(owner.acl(self.next_request_id())),
                    version: -1,
                };
                self.queue_request(c, RequestKind::SetAcl, OpCode::SetAcl, &request);
            }
            24..=26 => {
                let child = format!("{}/child", KEYS[dice.of(&[TTL_KEY, CONTAINER_KEY])]);
                if choice == 24 {
                    return self.queue_create(c, &child, 0, create_mode::PERSISTENT);
                }
                let path = Some(child.into());
                self.queue_multi(c, MultiOp::Delete(DeleteRequest { path, version: -1 }), "/");
            }
            27 if dice.once_in(8) => {
                self.count_coverage("a large write");
                self.queue_padded_set(c, key, -1, dice.below(MAX_LARGE_BYTES) as usize);
            }
            _ => self.queue_set(c, key, -1),
        }
    }

    /// Has a client send a request that its member accepts and the leader does not, as during a
    /// rolling change of `jute.maxbuffer`. Its version is wrong, so no leader logs its data.
    pub(super) fn send_oversized_request(&mut self) {
        let dice = &mut SimRng::new(self.plan.seed, self.now_us);
        let c = dice.below(self.clients.len() as u64) as usize;
        if !self.clients[c].can_send() {
            return;
        }
        self.count_coverage("an oversized request");
        self.log_event(|| format!("client {c} exceeds the packet limit"));
        self.queue_padded_set(c, 0, WRONG_VERSION, self.max_packet());
        match dice.below(4) {
            0 => self.end_client(c, false),
            1 => self.end_client(c, true),
            _ => self.flush_client(c),
        }
    }

    /// Queues what a library sends first on each connection: its credentials and its watches.
    pub(super) fn queue_preamble(&mut self, c: usize) {
        if let Some(credentials) = self.clients[c].user.credentials() {
            let packet = AuthPacket {
                kind: 0,
                scheme: Some("digest".into()),
                auth: Some(credentials.as_bytes().into()),
            };
            self.send_frame(c, xid::AUTH, OpCode::Auth, &packet);
        }
        let client = &self.clients[c];
        if client.lost_watches.is_empty() {
            return;
        }
        let (mut data, mut persistent, mut recursive) = (Vec::new(), Vec::new(), Vec::new());
        for watch in &client.lost_watches {
            match *watch {
                Watch::OneShot(key) => data.push(Some(KEYS[key].into())),
                Watch::Persistent(key) => persistent.push(Some(KEYS[key].into())),
                Watch::Recursive => recursive.push(Some("/".into())),
            }
        }
        let request = SetWatches2 {
            relative_zxid: client.last_zxid_seen,
            data: Some(data),
            exist: Some(Vec::new()),
            child: Some(Vec::new()),
            persistent: Some(persistent),
            recursive: Some(recursive),
        };
        self.queue_request(c, RequestKind::SetWatches, OpCode::SetWatches2, &request);
    }

    /// The data of the next write: its ID, followed by `padding` bytes.
    fn next_data(&self, padding: usize) -> Vec<u8> {
        let mut data = self.next_request_id().to_be_bytes().to_vec();
        data.resize(data.len() + padding, 0);
        data
    }

    fn set_request(&self, path: &'static str, version: i32) -> SetDataRequest<'static> {
        SetDataRequest {
            path: Some(path.into()),
            data: Some(self.next_data(0).into()),
            version,
        }
    }

    pub(super) fn queue_set(&mut self, c: usize, key: usize, version: i32) {
        self.queue_padded_set(c, key, version, self.profile.padding_bytes);
    }

    fn queue_padded_set(&mut self, c: usize, key: usize, version: i32, padding: usize) {
        let request = SetDataRequest {
            path: Some(KEYS[key].into()),
            data: Some(self.next_data(padding).into()),
            version,
        };
        self.queue_request(c, RequestKind::Set(key), OpCode::SetData, &request);
    }

    /// Queues a multi of `first` and a setData of `path`.
    fn queue_multi(&mut self, c: usize, first: MultiOp<'static>, path: &'static str) {
        let ops = vec![first, MultiOp::SetData(self.set_request(path, -1))];
        self.queue_request(c, RequestKind::Multi, OpCode::Multi, &MultiRequest { ops });
    }

    fn queue_create(&mut self, c: usize, path: &str, padding: usize, flags: i32) {
        let request = CreateRequest {
            path: Some(path.into()),
            data: Some(self.next_data(padding).into()),
            acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
            flags,
        };
        let op = match flags {
            create_mode::CONTAINER => OpCode::CreateContainer,
            _ => OpCode::Create,
        };
        self.queue_request(c, RequestKind::Create, op, &request);
    }

    fn queue_create_ttl(&mut self, c: usize, dice: &mut SimRng) {
        let request = CreateTtlRequest {
            path: Some(KEYS[TTL_KEY].into()),
            data: Some(self.next_data(0).into()),
            acl: Some(vec![Acl::new(perms::ALL, "world", "anyone")]),
            flags: create_mode::PERSISTENT_WITH_TTL,
            // Near the time between two writes of the node, so that they race with the sweep.
            ttl_ms: 1 + dice.below(self.plan.think_us / 500) as i64,
        };
        self.queue_request(c, RequestKind::Create, OpCode::CreateTtl, &request);
    }

    pub(super) fn queue_read(&mut self, c: usize, key: usize, watch: bool) {
        let path = Some(KEYS[key].into());
        let request = GetDataRequest { path, watch };
        self.queue_request(c, RequestKind::Read(key, watch), OpCode::GetData, &request);
    }

    /// Has a client submit a reconfig that removes a member, adds it back, or changes its role.
    pub(super) fn reconfigure(&mut self, choice: u64) {
        let is_able = |client: &Client| client.can_send() && client.user == User::Super;
        let leader = self.servers.iter().find(|server| server.leads());
        let leader = leader.and_then(|leader| leader.process.as_ref());
        let (Some(c), Some(leader)) = (self.clients.iter().position(is_able), leader) else {
            self.change = Some(choice);
            return;
        };
        let text = &leader.config;
        let Ok(list) = Membership::parse(text, true) else {
            return self.fail(format!("cannot parse the membership: {text}"));
        };
        let n = choice % self.servers.len() as u64 + 1;
        let votes = list.members.get(&(n as i64)).map(|it| it.role) == Some(Role::Participant);
        if votes && self.episode.is_some() && list.participants() <= MIN_EPISODE_VOTERS {
            return;
        }
        let leaves = list.members.contains_key(&(n as i64)) && choice >> 32 & 1 == 0;
        let line = |role| format!("server.{n}=s{n}:2888:3888:{role};s{n}:2181");
        let joining = match list.members.get(&(n as i64)).map(|member| member.role) {
            Some(Role::Participant) => line("observer"),
            Some(Role::Observer) | None => line("participant"),
        };
        let own = format!("server.{n}=");
        let others = text
            .lines()
            .filter(|line| line.starts_with("server.") && !line.starts_with(&own));
        let all: Vec<&str> = [&*joining].into_iter().chain(others).collect();
        let whole = choice >> 34 & 3 == 0 && !leaves;
        let request = ReconfigRequest {
            members: whole.then(|| all.join(",").into()),
            joining: (!leaves && !whole).then(|| joining.clone().into()),
            leaving: leaves.then(|| n.to_string().into()),
            config_id: if choice >> 33 & 1 == 0 {
                -1
            } else {
                list.version
            },
        };
        self.queue_request(c, RequestKind::Reconfig, OpCode::Reconfig, &request);
        self.flush_client(c);
    }
}
