//! The server's signal handling.

use super::*;

fn send(server: &Server, signal: Signal) {
    kill_process(Pid::from_child(&server.child), signal).expect("it runs");
}

/// Starts the server through a wrapper command that execs it.
fn start_by(words: &[&str]) -> (Server, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).current_dir(dir.path());
    command.arg(env!("CARGO_BIN_EXE_zooid"));
    command.args(["--client-port", "0"]);
    (Server::start(&mut command), dir)
}

#[test]
fn quit_logs_threads_and_state() {
    let (mut server, _dir) = start_by(&["env"]);
    send(&server, Signal::QUIT);
    // The CLI logs one line and the server the other, in either order.
    let mut lines = String::new();
    while !["thread id=", "state mode="]
        .iter()
        .all(|part| lines.contains(part))
    {
        lines += &server.wait_for("SIGQUIT: ");
    }
    assert_says(&lines, &["mode=\"standalone\"", "zxid=\"0x0\"", "nodes="]);
    assert_says(&server.word("srvr"), &["Mode: standalone"]);
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn a_daemon_survives_a_hangup() {
    // The test runner may itself ignore SIGHUP, as under nohup.
    let (mut server, _dir) = start_by(&["env", "--default-signal=HUP", "setsid"]);
    send(&server, Signal::HUP);
    server.wait_for("SIGHUP ignored");
    assert_says(&server.word("srvr"), &["Mode: standalone"]);
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn ignored_signals_stay_ignored() {
    let (mut server, _dir) = start_by(&["sh", "-c", "trap '' HUP INT; exec \"$@\"", "sh"]);
    send(&server, Signal::HUP);
    send(&server, Signal::INT);
    // This signal is handled after the earlier ones.
    send(&server, Signal::QUIT);
    server.wait_for("SIGQUIT: state");
    assert!(!server.said.contains("SIGHUP") && !server.said.contains("SIGINT"));
    assert_says(&server.word("srvr"), &["Mode: standalone"]);
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn a_second_term_does_no_harm() {
    let (mut server, _dir) = start_by(&["env"]);
    send(&server, Signal::TERM);
    server.wait_for("SIGTERM: stopping");
    // The server may already have exited.
    let _ = kill_process(Pid::from_child(&server.child), Signal::TERM);
    assert_eq!(server.child.wait().expect("it ends").code(), Some(0));
}

#[test]
fn a_member_waiting_for_its_port_exits_on_sigterm() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let taken = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let [quorum, election] =
        [&taken[0], &taken[1]].map(|taken| taken.local_addr().expect("it is bound").port());
    let config = format!(
        "initLimit=5\nsyncLimit=2\ndataDir=./data\nclientPort=0\n\
         server.1=127.0.0.1:{quorum}:{election}\nserver.2=127.0.0.1:3:4\n"
    );
    fs::create_dir(dir.path().join("data")).expect("room for a directory");
    fs::write(dir.path().join("data/myid"), "1\n").expect("room for a file");
    fs::write(dir.path().join("zoo.cfg"), config).expect("room for a file");
    let without_end = "-Dzookeeper.electionPortBindRetry=0";
    let mut server = Server::launch(zooid(dir.path()).args(["-c", "zoo.cfg", without_end]));
    server.wait_for("cannot bind this member's address yet");
    assert_eq!(server.stop(), Some(0));
    assert!(!dir.path().join("data/version-2").exists());
}
