"""The data API beside a real client, and beside its own OpenAPI document."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
import os
import subprocess
import sys
import threading
import urllib.parse
from contextlib import closing
from typing import Any

import pytest
from kazoo.security import make_acl, make_digest_acl

from harness import aged
from harness.ensemble import TICK_MS, Ensemble
from harness.expect import Failure, eventually, note, require, same
from harness.server import Server

from .servers import HERE, SETTINGS, audit_in_folder, kazoo, node, start_standalone, wait_for_http

OTHER = "example.com"
"""A name that is not the server's."""

EVERYBODY = {"scheme": "world", "id": "anyone", "permissions": "cdrwa"}


@pytest.fixture(scope="module")
def server(module_folder):
    return start_standalone(os.path.join(module_folder, "server"))


def basic(user: str) -> str:
    return "Basic " + base64.b64encode(user.encode()).decode()


def audited(server: Server, *words: str) -> None:
    """Until the audit log has a line with these words."""
    def has_it() -> bool:
        with open(os.path.join(server.folder, "audit.log")) as file:
            return any(all(word in line for word in words) for line in file)
    eventually(has_it, f"the audit log has {words}")


def test_names_and_data_round_trip(server: Server) -> None:
    """What one of both writes the other one reads, whatever the name and the bytes are."""
    client = kazoo(server)
    client.create("/names")
    for name in ("plain", "a%b", "..%2F", "%2e%2e", "why?", "#1", "two words", " ", "+", "ü", "日本", "☃", "<img onerror=x>",
                 '"', "a&b=c", "...", "..a"):
        path = "/names/" + name
        for data in (b"text \xc3\xbc", b"\x00\xff\xfe", b""):
            made = node(server, "POST", path, data)
            same(made.status, 201, f"creating {path!r}")
            same(made.json["path"], path)
            same(client.get(path)[0], data, path)
            got = server.request("GET", made.headers["Location"]).json
            told = got["data"].encode() if got["encoding"] == "utf-8" else base64.b64decode(got["data"])
            same(told, data, path)
            same(node(server, "GET", path, Accept="application/octet-stream").body, data)
            client.set(path, b"new")
            same(node(server, "GET", path).json["data"], "new")
            same(node(server, "HEAD", path).headers["ETag"], f'"1@{client.exists(path).czxid:#x}"')
            same(node(server, "DELETE", path).json, {"path": path, "deleted": 1})
            same(client.exists(path), None)
    client.stop()


def test_stat_and_conditional_writes(server: Server) -> None:
    """The state of a node is that of a client, and a version is a condition."""
    client = kazoo(server)
    client.create("/states", b"0")
    client.create("/states/child", ephemeral=True)
    stat = client.set("/states", b"1")
    got = node(server, "GET", "/states").json["stat"]
    same([int(got[name], 16) for name in ("czxid", "mzxid", "pzxid", "ephemeralOwner")],
         [stat.czxid, stat.mzxid, stat.pzxid, 0])
    same([got[name] for name in ("ctime", "mtime", "version", "cversion", "aversion", "dataLength", "numChildren")],
         [stat.ctime, stat.mtime, 1, 1, 0, 1, 1])
    owner = node(server, "GET", "/states/child").json["stat"]["ephemeralOwner"]
    same(int(owner, 16), client.client_id[0])
    wrong = node(server, "PUT", "/states", b"2", If_Match='"0"')
    same((wrong.status, wrong.json["code"], wrong.json["number"]), (412, "BadVersion", -103))
    same(node(server, "PUT", "/states", b"2", If_Match='"1"').headers["ETag"], f'"2@{stat.czxid:#x}"')
    same(node(server, "DELETE", "/states", If_Match='"1"').status, 412)
    same(node(server, "DELETE", "/states", If_Match='"2"').json["code"], "NotEmpty")
    client.stop()


