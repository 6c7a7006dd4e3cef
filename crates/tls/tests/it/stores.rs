//! Tests stores written by `keytool` and OpenSSL (`testdata/stores/make`), and edited copies.

use std::fs;
use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;
use zooid_proto::Secret;
use zooid_tls::stores::{StoreErrorKind, keys, trusted};
use zooid_tls::{StoreError, StoreFile, read_keys, read_password, read_trust, subject};

fn sample(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/stores");
    dir.join(name)
}

fn with(password: &str, path: impl AsRef<Path>) -> StoreFile {
    StoreFile {
        password: Some(password.into()),
        ..StoreFile::at(path)
    }
}

fn names(certificates: &[CertificateDer<'_>]) -> Vec<String> {
    let name = |certificate| subject(certificate).unwrap().replace(",O=Acme", "");
    certificates.iter().map(name).collect()
}

#[test]
fn keys_of_every_format_come_with_their_chain() {
    for name in [
        "pkcs8.pem",
        "sec1.pem",
        "pkcs1.pem",
        "pbes2-aes.pem",
        "pbes2-3des.pem",
        "scrypt.pem",
        "pbes1-3des.pem",
        "openssl3.p12",
        "openssl1.p12",
        "openssl-clear.p12",
        "java17.p12",
        "java8.p12",
        "both.p12",
        "version2.jks",
        "version1.jks",
        "both.jks",
    ] {
        let entries = read_keys(&with("changeit", sample(name))).unwrap();
        let own = if name == "pkcs1.pem" {
            "CN=zk2"
        } else {
            "CN=zk1"
        };
        assert_eq!(entries.len(), 1, "{name}");
        assert_eq!(
            names(&entries[0].chain),
            [own, "CN=lower", "CN=root"],
            "{name}"
        );
    }
}

#[test]
fn a_key_may_be_in_a_file_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let text = fs::read_to_string(sample("pkcs8.pem")).unwrap();
    let (key, chain) = text.split_once("-----BEGIN CERTIFICATE").unwrap();
    let [key_file, location] = ["key.pem", "chain.pem"].map(|name| dir.path().join(name));
    fs::write(&key_file, key).unwrap();
    fs::write(&location, format!("-----BEGIN CERTIFICATE{chain}")).unwrap();
    let file = StoreFile {
        key_file: Some(key_file.clone()),
        ..StoreFile::at(&location)
    };
    let entries = read_keys(&file).unwrap();
    assert_eq!(names(&entries[0].chain), ["CN=zk1", "CN=lower", "CN=root"]);
    let swapped = StoreFile {
        key_file: Some(location),
        ..StoreFile::at(&key_file)
    };
    let error = read_keys(&swapped).unwrap_err().to_string();
    assert!(
        error.ends_with("key.pem: has no certificate, only PRIVATE KEY"),
        "{error}"
    );
}

#[test]
fn a_password_may_be_empty_or_foreign() {
    for (name, password) in [
        ("openssl-empty-password.p12", ""),
        ("pkcs8.pem", ""),
        ("pkcs8.pem", "not needed"),
    ] {
        let entries = read_keys(&with(password, sample(name))).unwrap();
        assert_eq!(entries[0].chain.len(), 3, "{name}");
    }
    let found = read_trust(&with("Größe€1", sample("unicode-password.jks"))).unwrap();
    assert_eq!(names(&found), ["CN=zk1"]);
}

