// Checks the client-side cache and the JSON client of node-redis, and the session store connect-redis, with
// one node. Arguments: the address, and a prefix for all keys.

"use strict";

const assert = require("assert/strict");
const { setTimeout: pause } = require("timers/promises");
const { BasicClientSideCache, createClient } = require("redis");
// This package offers its name only to `import`, which ignores NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);

const WRITES = 50;
// Long enough for a late invalidation message.
const PAUSE_MS = 20;

const [endpoint, prefix] = process.argv.slice(2);

function socketOptions() {
  const [kind, host, port] = endpoint.split(":");
  return kind === "unix" ? { path: host } : { host, port: Number(port) };
}

async function withCache(use) {
  const cache = new BasicClientSideCache({ recordStats: true });
  const client = createClient({ RESP: 3, socket: socketOptions(), clientSideCache: cache });
  client.on("error", () => {});
  await client.connect();
  try {
    await use(client, cache);
  } finally {
    client.destroy();
  }
}

// A client reads its own latest write, and nobody else changes the key, so its value stays cached.
async function ownWrites(client, cache) {
  const key = `${prefix}own`;
  for (let number = 0; number < WRITES; number++) {
    await client.set(key, String(number));
    assert.equal(await client.get(key), String(number), "its own latest write");
    const { missCount } = cache.stats();
    await pause(PAUSE_MS);
    assert.equal(await client.get(key), String(number));
    assert.equal(cache.stats().missCount, missCount, "the value is still cached");
  }
}

// A value that another client has written is cached at the first read.
async function writesOfOthers(client, cache) {
  const key = `${prefix}others`;
  await withCache(async (other) => {
    for (let number = 0; number < WRITES; number++) {
      await other.set(key, String(number));
      while (await client.get(key) !== String(number)) await pause(1);
      const { missCount } = cache.stats();
      await pause(PAUSE_MS);
      assert.equal(await client.get(key), String(number));
      assert.equal(cache.stats().missCount, missCount, "the value is still cached");
    }
  });
}

// The JSON client changes a document, and its cached copy follows.
async function documents(client) {
  const key = `${prefix}document`;
  assert.equal(await client.json.set(key, "$", { visits: 1, tags: ["a"] }), "OK");
  assert.deepEqual(await client.json.get(key), { visits: 1, tags: ["a"] });
  assert.deepEqual(await client.json.numIncrBy(key, "$.visits", 2), [3]);
  assert.deepEqual(await client.json.arrAppend(key, "$.tags", "é", null), [3]);
  assert.deepEqual(await client.json.get(key), { visits: 3, tags: ["a", "é", null] });
  assert.equal(await client.json.del(key), 1);
}

async function sessions(client) {
  const key = `${prefix}session`;
  const store = new RedisStore({ client, prefix: `${key}:`, ttl: 100 });
  const isFresh = async (id) => (await client.ttl(`${key}:${id}`)) >= 90;
  await store.set("a", { user: 1 });
  await store.set("b", { user: 2, cookie: { expires: new Date(Date.now() + 100000) } });
  assert.deepEqual(await store.get("a"), { user: 1 });
  assert.deepEqual([await isFresh("a"), await isFresh("b")], [true, true]);
  assert.deepEqual((await store.ids()).sort(), ["a", "b"]);
  assert.deepEqual((await store.all()).map(({ id, user }) => `${id}${user}`).sort(), ["a1", "b2"]);
  await client.expire(`${key}:a`, 10);
  await store.touch("a", { user: 1 });
  assert.ok(await isFresh("a"));
  await client.pExpire(`${key}:a`, 60);
  await pause(80);
  assert.equal(await store.get("a"), null);
  assert.equal(await store.length(), 1);
  await store.destroy("b");
  assert.equal(await store.length(), 0);
}

async function main() {
  const checks = {
    "own writes": ownWrites,
    "writes of others": writesOfOthers,
    "JSON documents": documents,
    "sessions of connect-redis": sessions,
  };
  for (const [name, check] of Object.entries(checks)) {
    try {
      await withCache(check);
      console.log(`ok ${name}`);
    } catch (error) {
      console.log(`FAILED ${name}: ${String(error.message).split("\n")[0]}`);
    }
  }
}

main();
