//! Encodes queries and their results for `GET /v1/replay`.

use anyhow::{Context as _, anyhow, bail};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zooid_backup::PointInTime;
use zooid_model::api::session_history::SessionClient;
use zooid_model::api::{self, AclEntry, Encoding};
use zooid_model::id::{HexId, parse_id};
use zooid_node::Depth;
use zooid_proto::records::{Stat, StatPersisted};

use crate::deleted::EarlierDeletions;
use crate::node::{Node, NodeChange};
use crate::query::{LoggedTransaction, PastNode, Query, QuerySummary, Record};
use crate::series::RecursiveDelete;
use crate::sources::HistoryStart;

/// The names of the parameters that describe a query. Only `path` may be repeated.
pub const QUERY_PARAMETERS: [&str; 8] = [
    "view",
    "path",
    "depth",
    "from",
    "at",
    "limit",
    "deletions",
    "after",
];

const DEPTHS: [(&str, Depth); 3] = [
    ("node", Depth::Node),
    ("children", Depth::Children),
    ("subtree", Depth::Subtree),
];

impl Query {
    /// Returns the parameters of the request. Times are in Unix milliseconds, because the server has its own time zone.
    pub fn to_parameters(&self) -> Vec<(&'static str, String)> {
        let (view, depth, from, at) = match *self {
            Query::Log {
                is_recursive,
                since,
                until,
                ..
            } => {
                let depth = is_recursive.then_some(Depth::Subtree);
                ("log", depth, Some(since), until)
            }
            Query::Deleted { since, until, .. } => ("deleted", None, since, until),
            Query::Transaction { zxid } => ("transaction", None, None, PointInTime::Zxid(zxid)),
            Query::Nodes { at, depth, .. } => ("nodes", Some(depth), None, at),
            Query::Diff { from, to, .. } => ("diff", None, Some(from), to),
            Query::Undo { zxid, .. } => ("undo", None, None, PointInTime::Zxid(zxid)),
        };
        let point = |at| match at {
            PointInTime::Time(ms) => ms.to_string(),
            other => other.to_string(),
        };
        let paths = match self {
            Query::Transaction { .. } => Vec::new(),
            Query::Undo { paths, .. } if paths.is_empty() => Vec::new(),
            _ => self.roots(),
        };
        let depth = DEPTHS.iter().find(|(_, own)| Some(*own) == depth);
        let mut all = vec![("view", view.to_owned()), ("at", point(at))];
        all.extend(from.map(|from| ("from", point(from))));
        all.extend(depth.map(|(name, _)| ("depth", (*name).to_owned())));
        all.extend(paths.into_iter().map(|path| ("path", path.to_owned())));
        match self {
            Query::Log {
                max_count,
                only_deletions,
                ..
            } => {
                all.extend(max_count.map(|count| ("limit", count.to_string())));
                all.extend(only_deletions.then(|| ("deletions", "true".to_owned())));
            }
            Query::Deleted { after, .. } => all.extend(after.clone().map(|path| ("after", path))),
            _ => {}
        }
        all
    }

    /// Parses a request from the values of its parameters.
    ///
    /// # Errors
    /// A parameter is missing or invalid.
    pub fn from_parameters<'p>(values: &dyn Fn(&str) -> Vec<&'p str>) -> anyhow::Result<Query> {
        let value = |name| values(name).first().copied();
        let point = |name| {
            let parse = |text: &str| match (text, parse_id(text), text.parse()) {
                ("latest", ..) => Ok(PointInTime::Latest),
                (_, Some(zxid @ 0..), _) => Ok(PointInTime::Zxid(zxid)),
                (.., Ok(ms)) => Ok(PointInTime::Time(ms)),
                _ => Err(anyhow!(
                    "invalid {name}={text:?}: use latest, a zxid such as 0x1a, or Unix milliseconds"
                )),
            };
            value(name).map(parse).transpose()
        };
        let paths = Vec::from_iter(values("path").into_iter().map(str::to_owned));
        for path in &paths {
            zooid_proto::path::validate(path)
                .map_err(|error| anyhow!("path={path:?} is not a valid node path: {error}"))?;
        }
        let path = || match &paths[..] {
            [] => Ok("/".to_owned()),
            [path] => Ok(path.clone()),
            _ => Err(anyhow!("only view=undo accepts several paths")),
        };
        let depth = value("depth").unwrap_or("node");
        let Some(&(_, depth)) = DEPTHS.iter().find(|(name, _)| *name == depth) else {
            bail!("invalid depth={depth:?}: use node, children or subtree");
        };
        let (from, at) = (point("from")?, point("at")?.unwrap_or(PointInTime::Latest));
        let zxid = || match at {
            PointInTime::Zxid(zxid) => Ok(zxid),
            _ => Err(anyhow!("this view needs a zxid, such as at=0x1a")),
        };
        Ok(match value("view").unwrap_or("log") {
            "log" => Query::Log {
                path: path()?,
                is_recursive: depth == Depth::Subtree,
                since: from.unwrap_or(PointInTime::Zxid(0)),
                until: at,
                max_count: value("limit")
                    .map(str::parse)
                    .transpose()
                    .context("invalid limit: use a number")?,
                only_deletions: value("deletions")
                    .map_or(Ok(false), str::parse)
                    .context("invalid deletions: use true or false")?,
            },
            "deleted" => Query::Deleted {
                path: path()?,
                since: from,
                until: at,
                after: value("after").map(str::to_owned),
            },
            "transaction" => Query::Transaction { zxid: zxid()? },
            "nodes" => Query::Nodes {
                path: path()?,
                at,
                depth,
            },
            "diff" => Query::Diff {
                path: path()?,
                from: from.context("view=diff needs the parameter from")?,
                to: at,
            },
            "undo" => Query::Undo {
                zxid: zxid()?,
                paths,
            },
            other => {
                bail!("invalid view={other:?}: use log, transaction, nodes, diff, undo or deleted")
            }
        })
    }
}

