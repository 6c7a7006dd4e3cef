//! Tests how the `quorum.auth.*` keys and the JAAS file configure SASL between members.

use std::fs;

use zooid_config::{
    AcceptedPeerCredentials, Config, ConfigSources, MemberLogin, MembersSasl, SystemProperty,
};

const ALL: &str = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
                   quorum.auth.serverRequireSasl=true\n";

const LOGINS: &str = r#"
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_ann="wonderland" user_bob="b0b";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username="ann" password="wonderland";
};
Tickets {
    com.sun.security.auth.module.Krb5LoginModule required
    useKeyTab=true keyTab="/etc/zk.keytab" storeKey=true principal="zkquorum/zk1@EXAMPLE";
};
"#;

/// Loads a member's SASL settings from these lines and the JAAS text in `logins`.
fn load(lines: &str, logins: Option<&str>) -> Result<Option<MembersSasl>, String> {
    load_with(lines, logins, &[])
}

/// Like `load`, with additional `-D` options.
fn load_with(
    lines: &str,
    logins: Option<&str>,
    words: &[&str],
) -> Result<Option<MembersSasl>, String> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("myid"), "1").unwrap();
    let text = format!(
        "dataDir={}\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n{lines}",
        dir.path().display()
    );
    let words = words.iter().copied();
    let mut words: Vec<_> = words.filter_map(SystemProperty::from_word).collect();
    if let Some(logins) = logins {
        let file = dir.path().join("jaas.conf");
        fs::write(&file, logins).unwrap();
        let word = format!("-Djava.security.auth.login.config={}", file.display());
        words.extend(SystemProperty::from_word(&word));
    }
    let loaded = Config::load(ConfigSources {
        text: Some(text.into_bytes()),
        system_properties: words,
        ..ConfigSources::default()
    });
    let config = loaded.map_err(|error| error.to_string())?.config;
    Ok(config.ensemble.expect("a member").sasl)
}

#[test]
fn logins_come_from_the_jaas_file() {
    let sasl = load(ALL, Some(LOGINS)).unwrap().unwrap();
    let Some(MemberLogin::Password { user, password }) = &sasl.learner else {
        panic!("{sasl:?}");
    };
    assert_eq!((&user[..], password.reveal()), ("ann", "wonderland"));
    let AcceptedPeerCredentials::Users(users) = &sasl.server else {
        panic!("{sasl:?}");
    };
    let users = users.iter().map(|(name, word)| (&name[..], word.reveal()));
    let users: Vec<_> = users.collect();
    assert_eq!(users, [("ann", "wonderland"), ("bob", "b0b")]);
    assert!(sasl.server_requires);
    let shown = format!("{sasl:?}");
    assert!(
        !shown.contains("wonderland") && !shown.contains("b0b"),
        "{shown}"
    );
}

#[test]
fn new_passwords_are_read_from_the_same_file() {
    let mut sasl = load(ALL, Some(LOGINS)).unwrap().unwrap();
    let dir = tempfile::tempdir().unwrap();
    sasl.file.path = dir.path().join("jaas.conf");
    fs::write(
        &sasl.file.path,
        LOGINS.replace("wonderland", "looking-glass"),
    )
    .unwrap();
    let new = sasl.with_new_passwords().unwrap();
    let Some(MemberLogin::Password { password, .. }) = &new.learner else {
        panic!("{new:?}");
    };
    assert_eq!(password.reveal(), "looking-glass");
    let AcceptedPeerCredentials::Users(users) = &new.server else {
        panic!("{new:?}");
    };
    assert_eq!(users[0].1.reveal(), "looking-glass");
    for (text, named) in [
        (
            LOGINS.replace("QuorumServer", "Other"),
            "no section QuorumServer",
        ),
        (LOGINS.replace("user_", "person_"), "user_NAME"),
        (LOGINS.replace("username", "who"), "username="),
        ("QuorumServer {".to_owned(), "line 1"),
    ] {
        fs::write(&sasl.file.path, text).unwrap();
        let error = sasl.with_new_passwords().unwrap_err();
        assert!(error.contains(named), "{named}: {error}");
    }
}

#[test]
fn other_sections_and_tickets() {
    let lines = format!(
        "{ALL}quorum.auth.server.saslLoginContext=Tickets\n\
         quorum.auth.learner.saslLoginContext=Tickets\n\
         quorum.auth.kerberos.servicePrincipal=zkquorum/_HOST\n"
    );
    let sasl = load(&lines, Some(LOGINS)).unwrap().unwrap();
    let AcceptedPeerCredentials::Kerberos(own) = &sasl.server else {
        panic!("{sasl:?}");
    };
    assert_eq!(own.keytab.as_deref(), Some("/etc/zk.keytab"));
    assert!(matches!(sasl.learner, Some(MemberLogin::Kerberos(_))));
    assert_eq!(sasl.principal, "zkquorum/_HOST");
}

#[test]
fn members_may_have_a_realm_of_their_own() {
    let word = "-Dzookeeper.server.realm=EXAMPLE";
    for (lines, principal) in [
        ("", "zkquorum/localhost@EXAMPLE"),
        (
            "quorum.auth.kerberos.servicePrincipal=zk/_HOST@OTHER\n",
            "zk/_HOST@OTHER",
        ),
    ] {
        let sasl = load_with(&format!("{ALL}{lines}"), Some(LOGINS), &[word]);
        assert_eq!(sasl.unwrap().unwrap().principal, principal);
    }
}

#[test]
fn a_member_with_optional_sasl_does_not_initiate_it() {
    let sasl = load("quorum.auth.enableSasl=true\n", Some(LOGINS));
    let sasl = sasl.unwrap().unwrap();
    assert!(sasl.learner.is_none() && !sasl.server_requires);
    assert_eq!(load("", None), Ok(None));
}

#[test]
fn what_is_missing_or_contradicts_stops_the_start() {
    let without_users = LOGINS.replace("user_", "person_");
    for (lines, logins, named) in [
        (ALL, None, "java.security.auth.login.config"),
        (
            ALL,
            Some("Client { a.DigestLoginModule required; };"),
            "only Client",
        ),
        (ALL, Some(&without_users[..]), "user_NAME"),
        (ALL, Some("QuorumServer {"), "jaas.conf: line 1"),
        (
            "quorum.auth.serverRequireSasl=true\n",
            Some(LOGINS),
            "enableSasl=true",
        ),
        (
            "quorum.auth.learnerRequireSasl=true\n",
            Some(LOGINS),
            "enableSasl=true",
        ),
        (
            "quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=true\n",
            Some(LOGINS),
            "learnerRequireSasl=true",
        ),
    ] {
        let error = load(lines, logins).unwrap_err();
        assert!(error.contains(named), "{named}: {error}");
        assert!(!error.contains("wonderland"), "{error}");
    }
}
