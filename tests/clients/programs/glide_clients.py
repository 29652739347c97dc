"""Clients of valkey-glide. They start only if the server says in INFO that it is a master."""

import asyncio

from glide import GlideClient, GlideClientConfiguration, GlideError, NodeAddress
from rounds import HOST, NODES, PORT, await_reconnect, report, rounds


async def main() -> None:
    settings = GlideClientConfiguration([NodeAddress(HOST, PORT)])
    clients = []
    async for number in rounds():
        clients += [await GlideClient.create(settings) for _ in range(NODES)]
        for client in clients:
            await await_reconnect(client.ping, GlideError)
        channel = f"glide{number}"
        for client in clients[-NODES:]:
            await client.subscribe({channel}, timeout_ms=10_000)
        report({
            "incr()": [await client.incr("glide") for client in clients],
            "get()": [await client.get("glide") for client in clients],
            "publish()": [await client.publish("hello", channel) for client in clients],
        })


if __name__ == "__main__":
    asyncio.run(main())
