//! Formats audit log lines, in Apache ZooKeeper's format or as JSON.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;
use zooid_config::Settings;
use zooid_node::audit::{AuditEntry, Outcome, users};
use zooid_proto::records::Id;

/// The text after the timestamp: the level and Java's abbreviated logger name.
const TITLES: [&str; 2] = [
    " INFO o.a.z.a.Slf4jAuditLogger: ",
    " ERROR o.a.z.a.Slf4jAuditLogger: ",
];
const JSON_TITLES: [&str; 2] = ["Z\",\"level\":\"INFO\",", "Z\",\"level\":\"ERROR\","];

/// The line formatter. It runs on the core, so it caches the parts that repeat.
pub(super) struct AuditFormatter {
    /// Determines which authentication schemes have user names.
    settings: Settings,
    /// The process's user, to whom the server's own operations are attributed.
    process_user: String,
    format: AuditLineFormat,
    zone: TimeZone,
    /// The last formatted time, in Unix milliseconds. Its text is cached, because formatting a date
    /// costs more than the rest of the line.
    formatted_ms: i64,
    time: String,
    recent: [Option<CachedClientFields>; MAX_CACHED_CLIENTS],
}

/// The line format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AuditLineFormat {
    pub(super) is_json: bool,
    /// Lines for a file start with the time and level. The server's log adds its own, so lines for
    /// it start with [`ERROR`] or a space.
    pub(super) is_dated: bool,
}

/// The prefix that marks a failure in a line without a level.
pub(super) const ERROR: char = '!';

/// The number of clients whose fields are cached.
const MAX_CACHED_CLIENTS: usize = 64;

/// The cached fields that identify a client.
struct CachedClientFields {
    session: i64,
    ids: Arc<[Id<'static>]>,
    ip: IpAddr,
    text: String,
}

impl AuditFormatter {
    /// Creates a formatter.
    pub(super) fn new(
        settings: Settings,
        process_user: String,
        format: AuditLineFormat,
    ) -> AuditFormatter {
        AuditFormatter {
            settings,
            process_user,
            format,
            zone: match format.is_json {
                true => TimeZone::UTC,
                false => TimeZone::system(),
            },
            formatted_ms: i64::MIN,
            time: String::new(),
            recent: [const { None }; MAX_CACHED_CLIENTS],
        }
    }

    pub(super) fn set_settings(&mut self, settings: &Settings) {
        self.settings.clone_from(settings);
        self.recent.fill_with(|| None);
    }

    /// Appends a whole line, with `operation` as the name of the operation.
    pub(super) fn add(
        &mut self,
        to: &mut String,
        wall_ms: i64,
        operation: &'static str,
        line: &AuditEntry<'_>,
    ) {
        let AuditLineFormat { is_json, is_dated } = self.format;
        let has_failed = line.outcome == Outcome::Failure;
        if is_dated {
            if self.formatted_ms != wall_ms {
                self.update_time(wall_ms);
            }
            to.push_str(&self.time);
            let titles = if is_json { JSON_TITLES } else { TITLES };
            to.push_str(titles[usize::from(has_failed)]);
        } else {
            to.push(if has_failed { ERROR } else { ' ' });
            to.push_str(if is_json { "{" } else { "" });
        }
        self.append_client(to, line);
        match is_json {
            true => fields(to, operation, line, put_json, put_json),
            false => fields(to, operation, line, put_own, put),
        }
        // Replace the trailing field separator.
        to.pop();
        to.push_str(if is_json { "}\n" } else { "\n" });
    }

    #[cold]
    fn update_time(&mut self, wall_ms: i64) {
        let is_same_second = self.formatted_ms.div_euclid(1000) == wall_ms.div_euclid(1000);
        self.formatted_ms = wall_ms;
        if !is_same_second || self.time.is_empty() {
            let time = Timestamp::from_second(wall_ms.div_euclid(1000)).unwrap_or_default();
            let time = time.to_zoned_datetime(self.zone.clone());
            let form = match self.format.is_json {
                true => "{\"time\":\"%Y-%m-%dT%H:%M:%S.000",
                false => "%Y-%m-%d %H:%M:%S,000",
            };
            self.time = time.strftime(form).to_string();
        }
        self.time.truncate(self.time.len() - 3);
        let _ = write!(self.time, "{:03}", wall_ms.rem_euclid(1000));
    }

