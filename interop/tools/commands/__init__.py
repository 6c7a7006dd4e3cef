"""Commands that inspect an ensemble, manage its clients or keep running, and `zooid dev`."""
