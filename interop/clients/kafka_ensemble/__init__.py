"""Apache Kafka in ZooKeeper mode on an ensemble."""
