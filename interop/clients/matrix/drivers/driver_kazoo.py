"""Drives kazoo. ../driver.py defines the protocol."""

import os
import sys
import threading

from kazoo.client import KazooClient


def call(client: KazooClient, op: str, path: str, data: bytes) -> object:
    if op == "ephemeral":
        return client.create(f"{path}/e", data, ephemeral=True)
    if op == "create":
        return client.create(f"{path}/n", data, sequence=True)
    if op == "set":
        return client.set(path, data).dataLength
    if op == "get":
        return client.get(path)[0].decode()
    multi = client.transaction()
    multi.create(f"{path}/n", sequence=True)
    multi.set_data(path, data)
    results = multi.commit()
    # The operations before the failed one have the code 0.
    for result in results:
        if getattr(result, "code", 0):
            raise result
    return results[0]


def report(client: KazooClient, op: str, path: str, size: str) -> None:
    try:
        result = f"ok {call(client, op, path, bytes(int(size)))}"
    except Exception as error:
        result = f"error {getattr(error, 'code', repr(error))}"
    os.write(1, f"{path} {result}\n".encode())


def main() -> None:
    client = KazooClient(sys.argv[1], timeout=int(sys.argv[2]) / 1000, read_only=len(sys.argv) > 3)
    client.start(timeout=None)
    print("ready", flush=True)
    for line in sys.stdin:
        threading.Thread(target=report, args=(client, *line.split()), daemon=True).start()


if __name__ == "__main__":
    main()
