//! Every route by which a start script passes `-D` options to Java takes effect or stops the start.

use super::configuration::{Files, dir_with};
use super::*;

const CONFIG: &str = "dataDir=./data\nclientPort=0\nadmin.enableServer=false\n";
const ENFORCE: &str =
    "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../bin")
        .join(name)
}

fn shell(dir: &Path, server: &Server, words: &[&str]) -> (Option<i32>, String) {
    let address = format!("127.0.0.1:{}", server.port);
    run(zooid(dir).args(["cli", "-server", &address]).args(words))
}

/// Starts a server and asserts that it rejects an unauthenticated client.
fn assert_enforces(dir: &Path, command: &mut Command) {
    let server = Server::start(command);
    let (code, said) = shell(dir, &server, &["create", "/open"]);
    assert_eq!(code, Some(1), "{command:?}: {said}");
    assert_says(&said, &["SessionClosedRequireSaslAuth"]);
}

#[test]
fn every_variable_takes_effect_and_is_named() {
    let dir = dir_with(&[("zoo.cfg", CONFIG)]);
    for variable in [
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "_JAVA_OPTIONS",
        "KAFKA_HEAP_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_GC_LOG_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_LOG4J_OPTS",
        "KAFKA_OPTS",
        "EXTRA_ARGS",
        "JAVA_OPTS",
        "ZOOMAIN",
        "ZOOKEEPER_SERVER_OPTS",
        "SERVER_JVMFLAGS",
        "JVMFLAGS",
    ] {
        let check = |flags| {
            run(zooid(dir.path())
                .args(["check-config", "zoo.cfg"])
                .env(variable, flags))
        };
        let (code, said) = check(ENFORCE);
        assert_eq!(code, Some(0), "{variable}: {said}");
        assert_says(&said, &["  enforce.auth.enabled=true", variable]);
        let (code, said) = check("-Djava.security.auth.login.config=./absent");
        assert_eq!(code, Some(2), "{variable}: {said}");
        assert_says(
            said.lines().next().expect("an error"),
            &[variable, "./absent"],
        );
    }
    assert_enforces(
        dir.path(),
        zooid(dir.path())
            .arg("-czoo.cfg")
            .env("KAFKA_OPTS", ENFORCE),
    );
}

#[test]
fn options_files_take_effect() {
    let commented = format!("# Access\n{}\n", ENFORCE.replace(' ', "\n"));
    for (variable, word) in [
        ("JDK_JAVA_OPTIONS", "@commented"),
        ("KAFKA_OPTS", "@nested"),
        ("JAVA_TOOL_OPTIONS", "-XX:VMOptionsFile=plain"),
    ] {
        let dir = dir_with(&[
            ("zoo.cfg", CONFIG),
            ("commented", &commented),
            ("nested", "-XX:VMOptionsFile=plain"),
            ("plain", ENFORCE),
        ]);
        assert_enforces(
            dir.path(),
            zooid(dir.path()).arg("-czoo.cfg").env(variable, word),
        );
    }
}

#[test]
fn what_cannot_take_effect_stops_the_start_and_names_the_variable() {
    let dir = dir_with(&[("zoo.cfg", CONFIG), ("loop", "@loop")]);
    for (variable, value, cause) in [
        ("JVMFLAGS", "@absent", "cannot read the options file absent"),
        ("JAVA_OPTS", "@loop", "nested too deeply"),
        ("KAFKA_OPTS", &format!("\"{ENFORCE}\""), "begins with \""),
        (
            "JVMFLAGS",
            &ENFORCE.replace('-', "\u{2013}"),
            "plain hyphen",
        ),
        ("SITE_OPTS", ENFORCE, "move it to SERVER_JVMFLAGS"),
    ] {
        let mut check = zooid(dir.path());
        let (code, said) = run(check.args(["check-config", "zoo.cfg"]).env(variable, value));
        assert_eq!(code, Some(2), "{variable}={value}: {said}");
        assert_says(&said, &[&format!("error: {variable}: "), cause]);
    }
}

#[test]
fn a_setting_that_is_overridden_or_meant_for_a_client_gets_a_warning() {
    let dir = dir_with(&[("zoo.cfg", CONFIG)]);
    let (code, said) = run(zooid(dir.path()).args(["check-config", "zoo.cfg"]).envs([
        ("KAFKA_OPTS", "-Dzookeeper.snapCount=5"),
        ("JVMFLAGS", "-Dzookeeper.snapCount=6"),
        ("SITE_OPTS", "-Dzookeeper.snapCount=6 -Dserver.port=1"),
        ("SOLR_OPTS", "-Djute.maxbuffer=5000000"),
    ]));
    assert_eq!(code, Some(0), "{said}");
    assert_says(
        &said,
        &[
            "  snapCount=6",
            "warning: KAFKA_OPTS: -Dzookeeper.snapCount: has no effect",
            "warning: SOLR_OPTS: -Djute.maxbuffer is not applied",
        ],
    );
    assert!(!said.contains("SITE_OPTS"), "{said}");
}

