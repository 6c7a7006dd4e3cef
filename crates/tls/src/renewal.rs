//! Decides when the renewal of a certificate is overdue.

use std::time::{Duration, SystemTime};

/// Enough time to renew a certificate by hand.
const MAX_MARGIN: Duration = Duration::from_secs(14 * 24 * 60 * 60);

/// Automatic issuers usually renew with a third of the lifetime left, so a quarter means that a renewal has failed.
const LIFETIME_DIVISOR: u32 = 4;

/// Whether less than 14 days and less than a quarter of a certificate's lifetime are left at `now`.
pub fn is_renewal_overdue((from, until): (SystemTime, SystemTime), now: SystemTime) -> bool {
    let lifetime = until.duration_since(from).unwrap_or_default();
    now + MAX_MARGIN.min(lifetime / LIFETIME_DIVISOR) > until
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_a_quarter_of_the_lifetime_and_at_most_14_days() {
        let (hour, second) = (Duration::from_secs(3600), Duration::from_secs(1));
        let until = SystemTime::UNIX_EPOCH + 100_000 * hour;
        for (lifetime, margin) in [(0, 0), (24, 6), (6 * 24, 36), (730 * 24, 14 * 24)] {
            let (validity, due) = ((until - lifetime * hour, until), until - margin * hour);
            assert!(!is_renewal_overdue(validity, due), "{lifetime} h");
            assert!(is_renewal_overdue(validity, due + second), "{lifetime} h");
        }
    }
}
