//! `setquota`, `listquota` and `delquota`, with the messages of zkCli.sh.

use zooid_probe::capacity_alarms;
use zooid_proto::reserved::ENFORCE_QUOTA;
use zooid_subtree::quota::{self, Limits};

use super::{argument_count_error, exactly};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellResult, fail};
use crate::client::shell::reply::{QuotaUsage, Reply};
use crate::client::shell::state::Shell;
use crate::terminal::output::print_error;

/// The option and the JSON key of each of the [`Limits`].
const OPTIONS: [&str; 4] = ["n", "b", "N", "B"];
const KEYS: [&str; 4] = ["count", "bytes", "countHardLimit", "byteHardLimit"];

pub(super) async fn setquota(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    let mut limits = Limits::default();
    for (limit, option) in limits.iter_mut().zip(OPTIONS) {
        *limit = match (args.number(option)?, option) {
            (Some(..=0), "n" | "N") => return fail("the num quota must be greater than zero"),
            (Some(..0), _) => return fail("the bytes quota must be greater than or equal to zero"),
            (number, _) => number,
        };
    }
    if limits == Limits::default() {
        return Err(argument_count_error());
    }
    require_no_chroot(shell)?;
    let (limits, usage) = quota::set(&shell.client, path, limits).await?;
    let [count, bytes, hard_count, hard_bytes] = limits;
    warn_if_unenforced(shell, limits).await;
    let Some(usage) = usage else {
        return Ok(());
    };
    for (kind, limits, used) in [
        ("count", [count, hard_count], usage.count()),
        ("bytes", [bytes, hard_bytes], usage.bytes()),
    ] {
        if limits.into_iter().flatten().any(|limit| limit < used) {
            shell.out.text(&format!(
                "[Warning]: the {kind} quota you create is less than the existing {kind}:{used}\n"
            ))?;
        }
    }
    Ok(())
}

pub(super) async fn listquota(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    require_no_chroot(shell)?;
    let found = quota::get(&shell.client, path).await?;
    if let Some((limits, _)) = &found {
        warn_if_unenforced(shell, quota::limits(limits)).await;
    }
    if shell.out.is_json {
        let (limits, usage) = found.unzip();
        return Ok(shell.out.json(&Reply::Quota {
            limits: limits.map(|stats| KEYS.into_iter().zip(quota::limits(&stats)).collect()),
            path,
            used: usage.map(|usage| QuotaUsage {
                bytes: usage.bytes(),
                count: usage.count(),
            }),
        })?);
    }
    print_error(&format!("absolute path is {}", quota::limits_path(path)));
    match found {
        Some((limits, usage)) => shell.out.text(&format!(
            "Output quota for {path} {limits}\nOutput stat for {path} {usage}\n"
        ))?,
        None => print_error(&format!("quota for {path} does not exist.")),
    }
    Ok(())
}

pub(super) async fn delquota(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    require_no_chroot(shell)?;
    if !quota::remove(&shell.client, path, OPTIONS.map(|option| args.has(option))).await? {
        shell
            .out
            .text(&format!("Quota does not exist for {path}\n"))?;
    }
    Ok(())
}

async fn warn_if_unenforced(shell: &Shell, [.., hard_count, hard_bytes]: Limits) {
    // Other servers do not have this node.
    if hard_count.or(hard_bytes).is_some()
        && let Ok((Some(is_enforced), _)) = shell.client.get(ENFORCE_QUOTA).await
        && is_enforced == b"false"
    {
        print_error(
            "[Warning]: hard quotas are not enforced: run `zooid limit set quotas` on a member's host",
        );
    }
}

/// Returns a line for each capacity alarm, to append to the error of a write.
pub(super) async fn describe_alarms(shell: &Shell) -> String {
    let connection = &shell.connection;
    let alarms = capacity_alarms(&connection.servers, connection.security.tls.as_ref()).await;
    let describe = |resource| {
        format!(
            "\nThe {resource} alarm is raised, so the ensemble refuses writes that need room. Delete nodes or add \
             capacity; `zooid status` has the details."
        )
    };
    alarms.into_iter().map(describe).collect()
}

/// Servers read quotas only from the real `/zookeeper/quota`.
fn require_no_chroot(shell: &Shell) -> ShellResult {
    shell.chroot().map_or(Ok(()), |chroot| {
        fail(format!(
            "quotas do not work under a chroot: connect without {chroot}, and use the full path"
        ))
    })
}
