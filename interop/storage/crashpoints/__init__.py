"""A simulated server that crashes at every disk operation."""
