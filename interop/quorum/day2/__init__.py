"""Day-2 operations on ensembles that `zooid init` creates, while a client writes."""
