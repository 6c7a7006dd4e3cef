//! Tests that both peers report a failed handshake in one line that names the cause.

use std::fs;

use crate::support::{Authority, Dice, End, load, named, refusals, shake};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber, date_time_ymd,
};
use zooid_tls::{ClientAuth, Context, Settings, StoreFile};

fn server(authority: &Authority, params: &CertificateParams) -> Settings {
    Settings {
        keys: authority.issue(params),
        trust: authority.trust(),
        ..Settings::default()
    }
}

fn good(authority: &Authority) -> Settings {
    server(authority, &named("zk1", &["zk1.example"]))
}

/// Asserts that each peer's error is one line that contains the given phrases.
fn assert_refused(found: (Option<String>, Option<String>), accepted: &[&str], dialed: &[&str]) {
    let (server, client) = (found.0.unwrap_or_default(), found.1.unwrap_or_default());
    for (line, words) in [(&server, accepted), (&client, dialed)] {
        assert!(!line.contains('\n') && line.len() < 400, "{line}");
        for word in words {
            assert!(
                line.contains(word),
                "no {word:?}\nserver: {server}\nclient: {client}"
            );
        }
    }
}

#[test]
fn dates() {
    let authority = Authority::new("Test CA");
    let mut old = named("zk1", &["zk1.example"]);
    old.not_after = date_time_ymd(2020, 2, 3);
    let mut early = named("zk1", &["zk1.example"]);
    early.not_before = date_time_ymd(2999, 2, 3);
    assert_refused(
        refusals(server(&authority, &old), good(&authority), "zk1.example"),
        &["peer says that our certificate (CN=zk1) has expired"],
        &["has expired: CN=zk1 ended at 2020-02-03T00:00:00Z", "renew"],
    );
    assert_refused(
        refusals(good(&authority), server(&authority, &old), "zk1.example"),
        &["has expired: CN=zk1 ended at 2020-02-03T00:00:00Z", "renew"],
        &["peer says that our certificate (CN=zk1) has expired"],
    );
    assert_refused(
        refusals(server(&authority, &early), good(&authority), "zk1.example"),
        &["not valid yet"],
        &[
            "not valid yet: CN=zk1 begins at 2999-02-03T00:00:00Z",
            "clock",
        ],
    );
}

#[test]
fn the_error_names_an_expired_intermediate_ca() {
    let authority = Authority::new("Test CA");
    let mut middle = named("Middle CA", &[]);
    middle.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    middle.extended_key_usages.clear();
    middle.not_after = date_time_ymd(2021, 1, 1);
    let middle =
        rcgen::CertifiedIssuer::signed_by(middle, KeyPair::generate().unwrap(), &authority.issuer);
    let middle = middle.unwrap();
    let key = KeyPair::generate().unwrap();
    let own = named("zk1", &["zk1.example"])
        .signed_by(&key, &middle)
        .unwrap();
    let text = key.serialize_pem() + &own.pem() + &middle.pem();
    let settings = Settings {
        keys: Some(authority.write(&text)),
        ..good(&authority)
    };
    assert_refused(
        refusals(settings, good(&authority), "zk1.example"),
        &["expired"],
        &["CN=Middle CA ended at 2021-01-01"],
    );
}

#[test]
fn authorities() {
    let authority = Authority::new("Test CA");
    let other = Authority::new("Other CA");
    let foreign = Settings {
        trust: authority.trust(),
        ..good(&other)
    };
    assert_refused(
        refusals(foreign.clone(), good(&authority), "zk1.example"),
        &["does not trust the CA of our certificate (CN=zk1)"],
        &["(CN=zk1) was issued by CN=Other CA", "trust store"],
    );
    assert_refused(
        refusals(good(&authority), foreign, "zk1.example"),
        &["(CN=zk1) was issued by CN=Other CA", "trust store"],
        &["does not trust the CA of our certificate (CN=zk1)"],
    );
}

#[test]
fn uses() {
    let authority = Authority::new("Test CA");
    let mut params = named("zk1", &["zk1.example"]);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let serves = server(&authority, &params);
    assert_refused(
        refusals(serves.clone(), serves.clone(), "zk1.example"),
        &["(CN=zk1) is not for clients", "clientAuth"],
        &["refuses our certificate (CN=zk1)", "clientAuth"],
    );
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    assert_refused(
        refusals(server(&authority, &params), serves, "zk1.example"),
        &["refuses our certificate (CN=zk1)", "serverAuth"],
        &["(CN=zk1) is not for servers", "serverAuth"],
    );
    // A certificate without the extension is valid for both roles.
    params.extended_key_usages = Vec::new();
    let all = server(&authority, &params);
    assert_eq!(refusals(all.clone(), all, "zk1.example"), (None, None));
}

