"""Records the scenarios of the release that $ZOOID is, unless they are recorded already. See README.md."""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from harness import manual, namespaces
from harness.server import REPO, ZOOID
from tools.guides import examples

from . import player, scenario
from .scenario import CHECKSUMS, RELEASED, Step

VARYING_KEYS = re.compile(r"\.(clients|events|findings|notes|paths|stages|warnings|watchers|\w+_loads)\[\]|\.(head|lag\w+|lastChange|place|sourceHeard) ")
"""Whether these have a value depends on the load and the timing."""


def published_examples(source: Path) -> Iterator[str]:
    """Yields the examples of the help, and the commands of the guides outside `bash` blocks."""
    yield from examples.extract()
    for page in sorted(source.glob("docs/guides/*.md")):
        yield from (step.command for step in manual.steps(page))
        for block in manual.steps(page, "sh"):
            yield from re.findall(r"^zooid (?:.*\\\n)*.*", block.command, re.M)


def add_pages(source: Path, release: Path) -> None:
    """Writes a scenario for each page with `bash` blocks, which need no setup."""
    for page in (source / "README.md", *source.glob("docs/*/*.md")):
        file = release / f"page-{page.stem.lower()}.txt"
        text = "".join(block.command for block in manual.steps(page, "bash")).rstrip()
        if text and not (file.exists() and scenario.parse(file.read_text())[0].command == text):
            file.write_text(str(Step("zk1", text, {"mode": ["paste"]})))


def missing_examples(source: Path, release: Path) -> list[str]:
    known = [step.command.split() for file in release.glob("*.txt") for step in scenario.parse(file.read_text())]
    return [example for example in published_examples(source) if example.split() not in known]


def record(file: Path) -> list[str]:
    """Adds the results to a scenario, or returns how they differ from what its author expects."""
    steps = scenario.parse(file.read_text())
    for step in steps:
        step.attributes.pop("json", None)

    def results() -> Iterator[tuple[Step, player.Result]]:
        for step, result in player.play(file.parent, steps):
            step.attributes.setdefault("exit", ["0"])
            step.attributes["failures"] = result.failures
            step.attributes["json"] = sorted(key for key in result.keys if not VARYING_KEYS.search(key))
            yield step, result

    differences = player.differences(results())
    if not differences:
        file.write_text("".join(map(str, steps)))
    return differences


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path, default=REPO, help="a checkout of that release")
    source = parser.parse_args().source.resolve()
    release = RELEASED / json.loads(subprocess.check_output([ZOOID, "version", "--json"]))["version"]
    if not (source / "docs/guides").is_dir():
        sys.exit(f"{source} has no docs/guides: pass a checkout of {release.name} as --source")
    if not release.is_dir():
        sys.exit(f"{release} does not exist: copy the directory of the previous release there, without {CHECKSUMS}")
    namespaces.enter()
    add_pages(source, release)
    if missing := missing_examples(source, release):
        sys.exit("\n  ".join([f"add these examples to a scenario in {release}:", *missing]))
    player.prepare()
    setup = scenario.checksum(release / "setup.sh")
    recorded = scenario.recorded_checksums(release) & scenario.current_checksums(release)
    if setup not in recorded:
        recorded = {setup}
    for file in sorted(release.glob("*.txt")):
        if scenario.checksum(file) not in recorded:
            differences = record(file)
            print(f"{'FAIL' if differences else 'ok'} {scenario.name_of(file)}", *differences, sep="\n", flush=True)
            if not differences:
                recorded.add(scenario.checksum(file))
        (release / CHECKSUMS).write_text("".join(f"{line}\n" for line in sorted(recorded, key=lambda line: line.split()[1])))
    sys.exit(recorded != scenario.current_checksums(release))


if __name__ == "__main__":
    main()
