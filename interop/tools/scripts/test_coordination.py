"""Members, services, queues, barriers, and what follows nodes."""

import json
import os
import signal
import subprocess

from harness.expect import DEADLINE_S, eventually, free_port, require, same
from harness.pool import pooled
from harness.process import wait_for_message
from harness.server import ZOOID

from .tool import TIMEOUT_MS, Tool, also_on_java, gone, own_server

TIMEOUT = f"--timeout={TIMEOUT_MS}"


@also_on_java
@pooled
def test_members_come_and_go(tool: Tool) -> None:
    watch = tool.start("members", "--watch", "/group")
    assert watch.stdout
    same(tool.run("members", "/group"), "")
    members = []
    for name in ("a b", "c\u4e2d"):
        members.append(tool.start("register", TIMEOUT, "--id", name, "--data", "x\n", "/group", "sleep", "1000"))
        same(watch.stdout.readline().decode(), f"+ {name}\n")
    same(tool.run("members", "/group"), "a b\nc\u4e2d\n")
    found = json.loads(tool.run("members", "--json", "/group"))
    same([(one["id"], one["data"]) for one in found], [("a b", "x\n"), ("c\u4e2d", "x\n")])
    first, second = members
    first.terminate()
    tool.end(first, code=-signal.SIGTERM)
    same(watch.stdout.readline(), b"- a b\n")
    # One that crashes goes when its session has timed out.
    second.kill()
    same(watch.stdout.readline().decode(), "- c\u4e2d\n")
    watch.send_signal(signal.SIGINT)
    tool.end(watch, code=-signal.SIGINT)


@pooled
def test_a_member_ends_with_its_command(tool: Tool) -> None:
    ended = tool.start("register", "/ends", "--", "sh", "-c", "read code; exit $code", stdin=subprocess.PIPE)
    tool.run("wait", "--children", "1", "/ends")
    same(tool.run("members", "/ends"), f"{os.uname().nodename}\n")
    tool.end(ended, code=6, give=b"6\n")
    same(tool.run("members", "/ends"), "")


@pooled
def test_a_name_that_is_taken_is_waited_for(tool: Tool) -> None:
    words = ["register", "--id", "same", "/taken-names", "--", "sh", "-c"]
    first = tool.start(*words, "read line", stdin=subprocess.PIPE)
    tool.run("wait", "--children", "1", "/taken-names")
    second = tool.start(*words, "echo ran")
    assert second.stderr
    require(b"--id" in second.stderr.readline(), "it says why it waits")
    tool.end(first, give=b"go\n")
    same(tool.end(second), "ran\n")


@pooled
def test_service_replaces_an_instance_with_the_same_id(tool: Tool) -> None:
    for port in ("1", "2"):
        tool.start("register", "--id", "same", "--address", "here", "--port", port, "/namesakes/web")
        eventually(lambda: tool.run("members", "/namesakes/web") == f"here:{port}\n", f"port {port} alone is listed")


@pooled
def test_instances_on_one_host_differ_by_address(tool: Tool) -> None:
    for address in ("127.0.0.1", "127.0.0.2", "::1"):
        tool.start("register", "--address", address, "--port", "80", "/addresses/web")
    eventually(lambda: len(tool.run("members", "/addresses/web").split()) == 3, "all are listed")
    same(tool.children("/addresses/web"), "[127.0.0.1:80, 127.0.0.2:80, [::1]:80]")


@pooled
def test_a_replacement_is_logged(tool: Tool) -> None:
    for name in ("old", "new"):
        with (tool.folder / f"{name}.log").open("w") as log:
            tool.start("register", "--port", "80", "/replaced/web", "--", "sh", "-c", f"echo > {name}; exec sleep 600", stderr=log)
        tool.file(name)
    require("replacing the node of another session" in tool.file("new.log"), tool.file("new.log"))
    require("another session replaced the node" in tool.file("old.log"), tool.file("old.log"))


