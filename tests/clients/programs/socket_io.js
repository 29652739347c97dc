// Servers of Socket.IO with one user each. The adapter waits for as many responses as PUBSUB NUMSUB
// counts servers.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io: connectTo } = require("socket.io-client");
const { NODES, connection, logErrors, runRounds } = require("./rounds.js");

const servers = [], clients = [];

const addServer = async () => {
  const name = `user${servers.length}`, http = createServer();
  const pair = [logErrors(new Redis(connection)), logErrors(new Redis(connection))];
  const io = new Server(http, { adapter: createAdapter(...pair) });
  io.on("connection", (socket) => { socket.data.name = name; });
  io.on("name", (reply) => reply(name));
  await once(http.listen(0, "127.0.0.1"), "listening");
  const user = connectTo(`http://127.0.0.1:${http.address().port}`);
  user.on("name", (reply) => reply(name));
  await once(user, "connect");
  servers.push(io);
  clients.push(...pair);
};

// How many different names each server gets.
const countNames = async (ask) => {
  const counts = [];
  for (const io of servers) counts.push(new Set(await ask(io)).size);
  return counts;
};

runRounds(async () => {
  for (let i = 0; i < NODES; i += 1) await addServer();
  // The reply follows that to SUBSCRIBE, also on a connection that was replaced.
  await Promise.all(clients.map((client) => client.ping()));
  return {
    "fetchSockets()": await countNames(async (io) => (await io.fetchSockets()).map((it) => it.data.name)),
    "serverSideEmitWithAck()": await countNames((io) => io.serverSideEmitWithAck("name")),
    "emitWithAck()": await countNames((io) => io.timeout(10000).emitWithAck("name")),
  };
});
