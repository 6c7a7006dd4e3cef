//! `check-config` exits with 0 exactly when `serve` starts, and otherwise with the same code and cause.

use super::configuration::dir_with;
use super::tls::Authority;
use super::*;
use std::sync::mpsc::RecvTimeoutError;

const JAAS: &str = "-Djava.security.auth.login.config=";
const MEMBER: &str = "initLimit=5\nsyncLimit=2\nstandaloneEnabled=false\nelectionPortBindRetry=1\n";
const TLS: &str =
    "secureClientPort=0\nssl.keyStore.location=server.pem\nssl.trustStore.location=ca.pem\n";

const FILES: [(&str, &str); 6] = [
    ("data/myid", "1"),
    ("garbage", "garbage"),
    (
        "users.conf",
        "Server { DigestLoginModule required user_a=\"${user.home}\"; };",
    ),
    ("ldap.conf", "Server { org.example.Ldap required; };"),
    (
        "keytab.conf",
        "Server { Krb5LoginModule required useKeyTab=true keyTab=\"file:absent\"; };",
    ),
    (
        "kafka.conf",
        "QuorumServer { a.PlainLoginModule required user_a=\"b\"; };\n\
         QuorumLearner { a.ScramLoginModule required username=\"a\" password=\"b\"; };",
    ),
];

/// Runs a server until it logs `ready` (exit code 0) or exits.
fn start(command: &mut Command, ready: &str) -> (Option<i32>, String) {
    let mut server = Server::launch(command);
    let mut said = String::new();
    loop {
        match server.lines.recv_timeout(WAIT_TIMEOUT) {
            Ok(line) if line.contains(ready) => return (Some(0), said),
            Ok(line) => said += &format!("{line}\n"),
            Err(RecvTimeoutError::Timeout) => panic!("neither started nor refused:\n{said}"),
            Err(_) => return (server.child.wait().expect("it exits").code(), said),
        }
    }
}

