//! Tests the meaning, accepted sources and diagnostics of settings. Section numbers refer to the
//! configuration reference.

use std::path::PathBuf;

use zooid_config::*;
use zooid_proto::words::FOUR_LETTER_WORDS;

/// Loads a file that sets `dataDir` on line 1, followed by these lines.
fn with_file(lines: &str) -> Result<LoadedConfig, ConfigError> {
    Config::load(sources(lines, &[], &[]))
}

fn sources(lines: &str, words: &[&str], env: &[(&str, &str)]) -> ConfigSources {
    ConfigSources {
        file: Some(PathBuf::from("zoo.cfg")),
        text: Some(format!("dataDir=/nowhere\n{lines}\nclientPort=2181\n").into_bytes()),
        system_properties: words
            .iter()
            .map(|word| SystemProperty::from_word(word).unwrap())
            .collect(),
        env: env
            .iter()
            .map(|(n, v)| (n.to_string(), v.to_string()))
            .collect(),
        ..ConfigSources::default()
    }
}

fn config(lines: &str) -> Config {
    with_file(lines)
        .unwrap_or_else(|error| panic!("{lines}: {error}"))
        .config
}

fn property(word: &str) -> Config {
    Config::load(sources("", &[word], &[]))
        .unwrap_or_else(|e| panic!("{word}: {e}"))
        .config
}

fn errors(lines: &str) -> String {
    with_file(lines).expect_err(lines).to_string()
}

/// Returns all warnings, one per line.
fn warning_text(lines: &str) -> String {
    let loaded = with_file(lines).unwrap_or_else(|error| panic!("{lines}: {error}"));
    let warnings: Vec<String> = loaded.warnings.iter().map(Warning::to_string).collect();
    warnings.join("\n")
}

#[test]
fn a_start_without_anything_has_the_defaults_of_apache_zookeeper() {
    let c = Config::default_standalone();
    assert_eq!(c.client_port, Some(2181));
    assert_eq!(
        (c.data_dir.as_path(), &c.data_log_dir),
        ("./data".as_ref(), &c.data_dir)
    );
    assert_eq!(
        (c.max_client_cnxns, c.client_connection_limit(), c.max_cnxns),
        (60, Some(60), None)
    );
    assert_eq!(c.log.pre_alloc_bytes, Some(64 << 20));
    assert_eq!((c.log.size_limit_bytes, c.log.force_sync), (None, true));
    assert_eq!(c.log.fsync_warning_threshold_ms, 1000);
    assert_eq!(
        (c.snapshot.snap_count, c.snapshot.size_limit_bytes),
        (100_000, Some(4 << 30))
    );
    assert_eq!(c.snapshot.compression, Compression::Plain);
    assert_eq!(
        (c.purge.retain, c.purge.interval, c.purge.interval_is_set),
        (3, None, false)
    );
    assert!(c.snapshot.serialize_last_processed_zxid && c.datadir_autocreate && c.db_autocreate);
    assert!(c.standalone_enabled);
    assert_eq!(c.sessionless_timeout_ms, 10_000);
    let expected = Settings {
        tick_time_ms: 3000,
        min_session_timeout_ms: 6000,
        max_session_timeout_ms: 60_000,
        server_id: 1,
        local_sessions: false,
        local_sessions_upgrading: false,
        read_only_mode: false,
        leader_serves: true,
        max_frame_bytes: 0xf_ffff,
        extended_types: false,
        emulate353: false,
        skip_acl: false,
        super_digest: None,
        digest_auth: true,
        digest_algorithm: DigestAlgorithm::Sha1,
        auth: AuthSettings {
            x509: false,
            sasl: false,
            ensemble: false,
            key: false,
            x509_super_user: None,
            sasl_super_users: Vec::new(),
            any_sasl_user: None,
            keeps_sasl_failed: false,
            ensemble_names: None,
        },
        enforced_schemes: Vec::new(),
        enforce_quota: false,
        digest: true,
        close_session_txn: true,
        reconfig: false,
        multi_address: false,
        outstanding_limit: 1000,
        large_request_threshold: -1,
        large_request_max_bytes: 100 << 20,
        multi_read_max_ops: usize::MAX,
        multi_read_max_bytes: 64 << 20,
        throttled_op_wait_ms: 0,
        slow_request_ms: 1000,
        client_limits: ClientLimits::default(),
        connection_throttle: ThrottleSettings {
            tokens: 0,
            fill_time_ms: 1,
            fill_count: 1,
            freeze_time_ms: None,
            drop_increase: 0.02,
            drop_decrease: 0.002,
            decrease_ratio: 0.0,
            new_session: 1,
            renew_session: 1,
        },
        container_check_interval_ms: 60_000,
        container_max_per_minute: 10_000,
        container_max_never_used_ms: 0,
    };
    assert_eq!(c.settings, expected);
    assert_eq!(Settings::default(), expected);
    assert!(c.four_letter_words.allows("srvr") && !c.four_letter_words.allows("ruok"));
    assert_eq!((c.admin.enabled, c.admin.port), (true, 8080));
    assert_eq!(c.admin.command_url, "/commands");
    assert_eq!(
        (c.metrics.provider, c.metrics.http_port),
        (MetricsProvider::Default, 7000)
    );
    let loaded = Config::load(ConfigSources::default()).unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
}

