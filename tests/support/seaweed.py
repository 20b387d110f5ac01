"""A real S3 server, SeaweedFS, for tests. Import the fixtures ``seaweed`` and ``s3_url``."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pubsub.jetstream.store.s3_client import connect
from tests.support.patience import wait_for
from tests.support.ports import free_port

BUCKET = "backups"
#: access keys, and what they may do; the secret key is ``NAME-secret``
USERS = {"writer": ["Admin", "Read", "Write", "List"], "reader": ["Read", "List"]}
_INSTALLED = Path(__file__).parents[2] / ".venv" / "seaweedfs" / "bin"


def use_s3(monkeypatch: pytest.MonkeyPatch, endpoint: str, user: str = "writer") -> None:
    """Give botocore, also in child processes, an endpoint and keys and no other source of them."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"):
        monkeypatch.setenv(name, os.devnull)
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.setenv(name, "127.0.0.1")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
    monkeypatch.setenv("AWS_DEFAULT_REGION", "us-east-1")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", user)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", f"{user}-secret")


def client_of(endpoint: str) -> Any:
    """botocore's client, with all rights."""
    with pytest.MonkeyPatch.context() as patch:
        use_s3(patch, endpoint)
        return connect({})


def _command(program: str, folder: Path, port: int) -> list[str]:
    identities = [
        {
            "name": name,
            "credentials": [{"accessKey": name, "secretKey": f"{name}-secret"}],
            "actions": actions,
        }
        for name, actions in USERS.items()
    ]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    flags = {"ip": "127.0.0.1", "ip.bind": "127.0.0.1", "s3.ip.bind": "127.0.0.1", "dir": folder}
    for part in ("master", "volume", "filer", "s3"):
        flags |= {f"{part}.port": free_port(), f"{part}.port.grpc": free_port()}
    flags |= {"s3": "true", "s3.port": port, "s3.port.iceberg": 0, "s3.config": folder / "s3.json"}
    flags |= {"s3.localSocket": folder / "s3.sock", "filer.localSocket": folder / "filer.sock"}
    flags |= {"master.telemetry": "false", "master.electionTimeout": "100ms"}
    flags |= {"master.volumeSizeLimitMB": 1024, "volume.max": 100, "volume.minFreeSpace": "10MiB"}
    return [program, "server", *(f"-{name}={value}" for name, value in flags.items())]


@contextmanager
def running_seaweed() -> Iterator[str]:
    """Run SeaweedFS on 127.0.0.1, with the bucket ``BUCKET``; return its endpoint."""
    program = shutil.which("weed") or shutil.which("weed", path=_INSTALLED)
    if program is None:
        pytest.skip("SeaweedFS was not found: run .ci/run install, or put weed on the PATH")
    # The paths of its Unix sockets have to be short.
    with tempfile.TemporaryDirectory() as name, open(Path(name, "log"), "wb") as log:
        folder, port = Path(name), free_port()
        endpoint = f"http://127.0.0.1:{port}"
        # It would read settings and keys from the environment and the home directory.
        command = _command(program, folder, port)
        process = subprocess.Popen(command, cwd=folder, env={"HOME": name}, stdout=log, stderr=log)
        client = client_of(endpoint)

        def is_ready() -> bool:
            assert process.poll() is None, (folder / "log").read_text()[-2000:]
            try:
                if not client.list_buckets()["Buckets"]:
                    client.create_bucket(Bucket=BUCKET)
                client.put_object(Bucket=BUCKET, Key="ready", Body=b"yes")
            except Exception:  # noqa: BLE001  each of its parts fails in another way at first
                return False
            return True

        try:
            wait_for(is_ready, "the start of SeaweedFS")
            yield endpoint
        finally:
            client.close()
            process.kill()
            process.wait()
            # No flag moves these sockets, which are named after its ports.
            for part, number in re.findall(r"-(\w+)\.port\.grpc=(\d+)", " ".join(command)):
                Path(f"/tmp/seaweedfs-{part}-grpc-{number}.sock").unlink(missing_ok=True)


@pytest.fixture(scope="module")
def seaweed() -> Iterator[str]:
    """The endpoint of a SeaweedFS."""
    with running_seaweed() as endpoint:
        yield endpoint


@pytest.fixture
def s3_url(seaweed: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """An empty place, ``s3://BUCKET/PREFIX``. The environment has its endpoint and keys."""
    use_s3(monkeypatch, seaweed)
    return f"s3://{BUCKET}/{uuid.uuid4().hex}"
