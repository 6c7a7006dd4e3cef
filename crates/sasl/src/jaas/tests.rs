use super::*;

fn parse(text: &str) -> Result<Jaas, JaasError> {
    Jaas::parse(text.as_bytes(), &|name| {
        (name == "user.home").then(|| "/home/zk".to_owned())
    })
}

fn options(text: &str) -> Vec<(String, String)> {
    let jaas = parse(&format!("S {{ M required {text}; }};")).unwrap();
    let options = jaas.section("S").unwrap().modules[0].options.clone();
    let shown = options
        .into_iter()
        .map(|(name, value)| (name, value.reveal().to_owned()));
    shown.collect()
}

const FILE: &str = r#"// Logins of this server
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_super="adminsecret" /* two
    users */ user_bob="bobsecret";
};
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="bobsecret"; };
QuorumServer {
       com.sun.security.auth.module.Krb5LoginModule REQUIRED
       useKeyTab=true keyTab="${user.home}/zk.keytab" storeKey=true
       useTicketCache=false principal="zkquorum/host1@EXAMPLE.COM";
};
"#;

#[test]
fn only_a_comment_may_be_in_another_encoding() {
    let parse = |bytes: &[u8]| {
        Jaas::parse(bytes, &|_| None)
            .map(drop)
            .map_err(|it| (it.line, it.problem))
    };
    assert_eq!(
        parse(b"// M\xfcller\nServer { M required user_a=\"x\"; };"),
        Ok(())
    );
    for bytes in [
        &b"Server { M required user_a=\"gr\xfcn\"; };"[..],
        b"Server { M required user_j\xf6rg=\"x\"; };",
        b"S\0e\0r\0",
    ] {
        assert_eq!(parse(bytes), Err((1, NOT_UTF8.to_owned())), "{bytes:?}");
    }
}

#[test]
fn the_files_of_the_manual_are_read() {
    let utf16: Vec<u8> = format!("\u{feff}{FILE}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for bytes in [
        FILE.as_bytes().to_vec(),
        FILE.replace('\n', "\r\n").into_bytes(),
        FILE.replace('\n', "\r").into_bytes(),
        format!("\u{feff}{FILE}\n\n").into_bytes(),
        utf16,
    ] {
        let jaas = Jaas::parse(&bytes, &|_| Some("/home/zk".to_owned())).unwrap();
        assert_eq!(
            jaas.names().collect::<Vec<_>>(),
            ["Server", "Client", "QuorumServer"]
        );
        let server = jaas.section("Server").unwrap();
        server.check().unwrap();
        assert_eq!((server.line, server.modules[0].line), (2, 3));
        let users = server
            .users()
            .map(|(name, password)| (name, password.reveal()));
        assert_eq!(
            users.collect::<Vec<_>>(),
            [("super", "adminsecret"), ("bob", "bobsecret")]
        );
        assert_eq!(server.account(), Ok(None));
        let client = jaas.section("Client").unwrap();
        assert_eq!(client.account(), Ok(Some(("bob", &"bobsecret".into()))));
        assert_eq!(client.kerberos(), None);
        let kerberos = Krb5LoginOptions {
            principal: Some("zkquorum/host1@EXAMPLE.COM".to_owned()),
            keytab: Some("/home/zk/zk.keytab".to_owned()),
            ..Krb5LoginOptions::default()
        };
        assert_eq!(
            jaas.section("QuorumServer").unwrap().kerberos(),
            Some(kerberos)
        );
    }
}

