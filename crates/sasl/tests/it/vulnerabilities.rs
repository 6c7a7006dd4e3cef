//! Tests input that Apache ZooKeeper wrongly trusted. `docs/internals/past-bugs.md` has the full list.

use zooid_sasl::Users;
use zooid_sasl::jaas::Jaas;
use zooid_sasl::principal::member_host;

#[test]
fn cve_2023_44981_a_member_without_a_host_is_none() {
    assert_eq!(member_host("zkquorum/zk1.example@REALM"), Ok("zk1.example"));
    for principal in [
        "",
        "eve",
        "eve@REALM",
        "eve/@REALM",
        "/zk1.example@REALM",
        "eve/zk1.example",
        "eve/zk1.example@",
        "eve/zk1.example/x@REALM",
        "eve/zk1.example@REALM@REALM",
        "eve\\/zk1.example@REALM",
    ] {
        assert!(member_host(principal).is_err(), "{principal}");
    }
}

/// The equivalent of CVE-2026-84439 for files, which can contain untrusted names.
#[test]
fn what_is_wrong_with_a_file_is_one_line() {
    let file = "Server { \"a\nERROR forged\u{1b}[1m\" nonsense; };";
    let error = Jaas::parse(file.as_bytes(), &|_| None).unwrap_err();
    let users = Users::read("a\u{1b}[1m\u{85}b:x".as_bytes(), [0; 32]).err();
    for line in [error.to_string(), users.unwrap().to_string()] {
        assert!(!line.contains(char::is_control), "{line:?}");
    }
}
