//! Keeps the released items that the product does not use: former names, and adapters.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_fields
)]

pub(crate) mod check {
    pub use crate::check::{
        CrashOutcome as Outcome, CrashPoint as Point, POST_CRASH_ACTIONS as THEN,
        PostCrashAction as Then, RecoveryOracle as Witness,
    };
}

pub(crate) mod dice {
    pub use crate::dice::SimRng as Dice;
}

pub(crate) mod disk {
    pub use crate::disk::{
        BIT_ROT_KINDS as ROT, BitRotKind as Rot, FaultCounts as Happened,
        FaultyFileSystem as FaultyFiles, SECTOR_BYTES as SECTOR,
    };
}

pub(crate) mod ensemble_check_clients {
    pub use crate::ensemble::check::clients::StateAtRequest as Before;
}

pub(crate) mod ensemble_check_disk {
    pub use crate::ensemble::check::disk::{
        DurableState as Ledger, check_epoch_durable as speaks_of_epoch,
        check_recovered_state as comes_back,
    };
}

pub(crate) mod ensemble_check_epochs {
    pub use crate::ensemble::check::epochs::{EpochChecker as Epochs, ServerIncarnation as Life};
}

pub(crate) mod ensemble_check_order {
    pub use crate::ensemble::check::order::OrderChecker as Order;
}

pub(crate) mod ensemble_check_packets {
    pub use crate::ensemble::check::packets::{
        PacketSummary as Said, QuorumConnState as Talk, SyncMode as Sync,
    };
}

pub(crate) mod ensemble_check_reconfig {
    pub use crate::ensemble::check::reconfig::ConfigHistory as Configurations;
}

pub(crate) mod ensemble_check_sessions {
    pub use crate::ensemble::check::sessions::{SessionChecker as Sessions, TxnOrigin as Origin};
}

pub(crate) mod ensemble_disk {
    pub use crate::ensemble::disk::{CompletedDiskOps as Done, PendingDiskOp as Pending};
}

pub(crate) mod ensemble_history {
    pub use crate::ensemble::history::HistoryId as Chain;
}

pub(crate) mod ensemble_plan {
    pub use crate::ensemble::plan::{
        FAULT_KIND_COUNT as KINDS, FaultKind as Kind, FaultTarget as Whom, JavaMemberMix as Mix,
        MemberImplementation as Member,
    };
}

pub(crate) mod ensemble_scenarios {
    pub use crate::ensemble::scenarios::{DriverGuarantee as Driver, Safeguard as Guard};
}

pub(crate) mod ensemble_world {
    pub use crate::ensemble::world::{Simulation as World, SimulationStats as Tally};
}

pub(crate) mod history {
    pub use crate::history::StateFingerprint as State;
}

pub(crate) mod run {
    pub use crate::run::CrashTestStats as Tally;
}

pub(crate) mod server {
    pub use crate::server::{RecoveredServer as Opened, ServerCounters as Counts};
}

mod methods {
    use crate::disk::BitRotKind;
    use crate::disk::Disk;
    use crate::disk::FaultCounts;
    use crate::disk::FaultyFileSystem;
    use crate::ensemble::check::packets::QuorumConnState;
    use crate::ensemble::history::Histories;
    use crate::ensemble::history::HistoryId;
    use crate::history::History;
    use crate::server::Server;
    use std::ops::Range;
    use std::path::Path;
    use zooid_node::ClockReading;
    use zooid_node::LogAppend;

    #[doc(hidden)]
    impl Disk {
        pub fn rot(
            &mut self,
            path: &Path,
            range: Range<usize>,
            how: BitRotKind,
            seed: u64,
        ) -> Range<usize> {
            self.corrupt(path, range, how, seed)
        }
    }

    #[doc(hidden)]
    impl FaultyFileSystem {
        pub fn happened(&self) -> FaultCounts {
            self.fault_counts()
        }
    }

    #[doc(hidden)]
    impl QuorumConnState {
        pub fn introduced(&self) -> Option<(i64, i64)> {
            self.learner_info()
        }
    }

    #[doc(hidden)]
    impl Histories {
        pub fn knows(&self, chain: HistoryId) -> bool {
            self.is_known(chain)
        }
    }

    #[doc(hidden)]
    impl History {
        pub fn note(&mut self, appends: &[LogAppend]) -> Result<(), String> {
            self.record(appends)
        }
    }

    #[doc(hidden)]
    impl Server {
        pub fn settle(&mut self, history: &mut History, now: ClockReading) -> Result<(), String> {
            self.run_until_acknowledged(history, now)
        }

        pub fn take_made(&mut self) -> Vec<LogAppend> {
            self.take_prepared()
        }
    }
}

mod requests {
    use std::sync::Arc;
    use zooid_node::internal::{RequestSink, Submission};
    use zooid_node::{ClockReading, CoreRequest, ServerState};

    impl crate::workload::Client {
        /// The next request.
        pub fn next(&mut self, shared: &Arc<ServerState>, now: ClockReading) -> CoreRequest {
            self.next_request(shared, None, now).into_released(now)
        }
    }

    impl crate::server::Server {
        /// Takes one request.
        pub fn submit(&mut self, submit: CoreRequest, now: ClockReading) {
            self.accept(Submission::from_released(submit, self.shared()), now);
        }
    }
}
