#!/usr/bin/env python3
"""Tries the image of packaging/Dockerfile without a registry and without Docker.

Debian's packages stand in for the base image, and a built program for the build stage. The last
stage of the Dockerfile is carried out on them. Its command then runs as a container would: in its
own mount and process namespaces, as the image's user, without capabilities, on a read-only root
file system with one volume.

    packaging/try_image.py target/debug/node --cache target/image

The script needs root and debootstrap.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "tests/support"))
from harness import require

MIRROR = "http://deb.debian.org/debian"
# Longest wait for any one event.
PATIENCE_S = 60
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"
NOTICES = HERE.parent / "NOTICES"

# Runs a command as the container's first process. The arguments: root, volume, its place, user.
START = """
set -e
mount --make-rprivate /
mount --bind "$1" "$1"
mount -t proc proc "$1/proc"
mount --rbind /dev "$1/dev"
mount --bind "$2" "$1$3"
mount -o remount,bind,ro "$1"
cd "$1"
pivot_root . mnt
umount -l /mnt
user=$4
shift 4
exec setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs --bounding-set=-all \
    --inh-caps=-all "$@"
"""


def last_stage(dockerfile):
    """Returns the instructions of the last stage, as pairs of a keyword and its text."""
    text = re.sub(r"^#.*\n", "", dockerfile.read_text(), flags=re.M).replace("\\\n", " ")
    pairs = [line.split(None, 1) for line in text.splitlines() if line.strip()]
    begin = max(at for at, pair in enumerate(pairs) if pair[0] == "FROM")
    return [(keyword, rest.strip()) for keyword, rest in pairs[begin:]]


class Image:
    """The root file system and the settings that the Dockerfile makes."""

    def __init__(self, root, program):
        self.root = root
        self.env = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        built = {"/out/compute-node": program, AUTHORITIES: Path(AUTHORITIES), "/src/NOTICES": NOTICES}
        for keyword, rest in last_stage(HERE / "Dockerfile"):
            if keyword == "COPY":
                source, target = rest.removeprefix("--from=build ").split()
                if built[source].exists():
                    (root / target[1:]).parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(built[source], root / target[1:])
            elif keyword == "RUN":
                subprocess.run(["chroot", root, "sh", "-ec", rest], check=True)
            elif keyword == "ENV":
                name, value = rest.split("=", 1)
                self.env[name] = value
            elif keyword == "LABEL":
                self.labels = dict(word.split("=", 1) for word in shlex.split(rest))
            elif keyword == "USER":
                self.user, group = rest.split(":")
                assert self.user == group and int(self.user) > 0, "the user is a number, not root"
            elif keyword == "VOLUME":
                self.volume = rest
            elif keyword == "STOPSIGNAL":
                self.stop_signal = signal.Signals[rest]
            elif keyword == "HEALTHCHECK":
                self.health = json.loads(rest.split("CMD", 1)[1])
            elif keyword == "ENTRYPOINT":
                self.entrypoint = json.loads(rest)
            elif keyword == "CMD":
                self.command = json.loads(rest)
            else:
                assert keyword in ("FROM", "EXPOSE", "ARG"), f"{keyword} is new to this script"

    def new_volume(self, path):
        """Makes a volume as Docker does: with the content, owner and mode of the image's."""
        subprocess.run(["cp", "-a", self.root / self.volume[1:], path], check=True)
        return path

    def start(self, volume, arguments, **pipes):
        """Starts the image with these arguments in place of its command."""
        env = ["env", "-i", *(f"{name}={value}" for name, value in self.env.items())]
        unshare = ["unshare", "--mount", "--pid", "--fork", "sh", "-c", START, "sh"]
        place = [self.root, volume, self.volume, self.user]
        command = [*unshare, *place, *env, *self.entrypoint, *arguments]
        return subprocess.Popen(command, stderr=subprocess.STDOUT, text=True, **pipes)

    def run(self, volume, arguments):
        """Runs the image to its end, and returns its exit code and what it wrote."""
        with self.start(volume, arguments, stdout=subprocess.PIPE) as process:
            try:
                output, _ = process.communicate(timeout=PATIENCE_S)
            except subprocess.TimeoutExpired:
                kill(process)
                raise
        return process.returncode, output

    def execute(self, pid, command):
        """Runs a command in a started image, as `docker exec` does."""
        enter = ["nsenter", "-t", str(pid), "-m", "-p", "setpriv", "--reuid", self.user]
        enter += ["--regid", self.user, "--clear-groups", "--no-new-privs", "--bounding-set=-all"]
        env = [f"{name}={value}" for name, value in self.env.items()]
        command = [*enter, "env", "-i", *env, *command]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
        return ran.returncode, ran.stdout + ran.stderr


