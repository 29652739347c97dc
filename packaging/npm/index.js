// Starts quorate clusters for tests. `quorate demo --control` does the work; index.d.ts describes the interface.
"use strict";

const { spawn } = require("node:child_process");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

const program = join(__dirname, "bin", `${process.platform}-${process.arch}`, "quorate");

/** @param {string[]} words */
function startProgram(words) {
  // In its own session, the program survives a kill of this process group, and cleans up.
  const child = spawn(program, words, { detached: true });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const closed = new Promise((resolve) => child.on("close", resolve));
  let reason = "";
  child.on("error", (error) => (reason += error.message));
  child.stderr.setEncoding("utf8").on("data", (text) => (reason += text));
  // The missing reply reports this error.
  child.stdin.on("error", () => {});

  const handles = /** @type {any[]} */ ([child, child.stdin, child.stdout, child.stderr]);
  let waits = 0;
  /**
   * The program keeps Node.js running only during such a wait, so a test without `stop` does not hang.
   * @type {<T>(promise: Promise<T>) => Promise<T>}
   */
  const wait = (promise) => {
    if (waits++ === 0) handles.forEach((handle) => handle.ref());
    return promise.finally(() => {
      if (--waits === 0) handles.forEach((handle) => handle.unref());
    });
  };

  return {
    /** Sends a line, and returns the next line of the output. @param {string} command */
    async request(command) {
      child.stdin.write(`${command}\n`);
      const line = await wait(lines.next());
      if (line.done) {
        await wait(closed);
        throw new Error((!child.killed && reason.trim()) || "the cluster was stopped");
      }
      const reply = JSON.parse(line.value);
      if (reply.error) throw new Error(reply.error);
      return reply;
    },
    async stop() {
      child.kill();
      await wait(closed);
    },
  };
}

/** @type {typeof import("./index").startCluster} */
async function startCluster({ nodes = 3, shards = 1, etcd = false, tls = false, settings = {}, ...others } = {}) {
  const [unknown] = Object.keys(others);
  if (unknown) throw new TypeError(`there is no option ${unknown}`);
  const { request, stop } = startProgram([
    ...["demo", "--control", `--nodes=${nodes}`, `--shards=${shards}`],
    ...(etcd ? ["--etcd"] : []),
    ...(tls ? ["--tls"] : []),
    "--",
    ...Object.entries(settings).flatMap(([name, value]) => (value === undefined ? [] : `--${name}=${value}`)),
  ]);
  /** @type {{ nodes: Record<string, any>[], ca_file: string | null }} */
  const description = await request("");
  const all = description.nodes.map((node) => ({
    id: node.id,
    shard: node.shard,
    host: node.host,
    port: node.port,
    url: node.url,
    discoveryPort: node.discovery_port,
    etcdUrl: node.etcd_url,
    httpUrl: node.http_url,
    logFile: node.log_file,
    kill: () => request(`kill ${node.id}`),
    freeze: () => request(`freeze ${node.id}`),
    resume: () => request(`resume ${node.id}`),
    restart: () => request(`restart ${node.id}`),
  }));
  const leader = async (shard = 1) => all[(await request(`leader ${shard}`)).leader - 1];
  return { nodes: all, url: all[0].url, caFile: description.ca_file, leader, stop, [Symbol.asyncDispose]: stop };
}

module.exports = { program, startCluster };
