//! The commands that inspect running servers, and their agreement with `/v1/members`.

use super::*;
use rcgen::{CertificateParams, Issuer, KeyPair};
use serde_json::Value;
use std::time::SystemTime;

fn ask(dir: &Path, words: &[&str]) -> (Option<i32>, String) {
    // The default HTTP port may belong to another test.
    let uses_http =
        matches!(words[0], "status" | "top" | "doctor") && !words.contains(&"--admin-port");
    run(zooid(dir)
        .args(words)
        .args(uses_http.then_some("--admin-port=0")))
}

#[test]
fn status_top_and_du_describe_a_server() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut command = zooid(dir.path());
    let server = Server::start(command.args(["--client-port", "0"]));
    let address = format!("127.0.0.1:{}", server.port);
    let ask = |words: &[&str]| ask(dir.path(), words);
    ask(&[
        "cli",
        "-server",
        &address,
        "create",
        "/wide",
        "twelve bytes",
    ]);
    ask(&["cli", "-server", &address, "create", "/wide/child"]);

    let (code, said) = ask(&["status", &address]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(
        &said,
        &["Healthy: standalone server", "standalone", &address],
    );
    let (code, said) = ask(&["status", &address, "--may-stop", &address]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["no: ", "the only server"]);

    let (code, said) = ask(&["du", &address, "--json"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["\"/wide/child\"", "\"bytes\": 12"]);
    let (code, said) = ask(&["top", &address, "--once", "-i", "1"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["1 of 1 members up", "req/s"]);

    assert_eq!(server.stop(), Some(0));
    let (code, said) = ask(&["du", "--file", "data"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["Biggest subtrees", "/wide"]);
    // Another test may have reused the server's port. This one is never assigned.
    let (code, said) = ask(&["status", "127.0.0.1:1"]);
    assert_eq!(code, Some(2), "{said}");
    assert_says(&said, &["Unavailable: no server responds"]);
}

/// The three members on one host that `zooid tls init --ensemble` configures, with the default whitelist.
struct TlsEnsemble {
    dir: tempfile::TempDir,
    host: String,
    servers: Vec<Server>,
}

impl TlsEnsemble {
    /// The ports must be consecutive, so each ensemble gets its own loopback address, selected by `slot`.
    fn launch(slot: u8, age_days: u32, settings: &str) -> TlsEnsemble {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [.., high, low] = std::process::id().to_be_bytes();
        let host = format!("127.{}.{high}.{low}", 100 + slot);
        let names = format!("{host},127.0.0.1");
        let mut init = zooid(dir.path());
        init.args(["tls", "init", "--member", &names, &names, &names]);
        let (code, said) = run(init.args(["--client", "app", "--ensemble", "secure"]));
        assert_eq!(code, Some(0), "{said}");
        reissue(&dir.path().join("tls"), &host, age_days);
        let servers = (1..=3).map(|id| {
            let file = dir.path().join(format!("secure/{id}.cfg"));
            let config = fs::read_to_string(&file).expect("a configuration");
            let config = config.replace("secureClientPort=228", "secureClientPort=1928");
            let addresses = format!(
                "secureClientPortAddress={host}\nadmin.serverAddress={host}\nadmin.serverPort=1908{id}\napi.access=local\n"
            );
            fs::write(&file, config + &addresses + settings).expect("a file");
            Server::launch(zooid(dir.path()).arg("--config").arg(file))
        });
        let servers = servers.collect();
        TlsEnsemble { dir, host, servers }
    }

    /// Launches the members and waits until each of them sees all three in sync.
    fn start(slot: u8, age_days: u32) -> TlsEnsemble {
        let ensemble = TlsEnsemble::launch(slot, age_days, "");
        for id in 1..=3 {
            ensemble.await_members(id, |view| {
                let members = view["members"].as_array().expect("a list");
                members.iter().all(|one| one["role"].is_string())
                    && !view["warnings"].to_string().contains("synchronised")
            });
        }
        ensemble
    }

    /// Polls `/v1/members` of one member until `is_ready` accepts the response.
    fn await_members(&self, id: u16, is_ready: impl Fn(&Value) -> bool) -> Value {
        let get = || {
            let mut stream = TcpStream::connect((self.host.as_str(), 19080 + id)).ok()?;
            write!(
                stream,
                "GET /v1/members HTTP/1.0\r\nHost: {}\r\n\r\n",
                self.host
            )
            .ok()?;
            let response = std::io::read_to_string(stream).ok()?;
            let view: Value = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
            view["members"].is_array().then_some(view)
        };
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match get() {
                Some(view) if is_ready(&view) => return view,
                last => assert!(Instant::now() < deadline, "member {id}: {last:?}"),
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn address(&self, id: u16) -> String {
        format!("{}:{}", self.host, 19280 + id)
    }

    /// Runs a command against one member with the client certificate, and parses its JSON.
    fn json(&self, command: &str, id: u16, more: &[&str]) -> Value {
        let mut zooid = zooid(self.dir.path());
        zooid.args([
            command,
            &self.address(id),
            "--json",
            "--timeout=60s",
            "--admin-port=19081",
        ]);
        zooid.args(["--tls-ca", "tls/ca.pem", "--cert", "tls/app.pem"]);
        let output = zooid.args(more).output().expect("the binary starts");
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    }
}

/// Replaces the members' certificate by one of that age, with five days left.
fn reissue(dir: &Path, host: &str, age_days: u32) {
    let read = |name| fs::read_to_string(dir.join(name)).expect("a file of the CA");
    let ca_key = KeyPair::from_pem(&read("ca.key")).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&read("ca.pem"), ca_key).expect("a CA");
    let names = [host.to_owned(), "127.0.0.1".to_owned()];
    let mut own = CertificateParams::new(names).expect("addresses");
    let (now, day) = (SystemTime::now(), Duration::from_secs(86_400));
    own.not_before = (now - age_days * day).into();
    own.not_after = (now + 5 * day).into();
    let key = KeyPair::generate().expect("a key");
    let signed = own.signed_by(&key, &issuer).expect("a certificate");
    let text = key.serialize_pem() + &signed.pem();
    fs::write(dir.join(format!("{host}.pem")), text).expect("a file");
}

/// Extracts what `zooid status --json` and `/v1/members` must agree on.
fn verdict(document: &Value) -> Vec<Value> {
    let pick = |list: &str, keys: &[&str]| -> Value {
        let entries = document[list].as_array().expect("a list").iter();
        let located = entries.filter(|one| list != "members" || !one["address"].is_null());
        located
            .map(|one| keys.iter().map(|key| one[key].clone()).collect::<Value>())
            .collect()
    };
    vec![
        document["state"].clone(),
        document["summary"].clone(),
        document["survives_one_loss"].clone(),
        pick("warnings", &["about", "text", "advice"]),
        pick(
            "members",
            &["id", "address", "role", "kind", "may_stop", "may_stop_why"],
        ),
    ]
}

fn check<'a>(diagnosis: &'a Value, name: &str) -> &'a Value {
    let mut checks = diagnosis["checks"].as_array().expect("a list").iter();
    checks.find(|one| one["name"] == name).expect("the check")
}

#[test]
#[cfg(target_os = "linux")]
fn status_doctor_and_the_members_view_agree_on_an_expiring_certificate() {
    let ensemble = TlsEnsemble::start(0, 725);
    let status = ensemble.json("status", 2, &[]);
    assert_eq!(status["state"], "warning", "{status}");
    assert_says(
        &status["warnings"].to_string(),
        &["expires in 4 days", "server.1", "server.3"],
    );
    for id in 1..=3 {
        ensemble.await_members(id, |view| verdict(view) == verdict(&status));
    }
    let diagnosis = ensemble.json("doctor", 2, &[]);
    assert_eq!(
        check(&diagnosis, "certificates")["findings"],
        status["warnings"]
    );
}

#[test]
#[cfg(target_os = "linux")]
fn a_tls_ensemble_on_one_host_is_healthy_until_a_member_stops() {
    let mut ensemble = TlsEnsemble::start(1, 1);
    let status = ensemble.json("status", 1, &[]);
    assert_eq!(
        status["summary"], "Healthy: 3 of 3 voters up. Any one member can stop.",
        "{status}"
    );
    assert_eq!(status["notes"], Value::Array(Vec::new()));
    for id in 1..=3 {
        ensemble.await_members(id, |view| verdict(view) == verdict(&status));
    }
    // The HTTP port that the command knows is member 1's. Its one directory counts once.
    let members = status["members"].as_array().expect("a list");
    assert!(members[0]["disk_bytes"].as_u64() > Some(0), "{status}");
    assert_eq!(members[0]["disk_bytes"], members[0]["log_bytes"]);
    assert!(
        members[1..].iter().all(|one| one["disk_bytes"].is_null()),
        "{status}"
    );

    let diagnosis = ensemble.json("doctor", 1, &["-c", "secure/1.cfg"]);
    for name in [
        "quorum",
        "configuration",
        "certificates",
        "exposure",
        "counters",
    ] {
        assert_eq!(check(&diagnosis, name)["outcome"], "ok", "{diagnosis}");
    }

    let words = [
        "status",
        &ensemble.address(2),
        "--timeout=60s",
        "--admin-port",
        "19081",
    ];
    let (code, said) = ask(ensemble.dir.path(), &words);
    assert_eq!(code, Some(2), "{said}");
    assert_says(&said, &["Unknown: ", "this port speaks TLS: use --tls-ca"]);
    assert!(!said.contains("Java") && !said.contains("DOWN"), "{said}");

    let follower = members.iter().position(|one| one["role"] == "follower");
    let follower = follower.expect("a follower");
    drop(ensemble.servers.remove(follower));
    let summary = "Degraded: 2 of 3 voters up. One more failure loses quorum.";
    let survivors = (1..=3).filter(|id| usize::from(*id) != follower + 1);
    for id in survivors {
        let view = ensemble.await_members(id, |view| view["summary"] == summary);
        assert_eq!(view["members"][follower]["presence"], "down");
        assert_eq!(verdict(&ensemble.json("status", id, &[])), verdict(&view));
    }
}

#[test]
fn doctor_finds_an_open_root_and_writes_a_bundle_without_secrets() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let config = "dataDir=./data\nclientPort=0\nadmin.enableServer=false\n4lw.commands.whitelist=*\n\
                  DigestAuthenticationProvider.superDigest=super:hunter2hunter2hunter2hunter=\nforceSync=no\n";
    fs::write(dir.path().join("zoo.cfg"), config).expect("a file");
    let server = Server::start(zooid(dir.path()).args(["--config", "zoo.cfg"]));
    let address = format!("127.0.0.1:{}", server.port);
    let ask = |words: &[&str]| ask(dir.path(), words);
    assert_eq!(
        ask(&["cli", "-server", &address, "create", "/hunter2", "hunter2"]).0,
        Some(0)
    );

    let doctor = [
        "doctor",
        &address,
        "--timeout=60s",
        "-c",
        "zoo.cfg",
        "--bundle",
        "bundle.tar.gz",
    ];
    let (code, said) = ask(&doctor);
    assert_eq!(code, Some(1), "{said}");
    assert_says(
        &said,
        &[
            "Degraded: ",
            "! forceSync",
            "lets any client write",
            "No backups configured",
        ],
    );
    assert_says(
        &said.split_whitespace().collect::<Vec<_>>().join(" "),
        &["zooid check-config zoo.cfg"],
    );
    assert_says(&ask(&["check-config", "zoo.cfg"]).1, &["forceSync"]);
    let file = fs::File::open(dir.path().join("bundle.tar.gz")).expect("a bundle");
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
    let mut text = String::new();
    for entry in archive.entries().expect("an archive") {
        entry
            .expect("an entry")
            .read_to_string(&mut text)
            .expect("text");
    }
    assert_says(
        &text,
        &[
            "superDigest=<redacted>",
            "clientPort=0",
            "znode_count",
            "\"checks\"",
            "\"sizes\"",
        ],
    );
    assert!(!text.contains("hunter2"), "{text}");

    assert_eq!(
        ask(&["cli", "-server", &address, "setAcl", "/", "world:anyone:r"]).0,
        Some(0)
    );
    assert_says(&ask(&doctor[..5]).1, &["opens sessions without TLS"]);
}

#[test]
#[cfg(target_os = "linux")]
fn status_needs_credentials_to_read_a_protected_membership() {
    let settings = "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n";
    let ensemble = TlsEnsemble::launch(2, 1, settings);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while ensemble.json("status", 1, &["--auth", "digest:ops:secret"])["survives_one_loss"] != true
    {
        assert!(Instant::now() < deadline, "the ensemble did not form");
        std::thread::sleep(Duration::from_millis(100));
    }
    let status = ensemble.json("status", 1, &[]);
    assert_eq!(status["servers"][0]["voters"], Value::from([1, 2, 3]));
    assert!(status["servers"][1]["address"].is_null(), "{status}");
    // The configuration file also has the addresses.
    let status = ensemble.json("status", 1, &["-c", "secure/1.cfg"]);
    assert!(status["servers"][1]["address"].is_string(), "{status}");
    assert_eq!(status["survives_one_loss"], true, "{status}");
}
