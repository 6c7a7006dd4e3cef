"""The HTTP port for operators: every command on every kind of server, compared with Apache ZooKeeper's, and bad requests."""

import socket

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, Failure, eventually, free_port, note, require, same
from harness.plugin import zooid_only
from harness.server import AGAINST_JAVA, KIND, HttpReply, Server

from .compare import Reviewed, compare
from .ensembles import PROMETHEUS, ROLES, Kinds, command, http, masks, prepare, role_of, standalone

pytestmark = pytest.mark.java

NAMES = {
    "configuration": ("conf", "config"),
    "connections": ("cons",),
    "dirs": (),
    "dump": (),
    "environment": ("env", "envi"),
    "get_trace_mask": ("gtmk",),
    "hash": (),
    "initial_configuration": ("icfg",),
    "is_read_only": ("isro",),
    "last_snapshot": ("lsnp",),
    "leader": ("lead",),
    "observers": ("obsr",),
    "ruok": (),
    "server_stats": ("srvr",),
    "set_trace_mask": ("stmk",),
    "set_trace_mask?traceMask=x": (),
    "set_trace_mask?traceMask=306": (),
    "stats": ("stat",),
    "system_properties": ("sysp",),
    "voting_view": (),
    "watch_summary": ("wchs",),
    "watches": ("wchc",),
    "watches_by_path": ("wchp",),
    "zabstate": (),
}
"""What only looks, with its other names. `metrics` compares `monitor`."""

RESETS = {"connection_stat_reset": "crst", "observer_connection_stat_reset": "orst", "stat_reset": "srst"}

OTHER = "example.com"
"""A name that is not the server's."""

COUNTED = "counts and times differ from run to run"

REVIEWED = Reviewed(
    ("value", r"connections\.\d+\.(outstanding|packets|established|last|min|avg|max|interest)_?.*", COUNTED),
    ("value", r"(server_stats|client_response|proposal_stats)\..*", COUNTED),
    ("value", r"data(dir|_dir)_size|logdir_size|timestamp|zxid|last_zxid|zab_counter|node_count", COUNTED),
    ("value", r"observers\.\d+\..*", COUNTED),
    ("other", r"observers\.\d+\.remote_socket_address", "ports"),
    ("java", r"expiry_time_to_session_ids\.\d+(\.\d+)?", "sessions end at times that differ, and Java shows empty ones"),
    ("tested", r"expiry_time_to_session_ids\.\d+(\.\d+)?", "the same"),
    ("other", r"zookeeper\.server\.\d", "ports"),
    ("other", r"host\.name", "Java asks for the name of an address, and Zooid for that of the machine"),
    ("other", r"java\..*|os\.memory\..*|user\..*", "there is no Java virtual machine"),
    ("java", r"(java|sun|jdk|jetty|native|file|stdin|stdout|stderr|user|logback|audit|os)\..*", "properties of the Java virtual machine"),
    ("tested", r"jvm\.memory\..*", "the names of 3.10"),
    ("tested", r"initial_configuration\..*", "Java shows null on members"),
    ("java", r"initial_configuration", "the same"),
    ("value", r"initial_configuration\..*", "folders"),
)


def content(reply: HttpReply) -> object:
    """Sorts the watched paths of each session, which Java lists in the order of a hash table."""
    found = reply.json
    for paths in found.get("session_id_to_watched_paths", {}).values():
        paths.sort()
    return found


@pytest.mark.parametrize("role", ROLES)
def test_commands(kinds: Kinds, role: str) -> None:
    java, tested = kinds.pair(role)
    equal, found = 0, []
    for name in NAMES:
        replies = [http(server, "/commands/" + name) for server in (java, tested)]
        same([reply.status for reply in replies], [200, 200])
        same(replies[1].headers["content-type"], replies[0].headers["content-type"])
        try:
            equal += compare(*map(content, replies), REVIEWED, (kinds.java.masks(), kinds.tested.masks()))
        except Exception as error:
            found.append(f"{name}: {error}")
    require(not found, lambda: " | ".join(found))
    note(f"{equal} equal values")


