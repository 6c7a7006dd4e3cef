//! Entity tags and conditional requests.

use super::*;

const OPEN: &str = r#"[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]"#;

impl Fixture {
    fn status(&self, request: &str, headers: &[&str]) -> u16 {
        let body = if request.starts_with("PUT") { OPEN } else { "" };
        self.ask(request, headers, body).status
    }

    fn tag(&self, request: &str) -> String {
        self.ask(request, &[], "").etag()
    }
}

#[test]
fn the_tag_of_a_deleted_node_does_not_match_its_successor() {
    let fixture = Fixture::start();
    let stale = fixture.ask("POST /v1/nodes/a", &[], "first").etag();
    let stale_acl = fixture.tag("GET /v1/acl/a");
    assert_eq!(fixture.status("DELETE /v1/nodes/a", &[]), 200);
    fixture.create_empty(&["/a", "/a/child"]);
    let (fresh, fresh_acl) = (fixture.tag("GET /v1/nodes/a"), fixture.tag("GET /v1/acl/a"));
    let put = fixture.ask("PUT /v1/nodes/a", &[&format!("If-Match: {stale}")], "x");
    assert_eq!(
        (put.status, &put.json()["code"]),
        (412, &json!("BadVersion"))
    );
    for (request, stale, fresh) in [
        ("GET /v1/nodes/a", &stale, &fresh),
        ("PUT /v1/acl/a", &stale_acl, &fresh_acl),
        ("DELETE /v1/nodes/a?recursive=true", &stale, &fresh),
    ] {
        for (tag, status) in [(stale, 412), (fresh, 200)] {
            let header = format!("If-Match: {tag}");
            assert_eq!(fixture.status(request, &[&header]), status, "{request}");
        }
    }
}

#[test]
fn conditions_follow_rfc_9110() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    // TAG and VERSION stand for the current ones, and | separates header lines.
    for (headers, get, put) in [
        ("If-Match: TAG", 200, 200),
        ("If-Match: \"a,b\", TAG", 200, 200),
        ("If-Match: \"other\"|If-Match: TAG", 200, 200),
        ("If-Match: \"other\", \"999\"", 412, 412),
        ("If-Match: W/TAG", 412, 412),
        ("If-Match: *", 200, 200),
        ("If-Match: \"VERSION\"", 200, 200),
        ("If-Match: W/\"VERSION\"", 200, 200),
        ("If-Match: VERSION", 200, 200),
        ("If-Match: three", 400, 400),
        ("If-None-Match: *", 304, 412),
        ("If-None-Match: \"other\", W/TAG", 304, 412),
        ("If-None-Match: \"other\"", 200, 200),
        ("If-Match: TAG|If-None-Match: TAG", 304, 412),
        ("If-Match: \"other\"|If-None-Match: TAG", 412, 412),
    ] {
        let now = fixture.ask("GET /v1/nodes/a", &[], "");
        let version = now.json()["stat"]["version"].to_string();
        let headers = headers
            .replace("TAG", &now.etag())
            .replace("VERSION", &version);
        let headers: Vec<&str> = headers.split('|').collect();
        let got = ["GET /v1/nodes/a", "PUT /v1/nodes/a"].map(|it| fixture.status(it, &headers));
        assert_eq!(got, [get, put], "{headers:?}");
        let is_written = fixture.tag("GET /v1/nodes/a") != now.etag();
        assert_eq!(is_written, put == 200, "{headers:?}");
    }
    assert_eq!(fixture.status("PUT /v1/nodes/b", &["If-Match: \"x\""]), 404);
    assert_eq!(fixture.status("POST /v1/nodes/b", &["If-Match: *"]), 412);
    assert_eq!(
        fixture.status("POST /v1/nodes/b", &["If-None-Match: *"]),
        201
    );
}

#[test]
fn conditions_need_no_read_permission_and_reveal_nothing() {
    let fixture = Fixture::start();
    for (permissions, matching, other) in [("w", 200, 412), ("c", 403, 403)] {
        let request = format!("PUT /v1/nodes/{permissions}");
        let tag = fixture.tag(&request.replace("PUT", "POST"));
        let acl = OPEN.replace("cdrwa", permissions);
        let set = fixture.ask(&request.replace("nodes", "acl"), &[], &acl);
        assert_eq!(set.status, 200);
        assert_eq!(fixture.status(&request, &["If-Match: \"x\""]), other);
        assert_eq!(
            fixture.status(&request, &[&format!("If-Match: {tag}")]),
            matching
        );
    }
}

#[test]
fn no_key_of_an_acl_body_is_ignored() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    let put = |body: &str| fixture.ask("PUT /v1/acl/a", &[], body);
    let read = fixture.ask("GET /v1/acl/a", &[], "").json().to_string();
    assert_eq!(put(&read).status, 200);
    assert_eq!(put(&read).status, 412, "its aversion is stale now");
    for (body, named) in [
        (format!(r#"{{"acl":{OPEN},"version":1}}"#), "`version`"),
        (format!(r#"{{"acl":{OPEN},"path":"/b"}}"#), "\"path\""),
        (OPEN.replace('}', r#","perms":1}"#), "`perms`"),
    ] {
        let reply = put(&body);
        assert_eq!(reply.status, 400, "{body}");
        let problem = reply.json();
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.contains(named), "{detail}");
    }
}