def test_create_modes(server: Server) -> None:
    """Nodes of each kind, and no ephemeral ones."""
    client = kazoo(server)
    for kind, name in {"persistent": "persistent", "sequential": "persistent_sequential", "container": "container",
                       "ttl&ttl=10m": "persistent_with_ttl",
                       "sequential&ttl=10m": "persistent_sequential_with_ttl"}.items():
        made = node(server, "POST", "/kind-", b"x", "?mode=" + kind)
        same(made.status, 201, kind)
        path = made.json["path"]
        same(len(path), 16 if "sequential" in kind else 6, path)
        audited(server, "operation=create", f"znode={path}\t", f"znode_type={name}\t")
        client.delete(path)
    refused = node(server, "POST", "/kind", b"", "?mode=ephemeral")
    same(refused.status, 400)
    require("mode=ttl" in refused.json["detail"], refused.json)
    client.stop()


def test_children_are_paged(server: Server) -> None:
    client = kazoo(server)
    for number in range(25):
        client.create(f"/many/n-{number:02}", makepath=True)
    found, after = [], ""
    while after is not None:
        page = server.request("GET", f"/v1/children/many?limit=10&stat=true&after={after}").json
        same(page["total"], 25)
        same([child["stat"]["version"] for child in page["children"]], [0] * len(page["children"]))
        found += [child["name"] for child in page["children"]]
        after = page["next"]
    same(found, sorted(client.get_children("/many")))
    same(server.request("GET", "/v1/children/many?contains=N-1&limit=3").json["total"], 10)
    few = node(server, "DELETE", "/many", query="?recursive=true&limit=25")
    same((few.status, len(client.get_children("/many"))), (409, 25))
    same(node(server, "DELETE", "/many", query="?recursive=true&limit=26").json["deleted"], 26)
    same(client.exists("/many"), None)
    same("zookeeper" in [child["name"] for child in server.request("GET", "/v1/children").json["children"]], True)
    client.stop()


def test_a_page_of_a_large_directory_does_not_list_all_children(server: Server) -> None:
    client = kazoo(server)
    client.create("/large")
    names = [f"N-{hashlib.sha256(str(number).encode()).hexdigest()[:16]}" for number in range(20_000)]
    for start in range(0, len(names), 1000):
        transaction = client.transaction()
        for name in names[start : start + 1000]:
            transaction.create(f"/large/{name}")
        transaction.commit()
    client.stop()
    names.sort()

    def page(query: str) -> tuple[list[str], str | None, int]:
        reply = server.request("GET", f"/v1/children/large?{query}").json
        return [child["name"] for child in reply["children"]], reply["next"], reply["total"]

    def response_bytes() -> int:
        return int(server.request("GET", "/commands/monitor").json["response_bytes"])

    before = response_bytes()
    same(page("limit=100"), (names[:100], names[99], 20_000))
    listed = response_bytes() - before
    require(0 < listed < len("".join(names)) / 4, f"the page read {listed} bytes of replies")
    same(page("limit=2048"), (names[:2048], names[2047], 20_000))
    same(page(f"limit=10000&after={names[9999]}"), (names[10_000:], None, 20_000))
    found = [name for name in names if name.startswith(("N-f", "N-F"))]
    same(page(f"contains=n-F&limit=5&after={found[2]}"), (found[3:8], found[7], len(found)))


