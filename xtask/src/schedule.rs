//! Orders the installs and runs of the test parts, so that no suite competes with a compiler.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::thread::{Scope, scope};

use crate::lanes;
use crate::parts::{Part, Stage};

/// The work that is scheduled. Installs never overlap, because they share apt and directories.
pub(crate) trait Steps: Sync {
    /// Installs the tools of several parts at once, ahead of `install`, which reports any failure.
    fn prefetch(&self, parts: &[&'static Part]);
    fn install(&self, part: &'static Part);
    fn run(&self, part: &'static Part);
}

/// Set once a step has ended.
type Event = OnceLock<()>;

/// Sets an event when it is dropped, so that a panic leaves no thread waiting.
struct SetOnDrop<'a>(&'a Event);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        let _ = self.0.set(());
    }
}

/// Installs and runs each part once. With one lane, no two parts run at the same time.
pub(crate) fn run(parts: &[&'static Part], lanes: usize, steps: &impl Steps) {
    let built = Event::new();
    let installed: BTreeMap<_, _> = parts.iter().map(|part| (part.name, Event::new())).collect();
    let run_stages = |stages: &[Stage], lanes| {
        let selected = parts.iter().filter(|part| stages.contains(&part.stage));
        let is_heavy = |part: &&Part| part.stage == Stage::Heavy;
        lanes::run(lanes, selected.copied().collect(), is_heavy, |part| {
            installed[part.name].wait();
            steps.run(part)
        });
    };
    scope(|scope| {
        let pending = parts
            .iter()
            .map(|part| (*part, SetOnDrop(&installed[part.name])));
        let installer = scope.spawn(|| install_all(pending.collect(), &built, steps));
        let building = SetOnDrop(&built);
        run_stages(&[Stage::Build], lanes);
        drop(building);
        start(scope, lanes, || run_stages(&[Stage::Background], 1));
        run_stages(&[Stage::Crates], 1);
        run_stages(&[Stage::Checks], lanes);
        installer.join().expect("an install does not panic");
        // These leave the most CPU time idle, so they run while the background still has work.
        run_stages(&[Stage::Exclusive], 1);
        run_stages(&[Stage::Heavy, Stage::Parallel], lanes);
    });
}

/// Installs the parts in their order. During the build, it passes over those that need its result.
fn install_all(mut pending: Vec<(&'static Part, SetOnDrop)>, built: &Event, steps: &impl Steps) {
    for (part, _installing) in pending.extract_if(.., |(part, _)| part.stage == Stage::Build) {
        steps.install(part);
    }
    steps.prefetch(&pending.iter().map(|(part, _)| *part).collect::<Vec<_>>());
    // It replaces the Python package, which other suites use.
    pending.sort_by_key(|(part, _)| part.name != "wheel");
    while !pending.is_empty() {
        let is_built = built.get().is_some();
        match pending
            .iter()
            .position(|(part, _)| is_built || !part.installs_after_build)
        {
            Some(next) => {
                let (part, _installing) = pending.remove(next);
                steps.install(part);
            }
            None => *built.wait(),
        }
    }
}

/// Runs `work` concurrently with the rest of the scope, or before it if there is only one lane.
fn start<'scope>(
    scope: &'scope Scope<'scope, '_>,
    lanes: usize,
    work: impl FnOnce() + Send + 'scope,
) {
    if lanes > 1 {
        scope.spawn(work);
    } else {
        work();
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Mutex;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::parts::PARTS;

    /// Records when each step of each part ran.
    #[derive(Default)]
    struct Recorder(Mutex<Vec<(String, Range<Instant>)>>);

    impl Recorder {
        fn of_all_parts(lanes: usize) -> Recorder {
            let recorder = Recorder::default();
            run(&PARTS.iter().collect::<Vec<_>>(), lanes, &recorder);
            recorder
        }

        fn record(&self, step: String) {
            let start = Instant::now();
            // Steps that are not ordered then overlap.
            std::thread::sleep(Duration::from_millis(1));
            self.0.lock().unwrap().push((step, start..Instant::now()));
        }

        fn precedes(&self, first: &str, second: &str) -> bool {
            let steps = self.0.lock().unwrap();
            let time = |name| &steps.iter().find(|(step, _)| step == name).expect(name).1;
            time(first).end <= time(second).start
        }
    }

    impl Steps for Recorder {
        fn prefetch(&self, _: &[&'static Part]) {
            self.record("prefetch".to_owned());
        }

        fn install(&self, part: &'static Part) {
            self.record(format!("install {}", part.name));
        }

        fn run(&self, part: &'static Part) {
            self.record(part.name.to_owned());
        }
    }

    #[test]
    fn all_compiling_ends_before_a_suite_starts() {
        let steps = Recorder::of_all_parts(3);
        assert_eq!(steps.0.lock().unwrap().len(), 2 * PARTS.len() + 1);
        let runs = [
            "prefetch",
            "build",
            "unit",
            "clippy",
            "fuzz",
            "macos",
            "typecheck",
        ];
        let installs = PARTS.iter().map(|part| format!("install {}", part.name));
        let suites = PARTS.iter().filter(|part| {
            part.is_suite() && part.stage != Stage::Background && !runs.contains(&part.name)
        });
        for step in installs.chain(runs.map(str::to_owned)) {
            for Part { name, .. } in suites.clone() {
                assert!(steps.precedes(&step, name), "{step}, {name}");
            }
        }
        for Part { name, .. } in PARTS {
            assert!(steps.precedes(&format!("install {name}"), name), "{name}");
        }
        assert!(steps.precedes("build", "install wheel"));
        assert!(steps.precedes("install wheel", "install interface"));
    }

    #[test]
    fn exclusive_suites_and_the_parts_of_one_lane_run_alone() {
        for lanes in [1, 3] {
            let steps = Recorder::of_all_parts(lanes);
            for (a, b) in PARTS.iter().flat_map(|a| PARTS.iter().map(move |b| (a, b))) {
                if lanes == 1 || a.stage == Stage::Exclusive && b.stage != Stage::Background {
                    let (a, b) = (a.name, b.name);
                    assert!(
                        a == b || steps.precedes(a, b) || steps.precedes(b, a),
                        "{a}, {b}"
                    );
                }
            }
        }
    }
}
