//! Log levels and log formats.

use super::vulnerabilities::whole_log;
use super::*;
use std::os::unix::fs::MetadataExt;

fn configured(dir: &Path, lines: &str) -> Command {
    let file = dir.join("zoo.cfg");
    let data = dir.join("data");
    let text = format!("dataDir={}\nclientPort=0\n{lines}\n", data.display());
    fs::write(&file, text).expect("room");
    let mut command = zooid(dir);
    command.arg("--config").arg(file);
    command
}

/// Returns a server's log from startup to shutdown.
fn log_of(lines: &str, change: impl FnOnce(&mut Command)) -> String {
    let dir = tempfile::tempdir().expect("room");
    let mut command = configured(dir.path(), lines);
    change(&mut command);
    let server = Server::launch(&mut command);
    // The log may be empty.
    until(|| dir.path().join("data/version-2/snapshot.0").exists());
    whole_log(server)
}

fn until(is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_so() {
        assert!(Instant::now() < deadline, "it does not happen");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn the_command_line_overrides_the_environment_and_the_file() {
    let file = "log.level=error";
    assert_eq!(log_of(file, |_| {}), "");
    let told = log_of(file, |command| {
        command.env("ZOOID_LOG", "info");
    });
    assert_says(&told, &["INFO starting Zooid mode=standalone"]);
    let silent = log_of(file, |command| {
        command.env("ZOOID_LOG", "info").args(["--log", "error"]);
    });
    assert_eq!(silent, "");
    let odd = log_of("log.level=loud", |_| {});
    assert_says(
        &odd,
        &[
            "log.level=\"loud\" is not a valid log level",
            "INFO starting Zooid",
        ],
    );
}

#[test]
fn sigusr1_toggles_debug_logging() {
    let dir = tempfile::tempdir().expect("room");
    let mut server = Server::start(&mut configured(dir.path(), ""));
    let pid = Pid::from_child(&server.child);
    kill_process(pid, Signal::USR1).expect("it runs");
    server.wait_for("debug logging enabled");
    kill_process(pid, Signal::USR1).expect("it runs");
    server.wait_for("previous log level restored");
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn json_and_java_formats_and_journald_priorities_work() {
    let dir = tempfile::tempdir().expect("room");
    let mut server = Server::launch(&mut configured(dir.path(), "log.format=json"));
    server.wait_for("\"message\":\"serving clients\"");
    assert!(
        server
            .said
            .lines()
            .all(|line| line.starts_with("{\"time\":\"20"))
    );
    assert_eq!(server.stop(), Some(0));

    let journal = fs::File::create(dir.path().join("journal")).expect("room");
    let id = journal.metadata().expect("it is open");
    let mut command = configured(dir.path(), "log.format=java\nadmin.enableServer=false");
    command.env("JOURNAL_STREAM", format!("{}:{}", id.dev(), id.ino()));
    let mut child = command.stderr(journal).spawn().expect("it starts");
    let read = || fs::read_to_string(dir.path().join("journal")).expect("it is there");
    until(|| read().contains("serving clients"));
    kill_process(Pid::from_child(&child), Signal::TERM).expect("it runs");
    child.wait().expect("it ends");
    assert!(
        read()
            .lines()
            .all(|line| line.starts_with("<6>20") && line.contains(" [myid:] - INFO  ["))
    );
}
