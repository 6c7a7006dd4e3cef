"""The short commands in pipelines and scripts."""

import json

from harness.expect import DEADLINE_S, require, same
from harness.pool import pooled

from .tool import Tool, also_on_java


@pooled
def test_names_are_listed_one_per_line(tool: Tool) -> None:
    for name in ("c", "a, b"):
        tool.run("create", "-p", f"/lines/{name}")
    same(tool.run("ls", "-1", "/lines"), "a, b\nc\n")
    same(tool.run("ls", "-1", "/lines/c"), "")
    same(tool.run("ls", "/lines"), "[a, b, c]\n")


@pooled
def test_only_listings_accept_a_trailing_slash(tool: Tool) -> None:
    tool.run("create", "-p", "/slash/a")
    for words in (["rm", "-rf", "/slash/"], ["set", "/slash/", "x"], ["get", "/slash/"], ["cli", "ls", "/slash/"]):
        tool.run(*words, code=1)
    for command in ("ls", "tree", "du"):
        same(tool.run(command, "/slash/"), tool.run(command, "/slash"))


@pooled
def test_du_takes_a_path(tool: Tool) -> None:
    tool.run("create", "-p", "/usage/a")
    server = tool.server.connect_string
    for words in (["/usage"], [server, "/usage"], [server, "--path", "/usage"], ["/usage", "--server", server], [f"{server}/usage"]):
        same(json.loads(tool.run("du", "--json", *words))["nodes"], 2, words)
    for words in (["/usage", "/other"], ["/usage", "--path", "/other"], [server, server], [server, "--file", "data"]):
        tool.run("du", *words, code=2)


@also_on_java
@pooled
def test_bytes_round_trip(tool: Tool) -> None:
    for version, data in enumerate([bytes(range(256)), b"", b"line\n"]):
        reply = tool.run("set", "--create", "--json", "/raw/new/node", "--file", "-", give=data)
        same(json.loads(reply)["stat"]["version"], version)
        same(tool.start("get", "--raw", "/raw/new/node").communicate(timeout=DEADLINE_S), (data, b""))
    tool.run("create", "/raw/null")
    same((tool.run("get", "--raw", "/raw/null"), tool.run("get", "/raw/null")), ("", "null\n"))
    tool.run("set", "/raw/null", "-1")
    same(tool.run("get", "--raw", "/raw/null"), "-1")
    tool.run("set", "/raw/missing", "x", code=1)
    for words in (["get", "--raw", "-s", "/raw"], ["set", "--create", "-v", "0", "/raw/missing", "x"]):
        tool.run(*words, code=1)
        require("cannot be combined" in tool.complaints, tool.complaints)


@pooled
def test_a_mistaken_timeout_names_the_option_that_ends_the_wait(tool: Tool) -> None:
    tool.run("barrier", "close", "/mistaken")
    warning = tool.start("barrier", "wait", "/mistaken", "--timeout", "1500ms").stderr.readline().decode()
    tool.run("barrier", "wait", "/mistaken", *warning.split("`")[1].split(), code=1)
