"""Ensembles from `zooid init` on hosts in network namespaces, with an operator's workstation."""
