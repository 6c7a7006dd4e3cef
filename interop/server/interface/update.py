"""Rewrites unreleased.txt with the public Rust items that no release has. It never changes released/.

    interop/run interface update
"""

import sys
import tempfile
from pathlib import Path

from harness.expect import Failure

from .rust_api import Workspace

if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="zooid-interface-") as folder:
        try:
            print(Workspace(Path(folder)).update())
        except Failure as error:
            sys.exit(str(error))
