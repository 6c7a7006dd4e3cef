//! Tests the diagnostics and interpretation of files with common editing mistakes.

use zooid_config::{Config, ConfigSources, check};

/// The files of a test case and the expected `check-config` result.
struct Case {
    files: &'static [(&'static str, &'static [u8])],
    exit_code: u8,
    /// Substrings that the first line must contain.
    first: &'static [&'static str],
    /// The number of lines that begin with `error`, `warning`, `DANGER` or `note`.
    warning_count: usize,
}

const fn case(
    files: &'static [(&'static str, &'static [u8])],
    exit_code: u8,
    warning_count: usize,
    first: &'static [&'static str],
) -> Case {
    Case {
        files,
        exit_code,
        first,
        warning_count,
    }
}

const MEMBERS: &[u8] = b"initLimit=5\nsyncLimit=2\ndataDir=./\nclientPort=0\n\
                         server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
const DYNAMIC: &[u8] = b"initLimit=5\nsyncLimit=2\ndataDir=./\nstandaloneEnabled=false\n\
                         dynamicConfigFile=./members\n";

const CASES: &[Case] = &[
    // Encodings.
    case(
        &[(
            "zoo.cfg",
            b"\xef\xbb\xbf# mine\r\ndataDir=./\r\nclientPort=0\r\n",
        )],
        0,
        1,
        &["note: ", "zoo.cfg:1: ", "byte order mark", "harmless"],
    ),
    case(
        &[(
            "zoo.cfg",
            b"\xef\xbb\xbftickTime=2000\ndataDir=./\nclientPort=0\n",
        )],
        0,
        1,
        &[
            "DANGER: ",
            "zoo.cfg:1: tickTime: has no effect",
            "save it without",
        ],
    ),
    case(
        &[("zoo.cfg", b"\xef\xbb\xbfdataDir=./\nclientPort=0\n")],
        2,
        3,
        &[
            "error: ",
            "zoo.cfg:1: dataDir: has no effect",
            "byte order mark",
        ],
    ),
    case(
        &[("zoo.cfg", b"\xff\xfed\0a\0t\0a\0D\0i\0r\0=\0.\0\r\0\n\0")],
        2,
        1,
        &["error: ", "zoo.cfg: the file is UTF-16", "save it as UTF-8"],
    ),
    case(
        &[("zoo.cfg", DYNAMIC), ("members", b"\xfe\xff\0s\0e\0r")],
        2,
        1,
        &["error: ", "members: the file is UTF-16"],
    ),
    case(
        &[
            ("zoo.cfg", DYNAMIC),
            ("members", b"\xef\xbb\xbfserver.1=a:1:2\n"),
        ],
        2,
        1,
        &["error: ", "members:1: ", "byte order mark"],
    ),
    case(
        &[("zoo.cfg", MEMBERS), ("myid", b"\xff\xfe1\0\r\0\n\0")],
        2,
        1,
        &["error: ", "myid: the file is UTF-16"],
    ),
    // Misspelled keys.
    case(
        &[("zoo.cfg", b"DataDir=./\nclientPort=0\n")],
        2,
        3,
        &[
            "error: ",
            "zoo.cfg:1: DataDir: unknown",
            "did you mean dataDir?",
        ],
    ),
    // Stray characters around a value.
    case(
        &[("zoo.cfg", b"dataDir=\"/srv/zookeeper\"\nclientPort=0\n")],
        0,
        1,
        &[
            "warning: ",
            "zoo.cfg:1: dataDir: ",
            "\"/srv/zookeeper\"",
            "quotation marks",
        ],
    ),
    case(
        &[("zoo.cfg", b"dataDir=./data   # snapshots\nclientPort=0\n")],
        0,
        1,
        &[
            "warning: ",
            "zoo.cfg:1: dataDir: ",
            "./data   # snapshots",
            "its own line",
        ],
    ),
    case(
        &[("zoo.cfg", b"dataDir=./\nclientPort='2181'\n")],
        2,
        1,
        &[
            "error: ",
            "zoo.cfg:2: clientPort='2181': ",
            "whole number",
            "quotation marks",
        ],
    ),
    case(
        &[(
            "zoo.cfg",
            b"dataDir=./\nclientPort=0\ntickTime=2000\xc2\xa0\n",
        )],
        2,
        1,
        &["error: ", "zoo.cfg:3: tickTime=", "U+00A0"],
    ),
    case(
        &[("zoo.cfg", b"dataDir=./\nclientPort=0\nsnapCount=\"5000\"\n")],
        0,
        1,
        &[
            "warning: ",
            "zoo.cfg:3: snapCount: ",
            "using the default",
            "quotation marks",
        ],
    ),
    case(
        &[
            ("zoo.cfg", DYNAMIC),
            ("members", b"server.1=a:1:2 # first\n"),
            ("myid", b"1"),
        ],
        2,
        1,
        &[
            "error: ",
            "members:1: server.1=a:1:2 # first: ",
            "its own line",
        ],
    ),
    // Files that are inconsistent with each other.
    case(
        &[("zoo.cfg", DYNAMIC)],
        2,
        1,
        &[
            "error: ",
            "zoo.cfg:5: dynamicConfigFile=./members: ./members cannot be read",
        ],
    ),
    case(
        &[("zoo.cfg", MEMBERS), ("myid", b"-1\n")],
        2,
        1,
        &["error: ", "myid holds -1: expected ", "one of 1, 2, 3"],
    ),
    case(
        &[("zoo.cfg", MEMBERS), ("myid", b"4\n")],
        1,
        1,
        &["error: ", "myid holds 4, ", "one of 1, 2, 3"],
    ),
    case(
        &[("zoo.cfg", MEMBERS), ("myid", b"one\n")],
        2,
        1,
        &["error: ", "myid holds \"one\": "],
    ),
    case(
        &[("zoo.cfg", MEMBERS)],
        2,
        1,
        &["error: ", "myid: the file is missing: ", "one of 1, 2, 3"],
    ),
];

