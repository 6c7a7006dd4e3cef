"""ClickHouse ReplicatedMergeTree with two replicas."""
