// Workers of BullMQ. A queue finds them by the names in CLIENT LIST.

const { Queue, Worker } = require("bullmq");
const { NODES, connection, logErrors, runRounds, waitFor } = require("./rounds.js");

const queues = [], workers = [];

const isConnected = async (worker) => (await worker.backend.blockingConnection.client).status === "ready";

// One after the other, so that HAProxy uses all nodes for each kind of connection.
const add = async (list, create) => {
  for (let i = 0; i < NODES; i += 1) {
    list.push(logErrors(create(`number${list.length}`)));
    await list.at(-1).waitUntilReady();
  }
};

const askAll = (ask) => Promise.all(queues.map(ask));

runRounds(async () => {
  await add(queues, () => new Queue("jobs", { connection }));
  await add(workers, (name) => new Worker("jobs", async () => {}, { connection, name }));
  for (const worker of workers) await waitFor(() => isConnected(worker));
  await askAll((queue) => queue.add("job", {}));
  await waitFor(async () => await queues[0].getJobCountByTypes("waiting", "active") === 0);
  const countNames = async (queue) => new Set((await queue.getWorkers()).map((it) => it.rawname)).size;
  return {
    "getWorkers()": await askAll(countNames),
    "getWorkersCount()": await askAll((queue) => queue.getWorkersCount()),
    "getCompletedCount()": await askAll((queue) => queue.getCompletedCount()),
  };
});
