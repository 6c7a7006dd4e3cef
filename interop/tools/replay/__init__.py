"""Replays the recorded examples of each release on this build."""
