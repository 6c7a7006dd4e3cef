//! `tree`, `find` and `grep`.

use std::num::NonZeroU32;

use regex::RegexBuilder;
use zooid_backup::PointInTime;
use zooid_model::id::parse_hex;
use zooid_model::units::parse_size;
use zooid_proto::path::name;
use zooid_subtree::Walker;
use zooid_subtree::delete::delete_matching;
use zooid_subtree::display::Time;
use zooid_subtree::filter::{Filter, Threshold};
use zooid_subtree::outline::{Row, outline};

use super::{check_problems, exactly};
use crate::client::shell::args::Args;
use crate::client::shell::failure::{ShellError, ShellResult, fail};
use crate::client::shell::output::{Output, print_notice};
use crate::client::shell::render;
use crate::client::shell::reply::{NodeReply, Reply};
use crate::client::shell::state::Shell;
use crate::terminal::text;

const DEFAULT_TREE_DEPTH: usize = 3;
/// The nodes per second that `find -delete` removes.
const DEFAULT_DELETE_RATE: NonZeroU32 = NonZeroU32::new(1000).unwrap();
const UNREADABLE: &str = "could not be read, so the result is incomplete";

pub(super) async fn tree(shell: &mut Shell, args: Args) -> ShellResult {
    let [root] = exactly(&args)?;
    let depth = args.number("L")?.unwrap_or(DEFAULT_TREE_DEPTH);
    let mut tracker = shell.tracker(root).await;
    let rows = outline(Walker::new(&shell.client, root), depth, &mut tracker).await?;
    // The children still to be drawn, and those omitted, for each ancestor of the current row.
    let mut levels: Vec<(usize, u64)> = Vec::new();
    for row in &rows {
        if shell.out.is_json {
            shell.out.json(&Reply::TreeRow {
                bytes: row.bytes,
                children_left_out: row.children_omitted,
                depth: row.depth,
                ephemeral: row.ephemeral,
                nodes: row.nodes,
                path: &row.path,
            })?;
            continue;
        }
        if let Some((remaining, _)) = levels.last_mut() {
            *remaining -= 1;
        }
        draw_line(&mut shell.out, &levels, &label(row))?;
        if row.children_listed > 0 {
            levels.push((row.children_listed, row.children_omitted));
        }
        while let Some((0, omitted)) = levels.last_mut() {
            let omitted = std::mem::take(omitted);
            if omitted > 0 {
                draw_line(&mut shell.out, &levels, &format!("... and {omitted} more"))?;
            }
            levels.pop();
        }
    }
    check_problems(&tracker, UNREADABLE)
}

fn label(row: &Row) -> String {
    let name = if row.depth == 0 {
        &row.path
    } else {
        name(&row.path)
    };
    let nodes = match row.nodes {
        1 => String::new(),
        nodes => format!("{nodes} nodes, "),
    };
    let kind = if row.ephemeral { ", ephemeral" } else { "" };
    format!("{name} ({nodes}{}{kind})", text::bytes(row.bytes))
}

fn draw_line(out: &mut Output, levels: &[(usize, u64)], label: &str) -> ShellResult {
    let branch = |(index, level): (usize, _)| match (index + 1 == levels.len(), level == &(0, 0)) {
        (true, true) => "└── ",
        (true, false) => "├── ",
        (false, true) => "    ",
        (false, false) => "│   ",
    };
    let branches: String = levels.iter().enumerate().map(branch).collect();
    Ok(out.text(&format!("{branches}{}\n", out.escape(label)))?)
}