@pooled
def test_node_names_of_curator_and_kazoo(tool: Tool) -> None:
    for outer, inner, code in [("kazoo", "kazoo", 1), ("both", "curator", 1), ("both", "kazoo", 1), ("curator", "both", 1),
                               ("kazoo", "both", 1), ("curator", "kazoo", 1)]:
        path = f"/names/{outer}-{inner}"
        tool.run("lock", "--names", outer, path, "--", ZOOID, "lock", "--no-wait", "--names", inner, path, "true", code=code)
    nodes = tool.run("elect", "--once", "--names", "both", "/names/leader", "--",
                     ZOOID, "cli", "-server", tool.environment["ZOOID_SERVER"], "ls", "/names/leader")
    require("-latch-" in nodes and "__lock__" in nodes, nodes)
    for command in ("semaphore --leases 2", "queue put"):
        tool.run(*command.split(), "--names", "both", "/names/refused", "true", code=125)
        require("kazoo" in tool.complaints, tool.complaints)
    tool.run("queue", "put", "--names", "kazoo", "/names/jobs", "job")
    require("entry-" in tool.children("/names/jobs/entries"), "the item is where kazoo looks")
    for names in ("kazoo", "both"):
        words = ["--names", names, "/names/party"]
        same(tool.run("register", "--id", "me", "--data", "x", *words, "--", ZOOID, "members", *words), "me\n")
        require("ignoring --data" in tool.complaints, tool.complaints)


@also_on_java
@pooled
def test_service_is_listed_while_healthy(tool: Tool) -> None:
    port = free_port()
    serve = f"echo > ready; read line; exec python3 -m http.server --bind 127.0.0.1 {port}"
    words = ["--address", "127.0.0.1", "--port", str(port), "--check-tcp", f"127.0.0.1:{port}", "--data", '{"zone":"a"}']
    service = tool.start("register", *words, "/services/web", "sh", "-c", serve, stdin=subprocess.PIPE)
    tool.file("ready")
    same(tool.run("members", "/services/web"), "")
    assert service.stdin
    service.stdin.write(b"go\n")
    service.stdin.flush()
    eventually(lambda: tool.run("members", "/services/web") == f"127.0.0.1:{port}\n", "it is listed")
    one = json.loads(tool.run("members", "--json", "/services/web"))[0]
    same((one["service"]["name"], one["service"]["payload"]), ("web", {"zone": "a"}))
    same(one["uri"], f"http://127.0.0.1:{port}")
    service.terminate()
    tool.end(service, code=-signal.SIGTERM)
    same(tool.run("members", "/services/web"), "")


@also_on_java
@pooled
def test_wait_conditions(tool: Tool) -> None:
    def zk(*words: str) -> None:
        tool.run("cli", "-server", tool.environment["ZOOID_SERVER"], *words)
    tool.run("wait", "--no-wait", "/waits", code=1)
    tool.run("wait", "--gone", "/waits")
    tool.run("wait", "--gone", "--wait", "0", "/waits")
    for option, make in [
        ([], ["create", "/waits", "first"]),
        (["--value", "second one"], ["set", "/waits", "second one"]),
        (["--children", "2"], ["create", "/waits/b", ""]),
        (["--gone"], ["delete", "/waits/b"]),
    ]:
        if option == ["--children", "2"]:
            zk("create", "/waits/a", "")
        path = "/waits/b" if option == ["--gone"] else "/waits"
        tool.run("wait", *option, "--wait", "0.1", "-E", "9", path, code=9)
        waiting = tool.start("wait", *option, path)
        zk(*make)
        tool.end(waiting)


@pooled
def test_unreadable_children_are_counted(tool: Tool) -> None:
    def zk(*words: str) -> None:
        tool.run("cli", "-server", tool.environment["ZOOID_SERVER"], *words)
    tool.run("wait", "--no-wait", "--children", "0", "/hidden")
    waiting = tool.start("wait", "--children", "2", "/hidden")
    zk("create", "/hidden", "")
    zk("create", "/hidden/a", "", "world:anyone:c")
    tool.run("wait", "--no-wait", "--children", "1", "/hidden")
    tool.run("wait", "--no-wait", "--children", "2", "/hidden", code=1)
    zk("create", "/hidden/b", "", "world:anyone:c")
    tool.end(waiting)


@also_on_java
@pooled
def test_barriers_release_all_waiters(tool: Tool) -> None:
    tool.run("barrier", "close", "/gate")
    tool.run("barrier", "wait", "--no-wait", "/gate", code=1)
    tool.run("barrier", "wait", "--wait", "0", "/gate", code=1)
    waiting = [tool.start("barrier", "wait", "/gate") for _ in range(3)]
    tool.run("barrier", "open", "/gate")
    for one in waiting:
        tool.end(one)
    tool.run("barrier", "wait", "--no-wait", "/gate")
    tool.run("barrier", "wait", "--wait", "0", "/gate")

    step = "echo begin >> log; sleep 0.1; echo end >> log"
    both = [tool.start("barrier", "run", "--members", "3", "/step", "--", "sh", "-c", step) for _ in range(2)]
    tool.run("wait", "--children", "2", "/step")
    require(not (tool.folder / "log").exists(), "two of three began")
    both.append(tool.start("barrier", "run", "-m", "3", "/step", "sh", "-c", step))
    for one in both:
        tool.end(one)
    same(tool.file("log").split().count("end"), 3)


