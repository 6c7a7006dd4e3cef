"""Omits these suites unless they are named, because their downloads are large."""

from pathlib import Path

collect_ignore = [script.parent.name for script in Path(__file__).parent.glob("*/install")]
