//! Replays a fixed mix of requests that resembles service discovery with shared configuration.
//!
//! Each session repeats a cycle of 20 requests: 10 getData, of which 4 set a watch, 3 exists, 1 getChildren with a
//! watch, 3 setData, 1 multi, and the creation and deletion of an ephemeral node.

use crate::connection::SessionConnector;
use crate::frames::{self, RequestSource};
use crate::outcome::{BenchResult, RequestCategory};
use crate::plan::BenchConfig;
use crate::progress::Progress;
use crate::{closed_loop, nodes};
use std::sync::Arc;
use zooid_proto::random::SplitMix64;

/// The create flag of an ephemeral node.
const EPHEMERAL: i32 = 1;

#[derive(Clone, Copy)]
enum Step {
    Get,
    GetAndWatch,
    Exists,
    ListAndWatch,
    Set,
    Multi,
    /// Creates the session's ephemeral node, or deletes it if it exists.
    ToggleRegistration,
}

const CYCLE: [Step; 20] = {
    use Step::*;
    [
        ToggleRegistration,
        ListAndWatch,
        GetAndWatch,
        Get,
        Set,
        Exists,
        Get,
        GetAndWatch,
        Multi,
        Get,
        Exists,
        Set,
        GetAndWatch,
        Get,
        ToggleRegistration,
        Get,
        Exists,
        Set,
        GetAndWatch,
        Get,
    ]
};

/// Creates the plan's nodes and runs the mix on them, in place of the plan's operation. The nodes are not removed.
pub async fn run(plan: &BenchConfig) -> anyhow::Result<BenchResult> {
    plan.check()?;
    let target = Arc::new(SessionConnector::new(plan, &[]).await?);
    let progress = Progress::start(false);
    nodes::create_nodes(plan, &target, &progress).await?;
    let shared = Arc::new(plan.clone());
    let source = |number| ApplicationSession::new(shared.clone(), number);
    closed_loop::run(plan, &target, &progress, source).await
}

struct ApplicationSession {
    plan: Arc<BenchConfig>,
    data: Vec<u8>,
    random: SplitMix64,
    /// The index of the next step. Sessions start at different steps, so that their writes do not coincide.
    position: usize,
    /// The parent that the session registers in and watches.
    group: String,
    registration: String,
    is_registered: bool,
}

impl ApplicationSession {
    fn new(plan: Arc<BenchConfig>, number: usize) -> ApplicationSession {
        let group = plan.parent(number % plan.keys);
        ApplicationSession {
            data: vec![b'x'; plan.size],
            random: SplitMix64(number as u64),
            position: number,
            registration: format!("{group}/session{number}"),
            group,
            is_registered: false,
            plan,
        }
    }
}

impl RequestSource for ApplicationSession {
    fn next(&mut self, out: &mut Vec<u8>, mut class: impl FnMut(RequestCategory)) {
        use RequestCategory::{Read, Write};
        let step = CYCLE[self.position % CYCLE.len()];
        self.position += 1;
        let key = (self.random.next_u64() % self.plan.keys as u64) as usize;
        let path = self.plan.path(key);
        let (frame, category) = match step {
            Step::Get => (frames::get(&path, false), Read),
            Step::GetAndWatch => (frames::get(&path, true), Read),
            Step::Exists => (frames::exists(&path, false), Read),
            Step::ListAndWatch => (frames::children_with_watch(&self.group, true), Read),
            Step::Set => (frames::set(&path, &self.data), Write),
            Step::Multi => (frames::multi(&self.plan, key, &self.data), Write),
            Step::ToggleRegistration => {
                self.is_registered = !self.is_registered;
                let frame = match self.is_registered {
                    true => frames::create_with_flags(&self.registration, &self.data, EPHEMERAL),
                    false => frames::delete(&self.registration),
                };
                (frame, Write)
            }
        };
        out.extend_from_slice(&frame);
        class(category);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Operation;
    use zooid_proto::OpCode;

    #[test]
    fn every_session_sends_the_documented_mix_and_creates_before_it_deletes() {
        let plan = Arc::new(BenchConfig::new("", Operation::Get));
        for number in 0..CYCLE.len() {
            let mut session = ApplicationSession::new(plan.clone(), number);
            let mut next_op = || {
                let mut frame = Vec::new();
                session.next(&mut frame, |_| {});
                OpCode::from_i32(i32::from_be_bytes(*frame[8..].first_chunk().unwrap())).unwrap()
            };
            let ops: Vec<OpCode> = (0..CYCLE.len()).map(|_| next_op()).collect();
            let count = |wanted| ops.iter().filter(|op| **op == wanted).count();
            let position = |wanted| ops.iter().position(|op| *op == wanted).unwrap();
            use OpCode::*;
            let kinds = [GetData, Exists, GetChildren, SetData, Multi, Create, Delete];
            assert_eq!(kinds.map(count), [10, 3, 1, 3, 1, 1, 1]);
            assert!(position(Create) < position(Delete));
        }
    }
}
