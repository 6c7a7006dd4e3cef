"""Measures the memory and time of commands about a small subtree of a large tree."""

from harness.expect import require, same

from .commands import Backup, Usage, run
from .context import Context
from .dataset import APP_VALUES, Shape
from .report import Target
from .servers import SESSION_MS, TESTED, settle, start
from .shapes import SNAPSHOT_ZXID

MAX_PEAK_MIB = 64
RESTORE = "restore --path"


def offline_commands(data_dir: str) -> dict[str, tuple[list[str], str]]:
    """The arguments of each command, and a text that its output must contain."""
    source, first_change = ["--data-dir", data_dir], f"{SNAPSHOT_ZXID + 1:#x}"
    return {
        "log": (["log", "/app", "-n", "3", *source], "+" + APP_VALUES[-1]),
        "show": (["show", f"/app@{first_change}", *source], APP_VALUES[1]),
        "diff": (["diff", "/app", "--at", first_change, *source], "-" + APP_VALUES[0]),
        "du --file": (["du", "--file", data_dir, "--path", "/app"], "/app/config"),
    }


def memory_row(command: str) -> str:
    return f"`{command}`: peak memory (MiB)"


def subtree(context: Context) -> None:
    """All builds read the same files, and restore the same backup into a server of the build under test."""
    dataset, report = context.dataset(Shape(context.nodes)), context.report
    binaries = {build.name: build.binary for build in context.builds if build.binary}
    with (
        report.table(f"Commands about /app: {dataset.nodes:,} nodes", list(binaries)) as table,
        context.scratch() as folder,
        TESTED.standalone(folder / "server", dataset, replay=True) as server,
    ):

        def record(command: str, build: str, usage: Usage) -> None:
            table.add(memory_row(command), build, usage.peak_mib)
            table.add(f"`{command}`: time (s)", build, usage.seconds)

        commands = offline_commands(server.data)
        for command, (arguments, expected) in commands.items():
            for build, binary in binaries.items():
                with report.attempt(f"{command} of {build}"):
                    usage = run(binary, *arguments)
                    require(expected in usage.output, f"the output lacks {expected!r}: {usage.output[:300]}")
                    record(command, build, usage)
        with report.attempt(f"the backup and the server for {RESTORE}"):
            backup = Backup(server.binary, folder)
            backup.take(dataset, "--data-dir", server.data)
            start(server, dataset)
            settle(server)
            for build, binary in binaries.items():
                with report.attempt(f"{RESTORE} of {build}"):
                    server.client(SESSION_MS).set("/app/config", b"damaged")
                    usage = run(binary, "restore", *backup.arguments, "--path", "/app", "--into", server.connect_string)
                    same(server.read("/app/config"), APP_VALUES[-1].encode(), "the restored value")
                    record(RESTORE, build, usage)
    report.targets += [Target(memory_row(name), table.median(memory_row(name), TESTED.name), MAX_PEAK_MIB) for name in (*commands, RESTORE)]
