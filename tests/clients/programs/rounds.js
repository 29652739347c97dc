// What the programs for Node.js share; see rounds.py for the argument and the output.

const { createInterface } = require("node:readline");

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const NODES = 3;

// The libraries report a broken connection, and replace it.
const logErrors = (emitter) => emitter.on("error", (error) => console.error(String(error)));

const waitFor = async (holds) => {
  while (!await holds()) await new Promise((resolve) => setTimeout(resolve, 20));
};

// `round` returns its answers.
const runRounds = async (round) => {
  try {
    for await (const _ of createInterface({ input: process.stdin })) {
      console.log("answers", JSON.stringify(await round()));
    }
    process.exit(0);
  } catch (error) {
    console.error(String(error));
    process.exit(1);
  }
};

module.exports = { NODES, connection, logErrors, runRounds, waitFor };
