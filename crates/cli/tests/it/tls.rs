//! End-to-end tests of `zooid tls init` and `zooid tls check`.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::thread;

use rcgen::{CertificateParams, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use zooid_tls::{ClientAuth, Context, Settings, StoreFile};

/// Runs `zooid tls` in a directory, and returns its exit code and output.
fn tls(dir: &Path, words: &str) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_zooid"))
        .arg("tls")
        .args(words.split(' '))
        .current_dir(dir)
        .output()
        .expect("the binary starts");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("a text");
    (output.status.code().expect("an exit code"), text)
}

/// Creates a directory with certificates for `localhost` and `ann`.
fn dir_with_certs() -> TempDir {
    let dir = TempDir::new().unwrap();
    let (code, text) = tls(dir.path(), "init --member localhost --client ann");
    assert_eq!(code, 0, "{text}");
    dir
}

fn server(dir: &TempDir) -> Settings {
    let at = |name| Some(StoreFile::at(dir.path().join("tls").join(name)));
    Settings {
        keys: at("localhost.pem"),
        trust: at("ca.pem"),
        ..Settings::default()
    }
}

/// Handles connections sequentially with `answer`.
fn serve(answer: impl Fn(TcpStream) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || listener.incoming().map_while(Result::ok).for_each(answer));
    address
}

/// Starts a server that only completes the TLS handshake.
fn serve_tls(settings: Settings) -> SocketAddr {
    let context = Context::load(settings).unwrap();
    serve(move |mut socket| {
        let mut filter = context.accept();
        let mut arrived = [0; 4096];
        let mut wire = Vec::new();
        while let Ok(length) = socket.read(&mut arrived) {
            let taken = filter.receive(&arrived[..length], &mut |_| {});
            let _ = filter.send(&[], &mut wire);
            if taken.is_err() || filter.is_closed() || length == 0 {
                filter.close(&mut wire);
                let _ = socket.write_all(&wire);
                return;
            }
            socket.write_all(&std::mem::take(&mut wire)).unwrap();
        }
    })
}

/// Starts a server that replies to the first read with `bytes`.
fn serve_bytes(bytes: &'static [u8]) -> SocketAddr {
    serve(move |mut socket| {
        let mut hello = [0; 4096];
        let _ = socket.read(&mut hello);
        let _ = socket.write_all(bytes);
    })
}

/// Asserts that the check of a server fails with this reason.
#[track_caller]
fn fails(dir: &TempDir, at: SocketAddr, words: &str, why: &str) {
    let words = format!("check localhost:{} {words}", at.port());
    let (code, text) = tls(dir.path(), words.trim());
    let first = text.lines().next().unwrap_or_default();
    assert!(
        first.contains(": FAILED: ") && first.contains(why),
        "{text}"
    );
    assert_eq!(code, 1, "{text}");
}

const GOOD: &str = "--tls-ca tls/ca.pem --cert tls/ann.pem";

