"""What the stream and the history commands give while a member is down, cut off or older."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S
from harness.server import ZOOID, Server


def zooid(*words):
    return subprocess.run([ZOOID, *words], capture_output=True, text=True, timeout=DEADLINE_S, check=False)


def test_a_down_member_costs_no_stamp_and_a_lone_one_admits_its_doubt(folder):
    with Ensemble("zzz", folder, admin=True) as ensemble:
        leader, (first, second) = ensemble.leader(), ensemble.followers()
        first.kill()
        leader.client().create("/a", b"1")
        done = zooid("changes", "--json", "--server", f"127.0.0.1:{leader.admin_port}", "--from", "oldest", "--no-follow")
        assert "@" in json.loads(done.stdout.splitlines()[-1])["id"], done
        assert leader.request("GET", "/v1/history/a").json["trouble"] is None
        second.pause()
        reply = leader.request("GET", "/v1/history/a")
        assert reply.status == 503 or "may be missing" in reply.json["trouble"], reply
        second.resume()


def test_history_is_not_taken_from_a_member_that_cannot_confirm_it(folder):
    with Server(folder, "z", admin=True) as server:
        client = server.client()
        client.create("/a", b"old")
        stale = server.request("GET", "/v1/replay?view=nodes&path=/a").json
        assert stale.pop("current") is True
        client.set("/a", b"new")

        class EarlierRelease(BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps(stale).encode())

        with HTTPServer(("127.0.0.1", 0), EarlierRelease) as earlier:
            threading.Thread(target=earlier.serve_forever, daemon=True).start()
            address = f"127.0.0.1:{earlier.server_port}"
            alone = zooid("show", "/a@latest", "--http-server", address)
            both = zooid("show", "/a@latest", "--http-server", f"{address},127.0.0.1:{server.admin_port}")
            earlier.shutdown()
        assert (alone.returncode, alone.stdout) == (1, "") and "0.1.4" in alone.stderr, alone
        assert both.returncode == 0 and "new" in both.stdout, both
