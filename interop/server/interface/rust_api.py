"""Compares the public items of the Rust libraries with the record, and updates the record."""

import os
import re
from collections import defaultdict
from functools import cached_property
from pathlib import Path

from harness.expect import require

from .area import RELEASED, REPO, Area
from .rust_build import Build
from .rust_fact import INTERNAL, UNNAMEABLE, Fact
from .rust_items import discover

UPDATE = "interop/run interface update"
# The simulator's hooks, and a helper trait of a derive macro.
EXCLUDED = re.compile(r"^zooid_zab::mutations\b| impl utoipa::__dev::")
# A file lists the traits of a type on one line.
TRAITS = re.compile(r"(.+ impl) ([\w:]+(?: \+ [\w:]+)*)")


def read_facts(file: Path) -> set[str]:
    return parse_facts(file.read_text())


def parse_facts(text: str) -> set[str]:
    facts: set[str] = set()
    for line in text.splitlines():
        if Fact.parse(line).kind == "impl" and (match := TRAITS.fullmatch(line)):
            facts.update(f"{match[1]} {name}" for name in match[2].split(" + "))
        else:
            facts.add(line)
    return facts


def format_facts(facts: set[str]) -> str:
    lines, traits = [], defaultdict(list)
    for fact in sorted(facts):
        if Fact.parse(fact).kind == "impl" and (match := TRAITS.fullmatch(fact)):
            traits[match[1]].append(match[2])
        else:
            lines.append(fact)
    lines += [f"{start} {' + '.join(names)}" for start, names in traits.items()]
    return "".join(f"{line}\n" for line in sorted(lines))


class Workspace:
    """The libraries are examined together, because they re-export each other's items."""

    def __init__(self, folder: Path, repo: Path = REPO, out: Path | None = None) -> None:
        self.folder, self.repo = folder, repo
        self.artifacts = Path(out or os.environ["INTEROP_OUT"], "interface/artifacts.json")
        self.released_folder = repo / RELEASED.relative_to(REPO)
        self.unreleased_file = self.released_folder.with_name("unreleased.txt")
        self.has_release = any(self.released_folder.glob("rust/*.txt"))

    @cached_property
    def build(self) -> Build:
        return Build.load(self.repo, self.artifacts, self.folder)

    def released(self) -> set[str]:
        return {fact for file in self.released_folder.glob("rust/*.txt") for fact in read_facts(file)}

    @cached_property
    def found(self) -> set[str]:
        return {fact for fact in discover(self.build, self.released()) if not EXCLUDED.search(fact)}

    def broken(self, facts: set[str]) -> set[str]:
        """A declaration that has changed may still accept every old use. rustc decides that."""
        changed = {line: Fact.parse(line) for line in facts - self.found}
        programs = {line: program for line, fact in changed.items() if (program := fact.program())}
        others = {line for line, fact in changed.items() if line not in programs and not self._requires_less(fact)}
        return others | set(self.build.errors(programs))

    def _requires_less(self, old: Fact) -> bool:
        """Whether a trait has only gained default implementations."""
        current = (Fact.parse(line) for line in self.found if line.startswith(f"{old.subject} requires"))
        return old.kind == "requires" and any(set(new.detail.split()) <= set(old.detail.split()) for new in current)

    def additions(self) -> set[str]:
        """The unreleased facts. Fails if one of them would expose an internal item or freeze a type."""
        added = self.found - self.released()
        exposed = {line for line in added if INTERNAL in line}
        require(not exposed, "these public items expose an item of an `internal` module. Move a new one there too, "
                f"a method as a function or in an extension trait. Keep released items out of it:\n{format_facts(exposed)}")
        frozen = {line for line in added if Fact.parse(line).prevents_extension}
        require(not frozen, "these types could never be extended. Make a new type private, give it a private field, or mark it "
                f"and its variants with fields #[non_exhaustive]. Leave a released type as it was:\n{format_facts(frozen)}")
        return added

    def check_additions(self) -> str:
        added, recorded = self.additions(), read_facts(self.unreleased_file)
        difference = [*(f"+ {line}" for line in sorted(added - recorded)), *(f"- {line}" for line in sorted(recorded - added))]
        advice = f"public items differ from {self.unreleased_file.name}. Make new items private or internal, or run `{UPDATE}`:"
        require(not difference, "\n".join([advice, *difference]))
        return f"{len(added)} unreleased facts"

    def update(self) -> str:
        self.unreleased_file.write_text(format_facts(self.additions()))
        return self.check_additions()


class Crate(Area):
    def __init__(self, crate: str, workspace: Workspace) -> None:
        self.name, self.crate, self.workspace = f"rust/{crate}", crate, workspace
        self.controls = (f"{crate}::gone mod",)

    def discover(self) -> set[str]:
        # A fact belongs to the first library that it names: `u8 impl zooid_proto::Jute` starts with none.
        library = re.compile(rf"\b({'|'.join(self.workspace.build.libraries)})\b")
        return {fact for fact in self.workspace.found if self.crate in fact and library.findall(fact)[0] == self.crate}

    def broken(self, facts: set[str]) -> set[str]:
        return self.workspace.broken(facts)

    def check(self) -> str:
        partial = [line for line in self.read() if UNNAMEABLE in line or Fact.parse(line).kind == "macro"]
        return f"{super().check()}, {len(partial)} with a macro or a type that is checked only by name"

    def record(self) -> str:
        # Only the first release may add types that cannot be extended.
        if self.workspace.has_release:
            self.workspace.additions()
        return super().record()

    def read(self) -> set[str]:
        return read_facts(self.file)

    def write(self, facts: set[str]) -> None:
        self.file.write_text(format_facts(facts))
        self.workspace.unreleased_file.write_text(format_facts(read_facts(self.workspace.unreleased_file) - facts))
