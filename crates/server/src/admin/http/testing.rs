//! Tests the HTTP routes against a server without client sockets.

use super::{LARGE_LISTING_ENTRIES, LARGE_LISTING_INTERVAL, router};
use crate::admin::testing::{server, server_with};
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use tower_service::Service;
use zooid_config::Config;
use zooid_http::{Caller, axum};
use zooid_node::auth::digest_of;
use zooid_proto::records::{Acl, Id, perms};
use zooid_proto::txn::{CreateTxn, SetAclTxn, Txn, TxnHeader};
use zooid_runtime::Server;
use zooid_runtime::settings::log_level::{self, LogLevel};
use zooid_tree::Mode;

struct TestRequest {
    method: &'static str,
    headers: Vec<(&'static str, String)>,
    foreign: Option<&'static str>,
    from: IpAddr,
    body: &'static str,
}

fn with(headers: &[(&'static str, &str)]) -> TestRequest {
    let headers = headers
        .iter()
        .map(|(name, value)| (*name, (*value).to_owned()));
    TestRequest {
        method: "GET",
        headers: headers.collect(),
        foreign: None,
        from: [127, 0, 0, 1].into(),
        body: "",
    }
}

async fn ask(server: &Arc<Server>, path: &str, asked: TestRequest) -> (StatusCode, String) {
    let mut request = Request::builder().method(asked.method).uri(path);
    for (name, value) in asked.headers {
        request = request.header(name, value);
    }
    let caller = Caller {
        address: (asked.from, 9).into(),
        has_tls: false,
        identities: Arc::new([]),
        foreign: asked.foreign,
    };
    let body = Body::from(asked.body);
    let request = request.extension(caller).body(body).unwrap();
    let reply = router(server.clone()).call(request).await.unwrap();
    let status = reply.status();
    let body = to_bytes(reply.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}

/// Replaces the root's ACL.
fn protect(server: &Server, list: &[(i32, &'static str, String)]) {
    set_acl(server, "/", list);
}

fn set_acl(server: &Server, path: &str, list: &[(i32, &'static str, String)]) {
    let acl = list.iter().map(|(perms, scheme, id)| Acl {
        perms: *perms,
        id: Id {
            scheme: Some((*scheme).into()),
            id: Some(id.clone().into()),
        },
    });
    let txn = Txn::SetAcl(SetAclTxn {
        path: path.into(),
        acl: Some(acl.collect()),
        version: 1,
    });
    apply(server, &txn);
}

fn apply(server: &Server, txn: &Txn<'_>) {
    let header = TxnHeader {
        client_id: 1,
        cxid: 1,
        zxid: 1,
        time_ms: 1,
        kind: txn.kind(),
    };
    server.shared.tree.write().apply(&header, txn, &mut ());
}

fn digest(server: &Server, text: &str) -> String {
    digest_of(server.shared.settings().digest_algorithm, text)
}

#[tokio::test]
async fn cve_2025_58457_one_right_is_not_enough_for_all_data() {
    let server = server(&["srvr"]);
    let [one, all] = ["one:pw", "all:pw"].map(|user| digest(&server, user));
    protect(
        &server,
        &[(perms::READ, "digest", one), (perms::ALL, "digest", all)],
    );
    let status = async |header: &str| {
        let (status, _) = ask(
            &server,
            "/commands/snapshot",
            with(&[("authorization", header)]),
        )
        .await;
        status
    };
    assert_eq!(status("digest one:pw").await, StatusCode::FORBIDDEN);
    assert_eq!(status("digest all:other").await, StatusCode::FORBIDDEN);
    // An authorized request fails later, because this server has no data directory.
    let let_in = StatusCode::INTERNAL_SERVER_ERROR;
    assert_eq!(status("digest all:pw").await, let_in);
    // This is the header that `curl -u` sends.
    assert_eq!(status("Basic YWxsOnB3").await, let_in);
    assert_eq!(status("Basic all:pw").await, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn mandatory_authentication_applies_to_http_readers() {
    let mut config = Config::default_standalone();
    config.settings.enforced_schemes = vec!["digest".to_owned()];
    let server = server_with(config, Path::new("missing"));
    for path in ["/v1/sessions", "/v1/recipes", "/v1/history/zookeeper"] {
        let (status, why) = ask(&server, path, with(&[])).await;
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{path}: {why}");
    }
    let user = with(&[("authorization", "digest a:b")]);
    assert_eq!(ask(&server, "/v1/recipes", user).await.0, StatusCode::OK);
}

#[tokio::test]
async fn world_permissions_apply_only_to_local_callers() {
    let server = server(&["srvr"]);
    let status = async |from: [u8; 4], user: &str, more: &[(&'static str, &str)]| {
        let header = format!("digest {user}");
        let headers = [&[("authorization", &*header)], more].concat();
        let from = from.into();
        let asked = TestRequest {
            from,
            ..with(&headers)
        };
        ask(&server, "/commands/snapshot", asked).await
    };
    let (here, there) = ([127, 0, 0, 1], [10, 0, 0, 7]);
    // An authorized request fails later, because this server has no data directory.
    let let_in = StatusCode::INTERNAL_SERVER_ERROR;
    assert_eq!(status(here, "a:b", &[]).await.0, let_in);
    let (refused, why) = status(there, "a:b", &[]).await;
    assert_eq!(refused, StatusCode::FORBIDDEN);
    assert!(why.contains("world:anyone"), "{why}");
    for name in ["x-forwarded-for", "x-forwarded-proto", "x-real-ip", "via"] {
        let forwarded = [(name, "127.0.0.1")];
        assert_eq!(status(here, "a:b", &forwarded).await.0, refused, "{name}");
    }
    // A service mesh sidecar forwards remote requests from this address.
    assert_eq!(status([127, 0, 0, 6], "a:b", &[]).await.0, refused);

    let admin = digest(&server, "admin:pw");
    let open_acl = (perms::ALL, "world", "anyone".to_owned());
    protect(&server, &[open_acl, (perms::ALL, "digest", admin)]);
    assert_eq!(status(there, "a:b", &[]).await.0, refused);
    assert_eq!(status(there, "admin:pw", &[]).await.0, let_in);
}

/// Whether a local caller may take a snapshot. It must have the same right to the other restricted routes.
async fn is_authorized(server: &Arc<Server>, user: &str) -> bool {
    let mut verdicts = Vec::new();
    for (method, path) in [
        ("GET", "/commands/snapshot"),
        // The method is checked after the caller.
        ("GET", "/commands/restore"),
        ("GET", "/commands/shed_connections"),
        ("POST", "/loglevel"),
    ] {
        let asked = TestRequest {
            method,
            body: "loud",
            ..with(&[("authorization", &format!("digest {user}"))])
        };
        verdicts.push(ask(server, path, asked).await.0 != StatusCode::FORBIDDEN);
    }
    assert_eq!(verdicts, [verdicts[0]; 4]);
    verdicts[0]
}

#[tokio::test]
async fn an_open_root_grants_nothing_while_an_acl_protects_a_node() {
    let server = server(&["srvr"]);
    let world = |perms| (perms, "world", "anyone".to_owned());
    let admin = (perms::ALL, "digest", digest(&server, "admin:pw"));
    let create = Txn::Create(CreateTxn {
        path: "/app".into(),
        data: None,
        acl: None,
        ephemeral: false,
        parent_cversion: -1,
    });
    apply(&server, &create);
    set_acl(&server, "/zookeeper/quota", std::slice::from_ref(&admin));
    for (acl, is_open) in [
        (vec![admin.clone()], false),
        (vec![world(perms::READ)], false),
        (vec![world(perms::ALL), admin.clone()], true),
    ] {
        set_acl(&server, "/app", &acl);
        assert_eq!(is_authorized(&server, "a:b").await, is_open, "{acl:?}");
    }

    set_acl(&server, "/app", &[world(perms::READ)]);
    let writer = (perms::ALL & !perms::READ, "digest", admin.2.clone());
    for root in [[world(perms::ALL), admin], [world(perms::READ), writer]] {
        protect(&server, &root);
        assert!(is_authorized(&server, "admin:pw").await, "{root:?}");
        assert!(!is_authorized(&server, "a:b").await, "{root:?}");
    }
}

#[tokio::test]
async fn an_open_root_grants_nothing_while_clients_need_a_login() {
    for skip_acl in [false, true] {
        let mut config = Config::default_standalone();
        config.settings.enforced_schemes = vec!["sasl".to_owned()];
        config.settings.skip_acl = skip_acl;
        let server = server_with(config, Path::new("missing"));
        let admin = (perms::ALL, "digest", digest(&server, "admin:pw"));
        protect(
            &server,
            &[(perms::ALL, "world", "anyone".to_owned()), admin],
        );
        assert!(!is_authorized(&server, "a:b").await);
        assert!(is_authorized(&server, "admin:pw").await);
    }
}

#[tokio::test]
async fn cve_2024_51504_a_header_is_no_address() {
    let open = server(&["srvr"]);
    protect(&open, &[(perms::ALL, "ip", "10.0.0.7".to_owned())]);
    let forged = [("authorization", "ip"), ("x-forwarded-for", "10.0.0.7")];
    let (status, _) = ask(&open, "/commands/snapshot", with(&forged)).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn rejections_use_the_messages_of_java() {
    let server = server(&["srvr"]);
    for (path, headers, status, error) in [
        ("/commands/nope", &[][..], 200, "Unknown command: nope"),
        ("/commands/Ruok", &[], 200, "Unknown command: Ruok"),
        (
            "/commands/snap",
            &[],
            401,
            "Auth info is missing for the command",
        ),
        (
            "/commands/snap",
            &[("authorization", "Digest a:b")],
            401,
            "Not authenticated",
        ),
        (
            "/commands/snap",
            &[("authorization", "digest")],
            401,
            "Not authenticated",
        ),
        (
            "/commands/snap",
            &[("authorization", "digest a:b c")],
            401,
            "Not authenticated",
        ),
        (
            "/commands/snap",
            &[("authorization", "x509")],
            401,
            "Not authenticated",
        ),
    ] {
        let (found, text) = ask(&server, path, with(headers)).await;
        let name = path.rsplit('/').next().unwrap();
        let expected = format!("{{\n  \"command\" : \"{name}\",\n  \"error\" : \"{error}\"\n}}");
        assert_eq!(
            (found.as_u16(), text),
            (status, expected),
            "{path} {headers:?}"
        );
    }
    server.shared.stop_serving();
    let (status, text) = ask(&server, "/commands/mntr", with(&[])).await;
    assert_eq!(status, StatusCode::OK);
    assert!(text.contains("not currently serving requests"), "{text}");
    assert_eq!(
        ask(&server, "/readyz", with(&[])).await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    assert!(
        ask(&server, "/commands/envi", with(&[]))
            .await
            .1
            .contains("\"error\" : null")
    );
}

#[tokio::test]
async fn methods_and_foreign_pages() {
    let server = server(&["srvr"]);
    let by = |method, foreign| TestRequest {
        method,
        foreign,
        ..with(&[])
    };
    for (method, path, foreign, status) in [
        ("POST", "/commands/ruok", None, 405),
        ("PUT", "/commands/ruok", None, 405),
        ("OPTIONS", "/commands/ruok", None, 200),
        ("GET", "/other", None, 404),
        ("GET", "/commandsx", None, 404),
        ("GET", "/commands/srst", None, 200),
        ("GET", "/commands/srst", Some("foreign"), 403),
        ("GET", "/commands/srvr", Some("foreign"), 200),
    ] {
        let found = ask(&server, path, by(method, foreign)).await.0;
        assert_eq!(found.as_u16(), status, "{method} {path} {foreign:?}");
    }
    let (_, list) = ask(&server, "/commands", with(&[])).await;
    assert!(list.starts_with("<a href=\"/commands/configuration\">configuration</a>\n<br/>\n"));
    assert_eq!(list.lines().count(), 58);
}

#[tokio::test]
async fn large_listings_are_served_with_a_pause_between_them() {
    let server = server(&["srvr"]);
    for path in 0..=LARGE_LISTING_ENTRIES {
        let mut watches = server.shared.watches.lock();
        watches.add(1, &format!("/{path}"), Mode::StdData);
    }
    let (mut router, started) = (router(server), std::time::Instant::now());
    for path in ["/commands/watches", "/commands/wchp"] {
        let caller = Caller {
            address: ([127, 0, 0, 1], 9).into(),
            has_tls: false,
            identities: Arc::new([]),
            foreign: None,
        };
        let request = Request::get(path).extension(caller).body(Body::empty());
        let reply = router.call(request.unwrap()).await.unwrap();
        assert_eq!(reply.status(), StatusCode::OK);
    }
    assert!(started.elapsed() >= LARGE_LISTING_INTERVAL);
}

#[tokio::test]
async fn a_few_very_long_watched_paths_are_not_copied() {
    let server = server(&["srvr"]);
    let path = format!("/{}", "a".repeat(1 << 20));
    for connection in 0..65 {
        let mut watches = server.shared.watches.lock();
        watches.add(connection, &path, Mode::StdData);
    }
    for path in ["/commands/watches", "/commands/watches_by_path"] {
        let (status, text) = ask(&server, path, with(&[])).await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{text}");
    }
}

struct MockLogLevel(Mutex<String>);

impl LogLevel for MockLogLevel {
    fn get(&self) -> String {
        self.0.lock().clone()
    }

    fn set(&self, text: &str) -> Result<(), String> {
        if text == "loud" {
            return Err("no such level".to_owned());
        }
        *self.0.lock() = text.to_owned();
        Ok(())
    }
}

#[tokio::test]
async fn only_administrators_set_the_log_level() {
    log_level::control(Box::new(MockLogLevel(Mutex::new("info".to_owned()))));
    let server = server(&["srvr"]);
    let set = async |body, headers: &[(&'static str, &str)]| {
        let method = "POST";
        let asked = TestRequest {
            method,
            body,
            ..with(headers)
        };
        let (status, text) = ask(&server, "/loglevel", asked).await;
        (status.as_u16(), text)
    };
    let user = [("authorization", "digest a:b")];
    assert_eq!(set("debug", &[]).await.0, 401);
    let shown = ask(&server, "/loglevel", with(&[])).await;
    assert_eq!(shown, (StatusCode::OK, "info\n".to_owned()));
    assert_eq!(set(" debug\n", &user).await, (200, "debug\n".to_owned()));
    assert_eq!(
        set("loud", &user).await,
        (400, "no such level\n".to_owned())
    );
    let shown = ask(&server, "/loglevel", with(&[])).await;
    assert_eq!(shown.1, "debug\n");
}

#[tokio::test]
async fn the_data_api_answers_only_who_is_here() {
    let server = server(&["srvr"]);
    let status = async |asked| ask(&server, "/v1/recipes?prefix=", asked).await;
    let basic = |value| with(&[("authorization", value)]);
    // The credentials are "a:b". `digest` accepts any.
    assert_eq!(status(basic("Basic YTpi")).await.0, StatusCode::OK);
    assert_eq!(status(with(&[])).await.0, StatusCode::OK);
    assert_eq!(status(basic("Basic ???")).await.0, StatusCode::UNAUTHORIZED);
    for asked in [
        TestRequest {
            from: [10, 0, 0, 7].into(),
            ..with(&[])
        },
        TestRequest {
            foreign: Some("foreign"),
            ..with(&[])
        },
        with(&[("x-envoy-peer-metadata-id", "sidecar")]),
    ] {
        let (refused, why) = status(asked).await;
        assert_eq!(refused, StatusCode::FORBIDDEN, "{why}");
        assert!(why.contains("\"detail\":"), "{why}");
    }
}
