//! Estimates the space of a large subtree from a sample of each directory, scaled by its descendant count.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until};
use zooid_client::{Client, Error, ErrorCode};

use crate::path::child;
use crate::read::{MAX_IN_FLIGHT, NodeReadResult, ReadFields, read_node};
use crate::tracker::ProgressListener;
use crate::usage::{Size, Usage};

/// The reads that a sampled child needs to reach a leaf, where the data usually is.
const DESCENT_READS: u64 = 8;
/// With this many reads, a directory prefers finding its largest child to descending into each.
const MIN_SEARCH_READS: u64 = 1000;
/// Limits the names that are listed for one sampled child. A wider directory is sampled from its start.
const MAX_STRIDE: u64 = 64;
const MAX_CONCURRENT_LISTINGS: usize = 64;

/// A node that was read.
#[derive(Default)]
struct Sample {
    path: String,
    /// The index of its parent, which precedes it.
    parent: usize,
    data_length: u64,
    children: u64,
    descendants: u64,
    is_unreadable: bool,
    /// How many of its descendants may be read.
    budget: u64,
    /// The size of its sampled children's subtrees.
    covered: Size,
}

impl Sample {
    /// Returns how many children to read.
    fn width(&self) -> u64 {
        let reads_per_child = match self.budget {
            budget if self.descendants <= budget.max(self.children) => 1,
            budget if budget >= MIN_SEARCH_READS.max(self.children * 2) => 2,
            _ => DESCENT_READS,
        };
        self.children.min(self.budget.div_ceil(reads_per_child))
    }
}

/// Adds the subtree at `root` to `usage`, reading at most `max_nodes` nodes and `rate` per second. It counts the
/// descendants of each directory, for which Apache ZooKeeper would scan its whole tree.
///
/// # Errors
/// The session or the connection is lost.
pub async fn estimate_usage(
    client: &Client,
    root: &str,
    max_nodes: u64,
    rate: u32,
    usage: &mut Usage,
    observer: &mut impl ProgressListener,
) -> Result<(), Error> {
    let mut samples = Vec::from_iter(read(client, root, 0).await?);
    share(max_nodes.saturating_sub(1), &mut samples);
    let (rate, mut not_before, mut next) = (rate.max(1), Instant::now(), 0);
    while next < samples.len() {
        let open = (next..samples.len()).filter(|&at| samples[at].width() > 0);
        let parents = Vec::from_iter(open.take(MAX_CONCURRENT_LISTINGS));
        next = parents.last().map_or(samples.len(), |at| at + 1);
        let listings = parents.iter().map(|&at| select(client, &samples[at], at));
        let paths = try_join_all(listings).await?.concat();
        let mut children = Vec::new();
        for batch in paths.chunks(MAX_IN_FLIGHT.min(rate as usize)) {
            sleep_until(not_before).await;
            not_before = Instant::now() + Duration::from_secs(batch.len() as u64) / rate;
            let reads = batch
                .iter()
                .map(|(path, parent)| read(client, path, *parent));
            children.extend(try_join_all(reads).await?.into_iter().flatten());
            observer.progress(batch.len() as u64);
        }
        for siblings in children.chunk_by_mut(|a, b| a.parent == b.parent) {
            share(
                samples[siblings[0].parent].budget - siblings.len() as u64,
                siblings,
            );
        }
        samples.extend(children);
    }
    scale(samples, usage);
    Ok(())
}

/// Divides reads among subtrees, half equally and half by size. What a small one cannot use goes to the larger ones.
fn share(mut reads: u64, siblings: &mut [Sample]) {
    siblings.sort_by_key(|one| one.descendants);
    let mut nodes: u64 = siblings.iter().map(|one| one.descendants).sum();
    for (remaining, one) in (1..=siblings.len() as u64).rev().zip(siblings) {
        let (equal, by_size) = (
            reads / remaining,
            reads.saturating_mul(one.descendants) / nodes.max(1),
        );
        one.budget = equal
            .midpoint(by_size)
            .max(equal.min(DESCENT_READS))
            .min(one.descendants);
        reads -= one.budget;
        nodes -= one.descendants;
    }
}

/// Adds the samples, and assumes that a directory's other descendants have their mean size.
fn scale(mut samples: Vec<Sample>, usage: &mut Usage) {
    while let Some(one) = samples.pop() {
        usage.add(&one.path, one.data_length);
        usage.set_child_count(&one.path, one.children);
        usage.unreadable += u64::from(one.is_unreadable);
        let nodes = match one.width() < one.children {
            true => one.descendants.saturating_sub(one.covered.nodes),
            false => 0,
        };
        let path_bytes = one.path.len() as u64;
        let bytes = nodes
            * one
                .covered
                .bytes
                .checked_div(one.covered.nodes)
                .unwrap_or(path_bytes);
        usage.add_size(&one.path, Size { nodes, bytes });
        usage.unvisited += nodes;
        if let Some(parent) = samples.get_mut(one.parent) {
            parent.covered.nodes += 1 + one.covered.nodes + nodes;
            parent.covered.bytes += one.data_length + path_bytes + one.covered.bytes + bytes;
        }
    }
}

/// Returns the paths of evenly spread children, each with `index`.
async fn select(
    client: &Client,
    parent: &Sample,
    index: usize,
) -> Result<Vec<(String, usize)>, Error> {
    let (width, mut paths) = (parent.width(), Vec::new());
    let range = parent.children.min(width * MAX_STRIDE);
    let Some(mut pages) = if_accessible(client.list_children(&parent.path).await)? else {
        return Ok(paths);
    };
    let mut position = 0;
    while position < range
        && let Some(names) = pages.next().await?
    {
        for name in names {
            let slot = paths.len() as u64;
            // A varying offset keeps the sample out of step with periodic names.
            let offset =
                ((slot + index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % (range / width);
            if slot < width && position >= slot * range / width + offset {
                paths.push((child(&parent.path, &name), index));
            }
            position += 1;
        }
    }
    Ok(paths)
}

async fn read(client: &Client, path: &str, parent: usize) -> Result<Option<Sample>, Error> {
    let Some(node) = read_node(client, path, ReadFields::STAT).await? else {
        return Ok(None);
    };
    let stat = node.stat().copied().unwrap_or_default();
    let descendants = match node {
        NodeReadResult::Unreadable(_) => None,
        _ if stat.num_children == 0 => Some(0),
        _ => if_accessible(client.all_children_number(path).await)?,
    };
    Ok(Some(Sample {
        path: path.to_owned(),
        parent,
        data_length: stat.data_length.unsigned_abs().into(),
        children: stat.num_children.unsigned_abs().into(),
        descendants: descendants.unwrap_or(0).unsigned_abs().into(),
        is_unreadable: descendants.is_none(),
        ..Sample::default()
    }))
}

fn if_accessible<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_no_node() || error.code() == Some(ErrorCode::NoAuth) => Ok(None),
        result => result.map(Some),
    }
}