#[test]
fn watches_have_a_part_of_the_memory_unless_the_file_says_how_much() {
    for (line, bytes) in [("", 4 << 20), ("watches.bytes=9000000", 9_000_000)] {
        let limits = config(line).settings.client_limits.within(8 << 20);
        assert_eq!(limits.watch_bytes, bytes, "{line}");
    }
}

#[test]
fn section_1_the_file_is_stronger_than_a_property_and_options_are_stronger_than_both() {
    let loaded = Config::load(sources("snapCount=7", &["-Dzookeeper.snapCount=9"], &[])).unwrap();
    assert_eq!(loaded.config.snapshot.snap_count, 7);
    assert_eq!(loaded.config.properties["zookeeper.snapCount"], "7");
    let said = loaded.warnings[0].to_string();
    assert!(said.contains("zoo.cfg:2 takes precedence"), "{said}");

    let mut all = sources("dataLogDir=/log", &[], &[]);
    all.data_dir = Some(PathBuf::from("/option"));
    all.client_port = Some(99);
    let c = Config::load(all).unwrap().config;
    assert_eq!(
        (c.data_dir, c.data_log_dir),
        ("/option".into(), "/log".into())
    );
    assert_eq!(c.client_port, Some(99));
}

#[test]
fn section_1_a_property_does_not_replace_a_key_that_only_the_file_has() {
    let loaded = Config::load(sources(
        "",
        &["-Dzookeeper.tickTime=1", "-DclientPort=1"],
        &[],
    ));
    let loaded = loaded.unwrap();
    assert_eq!(
        (
            loaded.config.settings.tick_time_ms,
            loaded.config.client_port
        ),
        (3000, Some(2181))
    );
    assert_eq!(loaded.warnings.len(), 2, "{:?}", loaded.warnings);
    assert!(
        loaded.warnings[0].text.contains("configuration file"),
        "{:?}",
        loaded.warnings
    );
}

#[test]
fn section_1_multi_address_is_a_key_and_a_property() {
    let line = "server.1=127.0.0.1:1:2|127.0.0.1:3:4";
    assert!(with_file(line).is_err());
    let word = "-Dzookeeper.multiAddress.enabled=true";
    assert!(Config::load(sources(line, &[word], &[])).is_ok());
    let key = format!("{line}\nmultiAddress.enabled=true");
    assert!(with_file(&key).is_ok());
    let error = Config::load(sources("", &["-Dzookeeper.multiAddress.enabled=x"], &[]));
    assert!(error.is_err());
}

#[test]
fn section_1_the_fsync_threshold_has_two_property_names() {
    assert_eq!(
        property("-Dfsync.warningthresholdms=5")
            .log
            .fsync_warning_threshold_ms,
        5
    );
    let both = [
        "-Dfsync.warningthresholdms=5",
        "-Dzookeeper.fsync.warningthresholdms=6",
    ];
    let c = Config::load(sources("", &both, &[])).unwrap().config;
    assert_eq!(c.log.fsync_warning_threshold_ms, 6);
    let c = Config::load(sources("fsync.warningthresholdms=7", &both, &[]))
        .unwrap()
        .config;
    assert_eq!(c.log.fsync_warning_threshold_ms, 7);
}

#[test]
fn section_2_numbers_in_the_property_form_are_lenient() {
    for (lines, expected) in [
        ("snapCount=abc", 100_000),
        ("snapCount=0x10", 16),
        ("snapCount=#10", 16),
        ("snapCount=010", 8),
        ("snapCount=1", 2),
        ("snapCount=-5", 2),
        ("snapCount=", 100_000),
        ("snapCount=99999999999", 100_000),
    ] {
        assert_eq!(config(lines).snapshot.snap_count, expected, "{lines}");
        assert!(
            warning_text(lines).contains("zoo.cfg:2: snapCount: "),
            "{lines}"
        );
    }
    assert_eq!(config("snapCount=50").snapshot.snap_count, 50);
    assert_eq!(warning_text("snapCount=50"), "");
    assert!(config("snapCount=100000").snapshot.snap_count_is_set);
    assert!(!config("snapSizeLimitInKb=100").snapshot.snap_count_is_set);
    // FilePadding reads decimal only.
    assert_eq!(
        config("preAllocSize=0x10").log.pre_alloc_bytes,
        Some(64 << 20)
    );
    assert_eq!(
        config("preAllocSize=16").log.pre_alloc_bytes,
        Some(16 << 10)
    );
    assert_eq!(config("preAllocSize=0").log.pre_alloc_bytes, None);
}

