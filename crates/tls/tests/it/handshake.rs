//! Tests successful handshakes and the data exchanged after them.

use crate::support::{Authority, Dice, End, load, named, shake};
use zooid_proto::records::Id;
use zooid_tls::{ClientAuth, Context, Settings};

fn both(authority: &Authority) -> (Context, Context) {
    let server = load(Settings {
        keys: authority.issue(&named("zk1", &["zk1.example", "127.0.0.1"])),
        trust: authority.trust(),
        ..Settings::default()
    });
    let client = load(Settings {
        keys: authority.issue(&named("alice", &[])),
        trust: authority.trust(),
        ..Settings::default()
    });
    (server, client)
}

#[test]
fn bytes_arrive_as_they_were_sent() {
    let authority = Authority::new("Test CA");
    let (server, _) = both(&authority);
    for (seed, version) in [
        (1, "TLSv1.3"),
        (2, "TLSv1.2"),
        (3, "TLSv1.3"),
        (4, "TLSv1.2"),
    ] {
        let mut dice = Dice(seed);
        let client = load(Settings {
            keys: authority.issue(&named("alice", &[])),
            trust: authority.trust(),
            protocols: vec![version.to_owned()],
            ..Settings::default()
        });
        let mut accepted = End::new(server.accept());
        let mut dialed = End::new(client.connect("zk1.example"));
        shake(&mut accepted, &mut dialed, &mut dice);
        assert_eq!(
            (&accepted.error, &dialed.error),
            (&None, &None),
            "{version}"
        );
        let subject = |name: &str| {
            vec![Id {
                scheme: Some("x509".into()),
                id: Some(format!("CN={name}").into()),
            }]
        };
        assert_eq!(accepted.filter.identities(), subject("alice"));
        assert_eq!(dialed.filter.identities(), subject("zk1"));
        for round in 0..40 {
            let length = dice.below([1, 100, 20_000, 200_000][round % 4]);
            let text: Vec<u8> = (0..length).map(|at| (at * 7 + round) as u8).collect();
            let (from, to) = match round % 3 {
                0 => (&mut accepted, &mut dialed),
                _ => (&mut dialed, &mut accepted),
            };
            let wire = from.say(&text);
            to.hear(&wire, &mut dice);
            assert_eq!(to.error, None);
            assert!(
                std::mem::take(&mut to.heard) == text,
                "seed {seed}, round {round}"
            );
        }
        let mut goodbye = Vec::new();
        dialed.filter.close(&mut goodbye);
        assert!(!accepted.filter.is_closed());
        accepted.hear(&goodbye, &mut dice);
        assert!(accepted.filter.is_closed());
        assert_eq!(accepted.error, None);
        // End of stream after the handshake is not an error.
        accepted.hear_whole(&[]);
        dialed.hear_whole(&[]);
        assert_eq!((&accepted.error, &dialed.error), (&None, &None));
    }
}

#[test]
fn corrupt_record_after_our_close_is_an_error_without_an_alert() {
    let authority = Authority::new("Test CA");
    let (server, client) = both(&authority);
    let mut accepted = End::new(server.accept());
    let mut dialed = End::new(client.connect("zk1.example"));
    shake(&mut accepted, &mut dialed, &mut Dice(1));
    let mut record = dialed.say(b"late");
    *record.last_mut().unwrap() ^= 1;
    accepted.filter.close(&mut Vec::new());

    assert!(accepted.filter.receive(&record, &mut |_| ()).is_err());
    let mut sent = Vec::new();
    accepted.filter.send(&[], &mut sent).unwrap();
    assert_eq!(sent, []);
}

/// Lengths of the records in `wire`.
fn records(mut wire: &[u8]) -> Vec<usize> {
    let mut lengths = Vec::new();
    while let [_, _, _, high, low, rest @ ..] = wire {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        lengths.push(length);
        wire = &rest[length..];
    }
    lengths
}

#[test]
fn replies_share_a_record() {
    let authority = Authority::new("Test CA");
    let (server, client) = both(&authority);
    let mut accepted = End::new(server.accept());
    let mut dialed = End::new(client.connect("127.0.0.1"));
    shake(&mut accepted, &mut dialed, &mut Dice(5));
    assert_eq!(records(&accepted.say(&[7; 16_000])), [16_017]);
    assert_eq!(records(&accepted.say(&[7; 16 * 1024 + 1])), [16_401, 18]);
    // `send` appends to the existing buffer content.
    let mut wire = b"before".to_vec();
    accepted.filter.send(b"after", &mut wire).unwrap();
    assert_eq!(&wire[..6], b"before");
    assert_eq!(records(&wire[6..]), [22]);
}

#[test]
fn a_certificate_is_asked_for_as_configured() {
    let authority = Authority::new("Test CA");
    let no_certificate = || Settings {
        trust: authority.trust(),
        client_auth: ClientAuth::None,
        ..Settings::default()
    };
    for (client_auth, is_welcome) in [
        (ClientAuth::None, true),
        (ClientAuth::Want, true),
        (ClientAuth::Need, false),
    ] {
        let server = load(Settings {
            keys: authority.issue(&named("zk1", &["zk1.example"])),
            trust: authority.trust(),
            client_auth,
            ..Settings::default()
        });
        let mut accepted = End::new(server.accept());
        let mut dialed = End::new(load(no_certificate()).connect("zk1.example"));
        shake(&mut accepted, &mut dialed, &mut Dice(1));
        assert_eq!(accepted.error.is_none(), is_welcome, "{client_auth:?}");
        assert_eq!(accepted.filter.identities(), []);

        let (_, client) = both(&authority);
        let mut accepted = End::new(server.accept());
        let mut dialed = End::new(client.connect("zk1.example"));
        shake(&mut accepted, &mut dialed, &mut Dice(1));
        assert_eq!((accepted.error, dialed.error), (None, None));
        let shown = accepted.filter.identities().len();
        assert_eq!(shown, usize::from(client_auth != ClientAuth::None));
    }
}

#[test]
fn the_key_fits_the_client() {
    let authority = Authority::new("Test CA");
    let params = named("zk1", &["zk1.example"]);
    let texts = [&rcgen::PKCS_RSA_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256].map(|kind| {
        let key = rcgen::KeyPair::generate_for(kind).unwrap();
        let certificate = params.signed_by(&key, &authority.issuer).unwrap();
        key.serialize_pem() + &certificate.pem()
    });
    let server = load(Settings {
        keys: Some(authority.write(&texts.concat())),
        client_auth: ClientAuth::None,
        ..Settings::default()
    });
    for suite in [
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    ] {
        let client = load(Settings {
            trust: authority.trust(),
            cipher_suites: vec![suite.to_owned()],
            ..Settings::default()
        });
        let mut accepted = End::new(server.accept());
        let mut dialed = End::new(client.connect("zk1.example"));
        shake(&mut accepted, &mut dialed, &mut Dice(1));
        assert_eq!((accepted.error, dialed.error), (None, None), "{suite}");
    }
}
