//! Tests which entry of a key store is presented.

use std::time::SystemTime;

use crate::support::{Authority, load, named, refusals};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, date_time_ymd};
use zooid_tls::Settings;

const HOST: &str = "zk1.example";

fn entry(authority: &Authority, params: &CertificateParams) -> String {
    let key = KeyPair::generate().unwrap();
    key.serialize_pem() + &params.signed_by(&key, &authority.issuer).unwrap().pem()
}

fn holding(authority: &Authority, entries: &[String]) -> Settings {
    Settings {
        keys: Some(authority.write(&entries.concat())),
        trust: authority.trust(),
        ..Settings::default()
    }
}

fn ordinary(authority: &Authority) -> Settings {
    holding(authority, &[entry(authority, &named("peer", &[HOST]))])
}

#[test]
fn a_valid_certificate_is_preferred_to_an_expired_one() {
    let authority = Authority::new("Test CA");
    let current = named("current", &[HOST]);
    let mut expired = named("expired", &[HOST]);
    expired.not_after = date_time_ymd(2020, 1, 1);
    let key = KeyPair::generate().unwrap();
    let renewed =
        |params: &CertificateParams| params.signed_by(&key, &authority.issuer).unwrap().pem();
    for entries in [
        vec![entry(&authority, &expired), entry(&authority, &current)],
        vec![key.serialize_pem(), renewed(&expired), renewed(&current)],
    ] {
        let own = holding(&authority, &entries);
        assert_eq!(refusals(own.clone(), own.clone(), HOST), (None, None));
        let context = load(own);
        assert_eq!(context.subject().as_deref(), Some("CN=current"));
        assert!(context.expires().unwrap() > SystemTime::now());
    }
}

#[test]
fn the_extended_key_usage_selects_a_certificate_for_each_role() {
    let authority = Authority::new("Test CA");
    let mut entries = [
        ExtendedKeyUsagePurpose::ClientAuth,
        ExtendedKeyUsagePurpose::ServerAuth,
    ]
    .map(|usage| {
        let mut params = named("zk1", &[HOST]);
        params.extended_key_usages = vec![usage];
        entry(&authority, &params)
    });
    for _ in 0..2 {
        let own = holding(&authority, &entries);
        assert_eq!(refusals(own.clone(), own, HOST), (None, None));
        entries.reverse();
    }
}

#[test]
fn a_client_presents_a_certificate_of_a_ca_that_the_server_names() {
    let (authority, other) = (Authority::new("Test CA"), Authority::new("Other CA"));
    let params = named("client", &[]);
    let client = holding(
        &authority,
        &[entry(&other, &params), entry(&authority, &params)],
    );
    assert_eq!(refusals(ordinary(&authority), client, HOST), (None, None));
}

#[test]
fn a_server_presents_the_certificate_for_the_requested_name() {
    let authority = Authority::new("Test CA");
    let hosts = ["zk1.internal", HOST];
    let server = holding(
        &authority,
        &hosts.map(|host| entry(&authority, &named("zk1", &[host]))),
    );
    for host in hosts {
        assert_eq!(
            refusals(server.clone(), ordinary(&authority), host),
            (None, None)
        );
    }
}
