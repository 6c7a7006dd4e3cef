"""Storage faults, which are applied to the files of a stopped server."""

import os
import struct
import subprocess
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from harness.expect import require
from harness.server import Server

SECTOR = 512
LOG_HEADER = 16
ENTRY_HEADER = struct.Struct(">qi")
"""The checksum and the length of the payload, which a terminator byte follows."""
DIGEST = struct.Struct(">iq")
"""The version and the value of the digest at the end of a payload."""


def directory(server: Server) -> Path:
    return Path(server.data, "version-2")


def files(server: Server, kind: str) -> list[Path]:
    """The server's `log` or `snapshot` files, oldest first."""
    found = (file for file in directory(server).glob(f"{kind}.*") if len(file.suffixes) == 1)
    return sorted(found, key=lambda file: int(file.suffix[1:], 16))


def entries(log: Path) -> Iterator[tuple[int, bytes]]:
    """The offset and the payload of each entry."""
    with log.open("rb") as file:
        offset = file.seek(LOG_HEADER)
        while (header := file.read(ENTRY_HEADER.size)).strip(b"\0"):
            yield offset, file.read(ENTRY_HEADER.unpack(header)[1])
            offset = file.seek(1, os.SEEK_CUR)


def has_recorded(server: Server, zxid: int) -> bool:
    """Whether the record beside the log has this zxid as a committed position, which it gets shortly after the write."""
    return struct.pack(">qq", zxid >> 32, zxid) in (directory(server) / "zooid-record").read_bytes()


def copy(source: str | Path, target: str | Path) -> None:
    # Unlike shutil, cp keeps preallocated logs sparse.
    subprocess.run(["cp", "-a", source, target], check=True)


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), data, offset)


def flip_bit(path: Path, offset: int) -> None:
    with path.open("rb") as file:
        overwrite(path, offset, bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]))


def locate(server: Server, entry: int) -> tuple[Path, int]:
    """The newest log, and the offset of one of its entries."""
    log = files(server, "log")[-1]
    return log, list(entries(log))[entry][0]


def remove_log(server: Server) -> None:
    files(server, "log")[-1].unlink()


def cut_log(server: Server, entry: int = 50) -> None:
    log, offset = locate(server, entry)
    os.truncate(log, offset + ENTRY_HEADER.size + 1)


def zero_sector(server: Server, entry: int = 50) -> None:
    log, offset = locate(server, entry)
    overwrite(log, offset // SECTOR * SECTOR, bytes(SECTOR))


def flip_log_bit(server: Server, entry: int) -> None:
    log, offset = locate(server, entry)
    flip_bit(log, offset + ENTRY_HEADER.size)


def flip_snapshot_bit(server: Server) -> None:
    snapshot = files(server, "snapshot")[-1]
    flip_bit(snapshot, snapshot.stat().st_size // 2)


def remove_snapshots(server: Server) -> None:
    for snapshot in files(server, "snapshot"):
        snapshot.unlink()


def keep_only_epochs(server: Server) -> None:
    for file in directory(server).iterdir():
        if not file.name.endswith("Epoch"):
            file.unlink()


def empty_current_epoch(server: Server) -> None:
    os.truncate(directory(server) / "currentEpoch", 0)


def wipe_without_autocreate(server: Server) -> None:
    server.wipe()
    server.properties.append("-Dzookeeper.db.autocreate=false")


def take_image(server: Server) -> None:
    copy(directory(server), Path(server.folder, "image"))


def restore_image(server: Server) -> None:
    server.wipe()
    copy(Path(server.folder, "image"), directory(server))


def diverge(server: Server, old: bytes, new: bytes) -> None:
    """Changes logged data so that only a comparison with other members reveals it, as after a bug in the server."""
    changed = False
    for log in files(server, "log"):
        for offset, payload in list(entries(log)):
            changed |= old in payload
            if changed:
                # A server does not check a digest of another version.
                payload = payload.replace(old, new)[: -DIGEST.size] + DIGEST.pack(1, 0)
                overwrite(log, offset, ENTRY_HEADER.pack(zlib.adler32(payload), len(payload)) + payload)
    require(changed and len(old) == len(new), f"{new!r} cannot replace {old!r} in the logs of {server!r}")


@dataclass(frozen=True)
class Fault:
    title: str
    apply: Callable[[Server], None]


FAULTS = {
    "wiped": Fault("wiped, except for `myid`", Server.wipe),
    "no_autocreate": Fault("wiped, with `db.autocreate=false`", wipe_without_autocreate),
    "only_epochs": Fault("only the epoch files left", keep_only_epochs),
    "missing_log": Fault("newest log missing", remove_log),
    "short_log": Fault("log cut short", cut_log),
    "zeroed_sector": Fault("zeroed sector in the log", zero_sector),
    "first_entry": Fault("flipped bit in the first log entry", partial(flip_log_bit, entry=0)),
    "middle_entry": Fault("flipped bit in a middle log entry", partial(flip_log_bit, entry=150)),
    "last_entry": Fault("flipped bit in the last log entry", partial(flip_log_bit, entry=-1)),
    "snapshot_bit": Fault("flipped bit in the newest snapshot", flip_snapshot_bit),
    "no_snapshots": Fault("all snapshots missing", remove_snapshots),
    "empty_epoch": Fault("empty `currentEpoch`", empty_current_epoch),
    "old_image": Fault("old disk image", restore_image),
}
