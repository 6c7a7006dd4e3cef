//! `zooid passwd`: its users can authenticate, and an update preserves the rest of the file.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use zooid_sasl::{Acceptor, AcceptorStep, Initiator, Service, Users, digest_md5, scram};

fn passwd(dir: &Path, words: &[&str], typed: &str) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_zooid"))
        .arg("passwd")
        .args(words)
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    // The command may exit without reading its input.
    let _ = child.stdin.take().unwrap().write_all(typed.as_bytes());
    child.wait_with_output().unwrap()
}

fn done(output: &Output, says: &str) {
    let said = String::from_utf8_lossy(&output.stdout);
    let wrong = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{wrong}");
    assert_eq!(said, format!("{says}\n"));
}

fn refused(output: &Output, why: &str) {
    let wrong = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && wrong.contains(why),
        "{why}: {wrong}"
    );
    assert_eq!(wrong.trim_end().lines().count(), 1, "{wrong}");
}

fn agree(server: &mut dyn Acceptor, client: &mut dyn Initiator) -> bool {
    let mut token = Vec::new();
    loop {
        let Ok(answer) = client.step(&token) else {
            return false;
        };
        match server.step(&answer.unwrap_or_default()) {
            Ok(AcceptorStep::Continue(next)) => token = next,
            Ok(AcceptorStep::Done { token, id }) => {
                client.step(&token.unwrap_or_default()).unwrap();
                return client.is_complete() && id == "bob";
            }
            Err(_) => return false,
        }
    }
}

/// Returns whether bob can authenticate with DIGEST-MD5 and with SCRAM.
fn logs_in(file: &Path, password: &str) -> (bool, bool) {
    let users = Arc::new(Users::read(&fs::read(file).unwrap(), [1; 32]).unwrap());
    let (clients, nonce) = (Service::CLIENTS, [2; 30]);
    let by_digest = agree(
        &mut digest_md5::Server::new(clients, users.clone(), &nonce),
        &mut digest_md5::Client::new(clients, "bob", password.into(), &nonce),
    );
    let by_scram = agree(
        &mut scram::Server::new(users, &nonce),
        &mut scram::Client::new("bob", password.into(), &nonce),
    );
    (by_digest, by_scram)
}

#[test]
fn users_are_added_changed_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("users");
    let run = |words: &[&str], typed: &str| passwd(dir.path(), words, typed);

    done(&run(&["users", "bob"], "one\n"), "added bob in users");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(logs_in(&file, "one"), (true, true));
    assert_eq!(logs_in(&file, "two"), (false, false));

    // The file was edited on another system, is group-readable, and is reached through a symlink.
    let text = fs::read_to_string(&file).unwrap().replace('\n', "\r\n");
    fs::write(&file, format!("# ours\r\n{text}")).unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    symlink("users", dir.path().join("link")).unwrap();
    done(&run(&["link", "ann"], "x"), "added ann in link");
    done(&run(&["link", "bob"], "two\r\n"), "changed bob in link");
    assert!(dir.path().join("link").is_symlink());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    assert_eq!(logs_in(&file, "one"), (false, false));
    assert_eq!(logs_in(&file, "two"), (true, true));
    assert!(fs::read_to_string(&file).unwrap().starts_with("# ours\n"));

    fs::write(dir.path().join("secret"), "three\n").unwrap();
    let words = ["users", "bob", "--scram-only", "--password-file", "secret"];
    done(&run(&words, ""), "changed bob in users");
    assert_eq!(logs_in(&file, "three"), (false, true));

    done(
        &run(&["users", "bob", "--delete"], ""),
        "removed bob in users",
    );
    let left = fs::read_to_string(&file).unwrap();
    assert!(!left.contains("bob") && left.contains("ann:"), "{left}");
    // No temporary file remains.
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
}

#[test]
fn rejected_input_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let run = |words: &[&str], typed: &str| passwd(dir.path(), words, typed);
    fs::write(dir.path().join("zoo.cfg"), "clientPort=2181\n").unwrap();
    refused(&run(&["zoo.cfg", "bob"], "pw\n"), "zoo.cfg");
    refused(&run(&["users", "bob"], "\n"), "the password is empty");
    refused(&run(&["users", "bob", "--delete"], ""), "users");
    refused(&run(&["add", "bob"], "pw\n"), "zooid user add");
    refused(&run(&["users", "a:b"], "pw\n"), "no colon");
    refused(&run(&["users", "a@b@c"], "pw\n"), "not a principal");
    refused(&run(&["nowhere/users", "bob"], "pw\n"), "nowhere/users");
    let text = fs::read_to_string(dir.path().join("zoo.cfg")).unwrap();
    assert_eq!(text, "clientPort=2181\n");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn a_byte_order_mark_is_not_part_of_a_piped_password() {
    let dir = tempfile::tempdir().unwrap();
    done(
        &passwd(dir.path(), &["users", "bob"], "\u{feff}one\r\n"),
        "added bob in users",
    );
    assert_eq!(logs_in(&dir.path().join("users"), "one"), (true, true));
}
