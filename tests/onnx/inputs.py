"""Makes inputs like those that the models are used on: audio, lines and pages of text, a file."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFont

Tensors = dict[str, Any]  # arrays by the names that the model gives them
Floats = NDArray[np.float32]
# Runs the model with this name in onnxruntime.
Reference = Callable[[str, Tensors], Tensors]

ROOT = Path(__file__).resolve().parents[2]
SPEECH_HZ = 16_000
# The first three formants of vowels, in Hz, and the width of each.
VOWELS = [(730, 1090, 2440), (270, 2290, 3010), (570, 840, 2410), (300, 870, 2240)]
FORMANT_WIDTH_HZ = 90


def noise(samples: int, loudness: float) -> Floats:
    """Returns the noise of a microphone. Silence would make a logarithm of almost nothing."""
    return np.random.default_rng(5).normal(0, loudness, samples).astype(np.float32)


def speech(samples: int) -> Floats:
    """Speaks four vowels a second at 16 kHz: harmonics of a voice, made loud by formants."""
    time = np.arange(samples) / SPEECH_HZ
    pitch = 120 + 15 * np.sin(2 * np.pi * 0.7 * time)
    phase = 2 * np.pi * np.cumsum(pitch) / SPEECH_HZ
    formants = np.array(VOWELS)[(time * 4).astype(int) % len(VOWELS)]
    voice = np.zeros(samples)
    for harmonic in range(1, 32):
        distance = (harmonic * pitch[:, None] - formants) / FORMANT_WIDTH_HZ
        voice += (1 / (1 + distance**2)).sum(axis=1) * np.sin(harmonic * phase) / harmonic**0.5
    voice *= np.sin(np.pi * (time * 4 % 1)) ** 0.5
    voice *= 0.2 / np.abs(voice).max()
    return voice.astype(np.float32) + noise(samples, 0.002)


def speech_windows(_: Reference) -> Tensors:
    """Cuts speech into windows of 512 samples, each behind the last 64 of the window before."""
    audio = speech(64 + 32 * 512)
    windows = np.stack([audio[begin : begin + 576] for begin in range(0, 32 * 512, 512)])
    state = np.zeros((1, 1, 128), np.float32)
    return {"input": windows, "h": state, "c": state}


def speech_window(run: Reference) -> Tensors:
    return {"input": speech_windows(run)["input"][9:10], "state": np.zeros((2, 1, 128), np.float32)}


def speech_window_with_rate(run: Reference) -> Tensors:
    return speech_window(run) | {"sr": np.array(SPEECH_HZ)}


def chords(_: Reference) -> Tensors:
    """Plays two chords of a plucked string, in the two seconds that the model takes."""
    # The model wants 22,050 samples a second.
    time = np.arange(43_844) / 22_050
    audio = noise(len(time), 0.003)
    for start, notes in [(0.1, (220.0, 277.2, 329.6)), (1.0, (196.0, 246.9, 392.0))]:
        since = np.maximum(time - start, 0)
        for note in notes:
            for harmonic in range(1, 9):
                decay = np.exp(-since * (1.5 + harmonic)) * (since > 0) / harmonic
                audio += (0.08 * decay * np.sin(2 * np.pi * note * harmonic * since)).astype(
                    np.float32
                )
    return {"serving_default_input_2:0": audio[None, :, None]}


def text(lines: str, width: int, height: int, size: int) -> Image.Image:
    """Prints dark text on paper."""
    paper = Image.new("RGB", (width, height), (242, 240, 232))
    font = ImageFont.load_default(size)
    ImageDraw.Draw(paper).multiline_text((8, height * 0.1), lines, (30, 32, 48), font, spacing=size)
    return paper


def planes(image: Image.Image, low: float = -1, high: float = 1) -> Floats:
    """Returns the tensor 1x3xHxW of an image, with values from `low` to `high`."""
    pixels = np.asarray(image, np.float32).transpose(2, 0, 1)[None] / 255
    return (low + (high - low) * pixels).astype(np.float32)


def text_page(_: Reference) -> Tensors:
    page = text("Invoice 2041\nThree lamps\nTotal 86.50", 320, 320, 34)
    return {"x": planes(page)}


def text_line(_: Reference) -> Tensors:
    return {"x": planes(text("Total 86.50", 320, 48, 32))}


def text_upside_down(_: Reference) -> Tensors:
    return {"x": planes(text("Three lamps", 192, 48, 30).rotate(180))}


def page_on_its_side(_: Reference) -> Tensors:
    page = text("\n".join(["The lamps arrived on Monday"] * 7), 320, 320, 20)
    return {"x": planes(page.rotate(90), -2, 2)}


def captcha(_: Reference) -> Tensors:
    return {"image": planes(text("7h3kq", 160, 60, 42), 0, 255)}


def photograph(_: Reference) -> Tensors:
    with Image.open(ROOT / "examples/images/lake.jpg") as lake:
        return {"images": planes(lake.resize((320, 320)), 0, 1)}


def digit(file: Path) -> Tensors:
    """Scales an image as the node does it for a model that takes 28x28 gray pixels from 0 to 1."""
    with Image.open(file) as image:
        small = image.convert("L").resize((28, 28), Image.Resampling.BILINEAR)
    return {"picture": np.asarray(small, np.float32)[None, None] / 255}


def source_file(_: Reference) -> Tensors:
    """Returns the first and the last 1024 bytes of a file, as the detector of file types wants."""
    content = np.frombuffer(Path(__file__).read_bytes().strip(), np.uint8).astype(np.int32)
    return {"bytes": np.concatenate([content[:1024], content[-1024:]])[None]}


def name(_: Reference) -> Tensors:
    letters = np.array([[1, 14, 9, 22, 30, 7, 12, 2]])
    return {"src": letters, "src_mask": np.ones(letters.shape, bool)}


def name_so_far(run: Reference) -> Tensors:
    encoded = run("gru-encoder", name(run))
    state = {"hidden": encoded["hidden_out"], "memory": encoded["memory_out"]}
    return state | {"src_mask": encoded["src_mask_out"], "prefix": np.array([[1, 20, 33]])}


def loud_speech(_: Reference) -> Tensors:
    """Returns speech in the range of 16-bit samples: as much as sixteen embeddings need."""
    return {"input": 32_767 * speech(32_000)[None]}


def spectrogram(run: Reference) -> Tensors:
    mel = run("oww-mel", loud_speech(run))["output"].reshape(-1, 32) / 10 + 2
    windows = [mel[begin : begin + 76] for begin in range(0, 16 * 8, 8)]
    return {"input_1": np.stack(windows)[..., None]}


def embeddings(run: Reference) -> Tensors:
    embedded = run("oww-embedding", spectrogram(run))["conv2d_19"]
    return {"x.1": embedded.reshape(1, 16, 96)}


def voices(_: Reference) -> Tensors:
    """Returns the shapes that a filter of voices takes. It is refused before it reads them."""
    state = np.zeros((3, 1, 512), np.float32)
    audio = {
        "stacked_logmel": np.zeros((1, 10, 512), np.float32),
        "dvec": np.zeros((1, 256), np.float32),
    }
    return audio | {"h0": state, "c0": state}