def test_acls_apply_and_are_audited(server: Server) -> None:
    """An ACL holds for both alike; the audit log names who asked."""
    client = kazoo(server)
    client.add_auth("digest", "ann:secret word")
    client.create("/private", b"x", acl=[make_digest_acl("ann", "secret word", all=True)])
    refused = node(server, "GET", "/private")
    same((refused.status, refused.json["code"]), (403, "NoAuth"))
    same(node(server, "GET", "/private", Authorization=basic("ann:wrong")).status, 403)
    ann = {"Authorization": basic("ann:secret word")}
    same(node(server, "GET", "/private", **ann).json["data"], "x")
    same(server.request("GET", "/v1/whoami", **ann).json["identities"][-1], {"scheme": "digest", "id": "ann"})
    got = server.request("GET", "/v1/acl/private", **ann).json
    same(got["acl"][0]["id"], client.get_acls("/private")[0][0].id.id)
    same(server.request("PUT", "/v1/acl/private", "[]", **ann).json["code"], "InvalidAcl")
    body = json.dumps({"acl": [*got["acl"], EVERYBODY | {"permissions": "r"}]})
    same(server.request("PUT", "/v1/acl/private", body, If_Match='"7"', **ann).status, 412)
    same(server.request("PUT", "/v1/acl/private", body, If_Match='"0"', **ann).json["aversion"], 1)
    same(client.get_acls("/private")[0][1], make_acl("world", "anyone", read=True))
    same(node(server, "GET", "/private").status, 200)
    same(node(server, "PUT", "/private", b"y").status, 403)
    same(node(server, "DELETE", "/private", **ann).status, 200)
    own = urllib.parse.quote(json.dumps([{"scheme": "auth", "id": "", "permissions": "cdrwa"}]))
    same(node(server, "POST", "/private", b"y", f"?acl={own}", **ann).status, 201)
    same(node(server, "GET", "/private").status, 403)
    same(node(server, "GET", "/private", **ann).json["data"], "y")
    same(node(server, "DELETE", "/private", **ann).status, 200)
    same(server.request("GET", "/v1/whoami", Authorization="Basic ???").status, 401)
    audited(server, "operation=delete", "znode=/private\t", "ann")
    client.stop()


def test_multi_is_atomic(server: Server) -> None:
    """All of several changes, or none."""
    client = kazoo(server)
    ops = [{"op": "create", "path": "/all", "data": "AP8=", "encoding": "base64"},
           {"op": "create", "path": "/all/n-", "mode": "sequential", "acl": [EVERYBODY]},
           {"op": "set", "path": "/all", "data": "x", "version": 0},
           {"op": "check", "path": "/all", "version": 1}]
    done = server.request("POST", "/v1/multi", json.dumps(ops))
    same(done.status, 200, str(done.body))
    same([result["path"] for result in done.json["results"]], ["/all", "/all/n-0000000000", "/all", "/all"])
    same(client.get("/all")[0], b"x")
    ops = [{"op": "delete", "path": "/all/n-0000000000"}, {"op": "delete", "path": "/all", "version": 7}]
    refused = server.request("POST", "/v1/multi", json.dumps(ops))
    same((refused.status, refused.json["code"], refused.json["operation"]), (412, "BadVersion", 2))
    same(client.get_children("/all"), ["n-0000000000"])
    client.stop()


def test_quotas_are_enforced(server: Server) -> None:
    client = kazoo(server)
    client.create("/zookeeper/quota/small/zookeeper_limits", b"count=-1,bytes=-1;byteHardLimit=5", makepath=True)
    client.create("/zookeeper/quota/small/zookeeper_stats", b"count=1,bytes=0")
    client.create("/small")
    same(node(server, "PUT", "/small", b"12345").status, 200)
    refused = node(server, "PUT", "/small", b"123456")
    same((refused.status, refused.json["code"]), (507, "QuotaExceeded"))
    client.stop()


