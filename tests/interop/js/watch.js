// Reads a bucket in each way, and publishes each value on seen.BUCKET, until it is killed.

const { connect } = require("nats");

async function main() {
  const nc = await connect({ servers: process.argv[2] });
  const js = nc.jetstream();
  const ordered = await js.consumers.get("KV_js-pull");
  await ordered.consume({ expires: 2000, callback: (message) => nc.publish("seen.js-pull", message.data) });
  const bucket = await js.views.kv("js-watch", { bindOnly: true });
  for await (const entry of await bucket.watch()) nc.publish("seen.js-watch", entry.value);
}

main().catch(console.error);
