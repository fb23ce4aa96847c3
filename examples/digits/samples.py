"""Samples to train on: distorted handwriting of the data set, and digits drawn with strokes."""

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw

Floats = NDArray[np.float64]
Images = NDArray[np.float32]

SIDE = 28  # pixels of a sample
FINE = 4  # times as many pixels while a sample is made

# The data set has the order of the forms that people filled in. Each form begins with three times
# 0 to 9, and the last three forms begin here. The network is not trained on them.
UNSEEN = 1415

# Ways to write each digit: strokes between `;`, with a corner at each `|`, through points `x y` of
# a box 60 wide and 100 high.
STYLES = [
    [
        "30 0,8 20,2 50,10 82,30 100,50 82,58 50,50 18,32 0",
        "40 2,14 12,2 46,10 88,30 98,54 70,58 34,46 8,26 6",
        "22 4,4 30,4 70,26 100,54 74,56 30,36 2,18 8,14 16",
    ],
    [
        "30 0,30 100",
        "10 26,34 0|34 0,34 100",
        "12 22,32 0|32 0,32 100;8 100,54 100",
        "30 0,32 50,30 100",
    ],
    [
        "6 24,14 6,32 0,50 10,52 30,38 56,4 100|4 100,58 100",
        "4 20,24 0,50 14,46 44,22 80,4 92,2 80,16 74,34 90,60 94",
        "6 12,34 0,50 20,36 60,12 96,0 84,14 74,60 92",
        "4 6,46 4,50 20,4 96|4 96,60 94",
        "8 30,10 8,32 0,54 16,44 50,6 90,22 86,44 98,60 86",
    ],
    [
        "6 12,28 0,50 12,46 36,24 46|24 46,50 56,56 78,36 98,4 90",
        "6 2,54 2|54 2,26 40|26 40,52 54,54 82,30 100,2 88",
        "4 16,24 0,48 12,40 36,20 48,26 50,52 62,50 86,24 100,2 82",
        "10 4,44 0,50 18,26 42,14 46,44 54,52 76,32 98,0 94",
    ],
    [
        "40 0,2 66|2 66,58 66;42 40,42 100",
        "10 0,6 50|6 50,54 50;48 0,46 100",
        "42 100,42 0|42 0,2 68|2 68,60 68",
        "6 2,2 40,20 54,52 44;54 0,50 50,46 100",
        "22 0,2 56|2 56,60 54;40 28,34 100",
    ],
    [
        "52 2,12 2|12 2,8 42|8 42,30 36,54 54,50 84,26 100,2 90",
        "12 4,10 44|10 44,34 38,54 62,40 94,4 94;12 4,56 2",
        "56 2,20 4,12 34,40 48,48 74,26 98,0 86",
        "14 0,10 40,38 46,50 72,30 100,0 92;14 2,58 0",
    ],
    [
        "44 0,18 24,4 62,14 96,38 98,54 76,42 54,18 56,6 72",
        "50 6,24 8,6 46,8 86,32 100,54 80,44 56,20 56,6 74",
        "22 0,4 40,2 76,20 100,46 92,56 70,40 58,16 70,8 88",
        "40 0,16 30,4 70,20 98,44 94,50 74,34 62,10 78",
    ],
    [
        "4 2,56 2|56 2,22 100",
        "4 2,56 2|56 2,26 100;14 50,54 50",
        "4 14,6 2|6 2,56 2|56 2,36 40,28 100",
        "2 10,20 4,54 4,50 24,34 60,30 100",
        "2 16,16 4,50 6|50 6,40 100",
    ],
    [
        "50 14,30 0,10 16,20 40,46 60,50 84,30 100,8 84,14 60,42 38,50 14",
        "30 48,10 26,30 0,50 24,30 48,6 74,30 100,56 74,30 48",
        "54 8,28 0,8 18,28 42,48 68,36 96,12 92,10 72,34 44,52 20,56 4",
        "44 12,24 2,10 20,30 46,44 74,28 98,10 80,28 50,48 24,40 6",
    ],
    [
        "52 20,34 2,10 14,6 36,24 50,48 36,52 16|52 16,50 60,44 100",
        "50 26,30 0,8 24,26 48,50 28|50 28,52 70,34 98,8 92",
        "52 12,28 0,6 26,26 50,52 22|52 22,52 100",
        "50 14,26 2,4 28,18 46,44 32,52 10,48 50,36 100",
        "48 20,28 4,8 24,20 44,46 28,50 16,40 60,20 100",
    ],
]


def smooth(points: Floats) -> Floats:
    """Returns the Catmull-Rom curve through points, with eight steps between two of them."""
    if len(points) == 2:
        return points
    ends = np.vstack([2 * points[0] - points[1], points, 2 * points[-1] - points[-2]])
    t = np.linspace(0, 1, 8)[:, None]
    curves = [
        b + ((c - a) * t + (2 * a - 5 * b + 4 * c - d) * t**2 + (3 * b - a - 3 * c + d) * t**3) / 2
        for a, b, c, d in zip(ends, ends[1:], ends[2:], ends[3:], strict=False)
    ]
    return np.vstack(curves)


