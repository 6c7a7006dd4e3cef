"""A client that OpenAPI Generator writes from the server's document."""