@own_server
@pooled
def test_a_barrier_is_waited_for_through_an_outage(tool: Tool) -> None:
    words = ["barrier", "run", TIMEOUT, "-m", "2", "/meeting", "--", "echo", "met"]
    first = tool.start(*words)
    tool.run("wait", "--children", "1", "/meeting")
    before = tool.children("/meeting")
    tool.server.stop()
    wait_for_message(first, "waiting again")
    tool.server.start().wait_ready()
    # The server still knows the session from before.
    eventually(lambda: "," not in (now := tool.children("/meeting")) and now not in (before, "[]"), "it stands there again, once")
    require(first.poll() is None, "it began alone")
    second = tool.start(*words)
    for one in (first, second):
        same(tool.end(one), "met\n")


@own_server
@pooled
def test_a_barrier_keeps_the_exit_code_without_servers(tool: Tool) -> None:
    step = "echo > began; read code; exit $code"
    alone = tool.start("barrier", "run", TIMEOUT, "-m", "1", "/alone", "--", "sh", "-c", step, stdin=subprocess.PIPE)
    tool.file("began")
    tool.server.pause()
    try:
        tool.end(alone, code=3, give=b"3\n")
    finally:
        tool.server.resume()


@also_on_java
@pooled
def test_items_are_processed_once(tool: Tool) -> None:
    tool.run("queue", "put", "--lines", "/jobs", give=b"0\r\n1\n\n2\n3\n4\n5\n6\n7\n8\n9")
    # Each fails the first time.
    step = 'read -r item; echo "$item" >> did; test -e "$item" || { touch "$item"; exit 1; }'
    words = ["queue", "take", "--repeat", "--wait=1", "--pause=0.01", "/jobs", "--exec", "sh", "-c", step]
    for worker in [tool.start(*words) for _ in range(3)]:
        tool.end(worker)
    same(sorted(tool.file("did").split()), sorted("01234567890123456789"))
    tool.run("queue", "take", "--no-wait", "/jobs", code=1)


@pooled
def test_each_taker_of_an_item_has_a_higher_token(tool: Tool) -> None:
    tool.run("queue", "put", "/fenced", "job")
    first, second = (tool.run("queue", "take", "/fenced", "--exec", "sh", "-c", f'echo "$ZOOID_FENCE"; exit {code}', code=code)
                     for code in (3, 0))
    require(0 < int(first) < int(second), f"tokens {first!r} and {second!r}")


@pooled
def test_a_bad_item_does_not_stop_the_others(tool: Tool) -> None:
    tool.run("queue", "put", "/bad-job", "bad", "good-1", "good-2")
    step = 'item=$(cat); echo "$item" >> did; test "$item" != bad || test "$(grep -c good did)" = 2'
    tool.run("queue", "take", "--repeat", "--no-wait", "--pause=0.01", "/bad-job", "--exec", "sh", "-c", step)
    same(tool.file("did").split(), ["bad", "good-1", "good-2", "bad"])


@pooled
def test_binary_item(tool: Tool) -> None:
    item = bytes(range(256)) * 1000
    tool.run("queue", "put", "/binary", give=item)
    tool.run("queue", "take", "/binary", "--", "sh", "-c", "cat > item")
    require((tool.folder / "item").read_bytes() == item, "the item is another")
    same(tool.run("queue", "put", "/binary", give=bytes(2 << 20), code=125), "")
    require("exceeds the default node size limit" in tool.complaints, tool.complaints)


@pooled
def test_an_item_of_a_frozen_worker_moves_on(tool: Tool) -> None:
    tool.run("queue", "put", "/frozen-jobs", "job")
    stubborn = 'trap "" TERM; cat > item; echo $$ > pid; while :; do sleep 0.1; done'
    worker = tool.start("queue", "take", TIMEOUT, "/frozen-jobs", "--exec", "sh", "-c", stubborn)
    pid = tool.file("pid")
    worker.send_signal(signal.SIGSTOP)
    same(tool.run("queue", "take", "/frozen-jobs"), "job\n")
    gone(pid)
    worker.send_signal(signal.SIGCONT)
    tool.end(worker, code=137)


@pooled
def test_a_producer_that_pauses_can_be_ended(tool: Tool) -> None:
    producer = tool.start("queue", "put", "--lines", "/lines", stdin=subprocess.PIPE)
    assert producer.stdin
    producer.stdin.write(b"one\n")
    producer.stdin.flush()
    same(tool.run("queue", "take", "/lines"), "one\n")
    producer.terminate()
    same(producer.wait(DEADLINE_S), -signal.SIGTERM)


