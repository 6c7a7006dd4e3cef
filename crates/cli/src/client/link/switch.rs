//! `zooid link switch`: performs a planned switchover.

use std::process::ExitCode;

use anyhow::{anyhow, bail};
use clap::Args;
use serde_json::json;
use zooid_link::switchover::{ReverseLink, Switchover, SwitchoverError, TreeMismatchError};
use zooid_link::{CounterGapError, CounterGapPolicy, EphemeralPolicy};
use zooid_options::link::TrustArgs;
use zooid_options::{Connection, SessionArgs, SourceArgs};

use super::print::{MAX_LISTED, ProgressPrinter, report, warn_about};
use super::{TargetArgs, rules, with_session};
use crate::shared::{executor, signals};
use crate::terminal::outcome::OutputFormat;
use crate::terminal::output::print_error;
use crate::terminal::prompt;
use crate::terminal::text::shown;

/// Move writes from the source of a link to its target without losing any.
///
/// The command compares both trees and fences the subtrees in the source, where writes then fail with NotReadOnly. It waits for the
/// last changes, ends the link and prints the commands for the way back. After a failure or Ctrl-C, the fence is removed and the
/// link continues. If the command is killed, run it again.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid link switch --name standby --from-context prod --context standby --dry-run
  zooid link switch --name standby --from a1:8080 --from-clients a1:2181 --to b1:2181")]
pub(super) struct SwitchArgs {
    /// Name of the link.
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Run all checks and estimate the write outage, without fencing anything.
    #[arg(long)]
    dry_run: bool,
    /// Switch even if the target cannot continue a parent's sequence numbers.
    #[arg(long)]
    ignore_sequence_counters: bool,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    source: SourceArgs,
    /// Client addresses of the source. Without --from-context, the connection options apply to both sides.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        required_unless_present = "from_context"
    )]
    from_clients: Option<String>,
    /// HTTP addresses of the target, for the printed commands.
    #[arg(long, value_name = "HOST:PORT,...")]
    to_http: Option<String>,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    target: TargetArgs,
}

pub(super) fn run(args: &SwitchArgs) -> anyhow::Result<ExitCode> {
    let (http, to) = (args.source.resolve()?, args.target.resolve()?);
    let from = match args.source.from_context.as_deref() {
        Some(name) => {
            let mut from = SessionArgs::resolve_source(name, args.from_clients.as_deref())?;
            let user = http.user.iter().filter(|_| args.source.from_user.is_some());
            from.auth.extend(user.map(|(name, password)| {
                (
                    "digest".to_owned(),
                    format!("{name}:{}", password.reveal()).into_bytes(),
                )
            }));
            from
        }
        None => Connection {
            servers: args.from_clients.clone().unwrap_or_default(),
            ..to.clone()
        },
    };
    let members = http.into();
    executor::block_on(with_session("target", &to, async |target| {
        with_session("source", &from, async |source| {
            if requires_login(&from).await && !requires_login(&to).await {
                print_error("warning: only the source requires a login, and links do not copy users or settings");
            }
            if rules::warn(&members, (target, &args.target), &args.name, MAX_LISTED).await.iter().any(|it| it.copy.is_some())
                && !args.dry_run
                && prompt::ask("Switch although the target may lack these rules?") == Some(false)
            {
                bail!("nothing was changed: copy the subtree ACLs, then run this command again");
            }
            let printer = ProgressPrinter::new();
            let switchover = Switchover {
                name: &args.name,
                members: &members,
                source,
                target,
                trust: &args.trust.resolve(),
                progress: &|step| printer.print(step),
            };
            switch(args, &to.servers, &switchover).await
        })
        .await
    }))??;
    Ok(ExitCode::SUCCESS)
}

/// Whether the ensemble refuses a client that has only the certificate of `connection`.
async fn requires_login(connection: &Connection) -> bool {
    let mut anonymous = connection.clone();
    (anonymous.security.login, anonymous.auth) = (None, Vec::new());
    if connection.security.login.is_none() && connection.auth.is_empty() {
        return false;
    }
    let Ok(client) = anonymous.connect(Default::default()).await else {
        return true;
    };
    let is_refused = client.sync("/").await.is_err();
    client.close().await;
    is_refused
}