#[test]
fn section_2_some_properties_stop_the_start_when_they_are_no_number() {
    for lines in [
        "connection_throttle_drop_increase=x",
        "connection_throttle_drop_decrease=x",
        "connection_throttle_decrease_ratio=0,5",
        "pathStats.sampleRate=often",
        "admin.rateLimiterIntervalInMS=5m",
        "multiAddress.reachabilityCheckTimeoutMs=1s",
    ] {
        let error = errors(lines);
        assert!(
            error.starts_with(&format!("zoo.cfg:2: {lines}: expected ")),
            "{error}"
        );
    }
    // Only elections use this key, so a standalone Java server does not read it.
    assert!(warning_text("cnxTimeout=5s").contains("cnxTimeout"));
}

#[test]
fn section_2_booleans_in_the_property_form_are_lenient() {
    for (value, expected) in [("true", true), ("TRUE", true), ("yes", false), ("1", false)] {
        let lines = format!("extendedTypesEnabled={value}");
        assert_eq!(config(&lines).settings.extended_types, expected, "{lines}");
        assert_eq!(warning_text(&lines).is_empty(), expected, "{lines}");
    }
    assert!(!config("digest.enabled=yes").settings.digest);
}

#[test]
fn section_2_yes_and_no_are_matched_exactly() {
    for (lines, expected) in [
        ("forceSync=no", false),
        ("forceSync=No", true),
        ("forceSync=false", true),
    ] {
        assert_eq!(config(lines).log.force_sync, expected, "{lines}");
        assert!(!warning_text(lines).is_empty(), "{lines}");
    }
    for (lines, expected) in [
        ("skipACL=yes", true),
        ("skipACL=YES", false),
        ("skipACL=true", false),
    ] {
        assert_eq!(config(lines).settings.skip_acl, expected, "{lines}");
        assert!(!warning_text(lines).is_empty(), "{lines}");
    }
    assert!(!config("admin.enableServer=false").admin.enabled);
    assert!(config("admin.enableServer=False").admin.enabled);
}

#[test]
fn section_2_an_unknown_key_is_named_once_with_the_nearest_known_one() {
    assert_eq!(
        warning_text("tickTme=2000"),
        "zoo.cfg:2: tickTme: unknown, has no effect; did you mean tickTime?"
    );
    assert_eq!(warning_text("entirelyUnheardOf=1").lines().count(), 1);
    let c = config("tickTme=2000");
    assert_eq!(c.properties["zookeeper.tickTme"], "2000");
    assert!(warning_text("tickTime=1000\ntickTime=2000").contains("zoo.cfg:3: tickTime: replaces"));
}

#[test]
fn section_2_a_path_in_utf_8_is_refused_with_its_escaped_form() {
    let dir = tempfile::tempdir().unwrap();
    let load = |name: &str| {
        let text = format!("dataDir={}/{name}\nclientPort=1\n", dir.path().display());
        let loaded = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        loaded.map(|it| it.config.data_dir)
    };
    let [meant, javas] = ["données", "donnÃ©es"].map(|name| dir.path().join(name));
    std::fs::create_dir(&meant).unwrap();
    let error = load("données").unwrap_err().to_string();
    assert!(error.contains(r"/donn\u00e9es"), "{error}");
    assert_eq!(load(r"donn\u00e9es").unwrap(), meant);
    // Either directory could have the data.
    std::fs::create_dir(&javas).unwrap();
    let error = load("données").unwrap_err().to_string();
    assert!(error.contains("which exists too"), "{error}");
    // Apache ZooKeeper has used this directory with the same file.
    std::fs::remove_dir(&meant).unwrap();
    assert_eq!(load("données").unwrap(), javas);
}

#[test]
fn section_2_a_missing_file_is_exit_code_2() {
    let sources = ConfigSources {
        file: Some("/no/zoo.cfg".into()),
        ..ConfigSources::default()
    };
    let error = Config::load(sources).unwrap_err();
    assert_eq!(
        error.to_string(),
        "/no/zoo.cfg: the configuration file is missing"
    );
    assert_eq!(error.exit_code(), 2);
}

