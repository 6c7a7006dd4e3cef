"""Checks the Python package by running python_probe.py with the interpreter that has it installed."""

import json
from pathlib import Path

from harness.server import INTEROP_OUT

from .area import output
from .deployment import Live


def probe(*arguments: str, stdin: str = "") -> set[str]:
    python = Path(INTEROP_OUT, "wheel/venv/bin/python")
    return set(json.loads(output(python, "-I", Path(__file__).with_name("python_probe.py"), *arguments, stdin=stdin)))


class Python(Live):
    name = "python"
    controls = (
        "zooid.Client.gone",
        "zooid.Client.get(renamed)",
        "zooid.Client.set(path)",
        "zooid.Client.set(data, path, version=None)",
        "zooid.Counter.add(amount=2)",
        "zooid.NoNodeError is OSError",
    )
    # Constructors, arguments and fixtures that only the package or pytest uses, and protocols of the other kind of client.
    excluded = (
        r"(Config|Events|Holding|Lock)\(|\.Call\(|\.plugin\..*\(|->\.__e|^zooid\.(Item|Presence|Registration)\.__a"
        r"|^zooid\.errors\.make|event_loop="
    )

    def discover(self) -> set[str]:
        return probe("discover", self.deployment().standalone.connect_string)

    def broken(self, facts: set[str]) -> set[str]:
        return probe("broken", stdin=json.dumps([sorted(facts), sorted(self.found)]))