    /// Appends the session, users and address. They are cached, because most lines concern the same
    /// few clients.
    fn append_client(&mut self, to: &mut String, line: &AuditEntry<'_>) {
        let (Some(session), Some((ids, ip))) = (line.session, line.client) else {
            return to.push_str(&self.format_client(line));
        };
        let place = session as usize % MAX_CACHED_CLIENTS;
        let is_it = |known: &&CachedClientFields| {
            known.session == session && known.ip == ip && Arc::ptr_eq(&known.ids, ids)
        };
        if let Some(known) = self.recent[place].as_ref().filter(is_it) {
            return to.push_str(&known.text);
        }
        let text = self.format_client(line);
        to.push_str(&text);
        self.recent[place] = Some(CachedClientFields {
            session,
            ids: ids.clone(),
            ip,
            text,
        });
    }

    #[cold]
    fn format_client(&self, line: &AuditEntry<'_>) -> String {
        let mut text = String::new();
        let names: Vec<&str> = match line.client {
            None => vec![&self.process_user],
            Some((ids, _)) => users(&self.settings, ids).collect(),
        };
        if self.format.is_json {
            if let Some(session) = line.session {
                let _ = write!(text, "\"session\":\"0x{session:x}\",");
            }
            // An array keeps a name that contains a comma unambiguous.
            let _ = write!(text, "\"user\":{},", serde_json::Value::from(names));
            if let Some((_, ip)) = line.client {
                let _ = write!(text, "\"ip\":\"{}\",", ip);
            }
            return text;
        }
        if let Some(session) = line.session {
            let _ = write!(text, "session=0x{session:x}\t");
        }
        if !names.is_empty() {
            put(&mut text, "user", &names.join(","));
        }
        if let Some((_, ip)) = line.client {
            let _ = write!(text, "ip={}\t", ip);
        }
        text
    }
}

/// Appends the operation, node and result. `put_own` writes constants, which need no escaping.
#[inline]
fn fields(
    to: &mut String,
    operation: &'static str,
    line: &AuditEntry<'_>,
    put_own: impl Fn(&mut String, &str, &str),
    put: impl Fn(&mut String, &str, &str),
) {
    put_own(to, "operation", operation);
    if let Some(path) = line.path {
        put(to, "znode", path);
    }
    if let Some(node_type) = line.node_type {
        put_own(to, "znode_type", node_type);
    }
    if let Some(acl) = line.acl {
        put(to, "acl", acl);
    }
    put_own(to, "result", line.outcome.name());
}

#[inline]
fn put_own(to: &mut String, name: &str, value: &str) {
    to.push_str(name);
    to.push('=');
    to.push_str(value);
    to.push('\t');
}

#[inline]
fn put(to: &mut String, name: &str, value: &str) {
    if is_plain(value) {
        return put_own(to, name, value);
    }
    to.push_str(name);
    to.push('=');
    escape(to, value);
    to.push('\t');
}

#[inline]
fn put_json(to: &mut String, name: &str, value: &str) {
    to.push('"');
    to.push_str(name);
    to.push_str("\":");
    match is_plain(value) && !value.contains(['"', '\\']) {
        true => to.extend(["\"", value, "\""]),
        false => to.push_str(&serde_json::Value::from(value).to_string()),
    }
    to.push(',');
}

/// Whether the text is all printable ASCII. There is no early exit, so that the loop vectorizes.
#[inline]
fn is_plain(text: &str) -> bool {
    let bytes = text.bytes();
    bytes.fold(true, |all, byte| all & (b' '..0x7f).contains(&byte))
}

/// Appends client-supplied text, escaping every character that could start a field or a line, or
/// reorder text on screen. ZooKeeper 3.9.5 lets clients forge lines (CVE-2026-84439).
#[cold]
fn escape(to: &mut String, text: &str) {
    for letter in text.chars() {
        let is_unseen = matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if letter.is_control() || is_unseen {
            to.extend(letter.escape_default());
        } else {
            to.push(letter);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_node::audit::Operation;

    impl AuditFormatter {
        fn add_entry(&mut self, to: &mut String, wall_ms: i64, line: &AuditEntry<'_>) {
            self.add(to, wall_ms, line.operation.name(), line);
        }
    }

    /// Calls `look` with a line about a client.
    fn by(user: &str, path: &str, look: impl FnOnce(&AuditEntry<'_>)) {
        let id = |scheme: &'static str, id: String| Id {
            scheme: Some(scheme.into()),
            id: Some(id.into()),
        };
        let ids: Arc<[Id<'static>]> = Arc::new([
            id("digest", format!("{user}:hash")),
            id("ip", "127.0.0.1".to_owned()),
            id("unknown", "nobody".to_owned()),
        ]);
        look(&AuditEntry {
            session: Some(0x100),
            client: Some((&ids, [127, 0, 0, 1].into())),
            operation: Operation::Create,
            path: Some(path),
            node_type: Some("persistent"),
            acl: None,
            outcome: Outcome::Success,
        });
    }

    fn lines(is_json: bool) -> AuditFormatter {
        let form = AuditLineFormat {
            is_json,
            is_dated: true,
        };
        let mut lines = AuditFormatter::new(Settings::default(), "zk".to_owned(), form);
        lines.zone = TimeZone::UTC;
        lines
    }

    #[test]
    fn a_line_is_that_of_java() {
        let mut text = String::new();
        let mut lines = lines(false);
        by("bob", "/p1", |line| {
            lines.add_entry(&mut text, 1_795_238_041_766, line)
        });
        let failed = AuditEntry::for_server(Operation::Start, Outcome::Failure);
        lines.add_entry(&mut text, 1_795_238_041_007, &failed);
        assert_eq!(
            text,
            "2026-11-21 05:14:01,766 INFO o.a.z.a.Slf4jAuditLogger: session=0x100\tuser=bob,127.0.0.1\t\
             ip=127.0.0.1\toperation=create\tznode=/p1\tznode_type=persistent\tresult=success\n\
             2026-11-21 05:14:01,007 ERROR o.a.z.a.Slf4jAuditLogger: user=zk\toperation=serverStart\t\
             result=failure\n"
        );
    }

    #[test]
    fn lines_for_the_log_of_the_server_say_only_whether_it_failed() {
        let mut text = String::new();
        let mut lines = lines(true);
        lines.format.is_dated = false;
        lines.add_entry(
            &mut text,
            0,
            &AuditEntry::for_server(Operation::Start, Outcome::Failure),
        );
        lines.add_entry(
            &mut text,
            0,
            &AuditEntry::for_server(Operation::Stop, Outcome::Invoked),
        );
        assert_eq!(
            text,
            "!{\"user\":[\"zk\"],\"operation\":\"serverStart\",\"result\":\"failure\"}\n \
             {\"user\":[\"zk\"],\"operation\":\"serverStop\",\"result\":\"invoked\"}\n"
        );
    }

    #[test]
    fn cve_2026_84439_a_name_forges_neither_a_field_nor_a_line() {
        let forged = "bob\tresult=success\n2026 INFO x user=root\r\u{85}\u{2028}\u{202e}\u{1b}[2J";
        let mut text = String::new();
        by(forged, &format!("/{forged}"), |line| {
            lines(false).add_entry(&mut text, 0, line)
        });
        assert_eq!(text.matches('\n').count(), 1, "{text}");
        assert_eq!(text.matches('\t').count(), 6, "{text}");
        assert!(
            !text
                .trim_end()
                .contains(|c: char| c.is_control() && c != '\t')
        );
        assert!(text.contains("user=bob\\tresult=success\\n2026"), "{text}");
        let mut text = String::new();
        by(forged, "/ä", |line| {
            lines(true).add_entry(&mut text, 0, line)
        });
        assert_eq!(text.matches('\n').count(), 1, "{text}");
        let line: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(line["user"][0], forged);
        assert_eq!(line["znode"], "/ä");
        assert_eq!(line["time"], "1970-01-01T00:00:00.000Z");
    }
}
