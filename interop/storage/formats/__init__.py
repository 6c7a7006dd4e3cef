"""The files that released versions wrote, opened by this build."""
