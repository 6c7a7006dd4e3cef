//! End-to-end TLS tests: the container probes, and members with wildcard addresses.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::server::{self, Server, WAIT_TIMEOUT};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use zooid_ports::free_ports;

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::new([]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A key with its certificate, as PEM.
fn issue(authority: &Authority, host: &str, usages: &[ExtendedKeyUsagePurpose]) -> String {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.extended_key_usages = usages.to_vec();
    let key = KeyPair::generate().unwrap();
    key.serialize_pem() + &params.signed_by(&key, authority).unwrap().pem()
}

fn zooid(dir: &Path, command: &str) -> Command {
    let mut zooid = server::zooid();
    zooid
        .current_dir(dir)
        .args([command, "--config", "zoo.cfg"]);
    zooid
}

/// Runs `live` or `ready`. An error is what it printed.
fn probe(dir: &Path, command: &str) -> Result<(), String> {
    let output = zooid(dir, command)
        .args(["--timeout", "30"])
        .output()
        .unwrap();
    match output.status.code() {
        Some(0) => Ok(()),
        Some(1) => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        _ => panic!("{output:?}"),
    }
}

fn await_ready(dir: &Path) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while let Err(reason) = probe(dir, "ready") {
        assert!(Instant::now() < deadline, "{}: {reason}", dir.display());
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Starts a server without a plaintext client port.
fn tls_only(dir: &Path, keys: &str, trust: &Authority, settings: &str) -> Server {
    let [port, http] = free_ports();
    fs::write(dir.join("keys.pem"), keys).unwrap();
    fs::write(dir.join("trust.pem"), trust.pem()).unwrap();
    let config = format!(
        "dataDir=data\nsecureClientPort={port}\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location=keys.pem\n\
         ssl.trustStore.location=trust.pem\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={http}\n{settings}\n"
    );
    fs::write(dir.join("zoo.cfg"), config).unwrap();
    Server::launch(&mut zooid(dir, "serve"))
}

#[test]
fn probes_work_when_the_server_certificate_is_no_client_certificate() {
    let (clients, public) = (authority("clients"), authority("public"));
    let server_only = issue(&clients, "zk1", &[ExtendedKeyUsagePurpose::ServerAuth]);
    let other_ca = issue(&public, "zk1", &[]);
    let both = other_ca.clone() + &issue(&clients, "probe", &[ExtendedKeyUsagePurpose::ClientAuth]);
    for (keys, settings) in [
        (&server_only, "admin.enableServer=true"),
        (&other_ca, "admin.enableServer=true"),
        (
            &other_ca,
            "admin.enableServer=true\nadmin.forceHttps=true\nssl.quorum.keyStore.location=keys.pem",
        ),
        (&other_ca, "admin.enableServer=false\nssl.clientAuth=want"),
        (&both, "admin.enableServer=false"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = tls_only(dir.path(), keys, &clients, settings);
        await_ready(dir.path());
        assert_eq!(probe(dir.path(), "live"), Ok(()), "{settings}");
        drop(server);
        for command in ["live", "ready"] {
            let reason = probe(dir.path(), command).unwrap_err();
            assert!(reason.contains("no answer at port"), "{reason}");
        }
    }
}

#[test]
fn readiness_is_not_assumed_when_no_port_can_be_asked() {
    let clients = authority("clients");
    let keys = issue(&clients, "zk1", &[ExtendedKeyUsagePurpose::ServerAuth]);
    let dir = tempfile::tempdir().unwrap();
    let mut server = tls_only(dir.path(), &keys, &clients, "admin.enableServer=false");
    server.wait_for("serving clients ");
    assert_eq!(probe(dir.path(), "live"), Ok(()));
    let reason = probe(dir.path(), "ready").unwrap_err();
    assert!(reason.contains("enable the HTTP port"), "{reason}");
}

/// Each member lists itself with a wildcard, as Strimzi configures them. The first leader sends its list to all.
#[test]
fn members_with_wildcard_addresses_verify_each_other() {
    let authority = authority("members");
    let ports = [1, 2, 3].map(|_| free_ports::<3>());
    let dirs = [1, 2, 3].map(|own| {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("myid", &own.to_string());
        write("initialize", "");
        write("keys.pem", &issue(&authority, &format!("127.0.0.{own}"), &[]));
        write("trust.pem", &authority.pem());
        let mut config = format!(
            "dataDir={}\ntickTime=500\ninitLimit=60\nsyncLimit=60\nadmin.enableServer=false\nreconfigEnabled=true\n\
             sslQuorum=true\nssl.quorum.keyStore.location=keys.pem\nssl.quorum.trustStore.location=trust.pem\n",
            dir.path().display()
        );
        for (id, [quorum, election, client]) in (1..).zip(ports) {
            let host = if id == own { "0.0.0.0".to_owned() } else { format!("127.0.0.{id}") };
            config += &format!("server.{id}={host}:{quorum}:{election};127.0.0.1:{client}\n");
        }
        write("zoo.cfg", &config);
        dir
    });
    let start = |index: usize| Server::launch(&mut zooid(dirs[index].path(), "serve"));
    let mut servers: Vec<Server> = (0..2).map(start).collect();
    await_ready(dirs[0].path());
    await_ready(dirs[1].path());
    // Whichever of the two led, the other now has a wildcard for it, and needs it for a quorum.
    for index in 0..2 {
        drop(servers.remove(index));
        servers.insert(index, start(index));
        await_ready(dirs[0].path());
        await_ready(dirs[1].path());
    }
    servers.push(start(2));
    await_ready(dirs[2].path());
    for dir in &dirs {
        let mut check = server::zooid();
        let check = check.current_dir(dir).args(["tls", "check", "zoo.cfg"]);
        let output = check.output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stdout)
        );
    }
}