#[test]
fn a_client_key_that_may_not_sign() {
    let authority = Authority::new("Test CA");
    let mut params = named("app", &["app.example"]);
    params.key_usages = vec![KeyUsagePurpose::KeyEncipherment];
    assert_refused(
        refusals(good(&authority), server(&authority, &params), "zk1.example"),
        &["key usage lacks digitalSignature"],
        &[],
    );
}

#[test]
fn no_certificate() {
    let authority = Authority::new("Test CA");
    let client = Settings {
        trust: authority.trust(),
        ..Settings::default()
    };
    for protocol in ["TLSv1.3", "TLSv1.2"] {
        let server = Settings {
            protocols: vec![protocol.to_owned()],
            ..good(&authority)
        };
        assert_refused(
            refusals(server, client.clone(), "zk1.example"),
            &[
                "sent no certificate",
                "set ssl.clientAuth=want (between members ssl.quorum.clientAuth=want)",
            ],
            &["asks for a certificate", "key store"],
        );
    }
}

#[test]
fn nothing_in_common() {
    let authority = Authority::new("Test CA");
    let with = |protocols: &[&str], cipher_suites: &[&str]| Settings {
        protocols: protocols.iter().map(|&name| name.into()).collect(),
        cipher_suites: cipher_suites.iter().map(|&name| name.into()).collect(),
        ..good(&authority)
    };
    assert_refused(
        refusals(
            with(&["TLSv1.3"], &[]),
            with(&["TLSv1.2"], &[]),
            "zk1.example",
        ),
        &["no TLS version in common with this side, which supports TLSv1.3"],
        &[
            "does not speak TLSv1.2",
            "compare ssl.enabledProtocols (between members ssl.quorum.enabledProtocols)",
        ],
    );
    assert_refused(
        refusals(
            with(&["TLSv1.2"], &[]),
            with(&["TLSv1.3"], &[]),
            "zk1.example",
        ),
        &["no TLS version in common with this side, which supports TLSv1.2"],
        &["compare ssl.enabledProtocols"],
    );
    assert_refused(
        refusals(
            with(&[], &["TLS_AES_128_GCM_SHA256"]),
            with(&[], &["TLS_AES_256_GCM_SHA384"]),
            "zk1.example",
        ),
        &["no cipher suite in common with this side: compare ssl.ciphersuites"],
        &["no common TLS parameters"],
    );
}

#[test]
fn names() {
    let authority = Authority::new("Test CA");
    let client = good(&authority);
    // The rules match Java's host name check, except that the common name is opt-in.
    for (common, names, host, by_name, by_common_name) in [
        (
            "cn.example",
            &["zk1.example"][..],
            "zk1.example",
            true,
            true,
        ),
        ("cn.example", &["zk1.example"], "ZK1.Example.", true, true),
        ("cn.example", &["zk1.example"], "cn.example", false, false),
        ("zk1.example", &[], "zk1.example", false, true),
        ("zk1.example", &["10.0.0.1"], "zk1.example", false, false),
        ("127.0.0.1", &[], "127.0.0.1", false, true),
        ("x", &["*.example"], "zk1.example", true, true),
        ("x", &["*.example"], "a.zk1.example", false, false),
        ("x", &["*.example"], "example", false, false),
        ("x", &["zk*.example"], "ZK1.example", true, true),
        ("x", &["zk*.example"], "db1.example", false, false),
        ("x", &["zk*.example"], "zk1.a.example", false, false),
        ("x", &["a.zk*b.example"], "a.zk1b.example", true, true),
        ("x", &["zk*zk.example"], "zk.example", false, false),
        ("x", &["zk1.*"], "zk1.example", false, false),
        ("x", &["*"], "zk1", false, false),
        ("x", &["::1"], "0:0:0:0:0:0:0:1", true, true),
        ("x", &["::1"], "[::1]", true, true),
        ("x", &["10.0.0.1"], "10.0.0.1", true, true),
        ("x", &["10.0.0.1"], "10.0.0.2", false, false),
        ("*.example", &[], "zk1.example", false, true),
        ("*.0.0.1", &[], "127.0.0.1", false, false),
    ] {
        let server = server(&authority, &named(common, names));
        for (common_names, is_right) in [(false, by_name), (true, by_common_name)] {
            let client = Settings {
                common_names,
                ..client.clone()
            };
            let found = refusals(server.clone(), client, host);
            let case = format!("{common}, {names:?}, {host}, {common_names}: {found:?}");
            assert_eq!(found.1.is_none(), is_right, "{case}");
            assert_eq!(found.0.is_none(), is_right, "{case}");
        }
        let careless = Settings {
            check_server_name: false,
            ..client.clone()
        };
        assert_eq!(refusals(server, careless, host), (None, None));
    }
    assert_refused(
        refusals(
            server(&authority, &named("x", &["zk1.example", "10.0.0.1"])),
            client.clone(),
            "zk2.example",
        ),
        &[
            "refuses our certificate (CN=x)",
            "(it is for zk1.example, 10.0.0.1)",
        ],
        &["(CN=x) is for zk1.example, 10.0.0.1, not for zk2.example"],
    );
    assert_refused(
        refusals(server(&authority, &named("x", &[])), client, "zk2.example"),
        &[],
        &["(CN=x) has only the common name x, not for zk2.example"],
    );
    assert_refused(
        refusals(
            server(&authority, &named("zk1.example", &[])),
            good(&authority),
            "zk1.example",
        ),
        &[],
        &[
            "has zk1.example only as its common name",
            "set ssl.commonNames=true (between members ssl.quorum.commonNames=true)",
        ],
    );
}