def test_invalid_requests(server: Server) -> None:
    """Each gets its status, and an explanation in JSON."""
    same(node(server, "POST", "/there").status, 201)
    page = {"Origin": f"http://{OTHER}", "Host": f"{HERE}:{server.admin_port}"}
    bound = {"Host": OTHER, "Origin": f"http://{OTHER}"}
    for method, target, body, headers, status in [
        ("GET", "/v1/nodes/missing", None, {}, 404),
        ("PUT", "/v1/nodes/missing", b"", {}, 404),
        ("POST", "/v1/nodes/there", b"", {}, 409),
        ("POST", "/v1/nodes/missing/child", b"", {}, 404),
        ("GET", "/v1/nodes/a//b", None, {}, 400),
        ("GET", "/v1/nodes/a/", None, {}, 400),
        ("GET", "/v1/nodes/a/../b", None, {}, 400),
        ("GET", "/v1/nodes/%ff", None, {}, 400),
        ("GET", "/v1/nodes/a%00", None, {}, 400),
        ("GET", "/v1/nodes/%F0%9F%98%80", None, {}, 400),
        ("GET", "/v1/nodes/there?wiat=3", None, {}, 400),
        ("GET", "/v1/nodes/there?wait=x", None, {}, 400),
        ("PUT", "/v1/nodes/there", b"", {"If-Match": "three"}, 400),
        ("PUT", "/v1/nodes/there", b"x" * (2 << 20), {}, 413),
        ("DELETE", "/v1/nodes/there?limit=3", None, {}, 400),
        ("PATCH", "/v1/nodes/there", b"", {}, 405),
        ("POST", "/v1/multi", b"{", {}, 400),
        ("POST", "/v1/multi", b'[{"op":"set","path":"/there","verison":1}]', {}, 400),
        ("POST", "/v1/multi", b'[{"op":"set","path":"/there","version":0}]', {}, 400),
        ("POST", "/v1/nodes/mine?acl=world", b"", {}, 400),
        ("PUT", "/v1/acl/there", b'{"acl":[{"scheme":"world","id":"anyone","permissions":"x"}]}', {}, 400),
        ("GET", "/v1/other", None, {}, 404),
        ("DELETE", "/v1/nodes/there", None, page, 403),
        ("GET", "/v1/nodes/there", None, page, 403),
        ("GET", "/v1/nodes/there", None, bound, 403),
        ("GET", "/v1/nodes/there", None, {"X-Forwarded-For": "10.0.0.7"}, 403),
        ("GET", "/v1/nodes/there", None, {"X-Real-IP": "10.0.0.7"}, 403),
        ("GET", "/v1/nodes/there", None, {}, 200),
    ]:
        reply = server.request(method, target, body, **headers)
        same(reply.status, status, f"{method} {target} {headers}")
        if status != 200:
            same(reply.headers["Content-Type"], "application/problem+json", target)
            same(reply.json["status"], status)


def watches(server: Server) -> int:
    return int(server.request("GET", "/commands/monitor").json["watch_count"])


def test_long_polls(server: Server) -> None:
    """A request waits for a change; one whose client has gone leaves no watch."""
    client = kazoo(server)
    got: list[object] = []

    def poll(path: str, query: str) -> threading.Thread:
        thread = threading.Thread(target=lambda: got.append(node(server, "GET", path, query=query).json["data"]))
        thread.start()
        return thread
    thread = poll("/later", "?wait=-1&timeout=1m")
    eventually(lambda: watches(server) == 1, "somebody waits")
    client.create("/later", b"0")
    thread.join()
    thread = poll("/later", "?wait=0")
    eventually(lambda: watches(server) == 1, "somebody waits")
    client.set("/later", b"1")
    thread.join()
    same(node(server, "GET", "/later", query="?wait=1&timeout=1ms").status, 200)
    # Another node at the same path has the version of the one before.
    for number in range(2):
        client.delete("/later")
        client.create("/later", b"first")
        eventually(lambda: watches(server) == 0, "nobody waits")
        version = "0" if number else node(server, "GET", "/later").json["stat"]["mzxid"]
        thread = poll("/later", f"?wait={version}&timeout=1m")
        eventually(lambda: watches(server) == 1, "somebody waits")
        with client.transaction() as change:
            change.delete("/later")
            change.create("/later", b"other")
        thread.join()
    client.set("/later", b"1")
    same(got, ["0", "1", "other", "other"])
    for accept in ("application/json", "text/event-stream"):
        gone = http.client.HTTPConnection(HERE, server.admin_port)
        gone.request("GET", "/v1/nodes/later?wait=1&timeout=10m", headers={"Accept": accept})
        eventually(lambda: watches(server) == 1, "somebody waits")
        gone.close()
        if gone.sock:
            gone.sock.close()
        eventually(lambda: watches(server) == 0, f"no watch is left ({accept})")
    client.stop()


