// ioredis, with a user name and a password for Sentinel. See tests/compat/clients/sentinel.
const Redis = require("ioredis");

const { SENTINELS: addresses, PASSWORD: password } = process.env;
const sentinels = addresses.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const primary = new Redis({
  sentinels,
  name: "mymaster",
  password,
  sentinelUsername: "default",
  sentinelPassword: password,
  connectTimeout: 2000,
  socketTimeout: 2000,
  sentinelCommandTimeout: 1000,
}).on("error", (error) => console.error(error.message));

async function write() {
  for (let number = 0; ; number++) {
    await primary.rpush("ioredis", number).then(
      () => console.log(String(number)),
      (error) => console.error(error.message),
    );
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

if (process.argv[2] === "subscriber") {
  const subscriber = primary.duplicate().on("error", (error) => console.error(error.message));
  subscriber.on("message", (channel, message) => console.log(message)).subscribe("news");
  setInterval(() => subscriber.ping().catch(() => {}), 1000);
} else {
  write();
}
