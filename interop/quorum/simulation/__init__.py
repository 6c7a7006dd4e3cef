"""Simulated ensembles with fault injection."""
