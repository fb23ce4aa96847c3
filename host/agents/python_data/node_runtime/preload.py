"""Runs in `_initialize`, so the node's snapshot has these modules."""

import builtins
import gc
import importlib
import io
import os
import sys

os.environ.update(HOME="/tmp", MPLCONFIGDIR="/usr/matplotlib", MPLBACKEND="agg")
sys.dont_write_bytecode = True
sys.path.insert(0, "/site")


def preload() -> None:
    # These change what later imports see.
    for name in "integers", "clock", "event_loop":
        importlib.import_module(f".{name}", __package__)

    import pandas as pd  # type: ignore[import-untyped]

    from . import descriptors, figures, notebook, step

    # The first figure loads the text layout and the PNG writer.
    figures.add_fallback_font()
    table = pd.read_csv(io.StringIO("a,b\nx,1\n"))
    str(table.groupby("a").sum().describe())
    table.plot.bar()
    figures.plt.savefig(io.BytesIO())
    figures.plt.close()
    figures.track_figures()
    notebook.add_display()
    vars(builtins).update(_step=step.run, _done=step.finish)

    figures.close_fonts()
    gc.collect()
    assert not descriptors.open_now(), "a step would not know this descriptor"


preload()
# The collector then skips the objects of the snapshot, and their pages stay unchanged.
gc.collect()
gc.freeze()