#[test]
fn names_of_connecting_peers() {
    let authority = Authority::new("Test CA");
    let context = load(Settings {
        check_client_name: true,
        ..good(&authority)
    });
    let client = load(server(
        &authority,
        &named("zk2", &["zk2.example", "10.0.0.2"]),
    ));
    let try_names = |names: &[&str]| {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut accepted = End::new(context.accept_from(&names));
        let mut dialed = End::new(client.connect("zk1.example"));
        shake(&mut accepted, &mut dialed, &mut Dice(1));
        (accepted.error, dialed.error)
    };
    assert_eq!(try_names(&["10.0.0.2"]), (None, None));
    assert_eq!(try_names(&["zk3.example", "zk2.example"]), (None, None));
    assert_refused(
        try_names(&["10.0.0.3", "zk3.example"]),
        &["(CN=zk2) is for zk2.example, 10.0.0.2, not for 10.0.0.3 or zk3.example"],
        &["refuses our certificate (CN=zk2)"],
    );
    assert_refused(
        try_names(&[]),
        &[
            "add it first with `zooid member add HOST`, or set ssl.quorum.clientHostnameVerification=false",
        ],
        &[],
    );
}

/// Setup guides often have each side import the other's certificate, created by `keytool` or
/// `openssl req -x509`.
#[test]
fn a_certificate_may_be_trusted_itself() {
    let scratch = Authority::new("unused");
    for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        let make = |until: i32, uses: &[ExtendedKeyUsagePurpose]| {
            let mut params = named("zk1", &["zk1.example"]);
            params.is_ca = is_ca;
            params.not_after = date_time_ymd(until, 1, 1);
            params.extended_key_usages = uses.to_vec();
            let key = KeyPair::generate().unwrap();
            let certificate = params.self_signed(&key).unwrap().pem();
            Settings {
                keys: Some(scratch.write(&(key.serialize_pem() + &certificate))),
                trust: Some(scratch.write(&certificate)),
                ..Settings::default()
            }
        };
        let own = make(2999, &[]);
        assert_eq!(
            refusals(own.clone(), own.clone(), "zk1.example"),
            (None, None)
        );
        let old = make(2020, &[]);
        assert_refused(
            refusals(old.clone(), old, "zk1.example"),
            &[],
            &["has expired: CN=zk1 ended at 2020-01-01"],
        );
        let serves = make(2999, &[ExtendedKeyUsagePurpose::ServerAuth]);
        assert_refused(
            refusals(serves.clone(), serves, "zk1.example"),
            &["not for clients"],
            &[],
        );
        assert_refused(refusals(own.clone(), own, "other"), &[], &["not for other"]);
        // A different certificate with the same subject is not trusted.
        let (one, other) = (make(2999, &[]), make(2999, &[]));
        let found = refusals(one, other, "zk1.example");
        assert!(found.0.is_some() && found.1.is_some(), "{found:?}");
    }
}

