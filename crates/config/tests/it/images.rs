//! Tests that each image variable produces the same settings as the image's own scripts.

use std::collections::{BTreeMap, BTreeSet};

use zooid_config::container::{Image, fill_page, read_variables, render_variables};
use zooid_config::{Config, ConfigSources};
use zooid_sasl::jaas::Jaas;

const ROWS: &str = include_str!("../data/images.txt");

/// The variables for which Zooid differs deliberately, with the reason.
const DIFFERENT: &[(&str, &str)] = &[(
    "ZOO_MY_ID",
    "without ZOO_SERVERS the one server listed is number 1, and one with another number would listen nowhere",
)];

type Environment = Vec<(String, String)>;

/// Parses an environment of the form `A='x' B='y z'`.
fn environment(text: &str) -> Environment {
    let words = text
        .split_terminator("' ")
        .map(|word| word.trim_end_matches('\''));
    let words = words.filter_map(|word| word.split_once("='"));
    words
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the settings, server ID and logins in the format of the test data.
fn made(env: &Environment, image: Image) -> BTreeMap<String, String> {
    let made = read_variables(env, image);
    assert_eq!(made.problems, [], "{env:?}");
    let settings = made
        .settings
        .into_iter()
        .map(|setting| (setting.key, setting.value));
    let mut all: BTreeMap<String, String> = settings.collect();
    all.extend(
        made.my_id
            .or(made.default_id)
            .map(|id| ("myid".to_owned(), id.to_string())),
    );
    let Some(jaas) = made.logins else {
        return all;
    };
    let jaas = Jaas::parse(jaas.as_bytes(), &|_| None).unwrap();
    for name in ["Server", "QuorumServer", "QuorumLearner"] {
        let Some(section) = jaas.section(name) else {
            continue;
        };
        let account = section.account().ok().flatten();
        let users = section.users().chain(account);
        let users = users.map(|(user, password)| format!("{user}={}", password.reveal()));
        all.insert(format!("{name}:"), users.collect::<Vec<_>>().join(" "));
    }
    all
}

fn change(text: &str) -> (String, Option<String>) {
    let text = text.strip_prefix("-Dzookeeper.").unwrap_or(text);
    if let Some(gone) = text.strip_prefix('-') {
        return (gone.to_owned(), None);
    }
    let (key, value) = match text.split_once(": ") {
        Some((section, users)) => (format!("{section}:"), users),
        None => text
            .split_once('=')
            .map(|(key, value)| (key.to_owned(), value))
            .unwrap(),
    };
    (key, Some(value.to_owned()))
}

#[test]
fn each_variable_makes_what_the_scripts_of_its_image_make() {
    let mut bases: BTreeMap<&str, (Environment, BTreeMap<String, String>)> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for row in ROWS.lines().filter(|line| !line.starts_with('#')) {
        let mut parts = row.split('|').map(str::trim);
        let name = parts.next().unwrap();
        let (image, _) = Image::ALL
            .into_iter()
            .find(|(_, own)| *own == name)
            .unwrap();
        let mut env = environment(parts.next().unwrap());
        seen.extend(env.iter().map(|(name, _)| name.clone()));
        let is_different = DIFFERENT
            .iter()
            .any(|(name, _)| env.iter().any(|(own, _)| own == name));
        let (before, mut expected) = bases.get(name).cloned().unwrap_or_default();
        env.splice(0..0, before);
        for (key, value) in parts.filter(|part| !part.is_empty()).map(change) {
            match value {
                Some(value) => drop(expected.insert(key, value)),
                None => drop(expected.remove(&key)),
            }
        }
        assert_eq!(
            made(&env, image) == expected,
            !is_different,
            "{row}\n{:#?}\n{expected:#?}",
            made(&env, image)
        );
        bases.entry(name).or_insert((env, expected));
    }
    // Every variable of the table has a row here.
    let page = render_variables();
    for name in page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
    {
        let is_seen = seen
            .iter()
            .any(|own| own == name || own.starts_with(name.trim_end_matches('*')));
        assert!(
            is_seen || name.starts_with("KAFKA"),
            "{name} has no row in data/images.txt"
        );
    }
}

fn pairs(env: &[(&str, &str)]) -> Environment {
    let pairs = env
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()));
    pairs.collect()
}

#[test]
fn the_image_is_detected_from_its_variables() {
    let find = |env: &[(&str, &str)], is_first| Image::find(&pairs(env), is_first).ok().flatten();
    for (env, image) in [
        (&[][..], None),
        (&[("ZOO_TICK_TIME", "2000")], Some(Image::Official)),
        (&[("ZOO_LOG_DIR", "/logs")], None),
        (
            &[("ZOO_SERVERS", "server.1=a:1:2;3")],
            Some(Image::Official),
        ),
        (&[("ZOO_SERVERS", "a:1:2,b:1:2")], Some(Image::Bitnami)),
        (&[("ALLOW_ANONYMOUS_LOGIN", "yes")], Some(Image::Bitnami)),
        (&[("ZOOKEEPER_CLIENT_PORT", "2181")], Some(Image::Confluent)),
        // Set by Kubernetes for a service of that name.
        (&[("ZOOKEEPER_CLIENT_PORT", "tcp://127.0.0.1:2181")], None),
        (
            &[("ZOOID_IMAGE", "bitnami"), ("ZOO_MY_ID", "1")],
            Some(Image::Bitnami),
        ),
        (&[("ZOOID_IMAGE", "none"), ("ZOO_MY_ID", "1")], None),
        (&[("ZOOID_IMAGE", "auto")], Some(Image::Official)),
    ] {
        assert_eq!(find(env, true), image, "{env:?}");
    }
    assert_eq!(find(&[("ZOO_TICK_TIME", "2000")], false), None);
    assert_eq!(
        find(&[("ZOOID_IMAGE", "auto")], false),
        Some(Image::Official)
    );
    assert!(Image::find(&pairs(&[("ZOOID_IMAGE", "debian")]), true).is_err());
}

