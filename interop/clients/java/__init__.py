"""The official Java client."""
