//! The zkCli.sh commands that read and write nodes.

use std::fs::File;
use std::io::{self, Read};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::fs::{FileType, fstat};
use zooid_client::{Client, CreateMode, Error, ErrorCode, Stat, WatchKind};
use zooid_model::units::millis;
use zooid_proto::path::parent;
use zooid_subtree::delete::delete_node;
use zooid_subtree::display::json_line;
use zooid_subtree::path::child;
use zooid_subtree::{Walker, acl, create_with_parents, set_acl_recursive};

use super::{argument_count_error, check_problems, exactly, require_stdin};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::render;
use crate::client::shell::reply::{NodeReply, Reply};
use crate::client::shell::state::{InputMode, Shell};
use crate::terminal::output::print_error;

/// The most data that `--file` reads.
const MAX_FILE_BYTES: u64 = 256 << 20;
/// Data of this size is close to or above the default `jute.maxbuffer`.
const LARGE_DATA_BYTES: usize = 1_000_000;

pub(super) async fn ls(shell: &mut Shell, args: Args) -> ShellResult {
    let (path, watch) = path_and_watch(&args, "ls", "ls [-w] path")?;
    if args.has("R") {
        return ls_recursive(shell, path, watch).await;
    }
    let (mut names, stat, mut pages) = if watch {
        let (names, stat, watch) = shell.client.get_children_watch(path).await?;
        shell.print_watch(path, WatchKind::Children, watch);
        (names, stat, None)
    } else {
        let mut pages = shell.client.list_children(path).await?;
        let names = pages.next().await?.unwrap_or_default();
        (names, pages.stat(), Some(pages))
    };
    names.sort();
    let (out, stat) = (&mut shell.out, args.has("s").then_some(&stat));
    if args.has("1") && !out.is_json {
        out.lines(&names)?;
        while let Some(pages) = &mut pages
            && let Some(names) = pages.next().await?
        {
            out.lines(&names)?;
        }
        return Ok(out.stat_text(stat)?);
    }
    let mut prefix = if out.is_json { "{\"children\":[" } else { "[" };
    while let Some(pages) = &mut pages
        && let Some(next) = pages.next().await?
    {
        out.text(&format!("{prefix}{}", out.join(&names)))?;
        (names, prefix) = (next, if out.is_json { "," } else { ", " });
    }
    let names = out.join(&names);
    if out.is_json {
        let fields = json_line(&NodeReply::new(path, stat));
        return Ok(out.text(&format!("{prefix}{names}],{}\n", &fields[1..]))?);
    }
    out.text(&format!("{prefix}{names}]\n"))?;
    Ok(out.stat_text(stat)?)
}

/// As in zkCli.sh, all children of a node are listed before the first grandchild.
async fn ls_recursive(shell: &mut Shell, root: &str, watch: bool) -> ShellResult {
    let mut walker = Walker::new(&shell.client, root);
    if watch {
        walker = walker.with_child_watches();
    }
    let mut tracker = shell.tracker(root).await;
    while let Some(visit) = walker.next().await? {
        if visit.path() == root {
            shell.out.path(root)?;
        }
        let Some(node) = tracker.visit(visit)? else {
            continue;
        };
        if let Some(watch) = node.watch {
            shell.print_watch(&node.path, WatchKind::Children, watch);
        }
        for name in node.children.iter() {
            shell.out.path(&child(&node.path, name))?;
        }
    }
    check_problems(&tracker, "could not be listed")
}

pub(super) async fn get(shell: &mut Shell, args: Args) -> ShellResult {
    let (path, watch) = path_and_watch(&args, "get", "get [-s] [-w] path")?;
    if args.has("raw") && (shell.out.is_json || ["s", "b", "x"].iter().any(|flag| args.has(flag))) {
        return fail("--raw cannot be combined with -s, -b, -x or --json");
    }
    let (data, stat) = if watch {
        let (data, stat, watch) = shell.client.get_watch(path).await?;
        shell.print_watch(path, WatchKind::Data, watch);
        (data, stat)
    } else {
        shell.client.get(path).await?
    };
    let (out, stat) = (&mut shell.out, args.has("s").then_some(&stat));
    if out.is_json {
        let as_base64 = args.has("b") || args.has("x");
        return Ok(out.json(&NodeReply::new(path, stat).data(data.as_deref(), as_base64))?);
    }
    if args.has("raw") {
        return Ok(out.bytes(&data.unwrap_or_default())?);
    }
    let data = data.as_deref().unwrap_or(b"null");
    match (args.has("x"), args.has("b")) {
        (true, _) => out.text(&render::hex_dump(data))?,
        (_, true) => out.data(STANDARD.encode(data).as_bytes())?,
        _ => out.data(data)?,
    }
    Ok(out.stat_text(stat)?)
}

