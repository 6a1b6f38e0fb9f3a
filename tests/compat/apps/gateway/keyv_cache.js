// Uses Keyv's methods for several keys, on keys in many slots.

const { deepEqual } = require("node:assert/strict");
const { createKeyv } = require("@keyv/redis");

(async () => {
  // Keyv reports a failed write only as an event.
  const cache = createKeyv(process.env.REDIS_URL, { namespace: "pages" }).on("error", console.error);
  const keys = Array.from({ length: 40 }, (_, number) => `page:${number}`);
  const stored = async () => (await cache.getMany(keys)).filter(Boolean);
  await cache.setMany(keys.map((key) => ({ key, value: key, ttl: 600000 })));
  deepEqual(await stored(), keys);
  await cache.deleteMany(keys.slice(0, 20));
  deepEqual(await stored(), keys.slice(20));
  await cache.clear();
  deepEqual(await stored(), []);
  await cache.disconnect();
  console.log("passed");
})();
