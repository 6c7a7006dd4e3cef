//! Tests of precedence, contexts and strict parsing.

use std::path::Path;
use std::time::Duration;

use clap::{Args as _, FromArgMatches as _};
use tempfile::TempDir;

use crate::connection::timeout_warning;
use crate::context::{Context, ContextFile};
use crate::layers::{self, Environment};
use crate::{Connection, ConnectionArgs, HttpArgs, HttpConnection, SettingOrigin};

/// A context file in format version 1. Later releases must keep reading it.
const SAMPLE: &str = include_str!("../tests/contexts-v1.json");

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// A home directory with a context file and the secrets that it refers to.
struct TestHomeDir(TempDir);

impl TestHomeDir {
    fn with(contexts: &str) -> TestHomeDir {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join(".config/zooid");
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("contexts.json"), contexts).unwrap();
        std::fs::write(directory.join("prod.auth"), "digest:ops:prod-secret\n").unwrap();
        std::fs::write(directory.join("bob.password"), "bob-secret\n").unwrap();
        TestHomeDir(home)
    }

    fn environment(&self, variables: &str) -> Environment {
        let pairs = variables
            .split_whitespace()
            .map(|pair| pair.split_once('=').unwrap());
        let mut environment = Environment(pairs.map(|(k, v)| (k.into(), v.into())).collect());
        environment.0.insert("HOME".into(), self.0.path().into());
        environment
    }

    fn resolve(&self, variables: &str, flags: &str) -> Result<Connection, String> {
        let args = ConnectionArgs::parse(&words(flags))?;
        let resolved = args.resolve_in(None, &self.environment(variables));
        resolved.map_err(|error| format!("{error:#}"))
    }

    fn resolve_http(&self, variables: &str, flags: &str) -> anyhow::Result<HttpConnection> {
        let command = HttpArgs::augment_args(clap::Command::new("test").no_binary_name(true));
        let matches = command.try_get_matches_from(words(flags)).unwrap();
        let args = HttpArgs::from_arg_matches(&matches).unwrap();
        Ok(args.resolve_in(self.environment(variables))?.0)
    }
}

#[test]
fn servers_follow_the_precedence() {
    let home = TestHomeDir::with(SAMPLE);
    for (variables, flags, servers, origin) in [
        ("", "", "prod1:2181,prod2:2181/app", SettingOrigin::Context),
        (
            "ZOOID_SERVER=",
            "",
            "prod1:2181,prod2:2181/app",
            SettingOrigin::Context,
        ),
        (
            "ZOOID_CONTEXT=test",
            "",
            "test:2181",
            SettingOrigin::Context,
        ),
        (
            "ZOOID_CONTEXT=test ZOOID_SERVER=env:1",
            "",
            "env:1",
            SettingOrigin::Environment,
        ),
        (
            "ZOOID_SERVER=env:1",
            "--context test",
            "test:2181",
            SettingOrigin::Flag,
        ),
        (
            "ZOOID_SERVER=env:1",
            "--context test --server flag:1",
            "flag:1",
            SettingOrigin::Flag,
        ),
    ] {
        let connection = home.resolve(variables, flags).unwrap();
        let actual = (&*connection.servers, connection.servers_origin);
        assert_eq!(actual, (servers, origin), "{variables} {flags}");
    }
    let connection = TestHomeDir(tempfile::tempdir().unwrap())
        .resolve("", "")
        .unwrap();
    assert_eq!(connection.servers, "localhost:2181");
    assert_eq!(connection.servers_origin, SettingOrigin::Default);
}

#[test]
fn other_settings_follow_the_precedence() {
    let home = TestHomeDir::with(SAMPLE);
    let variables = "ZOOID_SESSION_TIMEOUT=2m ZOOID_AUTH=digest:env:x";
    for (variables, flags, seconds, id) in [
        ("", "", 20, "ops:prod-secret"),
        (variables, "", 120, "env:x"),
        (
            variables,
            "--session-timeout 5000 --auth digest:flag:x",
            5,
            "flag:x",
        ),
    ] {
        let connection = home.resolve(variables, flags).unwrap();
        assert_eq!(
            connection.session_timeout,
            Some(Duration::from_secs(seconds))
        );
        assert_eq!(connection.auth, [("digest".to_owned(), id.into())]);
        assert!(!format!("{connection:?}").contains("secret"));
    }
}

#[test]
fn the_current_context_does_not_apply_to_other_servers() {
    let home = TestHomeDir::with(SAMPLE);
    for (variables, flags) in [("ZOOID_SERVER=other:1", ""), ("", "--server other:1")] {
        assert!(home.resolve(variables, flags).unwrap().auth.is_empty());
        let variables = format!("{variables} ZOOID_HTTP_SERVER=other:8080");
        assert!(home.resolve_http(&variables, flags).unwrap().user.is_none());
    }
    let explicit = home
        .resolve("", "--context prod --server prod2:2181")
        .unwrap();
    assert_eq!(explicit.auth.len(), 1);
}

