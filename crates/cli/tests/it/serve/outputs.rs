//! Outputs that are closed, full or not read.

use super::*;
use std::fs::File;
use std::sync::atomic::{AtomicU8, Ordering};

/// A server whose log is unreadable. Its address is fixed, because the log cannot report the port.
struct Silent {
    child: Child,
    address: String,
    _dir: tempfile::TempDir,
}

impl Silent {
    fn start(stderr: impl Into<Stdio>, log: &str) -> Silent {
        static STARTED: AtomicU8 = AtomicU8::new(1);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let host = format!(
            "127.{}.{high}.{low}",
            STARTED.fetch_add(1, Ordering::Relaxed)
        );
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(dir.path().join("data")).expect("room for a directory");
        let config = format!("dataDir=data\nclientPort=12181\nclientPortAddress={host}\n");
        fs::write(dir.path().join("zoo.cfg"), config).expect("room for a file");
        let child = zooid(dir.path())
            .args(["--config", "zoo.cfg"])
            .env("ZOOID_LOG", log)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr)
            .spawn()
            .expect("the binary starts");
        let mut server = Silent {
            child,
            address: format!("{host}:12181"),
            _dir: dir,
        };
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while TcpStream::connect(&server.address).is_err() {
            let ended = server.child.try_wait().expect("it is a child");
            assert!(ended.is_none(), "ended with {ended:?}");
            assert!(Instant::now() < deadline, "it does not listen");
            std::thread::sleep(Duration::from_millis(10));
        }
        server
    }

    /// Each four-letter word also logs a line at debug level.
    fn serves(&self) {
        let mut to = TcpStream::connect(&self.address).expect("it serves");
        to.write_all(b"srvr").expect("it reads");
        let mut answer = String::new();
        to.read_to_string(&mut answer).expect("it answers");
        assert_says(&answer, &["Mode: standalone"]);
    }

    fn stop(&mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("it runs");
        assert_eq!(self.child.wait().expect("it ends").code(), Some(0));
    }
}

impl Drop for Silent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn full() -> File {
    File::options()
        .write(true)
        .open("/dev/full")
        .expect("Linux has it")
}

/// A pipe whose reader has ended.
fn closed() -> std::io::PipeWriter {
    std::io::pipe().expect("a pipe").1
}

#[test]
fn an_unwritable_log_does_not_stop_the_server() {
    for stderr in [Stdio::from(full()), Stdio::from(closed())] {
        let mut server = Silent::start(stderr, "debug");
        server.serves();
        server.serves();
        server.stop();
    }
}

#[test]
fn a_blocked_log_only_drops_lines() {
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut server = Silent::start(writer, "debug");
    // More than a pipe holds.
    for _ in 0..1500 {
        server.serves();
    }
    let (has_begun, begun) = std::sync::mpsc::channel();
    let reading = std::thread::spawn(move || {
        let mut first = vec![0; 32 << 10];
        reader.read_exact(&mut first).expect("a full pipe");
        has_begun.send(()).expect("the test waits");
        let mut said = String::from_utf8(first).expect("text");
        reader.read_to_string(&mut said).expect("text");
        said
    });
    // The next line fits, and reports how many were dropped.
    begun.recv().expect("it reads");
    server.serves();
    server.stop();
    let said = reading.join().expect("it reads");
    assert_says(&said, &["log lines were dropped here"]);
}

#[test]
fn a_refused_start_keeps_its_exit_code() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for stderr in [Stdio::from(full()), Stdio::from(closed())] {
        let status = zooid(dir.path())
            .args(["--config", "absent.cfg"])
            .stderr(stderr)
            .status();
        assert_eq!(status.expect("the binary starts").code(), Some(2));
    }
}

#[test]
fn commands_survive_a_closed_output() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("zoo.cfg"), "dataDir=data\nclientPort=1\n").expect("room");
    fixture("standalone-all", dir.path());
    let ttl = "-Dzookeeper.extendedTypesEnabled=true";
    let snapshot = "standalone-all/version-2/snapshot.0";
    for words in [
        &["--help"][..],
        &["--version"],
        &["check-config", "zoo.cfg"],
        &["check-config", "absent.cfg"],
        &["verify", "standalone-all", ttl],
        &["verify", "standalone-all"],
        &["cli", "help"],
        &["migrate", "plan", "--help"],
        &["completions", "bash"],
        &["txnlog", "standalone-all/version-2/log.1"],
        &["snapshot", snapshot],
        &["snapshot-summary", snapshot],
        &["log", "--data-dir", "standalone-all"],
        &["diff", "--at", "0x1", "--data-dir", "standalone-all"],
    ] {
        let (usual, _) = run(zooid(dir.path()).args(words));
        let output = |stdout: Stdio| {
            let mut command = zooid(dir.path());
            let child = command.args(words).stdout(stdout).stderr(Stdio::piped());
            let output = child.spawn().expect("the binary starts").wait_with_output();
            let output = output.expect("it ends");
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            (output.status.code(), said)
        };
        let (code, said) = output(closed().into());
        assert_eq!((code, said.as_str()), (usual, ""), "{words:?}");
        let (code, said) = output(full().into());
        // clap ignores write errors when it prints help.
        if !words.iter().any(|word| word.starts_with("--")) {
            assert_eq!(code, Some(1), "{words:?}: {said}");
            assert_says(&said, &["No space left"]);
            if ["check-config", "verify", "cli"].contains(&words[0]) {
                assert_says(&said, &["cannot write the output: No space left"]);
            }
        }
    }
}
