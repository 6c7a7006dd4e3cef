"""Runs one command with `zooid cli` or zkCli.sh."""

import os
import re
import subprocess

from harness.expect import DEADLINE_S
from harness.server import ORACLE, QUICK, ZOOID

HERE = os.path.dirname(os.path.abspath(__file__))

ZKCLI = ["java", QUICK, "-Xmx128m", "-XX:SharedArchiveFile=%s.jsa" % ORACLE,
         "-Dlogback.configurationFile=%s/quiet.xml" % HERE, "-cp", "%s/*" % ORACLE,
         "org.apache.zookeeper.ZooKeeperMain"]


def cli(member, *words):
    return run([ZOOID, "cli", "-server", "127.0.0.1:%d" % member.port, *words])


def zkcli(member, *words):
    """Without what it says about the connection, from a thread of its own."""
    code, out, err = run(ZKCLI + ["-server", "127.0.0.1:%d" % member.port, *words])
    out = re.sub(r"^Connecting to \S+\n", "", out)
    for said in ("\nWATCHER::\n", "\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\n"):
        out = out.replace(said, "", 1)
    return code, out, err


def run(command):
    done = subprocess.run(command, capture_output=True, timeout=DEADLINE_S, text=True, env=dict(os.environ, TZ="UTC"))
    return done.returncode, done.stdout, done.stderr
