"""Runs crates/sim/examples/simulator."""

import re
import subprocess

from harness.expect import require
from harness.server import INTEROP_OUT


def simulate(*arguments: object) -> None:
    """Relays the simulator's output, which says how to repeat a failure. Fails unless it checked something."""
    command = [f"{INTEROP_OUT}/simulation/simulator", *map(str, arguments)]
    line = ""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stdout or ():
                print(line, end="", flush=True)
            code = process.wait()
        finally:
            process.kill()
    passed = re.fullmatch(r"[1-9]\d* passed, 0 failed\n", line)
    require(code == 0 and passed, f"{' '.join(command)} exited with {code}: {line}")
