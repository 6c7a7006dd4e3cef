"""The crate zookeeper-client."""
