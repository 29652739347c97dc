// What the programs for Node.js share; see work.py for the arguments and the output.

const Redis = require("ioredis");

const PORT = Number(process.argv[2]);
const READY_TIMEOUT = 90000;
const END_TIMEOUT = 90000;
const CLIENTS = 4;

const exceptions = [];

const log = (error) => {
  exceptions.push(String(error));
  console.error(String(error));
};

const connect = (options = {}) => {
  const redis = new Redis({ port: PORT, maxRetriesPerRequest: null, ...options });
  redis.on("error", log);
  return redis;
};

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

// Whether a condition holds before the timeout.
const waitFor = async (holds, timeout = END_TIMEOUT) => {
  const deadline = Date.now() + timeout;
  while (!holds() && Date.now() < deadline) await sleep(5);
  return holds();
};

const report = (name, deviations, why) => console.log(deviations ? `FAILED ${name}: ${why}` : `ok ${name}`);

// Repeats `step` in several loops at the same time until standard input ends. Each loop must succeed
// once before the program is ready.
const repeat = async (step) => {
  let isStopped = false;
  process.stdin.on("end", () => { isStopped = true; }).resume();
  const waiting = new Set(Array(CLIENTS).keys());
  const timer = setTimeout(() => { isStopped = true; }, READY_TIMEOUT);
  const loop = async (number) => {
    while (!isStopped) {
      try {
        await step(number);
        if (waiting.delete(number) && !waiting.size) {
          clearTimeout(timer);
          console.log("ready");
        }
      } catch (error) {
        log(error);
        await sleep(10);
      }
    }
  };
  await Promise.all([...waiting].map(loop));
  report("no exception", exceptions.length, exceptions.slice(0, 3));
};

module.exports = { CLIENTS, PORT, connect, log, repeat, report, sleep, waitFor };
