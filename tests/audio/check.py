#!/usr/bin/env python3
"""Converts audio by the workload `audio`, and reads the results with other programs.

    tests/audio/check.py target/release/node

Needs the Debian packages ffmpeg, flac and opus-tools.
"""

import math
import re
import subprocess
import sys
from array import array
from functools import cached_property
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Converter, ffmpeg, require, run_checks

# Two channels of tones and soft noise, whose loudness changes.
MUSIC = "aevalsrc='0.3*sin(2*PI*(220+40*t)*t)+0.1*sin(2*PI*1500*t)*sin(3*t)|0.3*sin(2*PI*330*t)':s=44100:d=4"
NOISE = "anoisesrc=d=4:c=pink:a=0.05:r=44100:seed=7"

# Lossless files that must keep each sample, and ffmpeg's options for them.
EXACT = {
    **{f"{kind}.wav": ["-c:a", f"pcm_{kind}"] for kind in ["u8", "s16le", "s24le", "s32le", "f32le", "f64le"]},
    "telephone.wav": ["-c:a", "pcm_mulaw"],
    "surround.wav": ["-c:a", "pcm_s16le", "-ac", "6"],
    "16.aiff": ["-c:a", "pcm_s16be"],
    "24.aiff": ["-c:a", "pcm_s24be"],
    "16.flac": ["-sample_fmt", "s16"],
    "24.flac": ["-sample_fmt", "s32"],
    "apple.m4a": ["-c:a", "alac"],
    "core.caf": ["-c:a", "pcm_s16be"],
    "camera.mov": ["-c:a", "pcm_s16le"],
    "matroska.mkv": ["-c:a", "flac", "-sample_fmt", "s16"],
}

# Lossy files, and ffmpeg's options for them.
LOSSY = {
    "constant.mp3": ["-b:a", "128k"],
    "variable.mp3": ["-q:a", "4", "-write_xing", "0"],
    "vorbis.ogg": ["-c:a", "libvorbis"],
    "plain.aac": ["-c:a", "aac"],
    "surround.aac": ["-c:a", "aac", "-ac", "6", "-b:a", "384k"],
    "broadcast.mp2": ["-c:a", "mp2"],
    "voicemail.wav": ["-ar", "8000", "-ac", "1", "-c:a", "libgsm_ms"],
    "dictation.wav": ["-ar", "16000", "-ac", "1", "-c:a", "adpcm_ima_wav"],
    "old.wav": ["-c:a", "adpcm_ms"],
    "browser.webm": ["-c:a", "libvorbis"],
    "surround.opus": ["-c:a", "libopus", "-ac", "6", "-mapping_family", "1"],
}

# Invalid files, and a part of the guest's message.
BROKEN = {
    "empty": (b"", "the slice is empty"),
    "page.mp3": (b"<!doctype html>", "this is an HTML or XML document"),
    "truncated.flac": (None, "is truncated"),
}


class AudioNode(Converter):
    workload = "audio"

    @cached_property
    def music(self) -> Path:
        mixed = "[0][1]amerge=inputs=2,pan=stereo|c0=c0+c2|c1=c1+c2"
        inputs = ["-f", "lavfi", "-i", MUSIC, "-f", "lavfi", "-i", NOISE, "-filter_complex", mixed]
        ffmpeg(*inputs, "-c:a", "pcm_s24le", "-bitexact", path := self.work / "music.wav")
        return path

    def near(self, one: Path, other: Path, decibels: float) -> None:
        """Expects files of the same length, with a signal-to-noise ratio of at least `decibels`."""
        expected, found = samples(one), samples(other)
        signal = sum(sample * sample for sample in expected)
        noise = sum((old - new) ** 2 for old, new in zip(expected, found, strict=False))
        ratio = 10 * math.log10(signal / max(noise, 1e-30))
        is_near = ratio >= decibels and len(expected) == len(found)
        lengths = f"{len(found)} samples of {len(expected)}"
        self.expect(is_near, f"{other.name}: {ratio:.1f} dB, and not {decibels}; {lengths}")


def samples(file: Path) -> "array[float]":
    return array("f", ffmpeg("-i", file, "-f", "f32le", "-").stdout)


def check_exact(node: AudioNode) -> None:
    sources = [node.work / name for name in EXACT]
    for source in sources:
        ffmpeg("-i", node.music, *EXACT[source.name], source)
    for extension in ["wav", "flac"]:
        for source, output in zip(sources, node.convert(extension, *sources), strict=True):
            if extension == "flac" and source.name == "s32le.wav":
                node.expect(samples(source) == samples(node.convert("wav", output)[0]), "32-bit FLAC is misread")
                # This FLAC has 32 bits, which old versions of ffmpeg do not read.
                subprocess.run(["flac", "-sdf", output, "-o", output.with_suffix(".wav")], check=True)
                output = output.with_suffix(".wav")
            same = samples(source) == samples(output)
            node.expect(same, f"{source.name} has other samples as {extension}")
    print(f"{len(EXACT)} lossless formats keep each sample as WAV and as FLAC")


def check_flac(node: AudioNode) -> None:
    output = node.convert("flac", node.music)[0]
    tested = subprocess.run(["flac", "-ts", output], capture_output=True, text=True)
    node.expect(tested.returncode == 0 and not tested.stderr, f"flac -t: {tested.stderr}")
    reference = node.work / "reference.flac"
    subprocess.run(["flac", "-sf", node.music, "-o", reference], check=True)
    ratio = output.stat().st_size / reference.stat().st_size
    node.expect(ratio < 1.08, f"a FLAC has {ratio:.3f} times the size of that of `flac`")
    print(f"flac accepts FLAC, and its own file has {1 / ratio:.3f} times the size")


