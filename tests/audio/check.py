#!/usr/bin/env python3
"""Converts sounds by the guest `sound` in a node, and reads the results with other programs.

    tests/audio/check.py target/release/node

Debian has the programs in its packages ffmpeg, flac and opus-tools. Without one of them, the script
says what it does not check. It takes a minute at most, if nothing else runs.
"""

import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
from array import array
from collections.abc import Iterable
from pathlib import Path

# Two channels of tones and soft noise, whose loudness changes.
MUSIC = "aevalsrc='0.3*sin(2*PI*(220+40*t)*t)+0.1*sin(2*PI*1500*t)*sin(3*t)|0.3*sin(2*PI*330*t)':s=44100:d=4"
NOISE = "anoisesrc=d=4:c=pink:a=0.05:r=44100:seed=7"

# Lossless files that must keep each sample, and ffmpeg's options for them.
EXACT = {
    "8.wav": ["-c:a", "pcm_u8"],
    "16.wav": ["-c:a", "pcm_s16le"],
    "24.wav": ["-c:a", "pcm_s24le"],
    "32.wav": ["-c:a", "pcm_s32le"],
    "float.wav": ["-c:a", "pcm_f32le"],
    "double.wav": ["-c:a", "pcm_f64le"],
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
    "film.aac": ["-c:a", "aac", "-ac", "6", "-b:a", "384k"],
    "broadcast.mp2": ["-c:a", "mp2"],
    "voicemail.wav": ["-ar", "8000", "-ac", "1", "-c:a", "libgsm_ms"],
    "dictation.wav": ["-ar", "16000", "-ac", "1", "-c:a", "adpcm_ima_wav"],
    "old.wav": ["-c:a", "adpcm_ms"],
    "browser.webm": ["-c:a", "libvorbis"],
    "surround.opus": ["-c:a", "libopus", "-ac", "6", "-mapping_family", "1"],
}

# Files that are no whole sound, and a part of the guest's message.
BROKEN = {
    "empty": (b"", "the slice is empty"),
    "page.mp3": (b"<!doctype html>", "this is a web page"),
    "cut.flac": (None, "ends too early"),
}


class Studio:
    """A node, and a directory with sounds and their conversions."""

    def __init__(self, node: Path, work: Path) -> None:
        self.node, self.work, self.faults = node, work, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))
        self.music = work / "music.wav"
        mixed = "[0][1]amerge=inputs=2,pan=stereo|c0=c0+c2|c1=c1+c2"
        inputs = ["-f", "lavfi", "-i", MUSIC, "-f", "lavfi", "-i", NOISE, "-filter_complex", mixed]
        ffmpeg(*inputs, "-c:a", "pcm_s24le", "-bitexact", self.music)

    def run(self, arguments: list[str], sounds: Iterable[Path]) -> "subprocess.CompletedProcess[str]":
        """Converts each sound, to `SOUND.output` in the directory `out`."""
        words = [f"--arg={argument}" for argument in arguments]
        command = [self.node, "compute", "run", "--workload", "sound", *words, "--out", self.work / "out"]
        return subprocess.run(
            [*map(str, command), *map(str, sounds)], capture_output=True, text=True, env=self.settings
        )

    def converted(self, argument: str, *sounds: Path) -> list[Path]:
        """Converts sounds, and returns copies of the outputs that later runs leave alone."""
        ran = self.run([argument], sounds)
        if ran.returncode != 0:
            sys.exit(f"the node cannot run `{argument}`:\n{ran.stderr}")
        copies = []
        for sound in sounds:
            words = re.sub("[^a-z0-9]+", "-", argument)
            copy = self.work / f"{sound.name}-{words}.{argument.split()[0]}"
            shutil.move(self.work / "out" / f"{sound.name}.output", copy)
            copies.append(copy)
        return copies

    def expect(self, well: bool, fault: str) -> None:
        if not well:
            self.faults += 1
            print(f"WRONG: {fault}", flush=True)

    def near(self, one: Path, other: Path, decibels: float) -> None:
        """Expects sounds of one length, whose difference is at least so much softer than the first."""
        expected, found = samples(one), samples(other)
        signal = sum(sample * sample for sample in expected)
        noise = sum((old - new) ** 2 for old, new in zip(expected, found, strict=False))
        ratio = 10 * math.log10(signal / max(noise, 1e-30))
        well = ratio >= decibels and len(expected) == len(found)
        lengths = f"{len(found)} samples of {len(expected)}"
        self.expect(well, f"{other.name}: {ratio:.1f} dB, and not {decibels}; {lengths}")


