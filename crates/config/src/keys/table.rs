//! Defines all configuration keys. This is the only place to add, change or document one.
//!
//! Each entry gives the identifier, the `zoo.cfg` name, the accepted sources, the type, the
//! default, the unit and bounds, the support in Zooid, and the description. The unit ends with
//! `default: …` if the default is computed, and with `unset: …` if Zooid's default is not that column's.

pub(crate) use crate::keys::KeySpec;
use crate::keys::SettingScope::*;
use crate::keys::SupportLevel::*;
use crate::keys::ValueType::*;

const THREADS: &str = "the runtime sizes its own threads";
const PIPELINE: &str = "Zooid has no such stage in its pipeline";
const NETTY_OR_NIO: &str = "there is one connection layer, which needs no such tuning";
const BUFFERS: &str = "buffers grow with what is received";
const CACHE: &str = "there is no response cache: replies are made from memory";
const WATCHES: &str = "there is one watch manager, which needs no cleaner";
const JVM: &str = "there is no Java virtual machine";
const JAVA_ONLY: &str = "it belongs to Java programs around the server, not to the server";
const NEVER_BLOCKS: &str = "sending to and closing a connection never block here";
const LOGBACK: &str = "logs go to the standard error stream";
const GROUP_COMMIT: &str = "group commit flushes all pending requests immediately";
const BACK_PRESSURE: &str =
    "the server applies backpressure to connections instead, see globalOutstandingLimit";
const ONE_STEP: &str =
    "observers catch up and join the broadcast in one step, which needs no cache";
const EARLY_STEP_DOWN: &str =
    "a leader steps down as soon as a voter that it needs starts an election";
const KERBEROS: &str = "the system's Kerberos library manages logins";
const STATISTICS: &str = "metricsProvider.hottest lists the busiest paths instead";

macro_rules! keys {
    ($($section:literal {
        $($id:ident, $name:literal, $form:expr, $kind:expr, $default:literal, $unit:literal, $class:expr, $doc:literal;)*
    })*) => {
        /// Identifies an entry of the table.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Key { $($(#[doc = $doc] $id,)*)* }

        /// All keys, in the order of the manual.
        pub static KEYS: &[KeySpec] = &[$($(KeySpec {
            key: Key::$id,
            section: $section,
            name: $name,
            form: $form,
            kind: $kind,
            default: $default,
            unit: $unit,
            class: $class,
            doc: $doc,
        },)*)*];
    };
}

