"""An S3 server and a Dask cluster of two processes, both on 127.0.0.1."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import s3fs  # type: ignore[import-untyped]
from distributed import Client

HOST = "127.0.0.1"


def cluster() -> Client:
    return Client(  # type: ignore[no-untyped-call]
        n_workers=2, threads_per_worker=1, host=HOST, dashboard_address=f"{HOST}:0"
    )


@contextmanager
def s3_server(folder: Path) -> Iterator[dict[str, Any]]:
    """Runs SeaweedFS with the buckets `letters` and `results`, and yields the options of s3fs."""
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    os.environ["AWS_CONFIG_FILE"] = os.environ["AWS_SHARED_CREDENTIALS_FILE"] = os.devnull
    folder.mkdir()
    keys = [{"accessKey": "test", "secretKey": "test-secret"}]
    identity = {"name": "test", "credentials": keys, "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    with ExitStack() as held:
        ports = {
            f"{part}.{kind}": held.enter_context(socket.create_server((HOST, 0))).getsockname()[1]
            for part in ("master", "volume", "filer", "s3")
            for kind in ("port", "port.grpc")
        }
    command = [
        *f"weed -logtostderr server -dir=. -ip={HOST} -ip.bind={HOST}".split(),
        *"-master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64".split(),
        *"-volume.max=100 -s3 -s3.config=s3.json -s3.port.iceberg=0".split(),
        *"-s3.localSocket=s3.sock -filer.localSocket=filer.sock".split(),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    with (folder / "log").open("w") as log:
        server = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + 60
        while not is_listening(ports["s3.port"]):
            if server.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"SeaweedFS does not start: {(folder / 'log').read_text()}")
            time.sleep(0.05)
        url = f"http://{HOST}:{ports['s3.port']}"
        options = {"endpoint_url": url, "key": "test", "secret": "test-secret"}
        for name in ("letters", "results"):
            s3fs.S3FileSystem(**options).mkdir(name)
        yield options
    finally:
        server.kill()
        server.wait()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0
