"""Spring Cloud reads what `zooid register` writes, and both use the same instances."""

import re
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from clients.servers import standalone
from harness.server import INTEROP_OUT, QUICK
from tools.scripts.tool import Tool

CLASSES = ":".join(f"{INTEROP_OUT}/{part}" for part in ("spring/classes", "oracle/lib", "oracle/lib/*", "spring/lib/*"))
MANUAL = Path(__file__).parents[3] / "docs/reference/scripts.md"


@pytest.mark.java
def test_both_sides_use_the_same_instances(folder):
    with standalone(folder) as server, closing(Tool(server, Path(folder))) as tool:
        java = ["java", QUICK, "-Dzookeeper.log.level=ERROR", "-cp", CLASSES, "zooid.interop.SpringUser", server.connect_string]
        with subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as spring:

            def used_by_spring(status):
                print(status, file=spring.stdin, flush=True)
                return next(line for line in spring.stdout if line.startswith("uses")).split()[1:]

            assert used_by_spring("UP") == ["spring:80=null"]
            register = ["register", "/services/web", "--port=80"]
            for payload in '{"weight":3}', "v2":
                tool.run(*register, "--data", payload, "true", code=125)
                assert "Spring fails on any other payload" in tool.complaints
            suggested = tool.complaints[tool.complaints.index('{"@class"'):].strip()
            tool.start(*register, "--address=manual", "--data", re.search(r'^\{"@class".*', MANUAL.read_text(), re.MULTILINE)[0])
            tool.start(*register, "--address=message", "--data", suggested)
            tool.start(*register, "--address=plain")
            tool.run("wait", "--children=4", "/services/web")
            Path(folder, "t.j2").write_text('{% for one in services("/services/web") %}{{ one.address }}:{{ one.port }} {% endfor %}')
            for status, own in ("UP", ["spring:80=null"]), ("OUT_OF_SERVICE", []), ("up", ["spring:80=null"]):
                used = used_by_spring(status)
                assert used == ["manual:80=3", "message:80=null", "plain:80=null", *own]
                for listed in tool.run("members", "/services/web"), tool.run("config", "render", "t.j2"):
                    assert sorted(listed.split()) == [one.partition("=")[0] for one in used]