#[test]
fn section_3_errors_name_place_key_value_and_what_was_expected() {
    assert_eq!(
        errors("tickTime=2s"),
        "zoo.cfg:2: tickTime=2s: expected a whole number of at most 32 bits (ms, at least 1)"
    );
    assert_eq!(
        errors("reconfigEnabled=on"),
        "zoo.cfg:2: reconfigEnabled=on: expected true or false"
    );
    let all = errors("initLimit=x\nclientPortListenBacklog=y\nserver.1=a:1");
    assert_eq!(all.lines().count(), 3, "{all}");
}

#[test]
fn section_3_a_server_that_is_no_member_ends_with_1_in_java() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "9\n").unwrap();
    let text = format!(
        "dataDir={}\nclientPort=1\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n",
        dir.path().display()
    );
    let sources = ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    };
    let error = Config::load(sources).unwrap_err();
    assert!(
        error
            .problems
            .iter()
            .any(|p| p.exit_code == 1 && p.text.contains("holds 9"))
    );
}

#[test]
fn section_4_1_without_a_client_port_nothing_listens() {
    let text = b"dataDir=/d\n".to_vec();
    let loaded = Config::load(ConfigSources {
        text: Some(text),
        ..ConfigSources::default()
    })
    .unwrap();
    assert_eq!(loaded.config.client_port, None);
    assert_eq!(loaded.warnings[0].level, WarningSeverity::Danger);
    let c = config("clientPortAddress=[::1]");
    assert_eq!(c.client_port_address.as_deref(), Some("::1"));
}

#[test]
fn section_4_2_log_and_snapshots() {
    let c = config("snapSizeLimitInKb=0\ntxnLogSizeLimitInKb=100");
    assert_eq!(
        (c.snapshot.size_limit_bytes, c.log.size_limit_bytes),
        (None, Some(102_400))
    );
    assert!(warning_text("snapSizeLimitInKb=0").contains("crashes"));
    for (value, compression) in [
        ("gz", Compression::Gz),
        ("GZ", Compression::Gz),
        ("snappy", Compression::Snappy),
        ("lz4", Compression::Plain),
        ("", Compression::Plain),
    ] {
        let lines = format!("snapshot.compression.method={value}");
        assert_eq!(config(&lines).snapshot.compression, compression, "{lines}");
    }
    let c = config("autopurge.snapRetainCount=1\nautopurge.purgeInterval=24");
    assert_eq!(
        (c.purge.retain, c.purge.interval.map(|it| it.as_secs())),
        (3, Some(24 * 3600))
    );
    assert!(config("autopurge.purgeInterval=0").purge.interval_is_set);
    assert_eq!(
        config("snapSizeLimitInKb=9223372036854775807")
            .snapshot
            .size_limit_bytes,
        Some(u64::MAX)
    );
}

#[test]
fn section_4_3_sessions_and_connections() {
    let c = property("-Djute.maxbuffer=0x200000");
    assert_eq!(c.settings.max_frame_bytes, 0x20_0000);
    assert_eq!(config("maxCnxns=-1").max_cnxns, None);
    assert_eq!(config("maxCnxns=5").max_cnxns, Some(5));
    assert_eq!(config("maxClientCnxns=-1").client_connection_limit(), None);
    assert_eq!(
        config("nio.sessionlessCnxnTimeout=0").sessionless_timeout_ms,
        10_000
    );
    let c = property("-Dznode.container.maxNeverUsedIntervalMs=7");
    assert_eq!(c.settings.container_max_never_used_ms, 7);
}

#[test]
fn section_4_4_throttling() {
    let c = config("largeRequestThreshold=0\nlargeRequestMaxBytes=-1").settings;
    assert_eq!(
        (c.large_request_threshold, c.large_request_max_bytes),
        (-1, 104_857_600)
    );
    let c = config(
        "connection_throttle_tokens=10\nconnection_throttle_fill_count=2\n\
         connection_throttle_weight_enabled=true\nconnection_throttle_local_session_weight=4",
    )
    .settings
    .connection_throttle;
    // A global session costs at least what a local one does, and the bucket counts global ones.
    assert_eq!((c.new_session, c.renew_session), (4, 4));
    assert_eq!((c.tokens, c.fill_count), (40, 8));
    let c = config("connection_throttle_tokens=10")
        .settings
        .connection_throttle;
    assert_eq!(
        (c.tokens, c.drop_increase, c.drop_decrease),
        (10, 0.02, 0.002)
    );
}

