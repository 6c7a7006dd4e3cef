"""Apache Curator and its recipes."""
