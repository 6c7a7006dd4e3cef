//! Server startup with valid and invalid TLS stores. The `server` crate tests client authentication.

use super::*;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

/// A CA, with a directory for the certificates that it issues.
pub(super) struct Authority {
    pub(super) issuer: Issuer<'static, KeyPair>,
    dir: tempfile::TempDir,
}

impl Authority {
    pub(super) fn new() -> Authority {
        let dir = tempfile::tempdir().expect("a scratch directory");
        let mut own = CertificateParams::new([]).expect("no names");
        own.distinguished_name.push(DnType::CommonName, "authority");
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let certificate = own.self_signed(&key).expect("a certificate");
        fs::write(dir.path().join("ca.pem"), certificate.pem()).expect("a file");
        let issuer = Issuer::new(own, key);
        Authority { issuer, dir }
    }

    /// Writes `file` with a key and a localhost certificate that expires in the given year.
    pub(super) fn sign(&self, file: &str, name: &str, last_year: i32) {
        let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut own = CertificateParams::new(names).expect("names");
        own.distinguished_name = rcgen::DistinguishedName::new();
        own.distinguished_name.push(DnType::OrganizationName, "Zoo");
        own.distinguished_name.push(DnType::CommonName, name);
        own.not_before = date_time_ymd(2020, 1, 1);
        own.not_after = date_time_ymd(last_year, 1, 1);
        let key = KeyPair::generate().expect("a key");
        let signed = own.signed_by(&key, &self.issuer).expect("a certificate");
        let text = key.serialize_pem() + &signed.pem();
        // Rename atomically, so that a reloading server never reads a partial file.
        let new = self.dir.path().join("new");
        fs::write(&new, text).expect("a file");
        fs::rename(new, self.path(file)).expect("the same directory");
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// Configures a server with the stores and these extra settings, on a TLS-only port.
    pub(super) fn start(&self, lines: &str) -> (Server, u16) {
        let stores = "dataDir=./data\nssl.keyStore.location=server.pem\nssl.trustStore.location=ca.pem\n\
                      4lw.commands.whitelist=*\n";
        fs::write(self.path("zoo.cfg"), format!("{stores}{lines}\n")).expect("a file");
        let mut server = Server::launch(zooid(self.dir.path()).args(["--config", "zoo.cfg"]));
        let behind = server.wait_for("serving clients ");
        let port = |name: &str| {
            let mut words = behind.split_whitespace();
            let address = words.find_map(|word| word.strip_prefix(name));
            let port = address.and_then(|address| address.rsplit(':').next()?.parse().ok());
            port.unwrap_or(0)
        };
        server.port = port("address=");
        let secure = port("tls_address=");
        (server, secure)
    }
}

#[test]
fn stores_that_cannot_be_used_stop_the_start_and_show_no_password() {
    let authority = Authority::new();
    authority.sign("server.pem", "zk1", 2099);
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/stores");
    for name in ["java17.p12", "version2.jks"] {
        fs::copy(samples.join(name), authority.path(name)).expect("a sample");
    }
    for (keys, trust, cause) in [
        ("absent.pem", "ca.pem", "ssl.keyStore.location: absent.pem"),
        ("ca.pem", "ca.pem", "ssl.keyStore.location: ca.pem"),
        ("java17.p12", "ca.pem", "ssl.keyStore.password: java17.p12"),
        (
            "version2.jks",
            "ca.pem",
            "ssl.keyStore.password: version2.jks",
        ),
        (
            "server.pem",
            "none.pem",
            "ssl.trustStore.location: none.pem",
        ),
        (
            "server.pem",
            "java17.p12",
            "ssl.trustStore.password: java17.p12",
        ),
    ] {
        let text = format!(
            "dataDir=./data\nsecureClientPort=0\nssl.keyStore.location={keys}\n\
             ssl.keyStore.password=wonderland\nssl.trustStore.location={trust}\n\
             ssl.trustStore.password=wonderland\n"
        );
        fs::write(authority.path("zoo.cfg"), text).expect("a file");
        for arguments in [["check-config", "zoo.cfg"], ["serve", "-czoo.cfg"]] {
            let (code, said) = run(zooid(authority.dir.path()).args(arguments));
            assert_eq!(code, Some(2), "{said}");
            assert_says(&said, &[cause]);
            assert!(!said.contains("wonderland"), "{said}");
        }
    }
}

/// Apache ZooKeeper accepts such a certificate, so the operator needs a warning before migrating the first member.
#[test]
fn a_certificate_for_members_without_alternative_names_is_a_danger() {
    let authority = Authority::new();
    let key = KeyPair::generate().expect("a key");
    let own = CertificateParams::new([]).expect("no names");
    let signed = own
        .signed_by(&key, &authority.issuer)
        .expect("a certificate");
    let file = |name: &str, text: &str| fs::write(authority.path(name), text).expect("a file");
    file("zk1.pem", &(key.serialize_pem() + &signed.pem()));
    fs::create_dir(authority.path("data")).expect("a directory");
    file("data/myid", "1");
    // A single-member ensemble, on an address that no other test uses.
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let config = format!(
        "dataDir=./data\nclientPort=0\ninitLimit=5\nsyncLimit=2\nsslQuorum=true\nstandaloneEnabled=false\n\
         ssl.quorum.keyStore.location=zk1.pem\nssl.quorum.trustStore.location=ca.pem\n\
         server.1=127.98.{high}.{low}:2888:3888\n"
    );
    file("zoo.cfg", &config);
    let danger = "has no subject alternative names: Apache ZooKeeper accepts it";
    let (code, said) = run(zooid(authority.dir.path()).args(["check-config", "zoo.cfg"]));
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["DANGER: ", danger, "ssl.quorum.commonNames=true"]);
    let mut server = Server::launch(zooid(authority.dir.path()).args(["serve", "-czoo.cfg"]));
    server.wait_for(danger);
}

#[cfg(target_os = "linux")]
#[test]
fn a_server_with_keys_leaves_no_core_dump() {
    let authority = Authority::new();
    authority.sign("server.pem", "zk1", 2099);
    let (server, _) = authority.start("secureClientPort=0");
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.child.id()));
    let limits = limits.expect("its limits");
    let core = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max core file size"));
    let core: Vec<_> = core.expect("a limit").split_whitespace().collect();
    // The limit is one byte, unless core dumps are already disabled.
    let expected = if core[1] == "0" { "0" } else { "1" };
    assert_eq!(core[0], expected, "{limits}");
}