def test_node_event_stream(server: Server) -> None:
    """A stream has the state now and each one after it."""
    client = kazoo(server)
    stream = http.client.HTTPConnection(HERE, server.admin_port, timeout=60)
    stream.request("GET", "/v1/nodes/told", headers={"Accept": "text/event-stream"})
    reply = stream.getresponse()

    def event() -> tuple[str, object]:
        lines = dict(line.split(": ", 1) for line in iter(lambda: reply.readline().decode().rstrip("\n"), ""))
        return lines["event"], json.loads(lines["data"]).get("data")
    same(event(), ("missing", None))
    client.create("/told", b"0")
    same(event(), ("node", "0"))
    client.set("/told", b"1")
    same(event(), ("node", "1"))
    client.delete("/told")
    same(event(), ("missing", None))
    reply.close()
    stream.close()
    client.stop()


def streamed(server: Server, query: str, count: int, source: str = HERE, **headers: str) -> list[dict[str, Any]]:
    """The first changes of a stream."""
    with closing(http.client.HTTPConnection(HERE, server.admin_port, 60, (source, 0))) as stream:
        stream.request("GET", "/v1/changes?" + query, headers={name.replace("_", "-"): value for name, value in headers.items()})
        with stream.getresponse() as reply:
            same(reply.status, 200, query)
            found: list[dict[str, Any]] = []
            while len(found) < count:
                lines = dict(line.split(": ", 1) for line in iter(lambda: reply.readline().decode().rstrip("\n"), ""))
                require(lines, f"the stream has ended after {found}")
                if "event" not in lines:
                    found.append(json.loads(lines["data"]))
            return found


def test_change_stream(server: Server) -> None:
    """Data in full, as a hash or not at all; a reader that comes back goes on after its last event."""
    client = kazoo(server)
    values = [b"\x00\xff", b"text", b"", None]
    client.create("/streamed", values[0])
    query = f"prefix=/streamed&from={client.exists('/streamed').czxid - 1:#x}"
    with client.transaction() as change:
        for value in values[1:3]:
            change.set_data("/streamed", value)
    client.set("/streamed", values[3])
    client.stop()
    full, hashed, bare = (streamed(server, f"{query}&data={data}", 4) for data in ("full", "hash", "none"))
    same([(one.pop("data"), one.pop("encoding", None)) for one in full], [("AP8=", "base64"), ("text", "utf-8"), ("", "utf-8"), (None, None)])
    same([one.pop("sha256") for one in hashed], [None if value is None else hashlib.sha256(value).hexdigest() for value in values])
    same((full, hashed), (bare, bare), "all but the data")
    for at in range(3):
        same(streamed(server, query + "&data=none", 3 - at, Last_Event_ID=bare[at]["id"]), bare[at + 1:], f"after {bare[at]['id']}")
    same(server.request("GET", "/v1/changes?data=some").status, 400)
    same(server.request("GET", "/v1/changes?from=now", Last_Event_ID="0xg").status, 400)


def test_access_by_source_address(folder: str) -> None:
    """Who gets an answer. For a server only 127.0.0.1 and ::1 are its own machine, so 127.0.0.2 stands for another one."""
    for word, statuses in (("local", (200, 403)), ("all", (200, 200)), ("none", (403, 403))):
        server = start_standalone(os.path.join(folder, word), {} if word == "local" else {"api.access": word})
        try:
            for peer, status in zip((HERE, "127.0.0.2"), statuses):
                who = f"{peer} with api.access={word}"
                for target in ("/v1/nodes", "/v1/children", "/v1/sessions", "/v1/links"):
                    same(server.request("GET", target, source=peer).status, status, f"{target} for {who}")
                same(node(server, "PUT", "/", b"x", source=peer).status, status, f"a write of {who}")
                if status == 200:
                    same(streamed(server, "from=oldest", 1, peer)[0]["data"], "x", f"changes for {who}")
                    same(server.request("GET", "/v1/nodes", Origin=f"http://{OTHER}", source=peer).status, 403, f"a foreign page at {who}")
                else:
                    require("api.access" in server.request("GET", "/v1/changes", source=peer).json["detail"], f"the reason for {who}")
                same(server.request("GET", "/readyz", source=peer).status, 200, f"a probe of {who}")
        finally:
            server.kill()


