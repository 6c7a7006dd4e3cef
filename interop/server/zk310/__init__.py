"""What Apache ZooKeeper 3.10 adds to 3.9."""
