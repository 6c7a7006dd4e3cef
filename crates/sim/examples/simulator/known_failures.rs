//! Lists the seeds of the random storage simulation that fail for a documented reason.

/// A contrived failure. Every series replays it, and fails if it has passed or changed.
pub(crate) struct KnownFailure {
    pub(crate) seed: u64,
    /// A part of the violation's message. Another violation with this seed is not excused.
    symptom: &'static str,
    reason: &'static str,
    /// Where the manual states the limit.
    manual: &'static str,
}

pub(crate) const KNOWN_FAILURES: &[KnownFailure] = &[];

impl KnownFailure {
    /// Prints the result of the replay. Returns whether the seed still fails as listed.
    pub(crate) fn confirm(&self, failure: Option<&str>) -> bool {
        let (seed, reason, manual) = (self.seed, self.reason, self.manual);
        let is_confirmed = failure.is_some_and(|why| why.contains(self.symptom));
        match failure {
            _ if is_confirmed => println!("known --run {seed}: {reason}; see {manual}"),
            Some(why) => println!("FAIL --run {seed}, listed with another symptom: {why}"),
            None => println!("FAIL --run {seed} passes: remove it from KNOWN_FAILURES"),
        }
        is_confirmed
    }
}