/// The holder of a trusted leaf must not be able to issue certificates, such as a super user's.
#[test]
fn a_trusted_certificate_can_be_an_issuer_only_if_it_is_a_ca() {
    let scratch = Authority::new("unused");
    for (is_ca, usages, is_good) in [
        (IsCa::NoCa, vec![], false),
        (IsCa::ExplicitNoCa, vec![], false),
        (
            IsCa::Ca(BasicConstraints::Unconstrained),
            vec![KeyUsagePurpose::DigitalSignature],
            false,
        ),
        (IsCa::Ca(BasicConstraints::Unconstrained), vec![], true),
    ] {
        let mut params = named("app", &["app.example"]);
        params.is_ca = is_ca;
        params.key_usages = usages;
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let made = named("admin", &["zk1.example"]);
        let made = made.signed_by(&key, &issuer).unwrap().pem();
        let settings = Settings {
            keys: Some(scratch.write(&(key.serialize_pem() + &made + &issuer.pem()))),
            trust: Some(scratch.write(&issuer.pem())),
            ..Settings::default()
        };
        let found = refusals(settings.clone(), settings, "zk1.example");
        if is_good {
            assert_eq!(found, (None, None));
        } else {
            assert_refused(found, &[], &["CN=app is trusted, but not as a CA"]);
        }
    }
}

/// A member presents its certificate in both roles. `interop/auth/chains` has many more cases, without handshakes.
#[test]
fn name_constraints_apply_to_the_common_name() {
    let root = Authority::new("Test CA");
    let mut params = named("Team CA", &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.name_constraints = Some(rcgen::NameConstraints {
        permitted_subtrees: vec![rcgen::GeneralSubtree::DnsName("team.example".to_owned())],
        excluded_subtrees: Vec::new(),
    });
    let team =
        CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root.issuer).unwrap();
    let verifier = Settings {
        common_names: true,
        ..good(&root)
    };
    for host in ["localhost", "zk1.corp.example", "zk1.team.example"] {
        let key = KeyPair::generate().unwrap();
        let leaf = named(host, &[]).signed_by(&key, &team).unwrap();
        let holder = Settings {
            keys: Some(root.write(&(key.serialize_pem() + &leaf.pem() + &team.pem()))),
            ..verifier.clone()
        };
        let as_server = refusals(holder.clone(), verifier.clone(), host).1;
        let as_client = refusals(verifier.clone(), holder, "zk1.example").0;
        for error in [as_server, as_client] {
            let is_violation = error.map(|error| error.contains("violates the name constraints"));
            assert_eq!(
                is_violation,
                (host != "zk1.team.example").then_some(true),
                "{host}"
            );
        }
    }
}

#[test]
fn a_key_store_may_hold_the_previous_ca_of_the_same_name() {
    let (old, new) = (Authority::new("Test CA"), Authority::new("Test CA"));
    let mut own = good(&new);
    let entry = fs::read_to_string(own.keys.unwrap().location).unwrap();
    own.keys = Some(new.write(&(entry + &old.issuer.pem() + &new.issuer.pem())));
    assert_eq!(refusals(own.clone(), own, "zk1.example"), (None, None));
}

