//! Certificate forms that Java accepts and the Web PKI profile does not, in both roles. `testdata/certificates/make` creates them.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::support::{Authority, Dice, End, load, named, refusals, shake};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{ClientConfig, ClientConnection, RootCertStore, SignatureAlgorithm, SignatureScheme};
use zooid_tls::{CertificateDer, Context, Settings, weak_certificates};

const HOST: &str = "zk1.example";

const ACCEPTED: [&str; 10] = [
    "version-1",
    "version-1-expired-root",
    "ca-leaf",
    "any-usage",
    "server-only-ca",
    "policies",
    "name-constraints",
    "pss-signature",
    "pss-key",
    "pss-key-sha384",
];

/// One file of `testdata/certificates`, and an ordinary CA for the other end of the connection.
struct Form {
    name: &'static str,
    text: String,
    ordinary: Authority,
}

impl Form {
    fn read(name: &'static str) -> Form {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/certificates");
        Form {
            name,
            text: fs::read_to_string(directory.join(format!("{name}.txt"))).unwrap(),
            ordinary: Authority::new("Ordinary CA"),
        }
    }

    fn section(&self, name: &str) -> &str {
        let (_, rest) = self.text.split_once(&format!("# {name}\n")).unwrap();
        rest.split('#').next().unwrap()
    }

