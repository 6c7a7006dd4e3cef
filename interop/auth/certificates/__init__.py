"""The renewal of a running ensemble's certificates, and the replacement of its CA."""
