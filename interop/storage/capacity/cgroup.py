"""Memory limits that the kernel enforces, in children of the test's own cgroup."""

import re
import tempfile
from pathlib import Path


def own_cgroup() -> Path | None:
    """Returns `None` if its children cannot have a memory limit, which is usual with cgroup v2."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        mount = Path("/sys/fs/cgroup/memory")
        own = mount / groups["memory"].lstrip("/")
        return own if own.is_dir() else None
    # In CI, the processes have moved to `/job`, so that its parent can delegate the controllers.
    control = Path(f"/sys/fs/cgroup{groups[''].removesuffix('/job')}/cgroup.subtree_control")
    return control.parent if control.exists() and "memory" in control.read_text() else None


class MemoryLimit:
    def __init__(self, parent: Path, limit_bytes: int) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="zooid-", dir=parent))
        self.is_v2 = (self.path / "memory.max").exists()
        (self.path / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")).write_text(str(limit_bytes))
        if (swap := self.path / ("memory.swap.max" if self.is_v2 else "memory.swappiness")).exists():
            swap.write_text("0")
        self.prefix = ["sh", "-c", 'echo 0 > "$0" && exec "$@"', str(self.path / "cgroup.procs")]

    def remove(self) -> None:
        """Fails if the kernel has killed a process for its memory."""
        events = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text()
        self.path.rmdir()
        assert re.search(r"^oom_kill 0$", events, re.MULTILINE), f"the kernel killed a member: {events}"
