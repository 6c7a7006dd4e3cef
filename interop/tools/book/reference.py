"""Generates the command reference from the help: a summary for docs/, which `interop/run book reference` rewrites, and all
options for the site."""

import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

from harness import server
from harness.expect import DEADLINE_S, require

PAGE = Path(server.REPO) / "docs/reference/commands.md"
INTRODUCTION = """# Command reference

<!-- Generated from the binary's help by `interop/run book reference`. Do not edit. -->

`zooid COMMAND --help` lists a command's options. Without a command, `zooid` runs `serve`. [The command line](cli.md) explains contexts, units and
exit codes. The options of `zooid-kafka` are under [Kafka links](link-kafka.md)."""

COMMAND_LIST = re.compile(r"^(?:([\w -]+) c|C)ommands:\n((?:  .*\n)+)", re.M)
COMMAND_NAME = re.compile(r"^  (?!help\b)([a-z][\w-]*)", re.M)
OPTION_LIST = re.compile(r"^([A-Z][\w -]*):\n(?= {2,6}[-<\[])((?:(?: .*)?\n)+)", re.M)
OPTION = re.compile(r"^ {2,6}([-<\[].*?)(?:  |$)(.*\n(?:(?: {7}.*)?\n)*)", re.M)
INDENTED_LINES = re.compile(r"((?:^  .*\n)+)", re.M)
EXAMPLES = re.compile(r"^Examples?:\n((?:  .*\n)+)", re.M)
SHELL_REFERRAL = "Described by `zooid cli help"

MAX_REPEATED_LENGTH = 60
"""A longer description of an option appears once, and later commands link to it."""


class Option(NamedTuple):
    syntax: str
    description: str

    @property
    def flag(self) -> str:
        return self.syntax.split(", ")[-1].split()[0]


class Command(NamedTuple):
    name: str
    description: str
    usage: str
    footer: str
    options: list[Option]


def command_link(name: str) -> str:
    return f"[`{name}`](#zooid-{name.replace(' ', '-')})"


def run(zooid: Path, *arguments: str) -> str:
    # The help shows the values of ZOOID_* variables, and wraps at the terminal's width. The page must depend on neither.
    done = subprocess.run(["zooid", *arguments], executable=zooid, env={"COLUMNS": "10000"}, stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=DEADLINE_S)
    require(done.returncode == 0 and done.stdout, f"zooid {' '.join(arguments)} printed no help: {done.stderr}")
    return done.stdout


def parse_options(listing: str) -> Iterator[Option]:
    require(not OPTION.sub("", listing).strip(), f"cannot parse these options:\n{listing}")
    for syntax, text in OPTION.findall(listing):
        if not syntax.endswith("--help"):
            lines = (" ".join(line.split()) for line in text.splitlines() if line.strip())
            yield Option(re.sub("[<>]", "", syntax), "\n".join(lines).replace("\n[", " ["))


def walk(zooid: Path, name: str) -> Iterator[Command]:
    """Yields a command and its subcommands, in the order that the help lists them."""
    # Unlike `--help`, `help` is never passed on to zooid-kafka, which may not be built.
    description, _, rest = run(zooid, "help", *name.split()).partition("\nUsage: ")
    usage, _, rest = rest.partition("\n\n")
    require(usage, f"the help of `{name}` has no usage")
    options = [option for _, listing in OPTION_LIST.findall(rest) for option in parse_options(listing)]
    footer = OPTION_LIST.sub("", COMMAND_LIST.sub("", rest))
    if SHELL_REFERRAL in rest:
        options = [option for option in options if SHELL_REFERRAL not in option.description]
        usage += "\n" + run(zooid, "cli", "help", name).partition("\n")[2].rstrip()
    yield Command(name, description, re.sub(r"\n +zooid", "\nzooid", usage), footer, options)
    for _, listing in COMMAND_LIST.findall(rest):
        for child in COMMAND_NAME.findall(listing):
            yield from walk(zooid, f"{name} {child}")


