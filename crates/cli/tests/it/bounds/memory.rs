//! Each request stays within its memory budget, whatever the body and the nodes hold.

use super::*;

/// Growth of the peak resident size that one request may cause, KiB: the budget in docs/reference/api.md.
const BUDGET_KIB: u64 = 32 << 10;

/// The memory that the server reserves for a multi of the largest size, KiB.
const LARGEST_MULTI_KIB: u64 = 64 << 10;

impl Fixture {
    fn peak_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.server.child.id()));
        let status = status.expect("the server is alive");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        number.expect("Linux reports the peak")
    }

    fn within_budget(&self, request: &str, body: &str, status: u16) -> Value {
        self.within(BUDGET_KIB, request, body, status)
    }

    fn within(&self, limit_kib: u64, request: &str, body: &str, status: u16) -> Value {
        let before = self.peak_kib();
        let reply = self.ask(request, &[], body);
        let growth = self.peak_kib().saturating_sub(before);
        println!("{request}: {growth} KiB");
        assert!(growth < limit_kib, "{request} took {growth} KiB");
        assert_eq!(reply.status, status, "{request}");
        reply.json()
    }
}

fn list(item: &str, count: usize) -> String {
    format!("[{}]", vec![item; count].join(","))
}

/// JSON of this size that is about a hundred times larger in parsed form.
fn dense(bytes: usize) -> String {
    list(r#"{"":0}"#, bytes / 7)
}

fn length(list: &Value) -> usize {
    list.as_array().expect("a list").len()
}

#[test]
fn a_multi_of_many_checks() {
    let body = list(r#"{"op":"check","path":"/"}"#, 38_000);
    let done = Fixture::start().within(LARGEST_MULTI_KIB, "POST /v1/multi", &body, 200);
    assert_eq!(length(&done["results"]), 38_000);
    let fixture = Fixture::start();
    let body = list(r#"{"op":"check","path":"/"}"#, 10_000);
    let done = fixture.within_budget("POST /v1/multi", &body, 200);
    assert_eq!(length(&done["results"]), 10_000);
    assert_eq!(done["results"][7], json!({ "op": "check", "path": "/" }));
}

#[test]
fn a_multi_with_the_longest_results() {
    let body = list(r#"{"op":"set","path":"/","data":""}"#, 10_000);
    let done = Fixture::start().within_budget("POST /v1/multi", &body, 200);
    assert_eq!(done["results"][9999]["stat"]["version"], 10_000);
}

#[test]
fn bodies_that_are_rejected() {
    let fixture = Fixture::start();
    let dense = dense(1_000_000);
    for (request, body) in [
        ("POST /v1/multi", dense.clone()),
        (
            "POST /v1/multi",
            format!(r#"[{{"op":"create","path":"/a","acl":{dense}}}]"#),
        ),
        ("PUT /v1/acl", format!(r#"{{"acl":{dense}}}"#)),
        ("PUT /v1/acl", dense),
    ] {
        fixture.within_budget(request, &body, 400);
    }
}

#[test]
fn service_records_with_dense_payloads() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a", "/b"]);
    let payload = dense(16_000);
    let record = format!(r#"{{"name":"web","id":"1","address":"a","port":1,"payload":{payload}}}"#);
    let paths = (0..240).map(|at| format!("/{}/{at}", ["a", "b"][at % 2]));
    fixture.create(paths.map(|path| (path, record.clone())));
    let one = fixture.within_budget("GET /v1/recipes?prefix=/a", "", 200);
    let service = &one["recipes"][0];
    assert_eq!(service["members"][0]["payload"].to_string(), payload);
    assert_eq!(length(&service["members"]), 100);
    assert_eq!(
        (&service["total"], &one["complete"]),
        (&json!(120), &json!(true))
    );
    let all = fixture.within_budget("GET /v1/recipes", "", 200);
    assert_eq!(all["complete"], false);
}

#[test]
fn link_states_with_dense_places() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/zooid", "/zooid/links"]);
    // The densest place that is parsed, and one that is not.
    let places = [dense(13_900), dense(65_000)];
    let state = |at: usize| format!(r#"{{"place":{}}}"#, places[at % 2]);
    fixture.create((0..100).map(|at| (format!("/zooid/links/{at}"), state(at))));
    let found = fixture.within_budget("GET /v1/links", "", 200);
    assert_eq!(found["links"][0]["place"].to_string(), places[0]);
    assert_eq!(found["links"][1]["name"], "1");
    assert_eq!(found["links"][1].get("place"), None);
    assert_eq!(found["complete"], false);
}

#[test]
fn a_recursive_delete_of_long_paths() {
    let fixture = Fixture::start();
    let parent = format!("/a/{}", "n".repeat(20_000));
    fixture.create_empty(&["/a", &parent]);
    fixture.create((0..1000).map(|at| (format!("{parent}/{at}"), String::new())));
    let request = "DELETE /v1/nodes/a?recursive=true&limit=10000";
    fixture.within_budget(request, "", 413);
    assert_eq!(fixture.ask("GET /v1/nodes/a", &[], "").status, 200);
}

#[test]
fn a_queue_longer_than_the_scan_is_incomplete() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/q"]);
    fixture.create(
        (0..200_001)
            .rev()
            .map(|at| (format!("/q/qn-{at:010}"), String::new())),
    );
    let found = fixture.within_budget("GET /v1/recipes?prefix=/q", "", 200);
    assert_eq!(found["complete"], false);
    assert_eq!(found["recipes"][0]["total"], 200_000);
    assert_eq!(
        found["recipes"][0]["members"][0]["node"],
        "/q/qn-0000000001"
    );
    let page = fixture.within_budget("GET /v1/children/q?limit=10000", "", 200);
    assert_eq!(page["next"], "qn-0000009999");
}

#[test]
fn a_page_of_long_names_is_cut_and_continues() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    let name = |at: usize| format!("{at:04}{}", "n".repeat(5000));
    fixture.create((0..500).map(|at| (format!("/a/{}", name(at)), String::new())));
    let first = fixture.within_budget("GET /v1/children/a?limit=1000", "", 200);
    let count = length(&first["children"]);
    assert_eq!(first["next"], name(count - 1));
    let request = format!("GET /v1/children/a?limit=1000&after={}", name(count - 1));
    let second = fixture.ask(&request, &[], "").json();
    assert_eq!(count + length(&second["children"]), 500);
}

impl Fixture {
    /// Every change with its previous value, and by how many KiB reading them raised the server's peak.
    fn changes_with_previous_values(&self, data: &str) -> (Vec<Value>, u64) {
        let before = self.peak_kib();
        let server = format!("--server 127.0.0.1:{}", self.http);
        let output = self.run(&format!(
            "changes {server} --from oldest --no-follow --json --before --data {data}"
        ));
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let changes = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        let changes = changes.map(|change| change.expect("a JSON line")).collect();
        (changes, self.peak_kib().saturating_sub(before))
    }
}

/// The stream's cache of 64 MiB, and as much again for its second tree and the events in flight.
const STREAM_BUDGET_KIB: u64 = 128 << 10;

#[test]
fn previous_values_of_many_small_transactions() {
    let fixture = Fixture::start();
    fixture.create([("/a".to_owned(), "x".repeat(1_000_000))]);
    let acl = r#"[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]"#;
    for _ in 0..400 {
        assert_eq!(fixture.ask("PUT /v1/acl/a", &[], acl).status, 200);
    }
    let (changes, growth) = fixture.changes_with_previous_values("none");
    assert_eq!(changes.len(), 401);
    assert!(growth < STREAM_BUDGET_KIB, "{growth} KiB");
}

#[test]
fn previous_values_of_one_large_transaction() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    // Zero bytes take six times their size in JSON.
    let zeros = "\0".repeat(1_000_000);
    for at in 0..20 {
        let reply = fixture.ask(&format!("POST /v1/nodes/a/{at}"), &[], &zeros);
        assert_eq!(reply.status, 201);
    }
    let reply = fixture.ask("DELETE /v1/nodes/a?recursive=true", &[], "");
    assert!(reply.status < 300, "{}", reply.head);
    let (changes, growth) = fixture.changes_with_previous_values("hash");
    let count = |key| {
        (changes.iter())
            .filter(|it| !it["before"][key].is_null())
            .count()
    };
    // Two of the values fit, and the empty one of the parent.
    assert_eq!((count("sha256"), count("dataOmitted")), (3, 18));
    assert!(growth < STREAM_BUDGET_KIB, "{growth} KiB");
}