@pytest.mark.parametrize("role", ROLES)
def test_aliases_and_resets(kinds: Kinds, role: str) -> None:
    """Whatever a command is called, its reply has the first name."""
    java, tested = kinds.pair(role)
    for name, others in NAMES.items():
        for other in others:
            same([command(server, other)["command"] for server in (java, tested)], [name, name])
    for name, other in RESETS.items():
        for own in (name, other):
            replies = [http(server, "/commands/" + own).text for server in (java, tested)]
            same(replies[1], replies[0])


@pytest.mark.parametrize("role", ROLES)
def test_error_statuses(kinds: Kinds, role: str) -> None:
    """Requests that both answer in the same words."""
    java, tested = kinds.pair(role)
    asked: tuple[tuple[str, str, dict[str, str]], ...] = (
        ("GET", "nope", {}), ("GET", "ruok/", {}), ("GET", "a%20b", {}), ("POST", "nope", {}), ("GET", "Ruok", {}),
        ("GET", "snapshot", {}), ("GET", "restore", {}), ("POST", "restore", {}),
        ("GET", "snap", {"Authorization": "nobody x"}), ("GET", "snap", {"Authorization": "digest a:b c"}),
        ("GET", "snap", {"Authorization": "Digest a:b"}), ("GET", "snap", {"Authorization": "digest"}),
        ("GET", "snap", {"Authorization": "x509"}), ("GET", "snap?streaming=false", {"Authorization": "digest a:b"}),
    )
    for method, name, headers in asked:
        replies = [http(server, "/commands/" + name, method, **headers) for server in (java, tested)]
        of_java, own = [(reply.status, reply.text) for reply in replies]
        require(own == of_java, lambda m=method, n=name, h=headers, o=own, j=of_java: f"{m} {n} {h}: {o}, Java {j}")
    for path in ("/commands", "/commands/"):
        same([link(http(server, path)) for server in (java, tested)], [link(http(java, "/commands"))] * 2)


def test_commands_without_a_quorum(folder: str) -> None:
    """One of two voters, whose other one never starts."""
    pairs = [Ensemble(kind * 2, f"{folder}/{name}", setup=prepare) for name, kind in (("java", "j"), ("tested", KIND))]
    alone = [pair.members[0].start(pair.members) for pair in pairs]
    java, tested = alone
    for server in alone:
        eventually(lambda s=server: answers(s), server.log_tail)
    for name in [*NAMES, *RESETS, "nope", "snapshot", "restore"]:
        replies = [http(server, "/commands/" + name) for server in alone]
        if replies[0].json["error"]:
            same(replies[1].text, replies[0].text)
        else:
            compare(replies[0].json, replies[1].json, REVIEWED, (masks(java), masks(tested)))
    if not AGAINST_JAVA:
        # Java answers with a stack trace.
        same(command(tested, "monitor")["error"], "This ZooKeeper instance is not currently serving requests")
        same([http(tested, path).status for path in ("/livez", "/readyz", "/stopz")], [200, 503, 503])
    for server in alone:
        server.kill()


def answers(server: Server) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", server.admin_port)):
            return True
    except OSError:
        return False


def link(reply: HttpReply) -> list[str]:
    """Omits the command that is new in 3.10."""
    shed = '<a href="/commands/shed_connections">shed_connections</a>\n<br/>\n'
    return [reply.text.replace(shed, ""), str(reply.status)]


@zooid_only
@pytest.mark.parametrize("role", ROLES)
def test_probes(kinds: Kinds, role: str) -> None:
    _, server = kinds.pair(role)
    same(http(server, "/livez").status, 200)
    same(http(server, "/readyz").status, 200)
    reply = http(server, "/stopz")
    # Of two voters neither may stop.
    same((role_of(server), reply.status), (role_of(server), 200 if role_of(server) == "observer" else 503))


