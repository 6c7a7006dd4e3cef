//! Tests for TLS bugs of Apache ZooKeeper and similar servers, listed in `docs/internals/past-bugs.md`.

use std::io::{Read, Write};
use std::sync::Arc;

use crate::support::{Authority, Dice, End, load, named, refusals, shake};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use zooid_tls::{ClientAuth, Settings};

/// The owner of an address controls its reverse DNS record.
#[test]
fn cve_2026_24281_a_name_is_not_that_of_an_address() {
    let authority = Authority::new("Test CA");
    let of = |name: &str| Settings {
        keys: authority.issue(&named(name, &[name])),
        trust: authority.trust(),
        check_client_name: true,
        ..Settings::default()
    };
    // The reverse lookup of this address yields `localhost` on every machine.
    let (_, dialed) = refusals(of("localhost"), of("localhost"), "127.0.0.1");
    let dialed = dialed.expect("no name stands for an address");
    assert!(dialed.contains("not for 127.0.0.1"), "{dialed}");

    let mut accepted = End::new(load(of("localhost")).accept_from(&["127.0.0.1".to_owned()]));
    let mut client = End::new(load(of("localhost")).connect("localhost"));
    shake(&mut accepted, &mut client, &mut Dice(1));
    let accepted = accepted.error.expect("no name stands for an address");
    assert!(accepted.contains("not for 127.0.0.1"), "{accepted}");
}

#[test]
fn cve_2026_59969_a_member_has_its_own_name_in_both_directions() {
    let authority = Authority::new("Test CA");
    let of = |name: &str| Settings {
        keys: authority.issue(&named(name, &[name])),
        trust: authority.trust(),
        check_client_name: true,
        ..Settings::default()
    };
    let (_, dialed) = refusals(of("other.example"), of("zk2.example"), "zk1.example");
    assert!(dialed.is_some_and(|why| why.contains("not for zk1.example")));
    let mut accepted = End::new(load(of("zk1.example")).accept_from(&["zk2.example".to_owned()]));
    let mut client = End::new(load(of("other.example")).connect("zk1.example"));
    shake(&mut accepted, &mut client, &mut Dice(1));
    let why = accepted.error.expect("another name");
    assert!(why.contains("not for zk2.example"), "{why}");
}

/// TLS 1.3 updates its keys after some gigabytes, which Kafka mistook for a renegotiation.
#[test]
fn kafka_11966_new_keys_do_not_end_a_connection() {
    let authority = Authority::new("Test CA");
    let server = load(Settings {
        keys: authority.issue(&named("zk1", &["zk1.example"])),
        client_auth: ClientAuth::None,
        ..Settings::default()
    });
    let mut roots = RootCertStore::empty();
    roots.add(authority.issuer.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("zk1.example").unwrap();
    let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
    let mut accepted = End::new(server.accept());
    let mut talk = |client: &mut ClientConnection, reply: &[u8]| {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        accepted.hear_whole(&wire);
        assert_eq!(accepted.error, None);
        let mut answer = &accepted.say(reply)[..];
        while !answer.is_empty() {
            client.read_tls(&mut answer).unwrap();
            client.process_new_packets().unwrap();
        }
        accepted.heard.clone()
    };
    while client.is_handshaking() {
        talk(&mut client, b"");
    }
    for round in 1..5 {
        client.refresh_traffic_keys().unwrap();
        client.writer().write_all(b"ping").unwrap();
        assert_eq!(talk(&mut client, b"pong").len(), 4 * round);
        let mut heard = [0; 4];
        client.reader().read_exact(&mut heard).unwrap();
        assert_eq!(&heard, b"pong");
    }
}
