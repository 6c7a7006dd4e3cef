"""A sample of other suites, with Apache ZooKeeper 3.10 as the reference."""
