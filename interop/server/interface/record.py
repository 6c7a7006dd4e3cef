"""Adds the interface of this build to released/. Run it for each release.

    interop/run interface record [PREFIX...]

A prefix such as `rust` or `rust/zooid_client` selects the files whose names start with it.
"""

import sys
import tempfile
from pathlib import Path

from harness.process import kill_all

from .areas import areas
from .rust_api import Workspace


def main(prefixes: list[str]) -> None:
    with tempfile.TemporaryDirectory(prefix="zooid-interface-") as folder:
        known = areas(Path(folder), Workspace(Path(folder)), is_recording=True)
        try:
            for prefix in prefixes or [""]:
                selected = [area for area in known if area.name.startswith(prefix)]
                if not selected:
                    sys.exit(f"no area starts with {prefix!r}")
                for area in selected:
                    print(f"{area.name}: {area.record()}", flush=True)
        finally:
            kill_all()


if __name__ == "__main__":
    main(sys.argv[1:])
