"""Checks commands, options, settings and environment variables by passing them to the binaries."""

import re
from collections.abc import Iterator
from pathlib import Path

from harness.expect import require

from .area import REPO, ZOOID, Area, execute, output
from .deployment import Live

UNKNOWN = "--no-such-option"


def aliases(text: str) -> list[str]:
    """The visible aliases in a part of the help."""
    return " ".join(re.findall(r"\[alias(?:es)?:\s+([^\]]*)\]", text)).replace(",", " ").split()


class Commands(Area):
    """A fact is a command, alone or with `--flag`, `--option=VALUE`, or one of the fixed values of an argument.

    The help does not list hidden commands, options and aliases: add their lines by hand.
    """

    name = "commands"
    controls = ("zooid backup gone", "zooid status --gone", "zooid status --json=VALUE", "zooid migrate plan --to=gone")
    # They pass their arguments on, to the shell and to zooid-kafka.
    FORWARDING = ("zooid cli", "zooid link to-kafka", "zooid link from-kafka")

    def discover(self) -> set[str]:
        return {*self._walk("zooid"), *self._walk("zooid-kafka")}

    def broken(self, facts: set[str]) -> set[str]:
        # The parser generates the help, so only what the help omits needs a process of its own.
        return {fact for fact in super().broken(facts) if not self.accepts(fact)}

    @staticmethod
    def accepts(fact: str) -> bool:
        program, *words = fact.split()
        # The parser stops at the first error or at --help, so the command does not run.
        done = execute(ZOOID.with_name(program), *words, "--help")
        if done.returncode != 0:
            return "invalid value 'VALUE'" in done.stderr
        if not words or any(word.startswith("-") for word in words):
            return True
        # An unknown command must not pass as a free-form argument of its parent.
        return done.stdout != execute(ZOOID.with_name(program), *words[:-1], "no-such-word", "--help").stdout

    def _walk(self, command: str) -> Iterator[str]:
        yield command
        if command in self.FORWARDING:
            return
        program, *words = command.split()
        text = output(ZOOID.with_name(program), *words, "help" if command == "zooid" else "--help").partition("\nExamples:")[0]
        for listing in re.findall(r"^(?:C|[\w -]+ c)ommands:\n((?:  .*\n)+)", text, re.M):
            for name in set(re.findall(r"^  ([a-z][\w-]*)", listing, re.M)) - {"help"}:
                yield from self._walk(f"{command} {name}")
            yield from (f"{command} {alias}" for alias in aliases(listing))
        for entry in re.split(r"^(?=  -\w[, \n]|      --\w|  [<\[]|\S)", text, flags=re.M):
            values = re.findall(r"^ {10}- ([\w-]+)(?::|$)", entry, re.M)
            for listed in re.findall(r"\[possible\s+values:\s+([^\]]*)\]", entry):
                values += listed.replace(",", " ").split()
            if entry.startswith(("  <", "  [")):
                yield from (f"{command} {value}" for value in values)
            elif option := re.match(r" +(-\w)?(?:, )?(--[\w-]+)?(?:\.\.\.)?( <| \[<|\[=<)?", entry):
                for name in [*filter(None, option.group(1, 2)), *aliases(entry)]:
                    yield f"{command} {name}{'=VALUE' if option[3] else ''}"
                    yield from (f"{command} {name}={value}" for value in values)


