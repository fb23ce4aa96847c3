#!/usr/bin/env python3
"""Makes the images of this folder: two samples of the data set, and digits drawn with strokes.

    python3 examples/digits/images.py

The names end with the digit. A test reads them.
"""

from pathlib import Path

import numpy as np
import samples
from PIL import Image
from sklearn.datasets import load_digits  # type: ignore[import-untyped]

HERE = Path(__file__).resolve().parent
SIDE = 200

# Handwriting that the network has not seen, by its number in the data set.
WRITTEN = {"written-3": 1418, "written-5": 1420}

# The digit and its style, the paper, the ink, the height, the pen, and the place of the digit.
DRAWN = {
    "drawn-2": (2, 0, "white", "black", 150, 14, (0.5, 0.5)),
    "drawn-4": (4, 1, "midnightblue", "gold", 90, 7, (0.9, 0.1)),
    "drawn-7": (7, 1, "lightyellow", "firebrick", 60, 4, (0.1, 0.8)),
    "drawn-9": (9, 0, "black", "white", 180, 24, (0.4, 0.5)),
}


def main() -> None:
    data = load_digits()
    images = {name: samples.handwritten(data.images[number]) for name, number in WRITTEN.items()}
    random = np.random.default_rng(3)
    for name, (digit, style, paper, color, height, pen, place) in DRAWN.items():
        lines = samples.shaken(samples.STYLES[digit][style], random, unrest=0.3)
        ink = samples.drawn(lines, 2 * SIDE, 2 * height, 2 * pen, np.array(place)).reduce(2)
        images[name] = Image.composite(
            Image.new("RGB", ink.size, color), Image.new("RGB", ink.size, paper), ink
        )
    for name, image in images.items():
        image.save(HERE / f"{name}.png", optimize=True)


if __name__ == "__main__":
    main()
