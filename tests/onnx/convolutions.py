"""Convolutions and related operators in many variants, in one model. The outputs must be those of onnxruntime."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime  # type: ignore[import-untyped]
from harness import Node
from numpy.typing import ArrayLike
from onnx import TensorProto, helper, numpy_helper, save

CHANNELS = 6
# Shapes of the inputs. The host takes 16 to 4,096 positions at once: `tiny` has fewer, `large` more, and `long` more
# in each row.
INPUTS = {
    "wide": (1, CHANNELS, 11, 75),
    "pair": (2, CHANNELS, 7, 5),
    "tiny": (1, CHANNELS, 3, 3),
    "line": (2, CHANNELS, 700),
    "large": (1, CHANNELS, 131, 127),
    "long": (1, CHANNELS, 3, 9_001),
}


@dataclass(frozen=True)
class Form:
    input: str
    # Channels of the output, sides of the filter, and other attributes.
    channels: int
    sides: tuple[int, ...]
    attributes: dict[str, Any]
    # Operators behind it, with their operands: `y` is the result so far, and `convolved` that of the convolution.
    # `each` has a number for each channel, and `row` one for each column.
    then: tuple[str, ...] = ()
    operator: str = "Conv"


SAME = {"pads": [1, 1, 1, 1]}
FORMS = [
    Form("wide", 4, (3, 3), {}),
    Form("wide", 40, (3, 3), SAME),
    Form("wide", 70, (1, 1), {}),
    Form("wide", 8, (1, 1), {"strides": [2, 2]}),
    Form("wide", 8, (3, 3), SAME | {"strides": [2, 2]}),
    Form("wide", 8, (4, 4), {"auto_pad": "SAME_UPPER", "strides": [2, 2]}),
    Form("wide", 8, (5, 5), {"pads": [2, 1, 2, 1], "strides": [1, 3]}),
    Form("wide", 8, (2, 2), {"pads": [3, 4, 5, 0], "strides": [3, 5]}),
    Form("wide", 8, (3, 5), {"dilations": [2, 3]}),
    Form("wide", 8, (3, 3), {"dilations": [2, 3], "strides": [2, 2], "pads": [0, 2, 1, 0]}),
    Form("wide", 12, (3, 3), {"group": 2}),
    Form("wide", 12, (3, 3), {"group": 6}),
    Form("wide", 6, (3, 3), SAME | {"group": 6}),
    Form("wide", 6, (5, 5), {"group": 6, "pads": [2, 2, 2, 2], "strides": [2, 2]}),
    Form("wide", 9, (1, 7), {"group": 3, "strides": [3, 1]}),
    Form("wide", 8, (7, 1), {"pads": [3, 0, 3, 0]}),
    Form("wide", 8, (2, 74), {}),
    Form("wide", 8, (11, 75), {}),
    Form("pair", 8, (3, 3), SAME),
    Form("pair", 8, (3, 3), {}),
    Form("pair", 6, (3, 3), {"group": 6}),
    Form("line", 8, (5,), {"pads": [2, 2]}),
    Form("line", 8, (64,), {"strides": [20]}),
    Form("line", 6, (3,), {"group": 6, "dilations": [4]}),
    Form("large", 3, (1, 1), {}),
    Form("large", 3, (3, 3), SAME),
    Form("large", 6, (3, 3), {"group": 6}),
    Form("large", 3, (4, 4), {"auto_pad": "SAME_UPPER", "strides": [2, 2]}),
    Form("large", 2, (3, 3), {"pads": [70, 2, 90, 0], "dilations": [9, 2]}),
    Form("long", 2, (3, 3), SAME),
    Form("long", 6, (2, 5), {"group": 6, "pads": [0, 3, 1, 4], "strides": [1, 2]}),
]
FORMS += [
    Form(name, channels, sides, {"strides": list(sides)} | attributes, then, "ConvTranspose")
    for name, channels, sides, attributes, then in [
        ("wide", 5, (2, 2), {}, ("Mul each y", "Add y each", "Relu y")),
        ("pair", 1, (3, 4), {}, ("Add y -1",)),
        ("pair", 4, (2, 2), {"pads": [1, 0, 0, 0], "output_padding": [1, 0]}, ()),
        ("pair", 4, (3, 3), {"strides": [2, 2]}, ()),
    ]
]
FOLLOWERS = [
    ("Relu y",),
    ("Mul each y", "Add y each", "Max y -1", "Min y 2"),
    ("Min y -1", "Max y 2"),
    ("Relu y", "Mul y each", "Add y -1"),
    ("Max y each",),
    ("Add y row",),
    ("Sub y each",),
    ("Sub each y",),
    ("Div y each",),
    ("Add y 100", "Div each y"),
    ("HardSwish y", "Mul y 2"),
    ("Sigmoid y", "Mul y convolved"),
    ("Relu y", "HardSwish y"),
    ("HardSwish y", "Min y 2"),
]
FORMS += [
    Form(name, CHANNELS, (3, 3), SAME | {"group": group}, then)
    for name, group in (("wide", 1), ("wide", CHANNELS), ("tiny", 1))
    for then in FOLLOWERS
]
# Operators without weights: input, name and attributes.
OTHERS: list[tuple[str, str, dict[str, Any]]] = [
    ("wide", "MaxPool", {"kernel_shape": [2, 2], "strides": [2, 2]}),
    ("wide", "MaxPool", {"kernel_shape": [2, 2], "strides": [2, 2], "ceil_mode": 1}),
    ("wide", "MaxPool", {"kernel_shape": [3, 3], "strides": [2, 2]} | SAME),
    ("wide", "MaxPool", {"kernel_shape": [2, 3], "dilations": [3, 2]}),
    ("pair", "MaxPool", {"kernel_shape": [5, 5], "pads": [2, 2, 2, 2]}),
    ("tiny", "MaxPool", {"kernel_shape": [3, 3]}),
    ("line", "MaxPool", {"kernel_shape": [4], "strides": [3], "auto_pad": "SAME_LOWER"}),
    ("wide", "Softmax", {"axis": 1}),
    ("wide", "Softmax", {"axis": 2}),
    ("pair", "Softmax", {"axis": 0}),
    ("line", "Softmax", {"axis": 1}),
]


class Graph:
    def __init__(self) -> None:
        self.random = np.random.default_rng(7)
        self.nodes: list[Any] = []
        self.constants: list[Any] = []

    def constant(self, numbers: ArrayLike) -> str:
        name = f"c{len(self.constants)}"
        self.constants.append(numpy_helper.from_array(np.asarray(numbers, np.float32), name))
        return name

    def node(self, operator: str, inputs: list[str], attributes: dict[str, Any]) -> str:
        name = f"y{len(self.nodes)}"
        self.nodes.append(helper.make_node(operator, inputs, [name], **attributes))
        return name

    def add(self, form: Form) -> str:
        """Adds a convolution and its followers, and returns the name of the result."""
        group = form.attributes.get("group", 1)
        channels = (form.channels, CHANNELS // group) if form.operator == "Conv" else (CHANNELS, form.channels)
        weights = self.constant(self.random.normal(size=(*channels, *form.sides)))
        terms = self.constant(self.random.normal(size=form.channels))
        result = convolved = self.node(form.operator, [form.input, weights, terms], form.attributes)
        shapes = {"each": (form.channels, 1, 1), "row": (INPUTS[form.input][-1],)}

        def operand(word: str) -> str:
            if word in shapes:
                return self.constant(self.random.uniform(0.5, 2, shapes[word]))
            return {"y": result, "convolved": convolved}.get(word) or self.constant(float(word))

        for operator, *words in map(str.split, form.then):
            result = self.node(operator, [operand(word) for word in words], {})
        return result


def export(model: Path) -> None:
    graph = Graph()
    results = [(graph.add(form), len(INPUTS[form.input])) for form in FORMS]
    results += [(graph.node(name, [of], attributes), len(INPUTS[of])) for of, name, attributes in OTHERS]
    outputs = [helper.make_tensor_value_info(name, TensorProto.FLOAT, [None] * rank) for name, rank in results]
    inputs = [helper.make_tensor_value_info(name, TensorProto.FLOAT, shape) for name, shape in INPUTS.items()]
    made = helper.make_graph(graph.nodes, "convolutions", inputs, outputs, graph.constants)
    save(helper.make_model(made, opset_imports=[helper.make_opsetid("", 18)], ir_version=8), model)


def check(node: Node) -> None:
    work, expect = node.work, node.expect
    model, file, out = work / "convolutions.onnx", work / "convolutions.npz", work / "convolved"
    export(model)
    random = np.random.default_rng(8)
    inputs: dict[str, Any] = {name: random.normal(size=shape).astype(np.float32) for name, shape in INPUTS.items()}
    np.savez(file, **inputs)
    ran = node.run("compute", "run", "--workload", "onnx", "--asset", f"model={model}", "--out", out, file)
    expect(ran.returncode == 0, f"convolutions do not run:\n{ran.stderr}")
    if ran.returncode != 0:
        return
    ours = np.load(out / f"{file.name}.output")
    session = onnxruntime.InferenceSession(model, providers=["CPUExecutionProvider"])
    for form, output, theirs in zip([*FORMS, *OTHERS], session.get_outputs(), session.run(None, inputs), strict=True):
        mine = ours[output.name]
        expect(mine.shape == theirs.shape and np.allclose(mine, theirs, 1e-4, 1e-4), f"{form} differs")
    print(f"{len(FORMS)} variants of convolutions ran, and {len(OTHERS)} of other operators", flush=True)
