//! Tests reloading TLS files while connections are in use.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use crate::support::{Authority, Dice, End, load, named, shake, store};
use rcgen::{KeyPair, date_time_ymd};
use zooid_tls::{ClientAuth, Context, Settings};

/// Returns the common name that the server presents to a client that trusts `authority`.
fn shown(server: &Context, authority: &Authority) -> String {
    let client = load(Settings {
        trust: authority.trust(),
        ..Settings::default()
    });
    let mut accepted = End::new(server.accept());
    let mut dialed = End::new(client.connect("zk1.example"));
    shake(&mut accepted, &mut dialed, &mut Dice(3));
    assert_eq!((accepted.error, dialed.error), (None, None));
    let proved = dialed.filter.identities().remove(0);
    proved.id.unwrap().into_owned()
}

/// Returns a key and its certificate as PEM.
fn pair(authority: &Authority, name: &str, until: i32) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = named(name, &["zk1.example"]);
    params.not_after = date_time_ymd(until, 1, 1);
    let certificate = params.signed_by(&key, &authority.issuer).unwrap();
    (key.serialize_pem(), certificate.pem())
}

fn serve(keys: &Path) -> Context {
    load(Settings {
        keys: store(keys),
        client_auth: ClientAuth::None,
        ..Settings::default()
    })
}

#[test]
fn a_renewed_certificate_is_shown() {
    let authority = Authority::new("Test CA");
    let file = authority.path("keys.pem");
    let (key, certificate) = pair(&authority, "old", 2100);
    fs::write(&file, key + &certificate).unwrap();
    let server = serve(&file);
    assert_eq!(shown(&server, &authority), "CN=old");
    assert_eq!(server.subject().as_deref(), Some("CN=old"));
    let seconds = Duration::from_secs(4_102_444_800);
    assert_eq!(server.expires(), Some(UNIX_EPOCH + seconds));
    assert!(server.reload().is_none());

    // A connection opened before the reload keeps the old material.
    let mut accepted = End::new(server.accept());

    // Simulate a partial renewal: the certificate is new, but the key is still the old one.
    let (new_key, certificate) = pair(&authority, "new", 2200);
    let (old_key, _) = pair(&authority, "old", 2100);
    fs::write(&file, old_key + &certificate).unwrap();
    let error = server.reload().unwrap().unwrap_err().to_string();
    assert!(error.contains("keys.pem"), "{error}");
    assert!(
        server.reload().is_none(),
        "a second look does not repeat the same fault"
    );
    assert_eq!(shown(&server, &authority), "CN=old");

    fs::write(&file, format!("\n{new_key}{certificate}")).unwrap();
    let changed = server.reload().unwrap().unwrap();
    assert_eq!(changed.files, [file]);
    assert!(server.reload().is_none());
    assert_eq!(shown(&server, &authority), "CN=new");
    assert!(server.expires() > Some(UNIX_EPOCH + seconds));

    let client = load(Settings {
        trust: authority.trust(),
        ..Settings::default()
    });
    let mut dialed = End::new(client.connect("zk1.example"));
    shake(&mut accepted, &mut dialed, &mut Dice(3));
    let proved = dialed.filter.identities().remove(0);
    assert_eq!(proved.id.as_deref(), Some("CN=old"));
}

/// Kubernetes mounts `keys.pem -> ..data/keys.pem` and `..data -> ..2026_01`, and replaces the second link.
#[test]
fn a_swapped_link_is_noticed() {
    let authority = Authority::new("Test CA");
    let dir = authority.dir.path();
    for (name, version) in [("old", "..1"), ("new", "..2")] {
        fs::create_dir(dir.join(version)).unwrap();
        let (key, certificate) = pair(&authority, name, 2100);
        fs::write(dir.join(version).join("keys.pem"), key + &certificate).unwrap();
    }
    symlink("..1", dir.join("..data")).unwrap();
    symlink("..data/keys.pem", dir.join("keys.pem")).unwrap();
    let server = serve(&dir.join("keys.pem"));
    assert_eq!(shown(&server, &authority), "CN=old");
    symlink("..2", dir.join("..data_tmp")).unwrap();
    fs::rename(dir.join("..data_tmp"), dir.join("..data")).unwrap();
    assert!(server.reload().unwrap().is_ok());
    assert_eq!(shown(&server, &authority), "CN=new");
}

#[test]
fn trust_changes_too() {
    let authority = Authority::new("Old CA");
    let renewed = Authority::new("New CA");
    let file = authority.path("trust.pem");
    fs::write(&file, authority.issuer.pem()).unwrap();
    let server = load(Settings {
        keys: authority.issue(&named("zk1", &["zk1.example"])),
        trust: store(&file),
        ..Settings::default()
    });
    let client = load(Settings {
        keys: renewed.issue(&named("alice", &[])),
        trust: authority.trust(),
        ..Settings::default()
    });
    let is_welcome = || {
        let mut accepted = End::new(server.accept());
        shake(
            &mut accepted,
            &mut End::new(client.connect("zk1.example")),
            &mut Dice(3),
        );
        accepted.error.is_none()
    };
    assert!(!is_welcome());
    fs::write(&file, authority.issuer.pem() + &renewed.issuer.pem()).unwrap();
    assert!(server.reload().unwrap().is_ok());
    assert!(is_welcome());

    fs::remove_file(&file).unwrap();
    assert!(server.reload().unwrap().is_err());
    assert!(is_welcome());
    fs::write(&file, authority.issuer.pem()).unwrap();
    assert!(server.reload().unwrap().is_ok());
    assert!(!is_welcome());
}

#[test]
fn a_certificate_that_is_installed_early_does_not_replace_a_valid_one() {
    let authority = Authority::new("Test CA");
    let file = authority.path("keys.pem");
    let install = |name, from| {
        let mut params = named(name, &["zk1.example"]);
        params.not_before = date_time_ymd(from, 1, 1);
        fs::rename(authority.issue(&params).unwrap().location, &file).unwrap();
    };
    install("old", 2020);
    let server = serve(&file);
    for (from, expected) in [(2999, "CN=old"), (2998, "CN=old"), (2021, "CN=new")] {
        install("new", from);
        server.reload().unwrap().unwrap();
        assert_eq!(shown(&server, &authority), expected);
    }
}