def test_requests_share_a_session(folder: str) -> None:
    """Reads write no transactions: requests of a user share a session."""
    # On the shared server, an idle session of another test could close in between.
    server = start_standalone(folder)
    first = node(server, "GET", "/").json
    same(first["path"], "/")
    client = kazoo(server)
    client.get("/")
    before = client.last_zxid
    for _ in range(50):
        node(server, "GET", "/")
    client.get("/")
    same(client.last_zxid, before)
    client.stop()


def test_responses_match_the_openapi_document(server: Server, sampled: bool) -> None:
    """schemathesis asks what the document says, and compares the answers with it."""
    tool = os.path.join(os.path.dirname(sys.executable), "schemathesis")
    amount = ["--phases=fuzzing", "--max-examples=3"] if sampled else ["--phases=coverage,fuzzing", "--max-examples=15"]
    # Whether a valid request succeeds depends on the tree, so a refusal is fine. A stream of changes has no end.
    command = [tool, "run", f"http://{HERE}:{server.admin_port}/v1/openapi.json", "--seed=1", *amount, "--no-color",
               "--request-timeout=20", "--continue-on-failure", "--warnings=off",
               "--exclude-checks=positive_data_acceptance", "--exclude-path=/v1/changes",
               "--suppress-health-check=all", "--generation-database=none"]
    done = subprocess.run(command, cwd=server.folder, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode != 0:
        print(done.stdout, file=sys.stderr)
        raise Failure("schemathesis found differences: see the log")
    note(done.stdout.strip().splitlines()[-1].strip("= "))


def test_ensemble_reads_its_writes_and_reports_quorum_loss(folder: str) -> None:
    """What is written at one member is read there at once; without a quorum a request ends with 503."""
    def setup(member: Server) -> None:
        member.client_port_in_line = True
        audit_in_folder(member)
    settings = {**SETTINGS, "tickTime": TICK_MS, "4lw.commands.whitelist": "srvr,mntr"}
    with Ensemble("zzz", folder, settings, setup=setup, admin=True) as ensemble:
        three = ensemble.members
        for member in three:
            wait_for_http(member)
        for number in range(30):
            member = three[number % 3]
            same(node(member, "POST", f"/m{number}", str(number)).status, 201)
            same(node(member, "GET", f"/m{number}").json["data"], str(number))
        for member in three[1:]:
            member.kill()
        eventually(lambda: node(three[0], "GET", "/m0").status == 503, "a member without a quorum says so")
        refused = node(three[0], "PUT", "/m0", b"x")
        same((refused.status, refused.headers["Retry-After"]), (503, "1"))


def test_conditions_and_long_polls_take_wrapped_versions(folder):
    server = Server(folder, admin=True)
    aged.write_aged(server.data, epochs=1)
    with server:
        wait_for_http(server)
        for path in ("/app/hot", "/app/hotter"):
            for number in range(aged.ROUNDS):
                version = aged.version_after(aged.VERSIONED[path].version, number)
                for stale in {aged.wrapped(version - 1), -1, -(2**31)} - {version}:
                    same(node(server, "PUT", path, b"lost", If_Match=f'"{stale}"').status, 412, f"{stale} at {version}")
                same(node(server, "PUT", path, b"new", If_Match=f'"{version}"').status, 200, f"a write at {version}")
                reply = server.request("GET", f"/v1/nodes{path}?wait={version}&timeout=600")
                same(reply.json["stat"]["version"], aged.version_after(version, 1), "the long poll")