#[test]
fn scripts_in_the_configuration_directory_count_for_a_file_elsewhere() {
    let assignment = format!("SERVER_JVMFLAGS=\"{ENFORCE}\"");
    for name in ["conf/zookeeper-env.sh", "conf/java.env"] {
        let files: Files<'_> = &[
            (name, &assignment),
            ("elsewhere/zoo.cfg", CONFIG),
            ("elsewhere/java.env", "SERVER_JVMFLAGS=-Xmx1g"),
        ];
        let dir = dir_with(files);
        let mut start = Command::new(script("zkServer.sh"));
        start.args(["--config", "conf", "start-foreground", "elsewhere/zoo.cfg"]);
        start
            .current_dir(dir.path())
            .env("ZOOID", env!("CARGO_BIN_EXE_zooid"));
        assert_enforces(dir.path(), &mut start);

        let dir = dir_with(files);
        let mut start = zooid(dir.path());
        assert_enforces(
            dir.path(),
            start.arg("-celsewhere/zoo.cfg").env("ZOOCFGDIR", "conf"),
        );
    }
}

#[test]
fn the_files_of_debians_init_script_count() {
    let assignment = format!("JAVA_OPTS=\"{ENFORCE}\"");
    for (environment, default, variable) in [
        (&*assignment, "", ""),
        ("JAVA_OPTS=\"\"", &*assignment, ""),
        ("JAVA_OPTS=\"\"", "", ENFORCE),
    ] {
        let dir = dir_with(&[
            ("zookeeper/conf/zoo.cfg", CONFIG),
            ("zookeeper/conf/environment", environment),
            ("default/zookeeper", default),
        ]);
        let mut start = zooid(dir.path());
        start
            .arg("-czookeeper/conf/zoo.cfg")
            .env("JAVA_OPTS", variable);
        assert_enforces(dir.path(), &mut start);
    }
}

#[test]
fn an_init_script_that_sources_zkenv_keeps_running() {
    let source = fs::read_to_string(script("zkEnv.sh")).expect("the script exists");
    let dir = dir_with(&[("bin/zkEnv.sh", &source), ("conf/zoo.cfg", CONFIG)]);
    let init = |shell: &str| {
        let text = "set -eu; . ./bin/zkEnv.sh; echo \"zooid=$ZOOID config=$ZOOCFG\"";
        let mut command = Command::new(shell);
        command.env_clear().env("PATH", "/usr/bin:/bin");
        let (code, said) = run(command.current_dir(dir.path()).args(["-c", text]));
        assert_eq!(code, Some(0), "{shell}: {said}");
        said
    };
    assert_says(&init("sh"), &["config="]);
    let binary = dir.path().join("bin/zooid");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_zooid"), binary).expect("a link");
    let bin = dir.path().canonicalize().expect("it exists").join("bin");
    let bin = bin.display();
    assert_eq!(
        init("bash"),
        format!("zooid={bin}/zooid config={bin}/../conf/zoo.cfg\n")
    );
}

#[test]
fn jaas_files_of_kafka_users_work_with_urls_and_properties() {
    for module in ["plain.PlainLoginModule", "scram.ScramLoginModule"] {
        let module = format!("org.apache.kafka.common.security.{module} required");
        let logins = format!(
            "Server {{ {module} user_app=\"${{app.password}}\" user_local=\"${{user.dir}}\"; }};\n\
             Client {{ {module} username=\"${{login}}\" password=\"${{word}}${{file.separator}}\"; }};"
        );
        let provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
        let config = format!("{CONFIG}authProvider.1={provider}\n");
        let dir = dir_with(&[("zoo.cfg", &config), ("a b/jaas.conf", &logins)]);
        let path = dir.path().canonicalize().expect("it exists");
        let url = format!(
            "-Djava.security.auth.login.config=file://{}/a%20b/jaas.conf",
            path.display()
        );
        let flags = format!("{url} -Dlogin=x -Dword=x");
        // A property of this name is hidden in every output, and must still reach the file.
        let password = "-Dapp.password=wonderland/";
        for (in_variable, argument) in [(password, "-Dx=y"), ("", password)] {
            let mut start = zooid(&path);
            start.args(["-czoo.cfg", argument]);
            let server = Server::start(start.env("KAFKA_OPTS", format!("{flags} {in_variable}")));
            assert!(
                !server.said.contains("ignored JVM options"),
                "{}",
                server.said
            );
            let log_in = |word: &str| {
                let word = format!("-Dword={word}");
                shell(
                    &path,
                    &server,
                    &[&url, "-Dapp.password=x", "-Dlogin=app", &word, "whoami"],
                )
            };
            assert_says(&log_in("wonderland").1, &["sasl: app"]);
            assert_ne!(log_in("wrong").0, Some(0));
        }
    }
}

#[test]
fn a_mounted_script_applies_without_a_mounted_zoo_cfg() {
    let script = format!("SERVER_JVMFLAGS=\"{ENFORCE}\"\n");
    let dir = dir_with(&[("java.env", &script)]);
    let mut command = zooid(dir.path());
    command.arg("serve").envs([
        ("ZOO_SERVERS", "server.1=127.0.0.1:2888:3888;127.0.0.1:0"),
        ("ZOOID_IMAGE", "official"),
        ("ZOO_CONF_DIR", "."),
        ("ZOO_DATA_DIR", "./data"),
        ("ZOO_DATA_LOG_DIR", "./data"),
        ("ZOO_ADMINSERVER_ENABLED", "false"),
    ]);
    assert_enforces(dir.path(), &mut command);
}
