// A BullMQ worker or producer, on ioredis.

const { appendFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const { REDIS_URL, APPS_QUEUE, APPS_SETTINGS, APPS_PREFIX } = process.env;
const INTERVAL_MS = 100;

const connection = { url: REDIS_URL };
if (APPS_SETTINGS === "timeouts") {
  // The socket timeout must exceed the worker's longest blocking command, which is 10 seconds.
  Object.assign(connection, { socketTimeout: 12000, connectTimeout: 2000 });
}
const options = APPS_PREFIX ? { connection, prefix: APPS_PREFIX } : { connection };

// Appends a job number to a file in the working directory, where `run` reads it.
function record(name, number) {
  appendFileSync(name, `${number}\n`);
}

function log(error) {
  console.error(String(error));
}

async function produce() {
  const queue = new Queue(APPS_QUEUE, options).on("error", log);
  for (let number = 0; ; number++) {
    try {
      await queue.add("job", { number });
      record("acknowledged", number);
    } catch (error) {
      log(`job ${number}: ${error}`);
      record("errors", number);
    }
    await sleep(INTERVAL_MS);
  }
}

if (process.argv[2] === "worker") {
  const job = async ({ data }) => record("done", data.number);
  new Worker(APPS_QUEUE, job, options).on("error", log);
} else {
  produce();
}
