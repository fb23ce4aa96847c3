#!/usr/bin/env python3
"""Image preprocessing for models of the Hugging Face Hub. Their tensors must be near those that Transformers makes.

Without arguments, writes these anew into `processors.json`. That needs the Python package transformers.
"""

import importlib
import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray
from onnx import parser, save
from PIL import Image

if TYPE_CHECKING:
    from harness import Node

HERE = Path(__file__).resolve().parent
IMAGE = HERE.parents[1] / "examples/images/lake.jpg"
EXPECTED = HERE / "processors.json"

# Modules of Transformers, and the names of their classes.
CLASSES = {
    "beit": "Beit",
    "bit": "Bit",
    "blip": "Blip",
    "clip": "CLIP",
    "convnext": "ConvNext",
    "deit": "DeiT",
    "efficientnet": "EfficientNet",
    "levit": "Levit",
    "mobilenet_v1": "MobileNetV1",
    "mobilenet_v2": "MobileNetV2",
    "mobilevit": "MobileViT",
    "owlvit": "OwlViT",
    "poolformer": "PoolFormer",
    "pvt": "Pvt",
    "segformer": "Segformer",
    "siglip": "Siglip",
    "vit": "ViT",
}

# This model outputs its input tensor.
MIRROR = """<ir_version: 8, opset_import: ["": 13]>
mirror (float[N, 3, H, W] pixel_values) => (float[N, 3, H, W] same) { same = Identity(pixel_values) }"""

# Settings that differ from those of a class.
OTHERS: list[tuple[str, dict[str, Any]]] = [
    ("convnext", {"size": {"shortest_edge": 224}}),
    ("poolformer", {"crop_pct": 0.95}),
]

# A tensor is compared by the means of so many parts along each side.
PARTS = 6
# Difference of a mean, in parts of the range of all. Programs read a JPEG a little differently.
NEAR = 0.004


def means(tensor: NDArray[np.float32]) -> NDArray[np.float32]:
    """Returns the mean of each part, for each channel."""
    planes = [np.array_split(plane, PARTS) for plane in tensor[0]]
    return np.array([[[part.mean() for part in np.array_split(row, PARTS, 1)] for row in rows] for rows in planes])


def write() -> None:
    cases: list[tuple[str, dict[str, Any]]] = [*((module, {}) for module in CLASSES), *OTHERS]
    lines = []
    for module, changes in cases:
        found = importlib.import_module(f"transformers.models.{module}.image_processing_pil_{module}")
        processor = getattr(found, f"{CLASSES[module]}ImageProcessorPil")(**changes)
        tensor = processor(Image.open(IMAGE).convert("RGB"), return_tensors="np")["pixel_values"]
        numbers = means(tensor).astype(float).round(3).ravel().tolist()
        lines.append(json.dumps({"config": processor.to_dict(), "shape": tensor.shape, "means": numbers}))
    EXPECTED.write_text("[\n" + ",\n".join(lines) + "\n]\n")


def check(node: "Node") -> None:
    work, expect = node.work, node.expect
    worst, cases = 0.0, json.loads(EXPECTED.read_text())
    for place, case in enumerate(cases):
        folder, name = work / f"processor-{place}", case["config"]["image_processor_type"]
        folder.mkdir()
        save(parser.parse_model(MIRROR), folder / "model.onnx")
        (folder / "preprocessor_config.json").write_text(json.dumps(case["config"]))
        ran = node.run("compute", "infer", folder, IMAGE, "--out", folder / "out", "--arg", "output=npy")
        expect(ran.returncode == 0, f"{name}: an image fails:\n{ran.stderr}")
        if ran.returncode != 0:
            continue
        ours = np.load(folder / "out" / f"{IMAGE.name}.npy")
        expect([*ours.shape] == case["shape"], f"{name}: {ours.shape}, and not {case['shape']}")
        if [*ours.shape] == case["shape"]:
            theirs = np.array(case["means"])
            difference = float(np.abs(means(ours).ravel() - theirs).max() / np.ptp(theirs))
            expect(difference <= NEAR, f"{name}: the elements differ by {difference:.4f} of their range")
            worst = max(worst, difference)
    print(f"{len(cases)} image processors: {worst / NEAR:.1%} of the difference that is allowed", flush=True)


if __name__ == "__main__":
    write()
