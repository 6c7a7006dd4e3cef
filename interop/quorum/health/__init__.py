"""Compares what the tools report about an ensemble with the faults that it has."""
