"""Every tested client library under each delay and refusal that the server can impose."""