def shaken(style: str, random: np.random.Generator, unrest: float = 1) -> list[Floats]:
    """Returns the lines of a digit as an unsteady hand draws them: bent, turned, leaning, wide."""
    corners = random.normal(0, 10 * unrest, (2, 2, 2))
    turn = np.eye(2) + random.normal(0, 0.15 * unrest, (2, 2))
    turn[0, 0] *= random.uniform(0.7, 1.5) ** unrest
    lines = []
    for stroke in style.split(";"):
        end = None
        for part in stroke.split("|"):
            points = np.array([point.split() for point in part.split(",")], float)
            x, y = (points / [60, 100]).T
            bend = np.einsum("ip,jp,ijk->pk", np.stack([1 - x, x]), np.stack([1 - y, y]), corners)
            moved = points + bend + random.normal(0, 6 * unrest, points.shape)
            if end is not None:
                moved[0] = end
            end = moved[-1]
            lines.append(smooth(moved @ turn.T))
    return lines


def drawn(lines: list[Floats], side: int, height: float, pen: float, place: Floats) -> Image.Image:
    """Draws lines in white with a round pen, where `place` is from 0,0 (top left) to 1,1."""
    points = np.vstack(lines)
    low, size = points.min(axis=0), np.ptp(points, axis=0)
    scale = (height - pen) / size.max()
    begin = np.maximum(side - size * scale - pen, 0) * place + pen / 2
    image = Image.new("L", (side, side))
    draw = ImageDraw.Draw(image)
    for line in lines:
        dots = [(float(x), float(y)) for x, y in (line - low) * scale + begin]
        draw.line(dots, fill=255, width=max(1, round(pen)))
        for x, y in dots:
            draw.ellipse((x - pen / 2, y - pen / 2, x + pen / 2, y + pen / 2), fill=255)
    return image


def enlarged(cells: Floats, side: int, threshold: float, matrix: tuple[float, ...]) -> Image.Image:
    """Turns the 8x8 cells of the data set back into ink: their value says how much ink each has.

    `matrix` maps each pixel of the new image to the cells, which have two empty ones around them.
    """
    padded = Image.fromarray(np.pad(cells / 16, 2).astype(np.float32))
    affine, bicubic = Image.Transform.AFFINE, Image.Resampling.BICUBIC
    shades = padded.transform((side, side), affine, matrix, bicubic)
    ink = np.clip((np.asarray(shades) - threshold) * 4 + 0.5, 0, 1)
    return Image.fromarray((255 * ink).astype(np.uint8))


def handwritten(cells: NDArray[np.float64]) -> Image.Image:
    """Returns a sample of the data set as dark ink on light paper, 200x200 pixels."""
    scale = 8 / 130
    ink = enlarged(cells, 200, 0.45, (scale, 0, 6 - 100 * scale, 0, scale, 6 - 100 * scale))
    return ink.point(lambda share: 245 - share * 205 // 255)


def distorted(cells: Floats, random: np.random.Generator) -> Image.Image:
    """Returns a digit of another size and place: turned, leaning, thinner or thicker."""
    side = SIDE * FINE
    size = random.uniform(0.4, 0.95)
    left, top = random.uniform(0, 1 - size, 2) * side
    turn = np.eye(2) + random.normal(0, 0.12, (2, 2))
    turn[0] /= random.uniform(0.9, 1.5)
    turn *= 8 / (size * side)
    middle = np.array([left, top]) + size * side / 2
    shift = 6 - turn @ middle
    threshold = random.uniform(0.25, 0.6)
    return enlarged(cells, side, threshold, (*turn[0], shift[0], *turn[1], shift[1]))


def tinted(ink: Image.Image, random: np.random.Generator) -> Images:
    """Shrinks an image to 1x28x28, with dark ink on light paper or light ink on dark paper."""
    share = np.asarray(ink.reduce(FINE), np.float32)[None] / 255
    paper, color = random.permutation([random.uniform(0, 0.25), random.uniform(0.75, 1)])
    return np.array(paper + (color - paper) * share, np.float32)


def from_strokes(each: int, random: np.random.Generator) -> tuple[Images, NDArray[np.int64]]:
    """Draws each digit this many times."""
    side = SIDE * FINE
    images = []
    for styles in STYLES:
        for sample in range(each):
            height = random.uniform(0.4, 0.95) * side
            pen = max(random.uniform(0.05, 0.2) * height, FINE)
            lines = shaken(styles[sample % len(styles)], random)
            ink = drawn(lines, side, height, pen, random.uniform(0, 1, 2))
            images.append(tinted(ink, random))
    return np.stack(images), np.repeat(np.arange(10), each)


def from_writers(cells: Floats, copies: int, random: np.random.Generator) -> Images:
    """Distorts all samples this many times."""
    images = [distorted(sample, random) for _ in range(copies) for sample in cells]
    return np.stack([tinted(image, random) for image in images])
