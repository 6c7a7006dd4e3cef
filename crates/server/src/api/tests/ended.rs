//! The part of the authorization matrix that crosses each kind of open request with each way to lose access.

use super::administrators::{SECRET, UNKNOWN as OPERATOR, connect, control};
use super::*;
use serde_json::json;
use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use tokio::io::AsyncReadExt;
use zooid_client::acl::open;
use zooid_node::administrators::{REVOKED, hash};
use zooid_node::limit_rules::Rule;
use zooid_proto::admin::CONTROL_WORD;
use zooid_proto::reserved::{ADMINISTRATORS, LIMITS};
use zooid_runtime::security::admin_token::{AdminToken, TOKEN_FILE};

const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest";

/// The data that is written after access has ended.
const LATE: &str = "LATE-DATA";

#[derive(Debug, Clone, Copy)]
enum Caller {
    Anonymous,
    User,
    SuperUser,
    Administrator,
    LocalAdministrator,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Change {
    Block(&'static str),
    Reload(&'static str, &'static str),
    Revoke,
    ExposeToken,
}

/// A caller, a change, and whether the caller keeps its access.
#[rustfmt::skip]
const CASES: &[(Caller, Change, bool)] = &[
    (Caller::Anonymous, Change::Block("ip:127.0.0.2"), false),
    (Caller::Anonymous, Change::Block("ip:127.0.0.3"), true),
    (Caller::Anonymous, Change::Reload("api.access", "local"), false),
    (Caller::User, Change::Block("digest:owner"), false),
    (Caller::User, Change::Reload("api.access", "none"), false),
    (Caller::User, Change::Reload("sessionRequireClientSASLAuth", "true"), false),
    (Caller::SuperUser, Change::Reload(SUPER_DIGEST, "super:D/InIHSb7yEEbrWz8b9l71RjZJU="), false),
    (Caller::SuperUser, Change::Reload("maxClientCnxns", "70"), true),
    (Caller::Administrator, Change::Revoke, false),
    (Caller::Administrator, Change::Reload("api.access", "none"), false),
    (Caller::Administrator, Change::Block("ip:127.0.0.2"), true),
    (Caller::LocalAdministrator, Change::ExposeToken, false),
];

impl Change {
    async fn make(self, server: &TestServer, operator: &Client, data_dir: &Path) {
        let store = async |parent, name: &str, data| {
            create(operator, parent, "", &Rule::acl()).await;
            create(operator, &format!("{parent}/{name}"), data, &Rule::acl()).await;
        };
        let call = async |secret: &str, name: &str, body: Value| {
            control(server, None, 1, format!("{secret} {name} {body}\n")).await
        };
        match self {
            Change::Block(subject) => store(LIMITS, subject, "format=1 block").await,
            Change::Revoke => store(ADMINISTRATORS, &hash(&SECRET.parse().unwrap()), REVOKED).await,
            Change::Reload(key, value) => {
                let mut settings = json!({ key: value });
                if key == "sessionRequireClientSASLAuth" {
                    let users = data_dir.join("users");
                    std::fs::write(&users, "").unwrap();
                    settings["sasl.passwordFile"] = json!(users);
                    settings["authProvider.sasl"] =
                        json!("org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
                }
                let edits = json!({"settings": settings, "is_exclusive": false});
                let (status, plan) = call(OPERATOR, "planReload", edits.clone()).await;
                assert_eq!(status, "ok", "{plan}");
                let plan: Value = serde_json::from_str(&plan).unwrap();
                let apply = json!({"edits": edits, "fingerprint": plan["fingerprint"], "id": 1});
                assert_eq!(call(OPERATOR, "reload", apply).await.0, "ok");
            }
            Change::ExposeToken => {
                let read = || AdminToken::read(data_dir).ok().map(|it| it.secret.reveal());
                let old = read().unwrap();
                set_permissions(data_dir.join(TOKEN_FILE), Permissions::from_mode(0o640)).unwrap();
                assert_eq!(call(&old, "listSessions", json!({})).await.0, "denied");
                while call(&read().unwrap_or(old.clone()), "listSessions", json!({}))
                    .await
                    .0
                    != "ok"
                {
                    sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }
}

/// Reads until `text` has arrived, and returns `false` if the connection closes first.
async fn receives(stream: &mut TcpStream, text: &str) -> bool {
    let mut all = Vec::new();
    while !String::from_utf8_lossy(&all).contains(text) {
        if stream.read_buf(&mut all).await.unwrap() == 0 {
            return false;
        }
    }
    true
}

/// Returns the kinds of request that have the wrong outcome.
async fn check(caller: Caller, change: Change, keeps_access: bool) -> Vec<&'static str> {
    let dir = tempfile::tempdir().unwrap();
    let [alice, operator] = [SECRET, OPERATOR].map(|secret| hash(&secret.parse().unwrap()));
    let settings = format!(
        "{PLAIN_PORT}api.access=all\nadministrators=alice:{alice},operator:{operator}\n\
         {SUPER_DIGEST}=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n"
    );
    let server = TestServer::start(dir.path(), 89, &settings).await;
    let operator = connect(&server, OPERATOR).await;
    // A former super user is still a client, which only an ACL keeps out.
    let acl = match caller {
        Caller::SuperUser => vec![Acl::new(31, "ip", "127.0.0.99")],
        _ => open().to_vec(),
    };
    for path in ["/streamed", "/polled", "/written"] {
        create(&operator, path, "early", &acl).await;
    }
    let token = AdminToken::read(dir.path()).unwrap().secret.reveal();
    let (login, host) = match caller {
        Caller::Anonymous => (String::new(), 2),
        Caller::User => (OWNER_HEADER.to_owned(), 2),
        Caller::SuperUser => ("Authorization: digest super:secret\r\n".to_owned(), 2),
        Caller::Administrator => (format!("Authorization: Bearer {SECRET}\r\n"), 2),
        Caller::LocalAdministrator => (format!("Authorization: Bearer {token}\r\n"), 1),
    };
    let begin = async |request: &str, header: &str| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, host], 0).into()).unwrap();
        let mut stream = socket.connect(server.http).await.unwrap();
        let head = format!(
            "{request} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{login}{header}\r\n",
            server.http
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream
    };
    let mut changes = begin("GET /v1/changes", "").await;
    let mut states = begin("GET /v1/nodes/streamed", "Accept: text/event-stream\r\n").await;
    let mut poll = begin("GET /v1/nodes/polled?wait=0", "").await;
    let mut write = begin(
        "PUT /v1/nodes/written",
        "Expect: 100-continue\r\nContent-Length: 1\r\n",
    )
    .await;
    assert!(receives(&mut changes, "event: ").await && receives(&mut states, "early").await);
    assert!(receives(&mut write, "100 Continue").await);
    while !server
        .get(
            "/commands/watches_by_path",
            &format!("Authorization: Bearer {token}\r\n"),
        )
        .await
        .contains("/polled")
    {
        sleep(Duration::from_millis(5)).await;
    }

    change.make(&server, &operator, dir.path()).await;
    for path in ["/streamed", "/polled"] {
        operator.set(path, LATE.as_bytes(), None).await.unwrap();
    }
    write.write_all(b"x").await.unwrap();
    let outcomes = [
        ("change stream", receives(&mut changes, LATE).await),
        ("node stream", receives(&mut states, LATE).await),
        ("long poll", receives(&mut poll, LATE).await),
        ("write", receives(&mut write, "200 OK").await),
        (
            "new request",
            receives(&mut begin("GET /v1/nodes/polled", "").await, LATE).await,
        ),
    ];
    drop((changes, states));
    server.stop().await;
    let wrong = outcomes
        .into_iter()
        .filter(|(_, is_served)| *is_served != keeps_access);
    wrong.map(|(kind, _)| kind).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_request_has_the_access_of_a_new_one() {
    let mut failures = Vec::new();
    for &(caller, change, keeps_access) in CASES {
        let wrong = timeout(DEADLINE, check(caller, change, keeps_access)).await;
        if wrong != Ok(Vec::new()) {
            failures.push(format!("{caller:?} after {change:?}: {wrong:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Starts a server with two administrators, and returns the operator's session.
async fn start_with_administrators(dir: &Path, host: u8) -> (TestServer, Client) {
    let [alice, operator] = [SECRET, OPERATOR].map(|secret| hash(&secret.parse().unwrap()));
    let settings = format!("{PLAIN_PORT}administrators=alice:{alice},operator:{operator}\n");
    let server = TestServer::start(dir, host, &settings).await;
    let operator = connect(&server, OPERATOR).await;
    (server, operator)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_control_request_that_is_completed_after_a_revocation_is_denied() {
    let dir = tempfile::tempdir().unwrap();
    let (server, operator) = start_with_administrators(dir.path(), 91).await;
    for (change, status) in [
        (Change::Block("sasl:bob"), "ok "),
        (Change::Revoke, "denied "),
    ] {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_send_buffer_size(64 << 10).unwrap();
        let mut stream = socket.connect(server.clients).await.unwrap();
        stream.write_all(CONTROL_WORD).await.unwrap();
        assert!(receives(&mut stream, "\n").await);
        // This exceeds the socket buffers, and the server reads it only after it has accepted the secret.
        let head = format!("{SECRET} listSessions {}", " ".repeat(1_000_000));
        stream.write_all(head.as_bytes()).await.unwrap();
        change.make(&server, &operator, dir.path()).await;
        stream.write_all(b"{}\n").await.unwrap();
        assert!(receives(&mut stream, status).await, "{change:?}");
    }
    server.stop().await;
}