fn parse_filter(args: &Args) -> Result<Filter, String> {
    let size = |text| {
        parse_size(text).map_err(|_| format!("{text} is not a size, such as 200, 10k or 1M"))
    };
    let threshold = |text: &str| match text.parse::<PointInTime>() {
        Ok(PointInTime::Latest) => Ok(Threshold::Zxid(i64::MAX)),
        Ok(PointInTime::Zxid(zxid)) => Ok(Threshold::Zxid(zxid)),
        Ok(PointInTime::Time(ms)) => Ok(Threshold::Time(ms)),
        Err(error) => Err(error.to_string()),
    };
    let session = |text| {
        parse_hex(text).ok_or(format!(
            "option -owner: {text} is not a session ID, such as 0x100000a2b3c0000"
        ))
    };
    Ok(Filter {
        name: args.value("name").map(str::to_owned),
        larger: args.value("larger").map(size).transpose()?,
        smaller: args.value("smaller").map(size).transpose()?,
        newer: args.value("newer").map(threshold).transpose()?,
        older: args.value("older").map(threshold).transpose()?,
        owner: args.value("owner").map(session).transpose()?,
        ephemeral: args.has("ephemeral"),
    })
}

pub(super) async fn find(shell: &mut Shell, args: Args) -> ShellResult {
    let [root] = exactly(&args)?;
    let filter = parse_filter(&args).map_err(ShellError::Usage)?;
    let depth = args.number("depth")?.unwrap_or(usize::MAX);
    let mut walker = Walker::new(&shell.client, root).max_depth(depth);
    let mut tracker = shell.tracker(root).await;
    let is_zero = || ShellError::Usage("option -rate must be at least 1".to_owned());
    let rate = args
        .number("rate")?
        .map(|rate| NonZeroU32::new(rate).ok_or_else(is_zero))
        .transpose()?;
    if args.has("delete") {
        let walker = walker.without_child_names().without_system_nodes();
        let rate = rate.unwrap_or(DEFAULT_DELETE_RATE);
        delete_matching(&shell.client, walker, &filter, rate, &mut tracker).await?;
        let deleted = tracker.summary().deleted;
        match shell.out.is_json {
            true => shell.out.json(&Reply::DeletedCount { deleted })?,
            false => print_notice(&format!("{} deleted", render::nodes(deleted))),
        }
        return check_problems(&tracker, "not deleted");
    } else if rate.is_some() {
        return Err(ShellError::Usage("option -rate needs -delete".to_owned()));
    }
    let out = &mut shell.out;
    while let Some(visit) = walker.next().await? {
        let (path, stat) = (visit.path(), visit.stat());
        if filter.matches(path, stat) {
            let details = match stat {
                _ if !args.has("s") => String::new(),
                Some(stat) => {
                    let size = text::bytes(stat.data_length.unsigned_abs().into());
                    format!("{size:>8}  {}  ", Time(stat.mtime))
                }
                None => format!("{:>8}  {:24}  ", "?", "?"),
            };
            let line = format!("{details}{}\n", out.escape(path));
            out.reply(&NodeReply::new(path, stat), &line)?;
        }
        tracker.visit(visit)?;
    }
    check_problems(&tracker, UNREADABLE)
}

pub(super) async fn grep(shell: &mut Shell, args: Args) -> ShellResult {
    let [pattern, root] = exactly(&args)?;
    let regex = RegexBuilder::new(pattern)
        .case_insensitive(args.has("i"))
        .build();
    let regex = regex.or_else(|error| fail(format!("{pattern}: {error}")))?;
    let mut walker = Walker::new(&shell.client, root).with_data();
    let mut tracker = shell.tracker(root).await;
    let (out, mut result) = (&mut shell.out, Err(ShellError::Silent));
    while let Some(visit) = walker.next().await? {
        let Some(node) = tracker.visit(visit)? else {
            continue;
        };
        let (path, data) = (&node.path, node.data.unwrap_or_default());
        let is_binary = str::from_utf8(&data).is_err() || data.contains(&0);
        let data = String::from_utf8_lossy(&data);
        for (text, line) in data
            .lines()
            .zip(1..)
            .filter(|(text, _)| regex.is_match(text))
        {
            result = Ok(());
            if args.has("l") {
                out.path(path)?;
                break;
            }
            if is_binary && !out.is_json {
                out.text(&format!("{}: binary data matches\n", out.escape(path)))?;
                break;
            }
            let plain = format!("{}:{}\n", out.escape(path), out.escape(text));
            out.reply(&Reply::Match { line, path, text }, &plain)?;
        }
    }
    check_problems(&tracker, UNREADABLE).and(result)
}
