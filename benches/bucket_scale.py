"""Measures `map_files` on Dask and S3: the time for each object, and the driver's peak memory.

PYTHONPATH=python:python/tests python3 benches/bucket_scale.py target/release/node [COUNT...]
"""

import resource
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import s3fs  # type: ignore[import-untyped]
from bucket import cluster, s3_server  # type: ignore[import-not-found]
from compute_node.distributed import map_files

GUEST = Path(__file__).resolve().parent.parent / "guest-workloads/dist/word-count-rust.wasm"
RATIO_MAX = 1.2


def fill(s3: dict[str, str], count: int) -> None:
    objects = {f"letters/{count}/{index}": f"letter {index} of {count}".encode() for index in range(count)}
    s3fs.S3FileSystem(**s3).pipe(objects, batch_size=16)


def main() -> None:
    rows = []
    with TemporaryDirectory() as folder, s3_server(Path(folder, "s3")) as s3, cluster() as client:
        for count in map(int, sys.argv[2:] or ["1000", "10000"]):
            client.submit(fill, s3, count).result()
            start = time.monotonic()
            report = map_files(
                client,
                GUEST,
                f"s3://letters/{count}",
                out=f"s3://results/{count}",
                storage_options=s3,
                data_dir=Path(folder, "data"),
                program=Path(sys.argv[1]).resolve(),
                progress=False,
            )
            assert report.done == count, report.failed
            each_ms = (time.monotonic() - start) * 1000 / count
            peak_mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
            print(f"{count} objects: {each_ms:.1f} ms each, driver {peak_mib:.0f} MiB", flush=True)
            rows.append((each_ms, peak_mib))
    sys.exit(any(last > first * RATIO_MAX for first, last in zip(rows[0], rows[-1], strict=True)))


if __name__ == "__main__":
    main()