/// The result of a replay.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayResult {
    /// The records. Transactions are in log order, and parents precede their children.
    pub records: Vec<ReplayRecord>,
    /// For `nodes`: the last transaction of the tree. For `deleted`: the last one that deleted a node.
    zxid: Option<HexId>,
    /// For `log`: the start of this member's history, if that is later than `from`.
    history_start: Option<HexId>,
    /// With `history_start`: a Unix time in milliseconds after which this member has all changes.
    history_start_ms: Option<i64>,
    /// For `log`: the number of older records that did not fit in the response. For `deleted`: 1 if another page follows.
    omitted: usize,
    /// For `deleted` without `from`: the first transaction that deleted other nodes there shortly before.
    earlier_zxid: Option<HexId>,
    /// The number of those nodes.
    earlier_nodes: Option<u64>,
    /// False if nodes were left out because the caller may not read them.
    complete: bool,
    /// Whether the member had every write that was acknowledged before the request. Otherwise it answers only about the
    /// past. Zooid 0.1.4 omits this, and may answer from an outdated log.
    pub current: Option<bool>,
    /// For an administrator, if a `client` is unknown: each member that could not be asked, and why.
    pub unavailable: Vec<String>,
}

impl ReplayResult {
    /// Assembles a response.
    pub fn new(
        records: Vec<ReplayRecord>,
        summary: QuerySummary,
        is_current: bool,
    ) -> ReplayResult {
        ReplayResult {
            records,
            zxid: summary.zxid.map(HexId),
            history_start: summary.history_start.map(|start| HexId(start.zxid)),
            history_start_ms: summary.history_start.and_then(|start| start.time_ms),
            omitted: summary.omitted,
            earlier_zxid: summary.earlier.map(|it| HexId(it.first_zxid)),
            earlier_nodes: summary.earlier.map(|it| it.nodes),
            complete: !summary.has_hidden_nodes,
            current: Some(is_current),
            unavailable: Vec::new(),
        }
    }

    /// Returns everything but the records.
    pub fn summary(&self) -> QuerySummary {
        QuerySummary {
            zxid: self.zxid.map(|id| id.0),
            history_start: self.history_start.map(|id| HistoryStart {
                zxid: id.0,
                time_ms: self.history_start_ms,
            }),
            is_cut: false,
            earlier: self
                .earlier_zxid
                .zip(self.earlier_nodes)
                .map(|(first, nodes)| EarlierDeletions {
                    first_zxid: first.0,
                    nodes,
                }),
            omitted: self.omitted,
            has_hidden_nodes: !self.complete,
        }
    }
}

/// One item of a replay's result.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum ReplayRecord {
    /// A transaction, with its selected nodes before and after. Session `0x0` is the server.
    Transaction {
        zxid: HexId,
        time_ms: i64,
        session: HexId,
        /// Only for administrators, if a member remembers it.
        client: Option<SessionClient>,
        operation: String,
        nodes: Vec<ReplayChange>,
    },
    /// The changes after `after`, up to and including `upto`, are unavailable.
    Gap { after: HexId, upto: HexId },
    /// A node after the transaction `zxid`. Only `depth=children` fills `stat` and `children`.
    Node {
        path: String,
        zxid: HexId,
        node: ReplayNode,
        stat: Option<api::Stat>,
        children: Option<Vec<String>>,
    },
    /// The change of one node.
    Change { change: Box<ReplayChange> },
    /// The transactions with which clients deleted the subtree `root`.
    RecursiveDelete {
        root: String,
        first_zxid: HexId,
        transactions: u64,
        nodes: u64,
    },
}

/// Two states of one path. Null stands for a missing node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayChange {
    path: String,
    before: Option<ReplayNode>,
    after: Option<ReplayNode>,
}