#[test]
fn section_4_9_authentication() {
    let digest = "DigestAuthenticationProvider.superDigest=super:abc=";
    assert_eq!(
        config(digest).settings.super_digest.as_deref(),
        Some("super:abc=")
    );
    let c = config("DigestAuthenticationProvider.digestAlg=sha-256");
    assert_eq!(c.settings.digest_algorithm, DigestAlgorithm::Sha256);
    assert!(errors("DigestAuthenticationProvider.digestAlg=ROT13").contains("SHA-256"));
    let c = config("enforce.auth.enabled=true\nenforce.auth.schemes=digest, ip");
    assert_eq!(c.settings.enforced_schemes, ["digest", "ip"]);
    for lines in [
        "enforce.auth.enabled=true",
        "enforce.auth.enabled=true\nenforce.auth.schemes=",
        "enforce.auth.enabled=true\nenforce.auth.schemes=sasl",
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest,world",
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n\
         DigestAuthenticationProvider.enabled=false",
    ] {
        assert!(errors(lines).contains("enforce.auth"), "{lines}");
    }
    let again = "DigestAuthenticationProvider.enabled=false\n\
                 authProvider.1=org.apache.zookeeper.server.auth.DigestAuthenticationProvider";
    assert!(config(again).settings.digest_auth);
    let unknown = errors("authProvider.9=com.example.Auth");
    assert!(
        unknown.starts_with("zoo.cfg:2: authProvider.9=com.example.Auth: "),
        "{unknown}"
    );
    assert!(unknown.contains("SASLAuthenticationProvider"), "{unknown}");
}

const SASL: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

#[test]
fn schemes_and_their_super_users() {
    let c = config(&format!(
        "{SASL}\nsuperUser=root\nsuperUser.2=admin\nsuperUserX=nobody\nensembleAuthName=a, b"
    ));
    let auth = c.settings.auth;
    assert!(auth.sasl && !auth.x509 && !auth.key);
    assert_eq!(auth.sasl_super_users, ["root", "admin"]);
    assert_eq!(auth.ensemble_names.unwrap(), ["a", "b"]);
    let said = warning_text("superUserX=nobody\nletAnySaslUserDoX=x");
    assert!(said.contains("superUserX: has no effect"), "{said}");
    assert!(said.contains("sasl:x grants"), "{said}");
}

#[test]
fn required_sasl_needs_its_scheme_and_a_user() {
    let error = errors("sessionRequireClientSASLAuth=true");
    assert!(error.contains("add authProvider.1="), "{error}");
    let error = errors(&format!("sessionRequireClientSASLAuth=true\n{SASL}"));
    assert!(error.contains("no users are configured"), "{error}");
    let c = config(&format!(
        "sessionRequireClientSASLAuth=true\n{SASL}\nenforce.auth.schemes=ip\n\
         SASLAuthenticationProvider.superPassword=secret"
    ));
    assert_eq!(c.settings.enforced_schemes, ["sasl"]);
}

/// Loads with a JAAS file and these lines.
fn with_jaas(text: &str, lines: &str) -> Result<LoadedConfig, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    std::fs::write(&file, text).unwrap();
    let word = format!("-Djava.security.auth.login.config={}", file.display());
    Config::load(sources(lines, &[&word], &[]))
}

#[test]
fn a_jaas_file_is_read_before_the_start() {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let server = format!("Server {{ {module} user_bob=\"wonderland\"; }};");
    assert_eq!(with_jaas(&server, SASL).unwrap().warnings, []);
    let said = &with_jaas(&server, "").unwrap().warnings;
    assert!(said.len() == 1 && said[0].text.contains(SASL), "{said:?}");
    let member = format!("QuorumServer {{ {module} user_zk=\"wonderland\"; }};");
    let loaded = with_jaas(&member, "").unwrap();
    let said = loaded.warnings[0].to_string();
    assert!(
        said.contains("no section Server for clients, only QuorumServer"),
        "{said}"
    );
    for (text, lines, part) in [
        (&member[..], "sasl.serverconfig=Server", "no section Server"),
        (&server[..], "sasl.serverconfig=Clients", "only Server"),
        (
            "Server { com.example.Own required; };",
            "",
            "com.example.Own",
        ),
        ("Server { org.apache.", "", "line 1"),
    ] {
        let error = with_jaas(text, lines).expect_err(text).to_string();
        assert!(
            error.contains("jaas.conf: ") && error.contains(part),
            "{error}"
        );
        assert!(
            !error.contains("wonderland") && !error.contains('\n'),
            "{error}"
        );
    }
    let error = errors("sasl.serverconfig=Clients");
    assert!(
        error.contains("-Djava.security.auth.login.config="),
        "{error}"
    );
}

#[test]
fn native_keys_of_sasl_name_what_is_missing() {
    let error = errors("sasl.passwordFile=/nowhere/users");
    assert!(error.contains("/nowhere/users: "), "{error}");
    assert!(errors("sasl.keytab=/k").contains("sasl.principal"));
    assert!(errors("sasl.principal=zk/a@B").contains("sasl.keytab"));
    let c = config("sasl.keytab=/k\nsasl.principal=zk/a@B");
    let logins = c.sasl.logins(&c.properties, [0; 32]).unwrap();
    assert_eq!(logins.kerberos.unwrap().keytab.as_deref(), Some("/k"));
    assert!(errors("security.auth_to_local=RULE:nonsense").contains("auth_to_local"));
}

