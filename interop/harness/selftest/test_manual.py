"""A guide fails if its commands do anything other than the page shows."""

import subprocess

import pytest

from harness import manual
from harness.expect import Failure

PAGE = """# Title

1. A step:

   ```console
   $ list
   ...
   3 of 3 up, session 0x1
   zk1# close 0x1
   ```
"""


def follow(tmp_path, output, code=0, last="close"):
    calls = []

    def shell(command, host, input):
        calls.append((host, command))
        return subprocess.CompletedProcess(command, code, output if command == "list" else "")

    (tmp_path / "page.md").write_text(PAGE)
    with manual.Guide(str(tmp_path / "page.md"), shell) as guide:
        guide.run(last)
    return calls


def test_identifiers_pass_from_output_to_commands(tmp_path):
    assert follow(tmp_path, "title\n3 of 3   up,\n  session 0xab\n") == [(None, "list"), ("zk1", "close 0xab")]


@pytest.mark.parametrize("output", ["", "2 of 3 up, session 0x1", "13 of 3 up, session 0x1", "3 of 3 up, session 0x1\nerror"])
def test_other_output_fails(tmp_path, output):
    pytest.raises(Failure, follow, tmp_path, output)


@pytest.mark.parametrize("options", [{"code": 1}, {"last": "list"}, {"last": "missing"}])
def test_exit_codes_and_omitted_steps_fail(tmp_path, options):
    pytest.raises(Failure, follow, tmp_path, "3 of 3 up, session 0x1", **options)