def ffmpeg(*words: object) -> bytes:
    """Runs ffmpeg, and returns what it writes to standard output."""
    command = ["ffmpeg", "-nostdin", "-v", "error", "-y", *map(str, words)]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def samples(sound: Path) -> "array[float]":
    return array("f", ffmpeg("-i", sound, "-f", "f32le", "-"))


def check_exact(studio: Studio) -> None:
    sources = [studio.work / name for name in EXACT]
    for source in sources:
        ffmpeg("-i", studio.music, *EXACT[source.name], source)
    for form in ["wav", "flac"]:
        for source, output in zip(sources, studio.converted(form, *sources), strict=True):
            if form == "flac" and source.name == "32.wav":
                # This FLAC has 32 bits, which old versions of ffmpeg do not read.
                subprocess.run(["flac", "-sdf", output, "-o", output.with_suffix(".wav")], check=True)
                output = output.with_suffix(".wav")
            same = samples(source) == samples(output)
            studio.expect(same, f"{source.name} has other samples as {form}")
    print(f"{len(EXACT)} lossless forms keep each sample as WAV and as FLAC")


def check_flac(studio: Studio) -> None:
    output = studio.converted("flac", studio.music)[0]
    tested = subprocess.run(["flac", "-ts", output], capture_output=True, text=True)
    studio.expect(tested.returncode == 0 and not tested.stderr, f"flac -t: {tested.stderr}")
    reference = studio.work / "reference.flac"
    subprocess.run(["flac", "-sf", studio.music, "-o", reference], check=True)
    ratio = output.stat().st_size / reference.stat().st_size
    studio.expect(ratio < 1.08, f"a FLAC has {ratio:.3f} times the size of that of `flac`")
    print(f"flac accepts FLAC, and its own file has {1 / ratio:.3f} times the size")


def check_lossy(studio: Studio) -> None:
    sources = [studio.work / name for name in LOSSY]
    for source in sources:
        ffmpeg("-i", studio.music, *LOSSY[source.name], source)
    # ffmpeg rounds to 16 bits too, but with other errors in its decoders.
    for source, output in zip(sources, studio.converted("wav bits=24", *sources), strict=True):
        studio.near(source, output, 70)
    print(f"{len(LOSSY)} lossy forms sound as in ffmpeg")


def check_joined(studio: Studio) -> None:
    """Parts of other lengths, rates and channels become one sound, as in ffmpeg."""
    for form, options in {"mp3": ["-b:a", "128k"], "ogg": ["-c:a", "libvorbis"], "aac": ["-c:a", "aac"]}.items():
        parts = []
        for number, channels in enumerate(["1", "2"]):
            part = studio.work / f"part-{number}.{form}"
            ffmpeg("-i", studio.music, "-t", 1 + number, "-ac", channels, *options, part)
            parts.append(part)
        joined = studio.work / f"joined.{form}"
        joined.write_bytes(b"".join(part.read_bytes() for part in parts))
        expected = sum(len(samples(part)) / channels for channels, part in enumerate(parts, 1))
        found = len(samples(studio.converted("wav", joined)[0])) / 2
        studio.expect(abs(found - expected) < 2, f"{joined.name} has {found} samples, and not {expected}")
    print("joined parts are there to their end")


