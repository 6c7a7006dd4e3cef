//! Regression tests for known attacks and information leaks. `docs/internals/past-bugs.md` has the full list.

use super::tls::Authority;
use super::*;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};
use zooid_tls::{Context, Settings, StoreFile};

/// The secret in the configurations below. It must not appear in any output.
const SECRET: &str = "geheim-8D2F";

/// Returns a server's log up to its exit.
pub(super) fn whole_log(mut server: Server) -> String {
    kill_process(Pid::from_child(&server.child), Signal::TERM).expect("it runs");
    while let Ok(line) = server.lines.recv_timeout(WAIT_TIMEOUT) {
        server.said += &line;
        server.said.push('\n');
    }
    std::mem::take(&mut server.said)
}

#[test]
fn cve_2017_5637_lists_of_watches_are_for_those_who_switch_them_on() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::start(zooid(dir.path()).args(["--client-port", "0"]));
    for word in ["wchp", "wchc", "wchs", "dump", "mntr", "conf", "envi"] {
        let refused = format!("{word} is not executed because it is not in the whitelist.");
        assert_says(&server.word(word), &[&refused]);
    }
    assert_says(&server.word("srvr"), &["Mode: standalone"]);
}

#[test]
fn cve_2016_5017_long_words_do_not_harm_the_shell() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::start(zooid(dir.path()).args(["--client-port", "0"]));
    let long = "x".repeat(100_000);
    let shell = |words: &[&str]| {
        let address = format!("127.0.0.1:{}", server.port);
        run(zooid(dir.path())
            .args(["cli", "-server", &address])
            .args(words))
    };
    assert_eq!(shell(&[&long]).0, Some(127));
    assert_eq!(shell(&["get", &format!("/{long}")]).0, Some(1));
    assert_eq!(shell(&["create", "/long", &long]).0, Some(0));
    assert_says(&shell(&["get", "/long"]).1, &[&long]);
}

#[test]
fn cve_2026_24308_no_output_shows_a_secret() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let lines = format!(
        "dataDir=data\nclientPort=0\n4lw.commands.whitelist=*\nssl.keyStore.password={SECRET}\n\
         ssl.trustStore.password={SECRET}\nssl.quorum.keyStore.password={SECRET}\n"
    );
    fs::create_dir(dir.path().join("data")).expect("room for a directory");
    fs::write(dir.path().join("zoo.cfg"), &lines).expect("room for a file");
    let flags = format!("-Dzookeeper.ssl.quorum.trustStore.password={SECRET}");
    let hidden = |said: &str, by: &str| assert!(!said.contains(SECRET), "{by}:\n{said}");

    let (code, said) = run(zooid(dir.path())
        .args(["check-config", "zoo.cfg"])
        .env("SERVER_JVMFLAGS", &flags));
    assert_eq!(code, Some(0), "{said}");
    hidden(&said, "check-config");

    let server = Server::start(
        zooid(dir.path())
            .args(["--config", "zoo.cfg"])
            .env("SERVER_JVMFLAGS", &flags)
            .env("ZOOID_LOG", "debug"),
    );
    for word in ["conf", "envi", "mntr", "srvr"] {
        hidden(&server.word(word), word);
    }
    hidden(&whole_log(server), "the log");

    // Invalid lines are identified, but not printed in full.
    for line in [
        format!("ssl.keyStore.passwort={SECRET}"),
        format!(
            "secureClientPort=0\nssl.keyStore.location=zoo.cfg\nssl.keyStore.password={SECRET}"
        ),
    ] {
        fs::write(dir.path().join("bad.cfg"), format!("{lines}{line}\n")).expect("room for a file");
        let (_, said) = run(zooid(dir.path()).args(["check-config", "bad.cfg"]));
        hidden(&said, &line);
    }
}