def escape(text: str) -> str:
    """Escapes Markdown outside code spans."""
    return re.sub(r"(`[^`]*`)|[<*\\]", lambda match: match[1] or "\\" + match[0], text)


def code_block(text: str) -> str:
    return f"```text\n{dedent(text).rstrip()}\n```"


def paragraphs(text: str) -> list[str]:
    parts = enumerate(INDENTED_LINES.split(text))
    return [code_block(part) if index % 2 else escape(part.strip()) for index, part in parts if part.strip()]


def table(options: Iterable[Option]) -> list[str]:
    cells = ((f"`{option.syntax}`", escape(option.description).replace("\n", "<br>")) for option in options)
    rows = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in cells]
    return ["\n".join(["| option | meaning |", "|---|---|", *rows])] if rows else []


def flags(options: Iterable[Option]) -> str:
    return ", ".join(f"`{option.flag}`" for option in options)


def section(command: Command, connection: list[Option], first_use: dict[Option, str]) -> list[str]:
    """Renders one command. `first_use` records which command describes each long option."""
    options, notes = command.options, []
    missing = [option for option in connection if option not in options]
    if len(missing) < len(connection) / 2:
        options = [option for option in options if option not in connection]
        absent = [option for option in missing if all(own.flag != option.flag for own in options)]
        notes.append("Takes the [connection options](#connection-options)" + (f", except {flags(absent)}." if absent else "."))
    by_command: dict[str, list[Option]] = {command.name: []}
    for option in options:
        is_long = option.flag.startswith("-") and len(option.description) > MAX_REPEATED_LENGTH
        by_command.setdefault(first_use.setdefault(option, command.name) if is_long else command.name, []).append(option)
    described = table(by_command.pop(command.name))
    notes += [f"As for {command_link(name)}: {flags(same)}." for name, same in by_command.items()]
    return [f"### zooid {command.name}", *paragraphs(command.description), code_block(command.usage), *described,
            "\n".join(notes), *paragraphs(command.footer)]


def command_groups(zooid: Path) -> dict[str, list[str]]:
    groups = {title: COMMAND_NAME.findall(listing) for title, listing in COMMAND_LIST.findall(run(zooid, "help"))}
    require(groups, "`zooid help` lists no commands: has its format changed?")
    return groups


def purpose(command: Command) -> str:
    return escape(command.description.strip().partition("\n\n")[0].rstrip(".")) + "."


def summary(command: Command, *children: Command) -> list[str]:
    """Renders a top-level command's purpose, its subcommands and the examples of all."""
    listings = (listing for one in (command, *children) for listing in EXAMPLES.findall(one.footer))
    examples = "".join(dict.fromkeys(line for listing in listings for line in listing.splitlines(keepends=True)))
    subcommands = "\n".join(f"- `{child.name}`: {purpose(child)}" for child in children)
    return [f"### zooid {command.name}", purpose(command), subcommands, examples and code_block(examples)]


def page(zooid: Path) -> str:
    blocks = [INTRODUCTION]
    for title, names in command_groups(zooid).items():
        blocks += [f"## {title} commands", *(block for name in names for block in summary(*walk(zooid, name)))]
    return "\n\n".join(filter(None, blocks)) + "\n"


def site_page(zooid: Path) -> str:
    groups = command_groups(zooid)
    connection = list(parse_options(dict(OPTION_LIST.findall(run(zooid, "help", "ls")))["Connection"]))
    index = "\n".join(f"- **{title}:** {', '.join(map(command_link, names))}" for title, names in groups.items())
    blocks = [INTRODUCTION, index, "## Connection options", *table(connection)]
    first_use: dict[Option, str] = {}
    for title, names in groups.items():
        blocks.append(f"## {title} commands")
        for name in names:
            for command in walk(zooid, name):
                blocks += section(command, connection, first_use)
    blocks += ["## Shell commands", "These run in [`zooid cli`](shell.md).", code_block(run(zooid, "cli", "help"))]
    return "\n\n".join(filter(None, blocks)) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(Path(server.ZOOID).resolve()))