def check_opus(studio: Studio) -> None:
    """The floors are some 2 dB below what the guest reached when they were written."""
    ffmpeg("-i", studio.music, "-ar", "48000", "-ac", "2", expected := studio.work / "48000.wav")
    for words, decibels in [("opus", 15), ("opus 256k", 25)]:
        [output] = studio.converted(words, expected)
        studio.near(expected, output, decibels)
    ffmpeg("-i", studio.music, "-c:a", "libopus", "-b:a", "32k", "-ac", "1", speech := studio.work / "speech.opus")
    subprocess.run(["opusdec", "--quiet", "--float", speech, expected], check=True)
    studio.near(expected, studio.converted("wav bits=24", speech)[0], 70)
    info = subprocess.run(["opusinfo", output], capture_output=True, text=True)
    well = info.returncode == 0 and "WARNING" not in info.stdout + info.stderr
    studio.expect(well and "Playback length: 0m:04.000s" in info.stdout, f"opusinfo: {info.stdout}")
    print("opusdec and the guest hear the same, and opusinfo accepts its Opus")


def check_rates(studio: Studio) -> None:
    def tone(rate: int) -> Path:
        source = f"aevalsrc='0.5*sin(2*PI*997*t)*min(1,min(10*t,10*(2-t)))':s={rate}:d=2"
        ffmpeg("-f", "lavfi", "-i", source, "-c:a", "pcm_f32le", path := studio.work / f"tone-{rate}.wav")
        return path

    rates = [8_000, 16_000, 44_100, 48_000, 96_000]
    for old in [44_100, 48_000]:
        for new in rates:
            studio.near(tone(new), studio.converted(f"wav rate={new}", tone(old))[0], 90)
    print(f"a tone stays the same at {len(rates)} rates")


def check_loudness(studio: Studio) -> None:
    ffmpeg("-i", studio.music, "-af", "volume=0.1", "-c:a", "pcm_s24le", quiet := studio.work / "quiet.wav")
    count = 0
    for words in ["wav loudness=-16", "flac mono loudness=-23", "opus 96k loudness=-16"]:
        for output in studio.converted(words, studio.music, quiet):
            meter = ["ffmpeg", "-nostdin", "-i", str(output), "-af", "ebur128", "-f", "null", "-"]
            printed = subprocess.run(meter, capture_output=True, text=True, check=True).stderr
            found = float(re.findall(r"I:\s+(-[\d.]+) LUFS", printed)[-1])
            target = float(words.split("=")[1])
            studio.expect(abs(found - target) <= 0.5, f"{output.name} has {found} LUFS, and not {target}")
            count += 1
    print(f"{count} sounds reach their loudness")


def check_broken(studio: Studio) -> None:
    ffmpeg("-i", studio.music, whole := studio.work / "whole.flac")
    for name, (content, part) in BROKEN.items():
        (studio.work / name).write_bytes(whole.read_bytes()[:100_000] if content is None else content)
        ran = studio.run(["opus"], [studio.work / name])
        studio.expect(ran.returncode == 1 and part in ran.stderr, f"{name} is not explained:\n{ran.stderr}")
    ran = studio.run(["opus loud"], [studio.music])
    studio.expect("`loud` is unknown; the words are" in ran.stderr, f"a word is not named:\n{ran.stderr}")
    print(f"{len(BROKEN)} broken files and a wrong word are explained")


def main(node: Path) -> int:
    checks = [
        ("ffmpeg", [check_lossy, check_joined, check_rates, check_loudness, check_broken]),
        ("flac", [check_exact, check_flac]),
        ("opusinfo", [check_opus]),
    ]
    if not shutil.which("ffmpeg"):
        print("not checked: sounds, because ffmpeg is not installed here")
        return 0
    with tempfile.TemporaryDirectory() as work:
        studio = Studio(node, Path(work))
        for program, parts in checks:
            if not shutil.which(program):
                print(f"not checked: what needs `{program}`, which is not installed here")
                continue
            for part in parts:
                part(studio)
    return 1 if studio.faults else 0


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1]).resolve()))
