"""The library go-zookeeper/zk."""
