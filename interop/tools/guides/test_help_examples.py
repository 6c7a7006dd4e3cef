"""Runs every example in the help of every command."""

import base64
import contextlib
import hashlib
import shutil

import pytest

from harness.expect import eventually, same
from harness.hosts.packaged import MEMBERS, ROOT
from tools.mount.fixtures import has_fuse

from . import examples
from .examples import TERMINATED, matches

pytestmark = pytest.mark.namespaces

SUBSTITUTIONS = {
    # Only a run knows these values.
    "0x200004c1a2b0003": "{session}",
    "144115514932396035": "{decimal_session}",
    "0x100000005": "{zxid}",
    "0x1200000034": "{zxid}",
    "0x1a": "{zxid}",
    # The suite `backup` tests object storage.
    "s3://": "/mnt/s3/",
    # The namespaces share the machine's root directory.
    " /conf/": " /etc/zooid/",
    " /data ": " /var/lib/zooid ",
    " /copy/": " /mnt/copy/",
}
HELP_WIDTH = 100
PASSWORD = "example-password"
SUPER_DIGEST = base64.b64encode(hashlib.sha1(f"super:{PASSWORD}".encode()).digest()).decode()
SUPER_USER = f"DigestAuthenticationProvider.superDigest=super:{SUPER_DIGEST}"
SELECTORS = []
FULL_COUNTS = {}


def covers(*selectors, full=0):
    """Declares the examples that a test must run. An example belongs to the longest selector that matches it.

    `full` omits the test from the sample. It is the number of its examples, so that the sample still notices a new one."""
    SELECTORS.extend(selectors)
    if full:
        FULL_COUNTS[selectors] = full
    parameter = pytest.param(selectors, id="examples", marks=[pytest.mark.full] if full else [])
    return pytest.mark.parametrize("shell", [parameter], indirect=True)


@pytest.fixture(scope="module")
def owners():
    """Each example and its selector."""
    return {line: max((one for one in SELECTORS if matches(one, line)), key=len, default=None) for line in examples.extract()}


@pytest.fixture(scope="module")
def environment(package):
    examples.prepare()


@pytest.fixture
def shell(request, environment, site, owners):
    lines = [line for line, selector in owners.items() if selector in request.param]
    with contextlib.closing(examples.Shell(site, lines, SUBSTITUTIONS)) as shell:
        yield shell
        shell.verify()


def serve(shell, host="zk1", variables=""):
    server = shell.spawn(f"{variables} zooid serve --config /etc/zooid/zoo.cfg", host)
    shell.poll("zooid ready", host)
    return server


def start_standalone(shell, host="zk1", context="prod", variables=""):
    """Starts a new server, and adds a context for its administrator."""
    (ROOT / host / "conf/zoo.cfg").write_text(f"dataDir=/var/lib/zooid\nclientPort=2181\napi.access=all\n{SUPER_USER}\n")
    server = serve(shell, host, variables)
    shell.run(f"""zooid admin add operator -c /etc/zooid/zoo.cfg
        zooid context add {context} --server {host}:2181 --http-server {host}:8080 --admin-file operator.token
        zooid context use prod""", host)
    return server


def follow_write(shell, selector, client, code):
    """Writes until an example that prints only new changes reports one."""
    with shell.background(selector, code) as job:
        eventually(lambda: client.set("/app", b"green") and "/app" in job.output(), lambda: f"a change from {job}")


def create(client, *paths, data=b"blue"):
    for path in paths:
        client.create(path, data, makepath=True)


def test_every_example_has_a_test(owners):
    same([line for line, selector in owners.items() if not selector], [], "examples without a test")
    counts = {selectors: sum(owner in selectors for owner in owners.values()) for selectors in FULL_COUNTS}
    same(counts.items() - FULL_COUNTS.items(), set(), "changed numbers of examples; run these tests, and update their `full`")


def test_no_example_wraps(owners):
    same([line for example in owners for line in f"  {example}".splitlines() if len(line) > HELP_WIDTH], [], "wrapped examples")


@covers("version", "completions", "dev", "initialize", "check-config", "serve", "live", "ready", "mode")
def test_first_start(shell):
    shell.mount_apache_paths()
    shell.examples("version", "completions", "initialize", "check-config")
    shell.follow("dev --restart-delay", "Ready", code=0)
    shell.follow("dev --set", "Ready", code=0)
    with shell.background("serve"):
        shell.poll("zooid ready")
        shell.examples("live", "ready", "mode")


