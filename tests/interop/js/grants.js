// The restricted user "js" of test_grants.py. It does one round for each line of its input. Its
// watch and its consumers last through all rounds.
"use strict";

const { deepEqual, equal, ok, rejects } = require("node:assert/strict");
const { createInterface } = require("node:readline");
const { connect } = require("nats");

async function all(pending) {
  const found = [];
  for await (const each of await pending) found.push(each);
  return found;
}

async function main() {
  const nc = await connect({ servers: process.argv[2].split(","), user: "js", pass: "secret", noRandomize: true });
  const js = nc.jetstream({ timeout: 30000 });
  const [carts, files] = [await js.views.kv("carts"), await js.views.os("files")];
  const watch = (await carts.watch({ key: "*.watched" }))[Symbol.asyncIterator]();
  const ordered = (await (await js.consumers.get("ORDERS")).consume({ expires: 2000 }))[Symbol.asyncIterator]();
  await (await nc.jetstreamManager()).consumers.add("ORDERS", { durable_name: "js", ack_policy: "explicit" });
  const consumers = [await js.consumers.get("ORDERS", "js"), await js.consumers.get("JOBS", "js")];
  for await (const value of createInterface({ input: process.stdin })) {
    const key = `js.${value}`;
    const revision = await carts.create(key, value);
    await carts.update(key, value, revision);
    equal((await carts.get(key)).string(), value);
    equal((await carts.get(key, { revision })).string(), value);
    await carts.delete(key);
    equal((await all(carts.history({ key }))).length, 3);
    await carts.purge(key);
    await carts.put("js.watched", value);
    equal((await watch.next()).value.string(), value);
    deepEqual(await all(carts.keys()), ["js.watched"]);
    await rejects(carts.get("other.watched"), /missing grant/);
    await rejects(carts.put("other.watched", value), /missing grant/);

    const object = Buffer.from(value.repeat(100000));
    await files.putBlob({ name: "js" }, object);
    ok(object.equals(await files.getBlob("js")));
    ok((await files.list()).some(({ name }) => name === "js"));
    await files.delete("js");

    await js.publish("orders.js.new", value);
    await js.publish("jobs.js", value);
    equal((await ordered.next()).value.string(), value);
    for (const consumer of consumers) {
      const message = await consumer.next();
      equal(message.string(), value);
      ok(await message.ackAck());
    }
    console.log(nc.info.server_name);
  }
  process.exit(0);
}

main();
