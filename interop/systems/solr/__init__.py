"""SolrCloud with two nodes."""
