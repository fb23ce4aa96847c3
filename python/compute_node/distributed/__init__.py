"""Runs a guest on the objects of a bucket, with Dask or another executor: docs/cluster.md#dask."""

from importlib.util import find_spec

if find_spec("fsspec") is None:
    raise ModuleNotFoundError("fsspec is missing; install `compute-node[dask,s3]`", name="fsspec")

from .driver import Options, Report, map_files, verify_files

__all__ = ["Options", "Report", "map_files", "verify_files"]