#[test]
fn the_trusted_certificates_match_java() {
    for (name, expected) in [
        ("trust17.p12", &["CN=root"][..]),
        ("trust8.p12", &["CN=root"]),
        ("trust-clear.p12", &["CN=root"]),
        ("trust.jks", &["CN=root"]),
        ("text.pem", &["CN=root"]),
        ("trustout.pem", &["CN=root"]),
        ("root.der", &["CN=root"]),
        // Only the leaf of a key entry is trusted.
        ("java17.p12", &["CN=zk1"]),
        ("openssl3.p12", &["CN=zk1"]),
        ("version2.jks", &["CN=zk1"]),
        ("both.p12", &["CN=root", "CN=zk1"]),
        ("both.jks", &["CN=root", "CN=zk1"]),
        // OpenSSL does not mark certificates as trusted.
        ("openssl-nokeys.p12", &["CN=lower", "CN=root"]),
        ("pkcs8.pem", &["CN=lower", "CN=root", "CN=zk1"]),
    ] {
        let found = read_trust(&with("changeit", sample(name))).unwrap();
        let mut found = names(&found);
        found.sort();
        assert_eq!(found, expected, "{name}");
    }
    // Without a password the certificates of a JKS file can be read, as in Java.
    assert_eq!(
        read_trust(&StoreFile::at(sample("trust.jks")))
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn a_refusal_names_file_cause_and_command() {
    let dir = tempfile::tempdir().unwrap();
    let put = |name: &str, bytes: &[u8]| {
        let path = dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    };
    let pkcs8 = fs::read_to_string(sample("pkcs8.pem")).unwrap();
    let sec1 = fs::read_to_string(sample("pkcs1.pem")).unwrap();
    let (key, _) = pkcs8.split_once("-----BEGIN CERT").unwrap();
    let (_, other_chain) = sec1.split_once("-----END RSA PRIVATE KEY-----").unwrap();
    for (password, path, cause, setting) in [
        (
            "wrong",
            sample("java17.p12"),
            "the password is wrong",
            "password",
        ),
        (
            "wrong",
            sample("java8.p12"),
            "the password is wrong",
            "password",
        ),
        (
            "wrong",
            sample("openssl-clear.p12"),
            "the password is wrong",
            "password",
        ),
        (
            "wrong",
            sample("version2.jks"),
            "the password is wrong",
            "password",
        ),
        (
            "wrong",
            sample("pbes2-aes.pem"),
            "the password is wrong",
            "password",
        ),
        (
            "wrong",
            sample("pbes1-3des.pem"),
            "the password is wrong",
            "password",
        ),
        (
            "changeit ",
            sample("java17.p12"),
            "begins or ends with a space",
            "password",
        ),
        (
            "",
            sample("java17.p12"),
            "needs a password, and none is set",
            "password",
        ),
        (
            "",
            sample("version2.jks"),
            "needs a password, and none is set",
            "password",
        ),
        (
            "",
            sample("pbes2-aes.pem"),
            "needs a password, and none is set",
            "password",
        ),
        (
            "changeit",
            sample("other-key-password.jks"),
            "keytool -keypasswd -keystore /",
            "location",
        ),
        (
            "changeit",
            sample("store.jceks"),
            "-srcstoretype JCEKS",
            "location",
        ),
        (
            "changeit",
            sample("openssl1-rc2-128.p12"),
            "keytool -importkeystore -srckeystore /",
            "location",
        ),
        (
            "changeit",
            sample("pbes1-md5.pem"),
            "openssl pkcs8 -topk8 -in /",
            "location",
        ),
        (
            "changeit",
            sample("pkcs1-aes.pem"),
            "openssl pkcs8 -topk8 -in /",
            "location",
        ),
        (
            "changeit",
            sample("trust17.p12"),
            "has no private key; ",
            "location",
        ),
        (
            "changeit",
            sample("trust.jks"),
            "has no private key; ",
            "location",
        ),
        (
            "changeit",
            sample("root.der"),
            "has no private key; ",
            "location",
        ),
        (
            "",
            sample("text.pem"),
            "has no private key, only CERTIFICATE; ",
            "location",
        ),
        (
            "",
            put("key.pem", key.as_bytes()),
            "has no certificate, only PRIVATE KEY",
            "location",
        ),
        (
            "",
            put("mixed.pem", format!("{key}{other_chain}").as_bytes()),
            "the private key matches none of the certificates",
            "location",
        ),
        (
            "",
            put("empty.pem", b" \r\n"),
            "the file is empty",
            "location",
        ),
        (
            "",
            put("notes.txt", b"hello"),
            "neither PEM nor PKCS12 nor JKS",
            "location",
        ),
        (
            "",
            put("bcfks", b"\x30\x04\x30\x02\x05\0"),
            "-srcstoretype BCFKS",
            "location",
        ),
        (
            "",
            dir.path().join("none"),
            "there is no such file",
            "location",
        ),
        ("", dir.path().to_owned(), "this is a directory", "location"),
        (
            "",
            PathBuf::from("/dev/zero"),
            "longer than 16 MiB",
            "location",
        ),
    ] {
        let error = read_keys(&with(password, &path)).expect_err(&format!("{}", path.display()));
        let text = error.to_string();
        assert!(text.contains(cause), "{text}: not {cause}");
        assert!(text.starts_with(&format!("{}: ", path.display())), "{text}");
        assert!(!text.contains('\n') && !text.contains("FILE"), "{text}");
        assert_eq!(error.setting, setting, "{text}");
    }
}

#[test]
fn a_pem_file_may_look_as_people_save_it() {
    let text = fs::read_to_string(sample("pkcs8.pem")).unwrap();
    let mut blocks: Vec<&str> = text
        .split_inclusive("-----END CERTIFICATE-----\n")
        .collect();
    blocks.reverse();
    let wide = |text: &str, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
        let text = format!("\u{feff}{text}");
        text.encode_utf16().flat_map(bytes).collect()
    };
    for (how, bytes) in [
        ("as it is", text.clone().into_bytes()),
        ("Windows", text.replace('\n', "\r\n").into_bytes()),
        ("old Macs", text.replace('\n', "\r").into_bytes()),
        ("no end of the last line", text.trim_end().into()),
        ("with its mark", format!("\u{feff}{text}").into_bytes()),
        ("PowerShell", wide(&text, u16::to_le_bytes)),
        ("big end first", wide(&text, u16::to_be_bytes)),
        ("other order", blocks.concat().into_bytes()),
        ("indented", text.replace('\n', "\n    ").into_bytes()),
        ("blank lines", text.replace('\n', " \n\n").into_bytes()),
        ("one line", text.replace('\n', " ").into_bytes()),
        ("from a variable", text.replace('\n', "\\n").into_bytes()),
        (
            "with comments",
            text.replace("-----BEGIN", "subject=/O=Acme\n\n-----BEGIN")
                .into_bytes(),
        ),
        (
            "Latin-1 comments",
            [b"# M\xfcller\n", text.as_bytes()].concat(),
        ),
    ] {
        let entries =
            keys(&bytes, &Secret::default()).unwrap_or_else(|cause| panic!("{how}: {cause}"));
        let chain = names(&entries[0].chain);
        assert_eq!(chain, ["CN=zk1", "CN=lower", "CN=root"], "{how}");
    }
}

#[test]
fn a_pem_block_after_a_hash_is_not_there() {
    let text = fs::read_to_string(sample("pkcs8.pem")).unwrap();
    let (key, certificates) = text.split_once("-----BEGIN CERTIFICATE-----").unwrap();
    let (own, above) = certificates
        .split_once("-----BEGIN CERTIFICATE-----")
        .unwrap();
    let above = format!("-----BEGIN CERTIFICATE-----{above}").replace('\n', "\n# ");
    let text = format!("{key}-----BEGIN CERTIFICATE-----{own}# {above}\n");
    let found = trusted(text.as_bytes(), &Secret::default()).unwrap();
    assert_eq!(names(&found), ["CN=zk1"]);
}

#[test]
fn a_foreign_letter_in_a_pem_file_is_named() {
    // Vary the offset, because the decoder processes several bytes at once.
    for before in 0..12 {
        for letter in ['\u{e9}', '\u{20ac}', '\u{fffd}'] {
            let body = "A".repeat(before);
            let text = format!(
                "-----BEGIN CERTIFICATE-----\n{body}{letter}AAAAAAAA\n-----END CERTIFICATE-----"
            );
            let error = trusted(text.as_bytes(), &Secret::default()).unwrap_err();
            let expected = format!("line 1: the CERTIFICATE has {letter:?}, which is not Base64");
            assert_eq!(error.to_string(), expected);
        }
    }
}

#[test]
fn a_damaged_pem_file_names_the_line() {
    let text = fs::read_to_string(sample("pkcs8.pem")).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    let first = lines
        .iter()
        .position(|line| line.ends_with("CERTIFICATE-----"))
        .unwrap();
    let last = lines.len() - 1;
    let start = lines
        .iter()
        .rposition(|line| line.contains("BEGIN"))
        .unwrap();
    let with = |at: usize, new: &str| {
        let mut lines = lines.clone();
        lines[at] = new;
        lines.join("\n")
    };
    for (text, cause) in [
        (
            with(last, ""),
            format!("line {}: this PEM block has no end", start + 1),
        ),
        (
            with(first + 1, "M*I"),
            format!(
                "line {}: the CERTIFICATE has '*', which is not Base64",
                first + 1
            ),
        ),
        (
            with(first + 1, ""),
            format!("line {}: the CERTIFICATE is damaged", first + 1),
        ),
        (
            with(first + 1, "MII"),
            format!("line {}: the CERTIFICATE is ", first + 1),
        ),
    ] {
        let error = trusted(text.as_bytes(), &Secret::default()).unwrap_err();
        assert!(
            error.to_string().starts_with(&cause),
            "{error}: not {cause}"
        );
    }
}

#[test]
fn a_password_file_has_one_password_however_it_was_saved() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    for bytes in [
        &b"changeit"[..],
        b"changeit\n",
        b"changeit\r\n",
        b"\xef\xbb\xbfchangeit\n",
        b"\xff\xfec\0h\0a\0n\0g\0e\0i\0t\0\r\0\n\0",
    ] {
        fs::write(&path, bytes).unwrap();
        let file = StoreFile {
            password_file: Some(path.clone()),
            ..with("of no account", sample("java17.p12"))
        };
        assert_eq!(read_keys(&file).unwrap().len(), 1, "{bytes:?}");
    }
    fs::write(&path, "wonderland").unwrap();
    let file = StoreFile {
        password_file: Some(path.clone()),
        ..StoreFile::at(sample("java17.p12"))
    };
    let error = read_keys(&file).unwrap_err();
    assert_eq!(
        (&error.cause, error.setting),
        (&StoreErrorKind::WrongPassword, "passwordPath")
    );
    assert!(!format!("{error} {error:?} {file:?}").contains("wonderland"));

    fs::remove_file(&path).unwrap();
    let error: StoreError = read_password(&path).unwrap_err();
    assert_eq!((&error.file, error.setting), (&path, "passwordPath"));
}

#[test]
fn no_length_in_a_jks_file_is_trusted() {
    let whole = fs::read(sample("both.jks")).unwrap();
    let password = Secret::new("changeit");
    for len in 4..whole.len() {
        let error = trusted(&whole[..len], &password).unwrap_err();
        assert!(
            matches!(error, StoreErrorKind::Damaged(_)),
            "{len}: {error}"
        );
    }
    for at in 4..whole.len().min(200) {
        let mut bytes = whole.clone();
        bytes[at] = 0xff;
        // Corruption outside a length field fails the integrity check.
        assert_eq!(
            trusted(&bytes, &password).is_ok(),
            whole[at] == 0xff,
            "{at}"
        );
    }
}