#[test]
fn a_good_server_is_described() {
    let dir = dir_with_certs();
    let at = serve_tls(server(&dir));
    let check = |more: &str| {
        tls(
            dir.path(),
            &format!("check localhost:{} {GOOD}{more}", at.port()),
        )
    };
    let (code, text) = check("");
    assert_eq!(code, 0, "{text}");
    for part in [
        "ok, TLSv1.3 with TLS_AES_256_GCM_SHA384",
        "CN=localhost for localhost: 729 days left, until ",
        "the server requests a client certificate; sent CN=ann",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let (code, text) = check(" --days 1000");
    assert_eq!(code, 1, "{text}");
}

#[test]
fn a_host_name_mismatch_is_reported() {
    let dir = dir_with_certs();
    let at = serve_tls(server(&dir));
    let words = format!("{GOOD} --name zk1.example");
    fails(&dir, at, &words, "is for localhost, not for zk1.example");
}

#[test]
fn a_certificate_outside_its_validity_is_reported() {
    let dir = dir_with_certs();
    let at = |name: &str| dir.path().join("tls").join(name);
    let authority = Issuer::from_ca_cert_pem(
        &fs::read_to_string(at("ca.pem")).unwrap(),
        KeyPair::from_pem(&fs::read_to_string(at("ca.key")).unwrap()).unwrap(),
    );
    let authority = authority.unwrap();
    for (from, until, why) in [
        (2001, 2002, "has expired"),
        (2901, 2902, "is not valid yet"),
    ] {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &authority).unwrap();
        let pem = key.serialize_pem() + &certificate.pem();
        fs::write(at("old.pem"), pem).unwrap();
        let settings = Settings {
            keys: Some(StoreFile::at(at("old.pem"))),
            ..server(&dir)
        };
        fails(&dir, serve_tls(settings), GOOD, why);
        let (code, text) = tls(dir.path(), "check tls/old.pem");
        assert!(
            text.contains("EXPIRED on 2002") || text.contains("NOT VALID before 2901"),
            "{text}"
        );
        assert_eq!(code, 1);
    }
}

#[test]
fn an_unknown_ca_is_reported_on_either_side() {
    let (ours, theirs) = (dir_with_certs(), dir_with_certs());
    let at = serve_tls(server(&theirs));
    fails(&ours, at, GOOD, "does not chain to a CA in the trust store");
    let ca = theirs.path().join("tls/ca.pem");
    let words = format!("--tls-ca {} --cert tls/ann.pem", ca.display());
    fails(
        &ours,
        at,
        &words,
        "does not trust the CA of our certificate (CN=ann)",
    );
}

#[test]
fn a_missing_client_certificate_is_reported() {
    let dir = dir_with_certs();
    let words = "--tls-ca tls/ca.pem";
    let at = serve_tls(server(&dir));
    fails(&dir, at, words, "the peer asks for a certificate");
    let none = Settings {
        client_auth: ClientAuth::None,
        ..server(&dir)
    };
    let at = serve_tls(none);
    let (code, text) = tls(
        dir.path(),
        &format!("check localhost:{} {words}", at.port()),
    );
    assert!(code == 0 && !text.contains("client certificate"), "{text}");
}

#[test]
fn a_port_without_tls_is_reported() {
    let dir = dir_with_certs();
    fails(
        &dir,
        serve_bytes(b""),
        GOOD,
        "the port may not have TLS enabled",
    );
    fails(&dir, serve_bytes(b"imok"), GOOD, "this port has no TLS");
}

#[test]
fn a_protocol_or_cipher_mismatch_is_reported() {
    let dir = dir_with_certs();
    let version = serve_bytes(&[21, 3, 3, 0, 2, 2, 70]);
    fails(&dir, version, GOOD, "does not speak TLSv1.3 and TLSv1.2");
    let suite = serve_bytes(&[21, 3, 3, 0, 2, 2, 40]);
    fails(&dir, suite, GOOD, "found no common TLS parameters");
}

#[test]
fn a_refused_connection_is_reported() {
    let dir = dir_with_certs();
    // The port stays bound, so that no other test can take it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    fails(
        &dir,
        socket.local_addr().unwrap(),
        GOOD,
        "nothing listens at",
    );
}

#[test]
fn files_are_described() {
    let dir = dir_with_certs();
    let (code, text) = tls(
        dir.path(),
        "check tls/localhost.p12 tls/ca.p12 tls/ca.pem --password-file tls/password",
    );
    assert_eq!(code, 0, "{text}");
    assert!(
        text.contains("tls/localhost.p12: a private key with its certificate"),
        "{text}"
    );
    assert!(
        text.contains("tls/ca.pem: certificates to trust, without a key"),
        "{text}"
    );
    let (code, text) = tls(dir.path(), "check tls/localhost.p12 tls/none.pem");
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("needs a password, and none is set"), "{text}");
    assert!(
        text.contains("tls/none.pem: FAILED: no such file"),
        "{text}"
    );
}

