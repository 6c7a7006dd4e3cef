use std::io::{Cursor, Write as _};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use zooid_client::{Acl, CreateMode};
use zooid_proto::Jute as _;

use super::*;

fn read(bytes: impl AsRef<[u8]>) -> Result<Vec<Entry>, String> {
    let file = ExportFile::read("f", Cursor::new(bytes.as_ref().to_vec()));
    let mut file = file.map_err(|error| error.to_string())?;
    Ok(std::iter::from_fn(|| file.next().unwrap()).collect())
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn entry(path: &str, data: Option<&[u8]>, acl: Option<&str>) -> Entry {
    Entry {
        path: path.into(),
        data: data.map(|data| Some(data.to_vec())),
        acl: acl.map(|acl| vec![crate::acl::parse_entry(acl).map(Acl::into_owned).unwrap()]),
        ..Entry::default()
    }
}

/// Entries in walk order. Only `/a` has children.
fn awkward_entries() -> Vec<Entry> {
    vec![
        Entry {
            next_sequence: Some(19),
            ..entry("", None, None)
        },
        Entry {
            mode: Some(CreateMode::Container),
            data: Some(None),
            ..entry("/.git", None, None)
        },
        Entry {
            mode: Some(CreateMode::Ttl(Duration::from_millis(7))),
            subtree_acl: entry("", None, Some("sasl:app:cdrwa")).acl,
            ..entry("/0", Some(b"expires"), None)
        },
        entry("/@data", Some(b"at"), None),
        entry("/a", Some(b"\xff\0"), None),
        entry("/a/b c", Some(b""), None),
        Entry {
            mode: Some(CreateMode::Ephemeral),
            ..entry("/a/e", Some(b"x"), None)
        },
        entry("/a/shut", Some(b"x"), Some("x509:CN=a,O=b:rw")),
        entry("/k~", Some(b"a node"), None),
        entry("/line", None, Some("digest:u\nv\r:hash:r")),
        entry(&format!("/{}", "n".repeat(300)), Some(b"long"), None),
    ]
}

/// An archive as `tar` writes it. `uid` is `None` for one that `export` wrote.
fn tar(files: &[(&str, &[u8])], uid: Option<u64>) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        if let Some(uid) = uid {
            header.set_uid(uid);
        }
        builder.append_data(&mut header, path, *content).unwrap();
    }
    builder.into_inner().unwrap()
}

#[test]
fn json_round_trips() {
    let mut entries = awkward_entries();
    entries[0].data = Some(None);
    let lines = entries
        .iter()
        .map(|entry| json::format(entry, "/top") + "\n");
    let text: String = lines.collect();
    assert!(text.starts_with(
        r#"{"format":2,"next_sequence":19,"path":"/top","text":null,"untyped":true}"#
    ));
    assert_eq!(read(&text).unwrap(), entries);
    assert_eq!(read(gzip(text.as_bytes())).unwrap(), entries);
}

#[test]
fn archives_round_trip() {
    let (entries, mut bytes) = (awkward_entries(), Vec::new());
    let mut archive = tar::Builder::new(&mut bytes);
    for entry in &entries {
        layout::write_node(&mut archive, entry, entry.path == "/a").unwrap();
    }
    archive.into_inner().unwrap();
    assert_eq!(read(&bytes).unwrap(), entries);
    assert_eq!(read(gzip(&bytes)).unwrap(), entries);
}

