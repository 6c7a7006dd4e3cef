"""Distributed systems that use ZooKeeper, during a live migration and leader kills. These suites run only by name."""
