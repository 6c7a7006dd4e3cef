//! Reads single nodes, and distinguishes missing nodes from unreadable ones.

use std::sync::Arc;

use futures_util::future::try_join_all;
use zooid_client::internal::{BatchFields, NodeParts, get_acl_and_type, read_batch};
use zooid_client::{
    Acl, ChildPages, Client, CreateMode, Error, ErrorCode, NoReplyReason, Stat, Watch,
};
use zooid_proto::client::ExistsRequest;
use zooid_proto::ops::Request;

/// The number of nodes that are read concurrently.
pub const MAX_IN_FLIGHT: usize = 256;
/// Retries of one read after a connection loss. Each retry waits for the next connection.
const MAX_RETRIES: usize = 5;

/// The parts of a node to read in addition to its [`Stat`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadFields {
    /// The data.
    pub data: bool,
    /// The ACL and the type.
    pub acl: bool,
    /// The names of the children.
    pub children: bool,
}

impl ReadFields {
    /// Data, ACL and children.
    pub const ALL: ReadFields = ReadFields {
        data: true,
        acl: true,
        children: true,
    };
    /// Only the `Stat`.
    pub const STAT: ReadFields = ReadFields {
        data: false,
        acl: false,
        children: false,
    };
    /// Children only.
    pub const CHILDREN: ReadFields = ReadFields {
        data: false,
        acl: false,
        children: true,
    };
    /// Data and ACL.
    pub const CONTENT: ReadFields = ReadFields {
        data: true,
        acl: true,
        children: false,
    };
}

/// A node that was read. Fields that were not requested are empty.
#[derive(Debug)]
pub struct Node {
    /// The absolute path.
    pub path: String,
    /// The metadata. If the data was read, this is the `Stat` of that version.
    pub stat: Stat,
    /// The data.
    pub data: Option<Vec<u8>>,
    /// The ACL.
    pub acl: Vec<Acl<'static>>,
    /// The mode that creates such a node, if the server reveals it.
    pub mode: Option<CreateMode>,
    /// The names of the children, sorted.
    pub children: Arc<[String]>,
    /// The child watch, if one was requested.
    pub watch: Option<Watch>,
    /// May replace `children` with [`ReadOptions::paged`].
    pub(crate) pages: Option<Box<ChildPages>>,
}

/// A node that exists, but whose ACL denies this session read access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreadableNode {
    /// The absolute path.
    pub path: String,
    /// The metadata, if the server reveals it.
    pub stat: Option<Stat>,
    /// The ACL, if it was requested and the session has the ADMIN permission.
    pub acl: Option<Vec<Acl<'static>>>,
}

impl Node {
    /// Returns the node's type, if the server reveals it. Every server does for an ephemeral node.
    pub(crate) fn known_mode(&self) -> Option<CreateMode> {
        self.mode
            .or((self.stat.ephemeral_owner != 0).then_some(CreateMode::Ephemeral))
    }
}

impl UnreadableNode {
    /// Returns the `NoAuth` error for this node.
    pub fn error(&self) -> Error {
        Error::Refused {
            op: "Read",
            path: self.path.clone(),
            code: ErrorCode::NoAuth as i32,
        }
    }
}

/// The result of reading a node that exists.
#[derive(Debug)]
pub enum NodeReadResult {
    /// The node was read.
    Node(Node),
    /// The node could not be read, so its descendants are unknown.
    Unreadable(UnreadableNode),
}

impl NodeReadResult {
    /// Returns the absolute path.
    pub fn path(&self) -> &str {
        match self {
            NodeReadResult::Node(node) => &node.path,
            NodeReadResult::Unreadable(node) => &node.path,
        }
    }

    /// Returns the metadata, if it is known.
    pub fn stat(&self) -> Option<&Stat> {
        match self {
            NodeReadResult::Node(node) => Some(&node.stat),
            NodeReadResult::Unreadable(node) => node.stat.as_ref(),
        }
    }

    /// Returns the node.
    ///
    /// # Errors
    /// `NoAuth` if the node is unreadable.
    pub fn readable(self) -> Result<Node, Error> {
        match self {
            NodeReadResult::Node(node) => Ok(node),
            NodeReadResult::Unreadable(node) => Err(node.error()),
        }
    }
}

/// Reads one node. Returns `None` if it does not exist.
///
/// # Errors
/// The path is invalid, the session ended, or the connection was lost repeatedly.
pub async fn read_node(
    client: &Client,
    path: &str,
    fields: ReadFields,
) -> Result<Option<NodeReadResult>, Error> {
    read(client, path.to_owned(), ReadOptions::new(fields)).await
}

/// Reads nodes concurrently and returns them in the order of `paths`. Pass at most
/// [`MAX_IN_FLIGHT`] paths to bound memory use.
///
/// # Errors
/// As [`read_node`].
pub fn read_nodes(
    client: &Client,
    paths: impl IntoIterator<Item = String>,
    fields: ReadFields,
) -> impl Future<Output = Result<Vec<Option<NodeReadResult>>, Error>> + Send {
    let paths = paths.into_iter().collect();
    read_all(client, paths, ReadOptions::new(fields))
}

/// Synchronizes with the leader and returns the server's last zxid.
///
/// # Errors
/// The connection or the session was lost.
pub async fn last_zxid(client: &Client) -> Result<i64, Error> {
    client.sync("/").await?;
    let request = Request::Exists(ExistsRequest {
        path: Some("/".into()),
        watch: false,
    });
    Ok(client.raw(request).await?.zxid)
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    pub(crate) fields: ReadFields,
    pub(crate) watch_children: bool,
    /// Lists the children page by page, and does not list a node that is known to be a leaf.
    pub(crate) paged: bool,
    /// Data above this length is not read. Requires `fields.children`, which yields the length.
    pub(crate) max_data_length: Option<i32>,
}

