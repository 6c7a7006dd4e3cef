//! Extracts totals, failed checks and skipped checks from test logs.

use std::ops::AddAssign;
use std::time::Duration;

/// Check counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    pub(crate) skipped: u64,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

/// Parses a suite's totals from its last `N passed, M failed` line and its `skip NAME: why` lines.
pub(crate) fn of_suite(log: &str) -> Option<Tally> {
    let (passed, failed) = log.lines().rev().find_map(|line| {
        let (passed, failed) = line.trim().split_once(" passed, ")?;
        Some((
            passed.parse().ok()?,
            failed.strip_suffix(" failed")?.parse().ok()?,
        ))
    })?;
    Some(Tally {
        passed,
        failed,
        skipped: skips(log).count() as u64,
    })
}

/// The sum of all `test result:` lines of `cargo test`.
pub(crate) fn of_cargo_test(log: &str) -> Option<Tally> {
    let mut sum = None;
    for line in log.lines().filter(|line| line.starts_with("test result: ")) {
        let count = |what: &str| {
            let before = line.split(what).next()?;
            before.split_whitespace().next_back()?.parse::<u64>().ok()
        };
        *sum.get_or_insert(Tally::default()) += Tally {
            passed: count(" passed")?,
            failed: count(" failed")?,
            skipped: count(" ignored")?,
        };
    }
    sum
}

/// Adds the user and system time in the last output of the shell's `times`: `1m2.5s 0m0.25s`.
pub(crate) fn cpu_time(log: &str) -> Option<Duration> {
    let parse = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        let seconds = minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?;
        Duration::try_from_secs_f64(seconds).ok()
    };
    log.lines().rev().find_map(|line| {
        let (user, system) = line.split_once(' ')?;
        Some(parse(user)? + parse(system)?)
    })
}

/// Counts build warnings as failures.
pub(crate) fn of_warnings(log: &str) -> Option<Tally> {
    let failed = log.lines().filter(|line| is_warning(line)).count() as u64;
    Some(Tally {
        passed: u64::from(failed == 0),
        failed,
        skipped: 0,
    })
}

/// Ignore cargo's own summary lines.
fn is_warning(line: &str) -> bool {
    line.starts_with("warning: ") && !line.starts_with("warning: `")
}

/// The lines that name a check that did not run, and the reason.
pub(crate) fn skips(log: &str) -> impl Iterator<Item = &str> {
    log.lines()
        .filter(|line| line.starts_with("skip ") || line.ends_with(" ... ignored"))
}

/// The lines that name what failed.
pub(crate) fn failures(log: &str) -> impl Iterator<Item = &str> {
    log.lines().filter(|line| {
        line.starts_with("FAIL ")
            || line.starts_with("test ") && line.ends_with(" ... FAILED")
            || is_warning(line)
    })
}

/// Extracts panic messages from `cargo test` output, without backtraces. Keeps only each thread's last panic, because
/// proptest panics at every shrinking step.
pub(crate) fn panics(log: &str) -> Vec<&str> {
    const LINES: usize = 8;
    let mut found: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut left = 0;
    for line in log.lines() {
        if line.starts_with("thread '")
            && let Some((thread, _)) = line.split_once(" panicked at ")
        {
            found.retain(|(name, _)| *name != thread);
            found.push((thread, Vec::new()));
            left = LINES;
        } else if line.is_empty() || line.starts_with("stack backtrace:") {
            left = 0;
        }
        if left > 0 {
            found.last_mut().expect("a panic has begun").1.push(line);
            left -= 1;
        }
    }
    found.into_iter().flat_map(|(_, lines)| lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suite_is_counted_by_its_last_sum() {
        let log = "ok a\nskip b: no such thing\n1 passed, 9 failed\nok c\n12 passed, 3 failed\nbye";
        assert_eq!(
            of_suite(log),
            Some(Tally {
                passed: 12,
                failed: 3,
                skipped: 1
            })
        );
        assert_eq!(of_suite("ok a\nsome passed, none failed\n"), None);
    }

    #[test]
    fn the_results_of_cargo_are_added() {
        let log = "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out\n\
                   test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out";
        assert_eq!(
            of_cargo_test(log),
            Some(Tally {
                passed: 15,
                failed: 2,
                skipped: 1
            })
        );
        assert_eq!(of_cargo_test("error: could not compile"), None);
    }

    #[test]
    fn cpu_time_is_that_of_the_children() {
        let log = "ok a\n0m0.01s 0m0.00s\n1m2.500000s 0m0.250000s\n";
        assert_eq!(cpu_time(log), Some(Duration::from_millis(62_750)));
        assert_eq!(cpu_time("ok a\n"), None);
    }

    #[test]
    fn warnings_are_failures_of_a_build() {
        let log = "   Compiling a v1\nwarning: unused variable: `x`\n --> a.rs:1:2\n\n\
                   warning: `a` (lib) generated 1 warning\n    Finished";
        assert_eq!(of_warnings(log).unwrap().failed, 1);
        assert_eq!(of_warnings("    Finished").unwrap().passed, 1);
    }

    #[test]
    fn failures_are_found_in_both_forms() {
        let log = "ok a\nFAIL b: why\ntest c::d ... FAILED\ntest e ... ok\nFAILED";
        let found: Vec<&str> = failures(log).collect();
        assert_eq!(found, ["FAIL b: why", "test c::d ... FAILED"]);
    }

    #[test]
    fn the_last_panic_of_each_test_is_shown() {
        let log = "thread 'a' (12) panicked at a.rs:1:2:\nearlier\n\n\
                   test a ... FAILED\n\nthread 'a' (12) panicked at a.rs:1:2:\nnot so\n\
                   stack backtrace:\n 0: b\n\nthread 'c' panicked at c.rs:3:4:\nbad\n";
        let shown = ["thread 'a' (12) panicked at a.rs:1:2:", "not so"];
        assert_eq!(panics(log)[..2], shown);
        assert_eq!(panics(log).len(), 4);
    }
}
