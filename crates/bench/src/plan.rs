//! Describes the workload and the tree layout of a run.

use anyhow::bail;
use std::time::Duration;
use zooid_client::Security;

/// The length of a node's name in ClickHouse's directories.
pub(crate) const CLICKHOUSE_NAME_BYTES: usize = 41;

/// The kind of workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Get,
    Exists,
    /// getChildren of the parent of the first nodes.
    Children,
    Set,
    /// create, with a new path each time.
    Create,
    /// Delete of a node that the same connection made just before; the create does not count.
    Delete,
    /// A multi of several setData.
    Multi,
    /// getData, with a share of setData.
    Mixed {
        /// The percentage of requests that are setData.
        writes_percent: u32,
    },
    /// The reads, listings and multis of ClickHouse's replicated tables.
    ClickHouse,
    /// One setData, and an event to every watcher of the node.
    Fanout,
    /// Opens sessions as fast as possible and keeps them open.
    Storm,
    /// Sessions that connect, send one request and close.
    Churn,
    /// Each connection watches each node.
    Watches,
    /// Creates the nodes and leaves them in place.
    Fill,
}

impl Operation {
    /// Returns whether the workload can run at a fixed request rate.
    pub fn can_be_paced(self) -> bool {
        use Operation::*;
        matches!(
            self,
            Get | Exists | Children | Set | Create | Multi | Mixed { .. } | ClickHouse
        )
    }
}

#[derive(Debug, Clone)]
pub struct BenchConfig {
    /// The server's address. Without TLS, a comma-separated list spreads the connections evenly.
    pub server: String,
    /// The TLS settings and the credentials of each session.
    pub security: Security,
    /// The requests to send.
    pub operation: Operation,
    /// The number of connections, each with its own session. For a storm, the number of concurrent handshakes.
    pub connections: usize,
    /// Requests in flight per connection.
    pub outstanding: usize,
    /// The total request rate per second. Latency is measured from each request's scheduled time. With `None`, each
    /// reply triggers the next request.
    pub rate: Option<f64>,
    /// Bytes of data in each node.
    pub size: usize,
    /// Number of nodes that requests use.
    pub keys: usize,
    /// The number of levels between the root and the nodes.
    pub depth: usize,
    /// Children per parent. With 0, all nodes share one parent.
    pub per_parent: usize,
    /// The length to which paths are padded with zeros. With 0, paths are not padded.
    pub path_length: usize,
    /// Operations in one multi.
    pub multi: usize,
    /// Sessions of a storm.
    pub sessions: usize,
    /// The number of connections to drop after a storm, without closing their sessions.
    pub abandon: usize,
    /// The number of writes in a fan-out run.
    pub rounds: usize,
    /// The requested session timeout in milliseconds.
    pub timeout_ms: i32,
    /// The initial period that is not measured.
    pub warm_up: Duration,
    pub duration: Duration,
    /// The root path of all nodes.
    pub root: String,
    /// Uses existing nodes, skipping setup and cleanup.
    pub existing: bool,
    pub keep: bool,
    /// Keeps sessions and watches open until the caller releases them.
    pub hold: bool,
    /// Prints progress to stderr every second.
    pub progress: bool,
}

impl BenchConfig {
    /// Returns the default plan for a server.
    pub fn new(server: &str, operation: Operation) -> BenchConfig {
        let (connections, outstanding, size, keys, per_parent) = match operation {
            Operation::ClickHouse => (226, 2, 97, 96_000, 1000),
            _ => (32, 16, 100, 1000, 0),
        };
        BenchConfig {
            server: server.to_owned(),
            security: Security::default(),
            operation,
            connections,
            outstanding,
            rate: None,
            size,
            keys,
            depth: 0,
            per_parent,
            path_length: 0,
            multi: 8,
            sessions: 1000,
            abandon: 0,
            rounds: 10,
            timeout_ms: 30_000,
            warm_up: Duration::from_secs(2),
            duration: Duration::from_secs(5),
            root: format!("/zooid-bench-{}", std::process::id()),
            existing: false,
            keep: false,
            hold: false,
            progress: false,
        }
    }

