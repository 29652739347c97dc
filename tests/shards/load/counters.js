// Like counters.py, with the library in the first argument: ioredis or node-redis.

const { setTimeout: sleep } = require("node:timers/promises");

const [library, counters, ...ports] = process.argv.slice(2);
const PAUSE = 5;
const now = () => Number(process.hrtime.bigint()) / 1e9;

const connect = {
  // A write that the library repeats after a lost connection could be executed twice.
  ioredis: async () => new (require("ioredis").Cluster)(
    ports.map((port) => ({ host: "127.0.0.1", port })),
    { retryDelayOnFailover: 0, redisOptions: { autoResendUnfulfilledCommands: false } },
  ).on("error", () => {}),
  "node-redis": () => require("redis").createCluster({
    rootNodes: ports.map((port) => ({ url: `redis://127.0.0.1:${port}` })),
  }).on("error", () => {}).connect(),
};

let isOver = false;
process.stdin.on("end", () => { isOver = true; }).resume();

const work = async (client) => {
  while (!isOver) {
    const key = `counter:${Math.floor(Math.random() * counters)}`, isWrite = Math.random() < 0.7;
    const began = now();
    const [value, error] = await (isWrite ? client.incr(key) : client.get(key))
      .then((reply) => [Number(reply), null], (caught) => [null, String(caught)]);
    console.log(JSON.stringify([key, isWrite, began, now(), value, error]));
    await sleep(PAUSE);
  }
};

connect[library]().then((client) => Promise.all([work(client), work(client)])).then(() => process.exit());