/// In the original bug, a handshake timeout wrote plaintext to the TLS connection.
#[test]
fn nats_432_a_handshake_that_takes_too_long_ends_without_plain_text() {
    let authority = Authority::new();
    authority.sign("server.pem", "zk1", 2099);
    let lines = "secureClientPort=0\nnio.sessionlessCnxnTimeout=200";
    let (mut server, port) = authority.start(lines);
    let mut half = TcpStream::connect(("127.0.0.1", port)).expect("it accepts");
    half.write_all(&[0x16, 3, 1]).expect("it takes it");
    half.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time");
    let mut said = Vec::new();
    half.read_to_end(&mut said).expect("an end in time");
    // At most a TLS alert is sent.
    assert!(said.is_empty() || said[0] == 0x15, "{said:?}");
    server.wait_for("its handshake took longer than 200 ms");
}

#[test]
fn strimzi_8878_the_log_warns_before_a_certificate_ends() {
    let authority = Authority::new();
    let day = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(10 * 24);
    let day = day.to_zoned_datetime(jiff::tz::TimeZone::UTC).date();
    let mut own = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    let part = |part: i8| u8::try_from(part).expect("of a date");
    own.not_after = date_time_ymd(day.year().into(), part(day.month()), part(day.day()));
    let key = KeyPair::generate().expect("a key");
    let signed = own
        .signed_by(&key, &authority.issuer)
        .expect("a certificate");
    let text = key.serialize_pem() + &signed.pem();
    fs::write(authority.path("server.pem"), text).expect("a file");
    let (mut server, _) = authority.start("secureClientPort=0\n");
    let warning = "the TLS certificate expires soon";
    // The warning may be logged before the port opens.
    if !server.said.contains(warning) {
        server.wait_for(warning);
    }
}

/// Writes a key with a certificate for one address.
fn issue(authority: &Authority, file: &str, host: &str, name: &str) {
    let mut own = CertificateParams::new([host.to_owned()]).expect("an address");
    own.distinguished_name = DistinguishedName::new();
    own.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().expect("a key");
    let signed = own.signed_by(&key, &authority.issuer);
    let text = key.serialize_pem() + &signed.expect("a certificate").pem();
    // Rename atomically, so that a reloading server never reads a partial file.
    fs::write(authority.path("new"), text).expect("a file");
    fs::rename(authority.path("new"), authority.path(file)).expect("the same directory");
}

/// Starts one member of a two-member ensemble with quorum TLS.
fn member(authority: &Authority, number: usize, hosts: &[String; 2]) -> Server {
    issue(
        authority,
        &format!("{number}.pem"),
        &hosts[number - 1],
        "old",
    );
    let data = authority.path(&format!("data{number}"));
    fs::create_dir(&data).expect("room for a directory");
    fs::write(data.join("myid"), number.to_string()).expect("a file");
    let config = format!(
        "initLimit=20\nsyncLimit=10\ndataDir=./data{number}\nclientPort=0\nsslQuorum=true\n\
         ssl.quorum.keyStore.location={number}.pem\nssl.quorum.trustStore.location=ca.pem\n\
         server.1={}:2888:3888\nserver.2={}:2888:3888\n",
        hosts[0], hosts[1]
    );
    let file = format!("{number}.cfg");
    fs::write(authority.path(&file), config).expect("a file");
    Server::launch(zooid(&authority.path("")).args(["--config", &file]))
}

/// Returns loopback addresses that are unique across tests and processes.
fn hosts(first: u8) -> [String; 2] {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    [first, first + 1].map(|second| format!("127.{second}.{high}.{low}"))
}

#[test]
fn cve_2018_8012_a_stranger_is_no_member() {
    let hosts = hosts(81);
    let (own, other) = (Authority::new(), Authority::new());
    let mut members = [member(&own, 1, &hosts), member(&other, 2, &hosts)];
    for member in &mut members {
        member.wait_for("rejected a connection from ");
        assert_says(&member.said, &["(election port): "]);
    }
    // Members that trusted each other would have elected a leader by now.
    for member in members {
        let said = whole_log(member);
        assert!(!said.contains("LEADING"), "{said}");
    }
}

