"""Abusive clients must not delay a well-behaved one or exhaust the server's memory."""

from harness import wire
from harness.expect import eventually
from harness.plugin import zooid_only
from storage.disk.servers import wait_for_log

from .abuse import ABUSES, MEASURE_S, affordable, measure_each, prepared_server
from .servers import max_open_files


# Java queues replies without limit for clients that never read.
@zooid_only
@max_open_files()
def test_abuse(folder, sampled):
    server = prepared_server(folder)
    found = measure_each(server, ABUSES, 1 if sampled else MEASURE_S)
    client = server.client()
    client.set("/good", b"still")
    wait_for_log(server, "the client is not reading")
    affordable(server, found)

    def alone():
        lines = wire.word(server.port, "mntr").splitlines()
        counts = dict(line.split("\t") for line in lines if "\t" in line)
        return int(counts["zk_num_alive_connections"]) <= 2
    eventually(alone, "the end of all abusive connections", 40)
