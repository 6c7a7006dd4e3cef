//! `zooid changes`: prints the change stream, failing over between members.

use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use serde::Deserialize;
use zooid_backup::PointInTime;
use zooid_link::{Event, SourceEndpoints, Stream, StreamEndReason, StreamOptions, StreamUpdate};
use zooid_model::api::changes::Heartbeat;
use zooid_model::id::{HexId, parse_id};
use zooid_model::units;
use zooid_ops::addresses::locate::local_http;
use zooid_options::{HttpArgs, HttpConnection};
use zooid_proto::zxid::counter;
use zooid_subtree::path::relative;

use crate::shared::target::find_config;
use crate::terminal::output::print_error;
use crate::terminal::text::shown;
use zooid_model::terminal::escape_json;

/// The exit code if no member has the requested changes.
const EXIT_TOO_OLD: u8 = 3;
/// Tells a program that the initial scan restarts, and that the nodes it has received may be outdated.
const SCAN_RESTART_JSON: &str = r#"{"kind":"again"}"#;
/// How long to wait for the reply that identifies a client port.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Print each committed change once, in order, as it happens.
///
/// It reads from a member's HTTP port. If that member fails, it resumes on the next one after the last printed change.
/// Exit codes: 0, all requested changes were printed; 1, no member is reachable, or the request was rejected; 3, no
/// member has the changes after the requested position.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid changes                                       all changes from now on
  zooid changes --prefix /app --from 2h               a subtree, starting two hours ago
  zooid changes --from oldest --no-follow --json      all available changes, as JSON
  zooid changes --from state --prefix /a --prefix /b  the current nodes, then their changes
  zooid changes --server a:8080,b:8080 --from 0x1a    after a zxid, with failover")]
pub(crate) struct ChangesArgs {
    /// Where to start: now, oldest, state (the current nodes, then all changes), a time, an age (2h), or the zxid or
    /// change ID to resume after.
    #[arg(long, value_name = "START", default_value = "now")]
    from: String,
    /// Print only the changes in this subtree. Can be repeated. Paths are absolute, also with a chroot [default: the chroot, or /].
    #[arg(long, value_name = "PATH")]
    prefix: Vec<String>,
    /// How to include node data: full, hash or none.
    #[arg(long, value_name = "DATA", default_value = "full")]
    data: String,
    /// Include the previous state of each node.
    #[arg(long)]
    before: bool,
    /// Print one JSON object per change.
    #[arg(long)]
    json: bool,
    /// Exit after the changes that are committed now.
    #[arg(long)]
    no_follow: bool,
    /// Exit after this many changes.
    #[arg(short = 'n', long, value_name = "CHANGES")]
    max_count: Option<u64>,
    /// Fail if no member serves the stream for this long, such as 500ms or 2m. A bare number is seconds.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = units::seconds)]
    timeout: Duration,
    /// Read from the member on this host that has this zoo.cfg.
    #[arg(short, long, value_name = "FILE", help_heading = "Connection", conflicts_with_all = ["server", "context"])]
    config: Option<std::path::PathBuf>,
    #[command(flatten)]
    connection: HttpArgs,
}

pub(crate) fn run(args: &ChangesArgs) -> anyhow::Result<ExitCode> {
    let (connection, chroot) = match &args.config {
        None => args.connection.resolve()?,
        file => {
            let (server, token, ca) = local_http(&find_config(file.clone(), None)?)?;
            args.connection.at_member(server, token, ca).resolve()?
        }
    };
    let wants = StreamOptions {
        from: start(&args.from)?,
        prefixes: prefixes(&args.prefix, chroot.as_deref().unwrap_or("/"))?,
        data: args.data.clone(),
        before: args.before,
        patience: args.timeout,
    };
    let HttpConnection {
        servers,
        user,
        tls_ca,
        cert,
    } = connection;
    let members = SourceEndpoints {
        servers,
        user,
        tls_ca,
        cert,
    };
    let printer = Printer {
        args,
        head: None,
        remaining: args.max_count.unwrap_or(u64::MAX),
        out: BufWriter::with_capacity(64 << 10, io::stdout().lock()),
    };
    let result = crate::shared::executor::block_on(printer.follow(&members, wants))?;
    result.or_else(|error| match error.downcast_ref().map(io::Error::kind) {
        Some(io::ErrorKind::BrokenPipe) => Ok(ExitCode::SUCCESS),
        _ => Err(error),
    })
}

/// Confines the stream to the chroot of the selected ensemble.
fn prefixes(requested: &[String], chroot: &str) -> anyhow::Result<Vec<String>> {
    if let Some(outside) = requested
        .iter()
        .find(|path| relative(path, chroot).is_none())
    {
        let inside = format!("{chroot}/{}", outside.trim_start_matches('/'));
        let inside = inside.trim_end_matches('/');
        bail!(
            "{outside} is outside the chroot {chroot}, and this command takes absolute paths: use --prefix {inside}"
        );
    }
    Ok(match requested {
        [] => vec![chroot.to_owned()],
        _ => requested.to_vec(),
    })
}

struct Printer<'a> {
    args: &'a ChangesArgs,
    /// The last committed zxid at the first heartbeat, where `--no-follow` stops.
    head: Option<i64>,
    remaining: u64,
    out: BufWriter<io::StdoutLock<'static>>,
}

