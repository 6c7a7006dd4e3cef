"""Creates LIB.jsa, the class data archive of the Apache ZooKeeper in a directory: `archive.py LIB`.

It halves the cost of starting a server. A JVM ignores it unless its class path begins with `LIB/*`."""

import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from harness.expect import require
from harness.server import Server


def archive(lib: str, folder: str) -> None:
    """Includes the classes that a member loads until it leads, and all of ZooKeeper's own."""
    Path(f"{lib}.jsa").unlink(missing_ok=True)
    classes = Path(folder, "classes")
    settings = {"initLimit": 10, "syncLimit": 10, "standaloneEnabled": "false"}
    member = Server(folder, "j", settings, sid=1, flags=[f"-XX:DumpLoadedClassList={classes}"])
    member.library = lib
    try:
        member.start([member]).wait_ready().stop()
    finally:
        member.kill()
    with classes.open("a") as file:
        for path in Path(lib).glob("zookeeper-*.jar"):
            with zipfile.ZipFile(path) as jar:
                file.writelines(name.removesuffix(".class") + "\n" for name in jar.namelist() if name.endswith(".class"))
    options = ["-Xshare:dump", f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={lib}.jsa"]
    done = subprocess.run(["java", *options, "-cp", f"{lib}/*"], capture_output=True, text=True)
    require(done.returncode == 0, done.stdout + done.stderr)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        archive(sys.argv[1], work)
