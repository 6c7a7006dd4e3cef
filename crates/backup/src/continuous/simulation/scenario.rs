//! Names the kinds of runs.

/// What goes wrong in a run. The fewer kinds of faults it has, the more its checks demand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scenario {
    FullRestarts,
    Restarts,
    /// Members get an empty disk or a new host, one at a time.
    Replacements,
    SlowStore,
    Partitions,
    /// The store fails for so long that members lose their unarchived log.
    Outages,
    Clones,
    Everything,
    /// The objects disappear. It has its own faults and checks, in `lost_backup`.
    LostBackup,
}

impl Scenario {
    /// Those that a seed chooses from.
    pub(super) const ALL: [Scenario; 8] = {
        use Scenario::*;
        [
            FullRestarts,
            Restarts,
            Replacements,
            SlowStore,
            Partitions,
            Outages,
            Clones,
            Everything,
        ]
    };

    pub(super) fn loses_logs(self) -> bool {
        matches!(
            self,
            Scenario::Outages | Scenario::Clones | Scenario::Everything | Scenario::LostBackup
        )
    }
}