impl Printer<'_> {
    async fn follow(
        mut self,
        members: &SourceEndpoints,
        wants: StreamOptions,
    ) -> anyhow::Result<ExitCode> {
        let members = &match wants.from == "oldest" && members.servers.len() > 1 {
            true => members.by_oldest_change().await?,
            false => members.clone(),
        };
        let mut stream = Stream::new(members, wants)?.with_stamps();
        while self.remaining > 0 {
            let next = stream.next().await;
            if matches!(
                next,
                Ok(StreamUpdate::Away(_)) | Err(StreamEndReason::Away(_))
            ) && self.head.is_none()
            {
                reject_client_ports(&members.servers).await?;
            }
            match next {
                Ok(StreamUpdate::Events(events)) => {
                    for event in events {
                        if self.print(&event)? {
                            self.out.flush()?;
                            return Ok(ExitCode::SUCCESS);
                        }
                    }
                    self.out.flush()?;
                }
                Ok(StreamUpdate::Away(why)) => {
                    print_error(&format!("zooid: {}; retrying", shown(&why)))
                }
                Ok(StreamUpdate::Again) => {
                    if self.args.json {
                        writeln!(self.out, "{SCAN_RESTART_JSON}")?;
                    }
                    print_error(
                        "zooid: the initial scan of the tree was interrupted; restarting it",
                    );
                }
                Err(StreamEndReason::TooOld(why)) => {
                    print_error(&format!("zooid: {}", shown(&why)));
                    return Ok(ExitCode::from(EXIT_TOO_OLD));
                }
                Err(StreamEndReason::Away(why)) => bail!(
                    "{}. No member served the stream within --timeout {:?}",
                    shown(&why),
                    self.args.timeout
                ),
                Err(ended) => bail!(shown(&ended.to_string())),
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Prints an event. Returns whether the requested output is complete.
    fn print(&mut self, event: &Event) -> anyhow::Result<bool> {
        const MALFORMED: &str = "the server sent a malformed event";
        match &*event.kind {
            "" => {
                match self.args.json {
                    true => writeln!(self.out, "{}", escape_json(&event.data))?,
                    false => writeln!(self.out, "{}", summary(&event.data).context(MALFORMED)?)?,
                }
                self.remaining -= 1;
            }
            "heartbeat" => {
                let heartbeat: Heartbeat = serde_json::from_str(&event.data).context(MALFORMED)?;
                // A member that is behind the cursor has yet to show that it has the same history.
                let is_behind = cursor_zxid(event)
                    .is_some_and(|zxid| zxid > heartbeat.zxid.0 && counter(zxid) != 0);
                self.head = self.head.or((!is_behind).then_some(heartbeat.zxid.0));
            }
            _ => {}
        }
        let completed = cursor_zxid(event);
        let has_caught_up = self.head.is_some() && completed >= self.head;
        Ok(self.remaining == 0 || self.args.no_follow && has_caught_up)
    }
}

/// Returns the transaction that the ID of an event completes. One such as `0x1a.2` completes none.
fn cursor_zxid(event: &Event) -> Option<i64> {
    parse_id(event.id.as_deref()?.split('@').next()?)
}

/// Fails if an address is a client port, where retrying an HTTP request cannot succeed.
async fn reject_client_ports(servers: &[String]) -> anyhow::Result<()> {
    for server in servers {
        let address = server
            .trim()
            .trim_start_matches("http://")
            .trim_end_matches('/');
        let reply = zooid_probe::four_letter_word(address, "srvr", None, PROBE_TIMEOUT).await;
        if reply.is_ok_and(|reply| {
            reply.starts_with("Zookeeper version") || reply.contains("not currently serving")
        }) {
            bail!(
                "{address} is a client port: pass the HTTP port to --server (admin.serverPort, {} by default)",
                zooid_proto::defaults::HTTP_PORT
            );
        }
    }
    Ok(())
}

/// Formats a change as one line. A `state` event is dated by the node's last modification.
fn summary(event: &str) -> serde_json::Result<String> {
    #[derive(Deserialize)]
    struct ChangeEventFields {
        kind: String,
        path: String,
        zxid: Option<HexId>,
        time: Option<i64>,
        #[serde(default)]
        stat: StatFields,
    }
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct StatFields {
        mzxid: Option<HexId>,
        mtime: Option<i64>,
        data_length: Option<i64>,
    }
    let ChangeEventFields {
        kind,
        path,
        zxid,
        time,
        stat,
    } = serde_json::from_str(event)?;
    let zxid = zxid.or(stat.mzxid).unwrap_or(HexId(0));
    let time = PointInTime::Time(time.or(stat.mtime).unwrap_or_default());
    let size = stat
        .data_length
        .map_or(String::new(), |bytes| format!(" ({bytes} bytes)"));
    Ok(format!(
        "{zxid} {time} {:6} {}{size}",
        shown(&kind),
        shown(&path)
    ))
}

/// Converts `--from` for the server. Times are resolved here, because the server may be in another time zone.
fn start(text: &str) -> anyhow::Result<String> {
    let lower = text.trim().to_lowercase();
    if matches!(&*lower, "oldest" | "state") || lower.starts_with("0x") {
        return Ok(lower);
    }
    match text
        .parse()
        .context("--from takes now, oldest, state, a zxid or a point in time")?
    {
        PointInTime::Time(ms) => Ok(ms.to_string()),
        _ => Ok("now".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_event_is_dated_by_the_last_modification() {
        let node = r#"{"kind":"state","path":"/a","stat":{"mzxid":"0x1a","mtime":1795236150324,"dataLength":3}}"#;
        let set = r#"{"zxid":"0x1a","time":1795236150324,"kind":"set","path":"/a","stat":{"dataLength":3}}"#;
        let [node, set] = [node, set].map(|json| summary(json).unwrap());
        assert!(
            node.starts_with("0x1a 2026-") && node.ends_with("/a (3 bytes)"),
            "{node}"
        );
        assert_eq!(node.replace("state", "set  "), set);
    }
}
