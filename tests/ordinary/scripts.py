"""The work of Python programs. Arguments and output are those of ``load/main.go``."""

import asyncio
import json
import sys
from collections import Counter

import nats

from tests.ordinary.devices import devices
from tests.ordinary.tools import TOOLS


async def _at_once(calls):
    results = await asyncio.gather(*calls, return_exceptions=True)
    return [(str(each) or repr(each)) if isinstance(each, Exception) else None for each in results]


async def tenants(job):
    """A patient script creates a stream and then its consumer for each tenant, all at once."""
    client = await nats.connect(job["entries"][0])
    js = client.jetstream(timeout=120, domain=job["domain"] or None)

    async def set_up(name):
        await js.add_stream(name=name, subjects=[f"{name}.>"], num_replicas=job["replicas"])
        await js.add_consumer(name, durable_name="worker")

    return await _at_once(set_up(f"{job['name']}-{i}") for i in range(job["count"]))


async def lookups(job):
    """A script reads many keys at once. By default, nats-py gets each by a request to the API."""
    owner = (await nats.connect(job["home"])).jetstream()
    bucket = await owner.create_key_value(bucket=job["name"], replicas=job["replicas"])
    keys = [str(i) for i in range(job["count"])]
    for first in range(0, len(keys), 200):
        await asyncio.gather(*(bucket.put(key, bytes(job["size"])) for key in keys[first:][:200]))
    client = await nats.connect(job["entries"][0])
    await asyncio.sleep(1)
    bucket = await client.jetstream(domain=job["domain"] or None).key_value(job["name"])
    return await _at_once(map(bucket.get, keys))


#: Each returns, for each item, its error or None.
SCRIPTS = {
    "tenants": lambda job: asyncio.run(tenants(job)),
    "lookups": lambda job: asyncio.run(lookups(job)),
    "devices": devices,
    **TOOLS,
}

if __name__ == "__main__":
    outcomes = SCRIPTS[sys.argv[1]](json.loads(sys.argv[2]))
    errors = Counter(filter(None, outcomes))
    figures = {"offered": len(outcomes), "completed": outcomes.count(None), "errors": errors}
    json.dump(figures, sys.stdout)
