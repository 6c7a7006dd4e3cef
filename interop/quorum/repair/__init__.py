"""Storage faults and operator mistakes on real processes with default settings."""
