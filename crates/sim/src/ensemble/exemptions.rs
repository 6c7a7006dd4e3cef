//! Bounds how often a series of storage runs passes only because an invariant has an exemption.

use std::fmt;

use super::episode::Ending;
use super::storage::StorageStats;

/// What chance may add to a count. With a share of twice the true rate, a correct series of any
/// length then exceeds a limit less than once in 100,000 times.
const ALLOWANCE: u64 = 10;

/// How often a series has used one exemption.
#[derive(Debug)]
pub struct ExemptionCount {
    name: &'static str,
    count: u64,
    limit: u64,
}

/// Counts each exemption. The limits assume a series with all scenarios and all protections.
pub fn count_exemptions(stats: &StorageStats) -> [ExemptionCount; 3] {
    let lost = stats
        .endings
        .iter()
        .filter(|(key, _)| key.1 == Ending::Lost);
    [
        ("lost episodes", lost.map(|(_, count)| count).sum(), 70),
        ("undetectable faults", stats.undetectable_faults, 70),
        ("unreported losses", stats.unreported_losses, 4),
    ]
    .map(|(name, count, per_mille)| ExemptionCount {
        name,
        count,
        limit: stats.episodes() * per_mille / 1000 + ALLOWANCE,
    })
}

impl ExemptionCount {
    /// Whether the series fails.
    pub fn exceeds_limit(&self) -> bool {
        self.count > self.limit
    }
}

impl fmt::Display for ExemptionCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.exceeds_limit() { "FAIL" } else { "ok" };
        write!(
            f,
            "{verdict} {}: {}, limit {}",
            self.name, self.count, self.limit
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::episode::StorageFault::OldImage;

    #[test]
    fn only_a_frequent_exemption_fails_a_series() {
        let run = StorageStats {
            endings: [
                ((OldImage, Ending::Lost), 1),
                ((OldImage, Ending::Repaired), 3),
            ]
            .into(),
            undetectable_faults: 1,
            unreported_losses: 1,
        };
        let verdicts = |stats| count_exemptions(stats).map(|it| it.exceeds_limit());
        assert_eq!(verdicts(&run), [false; 3]);
        let mut series = StorageStats::default();
        (0..20).for_each(|_| series.add(&run));
        assert_eq!(verdicts(&series), [true; 3]);
    }
}
