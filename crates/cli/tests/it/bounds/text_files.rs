//! Input files as editors and other systems save them.

use std::fs::{self, File};

use super::*;

/// Runs a command with `bytes` in the file `input` and on standard input. Returns standard output and standard error.
fn run(fixture: &Fixture, words: &str, bytes: &[u8]) -> (String, String) {
    fs::write(fixture.file("input"), bytes).unwrap();
    let input = File::open(fixture.file("input")).unwrap();
    let output = fixture.tool(words).stdin(input).output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

fn encodings(text: &str) -> [Vec<u8>; 2] {
    let marked = format!("\u{feff}{text}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [marked.into_bytes(), utf16]
}

#[test]
fn queue_items_from_lines_have_no_byte_order_mark() {
    let fixture = Fixture::start();
    for bytes in encodings("one\r\ntwo\r\n") {
        run(&fixture, "queue put --server {} --lines /q", &bytes);
        for item in ["one", "two"] {
            let (taken, errors) = run(&fixture, "queue take --server {} --no-wait /q", b"");
            assert_eq!(taken.trim_end(), item, "{errors}");
        }
    }
}

#[test]
fn the_first_line_of_a_configuration_file_names_a_member() {
    let fixture = Fixture::start();
    let status = format!("status --config input --admin-port {} --json", fixture.http);
    let [marked, utf16] = encodings(&format!("server.1=127.0.0.1:1:2;{}\n", fixture.address()));
    let (report, errors) = run(&fixture, &status, &marked);
    assert!(report.contains(&fixture.address()), "{report}{errors}");
    // A server refuses this file too.
    let (_, errors) = run(&fixture, &status, &utf16);
    assert!(errors.contains("the file is UTF-16"), "{errors}");
}

#[test]
fn credentials_are_split_at_every_line_ending() {
    let fixture = Fixture::start();
    let whoami = "cli --server {} --auth-file input whoami";
    let (users, errors) = run(
        &fixture,
        whoami,
        b"digest:ann:a\rdigest:bob:b\r\ndigest:eve:e\n",
    );
    assert_eq!(
        (users.matches("digest").count(), &*errors),
        (3, ""),
        "{users}"
    );
}

#[test]
fn suspicious_secrets_and_empty_settings_get_a_warning() {
    let fixture = Fixture::start();
    for (options, content, warning) in [
        (
            "--auth-file input",
            "digest:ann:hidden \n",
            "ends with white space",
        ),
        (
            "--sasl ann --password-file input",
            "hidden \n",
            "ends with white space",
        ),
        (
            "--sasl ann --password-file input",
            "",
            "the password is empty",
        ),
        ("--client-configuration input", "", "has no settings"),
        (
            "-Djava.security.auth.login.config=input",
            "",
            "has no sections",
        ),
    ] {
        let words = format!("cli --server {{}} {options} ls /");
        let (_, errors) = run(&fixture, &words, content.as_bytes());
        assert!(
            errors.contains(warning) && !errors.contains("hidden"),
            "{options}: {errors}"
        );
    }
}
