"""Identical requests to Zooid and Apache ZooKeeper."""
