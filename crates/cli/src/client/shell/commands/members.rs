//! `config` and `reconfig`, with the messages of zkCli.sh.

use std::collections::BTreeMap;

use zooid_client::{Reconfig, Stat, WatchKind};
use zooid_config::{Member, Membership, properties};
use zooid_model::id::parse_hex;
use zooid_ops::addresses::locate::client_addresses;
use zooid_options::Connection;
use zooid_probe::hosts;
use zooid_proto::ErrorCode;
use zooid_proto::path::CONFIG;
use zooid_proto::text::decode_lossy;

use super::{argument_count_error, exactly};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::render;
use crate::client::shell::reply::Reply;
use crate::client::shell::state::Shell;
use crate::terminal::output::print_error;

pub(super) async fn config(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    let client = &shell.client;
    let (data, stat) = if args.has("w") {
        let (data, stat, watch) = client.get_config_watch().await?;
        shell.print_watch(CONFIG, WatchKind::Data, watch);
        (data, stat)
    } else {
        client.get_config().await?
    };
    let text = String::from_utf8_lossy(data.as_deref().unwrap_or_default());
    match (shell.out.is_json, args.has("c")) {
        (true, _) => return Ok(shell.out.json(&config_reply(&text, &stat))?),
        (_, true) => {
            let located = locate_unlisted(&shell.connection, &text).await?;
            shell.out.data(connect_string(&text, &located).as_bytes())?;
        }
        _ => shell.out.data(data.as_deref().unwrap_or(b"null"))?,
    }
    Ok(shell.out.stat_text(args.has("s").then_some(&stat))?)
}

pub(super) async fn reconfig(shell: &mut Shell, args: Args) -> ShellResult {
    let [] = exactly(&args)?;
    let (file, members) = (args.value("file"), args.value("members"));
    let (add, remove) = (args.value("add"), args.value("remove"));
    let replaces = file.is_some() || members.is_some();
    let incremental = add.is_some() || remove.is_some();
    if !replaces && !incremental {
        return Err(argument_count_error());
    }
    let version = match args.value("v").map(parse_hex) {
        Some(None) => return fail("-v must be followed by a long (configuration version)"),
        version => version.flatten(),
    };
    if replaces && incremental {
        return fail(
            "Can't use -file or -members together with -add or -remove (mixing incremental and \
             non-incremental modes is not allowed)",
        );
    }
    if file.is_some() && members.is_some() {
        return fail("Can't use -file and -members together (conflicting non-incremental modes)");
    }
    // zkCli.sh sends these in lower case.
    let lower = |text: Option<&str>| text.map(str::to_lowercase);
    let (joining, leaving) = (lower(add), lower(remove));
    let members = match file {
        Some(file) => Some(read_members(file)?),
        None => lower(members),
    };
    let change = Reconfig {
        joining: joining.as_deref(),
        leaving: leaving.as_deref(),
        members: members.as_deref(),
        version,
    };
    let before = shell.client.get_config().await.ok().and_then(|it| it.0);
    let result = shell.client.reconfigure(&change).await;
    let (data, stat) = result.map_err(|error| explain(error, &change))?;
    if let Some(before) = before.and_then(|it| Membership::parse(&decode_lossy(&it), true).ok()) {
        warn_of_mistakes(&before, &change);
    }
    if shell.out.is_json {
        return Ok(shell
            .out
            .json(&config_reply(&String::from_utf8_lossy(&data), &stat))?);
    }
    shell.out.text("Committed new configuration:\n")?;
    shell.out.data(&data)?;
    Ok(shell.out.stat_text(args.has("s").then_some(&stat))?)
}

/// Adds the reason that the server's error code cannot give.
fn explain(error: zooid_client::Error, change: &Reconfig<'_>) -> ShellError {
    let incomplete = joining(change).find(|member| member.client.is_none());
    let reason = match (error.code(), incomplete) {
        (Some(ErrorCode::NoAuth), _) => {
            format!(
                "reconfig needs WRITE permission on {CONFIG}, or an administrator: see `zooid member --help`"
            )
        }
        (Some(ErrorCode::BadArguments), Some(Member { id, .. })) => {
            format!(
                "server.{id} has no client port, which the leader may require: end its line with one, such as ;2181, or use `zooid member add`"
            )
        }
        _ => return error.into(),
    };
    ShellError::Message(render::error(&error) + &reason)
}

