// Checks the etcd port of one node with the client etcd3, which uses gRPC. Arguments: the address, and a
// prefix for all keys.
"use strict";

const assert = require("node:assert/strict");
const { Etcd3 } = require("etcd3");

const sleep = (milliseconds) => new Promise((done) => setTimeout(done, milliseconds));

async function until(condition) {
  for (let rest = 100; !condition(); rest--) {
    assert.ok(rest > 0, "it takes too long");
    await sleep(50);
  }
}

const checks = {
  async "keys"(client, prefix) {
    await client.put(prefix + "a").value("1");
    assert.equal(await client.get(prefix + "a").string(), "1");
    await client.put(prefix + "b").value(Buffer.from([0, 255]));
    assert.deepEqual(await client.getAll().prefix(prefix).keys(), [prefix + "a", prefix + "b"]);
    assert.equal((await client.delete().prefix(prefix)).deleted, "2");
    assert.equal(await client.get(prefix + "a"), null);
  },
  async "transactions"(client, prefix) {
    const create = () => client.if(prefix, "Create", "==", 0).then(client.put(prefix).value("1"))
      .else(client.get(prefix)).commit();
    assert.equal((await create()).succeeded, true);
    const second = await create();
    assert.equal(second.succeeded, false);
    assert.equal(second.responses[0].response_range.kvs[0].value.toString(), "1");
  },
  async "leases"(client, prefix) {
    const lease = client.lease(30);
    await lease.put(prefix).value("1");
    await lease.keepaliveOnce();
    await lease.revoke();
    assert.equal(await client.get(prefix), null);
  },
  async "locks"(client, prefix) {
    const order = [];
    const work = (name) => client.lock(prefix).ttl(30).do(async () => {
      order.push(name);
      await sleep(50);
      order.push(name);
    });
    await work("a");
    await assert.rejects(client.lock(prefix).do(() => work("b")), /lock/);
    assert.deepEqual(order, ["a", "a"]);
  },
  async "elections"(client, prefix) {
    const [first, second] = [client.election(prefix, 30), client.election(prefix, 30)];
    const campaign = first.campaign("first");
    await new Promise((done) => campaign.on("elected", done));
    const other = second.campaign("second");
    assert.equal(await first.leader(), "first");
    await campaign.resign();
    await new Promise((done) => other.on("elected", done));
    assert.equal(await first.leader(), "second");
    await other.resign();
  },
  async "watches"(client, prefix) {
    const events = [];
    const watcher = await client.watch().prefix(prefix).withPreviousKV().create();
    watcher.on("put", (kv, old) => events.push(["put", kv.value.toString(), old && old.value.toString()]));
    watcher.on("delete", (kv, old) => events.push(["delete", old.value.toString()]));
    await client.put(prefix + "a").value("1");
    await client.put(prefix + "a").value("2");
    await client.delete().key(prefix + "a");
    await until(() => events.length === 3);
    assert.deepEqual(events, [["put", "1", null], ["put", "2", "1"], ["delete", "2"]]);
    await watcher.cancel();
  },
  async "many at once"(client, prefix) {
    const numbers = Array.from({ length: 500 }, (_, number) => number);
    await Promise.all(numbers.map((number) => client.put(prefix + number).value(number)));
    const found = await Promise.all(numbers.map((number) => client.get(prefix + number).number()));
    assert.deepEqual(found, numbers);
  },
  async "status"(client) {
    assert.match((await client.maintenance.status()).version, /^3\.6/);
    assert.equal((await client.cluster.memberList({})).members.length, 3);
  },
};

async function main() {
  const [endpoint, prefix] = process.argv.slice(2);
  const client = new Etcd3({ hosts: endpoint.slice(endpoint.indexOf(":") + 1) });
  for (const [name, check] of Object.entries(checks)) {
    try {
      await check(client, prefix + name + "/");
      console.log("ok " + name);
    } catch (error) {
      console.error(error);
      console.log("FAILED " + name + ": " + String(error.message).replaceAll("\n", " "));
    }
  }
  client.close();
}

main();
