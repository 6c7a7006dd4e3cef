"""The commands of the task guides, the runbooks and the help, on hosts in network namespaces."""
