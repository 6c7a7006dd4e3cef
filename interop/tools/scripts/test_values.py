"""Every command that prints, passes or stores a value leaves its bytes unchanged."""

import base64
import json
import os
import random
import struct

import pytest

from harness.server import ZOOID

# Java's shell keeps these in a word, and a name may have them.
LETTERS = ["\u00a0", "\u3000", "\u2028", "é", "東", "%20", "$HOME", "{{", "\\", "*", "@", "1.10", "null", "false"]
TEXTS = ["1.10", "1234e56", "123456789012345678901234", "-0", " 1", "1\n", '{"a": 1.50,\n"b": 1e999}', "\U0001f600\t\r\n", "a'b\"c"]


def decoded(record, key="data"):
    return base64.b64decode(record[key]) if record.get("encoding") == "base64" else record[key].encode()


def output(tool, *words, give=b""):
    process = tool.start(*words, stdin=-1)
    out, err = process.communicate(give)
    assert process.returncode == 0, (words, err)
    return out


def exact(text):
    return json.loads(text, parse_float=lambda it: ("number", it), parse_int=lambda it: ("number", it))


def test_random_bytes_and_names(tool, seed, rounds):
    dice = random.Random(seed)
    for number in range(rounds or 6):
        name = "".join(dice.choices(LETTERS, k=4))
        value = dice.randbytes(dice.choice([1, 40, 70_000])) if number % 2 else "".join(dice.choices(LETTERS + TEXTS, k=5)).encode()
        path = f"/values/{number}/{name}"
        output(tool, "cli", give=f"create -p {path} {name}\n".encode())
        assert output(tool, "get", "--raw", path) == name.encode()
        output(tool, "set", path, "--file", "-", give=value)
        assert output(tool, "get", "--raw", path) == value
        for line in output(tool, "get", "--json", path), output(tool, "cli", "export", path).splitlines()[0]:
            record = json.loads(line)
            assert (base64.b64decode(record["base64"]) if "base64" in record else record["text"].encode()) == value
        (member,) = json.loads(output(tool, "members", "--json", f"/values/{number}"))
        assert (member["id"], decoded(member)) == (name, value)
        event = json.loads(tool.start("watch", "--json", path).stdout.readline())
        assert (event["path"], decoded(event)) == (path, value)
        assert tool.start("watch", path, "--exec", "cat").stdout.read(len(value)) == value
        output(tool, "queue", "put", f"{path}/queue", give=value)
        assert output(tool, "queue", "take", f"{path}/queue", "--exec", "cat") == value
        output(tool, "create", "-p", f"{path}/lock/lock-0000000001", "--file", "-", give=value)
        assert decoded(tool.line(f"{path}/lock")[0], "id") == value
        (tool.folder / "t.j2").write_text('{{ base64(env("NODE")) }}' + ("" if number % 2 else ' {{ get(env("NODE")) }}'))
        tool.environment["NODE"] = path
        assert output(tool, "config", "render", "t.j2") == base64.b64encode(value) + (b"" if number % 2 else b" " + value)


@pytest.mark.parametrize("text", TEXTS)
def test_a_payload_is_stored_and_listed_as_it_was_given(tool, text):
    words = ["register", "/payloads/web", "--port=80", f"--data={text}", "--", ZOOID, "members", "--json", "/payloads/web"]
    (member,) = exact(tool.run(*words))
    is_json = text[0] in "{-1" and text != "1\n"
    assert member["service"]["payload"] == exact(member["data"])["payload"] == (exact(text) if is_json else text)


@pytest.mark.parametrize("attribute", ["access", "default"])
def test_a_rendered_file_keeps_its_posix_acl(tool, attribute):
    out = tool.folder / "out"
    out.touch(0o640)
    (tool.folder / "t.j2").write_text("secret")
    entries = [(1, 6, -1), (2, 4, os.getuid()), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(out if attribute == "access" else tool.folder, f"system.posix_acl_{attribute}", acl)

    def state():
        return out.stat().st_mode, {name: os.getxattr(out, name) for name in os.listxattr(out)}

    before = state()
    tool.run("config", "render", "t.j2", "-o", "out", "--once")
    assert (out.read_text(), state()) == ("secret", before)
