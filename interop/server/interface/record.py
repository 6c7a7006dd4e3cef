"""Adds the interface of this build to released/. Run it for each release.

    interop/run interface record [AREA...]

An area, such as `metrics`, is the name of a file there. The default is all areas.
"""

import sys
import tempfile
from pathlib import Path

from harness.process import kill_all

from .areas import areas


def main(names: list[str]) -> None:
    with tempfile.TemporaryDirectory(prefix="zooid-interface-") as folder:
        known = {area.name: area for area in areas(Path(folder))}
        if unknown := set(names) - known.keys():
            sys.exit(f"unknown areas: {', '.join(sorted(unknown))}. Choose from {', '.join(known)}")
        try:
            for name in names or known:
                print(f"{name}: {known[name].record()}", flush=True)
        finally:
            kill_all()


if __name__ == "__main__":
    main(sys.argv[1:])
