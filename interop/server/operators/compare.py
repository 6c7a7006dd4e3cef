"""Compares what two servers answer, without what differs from run to run, and knows the differences that are meant."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from harness.expect import require

Masks = Mapping[str, str]
"""Texts that only one side has, and their placeholders."""


class Difference(NamedTuple):
    """One that somebody has looked at."""

    sort: str
    """`value`: both have it, in the same form (integer, double, text), with another value;
    `other`: both have it, in whatever form; `java` and `tested`: only that one has it."""
    where: str
    """A pattern for the whole path: names of keys and numbers of elements with dots between, `connections.0.session_id`."""
    why: str


class Reviewed:
    """The differences that a module expects."""

    def __init__(self, *differences: tuple[str, str, str]) -> None:
        self._all = [Difference(*each) for each in differences]
        self._met: set[Difference] = set()

    def meant(self, sort: str, where: str) -> bool:
        found = [each for each in self._all if each.sort == sort and re.fullmatch(each.where, where)]
        self._met.update(found)
        return bool(found)

    def _required(self) -> list[Difference]:
        """The differences that every run must show. Values may be equal by accident, so only missing keys count."""
        return [each for each in self._all if each.sort in ("java", "tested")]

    def unmet(self) -> list[Difference]:
        """Keys that were said to be missing, and are not."""
        return [each for each in self._required() if each not in self._met]

    def require_all_met(self) -> None:
        """A difference that no longer exists must not stay in the list."""
        require(self._required(), "no listed difference is of the sort `java` or `tested`, so this check examines nothing")
        unmet = self.unmet()
        require(not unmet, lambda: "not seen any more, so delete it: " + "; ".join(each.where for each in unmet))


def compare(java: Any, tested: Any, reviewed: Reviewed, masks: tuple[Masks, Masks] = ({}, {})) -> int:
    """Fails with all differences that are not reviewed. Takes what `json` gives; of a text each line is an element.
    With masks, folders, ports and sessions are called the same. Returns how many values were equal."""
    of_java, of_tested = flat(java, masks[0]), flat(tested, masks[1])
    found, equal = [], 0
    for where in [*of_java, *(where for where in of_tested if where not in of_java)]:
        if where not in of_tested:
            if not reviewed.meant("java", where):
                found.append(f"{where}: only Java has it: {of_java[where]!r}")
        elif where not in of_java:
            if not reviewed.meant("tested", where):
                found.append(f"{where}: Java does not have it: {of_tested[where]!r}")
        elif of_java[where] == of_tested[where]:
            equal += 1
        elif not (reviewed.meant("other", where)
                  or form(of_java[where]) == form(of_tested[where]) and reviewed.meant("value", where)):
            found.append(f"{where}: {of_tested[where]!r}, Java has {of_java[where]!r}")
    require(not found, lambda: f"{len(found)} differences: " + "; ".join(found))
    return equal


def flat(value: Any, masks: Mapping[str, str], where: str = "") -> dict[str, Any]:
    """Each single value with its path."""
    def below(parts: Iterator[tuple[object, Any]]) -> dict[str, Any]:
        return {path: leaf for name, part in parts
                for path, leaf in flat(part, masks, f"{where}.{name}" if where else str(name)).items()}
    if isinstance(value, str) and "\n" in value:
        value = value.splitlines()
    if isinstance(value, dict) and value:
        return below((masked(str(name), masks), part) for name, part in value.items())
    if isinstance(value, list) and value:
        return below(iter(enumerate(value)))
    # A count or a time can equal a port by chance, but not a session ID.
    if isinstance(value, int) and str(value) in masks and (abs(value) > 65535 or "port" in where.lower()):
        value = str(value)
    return {where: masked(value, masks) if isinstance(value, str) else value}


def masked(text: str, masks: Mapping[str, str]) -> str:
    """The text with the names of what only this server has."""
    for word in sorted(masks, key=len, reverse=True):
        text = re.sub(rf"(?<![0-9A-Za-z])(0x)?{re.escape(word)}(?![0-9A-Za-z])", masks[word], text)
    return text


def form(value: Any) -> str:
    """What a value looks like, whatever it says."""
    if isinstance(value, str):
        return re.sub(r"-?\d+\.\d+(E-?\d+)?", "double", value) if re.search(r"\d\.\d", value) else re.sub(
            r"-?\d+", "integer", value)
    return type(value).__name__
