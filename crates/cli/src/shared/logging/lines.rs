//! Formats log events as text, as JSON, or in Apache ZooKeeper's layout.

use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use std::fmt::{self, Write};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::{self, Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;
use zooid_config::LogFormat;

/// Formats each event as one line.
pub(super) struct LineFormatter {
    format: LogFormat,
    /// Whether to prefix each line with its syslog priority, for journald.
    has_priority: bool,
    /// The server ID, for the Java layout.
    my_id: String,
    text: Format,
}

impl LineFormatter {
    pub(super) fn new(format: LogFormat, has_priority: bool, my_id: Option<i64>) -> LineFormatter {
        LineFormatter {
            format,
            has_priority,
            my_id: my_id.map_or_else(String::new, |id| id.to_string()),
            text: format::format().with_target(false),
        }
    }

    /// Writes the prefix that log parsers expect: `2026-11-21 05:15:53,304 [myid:1] - INFO  [main:run@25] - `. The
    /// module name stands in for the Java class.
    fn java(&self, writer: &mut Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let data = event.metadata();
        let module = data.module_path().unwrap_or_default();
        let module = module.rsplit("::").next().unwrap_or_default();
        let thread = std::thread::current();
        write!(
            writer,
            "{} [myid:{}] - {:<5} [{}:{module}@{}] - ",
            ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S,%3f"),
            self.my_id,
            data.level().as_str(),
            thread.name().unwrap_or("main"),
            data.line().unwrap_or_default(),
        )
    }
}

impl<S, N> FormatEvent<S, N> for LineFormatter
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if self.has_priority {
            write!(writer, "<{}>", priority(event.metadata().level()))?;
        }
        match self.format {
            LogFormat::Text => self.text.format_event(context, writer, event),
            LogFormat::Java => {
                self.java(&mut writer, event)?;
                context.format_fields(writer.by_ref(), event)?;
                writeln!(writer)
            }
            LogFormat::Json => {
                let now = ZonedDateTime::now().with_time_zone(TimeZone::UTC);
                let mut fields = JsonLogFields(format!(
                    "{{\"time\":\"{}Z\",\"level\":\"{}\"",
                    now.strftime("%Y-%m-%dT%H:%M:%S.%6f"),
                    event.metadata().level()
                ));
                event.record(&mut fields);
                writeln!(writer, "{}}}", fields.0)
            }
        }
    }
}

/// Returns the syslog priority of a level.
pub(super) fn priority(level: &Level) -> u8 {
    match *level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        _ => 7,
    }
}

/// A JSON object without its closing brace.
struct JsonLogFields(String);

impl JsonLogFields {
    fn add(&mut self, field: &Field, value: impl Into<serde_json::Value>) {
        let _ = write!(self.0, ",\"{}\":{}", field.name(), value.into());
    }
}

impl Visit for JsonLogFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use std::sync::{Arc, Mutex, MutexGuard};
    use tracing_subscriber::fmt::MakeWriter;

    #[derive(Clone, Default)]
    struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

    struct CapturedOutputGuard<'a>(MutexGuard<'a, Vec<u8>>);

    impl io::Write for CapturedOutputGuard<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl<'a> MakeWriter<'a> for CapturedOutput {
        type Writer = CapturedOutputGuard<'a>;

        fn make_writer(&'a self) -> CapturedOutputGuard<'a> {
            CapturedOutputGuard(self.0.lock().unwrap())
        }
    }

    /// Logs one event that has a newline in a field, and returns the output.
    fn log_line(format: LogFormat, has_priority: bool) -> String {
        let captured = CapturedOutput::default();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .event_format(LineFormatter::new(format, has_priority, Some(3)))
            .with_writer(captured.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(path = "/a\nb", ms = 7, "slow");
        });
        String::from_utf8(captured.0.lock().unwrap().clone()).unwrap()
    }

    #[test]
    fn the_text_format_has_level_message_and_fields() {
        let line = log_line(LogFormat::Text, false);
        assert!(
            line.ends_with("Z  WARN slow path=\"/a\\nb\" ms=7\n"),
            "{line}"
        );
        assert!(log_line(LogFormat::Text, true).starts_with("<4>20"));
    }

    #[test]
    fn the_json_format_has_all_fields() {
        let line = log_line(LogFormat::Json, false);
        assert_eq!(line.matches('\n').count(), 1);
        let object: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(object["level"], "WARN");
        assert_eq!(object["message"], "slow");
        assert_eq!(object["path"], "/a\nb");
        assert_eq!(object["ms"], 7);
    }

    #[test]
    fn the_java_format_has_the_zookeeper_prefix() {
        let line = log_line(LogFormat::Java, false);
        let (date, rest) = line.split_at(23);
        assert!(date[19..].starts_with(','), "{line}");
        let location = rest.strip_prefix(" [myid:3] - WARN  [").unwrap();
        assert!(location.contains(":tests@"), "{line}");
        assert!(
            location.ends_with("] - slow path=\"/a\\nb\" ms=7\n"),
            "{line}"
        );
    }
}
