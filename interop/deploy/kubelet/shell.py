"""`interop/run kubelet shell [COMMAND...]` starts the node, and runs a shell or a command with `helm` and `kubectl`."""

import subprocess
import sys
import tempfile

from harness import namespaces
from harness.expect import note

from .node import running

if __name__ == "__main__":
    namespaces.enter()
    with tempfile.TemporaryDirectory(prefix="zooid-kubelet-") as folder, running(folder) as node:
        note(f"the node has the images {', '.join('zooid:' + tag for tag in node.images)}, and its logs and volumes are in {folder}")
        sys.exit(subprocess.call(sys.argv[1:] or ["bash"]))
