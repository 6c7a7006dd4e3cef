"""The proxy that injects network faults does what the trials assume."""

import asyncio
import socket

from harness.expect import DEADLINE_S, free_port

from .ways import Way


def test_a_muted_party_cannot_send_on_a_new_connection():
    async def scenario():
        accepted = asyncio.Queue()
        server = await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), "127.0.0.1", 0)
        way, port = Way(), free_port()
        way.mute = True
        await way.open(port, server.sockets[0].getsockname()[1])
        # The data is there before the proxy accepts, so a proxy that reads at all reads it before it has connected.
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"held")
            reader, _writer = await accepted.get()
            entrance = next(end for end in way.ends if hasattr(end, "reaching"))
            await entrance.reaching
            with entrance.transport.get_extra_info("socket").dup() as proxy_end:
                assert proxy_end.recv(4, socket.MSG_PEEK) == b"held"
            way.hold(False)
            assert await reader.readexactly(4) == b"held"

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))
