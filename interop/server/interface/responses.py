"""Checks the routes, JSON keys and metrics that running servers and commands return."""

import json
import re
from collections.abc import Iterator
from typing import Any

from harness import wire
from harness.expect import DEADLINE_S, require

from .area import ZOOID, execute, output
from .deployment import ADMIN, Live, request

JSON_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}

# Sent to every server.
READS = """
/ /livez /readyz /stopz /loglevel /metrics /commands /v1/openapi.json /v1/whoami /v1/nodes /v1/nodes/app/text
/v1/nodes/app/binary /v1/nodes/missing /v1/children/app?stat=true&limit=1 /v1/children/app /v1/acl/app /v1/members
/v1/elections /v1/sessions /v1/sessions/{session} /v1/recipes /v1/history/app/text /v1/links /v1/backups
/v1/changes?from=state&prefix=/app /v1/metrics/history /v1/members?traffic=true /v1/subtree-acl?path=/app/text /v1/replay?path=/app/text
/v1/sessions/{session}/history
""".split()
ALIASES = """
conf config cons crst env envi gtmk icfg isro lead lsnp mntr obsr orst srst srvr stat stmk sysp wchc wchp wchs
""".split()
# Sent to the standalone server, in this order.
WRITES = [
    ("POST", "/v1/nodes/new", "one"),
    ("PUT", "/v1/nodes/new", "two"),
    ("PUT", "/v1/acl/new", '{"acl":[{"scheme":"world","id":"anyone","permissions":"cdrwa"}]}'),
    ("POST", "/v1/multi", '[{"op":"create","path":"/new/a"},{"op":"set","path":"/new","data":"x"}]'),
    ("POST", "/v1/multi", '[{"op":"check","path":"/new","version":0}]'),
    ("DELETE", "/v1/nodes/new?recursive=true", None),
    ("DELETE", "/v1/sessions/{session}", None),
    ("GET", "/commands/set_trace_mask?traceMask=0", None),
    ("GET", "/commands/snapshot", None),
    ("POST", "/commands/shed_connections", '{"percentage": 0}'),
    ("POST", "/commands/shed", '{"percentage": 0}'),
    ("POST", "/metrics", None),
    ("PUT", "/loglevel", "info"),
    ("POST", "/loglevel", "info"),
]
COMMANDS = """
status {ensemble} --admin-port 0
top {ensemble} --once -i 1 --admin-port 0
du {server}
du --file {data}
migrate plan {ensemble} --admin-port 0 --to java
migrate check {ensemble} --admin-port 0
log /app -r --data-dir {data}
show /app/text --data-dir {data}
diff /app --at 0x3 --data-dir {data}
txnlog {data}
snapshot {data}/version-2/snapshot.0
changes --server {http} --from oldest --no-follow --before
link status --to {server}
lock /lock --list --server {server}
members /group --server {server}
members /services/web --server {server}
backup --backup {out}/archive --data-dir {data}
backup list --backup {out}/archive
backup verify --backup {out}/archive
restore --backup {out}/archive --data-dir {out}/restored
restore --backup {out}/archive --into {ensemble} --path /mirror --dry-run
bench get --server {server} --seconds 0.1 --warm-up 0
create /command one --server {server}
set /command two --server {server}
get /command --server {server}
ls /app --server {server}
tree /app --server {server}
rm /command --server {server}
doctor {ensemble} --admin-port 0
context list
version
du /app --server {server}
status {ensemble} --may-stop 1 --admin-port 0
admin list --data-dir {member}
limit list --data-dir {member}
member list --data-dir {member}
session list --data-dir {member}
session list --ended --data-dir {member}
session show {session} --data-dir {member}
rebalance --dry-run --data-dir {member}
transfer-leader {leader} --data-dir {member}
check-config {config}
verify {out}/restored
reload --dry-run --data-dir {member}
user add billing --data-dir {member}
user passwd billing --keep-old --data-dir {member}
user list --data-dir {member}
user passwd billing --discard-old --data-dir {member}
user remove billing --data-dir {member}
member add 127.0.0.1:1:2;3 --dry-run --data-dir {member}
subtree-acl set /group ip:10.0.0.7:cdrwa --trial --data-dir {data}
subtree-acl list --data-dir {data}
subtree-acl check /group --as ip:10.0.0.7 --data-dir {data}
subtree-acl denials --data-dir {data}
subtree-acl remove /group --data-dir {data}
""".strip().splitlines()
SHELL_COMMANDS = """
create /shell one, set -s /shell two, get -s /shell, get /app/binary, stat /shell, ls -s /app, getAcl /shell,
getAllChildrenNumber /app, find -s /app, grep two /app, tree /app, listquota /app, sync /, cp /shell /copy,
mv /copy /moved, diff /shell /app, delete /moved, whoami, version
""".strip().replace("\n", " ").split(", ")


def shape(value: Any, path: str = "") -> Iterator[str]:
    """The path and type of every value. `[]` stands for an element, `*` for a key that is data, such as a path."""
    yield f"{path or '.'} {JSON_TYPES.get(type(value), 'present')}"
    if isinstance(value, list):
        for element in value:
            yield from shape(element, f"{path}[]")
    elif isinstance(value, dict):
        for key, element in value.items():
            yield from shape(element, f"{path}.{key if re.match('[A-Za-z]', key) else '*'}")


class Shapes(Live):
    """A key that was null is recorded as `present`, which any type satisfies."""

    def broken(self, facts: set[str]) -> set[str]:
        return facts - self.found - {f"{fact.rpartition(' ')[0]} present" for fact in self.found}


