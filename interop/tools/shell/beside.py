"""Lines that run in `zooid cli` and in zkCli.sh, each below a node of its own: what they print and return is the same."""

import os
import re
import subprocess

from harness.expect import DEADLINE_S, same

HERE = os.path.dirname(os.path.abspath(__file__))

# Each in a call of its own. /R is the node that belongs to the shell.
CALLS = """
create /R hello
create /R/b
create /R/b/empty ""
create -s /R/b/s- x
create -c /R/box y
create /R/acl data digest:bob:xx=:cdrwa,world:anyone:r
create -t 600000 /R/short x
get /R
get -s /R
get -b /R
get -x /R
get -b /R/b
get -x /R/b
get /R/b
get /R/b/empty
get -x /R/b/empty
get /R/nope
get R
get /R/
get
set /R x -s
set -v 9 /R x
set /R -b aMOkCWxsbwo=
get /R
get -x /R
set /R "two words and a longer line, of more than sixteen bytes"
get -x /R
set /R
set /R/nope x
ls -s /R
ls -R /R
ls /R
ls /R watch
ls
get /R true
stat /R/b watch
stat /R/b
stat /R/nope
stat
getAcl -s /R
getAcl /R/acl
getAcl /R/nope
getAcl
setAcl -s /R/b world:anyone:cdra
setAcl -R /R/b world:anyone:cdrwa
setAcl -v 9 /R/b world:anyone:r
setAcl /R/b foo:bar
setAcl /R/b
getAllChildrenNumber /R
getAllChildrenNumber /R/nope
getAllChildrenNumber
getEphemerals
getEphemerals /R
sync /R
sync
whoami
config
config -s
create /R
create /R/x/y
create -c -e /R/z
create -t x /R/z
create -t 5 -e /R/z
create -t 5 -c /R/z
create
listquota /R
delquota /R
setquota -n 2 /R
listquota /R
setquota -b 1000 /R
setquota -N 100 /R
setquota -B 5000 /R
listquota /R
setquota -n 2 /R/b
setquota -n 0 /R
setquota -b -1 /R
setquota -n x /R
setquota /R
setquota -n 2
setquota -n 2 /R/nope
setquota -n 2 /zookeeper/quota/R
delquota -n /R
delquota -N /R
listquota /R
delquota /R
listquota /R
setquota -n 9 /R/b
setquota -n 9 /R
delquota /R/b
ls /zookeeper/quota
listquota
delquota
removewatches /R/box
removewatches
redo 99
addWatch
addWatch -m BOGUS /R
reconfig
reconfig -add x -members y
reconfig -members x -file y
reconfig -add server.9=h:1:2;3
version 1
delete /R
delete -v 9 /R/box
delete /R/box 3
delete
deleteall /R/nope
deleteall
bogus
deleteall /R -b 2
ls /R
""".strip().splitlines()

# What differs on purpose, and why.
DIFFERENT = {
    "create /R/x/y": "ours names the missing parent",
    "get R": "ours names the path",
    "get /R/": "the same",
    "addWatch -m BOGUS /R": "ours names what is wrong",
    "get": "zkCli.sh lists the options below the usage; ours are in it",
    "set /R": "the same",
    "setAcl /R/b foo:bar": "zkCli.sh sends no ACL then, and says that it is not valid, too",
    "setquota -n 0 /R": "nothing was set, so ours fails; zkCli.sh returns 0",
    "setquota -b -1 /R": "the same",
    "setquota -n x /R": "ours names what is wrong",
    "setquota /R": "nothing was set, so ours fails; zkCli.sh returns 0",
    "setquota -n 2 /zookeeper/quota/R": "the same",
    "bogus": "our usage has more commands",
}

# In one session.
SESSION = """
create -e /R 1
getEphemerals
addauth digest bob:pw
create /R-mine secret auth::cdrwa
getAcl /R-mine
get /R-mine
printwatches off
printwatches
get -w /R
removewatches /R -d
removewatches /R -d
stat -w /R
set /R 2
addWatch /R
removewatches /R -r
redo 1
redo 99
history
delete /R-mine
close
""".strip().splitlines()


def words(line):
    """As a shell gives them to a program."""
    return [word.strip('"') for word in re.findall(r'"[^"]*"|\S+', line)]


def zkcli(lab, lines):
    """Exit code, output and errors of each line, in one session of zkCli.sh."""
    lib = os.path.join(os.environ["INTEROP_OUT"], "oracle", "lib")
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m"]
    java += [f"-Dlogback.configurationFile={HERE}/quiet.xml", "-cp", f"{lib}/*", f"{HERE}/Lines.java"]
    java += ["-server", f"127.0.0.1:{lab.port}", "-waitforconnection"]
    text = "".join(line + "\n" for line in lines)
    process = subprocess.run(java, input=text.encode(), capture_output=True, timeout=DEADLINE_S)
    out, err = (re.split(r"\x01(-?\d+)\n", text.decode()) for text in (process.stdout, process.stderr))
    # Before the first mark: what it says of the connection.
    found = list(zip(map(int, out[3::2]), out[2::2], err[2::2]))
    same(len(found), len(lines), f"lines that zkCli.sh ran: {process.stderr.decode()}")
    return found


def alike(result, root):
    """Times, transactions and the node of the shell differ between two runs of the same commands."""
    code, out, err = result

    def plain(text):
        # The operators suite checks this addition to zkCli.sh's output.
        text = re.sub(r"\[Warning\]: hard quotas are not enforced.*\n", "", text)
        text = re.sub(r"Zxid = 0x[0-9a-f]+", "Zxid = 0xN", text)
        text = re.sub(r"Owner = 0x[1-9a-f]\w+", "Owner = 0xS", text)
        return re.sub(r"time = .*", "time = T", text).replace(root, "/R")

    return code, plain(out), plain(err)


def compare(lab):
    """What differs, a line for each."""
    wrong = []
    # Watches of earlier lines would print their events at any time.
    lines = ["printwatches off"] + [line.replace("/R", "/its") for line in CALLS]
    its = zkcli(lab, lines)[1:]
    for line, result in zip(CALLS, its):
        mine = lab.cli(*words(line.replace("/R", "/mine")))
        mine = alike((mine.code, mine.out, mine.err), "/mine")
        its_one = alike(result, "/its")
        if line not in DIFFERENT and mine != its_one:
            wrong.append(f"{line}: {mine} where zkCli.sh has {its_one}")
        if line in DIFFERENT and mine == its_one:
            wrong.append(f"{line}: does not differ any more")
    return wrong


def compare_session(lab):
    its = [alike(one, "/its") for one in zkcli(lab, [line.replace("/R", "/its") for line in SESSION])]
    mine = lab.cli(stdin="".join(line.replace("/R", "/mine") + "\n" for line in SESSION))
    mine = alike((mine.code, mine.out, mine.err), "/mine")
    same(mine[1], "".join(out for _, out, _ in its), "output")
    same(mine[2], "".join(err for _, _, err in its), "errors")