async fn switch(args: &SwitchArgs, to: &str, switchover: &Switchover<'_>) -> anyhow::Result<()> {
    if let Some(addresses) = &args.to_http {
        switchover.check_target_http(addresses).await?;
    }
    let gaps = match args.ignore_sequence_counters {
        true => CounterGapPolicy::Ignore,
        false => CounterGapPolicy::Refuse,
    };
    if args.dry_run {
        let plan = switchover.dry_run(gaps).await.map_err(explain)?;
        let details =
            json!({"roots": plan.roots, "outage_seconds": plan.estimated_outage.as_secs_f64()});
        return Ok(args.format.print(false, details, &format!(
            "The switchover is possible. It fences {} in the source, with an estimated write outage of {:.2} s.\n{}\n",
            plan.roots.join(", "),
            plan.estimated_outage.as_secs_f64(),
            reverse_command(args, to, plan.reverse)
        ))?);
    }
    let outcome = switchover.run(gaps, signals::stop()?).await;
    let outcome = outcome.map_err(explain)?;
    warn_about(&outcome.cleanup);
    let outage = outcome
        .outage
        .map(|outage| format!(" The write outage lasted {:.2} s.", outage.as_secs_f64()));
    let reverse = reverse_command(args, to, outcome.reverse);
    let details =
        json!({"outage_seconds": outcome.outage.map(|it| it.as_secs_f64()), "reverse": reverse});
    Ok(args.format.print(
        !outcome.is_repeated,
        details,
        &format!(
            "The target accepts writes: restart the clients with the address {to}.{}\n{reverse}\n",
            outage.unwrap_or_default(),
        ),
    )?)
}

fn explain(SwitchoverError { error, side }: SwitchoverError) -> anyhow::Error {
    if let Some(TreeMismatchError(mismatch)) = error.downcast_ref() {
        print_error(report(mismatch, MAX_LISTED).trim_end());
    }
    if let Some(CounterGapError(failures)) = error.downcast_ref() {
        for failure in failures.iter().take(MAX_LISTED) {
            print_error(&shown(&failure.to_string()));
        }
        if let more @ 1.. = failures.len().saturating_sub(MAX_LISTED) {
            print_error(&format!("... and {more} more"));
        }
        return anyhow!(
            "{error:#}: remove the cause above, or add --ignore-sequence-counters to let the numbers restart. {side}."
        );
    }
    anyhow!("{error:#}. {side}.")
}

fn reverse_command(args: &SwitchArgs, to: &str, link: Result<ReverseLink, String>) -> String {
    let link = match link {
        Ok(link) => link,
        Err(reason) => {
            return format!("A reverse link would change the old source's ACLs: {reason}.");
        }
    };
    let mut ends = format!("--name {}", quoted(&link.name));
    let mut switch_options = String::new();
    let source = args.source.from_context.as_deref();
    let target = args
        .target
        .session
        .context_flag()
        .filter(|_| source.is_some());
    match target {
        Some(name) => ends += &format!(" --from-context {}", quoted(name)),
        None => switch_options += &format!(" --from-clients {to}"),
    }
    if target.is_none() || args.to_http.is_some() {
        ends += &format!(" --from {}", args.to_http.as_deref().unwrap_or("HOST:8080"));
    }
    if let Some(user) = &args.source.from_user {
        ends += &format!(" --from-user {}", quoted(user));
    }
    ends.extend(source.map(|name| format!(" --context {}", quoted(name))));
    ends.extend(args.from_clients.iter().map(|it| format!(" --to {it}")));
    if !args.source.from.is_empty() {
        switch_options += &format!(" --to-http {}", quoted(&args.source.from.join(",")));
    }
    let mut command = format!("zooid link run {ends}");
    for pair in &link.map {
        command += &format!(" --map {}", quoted(pair));
    }
    if link.ephemerals == EphemeralPolicy::Keep {
        command += " --ephemerals keep";
    }
    for pair in &link.acl {
        command += &format!(" --acl {}", quoted(pair));
    }
    format!(
        "To switch back later, run this command while the reverse link is running:\n  \
         zooid link switch {ends}{switch_options}\n\
         To keep the old source up to date, start the reverse link. Add your TLS, authentication and --trust options to both commands:\n  \
         {command} --conflicts overwrite"
    )
}

/// Quotes a word for a POSIX shell.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', "'\\''"))
}