class Http(Shapes):
    """A fact is an administrator's request with its status, alone or with a key of the response and its type."""

    name = "http"
    controls = ("GET /v1/nodes 200 .path number", "GET /v1/nodes 200 .gone present")
    excluded = (
        r"/monitor .*(_\d+_|_per_namespace)|/system_properties .* \.zookeeper\.| \.user\."
        r"|/hash .*\[\]|/v1/links .*\.(\w+_ms|place) |/v1/metrics/history .*\[\]"
        r"|/v1/members\S* .*\.(events|notes|rates|warnings)\[\]"
    )

    def discover(self) -> set[str]:
        deployment, facts = self.deployment(), set()

        def ask(port: int, session: int, method: str, path: str, body: str | None = None) -> None:
            status, text = request(port, method, path.format(session=hex(session)), body, ADMIN)
            facts.add(f"{method} {path} {status}")
            if text.lstrip().startswith("{") and path != "/v1/openapi.json":
                facts.update(f"{method} {path} {status} {key}" for key in shape(json.loads(text)))

        standalone = deployment.standalone
        names = re.findall(r'href="/commands/(\w+)"', request(standalone.admin_port, "GET", "/commands")[1])
        for server in deployment.servers:
            for path in READS + [f"/commands/{name}" for name in names if name != "snapshot"]:
                ask(server.admin_port, deployment.sessions[server].id, "GET", path)
        victim = wire.Client(standalone.port, timeout_s=DEADLINE_S)
        for write in WRITES:
            ask(standalone.admin_port, victim.id, *write)
        for alias in ALIASES:
            answer = json.loads(request(standalone.admin_port, "GET", f"/commands/{alias}")[1])
            facts.add(f"GET /commands/{alias} is {answer['command']}")
        return facts


class OpenApi(Live):
    """A fact is an operation, alone or with a parameter or a documented key of a response."""

    name = "openapi"

    def discover(self) -> set[str]:
        document = json.loads(request(self.deployment().standalone.admin_port, "GET", "/v1/openapi.json")[1])

        def resolve(node: Any) -> Any:
            if "$ref" not in node:
                return node
            _, _, section, name = node["$ref"].split("/")
            return resolve(document["components"][section][name])

        def keys(schema: Any, path: str) -> Iterator[str]:
            schema = resolve(schema)
            for part in schema.get("allOf", []) + schema.get("oneOf", []) + schema.get("anyOf", []):
                yield from keys(part, path)
            if "items" in schema:
                yield from keys(schema["items"], f"{path}[]")
            for key, value in schema.get("properties", {}).items():
                yield f"{path}.{key}"
                yield from keys(value, f"{path}.{key}")

        facts = set()
        for path, item in document["paths"].items():
            for method in item.keys() & {"get", "put", "post", "delete", "head", "patch"}:
                label, operation = f"{method.upper()} {path}", item[method]
                parameters = map(resolve, item.get("parameters", []) + operation.get("parameters", []))
                facts |= {label, *(f"{label} {parameter['in']} {parameter['name']}" for parameter in parameters)}
                for status, response in operation["responses"].items():
                    if status.startswith("2") and (body := resolve(response).get("content", {}).get("application/json")):
                        facts.update(f"{label} response {key}" for key in keys(body["schema"], ""))
        return facts


class CommandJson(Shapes):
    """A fact is a command, and a key of its `--json` output with its type."""

    name = "json"
    excluded = (
        r"\.(events|findings|notes|steps|warnings)\[\]|^top .* \.(clients|paths|stages|watchers|\w+_loads)\[\]|^bench .*_us"
        r"|^link .*\.(head|lag\w+|lastChange|place|sourceHeard) "
    )

    def discover(self) -> set[str]:
        deployment, facts = self.deployment(), set()
        server = deployment.standalone
        values = {"server": server.connect_string, "http": f"127.0.0.1:{server.admin_port}", "data": server.data,
                  "ensemble": deployment.leader.connect_string, "out": deployment.folder,
                  "member": deployment.leader.data, "leader": deployment.leader.sid, "config": deployment.leader.config,
                  "session": hex(deployment.sessions[deployment.leader].id)}
        contexts = {"ZOOID_CONTEXT_FILE": str(deployment.folder / "contexts")}
        output(ZOOID, "context", "add", "test", "--server", server.connect_string, env=contexts)
        for command in COMMANDS + [f"cli -server {{server}} {command}" for command in SHELL_COMMANDS]:
            # Exit code 1 is a verdict, such as a difference or a warning. The input is a password, which `--keep-old` needs to differ.
            done = execute(ZOOID, *(word.format(**values) for word in command.split()), "--json", stdin=command,
                           env=contexts if command.startswith("context") else None)
            require(done.returncode in (0, 1), f"{command} exited with {done.returncode}: {done.stderr}")
            text = done.stdout.strip()
            while text:
                value, end = json.JSONDecoder().raw_decode(text)
                facts.update(f"{command}: {key}" for key in shape(value))
                text = text[end:].lstrip()
        return facts


class Metrics(Live):
    """A fact is the name of a metric with its type, or the name of a series with one of its labels."""

    name = "metrics"
    excluded = r" label key$|^(hot_|session_watches).* label "

    def discover(self) -> set[str]:
        deployment, facts = self.deployment(), set()
        for port in (*(server.admin_port for server in deployment.servers), deployment.link_port, deployment.dns_port):
            text = request(port, "GET", "/metrics")[1]
            facts.update(re.findall(r"^# TYPE (.*)", text, re.M))
            for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.M):
                facts.update(f"{name} label {label}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels))
        return facts
