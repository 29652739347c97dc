// The parts of the npm package that the example in the manual does not use.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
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