#[test]
fn weak_certificates_fail_the_check() {
    let dir = TempDir::new().unwrap();
    let forms = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/certificates");
    for (form, weak_file, reason) in [
        ("version-1", "", ""),
        (
            "sha1",
            "keys.pem",
            "CN=zk1.example,O=Acme is signed with SHA-1",
        ),
        (
            "weak-root",
            "trust.pem",
            "CN=root,O=Acme has a 1024-bit RSA key",
        ),
    ] {
        let text = fs::read_to_string(forms.join(format!("{form}.txt"))).unwrap();
        let (root, rest) = text.split_once("# key").unwrap();
        let (keys, _) = rest.split_once("# expired").unwrap();
        fs::write(dir.path().join("trust.pem"), root).unwrap();
        fs::write(dir.path().join("keys.pem"), keys).unwrap();
        let config = "dataDir=data\nsecureClientPort=0\nssl.keyStore.location=keys.pem\n\
                      ssl.trustStore.location=trust.pem\n";
        fs::write(dir.path().join("zoo.cfg"), config).unwrap();
        for file in ["keys.pem", "trust.pem", "zoo.cfg"] {
            let is_weak = file == weak_file || file == "zoo.cfg" && !weak_file.is_empty();
            let (code, text) = tls(dir.path(), &format!("check {file}"));
            assert_eq!(code, i32::from(is_weak), "{form}: {text}");
            assert!(!is_weak || text.contains(reason), "{form}: {text}");
        }
        let mut check = Command::new(env!("CARGO_BIN_EXE_zooid"));
        let check = check.args(["check-config", "zoo.cfg"]).current_dir(&dir);
        let report = String::from_utf8(check.output().unwrap().stdout).unwrap();
        assert!(report.contains(reason), "{form}: {report}");
    }
}

#[test]
fn a_configuration_is_checked_with_the_other_members() {
    let dir = dir_with_certs();
    let (code, text) = tls(dir.path(), "init --member other");
    assert_eq!(code, 0, "{text}");
    let member = serve_tls(server(&dir)).port();
    fs::create_dir(dir.path().join("data")).unwrap();
    fs::write(dir.path().join("data/myid"), "1").unwrap();
    let check = |keys: &str| {
        let lines = [
            "dataDir=./data",
            "initLimit=10",
            "syncLimit=5",
            "clientPort=0",
            "sslQuorum=true",
            &format!("ssl.quorum.keyStore.location=tls/{keys}.pem"),
            "ssl.quorum.trustStore.location=tls/ca.pem",
            "server.1=localhost:2888:3888",
            &format!("server.2=localhost:2888:{member}"),
        ];
        fs::write(dir.path().join("zoo.cfg"), lines.join("\n")).unwrap();
        tls(dir.path(), "check zoo.cfg")
    };
    let (code, text) = check("localhost");
    assert_eq!(code, 0, "{text}");
    assert!(
        text.contains("this member; the others accept its certificate"),
        "{text}"
    );
    assert!(
        text.contains(&format!("member 2 at localhost:{member}: ok")),
        "{text}"
    );
    let (code, text) = check("other");
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("is for other, not for localhost"), "{text}");
}

/// Apache ZooKeeper's manual sets these keys as JVM flags, so many deployments do.
#[test]
fn a_configuration_is_checked_with_its_flags() {
    let dir = dir_with_certs();
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    write(
        "zoo.cfg",
        "dataDir=./data\nsecureClientPort=0\nssl.trustStore.location=tls/ca.pem\n",
    );
    let (code, text) = tls(dir.path(), "check zoo.cfg");
    assert!(
        code == 1 && text.contains("needs ssl.keyStore.location"),
        "{text}"
    );
    let keys = "-Dzookeeper.ssl.keyStore.location=tls/localhost.pem";
    let by_word = tls(dir.path(), &format!("check zoo.cfg {keys}"));
    write("java.env", &format!("SERVER_JVMFLAGS={keys}\n"));
    let by_file = tls(dir.path(), "check zoo.cfg");
    for (code, text) in [by_word, by_file] {
        assert_eq!(code, 0, "{text}");
        assert!(text.contains("CN=localhost for localhost"), "{text}");
    }
}

