// The parts of the npm package that the example in the manual does not use.
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { startCluster } from "quorate-server";

test("errors name their cause", async () => {
  await assert.rejects(startCluster({ node: 1 }), /no option node/);
  await assert.rejects(startCluster({ shards: 17 }), /--shards is "17"/);
  await assert.rejects(startCluster({ nodes: 1, settings: { maxmemory: "much" } }), /"much"/);
});

test("a cluster without stop does not keep Node.js running", () => {
  execFileSync("node", ["-e", 'require("quorate-server").startCluster({ nodes: 1 })'], { timeout: 60_000 });
});

test("the command also runs with Node.js, as under Yarn 4", async () => {
  const launcher = "node_modules/quorate-server/bin/quorate";
  const refused = spawnSync("node", [launcher, "demo", "--nodes", "a b"], { encoding: "utf8" });
  assert.equal(refused.status, 64);
  assert.match(refused.stderr, /"a b"/);

  const demo = spawn("node", [launcher, "demo", "--control", "--nodes=1"]);
  await once(demo.stdout, "data");
  demo.kill("SIGTERM");
  assert.deepEqual(await once(demo, "exit"), [0, null]);
});

test("concurrent requests get their own replies", async () => {
  const cluster = await startCluster({ nodes: 1, etcd: true, tls: true, settings: { maxmemory: undefined } });
  const [node] = cluster.nodes;
  assert.ok(existsSync(cluster.caFile) && Object.values(node).every(Boolean));
  const results = await Promise.allSettled([node.freeze(), cluster.leader(), node.resume(), cluster.leader()]);
  assert.match(results[1].reason.message, /no majority/);
  assert.equal(results[3].value, node);
  await cluster[Symbol.asyncDispose]();
  assert.ok(!existsSync(node.logFile));
  await assert.rejects(cluster.leader(), /was stopped/);
  await cluster.stop();
});