keys! {
    "Basics" {
        DataDir, "dataDir", File, Path, "", "", Honoured, "Directory for snapshots and the `myid` file. Required in a configuration file.";
        DataLogDir, "dataLogDir", File, Path, "", "default: dataDir", Honoured, "Directory for the transaction log. A dedicated device is recommended.";
        ClientPort, "clientPort", File, Int, "", "0 to 65535; 0 takes any free port", Honoured, "Port for plaintext client connections, usually 2181.";
        ClientPortAddress, "clientPortAddress", File, Host, "", "default: all addresses", Honoured, "Bind address of the client port.";
        SecureClientPort, "secureClientPort", File, Int, "", "0 to 65535", Honoured, "Port for TLS client connections.";
        SecureClientPortAddress, "secureClientPortAddress", File, Host, "", "default: all addresses", Honoured, "Bind address of the TLS client port.";
        TickTime, "tickTime", File, Int, "3000", "ms, at least 1", Honoured, "Base time unit for session timeouts and for timeouts between members.";
        DatadirAutocreate, "datadir.autocreate", Property, Bool, "true", "", Honoured, "Creates missing data directories at startup. If false, a missing directory is an error.";
        DbAutocreate, "db.autocreate", Property, Bool, "true", "true, false, all-voters; unset: all-voters", Honoured, "Whether empty members found an ensemble without the file `initialize`: with a quorum (true), only with all voters, or never (false).";
        AvailabilityZone, "availabilityZone", Property, Text, "", "", Extension, "Availability zone that this server reports to ClickHouse; see [clickhouse.md](../guides/clickhouse.md).";
    }
    "Transaction log and snapshots" {
        PreAllocSize, "preAllocSize", Property, DecimalLong, "65536", "KiB; 0 or less: off", Honoured, "Block size in which transaction log files are preallocated.";
        ForceSync, "forceSync", Property, Unless("no"), "yes", "", Honoured, "Syncs the log to disk before acknowledging a write. With `no`, a crash can lose acknowledged writes.";
        FsyncWarningThreshold, "fsync.warningthresholdms", PropertyOrBare, Long, "1000", "ms", Honoured, "Log syncs that take longer than this are counted and logged.";
        SnapCount, "snapCount", Property, Int, "100000", "transactions, at least 2; unset: 100000, and a snapshot also waits until the log is one to two times as large as the last snapshot", Honoured, "Transactions between snapshots, randomised between half this value and this value.";
        SnapSizeLimit, "snapSizeLimitInKb", Property, Long, "4194304", "KiB; 0 or less: off", Honoured, "Log volume between snapshots, randomised between half this value and this value.";
        TxnLogSizeLimit, "txnLogSizeLimitInKb", Property, Long, "-1", "KiB; 0 or less: off", Honoured, "Size at which a transaction log file is rolled over.";
        MaxBatchSize, "maxBatchSize", Property, Int, "1000", "requests; 0 or less: no limit", NoEffect(GROUP_COMMIT), "Maximum number of requests in one log flush.";
        FlushDelay, "flushDelay", Property, Long, "0", "ms", NoEffect(GROUP_COMMIT), "Maximum time that a log flush waits for more requests.";
        MaxWriteQueuePollTime, "maxWriteQueuePollTime", Property, Long, "", "ms; default: a third of flushDelay", NoEffect(GROUP_COMMIT), "With a flush delay, the time to wait for the next request before flushing.";
        SnapshotCompression, "snapshot.compression.method", Property, Text, "", "gz, snappy or empty", Honoured, "Compression of new snapshots. Existing snapshots are readable in any of these formats.";
        SnapshotTrustEmpty, "snapshot.trust.empty", Property, Bool, "false", "", Honoured, "Accepts transaction logs without a snapshot, for upgrades from 3.4.";
        DigestEnabled, "digest.enabled", Property, Bool, "true", "", Honoured, "Includes a digest of the tree in transactions and snapshots.";
        SerializeLastProcessedZxid, "serializeLastProcessedZxid.enabled", Property, Bool, "true", "", Honoured, "Writes the last processed zxid at the end of each snapshot.";
        CloseSessionTxn, "closeSessionTxn.enabled", Property, Bool, "true", "", Honoured, "Lists a session's ephemeral nodes in the transaction that closes it.";
        SnapRetainCount, "autopurge.snapRetainCount", File, Int, "3", "snapshots, at least 3", Honoured, "Number of snapshots that a purge retains, with the logs that they need.";
        PurgeInterval, "autopurge.purgeInterval", File, Text, "0", "hours, or with a unit: ms, s, m, h or d; 0 or less: off; unset: 1", Honoured, "Interval between purges of old snapshots and logs. Apache ZooKeeper does not purge by default, so while this is unset its files are kept.";
        CommitLogCount, "commitLogCount", Property, DecimalInt, "500", "proposals, at least 500; unset: 100000", Honoured, "Maximum lag, in committed proposals, from which a member catches up without a snapshot. Up to 32 MiB of proposals are cached in memory, and the rest are read from the log.";
        SnapshotSizeFactor, "snapshotSizeFactor", Property, Double, "0.33", "0 to 1; 0: no limit; negative: off; unset: 0.33, but never below commitLogCount", Honoured, "Maximum lag, as a fraction of the snapshot size, from which a member catches up from the on-disk log. Zooid compares transaction and node counts; Apache ZooKeeper compares file sizes.";
        AllowDiscontinuousProposals, "test.allowDiscontinuousProposals", Property, Bool, "false", "", NoEffect("a gap in the log is never accepted"), "Disables the check that zxids are consecutive. For tests.";
        DirectLogWrites, "directLogWrites", Property, Bool, "true", "", Extension, "Writes the log with `O_DIRECT` and `O_DSYNC` on ext4 and XFS. With `false`, uses the page cache and `fdatasync`. Both are durable.";
    }
    "Sessions and client connections" {
        MinSessionTimeout, "minSessionTimeout", File, Int, "-1", "ms; -1: 2 ticks", Honoured, "Minimum negotiated session timeout.";
        MaxSessionTimeout, "maxSessionTimeout", File, Int, "-1", "ms; -1: 20 ticks", Honoured, "Maximum negotiated session timeout.";
        MaxClientCnxns, "maxClientCnxns", File, Int, "60", "connections; 0 or less: no limit", Honoured, "Maximum number of connections per client address.";
        MaxCnxns, "maxCnxns", Property, Int, "0", "connections; 0 or less: no limit", Honoured, "Maximum number of client connections in total.";
        ClientPortListenBacklog, "clientPortListenBacklog", File, Int, "-1", "connections; -1: system default", Honoured, "Listen backlog of the client port.";
        LocalSessionsEnabled, "localSessionsEnabled", File, Bool, "false", "", Honoured, "Enables local sessions, which exist on one member only.";
        LocalSessionsUpgradingEnabled, "localSessionsUpgradingEnabled", File, Bool, "false", "", Honoured, "Upgrades a local session to a global one when it creates an ephemeral node.";
        ServerCnxnFactory, "serverCnxnFactory", Property, JavaClass, "org.apache.zookeeper.server.NIOServerCnxnFactory", "", NoEffect("one connection layer provides the features of both NIO and Netty"), "Connection layer of Apache ZooKeeper.";
        SessionlessCnxnTimeout, "nio.sessionlessCnxnTimeout", Property, Int, "10000", "ms", Honoured, "Time after which a connection without a session is closed.";
        NioNumSelectorThreads, "nio.numSelectorThreads", Property, Int, "", "", NoEffect(THREADS), "Number of NIO selector threads.";
        NioNumWorkerThreads, "nio.numWorkerThreads", Property, Int, "", "", NoEffect(THREADS), "Number of NIO worker threads.";
        NioDirectBufferBytes, "nio.directBufferBytes", Property, Int, "65536", "bytes", NoEffect(BUFFERS), "Size of a thread's output buffer.";
        NioShutdownTimeout, "nio.shutdownTimeout", Property, Long, "5000", "ms", NoEffect(THREADS), "Shutdown timeout of the NIO worker threads.";
        ClientTcpKeepAlive, "clientTcpKeepAlive", Property, Bool, "false", "", Honoured, "TCP keep-alive on client connections.";
        NettyAdvancedFlowControl, "netty.advancedFlowControl.enabled", Property, Bool, "false", "", NoEffect(NETTY_OR_NIO), "Enables Netty's advanced flow control.";
        NettyHandshakeLimit, "netty.server.outstandingHandshake.limit", Property, Int, "-1", "handshakes; 0 or less: one per 200 KiB of waitingBytes.all, at least 1000", Honoured, "Maximum number of concurrent TLS handshakes; one address may have half. Further connections are closed.";
        NettyEarlyDrop, "netty.server.earlyDropSecureConnectionHandshakes", Property, Bool, "false", "", Honoured, "Closes TLS connections before the handshake if the server cannot serve them.";
        ClientPortUnification, "client.portUnification", Property, Bool, "false", "", Honoured, "Accepts both TLS and plaintext on the client port.";
        WaitingBytesSession, "waitingBytes.session", Property, DecimalLong, "16777216", "bytes, at least 1048576", Honoured, "Per-client buffer limit. A client is disconnected if replies and events exceed it while its socket is full, and throttled if its outstanding requests do. Unless it is set, no client is disconnected while three quarters of waitingBytes.all are free. This key and the next five exist only in Zooid.";
        WaitingBytesAddress, "waitingBytes.address", Property, DecimalLong, "", "bytes, at least 1048576; default: half of waitingBytes.all", Honoured, "Buffer limit for all clients of one address.";
        WaitingBytesAll, "waitingBytes.all", Property, DecimalLong, "", "bytes, at least 1048576; default: 1 GiB, but at most a quarter of the memory", Honoured, "Buffer limit for all clients combined.";
        WatchesSession, "watches.session", Property, DecimalLong, "0", "paths; 0 or less: no limit", Honoured, "Maximum number of watched paths per connection. Further watch requests fail with error -125.";
        WatchesAddress, "watches.address", Property, DecimalLong, "0", "paths; 0 or less: no limit", Honoured, "Maximum number of watched paths for all clients of one address.";
        WatchesBytes, "watches.bytes", Property, DecimalLong, "", "bytes, at least 1048576; default: the unused part of maxTreeBytes, but at least an eighth of the memory", Honoured, "Memory limit for all watches; see [limits.md](limits.md#watches).";
        JuteMaxBuffer, "jute.maxbuffer", CommandLine, Int, "1048575", "bytes", Honoured, "Maximum size of a request, string or buffer.";
        JuteMaxBufferExtra, "jute.maxbuffer.extrasize", Property, Int, "", "bytes, at least 1024; default: jute.maxbuffer", NoEffect("the size of a stored record is limited only by its file"), "Allowance added to jute.maxbuffer when reading log and snapshot records.";
        IntBufferStartingSize, "intBufferStartingSizeBytes", Property, Int, "1024", "bytes, at least 32", NoEffect(BUFFERS), "Initial size of a serialisation buffer.";
        MaxResponseCacheSize, "maxResponseCacheSize", Property, Int, "400", "entries", NoEffect(CACHE), "Size of the cache of getData replies.";
        MaxGetChildrenResponseCacheSize, "maxGetChildrenResponseCacheSize", Property, Int, "400", "entries", NoEffect(CACHE), "Size of the cache of getChildren replies.";
        ExtendedTypesEnabled, "extendedTypesEnabled", Property, Bool, "false", "", Honoured, "Enables TTL nodes.";
        Emulate353TtlNodes, "emulate353TTLNodes", Property, Bool, "false", "", Honoured, "Interprets the ephemeral owner of TTL nodes in the format of 3.5.3.";
        ContainerCheckInterval, "znode.container.checkIntervalMs", CommandLine, Int, "60000", "ms", Honoured, "Interval between checks for empty container nodes and expired TTL nodes.";
        ContainerMaxPerMinute, "znode.container.maxPerMinute", CommandLine, Int, "10000", "nodes a minute", Honoured, "Maximum deletion rate of container and TTL nodes.";
        ContainerMaxNeverUsed, "znode.container.maxNeverUsedIntervalMs", CommandLine, Long, "0", "ms; 0: never", Honoured, "Time after which a container node that never had a child is deleted.";
        EnforceQuota, "enforceQuota", Property, Bool, "false", "", Honoured, "Rejects writes that exceed a hard quota.";
        MaxTreeBytes, "maxTreeBytes", Property, DecimalLong, "", "bytes, at least 1048576; 0: no limit; default: 85% of the memory less 48 MiB, but at least half", Extension, "Memory for nodes, ACLs and sessions. When no quorum has room, writes that add data fail with error -125.";
        MaxIdentities, "maxIdentities", Property, StrictInt, "256", "identities, at least 16", Extension, "Maximum number of identities per connection. Their names may total 4 KiB times this number.";
    }
    "Request pipeline and throttling" {
        GlobalOutstandingLimit, "globalOutstandingLimit", Property, Int, "1000", "requests", Honoured, "Maximum number of requests in flight. Above it, the server stops reading from connections.";
        MultiReadMaxOps, "multiRead.maxOps", Property, Int, "0", "operations; 0 or less: no limit", Honoured, "Maximum number of operations in a multiRead, except from ClickHouse. Larger requests fail with error -8. ZooKeeper 3.9.5 has no limit, and 3.9.7 defaults to 1000.";
        MultiReadMaxResponseBytes, "multiRead.maxResponseBytes", Property, Long, "67108864", "bytes; 0 or less: no limit", Honoured, "Maximum size of the data and names that a multiRead returns. Larger requests fail with error -8, as in ZooKeeper 3.9.7 and later. Zooid also applies it to getEphemerals, and caps it at waitingBytes.all. Replies to ClickHouse may exceed it by the size of the tree.";
        LargeRequestMaxBytes, "largeRequestMaxBytes", Property, Int, "104857600", "bytes, at least 1", Honoured, "Maximum total size of large requests in flight.";
        LargeRequestThreshold, "largeRequestThreshold", Property, Int, "-1", "bytes; -1: off", Honoured, "Size threshold for large requests.";
        RequestThrottleMaxRequests, "request_throttle_max_requests", Property, Int, "0", "requests; 0: off", NoEffect(BACK_PRESSURE), "Maximum number of requests in the pipeline.";
        RequestThrottleStallTime, "request_throttle_stall_time", Property, Int, "100", "ms", NoEffect(BACK_PRESSURE), "Maximum time that a throttled request waits before the limit is checked again.";
        RequestThrottleDropStale, "request_throttle_drop_stale", Property, Bool, "true", "", NoEffect(BACK_PRESSURE), "Drops throttled requests that have become stale.";
        RequestStaleConnectionCheck, "request_stale_connection_check", Property, Bool, "true", "", NoEffect(BACK_PRESSURE), "A request is stale when its connection is closed.";
        RequestStaleLatencyCheck, "request_stale_latency_check", Property, Bool, "false", "", NoEffect(BACK_PRESSURE), "A request is stale when it has waited longer than the session timeout.";
        RequestThrottlerShutdownTimeout, "request_throttler.shutdownTimeout", Property, Int, "10000", "ms", NoEffect("a shutdown drains the pipeline and accepts no new requests"), "Time to wait for requests in flight at shutdown.";
        ThrottledOpWaitTime, "throttled_op_wait_time", Property, Int, "0", "ms; 0 or less: off", Honoured, "Requests that are queued for longer than this fail without being executed.";
        ConnectionThrottleTokens, "connection_throttle_tokens", Property, Int, "0", "tokens; 0: off", Honoured, "Size of the token bucket for new connections.";
        ConnectionThrottleFillTime, "connection_throttle_fill_time", Property, Int, "1", "ms", Honoured, "Refill interval of the token bucket.";
        ConnectionThrottleFillCount, "connection_throttle_fill_count", Property, Int, "1", "tokens", Honoured, "Tokens added per refill.";
        ConnectionThrottleFreezeTime, "connection_throttle_freeze_time", Property, Int, "-1", "ms; -1: off", Honoured, "Interval between adjustments of the connection drop probability.";
        ConnectionThrottleDropIncrease, "connection_throttle_drop_increase", Property, StrictDouble, "0.02", "0 to 1", Honoured, "Step by which the drop probability increases.";
        ConnectionThrottleDropDecrease, "connection_throttle_drop_decrease", Property, StrictDouble, "0.002", "0 to 1", Honoured, "Step by which the drop probability decreases.";
        ConnectionThrottleDecreaseRatio, "connection_throttle_decrease_ratio", Property, StrictDouble, "0", "0 to 1", Honoured, "Fill level of the bucket at which the drop probability decreases.";
        ConnectionThrottleWeightEnabled, "connection_throttle_weight_enabled", Property, Bool, "false", "", Honoured, "Weights the token cost of a connection by its session type.";
        ConnectionThrottleGlobalWeight, "connection_throttle_global_session_weight", Property, Int, "3", "tokens, at least 1", Honoured, "Cost of a new global session.";
        ConnectionThrottleLocalWeight, "connection_throttle_local_session_weight", Property, Int, "1", "tokens, at least 1", Honoured, "Cost of a new local session.";
        ConnectionThrottleRenewWeight, "connection_throttle_renew_session_weight", Property, Int, "2", "tokens, at least 1", Honoured, "Cost of a reconnect.";
        CommitProcessorNumWorkerThreads, "commitProcessor.numWorkerThreads", Property, Int, "", "", NoEffect(THREADS), "Number of commit processor threads.";
        CommitProcessorShutdownTimeout, "commitProcessor.shutdownTimeout", Property, Long, "5000", "ms", NoEffect(THREADS), "Shutdown timeout of the commit processor threads.";
        CommitProcessorMaxReadBatchSize, "commitProcessor.maxReadBatchSize", Property, Int, "-1", "requests", NoEffect(PIPELINE), "Maximum number of reads processed before switching to commits.";
        CommitProcessorMaxCommitBatchSize, "commitProcessor.maxCommitBatchSize", Property, Int, "1", "requests, at least 1", NoEffect(PIPELINE), "Maximum number of commits processed before switching to reads.";
        EnableEagerAclCheck, "enableEagerACLCheck", Property, Bool, "false", "", NoEffect("the leader checks the ACLs of every request; a rejected request consumes a zxid, as it does without this setting"), "Checks ACLs locally before forwarding a request to the leader.";
        SkipAcl, "skipACL", Property, OnlyIf("yes"), "no", "", Honoured, "Disables all ACL checks.";
        ForwardLearnerRequests, "forward_learner_requests_to_commit_processor_disabled", Property, Bool, "false", "", NoEffect(PIPELINE), "Bypasses the leader's commit processor for requests from learners.";
        FollowerSkipLearnerRequest, "follower.skipLearnerRequestToNextProcessor", Property, Bool, "false", "", NoEffect(PIPELINE), "Bypasses the follower's request processors for requests from observers.";
    }
    "Ensemble membership and timing" {
        Server, "server.*", File, Text, "", "host:port:port[:role][;[host:]port][;[host:]securePort]", Honoured, "Defines a member, as in `server.1=zk1:2888:3888`. A TLS address alone follows `;;`. ZooKeeper before 3.10 cannot read a line that has one. With only one participant, the server runs standalone.";
        Group, "group*", File, Text, "", "group.G=id:id", Honoured, "Defines a group of members for hierarchical quorums.";
        Weight, "weight*", File, Text, "", "weight.N=w", Honoured, "Weight of a member in its group.";
        InitLimit, "initLimit", File, Int, "", "ticks", Honoured, "Timeout for a member to connect to the leader, and for a synchronisation that makes no progress. Required in an ensemble.";
        SyncLimit, "syncLimit", File, Int, "", "ticks", Honoured, "Maximum time that a member may lag behind the leader. Required in an ensemble.";
        ConnectToLearnerMasterLimit, "connectToLearnerMasterLimit", File, Int, "0", "ticks; 0: initLimit; in any case at most 2000 ms", Honoured, "Timeout for connecting to the leader.";
        PeerType, "peerType", File, Text, "participant", "participant or observer", Honoured, "Role of this server. The role in the membership takes precedence.";
        ElectionAlg, "electionAlg", File, Int, "3", "only 3", Honoured, "Election algorithm.";
        QuorumListenOnAllIps, "quorumListenOnAllIPs", File, Bool, "false", "", Honoured, "Listens for members on all local addresses.";
        StandaloneEnabled, "standaloneEnabled", File, Bool, "true", "", Honoured, "Runs a single participant in standalone mode. If false, it forms a one-member ensemble.";
        OraclePath, "oraclePath", File, Path, "", "", Honoured, "Quorum oracle file. If its first character is 1, this voter may continue without the other of two voters. It must never be 1 for both.";
        MultiAddressEnabled, "multiAddress.enabled", FileOrProperty, Bool, "false", "", Honoured, "Allows several addresses per member. Zooid also accepts the key in the file; Apache ZooKeeper requires the property.";
        MultiAddressReachabilityCheckEnabled, "multiAddress.reachabilityCheckEnabled", FileOrProperty, Bool, "true", "", Honoured, "Checks that connections to members with several addresses are still alive. Either way, Zooid tries all addresses in parallel and uses the first that responds.";
        MultiAddressReachabilityCheckTimeout, "multiAddress.reachabilityCheckTimeoutMs", FileOrProperty, StrictInt, "1000", "ms, at least 1", Honoured, "Time that a member with several addresses may leave sent data unacknowledged before the connection is reopened through another address.";
        TcpKeepAlive, "tcpKeepAlive", Property, Bool, "true", "", Honoured, "Enables TCP keep-alive between members. A probe after 60 s of inactivity stops firewalls from dropping the connection.";
        ElectionPortBindRetry, "electionPortBindRetry", Property, Int, "3", "attempts; 0: unlimited", Honoured, "Attempts to bind the member ports, one per second, before the server exits with code 14. Binding one of several addresses is sufficient.";
        CnxTimeout, "cnxTimeout", Property, StrictInt, "5000", "ms", Honoured, "Connect timeout for leader election.";
        QuorumCnxnTimeout, "quorumCnxnTimeoutMs", Property, Int, "-1", "ms; 0 or less: syncLimit", Honoured, "Handshake timeout on the election port.";
        QuorumCnxnThreadsSize, "quorum.cnxn.threads.size", File, Int, "20", "", NoEffect(THREADS), "Number of threads that connect to members.";
        CanonicalizeHostNames, "kerberos.canonicalizeHostNames", Property, Bool, "false", "", NoEffect("principals use the hostnames in the membership: use the canonical names there"), "Replaces the hostnames of members with their canonical DNS names.";
        ReadOnlyMode, "readonlymode.enabled", CommandLine, OnlyIf("true"), "false", "", Honoured, "Lets a member without a quorum serve reads. Also enables the four-letter word `isro`.";
    }
    "Election, leader and learner" {
        FastFailover, "fastFailover", Property, Bool, "true", "", Extension, "Detects a failed leader in less than a second, and keeps client connections across elections; see [availability.md](availability.md). If false, the member behaves like Apache ZooKeeper.";
        FailureTimeout, "failureTimeoutMs", Property, StrictInt, "500", "ms, at least 500", Extension, "Silence after which a member suspects another, if fastFailover is on. Raise it where pauses of the leader are common and should cause no election. The longest value among two members applies, up to syncLimit.";
        LinearizableReads, "linearizableReads", Property, Bool, "false", "", Extension, "Confirms every read on this member with a quorum, as if `sync` preceded it. Each read then costs a round trip. Requires fastFailover.";
        MinNotificationInterval, "fastleader.minNotificationInterval", Property, Int, "200", "ms", Honoured, "Initial timeout for election notifications.";
        MaxNotificationInterval, "fastleader.maxNotificationInterval", Property, Int, "60000", "ms", Honoured, "Maximum timeout for election notifications.";
        MaxTimeToWaitForEpoch, "leader.maxTimeToWaitForEpoch", Property, Int, "-1", "ms; -1: initLimit", NoEffect(EARLY_STEP_DOWN), "Time after which a leader steps down if its voters are still in an election.";
        LeaderServes, "leaderServes", Property, Unless("no"), "yes", "", Honoured, "Lets the leader accept clients. Otherwise it closes client connections, and answers four-letter words like a server without a leader.";
        MaxConcurrentSnapSyncs, "leader.maxConcurrentSnapSyncs", Property, Int, "10", "members, at least 1", Honoured, "Maximum number of concurrent snapshot syncs. Further observers are rejected; voters never are.";
        MaxConcurrentDiffSyncs, "leader.maxConcurrentDiffSyncs", Property, Int, "100", "members, at least 1", Honoured, "Maximum number of concurrent diff syncs, applied in the same way.";
        AckLoggingFrequency, "leader.ackLoggingFrequency", Property, Int, "1000", "proposals", NoEffect("every acknowledgement is measured"), "Sampling interval for acknowledgement latency.";
        LeaderCloseSocketAsync, "leader.closeSocketAsync", PropertyOrBare, Bool, "false", "", NoEffect(NEVER_BLOCKS), "Closes connections to learners asynchronously.";
        LearnerCloseSocketAsync, "learner.closeSocketAsync", PropertyOrBare, Bool, "false", "", NoEffect(NEVER_BLOCKS), "Closes the connection to the leader asynchronously.";
        LearnerAsyncSending, "learner.asyncSending", PropertyOrBare, Bool, "false", "", NoEffect(NEVER_BLOCKS), "Sends packets to the leader asynchronously.";
        LeaderConnectDelay, "leaderConnectDelayDuringRetryMs", Property, Int, "100", "ms, at least 1; unset: 25", Honoured, "Delay between attempts to connect to the leader.";
        LeaderNodelay, "leader.nodelay", CommandLine, OnlyIf("true"), "true", "", NoEffect("small packets are always sent at once"), "TCP_NODELAY on the leader's side.";
        FollowerNodelay, "follower.nodelay", CommandLine, OnlyIf("true"), "true", "", NoEffect("small packets are always sent at once"), "TCP_NODELAY on the learner's side.";
        ForceSnapshotSync, "forceSnapshotSync", Property, Bool, "false", "", Honoured, "Always synchronises members with a snapshot.";
        InitialZxid, "testingonly.initialZxid", Property, DecimalLong, "", "", Honoured, "For tests of the zxid rollover: each epoch that this member leads ends as early as if its counter had started at this value. The zxids still start at 1.";
        ConditionalCommit, "conditionalCommit", Property, Bool, "true", "", Extension, "While this member leads, lets a follower apply a write as soon as both have logged it. If false, a write through a follower takes one more round trip, and reads without `sync` are as fresh as on Apache ZooKeeper.";
        LeaderPriority, "leaderPriority", Property, StrictInt, "0", "0 or more", Extension, "The leader hands over to a voter with a higher value, once that has been healthy for 30 s. Requires fastFailover.";
    }
    "Observers" {
        SyncEnabled, "syncEnabled", File, Bool, "true", "", Honoured, "Makes an observer write its log and snapshots to disk. Otherwise it stores only the last snapshot that it received, and fetches the rest after a restart.";
        ObserverSyncEnabled, "observer.syncEnabled", Property, Bool, "true", "unset: syncEnabled", Honoured, "Same as syncEnabled, and takes precedence over it.";
        ObserverMasterPort, "observerMasterPort", File, Int, "0", "0 to 65535; 0: off", Honoured, "Port on which followers serve observers. It must be the same on all members.";
        ObserverMasterSizeLimit, "observerMaster.sizeLimit", Property, Int, "33554432", "bytes", NoEffect(ONE_STEP), "Size of a follower's proposal cache for observers that catch up.";
        ObserverReconnectDelay, "observer.reconnectDelayMs", Property, Long, "0", "ms", Honoured, "Maximum random delay before an observer reconnects. With observerMasterPort, it applies after all masters have been tried.";
        ObserverElectionDelay, "observer.election.DelayMs", Property, Long, "200", "ms; unset: 0", Honoured, "Maximum random delay before an observer that lost its leader searches for a new one.";
    }
    "Dynamic reconfiguration" {
        ReconfigEnabled, "reconfigEnabled", File, Bool, "false", "", Honoured, "Allows authorised clients to change the membership.";
        DynamicConfigFile, "dynamicConfigFile", File, Path, "", "", Honoured, "File that contains the membership.";
    }
    "Authentication and authorisation" {
        AuthProvider, "authProvider.*", Property, JavaClass, "", "", Honoured, "Registers an Apache ZooKeeper authentication provider by class name. `ip` and `digest` need no registration, nor does `x509` if clients can use TLS.";
        DigestAuthEnabled, "DigestAuthenticationProvider.enabled", Property, Bool, "true", "", Honoured, "Enables the `digest` scheme.";
        SuperDigest, "DigestAuthenticationProvider.superDigest", Property, Text, "", "user:base64 of the hash of user:password", Honoured, "Digest identity of the superuser, who bypasses all ACLs.";
        DigestAlg, "DigestAuthenticationProvider.digestAlg", Property, Text, "SHA1", "SHA1, SHA-224, SHA-256, SHA-384, SHA-512, SHA-512/224, SHA-512/256, MD5, or PBKDF2WithHmacSHA256", Honoured, "Hash function for digest identities. It must be the same on all members and must not change for existing data. PBKDF2 is deliberately slow, and exists only in Zooid.";
        EnforceAuthEnabled, "enforce.auth.enabled", Property, Bool, "false", "", Honoured, "Closes sessions that have not authenticated.";
        EnforceAuthSchemes, "enforce.auth.schemes", Property, List, "", "", Honoured, "Schemes that satisfy enforce.auth.enabled.";
        X509SuperUser, "X509AuthenticationProvider.superUser", Property, Text, "", "as in CN=admin,O=Example", Honoured, "Certificate subject that bypasses all ACLs.";
        SaslSuperUser, "superUser*", Property, Text, "", "", Honoured, "SASL user that bypasses all ACLs. Add more with superUser.NAME.";
        SaslSuperPassword, "SASLAuthenticationProvider.superPassword", Property, Text, "", "", Honoured, "Password of the SASL user `super`, whose name matches all ACL entries for SASL users.";
        LetAnySaslUserDoX, "letAnySaslUserDoX", Property, Text, "", "", Honoured, "ACL identity that matches every SASL user.";
        AllowSaslFailedClients, "allowSaslFailedClients", Property, Bool, "false", "", Honoured, "Keeps a connection open, unauthenticated, after SASL authentication fails.";
        SessionRequireClientSaslAuth, "sessionRequireClientSASLAuth", Property, Bool, "false", "", Honoured, "Requires clients to authenticate with SASL.";
        RequireClientAuthScheme, "requireClientAuthScheme", Property, Text, "", "", NoEffect("Apache ZooKeeper 3.9 does not read it either; use sessionRequireClientSASLAuth"), "Required authentication scheme, according to older guides.";
        EnsembleAuthName, "ensembleAuthName", Property, List, "", "default: every name", Honoured, "Names that the `ensemble` scheme accepts. A client that presents another name is disconnected, so that it tries another server.";
        UseXForwardedFor, "IPAuthenticationProvider.usexforwardedfor", Property, Bool, "false", "", Honoured, "Makes the admin server read the client address from the X-Forwarded-For header.";
        SaslServerConfig, "sasl.serverconfig", Property, Text, "Server", "", Honoured, "JAAS section that authenticates clients. If this is set, the section must exist.";
        SaslPasswordFile, "sasl.passwordFile", Property, Path, "", "", Extension, "File of SASL users and password hashes, which `zooid passwd FILE` edits.";
        SaslKeytab, "sasl.keytab", Property, Path, "", "", Extension, "Keytab for authenticating Kerberos clients, unless a JAAS file specifies one.";
        SaslPrincipal, "sasl.principal", Property, Text, "", "as in zookeeper/host@REALM", Honoured, "This server's principal in the keytab.";
        LoginConfig, "java.security.auth.login.config", CommandLine, Path, "", "", Honoured, "JAAS file. Setting it enables SASL.";
        KerberosConfig, "java.security.krb5.conf", CommandLine, Path, "", "", Honoured, "Kerberos configuration file, unless `KRB5_CONFIG` is set.";
        RemoveHostFromPrincipal, "kerberos.removeHostFromPrincipal", Property, OnlyIf("true"), "false", "", Honoured, "Drops the host from a Kerberos identity.";
        RemoveRealmFromPrincipal, "kerberos.removeRealmFromPrincipal", Property, OnlyIf("true"), "false", "", Honoured, "Drops the realm from a Kerberos identity.";
        AuthToLocal, "security.auth_to_local", Property, Text, "DEFAULT", "DEFAULT, or rules such as RULE:[2:$1]", Honoured, "Rules that map Kerberos principals to user names.";
        RequireKerberosConfig, "requireKerberosConfig", Property, OnlyIf("true"), "false", "", NoEffect(KERBEROS), "Fails without a default realm.";
        KerberosMinReLoginTime, "kerberos.minReLoginTimeMs", Property, Long, "60000", "ms", NoEffect(KERBEROS), "Minimum interval between Kerberos logins.";
        Kinit, "kinit", Property, Path, "/usr/bin/kinit", "", NoEffect(KERBEROS), "Command that renews tickets.";
        ServerRealm, "zookeeper.server.realm", CommandLine, Text, "", "", Honoured, "Realm of the other members, unless quorum.auth.kerberos.servicePrincipal includes one. Defaults to this member's realm.";
        KerberosShutdownTimeout, "kerberos.shutdownTimeoutMs", Property, Text, "", "ms", NoEffect(KERBEROS), "Shutdown timeout of the thread that renews tickets.";
        Administrators, "administrators", Property, Text, "", "NAME:HASH,...; HASH is the SHA-256 of the secret, in hexadecimal", Extension, "Administrators in addition to those of zooid admin add.";
        SecretPasswords, "session.secretPasswords", Property, Bool, "", "default: true on a secured ensemble", Extension, "Derives the passwords of new sessions from a replicated secret, so that no client can take over another's session; see [Session passwords](security.md#session-passwords).";
    }
    "SASL between members" {
        QuorumSaslEnable, "quorum.auth.enableSasl", File, Bool, "false", "", Honoured, "Enables SASL authentication between members. The JAAS file lists the accepted credentials.";
        QuorumSaslLearnerRequire, "quorum.auth.learnerRequireSasl", File, Bool, "false", "", Honoured, "Authenticates on every outgoing connection, and rejects members that do not support authentication.";
        QuorumSaslServerRequire, "quorum.auth.serverRequireSasl", File, Bool, "false", "", Honoured, "Rejects incoming connections from members that do not authenticate.";
        QuorumSaslLearnerContext, "quorum.auth.learner.saslLoginContext", File, Text, "QuorumLearner", "", Honoured, "JAAS section with this member's credentials.";
        QuorumSaslServerContext, "quorum.auth.server.saslLoginContext", File, Text, "QuorumServer", "", Honoured, "JAAS section with the credentials accepted from other members.";
        QuorumSaslPrincipal, "quorum.auth.kerberos.servicePrincipal", File, Text, "zkquorum/localhost", "", Honoured, "Kerberos principal of the members. `_HOST` is replaced with each member's hostname.";
    }
    "TLS" {
        SslQuorum, "sslQuorum", File, Bool, "false", "", Honoured, "Enables TLS between members.";
        PortUnification, "portUnification", File, Bool, "false", "", Honoured, "Accepts both TLS and plaintext from members.";
        SslQuorumReloadCertFiles, "sslQuorumReloadCertFiles", File, Bool, "false", "unset: true", Honoured, "Reloads the quorum key store and trust store when they change.";
        ClientCertReload, "client.certReload", Property, Bool, "false", "unset: true", Honoured, "Reloads the key store and trust store of the client ports when they change.";
        SslKeyStoreLocation, "ssl.[quorum.]keyStore.location", Property, Path, "", "", Honoured, "Key store.";
        SslKeyStorePassword, "ssl.[quorum.]keyStore.password", Property, Text, "", "", Honoured, "Password of the key store.";
        SslKeyStorePasswordPath, "ssl.[quorum.]keyStore.passwordPath", Property, Path, "", "", Honoured, "File that contains the key store password.";
        SslKeyStoreType, "ssl.[quorum.]keyStore.type", Property, Text, "", "JKS, PEM, PKCS12, BCFKS", Honoured, "Type of the key store. BCFKS stores must be converted first.";
        SslTrustStoreLocation, "ssl.[quorum.]trustStore.location", Property, Path, "", "", Honoured, "Trust store.";
        SslTrustStorePassword, "ssl.[quorum.]trustStore.password", Property, Text, "", "", Honoured, "Password of the trust store.";
        SslTrustStorePasswordPath, "ssl.[quorum.]trustStore.passwordPath", Property, Path, "", "", Honoured, "File that contains the trust store password.";
        SslTrustStoreType, "ssl.[quorum.]trustStore.type", Property, Text, "", "JKS, PEM, PKCS12, BCFKS", Honoured, "Type of the trust store. BCFKS stores must be converted first.";
        SslProtocol, "ssl.[quorum.]protocol", Property, Text, "", "TLSv1.2, TLSv1.3 or TLS; default: 1.2 and 1.3", Honoured, "TLS version, unless enabledProtocols is set.";
        SslEnabledProtocols, "ssl.[quorum.]enabledProtocols", Property, List, "", "TLSv1.2, TLSv1.3; default: protocol", Honoured, "Accepted TLS versions.";
        SslCiphersuites, "ssl.[quorum.]ciphersuites", Property, List, "", "", Honoured, "Accepted cipher suites, by their Java names.";
        SslClientAuth, "ssl.[quorum.]clientAuth", Property, Text, "need", "none, want or need", Honoured, "Whether the connecting peer must present a certificate.";
        SslHostnameVerification, "ssl.[quorum.]hostnameVerification", Property, Bool, "true", "", Honoured, "Verifies the hostname of a server.";
        SslClientHostnameVerification, "ssl.[quorum.]clientHostnameVerification", Property, Bool, "", "default: true between members only", Honoured, "Verifies the hostname of a connecting peer.";
        SslAllowReverseDnsLookup, "ssl.[quorum.]allowReverseDnsLookup", Property, Bool, "", "default: true between members only", NoEffect("Zooid only resolves configured names, because the owner of an address controls its reverse DNS"), "Allows reverse DNS lookups during hostname verification.";
        SslCrl, "ssl.[quorum.]crl", Property, Bool, "false", "", Honoured, "Enables certificate revocation checks. Requires crl.files.";
        SslCrlFiles, "ssl.[quorum.]crl.files", Property, List, "", "PEM or DER", Extension, "Certificate revocation list (CRL) files. Revoked certificates are rejected.";
        SslCommonNames, "ssl.[quorum.]commonNames", Property, Bool, "false", "", Extension, "Falls back to the common name if a certificate has no subject alternative names. Apache ZooKeeper always falls back.";
        SslOcsp, "ssl.[quorum.]ocsp", Property, Bool, "false", "", Honoured, "OCSP is not implemented, so `true` prevents startup. Use crl.files.";
        SslHandshakeDetectionTimeout, "ssl.[quorum.]handshakeDetectionTimeoutMillis", Property, Int, "5000", "ms", Honoured, "Time to wait for a member's first bytes when TLS and plaintext share a port. The key without `quorum.` has no effect, as in Apache ZooKeeper.";
        SslContextSupplier, "ssl.[quorum.]context.supplier.class", Property, JavaClass, "", "", Honoured, "Java class that supplies the TLS context. Zooid cannot load it, so setting it prevents startup.";
        SslProvider, "ssl.sslProvider", Property, Text, "JDK", "", NoEffect(JVM), "TLS library of the Java server.";
        SslAuthProvider, "ssl.authProvider", Property, Text, "x509", "", Honoured, "Scheme that authenticates TLS clients.";
        FipsMode, "fips-mode", Property, Bool, "true", "", NoEffect(JVM), "Uses the Java platform's own trust manager.";
        RejectRenegotiation, "jdk.tls.rejectClientInitiatedRenegotiation", CommandLine, Bool, "true", "", NoEffect(JVM), "Rejects client-initiated renegotiation.";
        SslServerTrustStoreLocation, "ssl.[quorum.]server.trustStore.location", Property, Path, "", "", Honoured, "Trust store for incoming connections, instead of trustStore. Since ZooKeeper 3.10.";
        SslServerTrustStorePassword, "ssl.[quorum.]server.trustStore.password", Property, Text, "", "", Honoured, "Password of that trust store.";
        SslServerTrustStorePasswordPath, "ssl.[quorum.]server.trustStore.passwordPath", Property, Path, "", "", Honoured, "File that contains its password.";
        SslServerTrustStoreType, "ssl.[quorum.]server.trustStore.type", Property, Text, "", "JKS, PEM, PKCS12", Honoured, "Type of that trust store.";
        SslClientKeyStoreLocation, "ssl.[quorum.]client.keyStore.location", Property, Path, "", "", Honoured, "Key store for outgoing connections, instead of keyStore. Since ZooKeeper 3.10.";
        SslClientKeyStorePassword, "ssl.[quorum.]client.keyStore.password", Property, Text, "", "", Honoured, "Password of that key store.";
        SslClientKeyStorePasswordPath, "ssl.[quorum.]client.keyStore.passwordPath", Property, Path, "", "", Honoured, "File that contains its password.";
        SslClientKeyStoreType, "ssl.[quorum.]client.keyStore.type", Property, Text, "", "JKS, PEM, PKCS12", Honoured, "Type of that key store.";
        CheckRevocation, "com.sun.net.ssl.checkRevocation", CommandLine, Bool, "false", "", Honoured, "Default of crl in ZooKeeper 3.10. Without crl.files, Zooid logs an error and checks no revocation.";
    }
    "Four-letter words and admin server" {
        FourLetterWhitelist, "4lw.commands.whitelist", Property, List, "srvr", "words, or *", Honoured, "Enabled four-letter words. `srvr` is always enabled.";
        AdminEnableServer, "admin.enableServer", Property, Unless("false"), "true", "", Honoured, "Enables the HTTP admin server; see [admin.md](admin.md).";
        AdminServerAddress, "admin.serverAddress", Property, Host, "0.0.0.0", "", Honoured, "Bind address of the admin server.";
        AdminServerPort, "admin.serverPort", Property, Int, "8080", "0 to 65535", Honoured, "Port of the admin server.";
        AdminIdleTimeout, "admin.idleTimeout", Property, Int, "30000", "ms", Honoured, "Idle timeout of admin connections.";
        AdminCommandUrl, "admin.commandURL", Property, Text, "/commands", "", Honoured, "URL prefix of the admin commands.";
        AdminHttpVersion, "admin.httpVersion", Property, Int, "11", "", NoEffect("the request determines the version"), "HTTP version of the TLS connector.";
        AdminPortUnification, "admin.portUnification", Property, Bool, "false", "", Honoured, "Serves HTTP and HTTPS on one port, using the `ssl.quorum` stores.";
        AdminForceHttps, "admin.forceHttps", Property, Bool, "false", "", Honoured, "Serves only HTTPS, using the `ssl.quorum` stores.";
        AdminNeedClientAuth, "admin.needClientAuth", Property, Bool, "false", "", Honoured, "Requires a client certificate for HTTPS.";
        AdminSnapshotEnabled, "admin.snapshot.enabled", Property, Bool, "true", "", Honoured, "Enables the `snapshot` command.";
        AdminRestoreEnabled, "admin.restore.enabled", Property, Bool, "true", "", Honoured, "Enables the `restore` command.";
        AdminRateLimiterInterval, "admin.rateLimiterIntervalInMS", Property, StrictInt, "300000", "ms", Honoured, "Minimum interval between restores. The interval between snapshots is a thousandth of it, as in Apache ZooKeeper 3.9.5.";
        ApiAccess, "api.access", Property, Text, "local", "local, all or none; unset: local, and administrators from any host; others need a certificate if all clients do", Extension, "Which clients may use the data API under `/v1`: local clients, all clients or none; see [api.md](api.md).";
        AdminHostNames, "admin.hostNames", Property, List, "", "", Extension, "Additional host names at which browsers may use the console and the data API, such as that of an Ingress; see [console.md](../guides/console.md).";
    }
    "Metrics" {
        MetricsProvider, "metricsProvider.className", File, JavaClass, "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider", "the default, the Prometheus or the null provider", Honoured, "Metrics provider, in addition to the admin server's `/metrics`. The Prometheus provider opens its own port and changes the names in `mntr`. The null provider removes the metrics from `mntr`, and disables per-path, per-client and per-stage measurements.";
        MetricsHttpHost, "metricsProvider.httpHost", File, Host, "0.0.0.0", "", Honoured, "Address of the Prometheus provider.";
        MetricsHttpPort, "metricsProvider.httpPort", File, Int, "7000", "0 to 65535", Honoured, "Port of the Prometheus provider.";
        MetricsExportJvmInfo, "metricsProvider.exportJvmInfo", File, Bool, "true", "", Honoured, "Exports process metrics, including under their JVM names.";
        MetricsTotalNames, "metricsProvider.totalNames", File, Bool, "false", "", Extension, "Uses the metric names of 3.10, in which counters end in `_total`.";
        MetricsHottest, "metricsProvider.hottest", File, Int, "10", "0 to 64; 0: none is counted; unset: 10, but the lists are empty if clients must authenticate", Extension, "Number of entries in the lists of busiest paths, busiest clients and sessions with the most watches.";
        MetricsNumWorkerThreads, "metricsProvider.numWorkerThreads", File, Int, "1", "", NoEffect(THREADS), "Number of exporter threads.";
        MetricsMaxQueueSize, "metricsProvider.maxQueueSize", File, Int, "1000000", "", NoEffect("metrics are counted where they happen, without a queue"), "Queue size of the exporter.";
        MetricsWorkerShutdownTimeout, "metricsProvider.workerShutdownTimeoutMs", File, Long, "1000", "ms", NoEffect(THREADS), "Shutdown timeout of the exporter threads.";
        PathStatsEnabled, "pathStats.enabled", Property, Bool, "false", "", NoEffect(STATISTICS), "Counts requests per path.";
        PathStatsSlotCapacity, "pathStats.slotCapacity", Property, Int, "60", "", NoEffect(STATISTICS), "Number of time slots in the path statistics.";
        PathStatsSlotDuration, "pathStats.slotDuration", Property, Int, "15", "s", NoEffect(STATISTICS), "Duration of a time slot.";
        PathStatsMaxDepth, "pathStats.maxDepth", Property, Int, "6", "", NoEffect(STATISTICS), "Maximum path depth that is tracked separately.";
        PathStatsTopPathMax, "pathStats.topPathMax", Property, Int, "20", "", NoEffect(STATISTICS), "Number of paths reported.";
        PathStatsSampleRate, "pathStats.sampleRate", Property, StrictDouble, "0.1", "0 to 1", NoEffect(STATISTICS), "Fraction of requests sampled.";
        PathStatsInitialDelay, "pathStats.initialDelay", Property, Long, "5", "min", NoEffect(STATISTICS), "Delay before the first report.";
        PathStatsDelay, "pathStats.delay", Property, Long, "5", "min", NoEffect(STATISTICS), "Interval between reports.";
        MetricsHttpsPort, "metricsProvider.httpsPort", Property, StrictInt, "-1", "0 to 65535; -1: off", Honoured, "HTTPS port of the Prometheus provider. With it, plaintext is served only if httpPort is set, which may be the same port. Since ZooKeeper 3.10, which reads this key and the following ones only from the file.";
        MetricsKeyStoreLocation, "metricsProvider.ssl.keyStore.location", Property, Path, "", "", Honoured, "Key store of the HTTPS port.";
        MetricsKeyStorePassword, "metricsProvider.ssl.keyStore.password", Property, Text, "", "", Honoured, "Password of that key store.";
        MetricsKeyStorePasswordPath, "metricsProvider.ssl.keyStore.passwordPath", Property, Path, "", "", Extension, "File that contains its password.";
        MetricsKeyStoreType, "metricsProvider.ssl.keyStore.type", Property, Text, "", "JKS, PEM, PKCS12", Honoured, "Type of that key store.";
        MetricsTrustStoreLocation, "metricsProvider.ssl.trustStore.location", Property, Path, "", "", Honoured, "Trust store for the certificates of scrapers.";
        MetricsTrustStorePassword, "metricsProvider.ssl.trustStore.password", Property, Text, "", "", Honoured, "Password of that trust store.";
        MetricsTrustStorePasswordPath, "metricsProvider.ssl.trustStore.passwordPath", Property, Path, "", "", Extension, "File that contains its password.";
        MetricsTrustStoreType, "metricsProvider.ssl.trustStore.type", Property, Text, "", "JKS, PEM, PKCS12", Honoured, "Type of that trust store.";
        MetricsNeedClientAuth, "metricsProvider.ssl.need.client.auth", Property, Bool, "true", "", Honoured, "Requires a client certificate.";
        MetricsWantClientAuth, "metricsProvider.ssl.want.client.auth", Property, Bool, "true", "", Honoured, "Requests a client certificate that is not required, if there is a trust store.";
        MetricsProtocols, "metricsProvider.ssl.enabledProtocols", Property, List, "", "TLSv1.2, TLSv1.3", Honoured, "Accepted TLS versions.";
        MetricsCiphersuites, "metricsProvider.ssl.ciphersuites", Property, List, "", "", Honoured, "Accepted cipher suites, by their Java names.";
        MetricsHttpVersion, "metricsProvider.httpVersion", File, Text, "11", "", NoEffect("the request determines the version"), "HTTP version of the TLS connector.";
        MetricsRotateInterval, "metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds", File, Text, "60", "s", NoEffect("quantiles cover a fixed window"), "Window of the quantiles.";
    }
    "Watches" {
        WatchManagerName, "watchManagerName", Property, JavaClass, "org.apache.zookeeper.server.watch.WatchManager", "", NoEffect(WATCHES), "Watch manager of Apache ZooKeeper.";
        WatcherCleanThreshold, "watcherCleanThreshold", Property, Int, "1000", "watchers", NoEffect(WATCHES), "Number of dead watchers that triggers a cleanup.";
        WatcherCleanInterval, "watcherCleanIntervalInSeconds", Property, Int, "600", "s", NoEffect(WATCHES), "Maximum interval between cleanups.";
        WatcherCleanThreads, "watcherCleanThreadsNum", Property, Int, "2", "", NoEffect(WATCHES), "Number of cleanup threads.";
        MaxInProcessingDeadWatchers, "maxInProcessingDeadWatchers", Property, Int, "-1", "watchers", NoEffect(WATCHES), "Maximum number of dead watchers queued for cleanup.";
        BitHashCacheSize, "bitHashCacheSize", Property, Int, "10", "", NoEffect(WATCHES), "Size of the optimised watch manager's hash cache.";
    }
    "Audit and diagnostics" {
        AuditEnable, "audit.enable", Property, Bool, "false", "", Honoured, "Enables the audit log, which records the user, address, operation and result of each change.";
        AuditImplClass, "audit.impl.class", Property, JavaClass, "org.apache.zookeeper.audit.Slf4jAuditLogger", "", NoEffect("Zooid writes the audit log itself, see audit.file"), "Java class that writes the audit log.";
        AuditFile, "audit.file", Property, Path, "", "default: the server log", Honoured, "Audit log file. Apache ZooKeeper configures this and the next five settings in logback.xml.";
        AuditFormat, "audit.format", Property, Text, "text", "text or json", Honoured, "Format of the audit log.";
        AuditMaxFileSize, "audit.maxFileSizeInMb", Property, Int, "10", "MiB; 0 or less: no limit", Honoured, "Size at which the audit log is rotated.";
        AuditMaxFileAge, "audit.maxFileAgeInHours", Property, Int, "0", "hours; 0 or less: no limit", Honoured, "Age at which the audit log is rotated.";
        AuditMaxFiles, "audit.maxFiles", Property, Int, "10", "files", Honoured, "Number of rotated files to retain.";
        AuditWhenFull, "audit.whenFull", Property, Text, "lose", "lose or refuse", Honoured, "Behaviour while the audit log's disk is full or too slow: drop and count records (`lose`), or reject writes (`refuse`).";
        LogLevel, "log.level", Property, Text, "", "error, warn, info, debug or trace; default: info", Honoured, "Level of the server log. `--log` and `ZOOID_LOG` take precedence.";
        LogFormat, "log.format", Property, Text, "text", "text, json or java", Honoured, "Format of the server log. With `java`, lines have Apache ZooKeeper's prefix.";
        SlowRequest, "request.warningthresholdms", Property, Long, "1000", "ms; 0 or less: off", Extension, "Requests that take longer than this are logged with their path, client and latency breakdown.";
        MessageTrackerEnabled, "messageTracker.Enabled", Property, Bool, "false", "", NoEffect("packets between members are not kept"), "Records recent packets between members for diagnosis.";
        MessageTrackerBufferSize, "messageTracker.BufferSize", Property, Int, "10", "packets", NoEffect("packets between members are not kept"), "Number of packets recorded.";
        JvmPauseMonitor, "jvm.pause.monitor", File, Bool, "false", "", NoEffect(JVM), "Enables the JVM pause monitor.";
        JvmPauseInfoThreshold, "jvm.pause.info-threshold.ms", File, Long, "1000", "ms", NoEffect(JVM), "Minimum duration of a logged pause.";
        JvmPauseWarnThreshold, "jvm.pause.warn-threshold.ms", File, Long, "10000", "ms", NoEffect(JVM), "Minimum duration of a pause that is logged as a warning.";
        JvmPauseSleepTime, "jvm.pause.sleep.time.ms", File, Long, "500", "ms", NoEffect(JVM), "Polling interval of the pause monitor.";
        JmxLog4jDisable, "jmx.log4j.disable", Property, Bool, "false", "", NoEffect(JVM), "Disables log4j management through JMX.";
        JmxLog4jMbean, "jmx.log4j.mbean", Property, Text, "", "", NoEffect(JVM), "Name of the log4j MBean.";
        LogDir, "log.dir", Property, Path, "", "", NoEffect(LOGBACK), "Log directory of Apache ZooKeeper's scripts.";
        LogFile, "log.file", Property, Path, "", "", NoEffect(LOGBACK), "Name of the log file.";
        LogThreshold, "log.threshold", Property, Text, "", "", NoEffect(LOGBACK), "Minimum level in the log file.";
        ConsoleThreshold, "console.threshold", Property, Text, "", "", NoEffect(LOGBACK), "Minimum level on the console.";
        LogMaxFileSize, "log.maxfilesize", Property, Text, "", "", NoEffect(LOGBACK), "Maximum size of a log file.";
        LogMaxBackupIndex, "log.maxbackupindex", Property, Text, "", "", NoEffect(LOGBACK), "Number of rotated log files to retain.";
    }
    "Backup" {
        BackupPlace, "backup.place", Property, Text, "", "a directory, file://, s3://, gs:// or az://; empty: off", Honoured, "Backup location, to which the server continuously archives committed transactions; see [Backups](../guides/backup.md). The `backup` keys exist only in Zooid.";
        BackupMember, "backup.member", Property, Text, "any", "a server ID, or any", Honoured, "Member that writes the backup. With `any`, one of the members with a backup location writes it, with automatic failover.";
        BackupKeyFile, "backup.keyFile", Property, Path, "", "default: not encrypted", Honoured, "File with the public keys (`age1...`) that encrypt the backup.";
        BackupInterval, "backup.intervalInSeconds", Property, Int, "5", "s, at least 1", Honoured, "Interval between uploads of new transactions.";
        BackupSnapshotInterval, "backup.snapshotIntervalInMinutes", Property, Int, "360", "min, at least 1", Honoured, "Interval between snapshot uploads. A restore replays the log from the preceding snapshot.";
        BackupRetainDays, "backup.retainDays", Property, Int, "30", "days; 0 or less: no limit", Honoured, "Retention period. The newest snapshot and its log are always retained.";
        BackupRetainSnapshots, "backup.retainSnapshots", Property, Int, "0", "snapshots; 0 or less: no limit", Honoured, "Number of snapshots to retain, with the log from the oldest of them onwards.";
        BackupCompression, "backup.compression", Property, Text, "zstd", "zstd or none", Honoured, "Compression of the backup.";
        BackupLogLimit, "backup.maxLogInMb", Property, Int, "", "MiB, at least 1; default: 4096, but at most a quarter of the free space", Honoured, "Maximum size of the log that is retained while the backup location is unreachable. Beyond it, the oldest log is purged and the backup has a gap.";
    }
    "Java programs around the server" {
        EmbeddedConfiguration, "configuration", Property, Text, "", "", NoEffect(JAVA_ONLY), "Configuration of an embedded server.";
        ControllerPort, "controllerPort", Property, Text, "", "", NoEffect(JAVA_ONLY), "Port of a test harness.";
        ClientSecure, "client.secure", Property, Text, "", "", NoEffect(JAVA_ONLY), "TLS in the Java client.";
        ClientCnxnSocket, "clientCnxnSocket", Property, JavaClass, "", "", NoEffect(JAVA_ONLY), "Connection layer of the Java client.";
        SaslClient, "sasl.client*", Property, Text, "", "", NoEffect(JAVA_ONLY), "SASL in the Java client.";
        ServerPrincipal, "zookeeper.server.principal", CommandLine, Text, "", "", NoEffect(JAVA_ONLY), "Principal that the Java client expects of a server.";
        DisableAutoWatchReset, "disableAutoWatchReset", Property, Text, "", "", NoEffect(JAVA_ONLY), "Watches of the Java client after a reconnect.";
        RequestTimeout, "request.timeout", Property, Text, "", "ms", NoEffect(JAVA_ONLY), "Timeout of requests of the Java client.";
        ShuffleDnsResponse, "shuffleDnsResponse", Property, Text, "", "", NoEffect(JAVA_ONLY), "Random choice among the addresses of a name in the Java client.";
        DnsSrvRefreshInterval, "hostProvider.dnsSrvRefreshIntervalSeconds", Property, Text, "", "s", NoEffect(JAVA_ONLY), "Interval between SRV lookups of the Java client.";
    }
}

