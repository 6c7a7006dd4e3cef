"""The Java, Go and Node.js examples of docs/guides/testing.md."""