#[test]
fn section_4_12_four_letter_words() {
    let words = config("4lw.commands.whitelist=stat, ruok,").four_letter_words;
    assert!(words.allows("stat") && words.allows("ruok") && words.allows("srvr"));
    assert!(!words.allows("mntr") && !words.all);
    let words = config("4lw.commands.whitelist=*").four_letter_words;
    assert!(FOUR_LETTER_WORDS.iter().all(|word| words.allows(word)) && words.all);
    let words = config("4lw.commands.whitelist=*, csnp").four_letter_words;
    assert!(words.allows("csnp") && words.allows("lgif") && !words.allows("ydld"));
    assert!(
        property("-Dreadonlymode.enabled=true")
            .four_letter_words
            .allows("isro")
    );
    assert!(warning_text("4lw.commands.whitelist=status").contains("not a four-letter word"));
}

#[test]
fn section_4_13_metrics_providers() {
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let lines = format!("metricsProvider.className={class}\nmetricsProvider.httpPort=7001");
    let c = config(&lines).metrics;
    assert_eq!(
        (c.provider, c.http_port),
        (MetricsProvider::Prometheus, 7001)
    );
    let lines = format!("metricsProvider.className={class}\nmetricsProvider.httpPort=x");
    assert!(errors(&lines).contains("metricsProvider.httpPort=x"));
    assert!(
        !config("metricsProvider.own=1")
            .properties
            .contains_key("zookeeper.own")
    );
}

#[test]
fn section_5_the_names_of_the_manual_do_not_work() {
    for (manual, works) in MANUAL_NAMES {
        let said = warning_text(&format!("{manual}=5"));
        assert!(said.contains(&format!("did you mean {works}?")), "{said}");
    }
    assert!(warning_text("zookeeper.snapCount=5").contains("did you mean snapCount?"));
}

#[test]
fn section_6_some_properties_do_not_come_from_the_file() {
    for key in [
        "jute.maxbuffer",
        "readonlymode.enabled",
        "znode.container.checkIntervalMs",
        "znode.container.maxPerMinute",
        "znode.container.maxNeverUsedIntervalMs",
        "leader.nodelay",
        "java.security.auth.login.config",
        "java.security.krb5.conf",
    ] {
        let said = warning_text(&format!("{key}=1"));
        assert!(said.contains(&format!("-D{key}=")), "{key}: {said}");
    }
    assert_eq!(config("jute.maxbuffer=1").settings.max_frame_bytes, 0xfffff);
    assert!(!config("readonlymode.enabled=true").settings.read_only_mode);
    let loaded = Config::load(sources("", &["-Dzookeeper.jute.maxbuffer=1"], &[])).unwrap();
    assert_eq!(loaded.config.settings.max_frame_bytes, 0xfffff);
    assert!(
        loaded.warnings[0].text.contains("use -Djute.maxbuffer="),
        "{:?}",
        loaded.warnings
    );
}

#[test]
fn section_10_flags_of_the_environment() {
    let env = [
        (
            "SERVER_JVMFLAGS",
            "-Xmx1000m -Dzookeeper.snapCount=5 -Djute.maxbuffer=2000000",
        ),
        (
            "JVMFLAGS",
            "-Dzookeeper.snapCount=6 -Dcom.sun.management.jmxremote -XX:+UseG1GC",
        ),
        ("ZOO_DATADIR_AUTOCREATE_DISABLE", "1"),
    ];
    let loaded = Config::load(sources("", &[], &env)).unwrap();
    assert_eq!(loaded.config.snapshot.snap_count, 6);
    assert_eq!(loaded.config.settings.max_frame_bytes, 2_000_000);
    assert!(!loaded.config.datadir_autocreate);
    let said: Vec<String> = loaded.warnings.iter().map(Warning::to_string).collect();
    assert_eq!(said.len(), 2, "{said:?}");
    assert!(said[1].contains("-Xmx1000m -XX:+UseG1GC"), "{said:?}");
    let loaded = Config::load(sources("", &["zookeeper.snapCount=8"], &env)).unwrap();
    assert_eq!(loaded.config.snapshot.snap_count, 8);
    let loaded = Config::load(sources("datadir.autocreate=true", &[], &env)).unwrap();
    assert!(loaded.config.datadir_autocreate);
}

