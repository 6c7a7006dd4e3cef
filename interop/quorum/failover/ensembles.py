"""Ensembles that are configured as in production, for measurements."""

from collections.abc import Sequence

from harness.ensemble import Ensemble
from harness.server import Server, Settings

SETTINGS: Settings = {
    "tickTime": 500,
    "initLimit": 20,
    "syncLimit": 4,
    **dict.fromkeys(("maxSessionTimeout", "snapCount", "preAllocSize")),
}
FLAGS = ("-Xmx512m", "-Dzookeeper.log.level=WARN")


def use_both_compilers(member: Server) -> None:
    member.tuned_for_startup = False


def production_ensemble(kinds: str, folder: str, settings: Settings | None = None, flags: Sequence[str] = FLAGS) -> Ensemble:
    return Ensemble(kinds, folder, {**SETTINGS, **(settings or {})}, setup=use_both_compilers, flags=flags)