impl ReadOptions {
    pub(crate) fn new(fields: ReadFields) -> ReadOptions {
        ReadOptions {
            fields,
            watch_children: false,
            paged: false,
            max_data_length: None,
        }
    }
}

pub(crate) async fn read_all(
    client: &Client,
    paths: Vec<String>,
    options: ReadOptions,
) -> Result<Vec<Option<NodeReadResult>>, Error> {
    let fields = BatchFields {
        max_data_length: options
            .fields
            .data
            .then_some(options.max_data_length.unwrap_or(i32::MAX)),
        acl: options.fields.acl,
        children: options.fields.children,
    };
    let (mut results, mut paths) = (Vec::with_capacity(paths.len()), paths.into_iter());
    // After any failure, the single reads retry or find the node at fault.
    while !(options.watch_children || paths.as_slice().is_empty())
        && let Ok(Some(batch)) = read_batch(client, paths.as_slice(), fields).await
    {
        for (index, path) in append(&mut results, batch, &mut paths, fields) {
            results[index] = Box::pin(read(client, path, options)).await?;
        }
    }
    results.extend(try_join_all(paths.map(|path| read(client, path, options))).await?);
    Ok(results)
}

/// Appends a batch to `results`. Returns the index and path of each node that has too many children for a batch.
fn append(
    results: &mut Vec<Option<NodeReadResult>>,
    batch: Vec<Option<NodeParts>>,
    paths: &mut std::vec::IntoIter<String>,
    fields: BatchFields,
) -> Vec<(usize, String)> {
    let mut large = Vec::new();
    for (parts, path) in batch.into_iter().zip(paths) {
        results.push(match parts {
            Some(NodeParts { children: None, .. }) if fields.children => {
                large.push((results.len(), path));
                None
            }
            parts => parts.map(|parts| {
                let children = parts.children.filter(|names| !names.is_empty());
                NodeReadResult::Node(Node {
                    path,
                    stat: parts.stat,
                    data: parts.data,
                    acl: parts.acl,
                    mode: parts.mode,
                    children: children.map(Arc::from).unwrap_or_default(),
                    watch: None,
                    pages: None,
                })
            }),
        });
    }
    large
}

async fn read(
    client: &Client,
    path: String,
    options: ReadOptions,
) -> Result<Option<NodeReadResult>, Error> {
    let mut retries = 0;
    loop {
        match read_once(client, &path, options).await {
            Err(Error::Lost {
                loss: NoReplyReason::Connection,
                ..
            }) if retries < MAX_RETRIES => retries += 1,
            Err(error) if error.is_no_node() => return Ok(None),
            result => return result,
        }
    }
}

async fn read_once(
    client: &Client,
    path: &str,
    options: ReadOptions,
) -> Result<Option<NodeReadResult>, Error> {
    let read_acl = async {
        match options.fields.acl {
            true => get_acl_and_type(client, path).await.map(Some),
            false => Ok(None),
        }
    };
    let (node, acl) = if options.paged {
        let acl = read_acl.await;
        let stat = acl.as_ref().ok().and_then(|acl| Some(acl.as_ref()?.1));
        (read_without_acl(client, path, options, stat).await, acl)
    } else {
        tokio::join!(read_without_acl(client, path, options, None), read_acl)
    };
    let acl = match (unless_denied(node)?, unless_denied(acl)?) {
        (Some(None), _) => return Ok(None),
        (Some(Some(mut node)), Some(acl)) => {
            (node.acl, node.mode) = acl.map(|(acl, _, mode)| (acl, mode)).unwrap_or_default();
            return Ok(Some(NodeReadResult::Node(node)));
        }
        (_, acl) => acl.flatten(),
    };
    let stat = match &acl {
        Some((_, stat, _)) => Some(*stat),
        // Older servers answer `exists` without checking the ACL.
        None => match unless_denied(client.exists(path).await)? {
            Some(None) => return Ok(None),
            stat => stat.flatten(),
        },
    };
    Ok(Some(NodeReadResult::Unreadable(UnreadableNode {
        path: path.to_owned(),
        stat,
        acl: acl.map(|(acl, ..)| acl),
    })))
}

async fn read_without_acl(
    client: &Client,
    path: &str,
    options: ReadOptions,
    mut stat: Option<Stat>,
) -> Result<Option<Node>, Error> {
    let (mut children, mut pages, mut watch, mut data) = (Vec::new(), None, None, None);
    if options.watch_children {
        let reply = client.get_children_watch(path).await?;
        (children, stat, watch) = (reply.0, Some(reply.1), Some(reply.2));
    } else if options.paged {
        // Without `getData`, only the listing proves that the node is readable.
        if !options.fields.data || stat.is_none_or(|stat| stat.num_children > 0) {
            let listing = Box::new(client.list_children(path).await?);
            (stat, pages) = (Some(listing.stat()), Some(listing));
        }
    } else if options.fields.children {
        let reply = client.get_children(path).await?;
        (children, stat) = (reply.0, Some(reply.1));
    }
    let too_long = stat
        .zip(options.max_data_length)
        .is_some_and(|(stat, max)| stat.data_length > max);
    if options.fields.data && !too_long {
        let reply = client.get(path).await?;
        (data, stat) = (reply.0, Some(reply.1));
    }
    if stat.is_none() {
        stat = client.exists(path).await?;
    }
    children.sort_unstable();
    Ok(stat.map(|stat| Node {
        path: path.to_owned(),
        stat,
        data,
        acl: Vec::new(),
        mode: None,
        children: children.into(),
        watch,
        pages,
    }))
}

/// Maps `NoAuth` to `None`.
fn unless_denied<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(None),
        result => result.map(Some),
    }
}