#[test]
fn kerberos_has_the_configuration_that_java_has() {
    let env = [("SERVER_JVMFLAGS", "-Djava.security.krb5.conf=/krb5.conf")];
    let loaded = Config::load(sources("", &[], &env)).unwrap();
    let file = loaded.config.sasl.kerberos_config;
    assert_eq!(file, Some("/krb5.conf".into()));
    assert_eq!(loaded.warnings, []);
}

#[test]
fn section_10_the_directory_of_the_scripts() {
    let env = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        pairs
            .iter()
            .map(|(n, v)| (n.to_string(), v.to_string()))
            .collect()
    };
    let path = config_file_from_environment(&env(&[("ZOOCFGDIR", "/conf")]));
    assert_eq!(path, Some("/conf/zoo.cfg".into()));
    let path = config_file_from_environment(&env(&[("ZOOCFGDIR", "/conf"), ("ZOOCFG", "a.cfg")]));
    assert_eq!(path, Some("/conf/a.cfg".into()));
    assert_eq!(
        config_file_from_environment(&env(&[("ZOOCFG", "a.cfg")])),
        None
    );
}

#[test]
fn section_13_4_what_would_weaken_the_server_stops_the_start() {
    let word = "-Djava.security.auth.login.config=/jaas.conf";
    let error = Config::load(sources("", &[word], &[])).unwrap_err();
    assert_eq!(error.exit_code(), 2);
    for lines in [
        "sslQuorum=false",
        "ssl.crl=false",
        "quorum.auth.enableSasl=false",
    ] {
        assert_eq!(warning_text(lines), "", "{lines}");
    }
}

#[test]
fn section_13_5_dangerous_values_are_called_so() {
    for lines in ["forceSync=no", "skipACL=yes"] {
        let loaded = with_file(lines).unwrap();
        let dangers = loaded
            .warnings
            .iter()
            .filter(|w| w.level == WarningSeverity::Danger);
        assert_eq!(dangers.count(), 1, "{lines}: {:?}", loaded.warnings);
    }
}

#[test]
fn ineffective_client_auth_on_the_http_port_is_reported() {
    const STORES: &str =
        "ssl.quorum.keyStore.location=/k.pem\nssl.quorum.trustStore.location=/t.pem\n";
    for (lines, dangers) in [
        ("", 1),
        ("admin.portUnification=true", 1),
        ("admin.forceHttps=true", 0),
    ] {
        let lines = format!("{STORES}admin.needClientAuth=true\n{lines}");
        let warnings = with_file(&lines).unwrap().warnings;
        let found = warnings
            .iter()
            .filter(|w| w.level == WarningSeverity::Danger);
        assert_eq!(found.count(), dangers, "{lines}: {warnings:?}");
    }
}

#[test]
fn section_13_6_keys_without_effect_say_why_once() {
    for spec in KEYS {
        let SupportLevel::NoEffect(reason) = spec.class else {
            continue;
        };
        if spec.form == SettingScope::CommandLine {
            continue;
        }
        let name = spec.names()[0].replace('*', "x");
        let value = match spec.kind {
            ValueType::Bool if spec.default == "true" => "false",
            ValueType::Bool => "true",
            ValueType::OnlyIf(on) => on,
            ValueType::StrictDouble => "0.5",
            _ => "17",
        };
        let said = warning_text(&format!("{name}={value}"));
        assert_eq!(
            said,
            format!("zoo.cfg:2: {name}: has no effect here: {reason}")
        );
    }
}

#[test]
fn an_invalid_snap_count_keeps_the_adaptive_snapshots() {
    for lines in ["snapCount=10k", "snapCount=", "snapCount=99999999999"] {
        assert!(!config(lines).snapshot.snap_count_is_set, "{lines}");
    }
}

#[test]
fn the_report_lists_a_default_value_that_differs_from_leaving_the_key_unset() {
    for line in [
        "snapCount=100000",
        "autopurge.purgeInterval=0",
        "client.certReload=false",
        "commitLogCount=500",
        "observer.syncEnabled=true",
        "api.access=local",
        "metricsProvider.hottest=10",
    ] {
        let report = check(sources(line, &[], &[])).text;
        let expected = format!("  {line}  (zoo.cfg:2, not the same as unset)\n");
        assert!(report.contains(&expected), "{report}");
    }
}

#[test]
fn a_pre_alloc_size_given_in_bytes_causes_a_warning() {
    assert_eq!(warning_text("preAllocSize=1048576"), "");
    let warning = warning_text("preAllocSize=67108864");
    assert!(
        warning.starts_with("zoo.cfg:2: preAllocSize: ") && warning.contains("64 GiB"),
        "{warning}"
    );
    assert_ne!(warning_text("preAllocSize=9223372036854775807"), "");
}