    fn chain(&self, section: &str) -> Vec<CertificateDer<'static>> {
        let blocks = CertificateDer::pem_slice_iter(self.section(section).as_bytes());
        blocks.map(Result::unwrap).collect()
    }

    /// An end that presents `chain`.
    fn holder(&self, chain: &[CertificateDer<'_>]) -> Settings {
        let text = self.section("key").to_owned() + &pem(chain);
        Settings {
            keys: Some(self.ordinary.write(&text)),
            trust: self.ordinary.trust(),
            ..Settings::default()
        }
    }

    /// An end that trusts the root of this form.
    fn verifier(&self) -> Settings {
        self.trusting(self.section("root"))
    }

    fn trusting(&self, trusted: &str) -> Settings {
        Settings {
            keys: self
                .ordinary
                .issue(&named("verifier", &[HOST, "zk2.example"])),
            trust: Some(self.ordinary.write(trusted)),
            check_client_name: true,
            ..Settings::default()
        }
    }

    fn verifier_with_crls(&self, crls: &str) -> Settings {
        Settings {
            crl_files: vec![self.ordinary.write(crls).location],
            ..self.verifier()
        }
    }

    /// The errors of `verifier` for `chain`, presented by a server and by a client that are expected to be `host`.
    fn handshakes(
        &self,
        chain: &[CertificateDer<'_>],
        verifier: &Settings,
        host: &str,
    ) -> [Option<String>; 2] {
        let holder = self.holder(chain);
        let as_server = refusals(holder.clone(), verifier.clone(), host);
        let as_client = as_client(holder, verifier.clone(), host);
        for (holder, verifier) in [(&as_server.0, &as_server.1), (&as_client.1, &as_client.0)] {
            assert_eq!(
                holder.is_some(),
                verifier.is_some(),
                "{}: {holder:?}, {verifier:?}",
                self.name
            );
        }
        [as_server.1, as_client.0]
    }

    fn assert_accepted(&self, chain: &[CertificateDer<'_>], verifier: &Settings) {
        assert_eq!(
            self.handshakes(chain, verifier, HOST),
            [None, None],
            "{}",
            self.name
        );
    }

    fn assert_refused(&self, chain: &[CertificateDer<'_>], verifier: &Settings, reason: &str) {
        for error in self.handshakes(chain, verifier, HOST) {
            self.assert_reason(error, reason);
        }
    }

    /// For chains that the key store would reorder or refuse to load.
    fn assert_refused_offline(
        &self,
        chain: &[CertificateDer<'_>],
        verifier: Settings,
        reason: &str,
    ) {
        let context = load(verifier);
        for host in [Some(HOST), None] {
            let error = context.verify_chain(chain, host).err();
            self.assert_reason(error.map(|error| error.to_string()), reason);
        }
    }

    fn assert_reason(&self, error: Option<String>, reason: &str) {
        let error =
            error.unwrap_or_else(|| panic!("{} is accepted; expected: {reason}", self.name));
        assert!(
            error.contains(reason),
            "{}: expected {reason:?} in: {error}",
            self.name
        );
        assert!(!error.contains("Error("), "{}: {error}", self.name);
    }
}

fn accepted_forms() -> impl Iterator<Item = Form> {
    ACCEPTED.into_iter().map(Form::read)
}

/// The errors of the server and of the client, where the server expects the client to be `host`.
fn as_client(client: Settings, server: Settings, host: &str) -> (Option<String>, Option<String>) {
    let mut accepted = End::new(load(server).accept_from(&[host.to_owned()]));
    let mut dialed = End::new(load(client).connect(HOST));
    shake(&mut accepted, &mut dialed, &mut Dice(3));
    if accepted.error.is_none() {
        let identities = accepted.filter.identities();
        assert_eq!(identities[0].id.as_deref(), Some("CN=zk1.example,O=Acme"));
    }
    (accepted.error, dialed.error)
}

fn pem(chain: &[CertificateDer<'_>]) -> String {
    let block = |der: &CertificateDer<'_>| {
        let body = STANDARD.encode(der);
        format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
    };
    chain.iter().map(block).collect()
}

#[test]
fn every_form_is_accepted_in_both_roles() {
    for form in accepted_forms() {
        let good = form.chain("good");
        form.assert_accepted(&good, &form.verifier());
        form.assert_accepted(&good, &form.verifier_with_crls(form.section("crls")));
        // The trust store may hold the intermediate CA or the leaf instead of the root.
        form.assert_accepted(&good, &form.trusting(&pem(&good[1..])));
        form.assert_accepted(&good[..1], &form.trusting(&pem(&good[..1])));
        assert_eq!(
            weak_certificates(&form.holder(&good)),
            [""; 0],
            "{}",
            form.name
        );
    }
}

#[test]
fn every_form_but_pss_keys_works_with_tls_1_2() {
    for form in accepted_forms() {
        let verifier = Settings {
            protocols: vec!["TLSv1.2".to_owned()],
            ..form.verifier()
        };
        // rustls supports keys of type RSA-PSS only in TLS 1.3.
        let is_pss_key = form.name.starts_with("pss-key");
        for error in form.handshakes(&form.chain("good"), &verifier, HOST) {
            assert_eq!(error.is_some(), is_pss_key, "{}: {error:?}", form.name);
        }
    }
}

#[test]
fn a_server_with_a_pss_key_says_that_it_needs_tls_1_3() {
    let form = Form::read("pss-key");
    let client = Settings {
        protocols: vec!["TLSv1.2".to_owned()],
        ..form.verifier()
    };
    let (error, _) = refusals(form.holder(&form.chain("good")), client, HOST);
    form.assert_reason(error, "an RSA-PSS key needs TLS 1.3");
}

#[test]
fn a_ca_with_the_same_name_does_not_hide_the_issuer() {
    let form = Form::read("version-1");
    let namesake = Form::read("pss-signature");
    let (own, other) = (form.section("root"), namesake.section("root"));
    for trusted in [[own, other], [other, own]] {
        form.assert_accepted(&form.chain("good"), &form.trusting(&trusted.concat()));
    }
}

#[test]
fn a_wrong_ca_is_refused() {
    for form in accepted_forms() {
        let good = form.chain("good");
        let unrelated = form.trusting(&form.ordinary.issuer.pem());
        form.assert_refused(
            &good,
            &unrelated,
            "does not chain to a CA in the trust store",
        );
        // Sending the root along does not make it trusted.
        let with_root = [good.clone(), form.chain("root")].concat();
        form.assert_refused(
            &with_root,
            &unrelated,
            "does not chain to a CA in the trust store",
        );
        let namesake = Form::read(if form.name == "pss-key" {
            "version-1"
        } else {
            "pss-key"
        });
        let namesake = form.trusting(namesake.section("root"));
        form.assert_refused(&with_root, &namesake, "the peer's certificate");
    }
}

#[test]
fn an_expired_certificate_is_refused() {
    for form in accepted_forms() {
        let expired = form.chain("expired");
        let reason = "has expired: CN=zk1.example,O=Acme ended at 2021-01-01";
        form.assert_refused(&expired, &form.verifier(), reason);
        form.assert_refused(&expired, &form.trusting(&pem(&expired[..1])), reason);
    }
}

#[test]
fn a_wrong_name_is_refused() {
    for form in accepted_forms() {
        for error in form.handshakes(&form.chain("good"), &form.verifier(), "zk2.example") {
            form.assert_reason(error, "not for zk2.example");
        }
    }
}

#[test]
fn a_forged_certificate_signature_is_refused() {
    for form in accepted_forms() {
        for forged in 0..2 {
            let mut chain = form.chain("good");
            let mut bytes = chain[forged].to_vec();
            *bytes.last_mut().unwrap() ^= 1;
            chain[forged] = bytes.into();
            form.assert_refused(&chain, &form.verifier(), "was not signed by");
        }
    }
}

#[test]
fn a_leaf_cannot_issue_certificates() {
    for form in accepted_forms() {
        let reason = match form.name {
            "ca-leaf" => "path length constraint exceeded",
            _ => "CN=zk1.example,O=Acme issued a certificate but is not a CA",
        };
        form.assert_refused_offline(&form.chain("by-leaf"), form.verifier(), reason);
    }
}

#[test]
fn a_revoked_certificate_is_refused() {
    for form in accepted_forms() {
        let (revoked, crls) = (form.chain("revoked"), form.section("crls"));
        form.assert_accepted(&revoked, &form.verifier());
        form.assert_refused(&revoked, &form.verifier_with_crls(crls), "has been revoked");
        // Also when the leaf itself is in the trust store, and below an intermediate CA that is the anchor.
        for trusted in [
            form.section("root").to_owned() + &pem(&revoked[..1]),
            pem(&revoked[1..]),
        ] {
            let verifier = Settings {
                trust: Some(form.ordinary.write(&trusted)),
                ..form.verifier_with_crls(crls)
            };
            form.assert_refused(&revoked, &verifier, "has been revoked");
        }
        // Each CA of the chain needs a CRL.
        for one in crls.split_inclusive("-----END X509 CRL-----\n") {
            let verifier = form.verifier_with_crls(one);
            form.assert_refused(
                &form.chain("good"),
                &verifier,
                "no certificate revocation list covers",
            );
        }
    }
}

#[test]
fn constraints_are_enforced() {
    for (name, section, reason) in [
        (
            "ca-leaf",
            "violation",
            "its key usage lacks digitalSignature",
        ),
        ("policies", "violation", "requires a certificate policy"),
        (
            "name-constraints",
            "violation",
            "O=Other violates the name constraints",
        ),
        (
            "unknown-critical",
            "good",
            "has an unknown critical extension",
        ),
        ("netscape-email", "good", "its nsCertType lacks"),
    ] {
        let form = Form::read(name);
        form.assert_refused(&form.chain(section), &form.verifier(), reason);
    }
}

#[test]
fn weak_forms_are_refused_with_their_reason() {
    for (name, reason) in [
        (
            "sha1",
            "CN=zk1.example,O=Acme is signed with SHA-1: reissue it",
        ),
        (
            "pss-sha1",
            "CN=zk1.example,O=Acme is signed with SHA-1: reissue it",
        ),
        (
            "weak-leaf",
            "CN=zk1.example,O=Acme has a 1024-bit RSA key: reissue it",
        ),
        (
            "weak-intermediate",
            "CN=middle,O=Acme has a 1024-bit RSA key: reissue it",
        ),
        (
            "weak-root",
            "CN=root,O=Acme has a 1024-bit RSA key: reissue it",
        ),
    ] {
        let form = Form::read(name);
        let chain = form.chain("good");
        form.assert_refused_offline(&chain, form.verifier(), reason);
        let own = Settings {
            trust: form.verifier().trust,
            ..form.holder(&chain)
        };
        // A weak private key cannot be loaded. Other weak certificates can, and are reported.
        let reported = match Context::load(own.clone()) {
            Ok(_) => weak_certificates(&own).into_iter().next(),
            Err(error) => Some(error.to_string()),
        };
        form.assert_reason(
            reported,
            if name == "weak-leaf" {
                "use RSA with at least 2048 bits"
            } else {
                reason
            },
        );
    }
}

/// Presents a valid chain without having its key.
#[derive(Debug, Clone)]
struct Impostor {
    chain: Vec<CertificateDer<'static>>,
    scheme: SignatureScheme,
}

impl ResolvesClientCert for Impostor {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::new(CertifiedKey::new(
            self.chain.clone(),
            Arc::new(self.clone()),
        )))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl SigningKey for Impostor {
    fn choose_scheme(&self, _: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(self.clone()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for Impostor {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        Ok(vec![1; 256])
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

#[test]
fn a_forged_handshake_signature_is_refused() {
    for form in accepted_forms() {
        let scheme = match form.name {
            "pss-key" => SignatureScheme::Unknown(0x0809),
            "pss-key-sha384" => SignatureScheme::Unknown(0x080a),
            _ => SignatureScheme::ECDSA_NISTP256_SHA256,
        };
        for version in rustls::ALL_VERSIONS {
            let mut roots = RootCertStore::empty();
            roots.add(form.ordinary.issuer.der().clone()).unwrap();
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let chain = form.chain("good");
            let config = ClientConfig::builder_with_provider(provider)
                .with_protocol_versions(&[version])
                .unwrap()
                .with_root_certificates(roots)
                .with_client_cert_resolver(Arc::new(Impostor { chain, scheme }));
            let mut client =
                ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap();
            let mut server = End::new(load(form.verifier()).accept_from(&[HOST.to_owned()]));
            while client.wants_write() && server.error.is_none() {
                let mut wire = Vec::new();
                client.write_tls(&mut wire).unwrap();
                server.hear_whole(&wire);
                let mut answer = &server.say(&[])[..];
                while !answer.is_empty() && server.error.is_none() {
                    client.read_tls(&mut answer).unwrap();
                    client.process_new_packets().unwrap();
                }
            }
            let reason = match (scheme, version.version) {
                (SignatureScheme::Unknown(_), rustls::ProtocolVersion::TLSv1_2) => "TLS failed",
                _ => "the peer's handshake signature does not match",
            };
            form.assert_reason(server.error, reason);
        }
    }
}
