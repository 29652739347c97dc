// Jobs of BullMQ: delayed, failing, rate-limited, repeated and scheduled ones. See work.py for the
// arguments and the output.

const { Queue, QueueEvents, Worker } = require("bullmq");
const { PORT, connect, log, repeat, report, waitFor } = require("./work.js");

const connection = { port: PORT };
const DELAY = 3000;
const FAILURES = 2;
const DRAINED_JOBS = 3000;
const STALLED_JOBS = 30000;
const LIMIT = { max: 5, duration: 1000 };

// A kind of job for each loop of `repeat`.
const KINDS = [
  { queue: "jobs", name: "plain" },
  { queue: "jobs", name: "delayed", options: { delay: DELAY } },
  { queue: "jobs", name: "failing", options: { attempts: FAILURES + 1, backoff: 100 } },
  { queue: "limited", name: "limited" },
];
const SCHEDULES = { repeated: { every: 500 }, scheduled: { pattern: "* * * * * *" } };

const executed = []; // { name, id, time } of each attempt
const completed = new Map(); // the result of each job, according to the events in Redis

const run = async (job) => {
  executed.push({ name: job.name, id: job.id, time: Date.now() });
  if (job.name === "failing" && job.attemptsMade < FAILURES) throw new Error("fails on purpose");
  return job.name;
};

// One script removes all jobs, with three commands for each.
const drain = async () => {
  const queue = new Queue("drained", { connection });
  await queue.addBulk(Array.from({ length: DRAINED_JOBS }, () => ({ name: "waiting", data: {} })));
  const before = await queue.count();
  await queue.drain();
  const left = await queue.count();
  report("a long queue is drained", DRAINED_JOBS - before + left, `${left} of ${before} jobs are left`);
  await queue.close();
};

// One script moves all jobs of crashed workers back, and searches the list of active jobs for each.
const recover = async () => {
  const queue = new Queue("stalled", { connection });
  for (let added = 0; added < STALLED_JOBS; added += 1000) {
    await queue.addBulk(Array.from({ length: 1000 }, () => ({ name: "stalled", data: {} })));
  }
  const worker = new Worker("stalled", run, { connection, autorun: false, stalledInterval: 500 });
  worker.on("error", log);
  // The jobs become active, and no worker has their locks.
  const client = connect();
  await client.rename(queue.toKey("wait"), queue.toKey("active"));
  let stalled = 0;
  worker.on("stalled", () => { stalled += 1; }).startStalledCheckTimer();
  await waitFor(() => stalled === STALLED_JOBS);
  const waiting = await queue.getWaitingCount();
  report("stalled jobs are recovered", STALLED_JOBS - waiting, `${waiting} of ${STALLED_JOBS} jobs wait`);
  await Promise.all([worker.close(), queue.close(), client.quit()]);
};

const main = async () => {
  const queues = {}, all = [];
  for (const name of ["jobs", "limited"]) {
    queues[name] = new Queue(name, { connection });
    const events = new QueueEvents(name, { connection, lastEventId: "0-0" });
    events.on("completed", ({ jobId, returnvalue }) => completed.set(`${name} ${jobId}`, returnvalue));
    const limiter = name === "limited" ? LIMIT : undefined;
    const worker = new Worker(name, run, { connection, concurrency: 10, limiter });
    all.push(worker, events, queues[name]);
  }
  all.forEach((part) => part.on("error", log));
  for (const [name, times] of Object.entries(SCHEDULES)) {
    await queues.jobs.upsertJobScheduler(name, times, { name });
  }

  const unfinished = [], early = [], notRepeated = [], twice = [];
  await repeat(async (number) => {
    const { queue, name, options } = KINDS[number];
    const began = Date.now();
    const { id } = await queues[queue].add(name, {}, options);
    if (!await waitFor(() => completed.get(`${queue} ${id}`) === name)) unfinished.push(`${name} ${id}`);
    const attempts = executed.filter((job) => job.name === name && job.id === id);
    if (name === "delayed" && attempts[0]?.time < began + DELAY) early.push(id);
    if (name === "failing" && attempts.length <= FAILURES) notRepeated.push(id);
    if (attempts.length > (name === "failing" ? FAILURES + 1 : 1)) twice.push(`${name} ${id}`);
  });

  report("all jobs run", unfinished.length, `no result of ${unfinished.slice(0, 9)}`);
  report("no job runs twice", twice.length, `${twice.slice(0, 9)}`);
  report("no delayed job runs early", early.length, `early: ${early.slice(0, 9)}`);
  report("failing jobs run again", notRepeated.length, `fewer attempts: ${notRepeated.slice(0, 9)}`);
  const limited = executed.filter((job) => job.name === "limited");
  const periods = (limited.at(-1).time - limited[0].time) / LIMIT.duration + 2;
  report("the rate limit is kept", Math.max(0, Math.ceil(limited.length - LIMIT.max * periods)),
    `${limited.length} jobs in ${periods} periods`);
  for (const name of Object.keys(SCHEDULES)) {
    const end = Date.now();
    const goesOn = await waitFor(() => executed.some((job) => job.name === name && job.time > end));
    const ids = executed.filter((job) => job.name === name).map((job) => job.id);
    report(`${name} jobs continue`, goesOn ? 0 : 1, `${ids.length} jobs, none after the restart`);
    const again = ids.length - new Set(ids).size;
    report(`${name} jobs run once`, again, `${again} of ${ids.length} jobs ran again`);
  }
  await Promise.all(all.map((part) => part.close()));
  await drain();
  await recover();
};

main();