@own_server
@pooled
def test_worker_continues_after_an_outage(tool: Tool) -> None:
    worker = tool.start("queue", "take", TIMEOUT, "--repeat", "/outage", "--exec", "sh", "-c", "cat >> did")
    tool.run("queue", "put", "/outage", "first")
    tool.file("did")
    eventually(lambda: "qn" not in tool.children("/outage-taken/marks"), "the item is done")
    tool.server.stop()
    wait_for_message(worker, "trying again")
    tool.server.start().wait_ready()
    tool.run("queue", "put", "/outage", "second")
    eventually(lambda: tool.file("did") == "firstsecond", "the next item")
    worker.terminate()
    tool.end(worker, code=-signal.SIGTERM)


@own_server
@pooled
def test_a_worker_can_be_ended_without_servers(tool: Tool) -> None:
    tool.run("queue", "put", "/cut-off", "job")
    worker = tool.start("queue", "take", "/cut-off", "--exec", "sh", "-c", "echo > began; sleep 1000")
    tool.file("began")
    tool.server.pause()
    try:
        worker.terminate()
        tool.end(worker, code=-signal.SIGTERM)
    finally:
        tool.server.resume()


@also_on_java
@pooled
def test_a_watch_runs_a_command_for_each_state(tool: Tool) -> None:
    def zk(*words: str) -> None:
        tool.run("cli", "-server", tool.environment["ZOOID_SERVER"], *words)
    zk("create", "/watched", "first")
    step = 'echo "$ZOOID_EVENT $ZOOID_PATH $(cat)" >> log'
    commands = tool.start("watch", "/watched", "--exec", "sh", "-c", step)
    lines = tool.start("watch", "--recursive", "/watched")
    assert lines.stdout
    same(lines.stdout.readline(), b"present /watched\n")
    eventually(lambda: tool.file("log") == "present /watched first\n", "the first state")
    zk("set", "/watched", "second")
    same(lines.stdout.readline(), b"changed /watched\n")
    eventually(lambda: "changed /watched second\n" in tool.file("log"), "the second state")
    zk("create", "/watched/child", "x")
    same(lines.stdout.readline(), b"created /watched/child\n")
    zk("delete", "/watched/child")
    same(lines.stdout.readline(), b"deleted /watched/child\n")
    zk("delete", "/watched")
    eventually(lambda: "deleted /watched \n" in tool.file("log"), "the end")
    commands.terminate()
    tool.end(commands, code=-signal.SIGTERM)
    same(len(tool.file("log").splitlines()), 3)


@also_on_java
@pooled
def test_a_rendered_file_follows_the_nodes(tool: Tool) -> None:
    def zk(*words: str) -> None:
        tool.run("cli", "-server", tool.environment["ZOOID_SERVER"], *words)
    for path, data in {"/r": "", "/r/port": "80", "/r/limits": '{"memory": [1, 2]}', "/r/b": "", "/r/a": ""}.items():
        zk("create", path, data)
    template = tool.folder / "t.j2"
    text = (
        'port {{ get("/r/port") }} <&>\n{% for name in children("/r") %}\n- {{ name }}\n{% endfor %}\n'
        '{{ json("/r/limits").memory[1] }} {{ get("/r/none", "other") }} {{ get("/r/none") | default("d") }}\n'
    )
    template.write_text(text)
    want = "port 80 <&>\n- a\n- b\n- limits\n- port\n2 other d\n"
    same(tool.run("config", "render", "t.j2"), want)

    out = tool.folder / "out.conf"
    out.write_text("old")
    out.chmod(0o640)
    words = ["-o", "out.conf", "--check", '! grep -q bad "$ZOOID_FILE"', "--exec", "sh", "-c", "echo ran >> runs"]
    keeps = tool.start("config", "render", "t.j2", *words)
    eventually(lambda: out.read_text() == want, "the file is made")
    same(out.stat().st_mode & 0o777, 0o640)
    eventually(lambda: tool.file("runs") == "ran\n", "the command ran")
    assert keeps.stderr
    zk("set", "/r/port", "bad")
    require(b"check" in keeps.stderr.readline(), "the check refuses it")
    zk("delete", "/r/port")
    line = keeps.stderr.readline()
    require(b"/r/port" in line and b"is unchanged" in line, line.decode())
    same(out.read_text(), want, "the last good file")
    zk("create", "/r/port", "81")
    eventually(lambda: out.read_text() == want.replace("80", "81"), "the next file")
    eventually(lambda: tool.file("runs") == "ran\nran\n", "the command ran again")
    keeps.terminate()
    tool.end(keeps, code=-signal.SIGTERM)
    same(sorted(path.name for path in tool.folder.iterdir()), ["out.conf", "runs", "t.j2"])
    for name in ("children", "services"):
        template.write_text(f'{{% for one in {name}("/r/gone") %}}{{% endfor %}}')
        tool.run("config", "render", "t.j2", code=125)
        require("/r/gone" in tool.complaints, tool.complaints)
        template.write_text(f'{{% for one in {name}("/r/gone", []) %}}{{% endfor %}}none')
        same(tool.run("config", "render", "t.j2"), "none")
    template.write_text(text)
    # Nothing has changed, so nothing runs.
    tool.run("config", "render", "--once", "t.j2", *words)
    same(tool.file("runs"), "ran\nran\n")
    tool.run("config", "render", "none.j2", code=125)