@zooid_only
def test_cross_origin_requests_and_wrong_methods(kinds: Kinds) -> None:
    server = kinds.tested.lone
    own = f"127.0.0.1:{server.admin_port}"
    asked: tuple[tuple[int, str, str, dict[str, str]], ...] = (
        (405, "PUT", "/commands/ruok", {}), (405, "POST", "/commands/ruok", {}), (404, "GET", "/nothing", {}),
        (200, "OPTIONS", "/commands/ruok", {}),
        (403, "GET", "/commands/srst", {"Origin": "http://" + OTHER}),
        (403, "GET", "/commands/srst", {"Referer": f"http://{OTHER}/page"}),
        (403, "GET", "/commands/srst", {"Sec_Fetch_Site": "cross-site"}),
        (403, "GET", "/commands/srst", {"Host": OTHER, "Accept_Language": "en"}),
        (403, "POST", "/commands/restore", {"Origin": "null"}),
        (403, "GET", "/commands/srst", {"Accept_Language": "en"}),
        (200, "GET", "/commands/srst", {"Origin": "http://" + own, "Accept_Language": "en"}),
        (200, "GET", "/commands/srst", {"Host": "example.org"}),
    )
    for status, method, path, headers in asked:
        reply = http(server, path, method, **headers)
        require(reply.status == status, lambda r=reply, m=method, p=path, h=headers: f"{m} {p} {h}: {r.status} {r.text}")
    reply = http(server, "/commands/ruok", "POST", b"x" * 100_000)
    same(reply.status, 405)


@zooid_only
def test_slow_clients_do_not_block_others(kinds: Kinds) -> None:
    """Many connections that ask and read nothing, or begin a request and say no more."""
    server = kinds.tested.lone
    lazy = [socket.create_connection(("127.0.0.1", server.admin_port)) for _ in range(50)]
    for number, each in enumerate(lazy):
        each.sendall(b"GET /commands/mntr HTTP/1.1\r\n" + (b"Host: a\r\n\r\n" if number % 2 else b""))
    same(command(server, "ruok")["error"], None)
    same(server.word("ruok"), "imok")
    for each in lazy:
        each.close()


@zooid_only
def test_log_level(kinds: Kinds) -> None:
    """Who may take snapshots changes which lines the log has, and sees them at once."""
    server = kinds.tested.lone

    def put(text: str, **headers: str) -> tuple[int, str]:
        reply = http(server, "/loglevel", "POST", text.encode(), **headers)
        return reply.status, reply.text
    user = {"Authorization": "digest a:b"}
    same(put("debug")[0], 401)
    same(put("loud", **user)[0], 400)
    same(put("debug", **user), (200, "debug\n"))
    server.word("ruok")
    same(http(server, "/loglevel").text, "debug\n")
    eventually(lambda: " DEBUG " in server.log(), "lines of the new level")
    same(put("", **user), (200, "info\n"))


@zooid_only
def test_snapshot_is_restored(kinds: Kinds, folder: str) -> None:
    """A state goes out of one server and into another one, whose sessions then end in time."""
    lone = kinds.tested.lone
    out = http(lone, "/commands/snapshot", Authorization="digest a:b")
    same((out.status, out.headers["content-type"]), (200, "application/octet-stream"))
    same(int(out.headers["snapshot_size"]), len(out.body))
    other = standalone(folder, "z")
    other.start()
    eventually(lambda: other.mode() == "standalone", other.log_tail)
    old = other.client()
    old.create("/gone", b"")
    into = http(other, "/commands/restore", "POST", out.body, Authorization="digest a:b")
    same((into.status, into.json.get("last_zxid")), (200, int(out.headers["last_zxid"], 16)))
    try:
        old.ping()
        raise Failure("a client of the state before is still served")
    except (OSError, wire.Gone):
        pass
    watcher = other.client()
    same(watcher.exists("/gone"), None)
    require(watcher.exists("/standalone/child1"), "the restored nodes are not there")
    dying = other.client(3000)
    dying.create("/new", b"", flags=wire.EPHEMERAL)
    dying.drop()
    eventually(lambda: watcher.exists("/new") is None, "a session ends behind the restore")
    other.kill()
    note(f"{len(out.body)} bytes")


@zooid_only
def test_known_command_differences_still_exist(kinds: Kinds, folder: str) -> None:
    if REVIEWED.unmet():
        # The comparisons have not run if this test is selected alone.
        for role in ROLES:
            test_commands(kinds, role)
        test_commands_without_a_quorum(folder)
    REVIEWED.require_all_met()


def test_srst_keeps_the_counters_of_the_prometheus_provider(folder: str) -> None:
    provider = {**PROMETHEUS, "metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpPort": (port := free_port())}
    with Server(folder, settings=provider) as server:
        server.client().close()
        server.word_timeout_s = DEADLINE_S
        same(server.word("srst"), "Server stats reset.\n")
        lines = server.request("GET", "/metrics", port=port).text.splitlines()
        require("connection_request_count 1.0" in lines, "\n".join(lines))
