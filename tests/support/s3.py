"""A local server with the API of S3."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.request import Request, urlopen

from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server

from pubsub.jetstream.store.s3_archive import S3Archive
from pubsub.jetstream.store.s3_client import connect

#: the options that all archives of the tests have
KEYS = {"access_key": "the-name", "secret_key": "the-secret", "region": "us-east-1"}


@contextmanager
def s3_server() -> Iterator[str]:
    """Run the server, which has a bucket ``streams``; return its address."""
    # It takes one request at a time, because moto fails to list a bucket during a deletion.
    server = make_server("127.0.0.1", 0, DomainDispatcherApplication(create_backend_app))
    thread = Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        address = f"http://127.0.0.1:{server.port}"
        # all servers of a process have the same buckets
        urlopen(Request(f"{address}/moto-api/reset", method="POST")).close()
        client_of(address).create_bucket(Bucket="streams")
        yield address
    finally:
        server.shutdown()
        thread.join()


@cache
def client_of(address: str) -> Any:
    """A client of that server."""
    return connect({"endpoint": address, **KEYS})


def names(address: str, prefix: str = "") -> list[str]:
    """The names of all objects in the bucket, without the one that checks the credentials."""
    found = client_of(address).list_objects_v2(Bucket="streams", Prefix=prefix)
    keys = [each["Key"] for each in found.get("Contents", ())]
    return [key for key in keys if not key.endswith("pubsub-archive.txt")]


def check_versions(archive: S3Archive, client: Any, bucket: str, folder: Path) -> None:
    client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    (folder / "segment").write_bytes(b"text")
    archive.remove("pubsub-archive.txt")
    for name in ("name", "name", "name-2", "hidden"):
        archive.add(name, str(folder / "segment"))
    # as an earlier release has removed objects
    client.delete_object(Bucket=bucket, Key="v/hidden")
    (earlier,) = archive.sizes().keys() - {"name", "name-2", "hidden"}
    assert earlier.startswith("name?versionId=")
    archive.remove(earlier)
    assert archive.sizes() == {"name": 4, "name-2": 4, "hidden": 4}
    archive.add("name", str(folder / "segment"))
    for name in ("name", "hidden", "absent"):
        archive.remove(name)
    left = client.list_object_versions(Bucket=bucket, Prefix="v/")
    keys = {each["Key"] for each in (*left["Versions"], *left.get("DeleteMarkers", ()))}
    assert keys == {"v/name-2"}
