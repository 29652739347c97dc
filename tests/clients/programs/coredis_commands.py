"""The commands of Redis 8 with coredis, which sends them only if the server has that version."""

import asyncio
from contextlib import AsyncExitStack

from coredis import PureToken, Redis
from coredis.exceptions import ConnectionError as BrokenConnection
from rounds import HOST, NODES, PORT, await_reconnect, report, rounds

SECONDS = 3_600


async def ask(client: "Redis[bytes]", key: str) -> dict[str, object]:
    """The reply to each command. All keys begin with `key`."""
    fields, text, stream = key + "h", key + "s", key + "x"
    await client.xgroup_create(stream, "group", "0", mkstream=True)
    for entry in ("1-1", "2-1", "3-1"):
        await client.xadd(stream, {"a": 1}, identifier=entry)
    await client.xreadgroup("group", "consumer", {stream: ">"})
    return {
        "HSETEX": await client.hsetex(fields, {"a": 1, "b": 2}, ex=SECONDS),
        "HGETEX": await client.hgetex(fields, ["a", "c"], persist=True),
        "HGETDEL": await client.hgetdel(fields, ["b"]),
        "MSETEX": await client.msetex({text: "old", key: 1}, ex=SECONDS),
        "SET IFEQ": await client.set(text, "new", ifeq="old"),
        "DIGEST": await client.digest(text),
        "DELEX": [await client.delex(text, ifeq=value) for value in ("old", "new")],
        "INCREX": await client.increx(key, increment=2, upperbound=10),
        "XNACK": await client.xnack(stream, "group", PureToken.FAIL, ["3-1"]),
        "XACKDEL": await client.xackdel(stream, "group", ["1-1", "4-1"]),
        "XDELEX": await client.xdelex(stream, ["2-1"], PureToken.ACKED),
        "XCFGSET": await client.xcfgset(stream, idmp_maxsize=10),
    }


async def main() -> None:
    clients: list[Redis[bytes]] = []
    async with AsyncExitStack() as stack:
        async for number in rounds():
            clients += [await stack.enter_async_context(Redis(HOST, PORT)) for _ in range(NODES)]
            replies = []
            for place, client in enumerate(clients):
                await await_reconnect(client.ping, BrokenConnection)
                replies.append(await ask(client, f"coredis:{number}:{place}"))
            report({command: [reply[command] for reply in replies] for command in replies[0]})


if __name__ == "__main__":
    asyncio.run(main())