#[test]
fn a_certificate_replaces_the_login_of_the_context() {
    let home = TestHomeDir::with(
        r#"{"version": 1, "current": "prod", "contexts": [
            {"name": "prod", "server": "a:1", "admin_file": "token", "auth_file": "auth", "sasl": "bob", "password_file": "bob"},
            {"name": "tls", "server": "a:1", "admin_file": "token", "cert": "admin.pem"}
        ]}"#,
    );
    // The administrator's secret, the credentials, the user and the password.
    for (variables, flags, context, expected) in [
        ("", "", None, [true; 4]),
        ("", "--cert app.pem", None, [false; 4]),
        ("ZOOID_CERT=app.pem", "", None, [false; 4]),
        ("ZOOID_CERT=app.pem", "", Some("prod"), [false; 4]),
        (
            "ZOOID_AUTH=digest:a:b",
            "--cert app.pem",
            None,
            [false, true, false, false],
        ),
        (
            "",
            "--cert app.pem --sasl bob",
            None,
            [false, false, true, true],
        ),
        (
            "",
            "--cert app.pem --sasl ann",
            None,
            [false, false, true, false],
        ),
        (
            "",
            "--cert app.pem --admin-file own",
            None,
            [true, false, false, false],
        ),
        ("", "", Some("tls"), [true, false, false, false]),
    ] {
        let args = ConnectionArgs::parse(&words(flags)).unwrap();
        let merged = layers::merge(
            args.session.flags(None),
            context,
            &home.environment(variables),
        );
        let (it, _) = merged.unwrap();
        let actual = [
            it.admin_file.is_some(),
            !it.auth.is_empty(),
            it.identity.is_some(),
            it.password.is_some(),
        ];
        assert_eq!(actual, expected, "{variables} {flags} {context:?}");
    }
}

#[test]
fn a_context_password_is_only_used_for_its_user() {
    let home = TestHomeDir::with(SAMPLE);
    let login = |variables, flags| {
        let connection = home.resolve(variables, flags).unwrap();
        connection.security.login.unwrap().to_string()
    };
    assert_eq!(login("", "--context test"), "bob by SCRAM-SHA-256");
    // The login succeeds only if it does not read bob's file.
    std::fs::remove_file(home.0.path().join(".config/zooid/bob.password")).unwrap();
    assert!(home.resolve("ZOOID_PASSWORD=x", "--context test").is_err());
    assert_eq!(
        login("ZOOID_PASSWORD=x", "--context test --sasl eve"),
        "eve by SCRAM-SHA-256"
    );
}

#[test]
fn http_addresses_belong_to_the_selected_ensemble() {
    let home = TestHomeDir::with(SAMPLE);
    for (variables, flags, servers) in [
        ("ZOOID_SERVER=localhost:2181", "", "localhost:8080"),
        ("", "--context test", "test:9090"),
        ("ZOOID_SERVER=env:1 ZOOID_HTTP_SERVER=env:2", "", "env:2"),
        (
            "ZOOID_HTTP_SERVER=env:2",
            "-s a:1,b:1 -s c:1",
            "a:1,b:1,c:1",
        ),
    ] {
        assert_eq!(
            home.resolve_http(variables, flags)
                .unwrap()
                .servers
                .join(","),
            servers
        );
    }
    let (user, password) = home
        .resolve_http("", "--context prod -s prod1:8080")
        .unwrap()
        .user
        .unwrap();
    assert_eq!((&*user, password.reveal()), ("ops", "prod-secret"));
}

#[test]
fn an_http_address_is_never_derived_from_a_client_address() {
    let home = TestHomeDir::with(SAMPLE);
    for variables in [
        "",
        "ZOOID_SERVER=localhost:2182",
        "ZOOID_SERVER=localhost:2181 ZOOID_TLS=true",
        "ZOOID_CONTEXT=test ZOOID_SERVER=[::1]:1/a",
    ] {
        let error = home.resolve_http(variables, "").unwrap_err().to_string();
        assert!(error.contains("--http-server"), "{variables}: {error}");
    }
}