/// Scripts for zkCli.sh rely on these changes succeeding, so only `zooid member` refuses them.
fn warn_of_mistakes(before: &Membership, change: &Reconfig<'_>) {
    let mut members = before.members.clone();
    for id in change.leaving.unwrap_or_default().split(',') {
        if id
            .trim()
            .parse()
            .is_ok_and(|id| members.remove(&id).is_none())
        {
            print_error(&format!("Warning: server.{id} was not a member"));
        }
    }
    members.extend(joining(change).map(|new| (new.id, new)));
    for new in joining(change) {
        if let Some(other) = members
            .values()
            .find(|it| it.id != new.id && it.has_addresses_of(&new))
        {
            let (id, other) = (new.id, other.id);
            print_error(&format!(
                "Warning: server.{id} has the addresses of server.{other}: run `zooid member remove {id}`"
            ));
        }
    }
}

fn joining(change: &Reconfig<'_>) -> impl Iterator<Item = Member> + use<> {
    let lines = change.joining.unwrap_or_default().replace(',', "\n");
    Membership::parse(&lines, true)
        .unwrap_or_default()
        .members
        .into_values()
}

fn config_reply(text: &str, stat: &Stat) -> Reply<'static> {
    let entries = properties::parse_text(text).unwrap_or_default().into_iter();
    Reply::Config {
        config: entries.map(|entry| (entry.key, entry.value)).collect(),
        stat: stat.into(),
    }
}

/// Reads the members from a dynamic configuration file.
fn read_members(file: &str) -> ShellResult<String> {
    let invalid = |error: String| ShellError::Message(format!("Error processing {file}: {error}"));
    let bytes = std::fs::read(file).map_err(|error| invalid(error.to_string()))?;
    let members = Membership::parse(&decode_lossy(&bytes), true);
    Ok(members
        .map_err(|error| invalid(error.to_string()))?
        .to_string())
}

/// Finds the client addresses if a line has none, as after `zooid init`.
async fn locate_unlisted(
    connection: &Connection,
    text: &str,
) -> ShellResult<BTreeMap<i64, String>> {
    let members = Membership::parse(text, true).unwrap_or_default().members;
    if members.values().all(|member| member.client.is_some()) {
        return Ok(BTreeMap::new());
    }
    let located =
        client_addresses(&connection.servers, &connection.security, &connection.auth).await;
    located.map_err(|error| ShellError::Message(format!("{error:#}")))
}

/// Returns the version and the client addresses (`ConfigUtils.getClientConfigStr`).
fn connect_string(text: &str, located: &BTreeMap<i64, String>) -> String {
    let (mut version, mut addresses) = (String::new(), Vec::new());
    for entry in properties::parse_text(text).unwrap_or_default() {
        let value = entry.value.trim();
        if entry.key == "version" {
            version = value.to_owned();
        } else if let Some(Ok(id)) = entry.key.strip_prefix("server.").map(str::parse)
            && let Ok(member) = Member::parse(id, value, true)
        {
            if member.client.is_none()
                && let Some(address) = located.get(&id)
            {
                // This command may have reached the member as localhost, which other clients cannot use.
                addresses.extend(hosts::client_address(
                    &member,
                    hosts::port_of(address).parse().ok(),
                ));
            }
            let client = member.plaintext_client();
            addresses.extend(client.map(|client| format!("{}:{}", client.host, client.port)));
        }
    }
    format!("{version} {}", addresses.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_a_connect_string() {
        let text = "server.1=a:1:2:participant;b:3\nserver.2=a:1:2\nserver.3=a:1:2;4\nversion=1f";
        assert_eq!(connect_string(text, &BTreeMap::new()), "1f b:3,0.0.0.0:4");
        let located = BTreeMap::from([1, 2].map(|id| (id, "localhost:5".to_owned())));
        assert_eq!(connect_string(text, &located), "1f b:3,a:5,0.0.0.0:4");
        assert_eq!(connect_string("", &located), " ");
    }
}
