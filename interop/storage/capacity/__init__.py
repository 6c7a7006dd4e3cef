"""Disks and memory that fill up: up to the capacity alarm and back."""