@pooled
def test_a_command_gets_each_rendered_text(tool: Tool) -> None:
    def zk(*words: str) -> None:
        tool.run("cli", "-server", tool.environment["ZOOID_SERVER"], *words)
    zk("create", "/piped", "a")
    (tool.folder / "t.j2").write_text('is {{ get("/piped") | lower }}\n')
    same(tool.run("config", "render", "--once", "t.j2", "--exec", "sh", "-c", "tr a-z A-Z; exit 3", code=3), "IS A\n")
    tool.run("config", "render", "--once", "t.j2", "-o", "new", "--exec", "false", code=1)
    same(tool.file("new"), "is a\n")
    follows = tool.start("config", "render", "t.j2", "--exec", "sh", "-c", "cat; exit 4")
    assert follows.stdout and follows.stderr
    same(follows.stdout.readline(), b"is a\n")
    require(b"4" in follows.stderr.readline(), "it says that the command failed")
    zk("delete", "/piped")
    require(b"does not run" in follows.stderr.readline(), "it says that the node is missing")
    # The same text does not run the command again.
    zk("create", "/piped", "A")
    zk("set", "/piped", "b")
    same(follows.stdout.readline(), b"is b\n")


@own_server
@pooled
def test_a_service_starts_before_its_servers(tool: Tool) -> None:
    server = tool.server
    server.stop()
    waits = tool.start("members", "--watch", "/early")
    assert waits.stderr and waits.stdout
    require(b"trying again" in waits.stderr.readline(), "it says that it waits")
    server.start().wait_ready()
    tool.start("register", "--id", "late", "/early")
    same(waits.stdout.readline(), b"+ late\n")


@pooled
def test_queues_are_persistent_and_the_parents_of_locks_are_containers(tool: Tool) -> None:
    tool.run("queue", "put", "/types/queues/jobs", "job")
    tool.run("queue", "take", "/types/queues/jobs")
    tree = tool.run("lock", "/types/locks/key", "--", ZOOID, "cli", "export", "/types")
    containers = [node["path"] for node in map(json.loads, tree.splitlines()) if node.get("container")]
    same(containers, ["/types/locks", "/types/locks/key"])


@pooled
def test_a_default_lock_has_both_names_and_a_listing_flags_two_holders(tool: Tool) -> None:
    holder = tool.start("lock", "/two/default", "cat", stdin=subprocess.PIPE)
    tool.until_line("/two/default", 1)
    names = tool.children("/two/default")
    require("-lock-" in names and "__lock__" in names, names)
    tool.end(holder, give=b"")
    for name in ("_c_0-lock-0000000001", "0__lock__0000000002", "1__lock__0000000003"):
        tool.run("create", "-p", f"/two/mixed/{name}")
    same([one["overlaps"] for one in tool.line("/two/mixed")], [False, True, False])
    require("two holders" in tool.complaints, tool.complaints)


@pooled
def test_an_inner_timeout_keeps_the_lock_for_a_slow_worker(tool: Tool) -> None:
    # The worker ignores the signal, and ends only with its input.
    script = "exec 3<&0; (trap '' TERM; echo $$ > timed-worker; read line <&3) & wait"
    holder = tool.start("lock", "/timed", "--", "timeout", "600", "sh", "-c", script, stdin=subprocess.PIPE)
    shell = int(tool.file("timed-worker"))
    with open(f"/proc/{shell}/stat") as stat:
        wrapper = int(stat.read().rpartition(")")[2].split()[1])
    os.kill(wrapper, signal.SIGALRM)
    wait_for_message(holder, "keeping /timed until these processes exit")
    tool.run("lock", "--no-wait", "/timed", "true", code=1)
    tool.end(holder, give=b"\n", code=124)
    same(tool.line("/timed"), [])