def check_lossy(node: AudioNode) -> None:
    sources = [node.work / name for name in LOSSY]
    for source in sources:
        ffmpeg("-i", node.music, *LOSSY[source.name], source)
    # ffmpeg rounds to 16 bits too, but with other errors in its decoders.
    for source, output in zip(sources, node.convert("wav bits=24", *sources), strict=True):
        node.near(source, output, 70)
    print(f"{len(LOSSY)} lossy formats decode as in ffmpeg")


def check_concatenated(node: AudioNode) -> None:
    """Concatenated streams of different lengths and channel counts decode as one, as in ffmpeg."""
    for extension, options in {"mp3": ["-b:a", "128k"], "ogg": ["-c:a", "libvorbis"], "aac": ["-c:a", "aac"]}.items():
        parts = []
        for number, channels in enumerate(["1", "2"]):
            part = node.work / f"part-{number}.{extension}"
            ffmpeg("-i", node.music, "-t", 1 + number, "-ac", channels, *options, part)
            parts.append(part)
        concatenated = node.work / f"concatenated.{extension}"
        concatenated.write_bytes(b"".join(part.read_bytes() for part in parts))
        expected = sum(len(samples(part)) / channels for channels, part in enumerate(parts, 1))
        found = len(samples(node.convert("wav", concatenated)[0])) / 2
        node.expect(abs(found - expected) < 2, f"{concatenated.name} has {found} samples, and not {expected}")
    print("concatenated streams decode to their end")


def check_opus(node: AudioNode) -> None:
    """The thresholds are some 2 dB below the measured values."""
    ffmpeg("-i", node.music, "-ar", "48000", "-ac", "2", expected := node.work / "48000.wav")
    for options, decibels in [("opus", 15), ("opus 256k", 25)]:
        [output] = node.convert(options, expected)
        node.near(expected, output, decibels)
    ffmpeg("-i", node.music, "-c:a", "libopus", "-b:a", "32k", "-ac", "1", speech := node.work / "speech.opus")
    subprocess.run(["opusdec", "--quiet", "--float", speech, expected], check=True)
    [decoded] = node.convert("wav bits=24", speech)
    node.near(speech, decoded, 70)
    # The resampler of Opus's speech layer is not normative, and that of libopus differs from FFmpeg's.
    node.near(expected, decoded, 20)
    info = subprocess.run(["opusinfo", output], capture_output=True, text=True)
    is_valid = info.returncode == 0 and "WARNING" not in info.stdout + info.stderr
    node.expect(is_valid and "Playback length: 0m:04.000s" in info.stdout, f"opusinfo: {info.stdout}")
    print("opusdec and the guest decode the same signal, and opusinfo accepts its Opus")


def check_rates(node: AudioNode) -> None:
    def tone(rate: int) -> Path:
        source = f"aevalsrc='0.5*sin(2*PI*997*t)*min(1,min(10*t,10*(2-t)))':s={rate}:d=2"
        ffmpeg("-f", "lavfi", "-i", source, "-c:a", "pcm_f32le", path := node.work / f"tone-{rate}.wav")
        return path

    rates = [8_000, 16_000, 44_100, 48_000, 96_000]
    for old in [44_100, 48_000]:
        for new in rates:
            node.near(tone(new), node.convert(f"wav rate={new}", tone(old))[0], 90)
    print(f"a tone stays the same at {len(rates)} sample rates")


def check_loudness(node: AudioNode) -> None:
    ffmpeg("-i", node.music, "-af", "volume=0.1", "-c:a", "pcm_s24le", quiet := node.work / "quiet.wav")
    count = 0
    for options in ["wav loudness=-16", "flac mono loudness=-23", "opus 96k loudness=-16"]:
        for output in node.convert(options, node.music, quiet):
            printed = ffmpeg("-i", output, "-af", "ebur128", "-f", "null", "-").stderr.decode()
            found = float(re.findall(r"I:\s+(-[\d.]+) LUFS", printed)[-1])
            target = float(options.split("=")[1])
            node.expect(abs(found - target) <= 0.5, f"{output.name} has {found} LUFS, and not {target}")
            count += 1
    print(f"{count} files reach their loudness")


def check_broken(node: AudioNode) -> None:
    ffmpeg("-i", node.music, whole := node.work / "whole.flac")
    for name, (content, part) in BROKEN.items():
        (node.work / name).write_bytes(whole.read_bytes()[:100_000] if content is None else content)
        ran = node.try_convert(["opus"], node.work / name)
        node.expect(ran.returncode == 1 and part in ran.stderr, f"{name} is not explained:\n{ran.stderr}")
    ran = node.try_convert(["opus loud"], node.music)
    node.expect("`loud`" in ran.stderr, f"an unknown option is not named:\n{ran.stderr}")
    print(f"{len(BROKEN)} broken files and an unknown option are explained")


if __name__ == "__main__":
    require("ffmpeg", "flac", "opusdec", "opusinfo")
    checks = [check_exact, check_flac, check_lossy, check_concatenated, check_opus, check_rates, check_loudness]
    run_checks(AudioNode, [*checks, check_broken])