class Shell(Live):
    """A fact is the arguments of `zooid cli`: a command or an option, or a command with an option."""

    name = "shell"
    controls = ("gone", "-gone", "get -z", "create -t")

    @property
    def cli(self) -> tuple[str, ...]:
        return str(ZOOID), "cli", "-server", self.deployment().standalone.connect_string

    def discover(self) -> set[str]:
        options = re.findall(r"(?<=\s)--?[a-z][\w-]*", output(ZOOID, "cli", "--help"))
        candidates = set(options) - {"-h", "--help"}
        for command, text in re.findall(r"^  (\w+)(.*(?:\n   .*)?)", output(*self.cli, "help"), re.M):
            candidates |= {command, f"{command} --json"}
            candidates |= {f"{command} {option}" for option in re.findall(r"(?<![\w-])-[a-zA-Z]+", text)}
        rejected = self.broken(candidates)
        with_value = {f"{fact} 1" for fact in rejected}
        return candidates - rejected | with_value - self.broken(with_value)

    def broken(self, facts: set[str]) -> set[str]:
        # The shell reports the first word that it rejects. If that is the last one, the rest was accepted and not run.
        lines = {fact: f"{fact} {UNKNOWN}-{number}-" for number, fact in enumerate(facts)}
        runs = [execute(*self.cli, *line.split()) for line in lines.values() if line.startswith("-")]
        runs.append(execute(*self.cli, stdin="".join(f"{line}\n" for line in lines.values() if not line.startswith("-"))))
        errors = "".join(run.stdout + run.stderr for run in runs)
        return {fact for fact, line in lines.items() if f"unknown option {line.split()[-1]}" not in errors}


class Settings(Area):
    """A fact is a key of zoo.cfg, or `-D` and a system property. `*` stands for a suffix."""

    name = "settings"
    controls = ("gone", "-Dzookeeper.gone")

    def __init__(self, folder: Path) -> None:
        self.config = folder / "settings.cfg"

    def discover(self) -> set[str]:
        # The page is generated from the table of keys.
        page = (REPO / "docs/reference/configuration.md").read_text()
        facts = set()
        tables = "".join(re.findall(r"^\| setting \|.*\n((?:\|.*\n)+)", page, re.M))
        for row in tables.splitlines():
            for name, file_only in re.findall(r"`(.+?)`(†?)", row.split("|")[1]):
                facts |= {name} if file_only or name.startswith("-D") else {name, f"-Dzookeeper.{name}"}
        require(facts, "docs/reference/configuration.md has no tables of settings")
        return facts

    def broken(self, facts: set[str]) -> set[str]:
        # `check-config` lists a setting that it recognises if the value differs from the default.
        for value in ("127.0.0.1", "true", "false", "yes", "no"):
            # One name of a setting overrides its others, so the names that were not listed go into the next run.
            while listed := self._listed(facts, value):
                facts = facts - listed
        return facts

    def _listed(self, facts: set[str], value: str) -> set[str]:
        names = {fact.replace("*", "1"): fact for fact in sorted(facts)}
        self.config.write_text("".join(f"{name}={value}\n" for name in names if not name.startswith("-D")))
        properties = [f"{name}={value}" for name in names if name.startswith("-D")]
        report = execute(ZOOID, "check-config", self.config, *properties).stdout
        listed = re.findall(r"^  (\S+?)=.*  \((-D\S+)?", report, re.M)
        return {names[name] for key, origin in listed if (name := origin or key) in names}


class Environment(Area):
    """A fact is a container image or a binary, and one of its environment variables.

    For a binary this shows only that it still contains the name. Add those lines by hand.
    """

    name = "environment"
    controls = ("zooid ZOOID_GONE", "official ZOO_GONE")

    def discover(self) -> set[str]:
        # The tables are generated from those in the code.
        sections = re.findall(r"^### .*\(`(\w+)`\)\n((?:[^#].*\n|\n)*)", (REPO / "docs/reference/containers.md").read_text(), re.M)
        require(sections, "docs/reference/containers.md has no tables of variables")
        return {f"{image} {name}" for image, table in sections for name in re.findall(r"^\| `(\w+)`", table, re.M)}

    def broken(self, facts: set[str]) -> set[str]:
        binaries = {name: ZOOID.with_name(name).read_bytes() for name in ("zooid", "zooid-kafka")}
        missing = [fact.split() for fact in super().broken(facts)]
        return {f"{owner} {name}" for owner, name in missing if name.encode() not in binaries.get(owner, b"")}