/// Builds the sources of a case, replacing `./` with its directory.
fn sources(files: &[(&str, &[u8])], dir: &std::path::Path) -> ConfigSources {
    let place = format!("{}/", dir.display()).into_bytes();
    for (name, bytes) in files {
        let mut text = Vec::new();
        let mut rest = *bytes;
        while let Some(at) = rest.windows(3).position(|part| part == b"=./") {
            text.extend_from_slice(&rest[..=at]);
            text.extend_from_slice(&place);
            rest = &rest[at + 3..];
        }
        text.extend_from_slice(rest);
        std::fs::write(dir.join(name), text).unwrap();
    }
    ConfigSources {
        file: Some(dir.join("zoo.cfg")),
        ..ConfigSources::default()
    }
}

#[test]
fn the_first_line_names_the_cause() {
    for case in CASES {
        let dir = tempfile::tempdir().unwrap();
        let sources = sources(case.files, dir.path());
        let report = check(sources.clone());
        let text = report
            .text
            .replace(&format!("{}/", dir.path().display()), "./");
        assert_eq!(report.exit_code, case.exit_code, "{text}");
        let levels = ["error: ", "DANGER: ", "warning: ", "note: "];
        let messages = text
            .lines()
            .filter(|line| levels.iter().any(|level| line.starts_with(level)));
        assert_eq!(messages.count(), case.warning_count, "{text}");
        let first = text.lines().next().unwrap();
        for part in case.first {
            assert!(first.contains(part), "no {part:?} in {first:?}");
        }
        // Startup must agree with `check-config`.
        match Config::load(sources) {
            Ok(_) => assert_eq!(case.exit_code, 0),
            Err(error) => assert_eq!(error.exit_code(), case.exit_code),
        }
    }
}

#[test]
fn forms_that_mean_the_same() {
    for myid in [
        &b"2"[..],
        b"2\n",
        b"2\r\n",
        b"2 \r\n",
        b"\xef\xbb\xbf2\n",
        b"2\nmore",
    ] {
        for text in [
            MEMBERS.to_vec(),
            String::from_utf8_lossy(MEMBERS)
                .replace('\n', "\r\n")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace('\n', "\r")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace('\n', " \t\n")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace('=', " : ")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace('=', "\t")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace('=', "=\\\n  ")
                .into_bytes(),
            String::from_utf8_lossy(MEMBERS)
                .replace("server", "\\u0073erver")
                .into_bytes(),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let place = dir.path().display().to_string();
            let text = String::from_utf8(text).unwrap().replace("./", &place);
            std::fs::write(dir.path().join("zoo.cfg"), &text).unwrap();
            std::fs::write(dir.path().join("myid"), myid).unwrap();
            let loaded = Config::load(ConfigSources {
                file: Some(dir.path().join("zoo.cfg")),
                ..ConfigSources::default()
            });
            let loaded = loaded.unwrap_or_else(|error| panic!("{text:?}: {error}"));
            assert_eq!(loaded.warnings, [], "{text:?}");
            let member = loaded.config.ensemble.expect("a member");
            assert_eq!((member.sid, member.init_limit), (2, 5), "{text:?}");
            assert_eq!(loaded.config.membership.unwrap().members.len(), 3);
        }
    }
}

#[test]
fn diagnostics_give_zooids_default_where_javas_differs() {
    let text = "dataDir=/data\nclientPort=2181\nautopurge.purgeInterval=24\ncommitLogCount=many\n";
    let report = zooid_config::check(ConfigSources {
        text: Some(text.into()),
        ..ConfigSources::default()
    });
    for expected in [":3, default 1)\n", "using the default: 100000\n"] {
        assert!(report.text.contains(expected), "{}", report.text);
    }
}
