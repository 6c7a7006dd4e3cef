"""Identical requests to mixed and Apache ZooKeeper ensembles."""