#[test]
fn revoked() {
    let authority = Authority::new("Test CA");
    let list = |revoked: &[u8], until: i32| {
        let revoked = revoked.iter().map(|number| RevokedCertParams {
            serial_number: SerialNumber::from(vec![*number]),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(until, 1, 1),
            crl_number: SerialNumber::from(vec![1]),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&authority.issuer).unwrap();
        let text = authority.write(&list.pem().unwrap()).location;
        let binary = text.with_extension("crl");
        fs::write(&binary, list.der()).unwrap();
        [text, binary]
    };
    let mut params = named("zk1", &["zk1.example"]);
    params.serial_number = Some(SerialNumber::from(vec![7]));
    let own = server(&authority, &params);
    for number in 0..2 {
        let with = |revoked: &[u8], until: i32| Settings {
            crl_files: vec![list(revoked, until)[number].clone()],
            ..own.clone()
        };
        assert_eq!(
            refusals(with(&[6], 2999), with(&[8], 2999), "zk1.example"),
            (None, None)
        );
        assert_refused(
            refusals(with(&[7], 2999), own.clone(), "zk1.example"),
            &["(CN=zk1) or one of its issuers has been revoked"],
            &["our certificate (CN=zk1) has been revoked"],
        );
        assert_refused(
            refusals(own.clone(), with(&[7], 2999), "zk1.example"),
            &["our certificate (CN=zk1) has been revoked"],
            &["(CN=zk1) or one of its issuers has been revoked"],
        );
        assert_refused(
            refusals(own.clone(), with(&[], 2021), "zk1.example"),
            &[],
            &["certificate revocation list", "expired"],
        );
    }
    let other = Authority::new("Other CA");
    let uncovered = Settings {
        trust: other.trust(),
        crl_files: list(&[], 2999).to_vec(),
        ..good(&other)
    };
    assert_refused(
        refusals(good(&other), uncovered, "zk1.example"),
        &[],
        &["no certificate revocation list covers", "CN=Other CA"],
    );
    let empty = authority.write("nothing");
    let error = Context::load(Settings {
        crl_files: vec![empty.location.clone()],
        ..own
    });
    let error = error.unwrap_err().to_string();
    assert!(
        error.contains(&*empty.location.to_string_lossy()),
        "{error}"
    );
}

#[test]
fn plain_text() {
    let authority = Authority::new("Test CA");
    let context = load(good(&authority));
    let mut accepted = End::new(context.accept());
    accepted.hear_whole(b"ruok");
    assert!(
        accepted
            .error
            .as_ref()
            .unwrap()
            .contains("sent plain text to a TLS port")
    );
    assert_eq!(
        accepted.say(&[]),
        b"",
        "no alert is sent to a plaintext peer"
    );

    let mut dialed = End::new(context.connect("zk1.example"));
    assert!(!dialed.say(&[]).is_empty());
    dialed.hear_whole(&[0, 0, 0, 37]);
    assert!(dialed.error.unwrap().contains("this port has no TLS"));
}

#[test]
fn an_end_that_leaves() {
    let authority = Authority::new("Test CA");
    let context = load(good(&authority));
    let mut accepted = End::new(context.accept());
    accepted.hear_whole(&[]);
    assert!(accepted.error.unwrap().contains("without a TLS alert"));

    let mut dialed = End::new(context.connect("zk1.example"));
    let hello = dialed.say(&[]);
    dialed.hear_whole(&[]);
    assert!(
        dialed
            .error
            .unwrap()
            .contains("the port may not have TLS enabled")
    );

    let mut accepted = End::new(context.accept());
    accepted.hear_whole(&hello);
    accepted.hear_whole(&[]);
    assert!(
        accepted
            .error
            .unwrap()
            .contains("probably rejected this side's certificate")
    );
}

#[test]
fn settings_that_cannot_work() {
    let authority = Authority::new("Test CA");
    let error = |settings: Settings| Context::load(settings).unwrap_err().to_string();
    let own = good(&authority);
    let no_trust = Settings {
        trust: None,
        ..own.clone()
    };
    assert!(error(no_trust.clone()).contains("set ssl.trustStore.location"));
    assert!(
        Context::load(Settings {
            client_auth: ClientAuth::None,
            ..no_trust
        })
        .is_ok()
    );
    let absent = StoreFile::at(authority.path("absent.pem"));
    for settings in [
        Settings {
            keys: Some(absent.clone()),
            ..own.clone()
        },
        Settings {
            trust: Some(absent.clone()),
            ..own.clone()
        },
        Settings {
            crl_files: vec![absent.location.clone()],
            ..own
        },
    ] {
        assert!(error(settings).contains("absent.pem"));
    }
    // An endpoint without a key store can connect but not accept.
    let context = load(Settings {
        trust: authority.trust(),
        ..Settings::default()
    });
    let mut wire = Vec::new();
    let error = context
        .accept()
        .send(&[], &mut wire)
        .unwrap_err()
        .to_string();
    assert!(error.contains("no key store"), "{error}");
    let error = context
        .connect("not a host")
        .send(&[], &mut wire)
        .unwrap_err()
        .to_string();
    assert!(error.contains("not a valid host name"), "{error}");
}

#[test]
fn a_name_cannot_write_into_the_log() {
    let authority = Authority::new("Test CA");
    let mut params = named("x", &[]);
    let long = format!("a\nb\u{1b}[0m{}", "c".repeat(1000));
    params.distinguished_name.push(DnType::CommonName, long);
    let found = refusals(server(&authority, &params), good(&authority), "zk1.example");
    let line = found.1.unwrap();
    assert!(!line.contains(char::is_control), "{line:?}");
    assert!(line.len() < 800, "{line}");
}