/// In the original bugs, one idle connection blocked all members, or peers were contacted sequentially.
#[test]
fn zookeeper_3172_3296_silent_connections_hold_up_no_member() {
    let hosts = hosts(83);
    let authority = Authority::new();
    let mut leader = member(&authority, 2, &hosts);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut silent = Vec::new();
    while silent.len() < 40 {
        let port = if silent.len() < 20 { 2888 } else { 3888 };
        match TcpStream::connect((hosts[1].as_str(), port)) {
            Ok(connection) => silent.push(connection),
            Err(error) => {
                assert!(Instant::now() < deadline, "{port}: {error}");
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }
    // Each idle connection has a timeout of 5 s.
    let mut follower = member(&authority, 1, &hosts);
    leader.wait_for("LEADING: established");
    follower.wait_for("FOLLOWING");
}

/// In the original bug, only the client port reloaded a renewed certificate.
#[test]
fn clickhouse_89670_members_show_a_renewed_certificate() {
    let hosts = hosts(85);
    let authority = Authority::new();
    issue(&authority, "2.pem", &hosts[1], "other");
    let other = Context::load(Settings {
        keys: Some(StoreFile::at(authority.path("2.pem"))),
        trust: Some(StoreFile::at(authority.path("ca.pem"))),
        ..Settings::default()
    });
    let other = other.expect("good files");
    // `None`: the port resets connections until the member joins, and no log line marks that point.
    let try_once = || {
        let mut filter = other.connect(&hosts[0]);
        let mut to = TcpStream::connect((hosts[0].as_str(), 3888)).expect("it accepts");
        to.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time");
        while filter.is_handshaking() {
            let mut wire = Vec::new();
            filter.send(&[], &mut wire).expect("it is trusted");
            to.write_all(&wire).ok()?;
            if filter.is_handshaking() {
                let mut arrived = [0; 4096];
                let count = match to.read(&mut arrived) {
                    Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => {
                        return None;
                    }
                    count => count.expect("it answers"),
                };
                let taken = filter.receive(&arrived[..count], &mut |_| {});
                taken.expect("it is trusted");
            }
        }
        Some(filter.identities()[0].name().to_owned())
    };
    let shown = || {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(name) = try_once() {
                return name;
            }
            assert!(Instant::now() < deadline, "it takes part");
        }
    };
    let mut member = member(&authority, 1, &hosts);
    member.wait_for("client port is open");
    assert_eq!(shown(), "CN=old");
    issue(&authority, "1.pem", &hosts[0], "new");
    member.wait_for("open connections keep the previous ones peers=members");
    assert_eq!(shown(), "CN=new");
}

/// Password guessing must not fill the transaction log's disk with log lines.
#[test]
fn refused_logins_share_a_line() {
    const LOGINS: usize = 40;
    let dir = tempfile::tempdir().expect("it serves");
    let server = Server::start(zooid(dir.path()).args(["--client-port", "0"]));
    for _ in 0..LOGINS {
        let mut client = TcpStream::connect(("127.0.0.1", server.port)).expect("it serves");
        // A 45-byte handshake, then an auth packet with an unknown scheme.
        let mut bytes = vec![0, 0, 0, 45];
        bytes.extend([0; 12]);
        bytes.extend(10_000_i32.to_be_bytes());
        bytes.extend([0; 8]);
        bytes.extend([0, 0, 0, 16]);
        bytes.extend([0; 17]);
        let auth = [
            &(-4_i32).to_be_bytes()[..],
            &100_i32.to_be_bytes(),
            &[0; 4],
            &[0, 0, 0, 4],
            b"none",
            &[0, 0, 0, 0],
        ]
        .concat();
        bytes.extend((auth.len() as i32).to_be_bytes());
        bytes.extend(auth);
        client.write_all(&bytes).expect("it serves");
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).expect("it serves");
    }
    let log = whole_log(server);
    let refused = log.lines().filter(|line| line.contains("no scheme"));
    let refused: Vec<&str> = refused.collect();
    assert!(refused[0].contains(" times=1"), "{log}");
    // Allow one line per second, because the machine may be slow.
    assert!(refused.len() < LOGINS / 2, "{log}");
}
