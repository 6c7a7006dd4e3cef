"""Debian's C client: its library and its shell."""
