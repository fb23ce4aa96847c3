"""The imports. The memory image has their result, so they must not depend on the job."""

import builtins
import gc
import importlib
import io
import os
import sys

os.environ.update(HOME="/tmp", MPLCONFIGDIR="/usr/matplotlib", MPLBACKEND="agg")
sys.dont_write_bytecode = True
sys.path.insert(0, "/site")

# The driver's modules that change what later imports see, and those that need pandas.
EARLY = ["integers", "clock", "event_loop"]
LATE = ["counters"]


def preload() -> None:
    for name in EARLY:
        importlib.import_module(f".{name}", __package__)

    import pandas as pd  # type: ignore[import-untyped]

    from . import descriptors, figures, image, notebook, step

    for name in LATE:
        importlib.import_module(f".{name}", __package__)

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
    image.forget_world()
    gc.collect()
    assert not descriptors.open_now(), "a step would not know this descriptor"


preload()
# The collector then skips the objects of the image, and their pages stay unchanged.
gc.collect()
gc.freeze()
