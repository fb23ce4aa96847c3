"""Runs in `_initialize`, so the node's snapshot has these modules."""

import io
import os
import sys

os.environ.update(HOME="/tmp", MPLCONFIGDIR="/tmp", MPLBACKEND="agg")
sys.dont_write_bytecode = True
sys.path.insert(0, "/site")
sys.path.append("/runtime")


def preload() -> None:
    import matplotlib.pyplot as plt
    import node_driver
    import pandas as pd  # type: ignore[import-untyped]

    # The first figure loads the fonts and the PNG writer.
    table = pd.read_csv(io.StringIO("a,b\nx,1\n"))
    str(table.groupby("a").sum().describe())
    table.plot.bar()
    plt.savefig(io.BytesIO())
    plt.close()
    node_driver.track_figures()


preload()
