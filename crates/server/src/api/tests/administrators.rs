//! The part of the authorization matrix that covers control requests and stored credentials.

use super::*;
use bytes::BytesMut;
use zooid_client::{ErrorCode, Stream, Tls};
use zooid_node::administrators::hash;
use zooid_node::limit_rules::Rule;
use zooid_proto::admin::{CONTROL_GREETING, CONTROL_WORD};
use zooid_proto::reserved::{ADMINISTRATORS, LIMITS};
use zooid_runtime::control::OPERATIONS;
use zooid_runtime::security::admin_token::AdminToken;

/// The secret of a configured administrator.
pub(super) const SECRET: &str = "000102030405060708090a0b0c0d0e0f";
pub(super) const UNKNOWN: &str = "ffffffffffffffffffffffffffffffff";

pub(super) fn setting() -> String {
    format!("administrators=alice:{}\n", hash(&SECRET.parse().unwrap()))
}

/// Sends a control request from `127.0.0.host`, and returns the status and the body of the reply.
pub(super) async fn control(
    server: &TestServer,
    tls: Option<&Tls>,
    host: u8,
    line: String,
) -> (String, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, host], 0).into()).unwrap();
    let socket = socket.connect(server.clients).await.unwrap();
    let mut stream = Stream::new(socket, tls, &server.clients.to_string())
        .await
        .unwrap();
    let mut ask = async |mut bytes: Vec<u8>| {
        let mut reply = BytesMut::new();
        stream.send(&mut bytes).unwrap();
        while !reply.ends_with(b"\n") {
            assert_ne!(stream.receive(&mut reply).await.unwrap(), 0);
        }
        reply
    };
    assert_eq!(ask(CONTROL_WORD.into()).await, CONTROL_GREETING);
    let reply = ask(line.into()).await;
    let (status, body) = str::from_utf8(&reply).unwrap().split_once(' ').unwrap();
    (status.to_owned(), body.to_owned())
}

pub(super) async fn check(server: &TestServer, data_dir: &Path, context: Option<Context>) {
    let tls = context.clone().map(Tls::from);
    let status = async |secret: &str, host, request: &str| {
        control(server, tls.as_ref(), host, format!("{secret} {request}\n"))
            .await
            .0
    };
    let token = AdminToken::read(data_dir).unwrap().secret.reveal();
    let public_hash = hash(&SECRET.parse().unwrap());
    // The body is invalid, so an authorized request is refused and changes nothing.
    for name in OPERATIONS {
        for (secret, host, expected) in [
            (SECRET, 2, "refused"),
            (&token, 1, "refused"),
            (&token, 2, "denied"),
            (UNKNOWN, 1, "denied"),
            (&public_hash, 1, "denied"),
        ] {
            assert_eq!(
                status(secret, host, &format!("{name} ?")).await,
                expected,
                "{name} {secret} {host}"
            );
        }
    }
    assert_eq!(status(SECRET, 2, "unknown {}").await, "unsupported");

    let security = Security {
        tls: tls.clone(),
        login: None,
    }
    .with_administrator(SECRET.parse().unwrap());
    let admin = Client::connect_secure(&server.clients.to_string(), Options::default(), &security)
        .await
        .unwrap();
    let user = server.owner(context.as_ref()).await;
    let path = format!("{ADMINISTRATORS}/{}", hash(&UNKNOWN.parse().unwrap()));
    let (guarded, open, grant) = (Rule::acl(), zooid_client::acl::open(), "format=1 name=bob");
    create(&admin, ADMINISTRATORS, "", &guarded).await;
    let planted = user
        .create(&path, grant.as_bytes(), &guarded, CreateMode::Persistent)
        .await;
    assert_eq!(planted.unwrap_err().code(), Some(ErrorCode::NoAuth));
    for (data, expected) in [
        (grant, "ok"),
        ("format=1 name=bob for_ms=3600000", "ok"),
        ("format=1 name=bob for_ms=0", "denied"),
        ("format=2 name=bob", "denied"),
    ] {
        create(&admin, &path, data, &guarded).await;
        let changed = admin.set_acl(&path, &open, None).await;
        assert_eq!(changed.unwrap_err().code(), Some(ErrorCode::NoAuth));
        assert_eq!(
            status(UNKNOWN, 2, "listSessions {}").await,
            expected,
            "{data}"
        );
        admin.delete(&path, None).await.unwrap();
    }

    let root = server
        .connect(context.as_ref(), Some("super:secret"))
        .await
        .unwrap();
    create(
        &root,
        &format!("{ADMINISTRATORS}/{public_hash}"),
        "format=1 revoked",
        &guarded,
    )
    .await;
    assert_eq!(status(SECRET, 2, "listSessions {}").await, "denied");
    assert!(
        admin.get("/private").await.is_err(),
        "an open session outlives its credential"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_lets_an_administrator_change_a_guarded_node() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 90, &(setting() + PLAIN_PORT)).await;
    let (admin, acl) = (connect(&server, SECRET).await, Rule::acl());
    let headers = &format!("Authorization: Bearer {SECRET}\r\n");
    let guarded = r#"[{"scheme":"world","id":"anyone","permissions":"r"},{"scheme":"super","id":"","permissions":"r"}]"#;
    let open = r#"[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]"#;
    for (parent, data) in [
        (ADMINISTRATORS, "format=1 name=bob"),
        (LIMITS, "format=1 block"),
    ] {
        let path = format!("{parent}/sasl:bob");
        create(&admin, parent, "", &acl).await;
        create(&admin, &path, data, &acl).await;
        let delete = format!(r#"{{"op":"delete","path":"{path}"}}"#);
        let recreate = format!(r#"{{"op":"create","path":"{path}","acl":{guarded}}}"#);
        for (method, target, body) in [
            ("PUT", format!("/v1/nodes{path}"), "x"),
            ("PUT", format!("/v1/acl{path}"), open),
            ("PUT", format!("/v1/acl{parent}"), open),
            ("POST", format!("/v1/nodes{path}/child"), ""),
            ("DELETE", format!("/v1/nodes{path}"), ""),
            ("DELETE", format!("/v1/nodes{parent}?recursive=true"), ""),
            ("POST", "/v1/multi".to_owned(), &format!("[{delete}]")),
            (
                "POST",
                "/v1/multi".to_owned(),
                &format!("[{delete},{recreate}]"),
            ),
        ] {
            let request = Request {
                method,
                body,
                ..Request::get(&target, headers)
            };
            let response = server.send(&request).await.unwrap();
            assert_eq!(
                response.status, 403,
                "{method} {target} {body}: {}",
                response.body
            );
        }
    }
    server.stop().await;
}

/// Opens an administrator's session on a plaintext port.
pub(super) async fn connect(server: &TestServer, secret: &str) -> Client {
    let security = Security::default().with_administrator(secret.parse().unwrap());
    let address = server.clients.to_string();
    Client::connect_secure(&address, Options::default(), &security)
        .await
        .unwrap()
}
