"""Type checks of the suites' Python source."""
