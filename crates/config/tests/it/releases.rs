//! Settings of Apache ZooKeeper releases after 3.9.5, known and unknown.

use zooid_config::{
    Config, ConfigSources, LoadedConfig, SystemProperty, default_differences,
    is_unknown_security_key,
};

/// A line that starts with `-D` is an option.
fn sources(lines: &str) -> ConfigSources {
    let (options, file): (Vec<_>, Vec<_>) = lines.lines().partition(|line| line.starts_with("-D"));
    ConfigSources {
        text: Some(format!("dataDir=/nonexistent\n{}", file.join("\n")).into()),
        system_properties: (options.into_iter().filter_map(SystemProperty::from_word)).collect(),
        my_id: Some(1),
        ..ConfigSources::default()
    }
}

fn load(lines: &str) -> LoadedConfig {
    Config::load(sources(lines)).unwrap()
}

#[test]
fn an_unknown_security_key_is_reported_and_the_file_loads() {
    let is_reported = |line: String| {
        let warnings = load(&line).warnings;
        assert!(!format!("{warnings:?}").contains("s3cret"));
        warnings
            .iter()
            .any(|one| one.level == zooid_config::WarningSeverity::Unenforced)
    };
    let security = "ssl.peer.trustStore.location admin.keyStore metricsProvider.ssl.crl strictACLs \
                    requireTLS admin.requireAuthentication slQuorum skipacl";
    let other = "tickTme oracleTimeout accessLog jaasLoginRenew größe ssl.trustStore.password";
    for (names, expected) in [(security, true), (other, false)] {
        for name in names.split(' ') {
            let property = format!("zookeeper.{name}");
            let verdicts = [
                is_unknown_security_key(name),
                is_unknown_security_key(&property),
                is_reported(format!("{name}=s3cret")),
                is_reported(format!("-D{property}=s3cret")),
            ];
            assert_eq!(verdicts, [expected; 4], "{name}");
        }
    }
    assert!(is_reported("zookeeper.enforce.auth.enabled=true".into()));
    assert!(!is_reported(
        "-Dcom.sun.management.jmxremote.ssl=false".into()
    ));
}

#[test]
fn a_mistake_that_would_switch_a_login_or_tls_off_stops_the_start() {
    for (lines, advice) in [
        (
            "sessionRequireClientSaslAuth=true",
            "write sessionRequireClientSASLAuth",
        ),
        (
            "-Dzookeeper.enforce.auth.Enabled=true",
            "write enforce.auth.enabled",
        ),
        ("sslquorum=true\nsslQuorum=false", "write sslQuorum"),
        ("enforce.auth.enabled=yes", "write true or false"),
        ("-Dzookeeper.admin.forceHttps=1", "write true or false"),
        (
            "sessionRequireClientSASLAuth=true # audit",
            "write true or false",
        ),
    ] {
        let error = Config::load(sources(lines)).expect_err(lines).to_string();
        assert!(error.contains(advice), "{error}");
    }
    for harmless in [
        "sessionRequireClientSaslAuth=false",
        "enforce.auth.enabled=no",
        "enforce.auth.enabled=",
        "enforce.auth.Enabled=true\nenforce.auth.enabled=true\nenforce.auth.schemes=digest",
    ] {
        load(harmless);
    }
}

const PROMETHEUS: &str =
    "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

#[test]
fn the_advised_setting_removes_each_default_difference() {
    for (version, count) in [((3, 9, 5), 1), ((3, 9, 7), 1), ((3, 10, 0), 4)] {
        assert_eq!(default_differences(version).count(), count);
        for difference in default_differences(version) {
            let before = load(&format!("{PROMETHEUS}\nadmin.enableServer=FALSE"));
            assert!(!difference.is_set(&before.config), "{difference:?}");
            let after = load(&format!(
                "clientPort=1\n{PROMETHEUS}\n{}",
                difference.setting()
            ));
            assert_eq!(after.warnings, []);
            assert!(difference.is_set(&after.config), "{difference:?}");
        }
    }
}

const STORES: &str = "ssl.keyStore.location=/keys\nssl.trustStore.location=/trust";

#[test]
fn the_server_trust_store_also_verifies_callers_of_the_admin_port() {
    let lines = "admin.forceHttps=true\nadmin.needClientAuth=true\nssl.quorum.keyStore.location=/k\n\
                 ssl.quorum.trustStore.location=/t\nssl.server.trustStore.location=/clients";
    let trust = load(lines).config.admin.client_trust.unwrap().trust;
    assert_eq!(trust.unwrap().key, "ssl.server.trustStore.location");
}

#[test]
fn revocation_checks_of_the_jvm_need_files() {
    for (line, is_reported) in [
        ("", true),
        ("ssl.crl=false", false),
        ("ssl.crl.files=/a", false),
    ] {
        let option = "-Dcom.sun.net.ssl.checkRevocation=true";
        let warnings = load(&format!("secureClientPort=1\n{STORES}\n{option}\n{line}")).warnings;
        assert_eq!(
            warnings
                .iter()
                .any(|one| one.level == zooid_config::WarningSeverity::Unenforced),
            is_reported
        );
    }
}

#[test]
fn an_incomplete_https_port_for_metrics_never_falls_back_to_plaintext() {
    let mut lines = format!("clientPort=1\n{PROMETHEUS}\nmetricsProvider.httpsPort=7001");
    for advice in ["ssl.keyStore.location", "ssl.trustStore.location"] {
        let LoadedConfig { config, warnings } = load(&lines);
        assert_eq!(
            (config.metrics.http_port, config.metrics.https.clone()),
            (-1, None)
        );
        assert!(warnings[0].text.contains(advice));
        lines += &format!("\nmetricsProvider.{advice}=/a");
    }
    assert_eq!(load(&lines).config.metrics.https.clone().unwrap().0, 7001);
}

#[test]
fn the_purge_interval_takes_a_unit() {
    let seconds = |text| {
        let loaded = Config::load(sources(&format!("autopurge.purgeInterval = {text} "))).ok()?;
        Some(loaded.config.purge.interval.map(|time| time.as_secs()))
    };
    let texts = ["2", "2000ms", "45s", "90M", "3h", "30d"];
    let expected = [7200, 2, 45, 5400, 10_800, 2_592_000];
    assert_eq!(texts.map(seconds), expected.map(|time| Some(Some(time))));
    assert_eq!(["0", "0s", "-1", "-5m"].map(seconds), [Some(None); 4]);
    assert_eq!(["", "m", "1.5h", "5 m", "1w", "5µ"].map(seconds), [None; 6]);
}

#[test]
fn a_member_line_sets_the_tls_port() {
    let ports = |client: &str| {
        let lines =
            format!("{STORES}\ninitLimit=5\nsyncLimit=2\nserver.2=b:1:2\nserver.1=a:1:2{client}");
        let config = Config::load(sources(&lines)).ok()?.config;
        Some((
            config.client_port,
            config.clients_tls.and_then(|tls| tls.port),
        ))
    };
    assert_eq!(ports(";3;4"), Some((Some(3), Some(4))));
    assert_eq!(ports(";;[::1]:4"), Some((None, Some(4))));
    assert_eq!(ports(";3;"), Some((Some(3), None)));
    assert_eq!(
        ports(";;4\nclientPort=3\nsecureClientPort=4"),
        ports(";3;4")
    );
    for invalid in [";3;3", ";3;x", ";x;4", ";3;4;5", ";3;4\nsecureClientPort=5"] {
        assert_eq!(ports(invalid), None, "{invalid}");
    }
}