#[test]
fn invalid_settings_never_fall_back_to_a_default() {
    let home = TestHomeDir::with(SAMPLE);
    for (variables, flags, expected) in [
        ("", "-Dzookeeper.client.secure=\"true\"", "quotation marks"),
        (
            "",
            "-Dzookeeper.client.secure=yes",
            "expected true or false",
        ),
        ("", "-Dzookeeper.client.secure", "expected true or false"),
        (
            "",
            "-Dzookeeper.client.Secure=true",
            "did you mean zookeeper.client.secure",
        ),
        (
            "",
            "-Dclient.secure=true",
            "did you mean zookeeper.client.secure",
        ),
        ("", "--tls -Dssl.trustStore.location=t", "did you mean"),
        (
            "",
            "--tls -Dzookeeper.ssl.hostnameVerification=yes",
            "expected true or false",
        ),
        (
            "",
            "--tls -Dzookeeper.ssl.ocsp=on",
            "expected true or false",
        ),
        (
            "",
            "-Djava.security.auth.login.config=f -Dzookeeper.sasl.client=1",
            "expected true or false",
        ),
        ("", "--password-file p", "requires --sasl"),
        ("", "--context nope", "available: prod, test"),
        ("", "--session-timeout 0", "between 1ms"),
        ("ZOOID_TLS=\"true\"", "", "ZOOID_TLS="),
        ("ZOOID_KEY=k", "", "without ZOOID_CERT"),
        ("ZOOID_SASL_MECHANISM=scram", "", "expected digest-md5"),
        ("ZOOID_CONTEXT=nope", "", "does not exist"),
        (
            "ZOOID_CONTEXT_FILE=/nonexistent/c.json",
            "",
            "cannot read /nonexistent/c.json",
        ),
        ("ZOOID_AUTH=hunter2", "", "ZOOID_AUTH: expected scheme:id"),
    ] {
        let error = home.resolve(variables, flags).unwrap_err();
        assert!(error.contains(expected), "{variables} {flags}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn an_invalid_context_file_is_rejected() {
    for (from, to, expected) in [
        (
            "\"auth_file\"",
            "\"tls_cafile\"",
            "unknown field `tls_cafile`",
        ),
        (
            "\"version\": 1",
            "\"version\": 2, \"new\": 1",
            "format version 2",
        ),
        ("\"name\": \"test\"", "\"name\": \"prod\"", "defined twice"),
        (
            "\"current\": \"prod\"",
            "\"current\": \"gone\"",
            "does not exist",
        ),
        (
            "\"sasl\": \"bob\"",
            "\"tls\": \"true\"",
            "expected a boolean",
        ),
        ("\"20s\"", "\"soon\"", "session_timeout"),
        ("\"test:2181\"", "\"\"", "server"),
    ] {
        assert!(SAMPLE.contains(from), "{from}");
        let error = TestHomeDir::with(&SAMPLE.replace(from, to))
            .resolve("", "")
            .unwrap_err();
        assert!(
            error.contains(expected) && error.contains("contexts.json"),
            "{error}"
        );
    }
}

#[test]
fn concurrent_updates_are_all_kept() {
    let directory = tempfile::tempdir().unwrap();
    let path = &directory.path().join("new/contexts.json");
    let add = |path: &Path, name: String| {
        let mut context = Context::default();
        (context.name, context.server) = (name, "host:1".to_owned());
        ContextFile::update(path, |file| file.add(context, false))
    };
    std::thread::scope(|scope| {
        for index in 0..8 {
            scope.spawn(move || add(path, format!("c{index}")).unwrap());
        }
    });
    assert!(add(path, "c0".to_owned()).is_err());
    assert_eq!(ContextFile::load(path).unwrap().contexts().len(), 8);
}

#[test]
fn options_are_recognized_with_one_or_two_dashes() {
    for (word, option, takes_value) in [
        ("-server", "--server", true),
        ("--server=a:1", "--server=a:1", false),
        ("--auth", "--auth", true),
        ("--tls", "--tls", false),
        ("-client-configuration", "--client-configuration", true),
        ("-Da=b", "-Da=b", false),
    ] {
        assert_eq!(
            ConnectionArgs::option(word),
            Some((option.to_owned(), takes_value))
        );
    }
    assert_eq!(ConnectionArgs::option("ls"), None);
    let error = ConnectionArgs::parse(&words("--key a.pem")).unwrap_err();
    assert!(error.contains("--cert") && !error.contains('\n'), "{error}");
}

#[test]
fn a_distant_granted_timeout_causes_a_warning() {
    let warning = |a, b| timeout_warning(Duration::from_millis(a), Duration::from_millis(b));
    assert!(
        warning(30, 6000)
            .unwrap()
            .contains("30ms, but the server granted 6s")
    );
    assert!(
        warning(600_000, 40_000)
            .unwrap()
            .contains("maxSessionTimeout")
    );
    assert_eq!(warning(3000, 4000), None);
}

#[test]
fn a_context_keeps_its_srv_name_when_the_members_change() {
    let moved = |servers: &str| {
        let context = Context::new("prod", servers).with_admin_file("secret");
        context.moved_to(&["b:2181".to_owned()]).map(|it| it.server)
    };
    assert_eq!(moved("a:2181/app").as_deref(), Some("b:2181/app"));
    assert_eq!(moved("dns-srv://_zk._tcp.invalid/app"), None);
}
