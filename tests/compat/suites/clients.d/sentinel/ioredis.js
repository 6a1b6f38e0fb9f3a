// ioredis, with a user name and a password for Sentinel. See tests/compat/clients/sentinel.
const Redis = require("ioredis");

const sentinels = process.env.SENTINELS.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const primary = new Redis({
  sentinels,
  name: "mymaster",
  password: process.env.PASSWORD,
  sentinelUsername: "default",
  sentinelPassword: process.env.PASSWORD,
}).on("error", (error) => console.error(error.message));

(async () => {
  for (let number = 0; ; number++) {
    await primary.rpush("ioredis", number).then(
      () => console.log(String(number)),
      (error) => console.error(error.message),
    );
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
})();
