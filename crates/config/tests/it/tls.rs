//! Tests the TLS keys, including those that prevent startup because ignoring them is unsafe.

use std::path::Path;

use zooid_config::{ClientAuth, ClientsTls, Config, ConfigSources, MembersTls, SystemProperty};

/// The key store and trust store for both clients and members.
const STORES: &str = "ssl.keyStore.location=/tls/own.jks\nssl.keyStore.password=one\n\
    ssl.trustStore.location=/tls/all.p12\nssl.trustStore.passwordPath=/tls/word\n\
    ssl.trustStore.type=PKCS12\nssl.quorum.keyStore.location=/tls/member.pem\n\
    ssl.quorum.trustStore.location=/tls/members.pem\n";

fn load(lines: &str, words: &[&str]) -> Result<(Config, String), String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    let text = format!(
        "{lines}\ndataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n",
        dir.path().display()
    );
    let words = words
        .iter()
        .map(|word| SystemProperty::from_word(word).unwrap_or_else(|| panic!("{word}")));
    let loaded = Config::load(ConfigSources {
        text: Some(text.into_bytes()),
        system_properties: words.collect(),
        ..ConfigSources::default()
    });
    let loaded = loaded.map_err(|error| error.to_string())?;
    let warnings: Vec<_> = loaded.warnings.iter().map(ToString::to_string).collect();
    Ok((loaded.config, warnings.join("\n")))
}

fn clients(lines: &str) -> ClientsTls {
    let loaded = load(&format!("{STORES}secureClientPort=2281\n{lines}"), &[]);
    loaded.unwrap().0.clients_tls.unwrap()
}

fn members(lines: &str) -> MembersTls {
    let (config, _) = load(&format!("{STORES}{lines}"), &[]).unwrap();
    config.ensemble.unwrap().tls.unwrap()
}

#[test]
fn sections_8_1_and_8_3_clients() {
    let all = clients("secureClientPortAddress=[::1]");
    assert_eq!(
        (all.port, all.address.as_deref()),
        (Some(2281), Some("::1"))
    );
    assert!(!all.is_unified && !all.drops_early && all.handshake_limit.is_none());
    let keys = all.tls.keys.unwrap();
    assert_eq!(keys.location, Path::new("/tls/own.jks"));
    assert_eq!(keys.password.unwrap().reveal(), "one");
    let trust = all.tls.trust.unwrap();
    assert_eq!(trust.password_file.as_deref(), Some(Path::new("/tls/word")));
    assert_eq!(
        (trust.password, trust.kind.as_deref()),
        (None, Some("PKCS12"))
    );
    assert_eq!(all.tls.client_auth, ClientAuth::Need);
    assert!(all.tls.check_server_name && !all.tls.check_client_name && all.tls.reload);
    assert!(all.tls.protocols.is_empty() && all.tls.cipher_suites.is_empty());

    let all = clients(
        "ssl.clientAuth=Want\nssl.clientHostnameVerification=true\nclient.certReload=false\n\
         ssl.enabledProtocols=TLSv1.1, TLSv1.2\nssl.ciphersuites=A,B\nssl.crl=true\n\
         ssl.crl.files=/a,/b\nnetty.server.outstandingHandshake.limit=7",
    );
    assert_eq!(all.tls.client_auth, ClientAuth::Want);
    assert!(all.tls.check_client_name && !all.tls.reload);
    assert_eq!(all.tls.protocols, ["TLSv1.2"]);
    assert_eq!(all.tls.cipher_suites, ["A", "B"]);
    assert_eq!(all.tls.crl_files, [Path::new("/a"), Path::new("/b")]);
    assert_eq!(all.handshake_limit, Some(7));
    assert_eq!(clients("ssl.protocol=TLSv1.3").tls.protocols, ["TLSv1.3"]);
}

#[test]
fn sections_8_2_and_8_3_members() {
    let tls = members("sslQuorum=true");
    assert!(tls.dials_tls && !tls.accepts_plain && tls.detection_ms == 5000);
    assert!(tls.tls.check_server_name && tls.tls.check_client_name && tls.tls.reload);
    assert_eq!(tls.tls.keys.unwrap().location, Path::new("/tls/member.pem"));
    let tls = members(
        "portUnification=true\nssl.quorum.hostnameVerification=false\nsslQuorumReloadCertFiles=false\n\
         ssl.quorum.handshakeDetectionTimeoutMillis=70",
    );
    assert!(!tls.dials_tls && tls.accepts_plain && tls.detection_ms == 70);
    assert!(!tls.tls.check_server_name && !tls.tls.check_client_name && !tls.tls.reload);
    let (config, warnings) = load(STORES, &[]).unwrap();
    assert!(config.clients_tls.is_none() && config.ensemble.unwrap().tls.is_none());
    for hint in [
        "secureClientPort or client.portUnification",
        "sslQuorum or portUnification",
    ] {
        assert!(
            warnings.contains(&format!("has no effect without {hint}")),
            "{warnings}"
        );
    }
}