#[test]
fn init_writes_a_complete_ensemble_configuration() {
    let dir = dir_with_certs();
    let words = "init --member zk1 zk2 zk2 --ensemble new";
    let (code, text) = tls(dir.path(), words);
    assert_eq!(code, 0, "{text}");
    let read = |name: &str| fs::read_to_string(dir.path().join("new").join(name)).unwrap();
    let third = read("3.cfg");
    for line in [
        "secureClientPort=2282\n",
        "server.1=zk1:2888:3888\nserver.2=zk2:2888:3888\nserver.3=zk2:2889:3889\n",
        "tls/zk2.pem\n",
    ] {
        assert!(third.contains(line), "{third}");
    }
    assert_eq!(read("3/myid"), "3\n");
    let (code, text) = tls(
        dir.path(),
        "init --dir it's --client bob --member zk5 --ensemble a&b",
    );
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("it'\\''s/ca.pem' --cert '/"), "{text}");
    assert!(text.contains("a&b/1.cfg'\n"), "{text}");
    let (code, text) = tls(dir.path(), "init --member zk4 --ensemble new");
    assert!(code == 1 && text.contains("already exists"), "{text}");
    assert!(!dir.path().join("tls/zk4.pem").exists());
}

#[test]
fn a_renewal_needs_something_to_renew() {
    let dir = dir_with_certs();
    for (words, absent) in [
        ("--dir elsewhere --member localhost", "elsewhere"),
        ("--member zk9", "tls/zk9.pem"),
    ] {
        let (code, text) = tls(dir.path(), &format!("init --renew {words}"));
        assert!(code == 1 && text.contains("nothing to renew"), "{text}");
        assert!(!dir.path().join(absent).exists());
    }
}

#[test]
fn a_second_call_issues_more_and_overwrites_nothing() {
    let dir = dir_with_certs();
    let at = |name: &str| dir.path().join("tls").join(name);
    let before = fs::read(at("localhost.pem")).unwrap();
    let ca = fs::read(at("ca.pem")).unwrap();
    let (code, text) = tls(dir.path(), "init --member zk2,10.0.0.2 localhost,10.0.0.3");
    assert!(code == 1 && text.contains("--renew"), "{text}");
    assert!(!at("zk2.pem").exists());
    let (code, text) = tls(dir.path(), "init --member zk2,10.0.0.2");
    assert_eq!(code, 0, "{text}");
    // With both settings in the first round, a member would use TLS with peers that do not accept it yet.
    let first = "1. with portUnification=true instead of sslQuorum=true\n";
    assert!(text.contains(first), "{text}");
    assert_eq!(fs::read(at("ca.pem")).unwrap(), ca);
    assert_eq!(fs::read(at("localhost.pem")).unwrap(), before);
    let (code, text) = tls(dir.path(), "init --renew --member localhost");
    assert_eq!(code, 0, "{text}");
    assert_eq!(fs::read(at("localhost.pem.1")).unwrap(), before);
    assert_ne!(fs::read(at("localhost.pem")).unwrap(), before);
    // Both runs issue from the same CA.
    let at_localhost = serve_tls(server(&dir));
    let words = format!(
        "--tls-ca tls/ca.pem --cert tls/zk2.pem localhost:{}",
        at_localhost.port()
    );
    let (code, text) = tls(dir.path(), &format!("check {words}"));
    assert_eq!(code, 0, "{text}");
    for file in fs::read_dir(dir.path().join("tls")).unwrap() {
        let file = file.unwrap();
        let mode = file.metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{:?}", file.path());
    }
}
