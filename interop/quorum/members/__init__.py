"""Founding an ensemble and changing its members, while a client writes."""
