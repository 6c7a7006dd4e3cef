"""The replicated policy: users, access rules and settings that change without a restart."""