/// Maps names that Apache ZooKeeper's manual documents to the names that its server reads.
/// Honouring the documented names would change the behaviour of existing files.
pub static MANUAL_NAMES: &[(&str, &str)] = &[
    ("connectionMaxTokens", "connection_throttle_tokens"),
    ("connectionTokenFillTime", "connection_throttle_fill_time"),
    ("connectionTokenFillCount", "connection_throttle_fill_count"),
    ("connectionFreezeTime", "connection_throttle_freeze_time"),
    (
        "connectionDropIncrease",
        "connection_throttle_drop_increase",
    ),
    (
        "connectionDropDecrease",
        "connection_throttle_drop_decrease",
    ),
    (
        "connectionDecreaseRatio",
        "connection_throttle_decrease_ratio",
    ),
    ("requestThrottleLimit", "request_throttle_max_requests"),
    ("requestThrottleStallTime", "request_throttle_stall_time"),
    ("requestThrottleDropStale", "request_throttle_drop_stale"),
    ("requestStaleLatencyCheck", "request_stale_latency_check"),
    (
        "requestStaleConnectionCheck",
        "request_stale_connection_check",
    ),
    ("throttledOpWaitTime", "throttled_op_wait_time"),
    (
        "advancedFlowControlEnabled",
        "netty.advancedFlowControl.enabled",
    ),
    (
        "outstandingHandshake.limit",
        "netty.server.outstandingHandshake.limit",
    ),
    ("maxConcurrentSnapSyncs", "leader.maxConcurrentSnapSyncs"),
    ("maxConcurrentDiffSyncs", "leader.maxConcurrentDiffSyncs"),
    ("maxTimeToWaitForEpoch", "leader.maxTimeToWaitForEpoch"),
];
