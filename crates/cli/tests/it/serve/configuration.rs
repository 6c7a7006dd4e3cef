//! `check-config` and `serve` validate every configuration in the same way.

use super::*;

/// File names and contents.
pub(super) type Files<'a> = &'a [(&'a str, &'a str)];

/// Creates a temporary directory with these files.
pub(super) fn dir_with(files: Files<'_>) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a scratch directory");
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, text).expect("a file");
    }
    dir
}

#[test]
fn an_invalid_configuration_fails_both_with_the_same_code_and_cause() {
    const MEMBER: &str = "initLimit=5\nsyncLimit=2\ndataDir=./data\nclientPort=0\n\
                          server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
    let cases: [(Files<'_>, i32, &str); 5] = [
        (
            &[(
                "zoo.cfg",
                "dataDir=./data\nstandaloneEnabled=false\ndynamicConfigFile=./members\n",
            )],
            2,
            "./members cannot be read",
        ),
        (
            &[("zoo.cfg", MEMBER), ("data/myid", "-1\n")],
            2,
            "myid holds -1",
        ),
        (
            &[("zoo.cfg", MEMBER), ("data/myid", "7\n")],
            1,
            "myid holds 7",
        ),
        (
            &[("zoo.cfg", "d\0a\0t\0a\0D\0i\0r\0")],
            2,
            "the file is UTF-16",
        ),
        (
            &[
                ("zoo.cfg", "dataDir=./data\nclientPort=0\n"),
                ("java.env", "JVMFLAGS=\"-Dzookeeper.skipACL=no"),
            ],
            2,
            "java.env",
        ),
    ];
    for (files, code, cause) in cases {
        let dir = dir_with(files);
        for arguments in [["check-config", "zoo.cfg"], ["serve", "-czoo.cfg"]] {
            let (ended, said) = run(zooid(dir.path()).args(arguments));
            assert_eq!(ended, Some(code), "{arguments:?}: {said}");
            let first = said.lines().next().unwrap_or_default();
            assert!(first.contains(cause), "{arguments:?}: {said}");
        }
    }
}

#[test]
fn unusable_directories_fail_all_tools_alike() {
    let plain = "dataDir=./data\nclientPort=0\n";
    let swapped = "dataDir=./data\ndataLogDir=./logs\nclientPort=0\n";
    let member = "dataDir=./data\nclientPort=0\nstandaloneEnabled=false\ninitLimit=5\nsyncLimit=2\n\
                  server.1=127.0.0.1:1:2\n";
    let cases: [(Files<'_>, i32, &str); 4] = [
        (
            &[("zoo.cfg", plain), ("data/version-2", "")],
            3,
            "version-2",
        ),
        (
            &[
                ("zoo.cfg", member),
                ("data/myid", "1"),
                ("data/version-2/currentEpoch", "xx"),
            ],
            1,
            "currentEpoch",
        ),
        (
            &[
                ("zoo.cfg", member),
                ("data/myid", "1"),
                ("data/version-2/currentEpoch", "3"),
                ("data/version-2/acceptedEpoch", "2"),
            ],
            1,
            "acceptedEpoch",
        ),
        (
            &[
                ("zoo.cfg", swapped),
                ("data/version-2/log.1", ""),
                ("logs/version-2/snapshot.0", ""),
            ],
            3,
            "swapped",
        ),
    ];
    for (files, code, cause) in cases {
        let dir = dir_with(files);
        let before = contents(dir.path());
        for (arguments, code) in [
            (&["check-config", "zoo.cfg"][..], code),
            (&["serve", "-c", "zoo.cfg"], code),
            (&["verify", "-c", "zoo.cfg"], 1),
        ] {
            let (ended, said) = run(zooid(dir.path()).args(arguments));
            assert_eq!(ended, Some(code), "{arguments:?}: {said}");
            assert!(said.contains(cause), "{arguments:?}: {said}");
            assert_eq!(contents(dir.path()), before, "{arguments:?}");
        }
    }
}

#[test]
fn a_missing_key_for_kerberos_is_found_without_a_start() {
    let clients =
        "dataDir=./data\nclientPort=0\nsasl.keytab=./none.keytab\nsasl.principal=zk/a@B\n";
    let member = "dataDir=./data\nclientPort=0\ninitLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\n\
                  server.2=127.0.0.1:3:4\nquorum.auth.enableSasl=true\n";
    let logins = "QuorumServer { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true\n\
                  storeKey=true keyTab=\"./none.keytab\" principal=\"zk/a@B\"; };";
    let flags = "JVMFLAGS=-Djava.security.auth.login.config=./jaas.conf";
    let of_clients = dir_with(&[("zoo.cfg", clients)]);
    let of_member = dir_with(&[
        ("zoo.cfg", member),
        ("data/myid", "1"),
        ("jaas.conf", logins),
        ("java.env", flags),
    ]);
    for (dir, arguments, code) in [
        (&of_clients, ["check-config", "zoo.cfg"], 1),
        (&of_clients, ["serve", "-czoo.cfg"], 1),
        (&of_member, ["check-config", "zoo.cfg"], 2),
        (&of_member, ["serve", "-czoo.cfg"], 2),
    ] {
        let (ended, said) = run(zooid(dir.path()).args(arguments));
        assert_eq!(ended, Some(code), "{arguments:?}: {said}");
        // The key or, on a machine without it, the library.
        let causes = ["zk/a@B in ./none.keytab", "Kerberos needs the library"];
        let is_named = causes.iter().any(|cause| said.contains(cause));
        assert!(is_named, "{arguments:?}: {said}");
    }
}

#[test]
fn flags_of_java_env_count_in_both() {
    let dir = dir_with(&[
        ("zoo.cfg", "dataDir=./data\nclientPort=0\n"),
        (
            "java.env",
            "JVMFLAGS+=' -Dzookeeper.4lw.commands.whitelist=ruok'\n[ -f ./no.env ] && . ./no.env\n",
        ),
    ]);
    let (ended, said) = run(zooid(dir.path()).args(["check-config", "zoo.cfg"]));
    assert_eq!(ended, Some(0), "{said}");
    assert!(said.contains("4lw.commands.whitelist=ruok"), "{said}");
    let server = Server::start(zooid(dir.path()).args(["serve", "-c", "zoo.cfg"]));
    assert_eq!(server.word("ruok"), "imok");
    assert_eq!(server.stop(), Some(0));
}

#[test]
fn without_a_client_port_the_server_runs_and_listens_nowhere() {
    let dir = dir_with(&[("zoo.cfg", "dataDir=./data\n")]);
    let (ended, said) = run(zooid(dir.path()).args(["check-config", "zoo.cfg"]));
    assert_eq!(ended, Some(0), "{said}");
    assert!(said.contains("no clientPort"), "{said}");
    let mut server = Server::launch(zooid(dir.path()).args(["serve", "-c", "zoo.cfg"]));
    server.wait_for("running without a client port");
    assert_eq!(server.stop(), Some(0));
}