@covers("init", "tls", "context", "cli .* --tls-ca", full=9)
def test_tls(site, shell):
    shell.examples("init", "tls init")
    shell.run(f"cp -r prod {site.home} && rm -r tls && ln -s prod/tls tls")
    for host in MEMBERS:
        site.install(host)
    shell.examples("context use", "context current", "context list", prints="prod")
    site.wait_healthy()
    shell.run(f"zooid tls init --client me app && cp tls/ca.pem tls/me.pem . && zooid user add bob <<< {PASSWORD}")
    shell.env["ZOOID_PASSWORD"] = PASSWORD
    shell.examples("cli", prints="zookeeper")
    shell.run(f"echo digest:bob:{PASSWORD} > prod.auth")
    shell.examples("context remove", "tls check", "context add")


@covers("create", "get", "set", "ls", "tree", "rm", "cli", "watch", "config")
def test_nodes(site, shell):
    start_standalone(shell)
    client = site.kazoo("zk1")
    create(client, "/app/port", "/app/old/child")
    shell.run("echo green > app.json")
    shell.examples("create", "set", "rm", "cli ls")
    shell.examples("get", "cli .* get", prints="green")
    shell.examples("ls", "tree", prints="config")
    follow_write(shell, "cli watch", client, TERMINATED)
    shell.follow("watch -r", "/app/port")
    shell.follow("watch", "ran systemctl reload app")
    shell.run("""echo 'port {{ get("/app/port") }}' | tee app.conf.j2 rules.j2 nginx.conf.j2""")
    shell.follow("config render rules.j2", "ran nft -f -\nport 8080")
    shell.follow("config render nginx.conf.j2", "ran nginx -s reload")
    same(shell.run("cat /etc/nginx/nginx.conf"), "port 8080")
    shell.examples("config", prints="port 8080")


@pytest.mark.skipif(not has_fuse(), reason="needs /dev/fuse")
@covers("mount")
def test_mount(site, shell):
    start_standalone(shell)
    client = site.kazoo("zk1")
    create(client, "/app/config/color")
    (shell.home / "config").mkdir()
    with shell.background("mount /app") as job:
        shell.poll(f"grep blue {job.root}/mnt/app/config/color")
    with shell.background("mount --write") as job:
        file = f"{job.root}{shell.home}/config/color"
        shell.poll(f"grep blue {file}")
        shell.run(f"printf green > {file}")
        same(client.get("/app/config/color")[0], b"green")


@covers("lock", "semaphore", "elect", "barrier", "wait", "queue")
def test_coordination(site, shell):
    start_standalone(shell)
    client = site.kazoo("zk1")
    shell.examples("lock .* --", "semaphore .* --", prints=r"ran \w+\.sh")
    shell.examples("lock --list", "semaphore --list")
    with shell.background("elect .* --", TERMINATED) as job:
        job.expect("ran api-server --port 80")
        shell.examples("elect --list", prints="holds")
    shell.examples("barrier close")
    with shell.background("barrier wait", exits=True):
        shell.examples("barrier open")
    with shell.background("barrier run", exits=True) as job:
        for other in [shell.spawn(job.line, host) for host in ("zk2", "zk3")]:
            other.wait()
        job.expect("ran load-data.sh")

    shell.run("touch a.pdf b.pdf && printf last > job.json")
    shell.examples("queue put", "item=", "queue take /jobs")
    same(shell.run("cat job.bin"), "two.pdf")
    shell.examples("queue take --repeat --no-wait", prints="(?s)a.pdf.*b.pdf.*last")
    with shell.background("queue take --repeat", TERMINATED) as job:
        shell.run("zooid queue put /jobs later")
        job.expect("ran worker.sh\nlater")

    create(client, "/app/ready", "/jobs/import", *(f"/groups/workers/{host}" for host in MEMBERS), data=b"done")
    shell.examples("wait", prints=r"\A\Z")


@covers("register", "members", "dns", "dig", full=7)
def test_discovery(shell):
    start_standalone(shell)
    with shell.background("register /groups/workers", TERMINATED) as job:
        job.expect("ran worker")
        shell.examples("members /groups/workers", prints=r"ran ssh \S+ uptime")
    with shell.background("register /services/web", TERMINATED), shell.background("dns"):
        shell.follow("members --watch", r"\+ \S+:80")
        shell.poll("dig -p 5353 @127.0.0.1 web.svc.example.org | grep NOERROR")
        shell.examples("dig", prints="ANSWER SECTION")


