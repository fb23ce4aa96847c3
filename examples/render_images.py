#!/usr/bin/env python3
"""Renders the images in `images/`: landscapes of layered ridges. Needs numpy and Pillow.

    python3 examples/render_images.py

`lake.jpg` is wide. `valley.jpg` is stored lying on its side, as phones store a portrait photograph,
and its EXIF data say how to turn it.
"""

from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

Array = NDArray[np.float64]

IMAGES = Path(__file__).resolve().parent / "images"
LONG, SHORT = 1600, 1067
ORIENTATION, TURN_RIGHT = 0x0112, 6


def noise(random: np.random.Generator, height: int, width: int, coarsest: int, rough: float) -> Array:
    """Sums smooth random fields; each has twice the detail of the one before and `rough` times its strength."""
    total, strength, cells = np.zeros((height, width)), 1.0, coarsest
    while cells < max(height, width):
        grid = random.standard_normal((cells * height // width + 3, cells + 3)).astype(np.float32)
        total += strength * np.asarray(Image.fromarray(grid).resize((width, height), Image.Resampling.BICUBIC))
        strength, cells = strength * rough, cells * 2
    return total


def mixed(back: Array, front: Array, share: Array) -> Array:
    return back + (front - back) * share[..., None]


def land(random: np.random.Generator, height: int, width: int, ridges: int) -> Array:
    """Paints a sky at sunset, and ridges from far to near. Far ones take the color of the air."""
    down = np.linspace(0, 1, height)[:, None] * np.ones(width)
    air = np.array([244.0, 190.0, 140.0])
    image = mixed(np.array([58.0, 92.0, 150.0]) * np.ones((height, width, 3)), air, down**0.8)
    sun_x, sun_y = 0.68 * width, 0.52 * height
    x, y = np.meshgrid(np.arange(width), np.arange(height))
    distance = np.hypot(x - sun_x, y - sun_y) / height
    clouds = np.clip(noise(random, height, width, 3, 0.55) * 0.5 - 0.1, 0, 0.8) * (1 - down) ** 0.5
    image = mixed(image, np.array([255.0, 214.0, 186.0]), clouds)
    image = mixed(image, np.array([255.0, 240.0, 200.0]), np.exp(-((distance * 5) ** 2)) * 0.9)
    for ridge in range(ridges):
        near = (ridge + 1) / ridges
        profile = noise(random, 1, width, 2 + ridge, 0.52)[0]
        top = height * (0.5 + 0.42 * near**1.3) - profile * height * 0.045 * (1.4 - near * 0.6)
        relief = noise(random, height, width, 4 + 3 * ridge, 0.5)
        # The side towards the sun is lighter.
        light = np.clip(1 + 22 * np.gradient(relief, axis=1) * (1.4 - near) + 0.1 * relief, 0.35, 1.9)
        ground = np.array([70.0, 84.0, 62.0]) * (1.15 - 0.55 * near) * light[..., None]
        haze = np.clip(0.85 * (1 - near) + 0.3 * (y - top) / height * (1 - near), 0, 1)
        image = mixed(image, mixed(ground, air * 0.92, haze), np.clip(y - top, 0, 1))
    return image


def lake(random: np.random.Generator) -> Array:
    """Paints land, and below it a lake that mirrors the land in waves."""
    shore = SHORT * 62 // 100
    above = land(random, shore, LONG, 5)
    rows = np.arange(SHORT - shore)
    depth = rows / rows[-1]
    waves = noise(random, SHORT - shore, LONG // 8, 20, 0.8).repeat(8, axis=1) * (2 + 26 * depth[:, None])
    mirrored = np.clip(shore - 1 - rows[:, None] * 1.5 - waves, 0, shore - 1).astype(int)
    water = above[mirrored, np.arange(LONG)[None]] * (0.82 - 0.25 * depth[:, None, None])
    return np.concatenate([above, water + np.array([0.0, 4.0, 12.0])])


def saved(random: np.random.Generator, image: Array, path: Path, orientation: int) -> None:
    """Adds the grain of a sensor, and writes a JPEG."""
    grain = random.normal(0, 1.2, image.shape)
    pixels = Image.fromarray(np.clip(image + grain, 0, 255).astype(np.uint8))
    exif = Image.Exif()
    exif[ORIENTATION] = orientation
    pixels.save(path, quality=80, optimize=True, exif=exif)
    print(f"{path.name}: {path.stat().st_size} bytes")


if __name__ == "__main__":
    random = np.random.default_rng(11)
    saved(random, lake(random), IMAGES / "lake.jpg", 1)
    saved(random, np.rot90(land(random, LONG, SHORT, 7)), IMAGES / "valley.jpg", TURN_RIGHT)
