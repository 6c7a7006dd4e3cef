"""Certificate chain validation, compared with Java."""
