"""The network in ONNX: it finds the digit, deskews and scales it, and reads it.

Position, size, slant and contrast so need no training. The text form of ONNX has one operator a
line. Shapes are [samples, channels, height, width], and N is the number of samples.
"""

from collections.abc import Mapping, Sequence

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx import numpy_helper, parser

Floats = NDArray[np.float32]

SIDE = 28  # pixels of the image
GRID = 20  # cells of the deskewed digit
REACH = 1.8  # standard deviations of the ink from its centre to the outermost cells
DIRECTIONS = 8  # in which an edge can face

# Features are how much edge of each direction lies in each of 5x5 overlapping squares.
FEATURES = """<ir_version: 8, opset_import: ["": 13]>
digits (float[N, 1, 28, 28] picture) => (float[N, 200] features) {
    # The border has the color of the paper. Ink is all that differs from it, lighter or darker.
    paper = Conv(picture, border)
    signed = Sub(picture, paper)
    contrast = Abs(signed)
    strongest = ReduceMax<axes = [2, 3]>(contrast)
    noise = Mul(strongest, noise_share)
    above_noise = Sub(contrast, noise)
    ink = Relu(above_noise)

    # Moments of the ink: its centre, height, width and slant.
    moments = Conv(ink, monomials)
    mass, sums = Split<axis = 1>(moments, one_and_five)
    mass_above_0 = Add(mass, tiny)
    means = Div(sums, mass_above_0)
    x, y, xx, yy, xy = Split<axis = 1>(means)
    x_x = Mul(x, x)
    y_y = Mul(y, y)
    x_y = Mul(x, y)
    variance_x = Sub(xx, x_x)
    variance_y = Sub(yy, y_y)
    covariance = Sub(xy, x_y)
    variance_down = Max(variance_y, least_variance)
    slant = Div(covariance, variance_down)
    by_slant = Mul(slant, covariance)
    variance_upright = Sub(variance_x, by_slant)
    variance_across = Max(variance_upright, least_variance)
    height = Sqrt(variance_down)
    own_width = Sqrt(variance_across)
    least_width = Mul(height, least_aspect)
    width = Max(own_width, least_width)

    # Each cell of the grid is a mean of the pixels near it, first over rows and then over columns.
    down = Mul(height, cells_down)
    row = Add(down, y)
    to_rows = Sub(row, pixels_across)
    row_distance = Abs(to_rows)
    cell_height = Mul(height, cell)
    row_reach = Max(cell_height, one)
    row_share = Div(row_distance, row_reach)
    row_rest = Sub(one, row_share)
    row_weights = Relu(row_rest)
    rows = MatMul(row_weights, ink)
    across = Mul(width, cells_across)
    lean = Mul(slant, down)
    row_centre = Add(lean, x)
    column = Add(across, row_centre)
    to_columns = Sub(column, pixels_down)
    column_distance = Abs(to_columns)
    cell_width = Mul(width, cell)
    column_reach = Max(cell_width, one)
    column_share = Div(column_distance, column_reach)
    column_rest = Sub(one, column_share)
    column_weights = Relu(column_rest)
    cells = MatMul(rows, column_weights)
    upright = Transpose<perm = [0, 2, 1, 3]>(cells)
    peak = ReduceMax<axes = [2, 3]>(upright)
    peak_above_0 = Add(peak, tiny)
    digit = Div(upright, peak_above_0)

    slopes = Conv(digit, directions)
    edges = Relu(slopes)
    squares = AveragePool<kernel_shape = [6, 6], strides = [3, 3]>(edges)
    features = Flatten(squares)
}"""

READER = """<ir_version: 8, opset_import: ["": 13]>
reader (float[N, 200] features) => (float[N, 10] probabilities) {
    hidden = Gemm(features, weights_1, bias_1)
    active = Relu(hidden)
    scores = Gemm(active, weights_2, bias_2)
    probabilities = Softmax(scores)
}"""


def constants() -> dict[str, NDArray[np.generic]]:
    pixels = np.arange(SIDE, dtype=np.float32) - (SIDE - 1) / 2
    x, y = np.meshgrid(pixels, pixels)
    border = np.ones((SIDE, SIDE), np.float32)
    border[1:-1, 1:-1] = 0
    cells = np.linspace(-REACH, REACH, GRID, dtype=np.float32)
    rightwards = np.array([[-1, 0, 1], [-2, 0, 2], [-1, 0, 1]])
    angles = 2 * np.pi * np.arange(DIRECTIONS) / DIRECTIONS
    directions = [np.cos(angle) * rightwards + np.sin(angle) * rightwards.T for angle in angles]
    floats = {
        "border": (border / border.sum())[None, None],
        "monomials": np.stack([x**0, x, y, x * x, y * y, x * y])[:, None],
        "directions": np.stack(directions)[:, None],
        "cells_down": cells.reshape(1, GRID, 1, 1),
        "cells_across": cells.reshape(1, 1, 1, GRID),
        "pixels_across": pixels.reshape(1, 1, 1, SIDE),
        "pixels_down": pixels.reshape(1, 1, SIDE, 1),
        "cell": cells[1] - cells[0],
        "noise_share": 0.1,
        "least_variance": 0.25,
        "least_aspect": 0.85,
        "one": 1,
        "tiny": 1e-6,
    }
    return {name: np.asarray(value, np.float32) for name, value in floats.items()} | {
        "one_and_five": np.array([1, 5])
    }


def filled(text: str, tensors: Mapping[str, NDArray[np.generic]]) -> onnx.ModelProto:
    model = parser.parse_model(text)
    model.graph.initializer.extend(
        numpy_helper.from_array(tensor, name) for name, tensor in tensors.items()
    )
    return model


def features() -> onnx.ModelProto:
    """Returns the first part of the network, which has nothing to learn."""
    return filled(FEATURES, constants())


def whole(weights: Sequence[Floats], biases: Sequence[Floats]) -> onnx.ModelProto:
    """Returns the network for one image, with the trained weights of two layers."""
    tensors = {f"weights_{layer}": value for layer, value in enumerate(weights, 1)}
    tensors |= {f"bias_{layer}": value for layer, value in enumerate(biases, 1)}
    trained = {name: value.astype(np.float32) for name, value in tensors.items()}
    joined = onnx.compose.merge_models(
        features(), filled(READER, trained), [("features", "features")]
    )
    for value in [*joined.graph.input, *joined.graph.output]:
        value.type.tensor_type.shape.dim[0].dim_value = 1
    return joined
