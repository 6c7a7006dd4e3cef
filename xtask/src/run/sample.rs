//! Defines the sample of seeds, rounds and ensemble layouts to which a run of all parts limits the longest suites.
//!
//! A sample omits only repetitions: every test function and every kind of fault stays in it. A suite that is selected by
//! name runs in full.

/// pytest reads further options from this variable.
const PYTEST: &str = "PYTEST_ADDOPTS";

/// The part, an environment variable of its suite, and the variable's value.
const SAMPLES: &[(&str, &str, &str)] = &[
    // The scenarios and mutations always run in full.
    ("simulation", "RUNS", "300"),
    ("simulation", "UPTO", "300"),
    ("crashpoints", "POINTS", "10000"),
    ("differential", "REQUESTS", "12000"),
    ("differential-ensemble", "REQUESTS", "500"),
    // Each of Zooid, 3.9 and 3.8 still leads a mixed ensemble, and five members still run without Java.
    (
        "ensemble",
        PYTEST,
        "--rounds=3 -k 'not (test_ensemble.py and ([z8j] or [jzzjz]))'",
    ),
    // The same voters also run with an observer.
    (
        "sessions",
        PYTEST,
        "-k 'without_upgrading or not ([jzz] or [zjj])'",
    ),
    // Each pair of observer and observer master has its own layout.
    ("observers", PYTEST, "-k 'not zjz+jz]'"),
    // Three members get each of these faults.
    (
        "partitions",
        PYTEST,
        "-k 'not (TestFiveMembers and ([leader_cannot_send] or [random_loss] or [throttled_links] \
         or [leader_paused] or [clock_skew]))'",
    ),
    // Apache ZooKeeper is only the reference for the behaviour of the clients.
    ("recipes", PYTEST, "-k 'not [jjj-'"),
    // Each seed has every kind of step.
    ("disasters", PYTEST, "-k 'not one_shot_backups[6]'"),
    ("crash", PYTEST, "--rounds=20"),
    // `secure-ensemble` also rolls back to 3.8.
    ("move", PYTEST, "--rounds=1"),
];

/// Returns the environment variables that limit a suite to its sample.
pub(super) fn variables(part: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_part = SAMPLES.iter().filter(move |(name, ..)| *name == part);
    of_part.map(|&(_, variable, value)| (variable, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::PARTS;

    #[test]
    fn every_sample_belongs_to_a_suite() {
        for (name, ..) in SAMPLES {
            let mut suites = PARTS.iter().filter(|part| part.needs_server());
            assert!(suites.any(|part| part.name == *name), "{name}");
        }
    }

    #[test]
    fn a_suite_gets_only_its_own_variables() {
        let names = |part| variables(part).map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!(names("differential"), ["REQUESTS"]);
        assert_eq!(names("words"), [""; 0]);
    }
}
