"""The image under podman and the Debian package under systemd."""

import glob
import gzip
import json
import os
import shutil

import pytest

from deploy.containers.load import MAX_PAUSE_S, roll
from harness import manual, network
from harness.expect import eventually, note, require, same
from harness.server import Server

from .dist import DIST, MACHINE, MAX_IMAGE_BYTES, artifact, artifacts_folder, zooid_only
from .machine import Machine, run
from .podman import Podman
from .project import Project, kafka

pytestmark = [pytest.mark.namespaces(on_host=artifacts_folder), zooid_only]

SERVICE = "/etc/zooid/zoo.cfg"
OTHER = ("arm64", "qemu-aarch64-static") if MACHINE == "amd64" else ("amd64", "qemu-x86_64-static")


class Packages:
    """The artifacts, their unpacked binary, and a working directory."""

    def __init__(self, artifacts: str, base: str) -> None:
        self.artifacts, self.base = artifacts, base
        run(["tar", "--extract", "--file", self.file(".tar.gz"), "--directory", base, "bin"])
        self.binary = os.path.join(base, "bin/zooid")

    def file(self, ending: str) -> str:
        return artifact(self.artifacts, ending)

    def earlier(self, file: str) -> None:
        """The same package, as one of an earlier release."""
        folder = os.path.join(self.base, "earlier")
        run(["dpkg-deb", "--raw-extract", self.file(".deb"), folder])
        run(["sed", "-i", "s/^Version: .*/Version: 0.0.1/", folder + "/DEBIAN/control"])
        run(["dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "--build", folder, file])


@pytest.fixture(scope="module")
def packages(artifacts, module_folder):
    network.prepare()
    # Deleting a Debian installation from a disk takes as long as testing it.
    network.command("mount", "-t", "tmpfs", "tmpfs", module_folder)
    try:
        yield Packages(artifacts, module_folder)
    finally:
        # The cgroup hierarchy is mounted below the directory, and must not be deleted with it.
        network.command("umount", "--recursive", "--lazy", module_folder)


if DIST:

    def test_release_is_small_and_static(packages: Packages) -> None:
        """What only the files for users show: their size, and what a static binary says of Kerberos."""
        run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=packages.artifacts)
        size = os.path.getsize(packages.file("-image.tar"))
        require(size < MAX_IMAGE_BYTES, "the image has %d bytes" % size)
        with open(packages.file(".cdx.json")) as file:
            listed = {library["name"] for library in json.load(file)["components"]}
        require({"tokio", "glibc"} <= listed, "libraries are not listed")
        require("INTERP" not in run(["readelf", "--wide", "--program-headers", packages.binary]), "the binary is not static")
        require("--kafka" in run([packages.binary, "link", "to-kafka", "--help"]), "zooid-kafka is not in the archive")
        logins = os.path.join(packages.base, "logins")
        with open(logins, "w") as file:
            file.write('Server {\n  com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/none"'
                       ' principal="zookeeper/localhost@ZOOID.TEST";\n};\n')
        words = ["serve", "--data-dir", logins + ".data", "-Djava.security.auth.login.config=" + logins]
        said = run([packages.binary, *words], code=1)
        require("static binary" in said and "Debian package" in said, said)
        note("%.1f MB" % (size / 1e6))


@pytest.mark.slow
@pytest.mark.skipif(not DIST, reason="needs DIST with both architectures, and qemu-user-static")
def test_other_architecture(packages: Packages) -> None:
    """The image for the other kind of processor is small and static, too, and its binary serves in an emulator."""
    machine, emulator = OTHER
    file = artifact(packages.artifacts, "-image.tar", machine)
    size = os.path.getsize(file)
    require(size < MAX_IMAGE_BYTES, "the image has %d bytes" % size)
    folder = os.path.join(packages.base, machine)
    os.mkdir(folder)
    run(["tar", "--extract", "--file", file], cwd=folder)
    with open(os.path.join(folder, "manifest.json")) as manifest:
        (layer,) = json.load(manifest)[0]["Layers"]
    run(["tar", "--extract", "--file", layer, "usr/bin/zooid"], cwd=folder)
    run(["tar", "--extract", "--file", file.replace("-image.tar", ".tar.gz"), "bin/zooid-kafka"], cwd=folder)
    require("to-kafka" in run([emulator, "bin/zooid-kafka", "--help"], cwd=folder), "zooid-kafka does not start")
    binary = os.path.join(folder, "usr/bin/zooid")
    require("INTERP" not in run(["readelf", "--wide", "--program-headers", binary]), "the binary is not static")
    # What one kind of processor has written, the other one reads.
    for zooid, words, wanted in (([emulator, binary], ["create", "/kept", "it"], "Created /kept"),
                                 ([packages.binary], ["get", "/kept"], "it")):
        server = Server(folder, "z", ports=(2181, 0, 0, 0))
        server.prefix, server.binary = zooid[:-1], zooid[-1]
        with server:
            same(run([emulator, binary, "cli", "-waitforconnection", *words]).strip(), wanted, " ".join(words))
    note("%s, %.1f MB" % (machine, size / 1e6))


def test_image(packages: Packages) -> None:
    """One that was written for the official image: its variables, its scripts, a root that cannot be written."""
    podman = Podman(os.path.join(packages.base, "image"))
    tag = podman.load(packages.file("-image.tar"))
    made = json.loads(podman("image", "inspect", tag))[0]
    same((made["Config"]["User"], made["Config"]["StopSignal"]), ("1000:1000", "SIGTERM"), "the settings")
    volume = ["--volume", "data:/data", "--volume", "log:/datalog"]
    podman.start("--detach", "--name", "one", *volume, "--env", "ZOO_TICK_TIME=1234", tag, "zkServer.sh", "start-foreground")
    asked = podman.start("--rm", tag, "zkCli.sh", "-server", "127.0.0.1:2181", "-waitforconnection", "create", "/kept", "it")
    require("Created /kept" in asked, asked)
    for words in (["zooid", "ready"], ["zkServer.sh", "status"], ["/opt/bitnami/scripts/zookeeper/healthcheck.sh"]):
        podman("exec", "one", *words)
    require("tickTime=1234" in podman("exec", "one", "zooid", "check-config"), "the variable has no effect")
    # Not with `start`: where the root cannot be written, podman has a /tmp of its own.
    podman("run", "--rm", "--network", "host", tag, "backup", "--backup", "/data/backup", "127.0.0.1")
    podman("stop", "one")
    same(podman("inspect", "--format", "{{.State.ExitCode}}", "one").strip(), "0", "the exit code")
    podman("start", "one")
    require("it" in podman("exec", "one", "zkCli.sh", "-waitforconnection", "get", "/kept"), "the data are gone")
    podman("exec", "one", "zkCli.sh", "create", "/later", "it")
    podman("rm", "--force", "--time", "5", "one")
    # Without any variable the log is found where the official image has it.
    podman.start("--detach", "--name", "two", *volume, tag, "zkServer.sh", "start-foreground")
    require("it" in podman("exec", "two", "zkCli.sh", "-waitforconnection", "get", "/later"), "the log was not read")
    podman("rm", "--force", "--time", "5", "two")
    podman("rmi", "--force", tag)
    # The form that older programs read.
    podman("pull", "docker-archive:" + packages.file("-image.tar"))


def test_image_in_application_tests(packages: Packages) -> None:
    """Runs the guide's commands. This namespace's network replaces the published port, which needs NAT."""
    podman = Podman(os.path.join(packages.base, "guide"))
    tag = podman.load(packages.file("-image.tar"))

    def follow(step: manual.Step) -> None:
        for line in step.command.replace("--publish 127.0.0.1:2181:2181", "--network host").splitlines():
            podman(*line.removeprefix("docker ").split())

    start, stop = manual.steps("docs/guides/testing.md", "sh")
    require(tag.split("/")[-1] in start.command, f"the guide does not use {tag}")
    try:
        follow(start)
        require("Created /app" in run([packages.binary, "create", "/app", "--server", "127.0.0.1:2181"]), "no node was created")
    finally:
        follow(stop)
    eventually(lambda: not podman("ps", "--all", "--quiet").strip(), "the container is removed")


@pytest.mark.full
def test_volumes(packages: Packages) -> None:
    """Volumes, users and variables that were set up for other images."""
    podman = Podman(os.path.join(packages.base, "volumes"))
    tag = podman.load(packages.file("-image.tar"))

    def start(*words: str) -> None:
        podman("run", "--detach", "--network", "host", "--name", "one", *words)

    def shell(*words: str) -> str:
        return podman("exec", "one", "zkCli.sh", "-waitforconnection", *words)

    def stop() -> None:
        podman("rm", "--force", "--time", "5", "one")

    # Another user in group 0 can write the directories, and a stray variable does not hide the database.
    bitnami = ["--user", "1001:0", "--volume", "bitnami:/bitnami/zookeeper", "--env", "ALLOW_ANONYMOUS_LOGIN=yes"]
    stray = ["--env", "ZOOKEEPER_CLIENT_PORT=2181"]
    said = podman.start("--rm", *bitnami, *stray, tag, "check-config", code=2)
    require(all(name in said for name in ("ALLOW_ANONYMOUS_LOGIN", "ZOOKEEPER_CLIENT_PORT", "ZOOID_IMAGE")), said)
    start(*bitnami, tag)
    shell("create", "/kept", "it")
    stop()
    start(*bitnami, *stray, "--env", "TZ=Asia/Tokyo", tag, "/etc/confluent/docker/run")
    require("JST" in shell("stat", "/kept"), "the image has no time zones")
    require("binding to port 0.0.0.0/0.0.0.0:2181" in podman("logs", "one"), "the log lacks Java's line")
    stop()

    # A server that began without variables keeps its own defaults.
    start("--volume", "plain:/data", tag)
    shell("create", "/kept")
    said = podman("exec", "one", "zooid", "check-config")
    require("official" not in said, said)
    stop()

    logins = ["ZOO_ENABLE_AUTH=yes", "ZOO_SERVER_USERS=ann", "ZOO_SERVER_PASSWORDS=secret", "ZOO_CLIENT_USER=ann",
              "ZOO_CLIENT_PASSWORD=secret"]
    start(*(f"--env={login}" for login in logins), tag)
    require("ann" in shell("whoami"), "zkCli.sh does not authenticate as ZOO_CLIENT_USER")
    stop()

    foreign = os.path.join(packages.base, "foreign")
    os.mkdir(foreign, 0o755)
    peers = ["--hostname", "zk-0", tag, "--peers", "dns:zk", "--data-dir", "/data/new"]
    for words, code in ((["--env", "ZOO_MY_ID=1", tag], 1), ([tag], 3), (peers, 2)):
        said = podman.start("--rm", "--volume", foreign + ":/data", *words, code=code)
        require(all(part in said for part in ("belongs to user 0", "runs as user 1000", "chown", "user:")), said)

    notice = run(["tar", "--extract", "--to-stdout", "--file", packages.file(".tar.gz"), "share/doc/zooid/THIRD-PARTY-glibc"])
    require("(glibc) 2." in notice and "LESSER GENERAL PUBLIC LICENSE" in notice, notice[:500])


@pytest.mark.java
@pytest.mark.full
def test_compose(packages: Packages) -> None:
    """Three servers, and a broker that uses them."""
    with Project(os.path.join(packages.base, "compose"), packages.file("-image.tar")) as project:
        project.cli(1, "create", "/one", "1")
        project.cli(3, "sync", "/one")
        told = run([packages.binary, "cli", "-server", "127.0.0.1:2183", "get", "/one"])
        same(told.strip(), "1", "at a port of the host")
        kafka(project, os.path.join(packages.base, "kafka"))


@pytest.mark.slow
def test_rolling_restart(packages: Packages, rounds: int | None) -> None:
    """The image in three containers that get new addresses, ten times each, while clients write."""
    with Project(os.path.join(packages.base, "rolled"), packages.file("-image.tar")) as project:
        note(roll(project.servers, rounds or 10, MAX_PAUSE_S))


def get(machine: Machine, path: str, *words: str) -> str:
    return machine.run("zooid", "cli", *words, "get", path).strip()


def test_debian_package_unpacks(packages: Packages) -> None:
    root = os.path.join(packages.base, "unpacked")
    run(["dpkg-deb", "--extract", packages.file(".deb"), root])
    require(os.path.isfile(root + SERVICE), "the configuration is not in the package")
    require("--kafka" in run([root + "/usr/bin/zooid", "link", "to-kafka", "--help"]), "zooid-kafka is not in the package")


@pytest.mark.full
def test_debian_package(packages: Packages) -> None:
    """Its whole life on a machine of its own."""
    machine = Machine(packages.base)
    try:
        machine.boot()
        packages.earlier(machine.path("/earlier.deb"))
        shutil.copy(packages.file(".deb"), machine.path("/zooid.deb"))
        machine.run("dpkg", "--install", "/earlier.deb")
        # `dpkg` returns when systemd has heard that it serves.
        require("Created /kept" in machine.run("zooid", "cli", "create", "/kept", "it"), "no node was made")
        shown = machine.run("systemctl", "show", "--property=StatusText,User,NRestarts", "zooid")
        same(sorted(shown.split("\n")[:3]), ["NRestarts=0", "StatusText=Serving clients", "User=zooid"], "the service")
        with open(machine.path(SERVICE), "a") as file:
            file.write("# mine\n")

        machine.run("dpkg", "--install", "/zooid.deb")
        same(get(machine, "/kept"), "it", "the data after the upgrade")
        require("# mine" in open(machine.path(SERVICE)).read(), "the upgrade replaced the configuration")
        same(machine.run("dpkg", "--verify", "zooid").split(), ["??5??????", "c", SERVICE], "changed files")
        require("--kafka" in machine.run("zooid", "link", "to-kafka", "--help"), "zooid-kafka is not in the package")
        exposure = judged(machine)
        instances(machine)
        pages(machine)
        completions(machine)

        machine.off()
        machine.boot()
        same(get(machine, "/kept", "-waitforconnection"), "it", "the data after the power failed")

        machine.run("dpkg", "--remove", "zooid")
        require(os.path.isdir(machine.path("/var/lib/zooid/version-2")), "the data went with the package")
        machine.run("dpkg", "--install", "/zooid.deb")
        same(get(machine, "/kept"), "it", "the data after a new installation")
        machine.run("dpkg", "--purge", "zooid")
        require(os.path.isdir(machine.path("/var/lib/zooid/version-2")), "the data went without a question")
        machine.run("dpkg", "--install", "/zooid.deb")
        answer = "echo 'zooid zooid/remove-data boolean true' | debconf-set-selections"
        machine.run("sh", "-c", answer)
        machine.run("dpkg", "--purge", "zooid")
        left = [path for path in ("/var/lib/zooid", "/etc/zooid", "/usr/bin/zooid") if os.path.exists(machine.path(path))]
        same(left, [], "what is left")
        member_from_init(machine)
        member_from_invitation(machine)
        beside_java(machine)
        same(machine.state(), "running", "the machine")
        note(exposure)
    finally:
        machine.off()


def member_from_init(machine: Machine) -> None:
    """The commands that `zooid init` prints turn the package's standalone server into a member."""
    machine.run("dpkg", "--install", "/zooid.deb")
    printed = machine.run("zooid", "init", "localhost", "--dir", "/ensemble", "--tls", "--quorum-sasl")
    steps = printed.partition("(Debian package):\n")[2].partition("\n\n")[0]
    machine.run("sh", "-ec", "cd /ensemble/localhost\n" + steps)
    machine.run("zooid", "create", "/member", "--context", "ensemble")
    machine.run("sh", "-c", "echo secret | zooid passwd /etc/zooid/users app")
    machine.run("systemctl", "restart", "zooid")
    machine.run("zooid", "get", "/member", "--context", "ensemble")
    machine.run("sh", "-c", "dpkg --purge zooid && rm -rf /etc/zooid /var/lib/zooid")


def member_from_invitation(machine: Machine) -> None:
    """The package's standalone server joins an ensemble, as docs/guides/members.md describes."""
    machine.run("dpkg", "--install", "/zooid.deb")
    machine.run("sh", "-ec", """
        zooid init 127.0.0.1 --name first --dir /first --tls --quorum-sasl \\
            --config-dir /first/127.0.0.1/conf --data-dir /first/127.0.0.1/data
        echo admin.enableServer=false >> /first/127.0.0.1/conf/zoo.cfg
        systemd-run --unit first --service-type notify zooid serve --config /first/127.0.0.1/conf/zoo.cfg
        zooid cli --context first -waitforconnection create /before""")
    token = machine.run("zooid", "member", "add", "localhost:2889:3889;;2282", "--context", "first").split()[-1]
    machine.run("sh", "-ec", f"""
        systemctl stop zooid
        zooid serve --config /etc/zooid/zoo.cfg --data-dir /var/lib/zooid --join {token} --no-start
        systemctl start zooid""")
    for _ in "joined", "restarted":
        eventually(lambda: machine.run("sh", "-c", "zooid member list --context first || true").count(" up ") == 2, "two voters")
        machine.run("systemctl", "restart", "zooid")
    same(machine.run("stat", "-c", "%U:%G %a", "/etc/zooid/member.pem").strip(), "root:zooid 640", "the key's permissions")
    machine.run("sh", "-c", "systemctl stop first && dpkg --purge zooid && rm -rf /etc/zooid /var/lib/zooid")


def beside_java(machine: Machine) -> None:
    """The service leaves port 2181 to a server that runs, or that is installed and stopped."""
    def stays_off(reason: str) -> None:
        said = machine.run("dpkg", "--install", "/earlier.deb")
        require(reason in said, said)
        machine.run("dpkg", "--install", "/zooid.deb")
        shown = machine.run("systemctl", "show", "--property=UnitFileState,ActiveState", "zooid")
        same(sorted(shown.split()), ["ActiveState=inactive", "UnitFileState=disabled"], "the service after an upgrade")

    machine.run("systemd-run", "--unit=other", "--socket-property=ListenStream=2181", "true")
    stays_off("port 2181 is in use")
    machine.run("systemctl", "stop", "other.socket")
    machine.run("systemctl", "enable", "--now", "zooid")
    machine.run("zooid", "cli", "ls", "/")
    # The service is still enabled after a removal.
    machine.run("dpkg", "--remove", "zooid")
    with open(machine.path("/etc/systemd/system/zk.service"), "w") as file:
        file.write("[Service]\nExecStart=/srv/zk/bin/zkServer.sh start-foreground\n")
    stays_off("/etc/systemd/system/zk.service")


def judged(machine: Machine) -> str:
    """systemd's own opinion: no wrong key, and hardly any exposure (of 10)."""
    for unit in ("zooid.service", "zooid@one.service"):
        said = machine.run("systemd-analyze", "verify", unit)
        require("zooid" not in said, said)
    text = machine.run("systemd-analyze", "security", "--no-pager", "--threshold=20", "zooid.service")
    return "exposure " + text.rpartition("zooid.service: ")[2].split()[0]


def instances(machine: Machine) -> None:
    """A second server, with a configuration of its own."""
    with open(machine.path("/etc/zooid/two.cfg"), "w") as file:
        file.write("dataDir=/var/lib/zooid/two\nclientPort=2182\nadmin.enableServer=false\n")
    machine.run("systemctl", "start", "zooid@two")
    machine.run("zooid", "cli", "-server", "localhost:2182", "create", "/other")
    # The sandbox makes the configuration file read-only for the server.
    machine.run("zooid", "reload", "--set", "maxCnxns=500", "--config", "/etc/zooid/two.cfg")
    require(os.path.exists(machine.path("/var/lib/zooid/two/zooid.overrides.cfg")), "the setting was not saved")
    for line, code in ("enforceQuota=ture\n", 1), ("enforceQuota=true\n", 0):
        with open(machine.path("/etc/zooid/two.cfg"), "a") as file:
            file.write(line)
        machine.run("systemctl", "reload", "zooid@two", code=code)
    require("Changes" not in machine.run("zooid", "reload", "--dry-run", "--config", "/etc/zooid/two.cfg"), "systemctl did not reload")
    machine.run("systemctl", "stop", "zooid@two")
    same(machine.run("systemctl", "show", "--property=Result", "zooid@two").strip(), "Result=success", "how it ended")
    os.remove(machine.path("/etc/zooid/two.cfg"))


def pages(machine: Machine) -> None:
    shown = machine.run("man", "zooid-serve")
    require("--data-dir <DIR>" in shown, shown)
    remarks = machine.run("sh", "-c", "zcat /usr/share/man/man1/zooid*.1.gz | groff -man -Tutf8 -ww -z")
    same(remarks, "", "what groff says of the pages")
    names = {os.path.basename(page) for page in glob.glob(machine.path("/usr/share/man/man1/zooid*"))}
    require({"zooid.1.gz", "zooid-cli.1.gz", "zooid-backup-list.1.gz"} <= names, str(names))
    with gzip.open(machine.path("/usr/share/doc/zooid/THIRD-PARTY.gz"), "rt") as file:
        require("\ntokio " in file.read(), "the licences are missing")
    with gzip.open(machine.path("/usr/share/doc/zooid/changelog.gz"), "rt") as file:
        version = machine.run("dpkg-query", "--showformat=${Version}", "--show", "zooid")
        require(file.read().startswith("zooid (%s) " % version), "the changelog is not that of this version")


# What bash does when a user presses the tabulator behind the last word.
COMPLETE = """
. /usr/share/bash-completion/bash_completion
_completion_loader zooid
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)) COMP_LINE=$* COMP_POINT=${#COMP_LINE}
$(complete -p zooid | sed 's/.* -F \\([^ ]*\\) .*/\\1/') zooid "${!#}" "${COMP_WORDS[-2]}"
echo "${COMPREPLY[*]}"
"""


def completions(machine: Machine) -> None:
    for line, wanted in (("zooid che", "check-config"), ("zooid serve --data", "--data-dir"), ("zooid backup li", "list")):
        same(machine.run("bash", "-c", COMPLETE, *line.split()[:1], *line.split()).strip(), wanted, line)