#[test]
fn system_properties_name_stores_as_well() {
    let words = [
        "-Dzookeeper.ssl.keyStore.location=/a.pem",
        "-Dzookeeper.ssl.clientAuth=none",
        "-Dzookeeper.client.portUnification=true",
    ];
    let tls = load("", &words).unwrap().0.clients_tls.unwrap();
    assert!(tls.is_unified && tls.port.is_none());
    assert_eq!(tls.tls.keys.unwrap().location, Path::new("/a.pem"));
}

#[test]
fn section_8_5_what_would_weaken_the_server_stops_the_start() {
    for (line, why) in [
        ("ssl.ocsp=true", "ssl.crl.files"),
        ("ssl.quorum.ocsp=true", "ssl.quorum.crl.files"),
        ("ssl.crl=true", "ssl.crl.files"),
        (
            "ssl.context.supplier.class=a.B",
            "Java classes cannot be loaded",
        ),
        ("ssl.clientAuth=maybe", "none, want or need"),
        ("ssl.enabledProtocols=TLSv1,TLSv1.1", "insecure"),
        ("ssl.enabledProtocols=TLSv1.4", "not a version of TLS"),
        ("ssl.keyStore.type=JCEKS", "JKS, PEM, PKCS12, BCFKS"),
        ("ssl.authProvider=mine", "expected x509"),
    ] {
        let error = load(
            &format!("{line}\n{STORES}secureClientPort=1\nsslQuorum=true"),
            &[],
        );
        let error = error.unwrap_err();
        assert!(
            error.starts_with(&format!("zoo.cfg:1: {line}: ")),
            "{error}"
        );
        assert!(error.contains(why) && error.lines().count() == 1, "{error}");
    }
    let error = load("secureClientPort=1", &[]).unwrap_err();
    assert!(
        error.contains("secureClientPort=1: needs ssl.keyStore.location"),
        "{error}"
    );
    let error = load("sslQuorum=true\nssl.quorum.keyStore.location=/a", &[]).unwrap_err();
    assert!(
        error.starts_with("zoo.cfg:1: sslQuorum=true: needs ssl.quorum.trustStore.location"),
        "{error}"
    );
    assert!(error.contains("ssl.quorum.clientAuth=none"), "{error}");
}

#[test]
fn no_password_is_in_what_is_kept() {
    let words = ["-Dzookeeper.ssl.quorum.keyStore.password=geheim"];
    let lines =
        format!("{STORES}secureClientPort=1\nsslQuorum=true\nssl.trustStore.password=geheim");
    let (config, warnings) = load(&lines, &words).unwrap();
    let tls = config.clients_tls.as_ref().unwrap();
    let trust = tls.tls.trust.as_ref().unwrap();
    assert_eq!(trust.password.as_ref().unwrap().reveal(), "geheim");
    assert!(
        !format!("{config:?}{warnings}").contains("geheim"),
        "{config:?}"
    );
}

#[test]
fn a_password_that_each_user_of_the_machine_can_read_is_a_danger() {
    let word = "-Dzookeeper.ssl.trustStore.password=wonderland";
    let (_, warnings) = load(&format!("{STORES}secureClientPort=2281"), &[word]).unwrap();
    assert!(warnings.contains("process list"), "{warnings}");
    assert!(!warnings.contains("wonderland"), "{warnings}");
}

#[test]
fn one_number_for_both_client_ports_is_found_before_it_is_bound() {
    let same = format!("{STORES}secureClientPort=2181");
    let found = load(&same, &[]).unwrap_err();
    assert!(
        found.contains("secureClientPort=2181: clientPort (zoo.cfg:"),
        "{found}"
    );
    let apart = "clientPortAddress=127.0.0.1\nsecureClientPortAddress=127.0.0.2";
    load(&format!("{same}\n{apart}"), &[]).unwrap();
    let everywhere = "clientPortAddress=127.0.0.1\nsecureClientPortAddress=0.0.0.0";
    load(&format!("{same}\n{everywhere}"), &[]).unwrap_err();
}