#[test]
fn what_is_wrong_names_the_variable() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "wonder land\r\n").unwrap();
    let secret = secret.to_str().unwrap();
    for (env, image, said) in [
        (
            &[("ZOO_SERVERS", "zk1")][..],
            Image::Official,
            "ZOO_SERVERS=zk1: expected lines",
        ),
        (
            &[("ZOO_SERVERS", "zk1:2888")],
            Image::Bitnami,
            "ZOO_SERVERS=zk1:2888: expected HOST",
        ),
        (
            &[("ZOO_TICK_TIME", "2s")],
            Image::Official,
            "ZOO_TICK_TIME: tickTime=2s: expected a whole",
        ),
        (
            &[("ZOO_MY_ID", "zk-1")],
            Image::Official,
            "ZOO_MY_ID=zk-1: expected the ID",
        ),
        (
            &[("ZOO_RECONFIG_ENABLED", "on")],
            Image::Bitnami,
            "ZOO_RECONFIG_ENABLED=on: expected yes or no",
        ),
        (
            &[("ZOO_TICKTIME", "7")],
            Image::Official,
            "ZOO_TICKTIME: has no effect: did you mean ZOO_TICK_TIME?",
        ),
        (
            &[("ZOO_SERVER_ID", "7")],
            Image::Official,
            "ZOO_SERVER_ID: has no effect: it belongs to the image bitnami",
        ),
        (
            &[("ZOO_ENABLE_AUTH", "yes")],
            Image::Confluent,
            "ZOO_ENABLE_AUTH=yes: is a security setting of the image bitnami",
        ),
        (
            &[("ZOOKEEPER_SSL_KEYSTORE_PASSWORD", "geheim")],
            Image::Official,
            "is a security setting of the image confluent",
        ),
        (
            &[("ZOO_CFG_EXTRA", "ssl.keyStore.password=geheim")],
            Image::Bitnami,
            "is a security setting of the image official",
        ),
        (
            &[("ZOO_SERVERS", "server.1=zk1:2888:3888")],
            Image::Official,
            "ZOO_SERVERS: has no client port: append ;2181",
        ),
        (
            &[("ZOO_TLS_CLIENT_ENABLE", "yes")],
            Image::Bitnami,
            "ZOO_TLS_CLIENT_KEYSTORE_FILE=: must be set",
        ),
        (
            &[
                ("ZOO_ENABLE_AUTH", "yes"),
                ("ZOO_SERVER_USERS", "a,b"),
                ("ZOO_SERVER_PASSWORDS", "geheim"),
            ],
            Image::Bitnami,
            "ZOO_SERVER_USERS=a,b: 2 users, but 1 passwords",
        ),
        (
            &[("ZOO_TICK_TIME_FILE", "/nothing/here")],
            Image::Official,
            "holds the value of ZOO_TICK_TIME",
        ),
        (
            &[("ZOO_SERVER_PASSWORDS_FILE", secret)],
            Image::Bitnami,
            "ALLOW_ANONYMOUS_LOGIN: is not yes",
        ),
    ] {
        let mut env = pairs(env);
        env.push(("ZOO_SERVICE_HOST".to_owned(), "127.0.0.1".to_owned()));
        let examined = zooid_config::examine(ConfigSources {
            variables: Some(read_variables(&env, image)),
            ..ConfigSources::default()
        });
        let problems = examined.problems.iter().map(ToString::to_string);
        let warnings = examined.warnings.iter().map(ToString::to_string);
        let all: Vec<String> = problems.chain(warnings).collect();
        let mentions = all.iter().filter(|line| line.contains(said)).count();
        assert_eq!(mentions, 1, "{said}: {all:#?}");
        assert!(!format!("{all:?}").contains("geheim"), "{all:?}");
    }
}

#[test]
fn a_secret_comes_from_a_file_and_its_end_of_line_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "wonder land\r\n").unwrap();
    let env = pairs(&[(
        "ZOOKEEPER_SSL_KEYSTORE_PASSWORD_FILE",
        secret.to_str().unwrap(),
    )]);
    let made = read_variables(&env, Image::Confluent);
    let password = made
        .settings
        .iter()
        .find(|own| own.key == "ssl.keyStore.password");
    assert_eq!(password.unwrap().value, "wonder land");
}

#[test]
fn a_container_without_a_file_has_a_complete_configuration() {
    let env = pairs(&[
        ("ZOO_MY_ID", "2"),
        ("ZOO_SERVERS", "server.1=a:1:2;2181 server.2=b:1:2;2182"),
    ]);
    let made = read_variables(&env, Image::Official);
    let loaded = Config::load(ConfigSources {
        my_id: made.my_id,
        variables: Some(made),
        ..ConfigSources::default()
    });
    let config = loaded.unwrap().config;
    assert_eq!(config.ensemble.map(|member| member.sid), Some(2));
    assert_eq!(config.client_port, Some(2182));
    assert!(config.initial_text.contains("server.1=a:1:2;2181\n"));
}

/// `UPDATE_DOCS=1 cargo test -p zooid-config --test it images::` writes the tables.
#[test]
fn the_tables_of_the_manual_are_fresh() {
    let path =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/containers.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let fresh = fill_page(&page).expect("the page has a place for the tables");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, fresh).unwrap();
    }
    let update = "run UPDATE_DOCS=1 cargo test -p zooid-config --test it images::";
    assert!(
        page == fresh,
        "docs/reference/containers.md is not what the table of variables says; {update}"
    );
}
