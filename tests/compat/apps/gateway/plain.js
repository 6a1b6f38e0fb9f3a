// One connection of ioredis that neither retries nor reconnects. See ../README.md.
const { createInterface } = require("node:readline");
const Redis = require("ioredis");

const say = (value) => console.log(JSON.stringify(value));

async function main() {
  const client = new Redis(process.env.REDIS_URL, {
    lazyConnect: true,
    retryStrategy: null,
    maxRetriesPerRequest: 0,
    enableOfflineQueue: false,
  });
  client.on("close", () => {
    console.error("ioredis: the connection has closed");
    process.exit(1);
  });
  client.on("message", (_, message) => say([message]));
  await client.connect();
  for await (const line of createInterface({ input: process.stdin })) {
    const commands = JSON.parse(line).map(([name, ...args]) => [name.toLowerCase(), ...args]);
    if (commands[0][0] === "subscribe") {
      say([await client.subscribe(commands[0][1])]);
      continue;
    }
    const replies = await client.pipeline(commands).exec();
    say(replies.map(([error, reply]) => (error ? { error: error.message } : reply)));
  }
  process.exit(0);
}

main();