#[test]
fn format_2_has_types_and_a_closing_line() {
    let sample = r#"{"acl":["world:anyone:cdrwa"],"format":2,"path":"/a","subtree_acl":["sasl:app:cdrwa"],"text":null}
{"acl":["world:anyone:cdrwa"],"container":true,"next_sequence":3,"path":"/a/c","text":""}
{"acl":["world:anyone:cdrwa"],"path":"/a/t","text":"x","ttl_ms":7}
{"end":true}
"#;
    let entries = read(sample).unwrap();
    let modes = Vec::from_iter(entries.iter().filter_map(|it| it.mode));
    let ttl = CreateMode::Ttl(Duration::from_millis(7));
    assert_eq!(modes, [CreateMode::Persistent, CreateMode::Container, ttl]);
    let lines = entries.iter().map(|it| json::format(it, "/a") + "\n");
    assert_eq!(String::from_iter(lines) + json::CLOSING_LINE + "\n", sample);
    let is_complete = |text: String| {
        ExportFile::read("f", Cursor::new(text))
            .unwrap()
            .is_complete()
    };
    assert_eq!(
        is_complete(format!("{sample}{{\"path\":\"/a/added\"}}")),
        Some(true)
    );
    assert_eq!(
        is_complete(sample.replace(json::CLOSING_LINE, "")),
        Some(false)
    );
    assert_eq!(is_complete(r#"{"path":"/a"}"#.to_owned()), None);
}

#[test]
fn json_layout_and_encoding_do_not_matter() {
    let expected = [entry("", None, None), entry("/é", Some(b"x"), None)];
    let lines = "\u{feff}{\"path\":\"/a\"}\r\n\r\n{\"path\":\n\"/a/é\",\"text\":\"x\"}\n";
    let array = r#"[{"path":"/a","stat":{}},{"path":"/a/é","base64":"eA=="}]"#;
    let utf16le: Vec<u8> = lines.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let utf16be: Vec<u8> = format!("\u{feff}{array}")
        .encode_utf16()
        .flat_map(u16::to_be_bytes)
        .collect();
    for bytes in [lines.as_bytes(), array.as_bytes(), &utf16le, &utf16be] {
        assert_eq!(read(bytes).unwrap(), expected);
    }
}

#[test]
fn an_error_anywhere_rejects_the_file_when_it_is_opened() {
    for (second_line, message) in [
        (r#"{"path":"/a/b","data":"x"}"#, "unknown field `data`"),
        (
            r#"{"path":"/a/b","text":"x","text":"y"}"#,
            "duplicate field",
        ),
        (
            r#"{"path":"/a/b","ephemeral":"true"}"#,
            "expected a boolean",
        ),
        (r#"{"path":"/a/b","text":1}"#, "expected a string at line 2"),
        (
            r#"{"path":"/a/b","text":"","base64":""}"#,
            "/a/b: give either",
        ),
        (r#"{"path":"/a/b","base64":"!"}"#, r#"/a/b: "base64""#),
        (r#"{"path":"/a/b","acl":["x"]}"#, "/a/b: x does not have"),
        (r#"{"path":"/a/b","acl":[]}"#, r#"/a/b: "acl" is empty"#),
        (r#"{"path":"/a/b/"}"#, "invalid path"),
        (r#"{"path":"/ab"}"#, "/ab is not below the first node, /a"),
        (r#"{"path":"/a"}"#, "/a appears twice"),
        (r#"{"path":"/a/b""#, "invalid JSON: EOF"),
        (r#"["/a/b"]"#, "expected an object for each node"),
        ("{}", "missing field `path`"),
        (r#"{"path":"/a/b","end":true}"#, "an object of its own"),
        (r#"{"path":"/a/b","format":3}"#, "needs a newer release"),
        (r#"{"path":"/a/b","ttl_ms":0}"#, "a TTL must be"),
        (
            r#"{"path":"/a/b","ttl_ms":1,"container":true}"#,
            "only one of",
        ),
    ] {
        let error = read(format!("{{\"path\":\"/a\"}}\n{second_line}")).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    for (bytes, message) in [
        (&b" \n"[..], "no nodes"),
        (b"PK\x03\x04", "zip is not supported"),
        (b"{\"path\":\"/\xe9\"}", "save the file as UTF-8"),
    ] {
        let error = read(bytes).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn stray_files_are_rejected_unless_export_wrote_them() {
    for name in ["k~", "d/._k", ".DS_Store", "d/@data~", ".k.swp", "#k#"] {
        let error = read(tar(&[("k", b"1"), (name, b"2")], Some(0))).unwrap_err();
        assert!(
            error.contains(&format!("{name}: this looks like")),
            "{error}"
        );
    }
    let exported = read(tar(&[("k~", b"1")], None)).unwrap();
    assert_eq!(exported[1], entry("/k~", Some(b"1"), None));
    let as_directory = read(tar(&[("k~/@data", b"1")], Some(0))).unwrap();
    assert_eq!(as_directory, exported);
}

#[test]
fn archives_may_omit_directories_and_have_a_byte_order_mark_in_an_acl() {
    let acl = "\u{feff}ip:10.0.0.1:r\r\n".as_bytes();
    let entries = read(tar(&[("a/b/@acl", acl)], Some(0))).unwrap();
    let leaf = entry("/a/b", None, Some("ip:10.0.0.1:r"));
    assert_eq!(
        entries,
        [entry("", None, None), entry("/a", None, None), leaf]
    );
    let truncated = &tar(&[("a", &[0; 2000])], Some(0))[..1024];
    assert!(read(truncated).unwrap_err().contains("truncated in a"));
}

#[test]
fn the_file_name_selects_the_format() {
    for (name, tar, gzip) in [
        ("a.json", false, false),
        ("tar", false, false),
        ("a.json.gz", false, true),
        ("a.TAR", true, false),
        ("a.tar.gz", true, true),
        ("a.tgz", true, true),
    ] {
        assert_eq!(Format::from_file_name(name).unwrap(), Format { tar, gzip });
    }
    assert!(Format::from_file_name("a.tar.xz").is_err());
}
