"""Saves the figures that code shows, and finds a font for their text."""

import functools
import itertools
import logging
import os
from importlib.resources import files
from typing import Any

import matplotlib.font_manager
import matplotlib.pyplot

from .notes import note

plt: Any = matplotlib.pyplot
fonts: Any = matplotlib.font_manager

# Images below these directories are a part of the result.
KEPT = ("/out/", "/mnt/data/")

# Where a shown figure goes, with a place for its number; nowhere if files are no output.
path_pattern = ""
numbers = itertools.count(1)
last_closed: Any = None


def begin(pattern: str) -> None:
    global path_pattern, numbers
    path_pattern = pattern
    numbers = itertools.count(1)


def save(write: Any) -> None:  # noqa: ANN401
    """Calls `write` with the path of the next figure."""
    if path_pattern:
        write(path_pattern.format(next(numbers)))
    else:
        note("a figure is not kept, because the output is not a tree")


def is_saved(figure: Any) -> bool:  # noqa: ANN401
    return getattr(figure, "was_saved", False) and not figure.stale


def show_figure(figure: Any) -> None:  # noqa: ANN401
    if not is_saved(figure):
        save(functools.partial(figure.savefig, bbox_inches="tight"))


def show_figures(close: bool = True) -> None:
    global last_closed
    if not plt.get_fignums():
        return
    current = plt.gcf()
    try:
        for figure in map(plt.figure, plt.get_fignums()):
            show_figure(figure)
        plt.figure(current)
    finally:
        # A figure that cannot be drawn must not fail all later steps.
        if close:
            last_closed = current
            plt.close("all")


def track_figures() -> None:
    """Lets `show()` save figures, except those that the code has saved as an image itself."""
    savefig = plt.Figure.savefig

    @functools.wraps(savefig)
    def saving(figure: Any, fname: Any, **options: Any) -> None:  # noqa: ANN401
        is_kept = is_saved(figure)
        savefig(figure, fname, **options)
        if isinstance(fname, (str, os.PathLike)):
            path = os.path.realpath(fname).lower()
            is_kept |= path.startswith(KEPT) and path.endswith(".png")
        figure.was_saved = is_kept
        figure.stale = False

    @functools.wraps(plt.savefig)
    def save_current(*args: object, **options: object) -> None:
        # After `show()`, the current figure would be a new, blank one.
        figure = last_closed if last_closed and not plt.get_fignums() else plt.gcf()
        figure.savefig(*args, **options)

    plt.Figure.savefig = saving
    plt.savefig = save_current
    plt.Figure.show = lambda figure, warn=True: show_figure(figure)
    plt.show = lambda *_, block=None, **__: show_figures(close=block is not False)


def add_fallback_font() -> None:
    """Lets one font supply the Chinese, Japanese and Korean glyphs, whatever font the code names."""
    fonts.fontManager.addfont(str(files("noto_cjk_sans_jp_regular") / "NotoSansCJKjp-Regular.otf"))
    fallback = fonts.findfont(fonts.FontProperties(family=[fonts.fontManager.ttflist[-1].name]))
    find = fonts.FontManager._find_fonts_by_props

    @functools.wraps(find)
    def with_fallback(*args: object, **options: object) -> list[object]:
        return [*find(*args, **options), fallback]

    fonts.FontManager._find_fonts_by_props = with_fallback
    logging.getLogger(fonts.__name__).addFilter(is_other_message)


def is_other_message(record: logging.LogRecord) -> bool:
    """matplotlib would repeat its warning for each label."""
    if record.levelno == logging.WARNING and str(record.msg).startswith("findfont"):
        note("a font of this figure is not installed, and DejaVu Sans or Noto Sans CJK replaces it")
        return False
    return True


def close_fonts() -> None:
    fonts._get_font.cache_clear()
