"""An ensemble that ages under workloads, overlapping faults and operator actions. See README.md."""
