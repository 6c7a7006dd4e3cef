"""Apache Kafka in ZooKeeper mode on a standalone server."""