/// A past node, as a snapshot stores it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplayNode {
    /// Null if the data is null, or was not requested.
    data: Option<String>,
    encoding: Encoding,
    /// Other users' password hashes are masked, except for administrators.
    acl: Vec<AclEntry>,
    czxid: HexId,
    mzxid: HexId,
    pzxid: HexId,
    ctime: i64,
    mtime: i64,
    version: i32,
    aversion: i32,
    /// The number of children that were ever created.
    child_counter: i32,
    /// The session of an ephemeral node, or ZooKeeper's marker of a container or TTL node.
    ephemeral_owner: HexId,
}

impl ReplayRecord {
    /// Encodes a record, with or without the data of its nodes.
    pub fn encode(record: Record, with_data: bool) -> ReplayRecord {
        let node = |node: Node| ReplayNode::encode(&node, with_data);
        let change = |change: NodeChange| ReplayChange {
            path: change.path,
            before: change.before.map(node),
            after: change.after.map(node),
        };
        match record {
            Record::Transaction(found) => ReplayRecord::Transaction {
                zxid: HexId(found.zxid),
                time_ms: found.time_ms,
                session: HexId(found.session),
                client: found.client,
                operation: found.operation,
                nodes: found.nodes.into_iter().map(change).collect(),
            },
            Record::Gap { after, upto } => ReplayRecord::Gap {
                after: HexId(after),
                upto: HexId(upto),
            },
            Record::Node(past) => {
                let (stat, children) = past.listing.unzip();
                ReplayRecord::Node {
                    path: past.path,
                    zxid: HexId(past.zxid),
                    node: node(past.node),
                    stat: stat.as_ref().map(Into::into),
                    children,
                }
            }
            Record::Change(found) => ReplayRecord::Change {
                change: Box::new(change(found)),
            },
            Record::RecursiveDelete(series) => ReplayRecord::RecursiveDelete {
                root: series.root,
                first_zxid: HexId(series.first_zxid),
                transactions: series.transactions,
                nodes: series.nodes,
            },
        }
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// The data or an ACL is malformed.
    pub fn decode(self) -> anyhow::Result<Record> {
        let change = |change: ReplayChange| {
            anyhow::Ok(NodeChange {
                path: change.path,
                before: change.before.map(ReplayNode::decode).transpose()?,
                after: change.after.map(ReplayNode::decode).transpose()?,
            })
        };
        Ok(match self {
            ReplayRecord::Transaction {
                zxid,
                time_ms,
                session,
                client,
                operation,
                nodes,
            } => Record::Transaction(LoggedTransaction {
                zxid: zxid.0,
                time_ms,
                session: session.0,
                client,
                operation,
                nodes: nodes.into_iter().map(change).collect::<Result<_, _>>()?,
            }),
            ReplayRecord::Gap { after, upto } => Record::Gap {
                after: after.0,
                upto: upto.0,
            },
            ReplayRecord::Node {
                path,
                zxid,
                node,
                stat,
                children,
            } => Record::Node(PastNode {
                path,
                zxid: zxid.0,
                node: node.decode()?,
                listing: stat.map(decode_stat).zip(children),
            }),
            ReplayRecord::Change { change: found } => Record::Change(change(*found)?),
            ReplayRecord::RecursiveDelete {
                root,
                first_zxid,
                transactions,
                nodes,
            } => Record::RecursiveDelete(RecursiveDelete {
                root,
                first_zxid: first_zxid.0,
                transactions,
                nodes,
            }),
        })
    }
}

impl ReplayNode {
    fn encode(node: &Node, with_data: bool) -> ReplayNode {
        let data = node.data.as_deref().filter(|_| with_data);
        let (data, encoding) = data.map(Encoding::encode).unzip();
        let data = data.map(String::from);
        let stat = &node.stat;
        ReplayNode {
            data,
            encoding: encoding.unwrap_or_default(),
            acl: node.acl.iter().map(Into::into).collect(),
            czxid: HexId(stat.czxid),
            mzxid: HexId(stat.mzxid),
            pzxid: HexId(stat.pzxid),
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            aversion: stat.aversion,
            child_counter: stat.cversion,
            ephemeral_owner: HexId(stat.ephemeral_owner),
        }
    }

    fn decode(self) -> anyhow::Result<Node> {
        let acl: Result<_, _> = self.acl.iter().map(AclEntry::to_acl).collect();
        Ok(Node {
            data: (self.data.map(|text| self.encoding.decode(text))).transpose()?,
            acl: acl.map_err(anyhow::Error::msg)?,
            stat: StatPersisted {
                czxid: self.czxid.0,
                mzxid: self.mzxid.0,
                pzxid: self.pzxid.0,
                ctime: self.ctime,
                mtime: self.mtime,
                version: self.version,
                aversion: self.aversion,
                cversion: self.child_counter,
                ephemeral_owner: self.ephemeral_owner.0,
            },
        })
    }
}

fn decode_stat(stat: api::Stat) -> Stat {
    Stat {
        czxid: stat.czxid.0,
        mzxid: stat.mzxid.0,
        pzxid: stat.pzxid.0,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeral_owner: stat.ephemeral_owner.0,
        data_length: stat.data_length,
        num_children: stat.num_children,
    }
}
