//! Checks that every public call has an example.

use std::fs;
use std::path::Path;

/// The modules to check. `session` and `stream` are only for callers that drive a session
/// themselves.
const FILES: [&str; 11] = [
    "address",
    "client",
    "client/extensions",
    "client/listing",
    "client/renewal",
    "error",
    "multi",
    "options",
    "types",
    "watch",
    "transport",
];

#[test]
fn each_call_has_an_example() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let examples = fs::read_to_string(source.join("examples.md")).unwrap();
    let mut calls = 0;
    for file in FILES {
        let text = fs::read_to_string(source.join(file).with_extension("rs")).unwrap();
        // A hidden alias needs no example.
        let text = text.replace("#[doc(hidden)]\n", "#[doc(hidden)]");
        for line in text.lines() {
            let line = line.trim_start();
            let called = line
                .strip_prefix("pub fn ")
                .or_else(|| line.strip_prefix("pub async fn "));
            let Some(name) = called.and_then(|rest| rest.split(['(', '<']).next()) else {
                continue;
            };
            calls += 1;
            let is_shown = [".", "::"]
                .iter()
                .any(|before| examples.contains(&format!("{before}{name}(")));
            assert!(is_shown, "{file}.rs: examples.md has no example of {name}");
        }
    }
    assert!(calls > 50, "only {calls} calls found");
}
