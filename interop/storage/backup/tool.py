"""`zooid backup` and `zooid restore`, as an operator calls them."""

import glob
import json
import os
import random
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from harness.expect import DEADLINE_S, require
from harness.server import ZOOID

from . import oracle


class Told(NamedTuple):
    """What a command said."""

    code: int
    out: str
    err: str

    @property
    def said(self) -> str:
        return f"exit code {self.code}: {self.out}{self.err}"


class Place:
    """A place that holds a backup, and the environment in which it can be reached."""

    def __init__(self, place: str, env: Mapping[str, str] | None = None) -> None:
        self.place = place
        self.env = dict(env if env is not None else os.environ)

    def command(self, *words: str) -> list[str]:
        return [ZOOID, *words, "--backup", self.place]

    def run(self, *words: str, code: int | None = 0) -> Told:
        """Runs `zooid WORDS --backup PLACE`, which must end with the code; `None`: with any."""
        done = subprocess.run(self.command(*words), env=self.env, capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL, timeout=DEADLINE_S)
        told = Told(done.returncode, done.stdout, done.stderr)
        require(code is None or told.code == code, lambda: f"zooid {' '.join(words)}: {told.said}")
        return told

    def listed(self) -> list[dict[str, Any]]:
        """The timelines, oldest first."""
        timelines: list[dict[str, Any]] = json.loads(self.run("backup", "list", "--json").out)["timelines"]
        return timelines

    def restore(self, folder: str, at: int | str = "latest", timeline: str = "") -> None:
        """Into a new data directory; without a timeline only one may know the moment."""
        moment = at if isinstance(at, str) else f"0x{at:x}"
        chosen = ["--timeline", timeline] if timeline else []
        self.run("restore", "--exact", "--at", moment, "--data-dir", folder, *chosen)


def newest_checkpoint(directory: str) -> dict[str, Any]:
    """Reads the newest checkpoint of the only timeline in a directory. It is empty before the first."""
    paths = glob.glob(f"{directory}/checkpoints-2/*/*/*/*")
    checkpoint: dict[str, Any] = json.loads(Path(min(paths)).read_text()) if paths else {}
    return checkpoint


def moments(place: Place, history: Sequence[oracle.Transaction], count: int, seed: int) -> list[int]:
    """Random transactions that can be restored, the first and the last among them."""
    spans = [(int(span["from_zxid"], 16), int(span["to_zxid"], 16))
             for line in place.listed() for span in line["restorable"]]
    there = [one.zxid for one in history if any(first <= one.zxid <= last for first, last in spans)]
    require(len(there) > 1, lambda: f"hardly anything can be restored: {place.run('backup', 'list').out}")
    chosen = random.Random(seed).sample(there, min(count, len(there)))
    return sorted({there[0], there[-1], *chosen})


def compare_moments(trees: oracle.Trees, place: Place, logs: str, zxids: Sequence[int], folder: str) -> None:
    """Restores each, has Apache ZooKeeper open it, and compares with what it makes of the logs of the ensemble."""
    lines = place.listed()

    def knows(zxid: int) -> str:
        """The name of a timeline, where there are several: a member that lacks a part of the log begins one by hand."""
        known = [line["timeline"] for line in lines for span in line["restorable"]
                 if int(span["from_zxid"], 16) <= zxid <= int(span["to_zxid"], 16)]
        return known[-1] if len(lines) > 1 else ""
    texts = trees.history(logs, list(zxids))
    os.makedirs(folder, exist_ok=True)
    for zxid in zxids:
        restored = os.path.join(folder, f"restored-{zxid:x}")
        place.restore(restored, zxid, knows(zxid))
        state = trees.restored(restored)
        require(state.zxid == zxid, f"restored 0x{state.zxid:x} instead of 0x{zxid:x}")
        oracle.compare(state, texts[zxid])
