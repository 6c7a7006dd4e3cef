//! Renders templates against a real server.

use zooid_client::{Acl, Client, CreateMode, acl};
use zooid_template::{RenderOutput, Renderer};
use zooid_test::Server;

async fn create(client: &Client, path: &str, data: impl AsRef<[u8]>) {
    let acl = acl::open();
    let created = client.create(path, data.as_ref(), &acl, CreateMode::Persistent);
    created.await.unwrap();
}

async fn create_unreadable(client: &Client, path: &str) {
    let acl = [Acl::new(31, "ip", "192.0.2.1")];
    client
        .create(path, b"x", &acl, CreateMode::Persistent)
        .await
        .unwrap();
}

async fn render(client: &Client, source: &str) -> Result<RenderOutput, String> {
    let rendered = Renderer::default().render(client, "t", source).await;
    rendered.map_err(|error| format!("{error:#}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_values_are_errors_that_name_them() {
    let server = Server::start().await;
    let client = server.client().await;
    create(&client, "/n", "80").await;
    for (source, expected) in [
        (r#"{{ get("/nope")|tojson }}"#, "not found: /nope"),
        (r#"{{ {"a": json("/nope")}|tojson }}"#, "not found: /nope"),
        (r#"{{ children("/nope")|length }}"#, "not found: /nope"),
        (
            r#"{{ get("/nope", get("/other")) }}"#,
            "not found: /nope, /other",
        ),
        (
            r#"{{ env("ZOOID_NOT_SET")|int }}"#,
            "not found: $ZOOID_NOT_SET",
        ),
        (
            r#"{{ get("/n") > 100 }}"#,
            "cannot compare string and number",
        ),
    ] {
        let error = render(&client, source).await.unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
    let advised = render(&client, r#"{{ get("/n")|int > 100 }}"#).await;
    assert_eq!(advised.unwrap().text, "false");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_node_never_selects_the_default() {
    let server = Server::start().await;
    let client = server.client().await;
    create_unreadable(&client, "/secret").await;
    let mut renderer = Renderer::default();
    for attempt in 1..=2 {
        let rendered = renderer
            .render(&client, "t", r#"{{ get("/secret", "d") }}"#)
            .await;
        assert!(rendered.is_err(), "attempt {attempt}: {rendered:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_read_in_every_encoding_and_parsed_once() {
    let server = Server::start().await;
    let client = server.client().await;
    let text = "\u{feff}{\"on\":true,\"x\":null}";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (path, data) in [("/bom", text.as_bytes()), ("/utf16", &utf16)] {
        create(&client, path, data).await;
        // Two calls return the same object, so a call inside a loop does not parse the node again.
        let source = r#"{% for k, v in json("P").items() %}{{ k }}={{ v }} {% endfor %}{{ json("P") is sameas json("P") }}"#;
        let rendered = render(&client, &source.replace('P', path)).await;
        assert_eq!(rendered.unwrap().text, "on=true x=null true");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_instances_are_named_in_warnings() {
    let server = Server::start().await;
    let client = server.client().await;
    create(&client, "/s", "").await;
    let instance = |port| {
        format!("\u{feff}{{\"name\":\"s\",\"id\":\"i\",\"address\":\"fd00::5\",\"port\":{port}}}")
    };
    create(&client, "/s/good", instance("80")).await;
    create(&client, "/s/quoted", instance("\"80\"")).await;
    create_unreadable(&client, "/s/secret").await;
    let source = r#"{% for s in services("/s") %}{{ s.uri }}{% endfor %}"#;
    let RenderOutput { text, warnings } = render(&client, source).await.unwrap();
    assert_eq!(text, "http://[fd00::5]:80");
    let warnings = Vec::from_iter(warnings);
    assert!(
        matches!(&warnings[..], [a, b] if a.contains("/s/quoted") && b.contains("/s/secret")),
        "{warnings:?}"
    );
}
