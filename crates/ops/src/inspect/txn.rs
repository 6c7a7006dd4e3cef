//! Formats one transaction as the text of `TxnLogToolkit`, as JSON or as CSV.

use std::borrow::Cow;
use std::fmt::{Result, Write};
use zooid_history::operation_name as name;

use crate::inspect::json::{Data, TxnLine, acl_entries};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use zooid_model::id::HexId;
use zooid_proto::records::Acl;
use zooid_proto::txn::{LogEntry, Txn};

use crate::inspect::format::{SHORT, cell, iso, time};
use zooid_model::terminal::escape;

/// Columns of [`rows`].
pub(super) const COLUMNS: &str =
    "offset,time,session,cxid,zxid,part,type,path,version,bytes,dataBase64\n";

/// Formats an entry as text. As in Java, an ACL contains line breaks.
pub(super) fn text(entry: &LogEntry<'_>) -> String {
    let mut out = String::new();
    let header = &entry.header;
    let _ = write!(
        out,
        "{} session 0x{:x} cxid 0x{:x} zxid 0x{:x} {} ",
        time(header.time_ms, SHORT),
        header.client_id,
        i64::from(header.cxid),
        header.zxid,
        name(&entry.txn)
    );
    let _ = match &entry.txn {
        // Java writes these two as records: a string after an apostrophe.
        Txn::Delete(txn) | Txn::DeleteContainer(txn) => write!(out, "{}", record(&txn.path)),
        txn => body(&mut out, txn),
    };
    if !out.ends_with('\n') {
        out.push('\n');
    }
    out
}

fn body(out: &mut String, txn: &Txn<'_>) -> Result {
    let text = |data: &Option<Cow<'_, [u8]>>| {
        let text = String::from_utf8_lossy(data.as_deref().unwrap_or_default());
        escape(&text)
    };
    match txn {
        Txn::CreateSession { timeout_ms } => write!(out, "{timeout_ms}"),
        Txn::Error { err } => write!(out, "{err}"),
        Txn::CloseSession { paths: None } => Ok(()),
        Txn::CloseSession { paths: Some(paths) } => {
            let paths = paths.iter().flatten().map(|path| record(path));
            write!(out, "v{{{}}}", paths.collect::<Vec<_>>().join(","))
        }
        Txn::Create(txn) | Txn::Create2(txn) => {
            write!(out, "{},{},", escape(&txn.path), text(&txn.data))?;
            acls(out, txn.acl.as_deref())?;
            write!(out, ",{},{}", txn.ephemeral, txn.parent_cversion)
        }
        Txn::CreateContainer(txn) => {
            write!(out, "{},{},", escape(&txn.path), text(&txn.data))?;
            acls(out, txn.acl.as_deref())?;
            write!(out, ",{}", txn.parent_cversion)
        }
        Txn::CreateTtl(txn) => {
            write!(out, "{},{},", escape(&txn.path), text(&txn.data))?;
            acls(out, txn.acl.as_deref())?;
            write!(out, ",{},{}", txn.parent_cversion, txn.ttl_ms)
        }
        Txn::Delete(txn) | Txn::DeleteContainer(txn) => write!(out, "{}", escape(&txn.path)),
        Txn::SetData(txn) | Txn::Reconfig(txn) => {
            write!(
                out,
                "{},{},{}",
                escape(&txn.path),
                text(&txn.data),
                txn.version
            )
        }
        Txn::SetAcl(txn) => {
            let list = txn
                .acl
                .iter()
                .flatten()
                .map(|acl| format!("s{{{}}}", one_acl(acl)));
            let list = list.collect::<Vec<_>>().join(",");
            write!(out, "{},v{{{list}}},{}", record(&txn.path), txn.version)
        }
        Txn::Check(txn) => write!(out, "{},{}", escape(&txn.path), txn.version),
        Txn::Multi(txns) => {
            for (at, txn) in txns.iter().enumerate() {
                let sign = if at == 0 { "" } else { ";" };
                write!(out, "{sign}{}:", name(txn))?;
                body(out, txn)?;
            }
            Ok(())
        }
    }
}

