"""The OpenAPI file: schemathesis compares it with the answers."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from pubsub.testing.child import ChildServer
from tests.http_gateway.caller import GATEWAY

CONFIG = """
authorization { token: s3cr3t }
streams { ORDERS { subjects: ["orders.>"] } }
buckets { settings {} }
"""
#: 503 is the documented answer without responders; a stream decides what it accepts.
CHECKS = (
    "status_code_conformance,content_type_conformance,response_headers_conformance,"
    "response_schema_conformance,negative_data_rejection,unsupported_method,ignored_auth"
)


def test_the_file_needs_no_login(lab):
    described = lab.start(GATEWAY + "authorization { token: t }").caller()("GET openapi.json")
    assert len(described.json()["paths"]) == 5


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("schemathesis"), reason="pip install schemathesis")
def test_schemathesis_finds_no_difference(tmp_path):
    # Stopping fails if a call has logged an exception.
    with ChildServer(tmp_path, GATEWAY + CONFIG, jetstream=True) as server:
        # The events of ORDERS never end, so only its other streams are asked for.
        (tmp_path / "schemathesis.toml").write_text('[parameters]\n"path.name" = "MISSING"\n')
        result = subprocess.run(
            [
                *("schemathesis", "run", f"{server.http_gateway_url}/v1/openapi.json"),
                *("--url", server.http_gateway_url, "--header", "Authorization: Bearer s3cr3t"),
                *("--checks", CHECKS, "--seed", "1", "--max-examples", "60"),
                *("--phases", "examples,coverage,fuzzing"),
            ],
            cwd=tmp_path, capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert result.returncode == 0, result.stdout
