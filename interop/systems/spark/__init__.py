"""Failover of Spark's standalone master."""