fn acls(out: &mut String, list: Option<&[Acl<'_>]>) -> Result {
    let Some(list) = list else {
        return out.write_str("null");
    };
    out.write_char('[')?;
    for (at, acl) in list.iter().enumerate() {
        let sign = if at == 0 { "" } else { ", " };
        writeln!(out, "{sign}{}", one_acl(acl))?;
    }
    out.write_char(']')
}

fn one_acl(acl: &Acl<'_>) -> String {
    let part = |text: &Option<Cow<'_, str>>| text.as_deref().map_or(String::new(), record);
    let id = &acl.id;
    format!("{},s{{{},{}}}", acl.perms, part(&id.scheme), part(&id.id))
}

/// A string in a record as `ToStringOutputArchive` writes it.
fn record(text: &str) -> String {
    let mut out = String::from("'");
    for letter in text.chars() {
        match letter {
            '\0' | '\n' | '\r' | ',' | '}' | '%' => {
                let _ = write!(out, "%{:02X}", u32::from(letter));
            }
            _ => out.push_str(&escape(letter.encode_utf8(&mut [0; 4]))),
        }
    }
    out
}

/// An entry as a line of JSON.
pub(super) fn json<'a>(offset: u64, entry: &'a LogEntry<'_>) -> TxnLine<'a> {
    let header = &entry.header;
    TxnLine {
        offset: Some(offset),
        time: Some(iso(header.time_ms)),
        session: Some(HexId(header.client_id)),
        cxid: Some(header.cxid),
        zxid: Some(HexId(header.zxid)),
        digest: entry
            .digest
            .as_ref()
            .map(|digest| HexId(digest.tree_digest)),
        ..operation(&entry.txn)
    }
}

fn operation<'a>(txn: &'a Txn<'_>) -> TxnLine<'a> {
    let mut line = TxnLine {
        r#type: name(txn),
        path: txn.path(),
        version: version(txn),
        data: data(txn).map(Data::new),
        ..TxnLine::default()
    };
    match txn {
        Txn::CreateSession { timeout_ms } => line.timeout_ms = Some(*timeout_ms),
        Txn::CloseSession { paths } => {
            line.paths = Some(
                paths
                    .as_ref()
                    .map(|all| all.iter().map(|path| path.as_deref()).collect()),
            );
        }
        Txn::Create(txn) | Txn::Create2(txn) => {
            line.ephemeral = Some(txn.ephemeral);
            line.parent_cversion = Some(txn.parent_cversion);
            line.acl = txn.acl.as_deref().map(acl_entries);
        }
        Txn::CreateContainer(txn) => {
            line.parent_cversion = Some(txn.parent_cversion);
            line.acl = txn.acl.as_deref().map(acl_entries);
        }
        Txn::CreateTtl(txn) => {
            line.parent_cversion = Some(txn.parent_cversion);
            line.ttl_ms = Some(txn.ttl_ms);
            line.acl = txn.acl.as_deref().map(acl_entries);
        }
        Txn::SetAcl(txn) => line.acl = txn.acl.as_deref().map(acl_entries),
        Txn::Error { err } => line.error = Some(*err),
        Txn::Multi(txns) => line.parts = Some(txns.iter().map(operation).collect()),
        Txn::SetData(_)
        | Txn::Reconfig(_)
        | Txn::Check(_)
        | Txn::Delete(_)
        | Txn::DeleteContainer(_) => {}
    }
    line
}

/// Returns the node data, for the transaction types that have any.
fn data<'t>(txn: &'t Txn<'_>) -> Option<Option<&'t [u8]>> {
    match txn {
        Txn::Create(txn) | Txn::Create2(txn) => Some(txn.data.as_deref()),
        Txn::CreateContainer(txn) => Some(txn.data.as_deref()),
        Txn::CreateTtl(txn) => Some(txn.data.as_deref()),
        Txn::SetData(txn) | Txn::Reconfig(txn) => Some(txn.data.as_deref()),
        _ => None,
    }
}

fn version(txn: &Txn<'_>) -> Option<i32> {
    match txn {
        Txn::SetData(txn) | Txn::Reconfig(txn) => Some(txn.version),
        Txn::SetAcl(txn) => Some(txn.version),
        Txn::Check(txn) => Some(txn.version),
        _ => None,
    }
}

/// Returns rows of [`COLUMNS`]: one per operation of a multi, and one per ephemeral node of a closed session.
pub(super) fn rows(offset: u64, entry: &LogEntry<'_>) -> String {
    let header = &entry.header;
    let start = format!(
        "{offset},{},0x{:x},{},0x{:x}",
        iso(header.time_ms),
        header.client_id,
        header.cxid,
        header.zxid
    );
    let mut out = String::new();
    let mut row = |part: usize, txn: &Txn<'_>, path: Option<&str>| {
        let part = if part == 0 {
            String::new()
        } else {
            part.to_string()
        };
        let version = version(txn).map_or(String::new(), |version| version.to_string());
        let data = data(txn).map(Option::unwrap_or_default);
        let _ = writeln!(
            out,
            "{start},{part},{},{},{version},{},{}",
            name(txn),
            cell(path.unwrap_or_default()),
            data.map_or(String::new(), |data| data.len().to_string()),
            BASE64_STANDARD.encode(data.unwrap_or_default())
        );
    };
    match &entry.txn {
        Txn::Multi(txns) if !txns.is_empty() => {
            for (at, txn) in txns.iter().enumerate() {
                row(at + 1, txn, txn.path());
            }
        }
        txn @ Txn::CloseSession { paths: Some(paths) } if !paths.is_empty() => {
            for (at, path) in paths.iter().enumerate() {
                row(at + 1, txn, path.as_deref());
            }
        }
        txn => row(0, txn, txn.path()),
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn json(offset: u64, entry: &LogEntry<'_>) -> serde_json::Value {
        serde_json::to_value(super::json(offset, entry)).unwrap()
    }
    use zooid_proto::txn::{CreateTxn, DeleteTxn, SetAclTxn, TxnHeader};

    fn entry(txn: Txn<'static>) -> LogEntry<'static> {
        let header = TxnHeader {
            client_id: 0x1_0000,
            cxid: 2,
            zxid: 0x1_0000_0003,
            time_ms: 1_700_000_000_000,
            kind: txn.kind(),
        };
        LogEntry {
            header,
            txn,
            digest: None,
        }
    }

    fn create(path: &'static str, data: &'static [u8]) -> Txn<'static> {
        Txn::Create(CreateTxn {
            path: path.into(),
            data: Some(data.into()),
            acl: Some(vec![Acl::new(31, "world", "anyone")]),
            ephemeral: false,
            parent_cversion: 1,
        })
    }

    #[test]
    fn transactions_read_as_in_java() {
        let set_acl = Txn::SetAcl(SetAclTxn {
            path: "/a,b".into(),
            acl: Some(vec![Acl::new(1, "digest", "u:p%")]),
            version: 4,
        });
        let delete = || Txn::Delete(DeleteTxn { path: "/a".into() });
        let close = Txn::CloseSession {
            paths: Some(vec![Some("/a".into()), Some("/b".into())]),
        };
        for (txn, text) in [
            (
                create("/a", b"one\ntwo"),
                "create /a,one\\ntwo,[31,s{'world,'anyone}\n],false,1\n",
            ),
            (delete(), "delete '/a\n"),
            (close, "closeSession v{'/a,'/b}\n"),
            (set_acl, "setACL '/a%2Cb,v{s{1,s{'digest,'u:p%25}}},4\n"),
            (
                Txn::Multi(vec![delete(), Txn::Error { err: -101 }]),
                "multi delete:/a;error:-101\n",
            ),
        ] {
            let line = super::text(&entry(txn));
            let start = " session 0x10000 cxid 0x2 zxid 0x100000003 ";
            let (_, rest) = line.split_once(start).unwrap();
            assert_eq!(rest, text);
        }
    }

    #[test]
    fn paths_reorder_no_line() {
        let delete = Txn::Delete(DeleteTxn {
            path: "/\u{202e}a".into(),
        });
        for txn in [delete, create("/\u{202e}a", b"")] {
            let line = super::text(&entry(txn));
            assert!(line.contains("/\\u{202e}a"), "{line:?}");
        }
    }

    #[test]
    fn data_are_text_where_they_can_be() {
        let text = json(16, &entry(create("/a", b"one\ntwo")));
        assert_eq!(
            (&text["data"], &text["zxid"]),
            (&json!("one\ntwo"), &json!("0x100000003"))
        );
        let binary = json(16, &entry(create("/a", b"\xff")));
        assert_eq!(binary["dataBase64"], "/w==");
        assert_eq!(binary.get("data"), None);
    }

    #[test]
    fn each_part_of_a_multi_has_a_row() {
        let parts = vec![
            create("/a,b", b"x"),
            Txn::Delete(DeleteTxn { path: "/c".into() }),
        ];
        let rows = rows(16, &entry(Txn::Multi(parts)));
        let start = "16,2023-11-14T22:13:20.000Z,0x10000,2,0x100000003";
        let expected = format!("{start},1,create,\"/a,b\",,1,eA==\n{start},2,delete,/c,,,\n");
        assert_eq!(rows, expected);
        let columns = |line: &str| line.replace("\"/a,b\"", "").matches(',').count();
        assert!(rows.lines().all(|row| columns(row) == columns(COLUMNS)));
    }
}