pub(super) async fn stat(shell: &mut Shell, args: Args) -> ShellResult {
    let (path, watch) = path_and_watch(&args, "stat", "stat [-w] path")?;
    let stat = if watch {
        let (stat, watch) = shell.client.exists_watch(path).await?;
        shell.print_watch(path, WatchKind::Data, watch);
        stat
    } else {
        shell.client.exists(path).await?
    };
    match stat {
        Some(stat) => Ok(shell.out.stat(path, &stat, true)?),
        None => fail(format!("Node does not exist: {path}")),
    }
}

pub(super) async fn set(shell: &mut Shell, args: Args) -> ShellResult {
    let path = match (&args.plain[..], args.value("file")) {
        ([path], Some(_)) | ([path, _], None) => path,
        // The syntax of old versions. zkCli.sh ignores the version too.
        ([path, _, version], None) if version.parse::<i32>().is_ok() => {
            print_error(&format!(
                "The version {version} is ignored. Use 'set -v {version} path data' to check it."
            ));
            path
        }
        _ => return Err(argument_count_error()),
    };
    let version = args.number("v")?;
    if args.has("create") && (version.is_some() || args.plain.len() > 2) {
        return fail("--create cannot be combined with a version");
    }
    let mut data = data_argument(shell, &args)?.unwrap_or_default();
    if args.has("b") {
        data.retain(|byte| !byte.is_ascii_whitespace());
        let decoded = STANDARD.decode(data);
        data = decoded.or_else(|error| fail(format!("the data is not base64: {error}")))?;
    }
    let result = match shell.client.set(path, &data[..], version).await {
        Err(error) if error.is_no_node() && args.has("create") => {
            create_or_set(&shell.client, path, &data).await
        }
        result => result,
    };
    match result {
        Ok(stat) => Ok(shell.out.stat(path, &stat, args.has("s"))?),
        Err(error) => Err(write_failure(error, data.len())),
    }
}

/// Creates a node with its data, so that no reader sees it empty. Overwrites a node that another client
/// has just created.
async fn create_or_set(client: &Client, path: &str, data: &[u8]) -> Result<Stat, Error> {
    let acl = zooid_client::acl::open();
    match create_with_parents(client, path, Some(data), &acl[..], CreateMode::Persistent).await {
        // The write has succeeded even if another client deletes the node at once.
        Ok(_) => Ok(client.exists(path).await?.unwrap_or_default()),
        Err(error) if error.code() == Some(ErrorCode::NodeExists) => {
            client.set(path, data, None).await
        }
        Err(error) => Err(error),
    }
}

