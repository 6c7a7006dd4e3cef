"""Zooid compiles for macOS on Apple silicon. Nothing runs on a Mac."""