@covers("status", "doctor", "top", "migrate", "changes --server", full=16)
def test_diagnostics(site, shell):
    site.deploy()
    shell.examples("status(?! --may-stop)", "top --once")
    # It warns about this ensemble, which has no TLS and keeps its data in memory.
    shell.examples("doctor", code=1, prints="checks passed, [0-9] with warnings")
    shell.follow("top$", "zk3", code=0)
    # These find the migration complete. The suite `migrate` starts from Apache ZooKeeper.
    shell.examples("migrate")
    shell.run("zooid reload --set api.access=all")
    client = site.kazoo("zk1")
    create(client, "/a", "/b")
    shell.values["zxid"] = hex(client.exists("/a").czxid)
    shell.follow("changes", "create /b")
    shell.examples("status --may-stop", host="zk2", prints="ran systemctl stop")


@covers("user", "passwd", "admin", "reload", "rebalance", "changes", "session", "limit", "subtree-acl")
def test_administration(site, shell):
    start_standalone(shell)
    shell.examples("user add .* --config", "user remove", "user add", input=PASSWORD)
    shell.examples("user passwd .* --keep-old", "user passwd .* --discard-old", input="another-password")
    shell.examples("user passwd", "passwd", input=PASSWORD)
    shell.examples("user list", prints="billing")
    shell.examples("admin add .* --config", "admin remove")
    shell.run("rm alice.token")
    shell.examples("admin", "reload", "rebalance")

    client = site.kazoo("zk1")
    create(client, "/app", "/a", "/b")
    shell.values["session"] = hex(client.client_id[0])
    shell.values["decimal_session"] = client.client_id[0]
    shell.examples("changes .* --no-follow", prints="/app")
    shell.follow("changes --from state", "/b")
    follow_write(shell, "changes", client, TERMINATED)

    billing = site.kazoo("zk1", sasl_options={"mechanism": "DIGEST-MD5", "username": "billing", "password": PASSWORD})
    shell.examples("session")
    billing.stop()
    shell.examples("limit", "subtree-acl")


@covers("member", "transfer-leader", "leave", full=10)
def test_members(site, shell):
    def join(selector, host, *voters):
        site.equip(host)
        (line,) = shell.take(selector)
        site.join(host, shell.run(line))
        site.wait_for_voters(*voters)

    site.deploy()
    for selector in ("transfer-leader 2", "transfer-leader"):
        shell.examples(selector)
        site.wait_healthy()
    shell.examples("member list", "member remove", "member add .* --observer")
    shell.run("zooid member remove 4")
    shell.run("systemctl stop zooid", "zk2")
    shell.examples("member replace .* --keep-data")
    shell.run("zooid member replace 2 zk2 --keep-data")
    join("member replace 2$", "zk2", *MEMBERS)
    shell.examples("member add", prints="--join")
    shell.run("zooid member remove 4")
    join("member replace", "zk4", "zk1", "zk3", "zk4")
    shell.examples("leave")
    site.wait_for_voters("zk3", "zk4")


@covers("reset", "recover", full=7)
def test_recovery(site, shell):
    site.deploy()
    shell.run("zooid create /app blue && ln -s /var/lib/zooid data")
    shell.examples("reset --on-restart")
    shell.run("systemctl restart zooid")
    site.wait_healthy()
    shell.run("systemctl stop zooid")
    shell.examples("reset")
    shell.run("systemctl start zooid")
    site.wait_healthy()

    site.kill("zk2", "zk3", "zk1")
    shell.run(f"mkdir -p /mnt/copy/of && rm -rf /mnt/copy/of/zk2 && cp -a {ROOT}/zk2/data /mnt/copy/of/zk2")
    # With the copy, two of three members have their data, so the inspection advises against a recovery.
    shell.examples("recover .* /copy/of/zk2", code=1, prints="form a quorum")
    shell.examples("recover")
    shell.run("systemctl start zooid && zooid wait --value blue /app")