pub(super) async fn create(shell: &mut Shell, args: Args) -> ShellResult {
    let (path, acl) = match (&args.plain[..], args.value("file")) {
        ([path], _) | ([path, _], None) => (path, None),
        ([path, acl], Some(_)) | ([path, _, acl], None) => (path, Some(acl)),
        _ => return Err(argument_count_error()),
    };
    let mode = create_mode(&args)?;
    let is_bare = acl.is_none() && mode == CreateMode::Persistent;
    let acl = match acl {
        None => zooid_client::acl::open().to_vec(),
        Some(text) => acl::parse(text).map_err(ShellError::Message)?,
    };
    let data = data_argument(shell, &args)?;
    let (client, data) = (&shell.client, data.as_deref());
    let result = match args.has("p") {
        true => create_with_parents(client, path, data, &acl, mode).await,
        false => client.create(path, data, &acl, mode).await,
    };
    let error = match result {
        Ok(created) if shell.out.is_json => {
            return Ok(shell.out.json(&Reply::Created { created: &created })?);
        }
        Ok(created) => {
            // zkCli.sh prints this to standard error.
            print_error(&format!("Created {created}"));
            if args.has("s") && args.has("print-path") {
                shell.out.path(&created)?;
            }
            return Ok(());
        }
        Err(error) => error,
    };
    match (error.code(), parent(path)) {
        // Like `mkdir -p`, unless that would discard the requested data, ACL or type.
        (Some(ErrorCode::NodeExists), _) if args.has("p") && is_bare && data.is_none() => Ok(()),
        (Some(ErrorCode::NoNode), Some(parent)) if !args.has("p") => fail(format!(
            "Node does not exist: {path} (its parent {parent} is missing; `create -p` creates parents)"
        )),
        (Some(ErrorCode::Unimplemented), _) if args.value("t").is_some() => fail(format!(
            "KeeperErrorCode = Unimplemented for {path}: TTL nodes are disabled; the server needs \
             zookeeper.extendedTypesEnabled=true"
        )),
        _ => Err(write_failure(error, data.map_or(0, <[u8]>::len))),
    }
}

fn create_mode(args: &Args) -> ShellResult<CreateMode> {
    let Ok(ttl) = args.value("t").map(millis).transpose() else {
        return fail("-t argument must be a long value");
    };
    match (args.has("c"), args.has("e"), args.has("s"), ttl) {
        (true, true, ..) | (true, _, true, _) => fail(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        ),
        (true, _, _, Some(_)) => fail("TTLs cannot be used with Container znodes"),
        (_, true, _, Some(_)) => fail("TTLs cannot be used with Ephemeral znodes"),
        (true, ..) => Ok(CreateMode::Container),
        (_, _, false, Some(ttl)) => Ok(CreateMode::Ttl(ttl)),
        (_, _, true, Some(ttl)) => Ok(CreateMode::SequentialTtl(ttl)),
        (_, true, true, _) => Ok(CreateMode::EphemeralSequential),
        (_, true, false, _) => Ok(CreateMode::Ephemeral),
        (_, false, true, _) => Ok(CreateMode::PersistentSequential),
        (_, false, false, _) => Ok(CreateMode::Persistent),
    }
}

/// Returns the exact bytes of `--file`, or else the second argument.
fn data_argument(shell: &Shell, args: &Args) -> ShellResult<Option<Vec<u8>>> {
    let Some(name) = args.value("file") else {
        // zkCli.sh stores "-", and other tools read standard input. With a pipe, either may be meant.
        let is_redirected = fstat(io::stdin()).is_ok_and(|stat| {
            let kind = FileType::from_raw_mode(stat.st_mode);
            matches!(
                kind,
                FileType::Fifo | FileType::RegularFile | FileType::Socket
            )
        });
        if args.is_bare_dash(1) && shell.mode == InputMode::OneCommand && is_redirected {
            return fail(
                "- is ambiguous: use `--file -` to read standard input, or `-- -` to store a dash",
            );
        }
        return Ok(args.plain.get(1).map(|data| data.clone().into_bytes()));
    };
    let input: io::Result<Box<dyn Read>> = match name {
        "-" => require_stdin(shell).map(|()| Ok(Box::new(io::stdin()) as _))?,
        name => File::open(name).map(|file| Box::new(file) as _),
    };
    let mut data = Vec::new();
    match input.and_then(|input| input.take(MAX_FILE_BYTES + 1).read_to_end(&mut data)) {
        Ok(length) if length as u64 <= MAX_FILE_BYTES => Ok(Some(data)),
        Ok(_) => fail(format!("{name}: exceeds {MAX_FILE_BYTES} bytes")),
        Err(error) => fail(format!("{name}: {error}")),
    }
}

/// A server closes the connection without a reply if a request is too large.
fn write_failure(error: Error, length: usize) -> ShellError {
    match error.code() {
        Some(ErrorCode::ConnectionLoss) if length >= LARGE_DATA_BYTES => {
            ShellError::Message(format!(
                "{}. The data has {length} bytes: a server rejects requests above jute.maxbuffer (1 MiB by default)",
                render::error(&error)
            ))
        }
        _ => error.into(),
    }
}

