// Two Socket.IO servers with the Redis adapter. Each must reach the other's client.

const { deepEqual } = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

async function start(name) {
  const publisher = new Redis(process.env.REDIS_URL);
  const subscriber = publisher.duplicate();
  const http = createServer().listen(0, "127.0.0.1");
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber) });
  server.on("connection", (socket) => socket.join(name));
  await once(http, "listening");
  // Its reply follows those of the adapter's subscriptions.
  await subscriber.ping();
  const client = io(`http://127.0.0.1:${http.address().port}`).on("name", (reply) => reply(name));
  await once(client, "connect");
  return { name, server, client };
}

(async () => {
  const [a, b] = [await start("a"), await start("b")];
  for (const [{ server }, other] of [[a, b], [b, a]]) {
    server.to(other.name).emit("news", "hello");
    deepEqual(await once(other.client, "news"), ["hello"]);
    // These wait for as many servers as PUBSUB NUMSUB counts.
    deepEqual((await server.fetchSockets()).length, 2);
    deepEqual((await server.timeout(5000).emitWithAck("name")).sort(), ["a", "b"]);
  }
  console.log("passed");
  process.exit();
})();
