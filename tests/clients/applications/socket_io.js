// Messages between two servers of Socket.IO, with the streams adapter. See work.py for the arguments
// and the output.

const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-streams-adapter");
const { Server } = require("socket.io");
const { io: connectTo } = require("socket.io-client");
const { connect, repeat, report, sleep, waitFor } = require("./work.js");

const MESSAGES = 10;
const RECONNECT_INTERVAL = 2000;

const startServer = async () => {
  const redis = connect({ protocol: 2 }); // the adapter does not understand RESP3
  const http = createServer();
  const io = new Server(http, { adapter: createAdapter(redis), connectionStateRecovery: {} });
  await new Promise((resolve) => http.listen(0, "127.0.0.1", resolve));
  return { io, url: `http://127.0.0.1:${http.address().port}` };
};

// A client that receives numbered messages.
class Client {
  received = new Set();
  last = 0;
  repeated = 0;
  connections = 0;
  recovered = 0;

  constructor(url) {
    this.socket = connectTo(url, { reconnectionDelay: 100 });
    this.socket.on("message", (number) => {
      this.repeated += number <= this.last ? 1 : 0;
      this.last = number;
      this.received.add(number);
    });
    this.socket.on("connect", () => {
      this.connections += 1;
      this.recovered += this.socket.recovered ? 1 : 0;
    });
  }

  // How many messages are missing since the first one that was received.
  missing(sent) {
    return sent + 1 - Math.min(...this.received) - this.received.size;
  }
}

const main = async () => {
  const [sender, receiver] = [await startServer(), await startServer()];
  const connected = new Client(receiver.url), reconnecting = new Client(receiver.url);
  let sent = 0;
  const send = () => sender.io.emit("message", sent += 1);
  const isReceived = (number) => connected.last >= number && reconnecting.last >= number;
  // A server reads only what was sent after its start.
  while (!isReceived(1)) {
    send();
    await sleep(100);
  }

  // A session is lost if the connection ends again while the session is restored.
  const disconnect = () => reconnecting.socket.connected && reconnecting.socket.io.engine.close();
  const timer = setInterval(disconnect, RECONNECT_INTERVAL);
  await repeat(async () => {
    for (let i = 0; i < MESSAGES; i += 1) send();
    const last = sent;
    await waitFor(() => isReceived(last));
    await sleep(20);
  });
  clearInterval(timer);

  report("messages arrive", connected.missing(sent), `${connected.missing(sent)} of ${sent} are missing`);
  report("messages arrive once and in order", connected.repeated, `${connected.repeated} are repeated`);
  const lostSessions = reconnecting.connections - 1 - reconnecting.recovered;
  report("a reconnected client gets what it missed", lostSessions || reconnecting.missing(sent),
    `${lostSessions} lost sessions, ${reconnecting.missing(sent)} missing messages`);
  process.exit();
};

main();