@covers("log", "show", "diff", "undo", "changes .* --from 2h", "backup", "restore", full=33)
def test_history(site, shell):
    shell.mount_apache_paths()
    library = shell.run("faketime -f +0 printenv LD_PRELOAD")
    server = start_standalone(shell, variables=f"LD_PRELOAD='{library}' FAKETIME=-3d FAKETIME_DONT_FAKE_MONOTONIC=1")
    shell.run("zooid create -p /app/config blue && ln -s /var/lib/zooid data")
    server.stop()
    # As in Java, two snapshot requests must otherwise be 0.3 s apart.
    shell.run("echo admin.rateLimiterIntervalInMS=1 >> /etc/zooid/zoo.cfg")
    server = serve(shell)
    client = site.kazoo("zk1")
    shell.run("zooid create /app/old gone && zooid rm -r /app")
    shell.examples("undo /app --dry-run", "undo /app --since", prints="3 nodes")
    for selector in ("undo .* --dry-run", "undo .* --path", "undo"):
        client.set("/app/config", b"blue")
        shell.values["zxid"] = hex(client.set("/app/config", b"green").mzxid)
        shell.examples(selector)
        same(client.get("/app/config")[0], b"green" if "--dry-run" in selector else b"blue")
    client.stop()
    shell.follow("changes", "set +/app/config")
    shell.examples("log", "show")
    shell.examples("diff .* --name-status", prints="M.*/app/config")
    shell.examples("diff")
    same(shell.run("cat config"), "blue")

    shell.examples("backup keygen")
    shell.run(f"cp backup.key key.txt && grep -o 'age1.*' key.txt > key.pub && echo digest:super:{PASSWORD} > super.auth")
    shell.run("zooid backup --backup /mnt/s3/zk/prod -c zoo.cfg")
    shell.examples("backup")
    shell.run("mkdir -p /mnt/copy/of && rm -rf /mnt/copy/of/zk2 && cp -a /var/lib/zooid /mnt/copy/of/zk2 && zooid set /app/config red")
    shell.examples("restore .* --path")
    same(shell.run("zooid get /app/config"), "blue")
    server.stop()
    for selector, data in (("restore .* --at", "green"), ("restore", "blue")):
        shell.run("rm -r /var/lib/zooid/*")
        shell.examples(selector)
        same(shell.run("zooid show /app/config"), data)


@covers("du", "verify", "txnlog", "snapshot", "snapshot-compare", "snapshot-summary", "purge", "truncate")
def test_files(shell):
    shell.mount_apache_paths()
    files = ROOT / "zk1/data/version-2"
    server = start_standalone(shell)
    shell.run("zooid create -p /app/config blue")
    shell.values["zxid"] = "0x5"
    shell.examples("du(?! --file snapshot)", prints="/app")
    server.stop()
    shutil.copy(files / "log.1", shell.home)
    shutil.copy(files / "snapshot.0", shell.home / "snapshot.9")
    shell.examples("verify", "txnlog", "truncate", "purge")
    shell.run("ls log.1.fixed log.1.chopped5")
    (snapshot,) = files.glob("snapshot.*")
    for name in ("snapshot.5", "snapshot.100000005", "snapshot.1200000003", files / "snapshot.100000005"):
        shutil.copy(snapshot, shell.home / name)
    shell.run("gzip -k snapshot.5")
    shell.examples("snapshot", "snapshot-summary", "snapshot-compare .* --changes", prints="app")
    shell.examples("snapshot-compare", "du")


def replace_standby(shell, server):
    server.stop()
    shell.run("rm -r /var/lib/zooid/* operator.token", "zk4")
    start_standalone(shell, "zk4", "standby")


@covers("link .*--context", "link .*--from-user")
def test_links_with_credentials(shell):
    start_standalone(shell)
    shell.run("zooid create -p /app/config blue")
    standby = start_standalone(shell, "zk4", "standby")
    with shell.background("link run .* --listen"):
        shell.poll("zooid link status --context standby | grep ' runs '")
        shell.examples("link status", "link verify", "link switch")
    with shell.background("link run --name standby"):
        shell.run("zooid create /app/later && zooid wait /app/later --context standby")
    start_standalone(shell, "zk5", "dev")
    with shell.background("link run --name copy"):
        shell.run("zooid wait /copy/config --context dev")
    replace_standby(shell, standby)
    shell.env["ZOOID_FROM_PASSWORD"] = PASSWORD
    with shell.background("link run --name west"):
        shell.run("zooid wait /app/config --context standby")


@covers("link", full=4)
def test_links_without_credentials(shell):
    def start_link():
        link = shell.spawn("zooid link run --name standby --from a1:8080 --to b1:2181 --map /app")
        link.expect("full sync complete")
        shell.poll("zooid link status --to b1:2181")
        return link

    start_standalone(shell)
    shell.run("zooid create -p /app/config blue")
    standby = start_standalone(shell, "zk4", "standby")
    link = start_link()
    shell.examples("link status", "link verify")
    link.stop()
    # A link counts as running for 30 seconds after its last contact with the source.
    shell.poll("! zooid link status --to b1:2181")
    shell.examples("link promote")
    replace_standby(shell, standby)
    link = start_link()
    shell.examples("link switch")
    link.wait()


@covers("bench", "top -i 10s", "lock .* --at-least 30s", full=3)
def test_long_durations(shell):
    start_standalone(shell)
    with shell.background("top"), shell.background("lock", exits=True) as lock:
        lock.expect("ran backup.sh")
        shell.examples("bench")
        shell.poll("grep zk1 load.jsonl")