pub(super) async fn delete(shell: &mut Shell, args: Args) -> ShellResult {
    let path = match &args.plain[..] {
        [path] => path,
        // The syntax of old versions. zkCli.sh ignores the version too.
        [path, _] => {
            print_error(
                "'delete path [version]' has been deprecated. Please use 'delete [-v version] \
                 path' instead.",
            );
            path
        }
        _ => return Err(argument_count_error()),
    };
    delete_node(&shell.client, path, args.number("v")?).await?;
    Ok(shell.out.reply(&Reply::Deleted { deleted: path }, "")?)
}

pub(super) async fn get_acl(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    let (acl, stat) = shell.client.get_acl(path).await?;
    let (out, stat) = (&mut shell.out, args.has("s").then_some(&stat));
    if out.is_json {
        return Ok(out.json(&NodeReply::new(path, stat).acl(&acl))?);
    }
    for entry in &acl {
        out.data(render::acl_entry(entry).as_bytes())?;
    }
    Ok(out.stat_text(stat)?)
}

pub(super) async fn set_acl(shell: &mut Shell, args: Args) -> ShellResult {
    let [path, text] = exactly(&args)?;
    let version = args.number("v")?;
    let acl = acl::parse(text).map_err(ShellError::Message)?;
    warn_of_unknown_users(shell, &acl).await;
    if !args.has("R") {
        let stat = shell.client.set_acl(path, &acl, version).await?;
        return Ok(shell.out.stat(path, &stat, args.has("s"))?);
    }
    let mut tracker = shell.tracker(path).await;
    let print = |path: &str, stat: &_| shell.out.stat(path, stat, false);
    set_acl_recursive(&shell.client, path, &acl, version, &mut tracker, print).await?;
    check_problems(&tracker, "could not be listed or changed")
}

/// Only an administrator can list the users. Kerberos principals are not among them, so this is no error.
async fn warn_of_unknown_users(shell: &Shell, acl: &[zooid_client::Acl<'_>]) {
    let named = Vec::from_iter(
        acl.iter()
            .filter(|it| it.id.scheme() == "sasl")
            .map(|it| it.id.name()),
    );
    let connection = &shell.connection;
    if !named.is_empty()
        && let Some(users) = zooid_ops::known_users(&connection.servers, &connection.security).await
    {
        for name in named.into_iter().filter(|name| !users.contains_key(*name)) {
            print_error(&format!(
                "zooid: warning: `zooid user list` has no user {name}, so sasl:{name} matches only a Kerberos principal"
            ));
        }
    }
}

pub(super) async fn all_children_number(shell: &mut Shell, args: Args) -> ShellResult {
    let [path] = exactly(&args)?;
    let below = shell.client.all_children_number(path).await?;
    let reply = Reply::Descendants { below, path };
    Ok(shell.out.reply(&reply, &format!("{below}\n"))?)
}

pub(super) async fn get_ephemerals(shell: &mut Shell, args: Args) -> ShellResult {
    let prefix = match &args.plain[..] {
        [] => "/",
        [prefix] => prefix,
        _ => return Err(argument_count_error()),
    };
    let mut ephemerals = shell.client.get_ephemerals(prefix).await?;
    ephemerals.sort();
    let text = format!("[{}]\n", shell.out.escape(&ephemerals.join(", ")));
    Ok(shell.out.reply(&Reply::Ephemerals { ephemerals }, &text)?)
}

pub(super) async fn sync(shell: &mut Shell, args: Args) -> ShellResult {
    let [synced] = exactly(&args)?;
    shell.client.sync(synced).await?;
    Ok(shell.out.reply(&Reply::Synced { synced }, "Sync is OK\n")?)
}

/// Returns the path and whether to watch it. As in zkCli.sh, any second argument means `-w`.
fn path_and_watch<'a>(args: &'a Args, name: &str, syntax: &str) -> ShellResult<(&'a str, bool)> {
    match &args.plain[..] {
        [path] => Ok((path, args.has("w"))),
        [path, _] => {
            print_error(&format!(
                "'{name} path [watch]' has been deprecated. Please use '{syntax}' instead."
            ));
            Ok((path, true))
        }
        _ => Err(argument_count_error()),
    }
}
