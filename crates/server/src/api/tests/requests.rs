//! Request bodies, error messages and the views that span the ensemble.

use super::*;
use zooid_client::acl::open;
use zooid_model::api::Problem;
use zooid_model::api::metrics::MetricsHistory;
use zooid_model::api::recipes::Recipes;
use zooid_model::api::sessions::Sessions;

/// Returns the status and the `detail` of a request. The detail is empty on success.
async fn write(server: &TestServer, method: &str, target: &str, body: &str) -> (u16, String) {
    let request = Request {
        method,
        body,
        ..Request::get(target, "")
    };
    let response = server.send(&request).await.unwrap();
    let problem = serde_json::from_str::<Problem>(&response.body);
    (
        response.status,
        problem.map(|problem| problem.detail).unwrap_or_default(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn json_bodies_are_strict_about_keys_and_need_a_declared_encoding() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 140, PLAIN_PORT).await;
    server.owner(None).await.close().await;
    let acl = r#""acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]"#;
    let multi = r#"[{"op":"check","path":"/"}]"#;
    let update = format!("{{{acl}}}");
    for (method, target, body) in [("POST", "/v1/multi", multi), ("PUT", "/v1/acl", &update)] {
        let marked = write(&server, method, target, &format!("\u{feff}{body}")).await;
        assert_eq!(marked, (200, String::new()));
        let utf16 = String::from_iter(body.chars().flat_map(|ascii| [ascii, '\0']));
        let refused = write(&server, method, target, &utf16).await;
        assert!(
            refused.0 == 400 && refused.1.contains("UTF-16"),
            "{refused:?}"
        );
    }
    let before = server.json("/v1/acl", "").await;
    for (key, status, named) in [("aversion", 412, "version"), ("version", 400, "`version`")] {
        let update = format!("{{{acl},\"{key}\":99}}");
        let refused = write(&server, "PUT", "/v1/acl", &update).await;
        assert!(
            refused.0 == status && refused.1.contains(named),
            "{refused:?}"
        );
    }
    assert_eq!(server.json("/v1/acl", "").await, before);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_create_names_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 141, PLAIN_PORT).await;
    server.owner(None).await.close().await;
    let orphan = r#"[{"op":"check","path":"/"},{"op":"create","path":"/x/y/z"}]"#;
    let ttl = r#"[{"op":"create","path":"/t","ttl":"1m"}]"#;
    for (target, body, status, cause) in [
        ("/v1/nodes/x/y/z", "", 404, "the parent /x/y does not exist"),
        ("/v1/multi", orphan, 404, "the parent /x/y does not exist"),
        ("/v1/nodes/t?ttl=1m", "", 501, "extendedTypesEnabled=true"),
        ("/v1/multi", ttl, 501, "extendedTypesEnabled=true"),
    ] {
        let refused = write(&server, "POST", target, body).await;
        assert!(
            refused.0 == status && refused.1.contains(cause),
            "{target}: {refused:?}"
        );
    }
    server.stop().await;

    let settings = format!("{PLAIN_PORT}extendedTypesEnabled=true\n");
    let server = TestServer::start(dir.path(), 141, &settings).await;
    server.owner(None).await.close().await;
    assert_eq!(write(&server, "POST", "/v1/multi", ttl).await.0, 200);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_history_uses_the_names_of_the_metrics_page() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 142, PLAIN_PORT).await;
    server.owner(None).await.close().await;
    let history = eventually(async || {
        let text = server.get("/v1/metrics/history", "").await;
        Some(serde_json::from_str::<MetricsHistory>(&text).unwrap())
            .filter(|found| !found.samples.is_empty())
    });
    let series = history.await.series;
    let page = server.get("/metrics", "").await;
    assert!(
        series
            .iter()
            .any(|one| one.name == "request_seconds_bucket")
    );
    for one in series {
        assert!(page.contains(&format!("\n{}", one.name)), "{one:?}");
    }
    server.stop().await;
}

async fn eventually<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = attempt().await {
            return value;
        }
        assert!(started.elapsed() < DEADLINE);
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ensemble_scope_adds_the_clients_of_members_that_publish_them() {
    let dir = tempfile::tempdir().unwrap();
    let ip = |id: u8| Ipv4Addr::new(127, 0, 0, 142 + id);
    let [client, quorum, election, http, other_http] = zooid_ports::free_ports();
    let line = |id| format!("server.{id}={0}:{quorum}:{election};{0}:{client}\n", ip(id));
    let members: String = (1..=4).map(line).collect();
    let mut servers = Vec::new();
    for (id, http, whitelist) in [
        (1, http, "srvr"),
        (2, other_http, "cons"),
        (3, http, "srvr"),
        (4, other_http, "srvr"),
    ] {
        let data = dir.path().join(id.to_string());
        std::fs::create_dir(&data).unwrap();
        std::fs::write(data.join("myid"), id.to_string()).unwrap();
        let settings =
            format!("{members}initLimit=30\nsyncLimit=30\n4lw.commands.whitelist={whitelist}\n");
        let [clients, http] = [client, http].map(|port| (ip(id), port).into());
        servers.push(TestServer::start_at(&data, clients, http, &settings).await);
    }
    let mut clients = Vec::new();
    for server in &servers {
        clients.push(server.owner(None).await);
    }
    create(&clients[0], "/lock", "", &open()).await;
    for (client, acl) in [(&clients[1], &open()[..]), (&clients[2], &private())] {
        let node = client.create(
            "/lock/lock-",
            &b""[..],
            acl,
            CreateMode::EphemeralSequential,
        );
        node.await.unwrap();
    }
    clients[0].sync("/").await.unwrap();

    let located = |page: &Sessions| -> Vec<_> {
        let found = clients.iter().map(|client| {
            let session = page
                .sessions
                .iter()
                .find(|one| one.session.0 == client.credentials().id)?;
            session.client.as_ref().and(session.member)
        });
        found.collect()
    };
    let get = async |target| servers[0].get(target, "").await;
    let local: Sessions = serde_json::from_str(&get("/v1/sessions").await).unwrap();
    assert_eq!(located(&local), [Some(1), None, None, None]);
    // A busy machine can exceed the query timeout, which the response then reports.
    eventually(async || {
        let page: Sessions =
            serde_json::from_str(&get("/v1/sessions?scope=ensemble").await).unwrap();
        let [missing] = &page.unavailable[..] else {
            return None;
        };
        assert_eq!(missing.member, 4);
        assert_eq!(located(&page), [Some(1), Some(2), Some(3), None]);
        missing
            .reason
            .contains("4lw.commands.whitelist")
            .then_some(())
    })
    .await;
    eventually(async || {
        let found: Recipes =
            serde_json::from_str(&get("/v1/recipes?scope=ensemble").await).unwrap();
        let members = &found.recipes[0].members;
        assert_eq!(members[1].client, None, "the ACL hides this participant");
        members[0].client.clone().flatten()
    })
    .await;
    for client in clients {
        client.close().await;
    }
    for server in servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_size_limits_a_multi() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 149, PLAIN_PORT).await;
    server.owner(None).await.close().await;
    let creates = (0..10_001).map(|name| format!(r#"{{"op":"create","path":"/{name}"}}"#));
    let body = format!("[{}]", creates.collect::<Vec<_>>().join(","));
    assert_eq!(
        write(&server, "POST", "/v1/multi", &body).await,
        (200, String::new())
    );
    server.get("/v1/nodes/10000", "").await;
    server.stop().await;
}
