"""Drives aiozk. ../driver.py defines the protocol."""

import asyncio
import os
import sys

from aiozk import RetryPolicy, ZKClient


async def call(client: ZKClient, op: str, path: str, data: bytes) -> object:
    if op == "ephemeral":
        return await client.create(f"{path}/e", data, ephemeral=True)
    if op == "create":
        return await client.create(f"{path}/n", data, sequential=True)
    if op == "set":
        return (await client.set(path, data, -1)).data_length
    if op == "get":
        return (await client.get(path))[0].decode()
    multi = client.begin_transaction()
    multi.create(f"{path}/n", b"", sequential=True)
    multi.set_data(path, data)
    # `commit` sends the same request, but discards the created paths and the error codes.
    results = (await client.send(multi.request)).responses
    for result in results:
        if getattr(result, "error_code", 0):
            raise result
    return results[0].path


async def report(client: ZKClient, op: str, path: str, size: str) -> None:
    try:
        result = f"ok {await call(client, op, path, bytes(int(size)))}"
    except Exception as error:
        result = f"error {getattr(error, 'error_code', type(error).__name__)}"
    os.write(1, f"{path} {result}\n".encode())


async def main() -> None:
    # The library prints each error code that it does not know.
    sys.stdout = sys.stderr
    # By default the library resends a call after a disconnect, which repeats a write and hides the disconnect otherwise.
    once, timeout_s = RetryPolicy.once(), int(sys.argv[2]) / 1000
    client = ZKClient(sys.argv[1], session_timeout=timeout_s, retry_policy=once, allow_read_only=len(sys.argv) > 3)
    await client.start()
    os.write(1, b"ready\n")
    async with asyncio.TaskGroup() as calls:
        while line := await asyncio.to_thread(sys.stdin.readline):
            calls.create_task(report(client, *line.split()))


if __name__ == "__main__":
    asyncio.run(main())