/// Each case was observed with `ConfigFile` of JDK 17.
#[test]
fn values_are_read_as_in_java() {
    for (text, value) in [
        (r#"a="x y""#, "x y"),
        (r#"a = "" "#, ""),
        (r#"a="q\"b\\c""#, r#"q"b\c"#),
        (r#"a="t\tn\x\101\18""#, "t\tnxA\u{1}8"),
        (r#"a="${user.home}/k""#, "/home/zk/k"),
        (r#"a="${/}x""#, "/x"),
        (r#"a="${{user.home}}-""#, "${{user.home}}-"),
        (r#"a="50$ {x} ${open""#, "50$ {x} ${open"),
        (r#"a=true"#, "true"),
        (r#"a=x-y_z.w$*1"#, "x-y_z.w$*1"),
        (r#"a="// no # comment /* here""#, "// no # comment /* here"),
        ("a=\"open\n", "open"),
        (r#""a"="b""#, "b"),
        (r#"a="1" a="2""#, "2"),
    ] {
        let options = options(text);
        let last = options.last().map(|(name, value)| (&name[..], &value[..]));
        assert_eq!(last, Some(("a", value)), "{text}");
    }
}

/// Java rejects these values.
#[test]
fn values_without_quotation_marks_may_be_anything() {
    for (text, value) in [
        ("a=/etc/zk.keytab", "/etc/zk.keytab"),
        ("a=600", "600"),
        ("a=zk/host@REALM", "zk/host@REALM"),
        ("a=cGFzcw==", "cGFzcw=="),
        ("a='x y'", "x y"),
        ("# comment\na=b # comment\n", "b"),
    ] {
        assert_eq!(
            options(text),
            [("a".to_owned(), value.to_owned())],
            "{text}"
        );
    }
}

#[test]
fn an_error_names_line_and_cause_and_shows_no_secret() {
    for (text, line, problem) in [
        (
            "Server",
            1,
            "expected { after the name of a section, found the end of the file",
        ),
        (
            "Server {\n};\nServer {\n};",
            3,
            "duplicate section Server: the first one begins in line 1",
        ),
        (
            "S {\n M wonderland a=b; };",
            2,
            "expected required, requisite, sufficient, optional after M, found a word",
        ),
        (
            "S {\n M required a=\"x\"\n};",
            3,
            "expected an option or ; after the last one, found }",
        ),
        (
            "S {\n M required a=\"x\"; }\nT { };",
            3,
            "expected ; after } of a section, found a word",
        ),
        (
            "S {\n M required\n a \"wonderland\"; };",
            3,
            "expected = after a, found a word",
        ),
        (
            "S { M required a=; };",
            1,
            "expected the value of a, found ;",
        ),
        (
            "S { M required a=\u{201c}wonderland\u{201d}; };",
            1,
            "which must be a plain \"",
        ),
        (
            "S { M required\n a=\"wonderland; };\n",
            2,
            "the quotation mark that ends the value is missing",
        ),
        (
            "S { M required\n user_a@b=\"wonderland\"; };",
            2,
            "expected = after user_a, found @",
        ),
        (
            "S { M required\n\n a=\"${no.such}\"; };",
            3,
            "${no.such}: there is no such system property",
        ),
    ] {
        let error = parse(text).unwrap_err();
        assert_eq!(error.line, line, "{text}: {error}");
        assert!(error.problem.contains(problem), "{text}: {error}");
        assert!(!error.problem.contains("wonderland"), "{error}");
    }
    let foreign = parse("Server {\n org.example.Ldap required; };").unwrap();
    let error = foreign.section("Server").unwrap().check().unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("line 2: section Server uses org.example.Ldap")
    );
    let half = parse("C { DigestLoginModule required username=bob; };").unwrap();
    assert!(half.section("C").unwrap().account().is_err());
}

#[test]
fn the_file_is_a_path_or_a_url() {
    let property = |name: &str| (name == "dir").then(|| "/etc".to_owned());
    for (value, path) in [
        ("conf/100%.conf", "conf/100%.conf"),
        ("file:/etc/a", "/etc/a"),
        ("FILE:///etc/a%20b", "/etc/a b"),
        ("file://localhost/etc/a", "/etc/a"),
        ("file:conf/a", "conf/a"),
        ("=/etc/a", "/etc/a"),
        ("file:${dir}/a", "/etc/a"),
    ] {
        assert_eq!(locate(value, &property).as_deref(), Ok(path), "{value}");
    }
    for value in [
        "file://host/a",
        "https://host/a",
        "file:/a%ff",
        "${other}/a",
    ] {
        assert!(locate(value, &property).is_err(), "{value}");
    }
}

#[test]
fn a_keytab_can_have_a_file_prefix_in_any_case() {
    for prefix in ["file:", "FILE:", ""] {
        let text =
            format!("S {{ Krb5LoginModule required useKeyTab=true keyTab=\"{prefix}/k\"; }};");
        let login = parse(&text).unwrap().section("S").unwrap().kerberos();
        assert_eq!(login.unwrap().keytab.as_deref(), Some("/k"), "{prefix}");
    }
}