def first_process(unshare):
    """Returns the id of the container's first process, as a list that is empty after its end."""
    children = Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children")
    return [int(pid) for pid in children.read_text().split()] if children.exists() else []


def kill(unshare):
    """Ends the container. Its first process takes all others with it, and then `unshare` ends."""
    for pid in first_process(unshare):
        os.kill(pid, signal.SIGKILL)


def wait_for(what, look):
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        if found := look():
            return found
        time.sleep(0.1)
    raise AssertionError(f"waited in vain for {what}")


def expect(is_so, what, shown):
    assert is_so, f"{what}, but: {shown}"
    print(f"ok: {what}")


def try_image(image, scratch):
    volume = image.new_volume(scratch / "volume")
    code, output = image.run(volume, ["--version"])
    version = image.labels["org.opencontainers.image.version"]
    expect((code, output) == (0, f"compute-node {version}\n"), "the label has the version", output)
    notices = image.root / "usr/share/doc/compute-node/copyright"
    expect(notices.is_file() and notices.read_text() == NOTICES.read_text(), "the image has the notices", notices)
    code, output = image.run(volume, ["compute", "doctor"])
    is_confined = code == 0 and re.search(r"^compiler +confined$", output, re.M)
    expect(is_confined, "the compiler is confined", output)
    code, output = image.run(volume, image.command)
    expect(code == 2 and "no token is configured" in output, "the network needs a token", output)

    _, output = image.run(volume, ["token", "new", "alice", "--permission", "run"])
    secret, config = output.split("\n", 1)[0], output[output.index("[tokens") :]
    (volume / "config.toml").write_text(config)
    log = (scratch / "log").open("w")
    serve = image.command[:-1] + ["0.0.0.0:0", "--behind-proxy"]
    process = image.start(volume, serve, stdout=log)
    try:
        said = lambda: re.search(r"listening on http://[0-9.]+:(\d+)", Path(log.name).read_text())
        port = wait_for("the node to listen", said)[1]
        [pid] = first_process(process)
        shown = image.execute(pid, image.health)
        expect(shown == (0, "ready\n"), "the health check says ready", shown)
        status = Path(f"/proc/{pid}/status").read_text()
        is_user = re.search(rf"^Uid:\s+{image.user}\s", status, re.M)
        is_bare = re.search(r"^CapEff:\s+0+$", status, re.M)
        expect(is_user and is_bare, "the node has the image's user and no capability", status)
        code, shown = image.execute(pid, ["touch", "/usr/local/bin/new"])
        expect(code != 0 and "Read-only file system" in shown, "the root is read-only", shown)
        url = f"http://127.0.0.1:{port}/v1/slices?workload=transcode"
        head = {"Authorization": f"Bearer {secret}"}
        with urllib.request.urlopen(urllib.request.Request(url, b"a slice", head)) as answer:
            shown = json.load(answer)
        expect(shown["outcome"]["code"] == "done", "a slice is run", shown)
        os.kill(pid, image.stop_signal)
        code = process.wait(PATIENCE_S)
        expect(code == 0, "the stop signal ends the node in order", Path(log.name).read_text())
    finally:
        kill(process)
        process.wait()
    shown = image.run(volume, image.health[1:])
    expect(shown[0] == 1 and "no node serves" in shown[1], "the health check sees no node", shown)


def base_of(suite, cache):
    """Returns a directory with the base image, from the cache or else from Debian's mirror."""
    base = cache / suite
    if not base.exists():
        cache.mkdir(parents=True, exist_ok=True)
        new = cache / f"{suite}.new"
        shutil.rmtree(new, ignore_errors=True)
        made = subprocess.run(
            ["unshare", "--mount", "debootstrap", "--variant=minbase", suite, new, MIRROR],
            capture_output=True,
            text=True,
        )
        if made.returncode != 0:
            shutil.rmtree(new, ignore_errors=True)
            sys.exit(f"the base image cannot be had: {(made.stdout + made.stderr).strip()[-300:]}")
        new.rename(base)
    return base


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", type=Path, help="the built program")
    parser.add_argument("--cache", type=Path, required=True, help="directory for the base image")
    arguments = parser.parse_args()
    require("debootstrap", "mount")
    subprocess.run([arguments.program, "--version"], check=True)
    suite = last_stage(HERE / "Dockerfile")[0][1].removeprefix("debian:").removesuffix("-slim")
    cache = arguments.cache.resolve()
    base = base_of(suite, cache)
    scratch = cache / "trial"
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir()
    try:
        subprocess.run(["cp", "-a", base, scratch / "root"], check=True)
        try_image(Image(scratch / "root", arguments.program), scratch)
    finally:
        shutil.rmtree(scratch)


if __name__ == "__main__":
    main()
