"""Automatic failover of the HDFS NameNode."""
