// Adds jobs to queues of BullMQ and runs them, until the input ends. The arguments are ports. Prints
// the numbers of jobs that were acknowledged, never ran, and ran twice.

const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const { Cluster } = require("ioredis");

// The slots of these hash tags are in different ranges.
const TAGS = ["b", "c", "d", "a"];
const PAUSE = 50;
const PATIENCE = 30000;
const nodes = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port }));
const ignore = () => {};
const acknowledged = [], runs = new Map();

let isOver = false;
process.stdin.on("end", () => { isOver = true; }).resume();

const work = async (tag) => {
  const connect = () => new Cluster(nodes, { redisOptions: { maxRetriesPerRequest: null } }).on("error", ignore);
  const prefix = `{${tag}}`;
  const queue = new Queue("jobs", { connection: connect(), prefix }).on("error", ignore);
  const run = async ({ id }) => { runs.set(id, (runs.get(id) ?? 0) + 1); };
  const options = { connection: connect(), prefix, lockDuration: 10000, stalledInterval: 2000, maxStalledCount: 9 };
  new Worker("jobs", run, options).on("error", ignore);
  for (let number = 0; !isOver; number += 1) {
    const jobId = `${tag}-${number}`;
    await queue.add("job", {}, { jobId }).then(() => acknowledged.push(jobId), ignore);
    await sleep(PAUSE);
  }
};

Promise.all(TAGS.map(work)).then(async () => {
  const missing = () => acknowledged.filter((id) => !runs.has(id)).length;
  for (let waited = 0; missing() > 0 && waited < PATIENCE; waited += PAUSE) await sleep(PAUSE);
  const twice = [...runs.values()].filter((count) => count > 1).length;
  console.log(JSON.stringify([acknowledged.length, missing(), twice]));
  process.exit();
});