#[test]
fn the_report_shows_errors_then_warnings_then_non_default_settings() {
    let lines = "tickTime=2000\nsnapCount=5\nDigestAuthenticationProvider.superDigest=super:x\n\
                 maxClientCnxns=60\nleaderServes=no\nflushDelay=7";
    let report = check(sources(lines, &["-Dzookeeper.enforceQuota=true"], &[]));
    assert_eq!(report.exit_code, 0, "{}", report.text);
    assert_eq!(
        report.text,
        "note: zoo.cfg:7: flushDelay: has no effect here: group commit flushes all pending \
         requests immediately\n\
         non-default settings:\n  \
           dataDir=/nowhere  (zoo.cfg:1)\n  \
           clientPort=2181  (zoo.cfg:8)\n  \
           tickTime=2000  (zoo.cfg:2, default 3000)\n  \
           snapCount=5  (zoo.cfg:3, default 100000)\n  \
           flushDelay=7  (zoo.cfg:7, default 0)\n  \
           enforceQuota=true  (-Dzookeeper.enforceQuota (command line), default false)\n  \
           leaderServes=no  (zoo.cfg:6, default yes)\n  \
           DigestAuthenticationProvider.superDigest=***  (zoo.cfg:4)\n\
         zoo.cfg: ok, 1 diagnostic\n"
    );
    let report = check(sources("tickTime=x\nreconfigEnabled=y", &[], &[]));
    assert_eq!(report.exit_code, 2);
    assert_eq!(
        report
            .text
            .lines()
            .filter(|line| line.starts_with("error: "))
            .count(),
        2
    );
    assert!(
        report
            .text
            .ends_with("zoo.cfg: 2 errors, the server does not start\n")
    );
}

#[test]
fn passwords_are_not_shown() {
    let report = check(sources(
        "ssl.keyStore.password=geheim\nsuperUser=x",
        &[],
        &[],
    ));
    assert!(!report.text.contains("geheim"), "{}", report.text);
}

/// Invalid values for any key never cause a panic, and each error names its origin.
#[test]
fn no_value_of_any_key_makes_the_server_panic() {
    let values = [
        "",
        "-1",
        "0",
        "1",
        "true",
        "no",
        "*",
        ",",
        ":",
        ";",
        "|",
        "[",
        "]",
        "é",
        "1.5",
        "NaN",
        "=",
        "9223372036854775807",
        "-2147483648",
        "2147483647",
        "a:1:2",
        "[::1]:1:2;3",
        "\u{0}",
    ];
    for spec in KEYS {
        for name in spec.names() {
            let name = name.replace('*', "1");
            for value in values {
                let loaded = with_file(&format!("{name}={value}"));
                if let Err(error) = loaded {
                    assert!(error.to_string().contains(&name), "{name}={value}: {error}");
                }
                let word = format!("-D{}={value}", spec.properties().first().unwrap_or(&name));
                let _ = check(sources("", &[&word.replace('*', "1")], &[]));
            }
        }
    }
}

/// Java rewrites zoo.cfg when the members change: a date in a comment, keys in any order, and the
/// members in a file whose name ends with the version.
#[test]
fn section_13_6_a_file_that_java_has_rewritten() {
    let dir = tempfile::tempdir().unwrap();
    let dynamic = dir.path().join("zoo.cfg.dynamic.20000001f");
    let members = "server.1=127.0.0.1:2888:3888:participant;127.0.0.1:2181";
    std::fs::write(&dynamic, members).unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    let text = format!(
        "#Sun Mar 01 10:00:00 UTC 2026\nreconfigEnabled=true\ninitLimit=10\nsyncLimit=5\n\
         dataDir={}\ntickTime=2000\n4lw.commands.whitelist=*\ndynamicConfigFile={}\n",
        dir.path().display(),
        dynamic.display()
    );
    let sources = ConfigSources {
        text: Some(text.into_bytes()),
        ..ConfigSources::default()
    };
    let c = Config::load(sources).unwrap().config;
    let membership = c.membership.unwrap();
    assert_eq!(
        (membership.version, membership.members.len()),
        (0x2_0000_001f, 1)
    );
    assert_eq!(
        membership.to_string(),
        format!("{members}\nversion=20000001f")
    );
    assert_eq!(
        (c.client_port, c.client_port_address.as_deref()),
        (Some(2181), Some("127.0.0.1"))
    );
    assert!(c.settings.reconfig);
}

#[test]
fn tools_look_where_a_server_listens() {
    use zooid_proto::defaults::{CLIENT_PORT, HTTP_PORT, HTTP_SERVER, SERVER};
    let http = Key::AdminServerPort.spec().default;
    assert_eq!(http, HTTP_PORT.to_string());
    assert_eq!(HTTP_SERVER, format!("localhost:{http}"));
    assert_eq!(SERVER, format!("localhost:{CLIENT_PORT}"));
}