#[test]
fn check_config_and_serve_agree() {
    let authority = Authority::new();
    authority.sign("server.pem", "zk1", 2099);
    // A loopback address that no other test uses.
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let own = format!("127.97.{high}.{low}");
    let member = format!("{MEMBER}server.1={own}:2888:3888\n");
    let members_sasl = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true";
    let prometheus = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    // The lines of the file, the JAAS file, the exit code, and a part of the error.
    #[rustfmt::skip]
    let cases: &[(&str, &str, i32, &str)] = &[
        ("", "", 0, ""),
        ("clientPortAddress=localhost", "", 0, ""),
        ("clientPortAddress=\"127.0.0.1\"", "", 2, "quotation marks"),
        ("clientPortAddress=127.0.0.1 # local", "", 2, "comment"),
        ("clientPortAddress=127.0.0.1#local", "", 2, "expected a host"),
        // Reserved for documentation, so no machine has it. Nothing is sent to it.
        ("clientPortAddress=203.0.113.1", "", 1, "cannot listen on 203.0.113.1"),
        ("admin.enableServer=true\nadmin.serverAddress='127.0.0.1'", "", 2, "quotation marks"),
        ("admin.serverAddress='127.0.0.1'", "", 0, ""),
        (&format!("{prometheus}\nmetricsProvider.httpHost=127.0.0.1 # x"), "", 2, "comment"),
        ("metricsProvider.httpHost=127.0.0.1 # x", "", 0, ""),
        (TLS, "", 0, ""),
        (&format!("{TLS}secureClientPortAddress=\"::1\""), "", 2, "quotation marks"),
        (&format!("{TLS}secureClientPortAddress=203.0.113.1"), "", 1, "cannot listen on 203.0.113.1"),
        (&format!("{TLS}ssl.keyStore.location=absent"), "", 2, "ssl.keyStore.location"),
        (&format!("{TLS}ssl.trustStore.location=garbage"), "", 2, "garbage"),
        (&format!("{TLS}ssl.keyStore.passwordPath=absent"), "", 2, "absent"),
        (&format!("{TLS}ssl.crl=true\nssl.crl.files=garbage"), "", 2, "garbage"),
        ("", "users.conf", 0, ""),
        ("", "=file:users.conf", 0, ""),
        ("", "absent", 2, "absent"),
        ("", "garbage", 2, "line 1"),
        ("", "ldap.conf", 2, "org.example.Ldap"),
        ("", "keytab.conf", 1, "Kerberos"),
        ("", "https://localhost/jaas.conf", 2, "file: URL"),
        ("sasl.passwordFile=absent", "", 2, "absent"),
        ("sasl.passwordFile=garbage", "", 2, "garbage"),
        ("audit.enable=true\naudit.file=new/audit.log", "", 0, ""),
        ("audit.enable=true\naudit.file=garbage/audit.log", "", 2, "audit.file"),
        ("audit.enable=true\naudit.file=data", "", 2, "audit.file"),
        ("dataLogDir=./garbage/logs", "", 3, "garbage"),
        (&member, "", 0, ""),
        (&format!("{member}{members_sasl}"), "kafka.conf", 0, ""),
        (&format!("{member}{members_sasl}"), "users.conf", 2, "no section QuorumServer"),
        (&format!("{member}sslQuorum=true\nssl.quorum.keyStore.location=absent\nssl.quorum.trustStore.location=ca.pem"), "", 2, "absent"),
        (&format!("{member}clientPort=2888\nclientPortAddress={own}"), "", 14, ":2888"),
        (&format!("{member}server.2=\"{own}\":2889:3889"), "", 2, "quotation marks"),
        (&format!("{MEMBER}server.1={own}:2888:3888 # zk1"), "", 2, "comment"),
        (&format!("{MEMBER}server.1=203.0.113.1:2888:3888\nserver.2={own}:2889:3889"), "", 14, "203.0.113.1"),
    ];
    let mut failures = String::new();
    for &(lines, jaas, code, cause) in cases {
        let dir = dir_with(&FILES);
        for name in ["server.pem", "ca.pem"] {
            fs::copy(authority.path(name), dir.path().join(name)).expect("a copy");
        }
        let config = format!("dataDir=./data\nclientPort=0\nadmin.enableServer=false\n{lines}\n");
        fs::write(dir.path().join("zoo.cfg"), config).expect("a file");
        let command = |words: [&str; 2]| {
            let mut command = zooid(dir.path());
            command
                .args(words)
                .args((!jaas.is_empty()).then(|| format!("{JAAS}{jaas}")));
            command
        };
        let before = contents(dir.path());
        let checked = run(&mut command(["check-config", "zoo.cfg"]));
        assert_eq!(contents(dir.path()), before, "{lines}");
        let verdict = checked.1.lines().last().unwrap_or_default();
        if verdict.contains(": ok") != (code == 0) {
            failures += &format!("{lines:?} {jaas}: the verdict is {verdict:?}\n");
        }
        // A member that cannot bind its ports exits after it has announced its client port.
        let ready = if lines.starts_with(MEMBER) {
            "LEADING: established"
        } else {
            "serving clients"
        };
        let served = start(&mut command(["serve", "-czoo.cfg"]), ready);
        for (name, (ended, said)) in [("check-config", checked), ("serve", served)] {
            if ended != Some(code) || !said.contains(cause) {
                failures += &format!("{lines:?} {jaas}: {name} exits with {ended:?}:\n{said}\n");
            }
        }
    }
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn check_config_ignores_the_port_and_directory_of_a_running_server() {
    let dir = dir_with(&[(
        "zoo.cfg",
        "dataDir=./data\nclientPort=0\nadmin.enableServer=false\n",
    )]);
    let server = Server::start(zooid(dir.path()).arg("-czoo.cfg"));
    let config = format!("dataDir=./data\nclientPort={}\n", server.port);
    fs::write(dir.path().join("zoo.cfg"), config).expect("a file");
    let (code, said) = run(zooid(dir.path()).args(["check-config", "zoo.cfg"]));
    assert_eq!(code, Some(0), "{said}");
}

#[test]
fn check_config_without_a_file_runs_the_scripts_as_a_start_does() {
    let dir = dir_with(&[
        ("conf/zoo.cfg", "dataDir=./data\nclientPort=0\n"),
        ("conf/java.env", "JVMFLAGS=\"-Da=1"),
    ]);
    for command in ["check-config", "serve"] {
        let (code, said) = run(zooid(dir.path()).arg(command).env("ZOOCFGDIR", "conf"));
        assert_eq!(code, Some(2), "{command}: {said}");
        assert_says(&said, &["java.env"]);
    }
}