    /// Validates the plan.
    pub fn check(&self) -> anyhow::Result<()> {
        let counts = [
            ("connections", self.connections),
            ("outstanding", self.outstanding),
            ("keys", self.keys),
            ("multi", self.multi),
            ("sessions", self.sessions),
            ("rounds", self.rounds),
        ];
        for (name, count) in counts {
            if count == 0 {
                bail!("{name} must be at least 1");
            }
        }
        zooid_proto::path::validate(&self.root)
            .map_err(|error| anyhow::anyhow!("root {:?}: {error}", self.root))?;
        if self.root == "/" {
            bail!("root must be a dedicated node, because everything below it is deleted");
        }
        if let Some(rate) = self.rate {
            if !(rate.is_finite() && rate > 0.0) {
                bail!("rate must be above 0");
            }
            if !self.operation.can_be_paced() {
                bail!(
                    "rate: the {:?} workload does not support a fixed rate",
                    self.operation
                );
            }
        }
        if let Operation::Mixed { writes_percent } = self.operation
            && writes_percent > 100
        {
            bail!("writes: {writes_percent} percent exceeds 100");
        }
        if self.abandon > self.sessions {
            bail!(
                "abandon: must not exceed the number of sessions, {}",
                self.sessions
            );
        }
        let shortest = self.path(self.keys - 1).len();
        if self.path_length > 0 && shortest > self.path_length {
            bail!(
                "path-length: {} characters are too few, the paths need {shortest}",
                self.path_length
            );
        }
        Ok(())
    }

    pub(crate) fn keeps(&self) -> bool {
        self.keep || self.existing || self.operation == Operation::Fill
    }

    pub(crate) fn creates_nodes(&self) -> bool {
        !self.existing && self.operation != Operation::Fill
    }

    /// Returns the common ancestor of all parents and nodes.
    pub(crate) fn base(&self) -> String {
        self.root.clone() + &"/d".repeat(self.depth)
    }

    /// The parent of a node.
    pub(crate) fn parent(&self, key: usize) -> String {
        match key.checked_div(self.per_parent) {
            Some(parent) => format!("{}/p{parent}", self.base()),
            None => self.base(),
        }
    }

    /// The path of a node.
    pub(crate) fn path(&self, key: usize) -> String {
        let parent = self.parent(key);
        let digits = match (self.operation, self.path_length) {
            (Operation::ClickHouse, 0) => CLICKHOUSE_NAME_BYTES - 1,
            (_, length) => length.saturating_sub(parent.len() + 2),
        };
        format!("{parent}/k{key:0digits$}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> BenchConfig {
        BenchConfig {
            root: "/b".into(),
            ..BenchConfig::new("", Operation::Get)
        }
    }

    #[test]
    fn shapes_of_the_tree() {
        let flat = plan();
        assert_eq!(flat.path(7), "/b/k7");
        let deep = BenchConfig {
            depth: 2,
            per_parent: 10,
            path_length: 20,
            ..plan()
        };
        assert_eq!(deep.path(37), "/b/d/d/p3/k000000037");
        assert_eq!(deep.path(37).len(), 20);
    }

    #[test]
    fn invalid_plans_are_rejected() {
        let complaint = |plan: BenchConfig| plan.check().expect_err("must fail").to_string();
        let none = BenchConfig {
            connections: 0,
            ..plan()
        };
        assert!(complaint(none).contains("connections"));
        let root = BenchConfig {
            root: "/".into(),
            ..plan()
        };
        assert!(complaint(root).contains("root"));
        let storm = BenchConfig {
            rate: Some(5.0),
            operation: Operation::Storm,
            ..plan()
        };
        assert!(complaint(storm).contains("a fixed rate"));
        let short = BenchConfig {
            path_length: 4,
            ..plan()
        };
        assert!(complaint(short).contains("path-length"));
        assert!(plan().check().is_ok());
    }
}
