"""A dishonest node: signs false claims, and makes outputs that match them.

Each `forge_` function takes the files of a true result, and returns those that it replaces.
"""

import gzip
import io
import json
import re
import zlib
from base64 import b64decode, b64encode

from compute_node import proof as codec
from compute_node.tree import archive
from compute_node.video_proof import VideoProof, restore
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from files import RESPONSE, Files, below, flip

KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
# These magic bytes precede gzip. In its content, each proof follows its length in LEB128.
CONTAINERS = (b"FLMPROF1", b"SPLPROF1")
PROOF, OUTPUT = "result/data.proof", "result/data.output"
LAST_STEP, KEPT = "result/.session/000002", "result/.session/files/"
VIDEO_PROOF, VIDEO = "result/data.webm.proof", "result/data.webm"


def proofs_in(file: bytes) -> list[bytes]:
    """Returns the proofs of single jobs that a file has."""
    if file.startswith(CONTAINERS):
        content = gzip.decompress(file[8:])
        found = re.finditer(b"(.)(.)(?=SLCPROOF)", content, re.DOTALL)
        return [content[it.end() :][: ord(it[1]) - 128 + 128 * ord(it[2])] for it in found]
    if file.startswith(b"HTTP/"):
        return [b64decode(text) for text in re.findall(rb"(?i)slice-proof: (\S+)", file)]
    return [file] if file.startswith(codec.MAGIC) else []


def have_same_content(file: bytes, other: bytes) -> bool:
    """Returns whether two containers differ at most in their compression."""
    try:
        return gzip.decompress(file[8:]) == gzip.decompress(other[8:])
    except (gzip.BadGzipFile, EOFError, zlib.error):
        return False


def with_length(data: bytes) -> bytes:
    high, low = divmod(len(data), 128)
    return bytes([low + 128, high] if high else [low]) + data


def replace_content(container: bytes, old: bytes, new: bytes) -> bytes:
    content = gzip.decompress(container[8:])
    assert old in content, old
    return container[:8] + gzip.compress(content.replace(old, new, 1))


def replace_proof(file: bytes, old: bytes, new: bytes) -> bytes:
    if file.startswith(CONTAINERS):
        return replace_content(file, with_length(old), with_length(new))
    return new if file == old else file.replace(b64encode(old), b64encode(new))


def claim(file: bytes, job: int = -1) -> codec.Fields:
    return codec.read_proof(proofs_in(file)[job])


def sign(file: bytes, changes: codec.Fields, job: int = -1) -> bytes:
    """Changes fields of one proof in a file, and signs it with `KEY` as a batch of one."""
    signer = KEY.public_key().public_bytes_raw()
    signed = codec.signed_part({**claim(file, job), "signer": signer.hex(), **changes})
    salt = bytes(16)
    leaf = codec.digest(salt + signed, "compute-host proof batch leaf v2")
    signature = KEY.sign(codec.signed_message(signer, 1, leaf))
    proof = codec.close(signed + salt + codec.U32.write(1) + codec.U32.write(0) + signature)
    return replace_proof(file, proofs_in(file)[job], proof)


def sign_output(file: bytes, output: bytes) -> bytes:
    """Claims that the last job has succeeded with this output."""
    digest = codec.digest(output).hex()
    blob = {"blake3": digest, "bytes": len(output)}
    return sign(file, {"outcome": {"code": "done"}, "proof": digest, "output": blob})


def sign_tree(file: bytes, tree: Files) -> bytes:
    return sign_output(file, b"".join(archive(tree, claim(file)["job.world.time_unix_ms"] // 1000)))


def forge_bytes(files: Files, name: str = OUTPUT, proof: str = PROOF) -> Files:
    output = flip(files.get(name) or b"invented", 0)
    return {name: output, proof: sign_output(files[proof], output)}


def forge_completion(files: Files) -> Files:
    return forge_bytes(files, "result/data.txt", "result/data.txt.proof")


def forge_tree(files: Files) -> Files:
    forged = {name: flip(data) for name, data in below(files, OUTPUT).items() if name.endswith("/stdout")}
    tree = {name.removeprefix(f"{OUTPUT}/"): data for name, data in below(files | forged, OUTPUT).items()}
    return forged | {PROOF: sign_tree(files[PROOF], tree)}


def forge_conversion(files: Files) -> Files:
    png = flip(files["result/data.png"])
    tree = {"picture.png": png, "picture.jpg": files["result/data.jpg"]}
    return {"result/data.png": png, PROOF: sign_tree(files[PROOF], tree)}


def forge_response(files: Files) -> Files:
    response = flip(files[RESPONSE])
    head = b64decode(re.findall(rb"(?i)slice-output-head: (\S+)", response)[0])
    return {RESPONSE: sign_output(response, head + response.partition(b"\r\n\r\n")[2])}


def recipe_in(proof: bytes) -> bytes:
    """Returns the output of a video's last job."""
    content = gzip.decompress(proof[8:])
    return content[content.rindex(b"recipe 1") :][: claim(proof)["output"]["bytes"]]


def forge_video(files: Files) -> Files:
    """Changes the header of the video, which the recipe has as literal bytes."""
    recipe = recipe_in(files[VIDEO_PROOF])
    forged = recipe.replace(b"V_VP9", b"V_VP8")
    proof = sign_output(replace_content(files[VIDEO_PROOF], recipe, forged), forged)
    return {VIDEO: files[VIDEO].replace(b"V_VP9", b"V_VP8"), VIDEO_PROOF: proof}


def deliver_recipe(files: Files) -> Files:
    """Passes the recipe off as the video, as if the last job had written the file itself."""
    proof = files[VIDEO_PROOF]
    video, joined = VideoProof(proof), io.BytesIO()
    restore(video.recipe, io.BytesIO(files[VIDEO]), video.rest, claim(proof)["job.input"]["bytes"], joined)
    old = b"\1" + with_length(recipe_in(proof)) + with_length(video.rest)
    return {VIDEO: recipe_in(proof), VIDEO_PROOF: replace_content(proof, old, b"\0" + with_length(joined.getvalue()))}


def forge_last_part(files: Files) -> Files:
    output = flip(files[OUTPUT])
    part = output[-claim(files[PROOF])["output"]["bytes"] :]
    return {OUTPUT: output, PROOF: sign_output(files[PROOF], part)}


def sign_last_step(files: Files, computed: bytes, changes: codec.Fields) -> Files:
    """Claims that the last step has computed these bytes."""
    stored = files[f"{LAST_STEP}.output"].replace(files["result/digest"], computed)
    line, _, output = stored.partition(b"\n")
    for cut in json.loads(line):
        output = output[: cut["offset"]] + files[KEPT + cut["blake3"]] + output[cut["offset"] :]
    proof = sign(sign_output(files[f"{LAST_STEP}.proof"], output), changes)
    return {"result/digest": computed, f"{LAST_STEP}.output": stored, f"{LAST_STEP}.proof": proof}


def forge_last_step(files: Files) -> Files:
    return sign_last_step(files, flip(files["result/digest"]), {})


def replace_state(files: Files, layers: list[bytes]) -> Files:
    """Gives the last step another state. Its proof is true, so only the chain can refute it."""
    head = json.loads(files[f"{LAST_STEP}.json"])
    head["state"] = [{"bytes": len(layer), "blake3": codec.digest(layer).hex()} for layer in layers]
    contents = b"".join(files[KEPT + file["blake3"]] for file in head["files"])
    # The gas depends on the length of the slice.
    length = claim(files[f"{LAST_STEP}.proof"])["job.input"]["bytes"]
    line = json.dumps(head, separators=(",", ":")).encode()
    line = line.ljust(length - len(b"".join(layers) + contents) - 1) + b"\n"
    computed = codec.digest(b"".join([*layers, line, contents]))
    step = sign_last_step(files, computed, {"job.input": {"blake3": computed.hex(), "bytes": length}})
    return step | {f"{LAST_STEP}.json": line} | {KEPT + codec.digest(layer).hex(): layer for layer in layers}


def invent_state(files: Files) -> Files:
    (layer,) = json.loads(files[f"{LAST_STEP}.json"])["state"]
    return replace_state(files, [flip(files[KEPT + layer["blake3"]])])


def drop_last_part(files: Files) -> Files:
    """Leaves only true proofs with their true outputs, which do not cover the input."""
    parts = [with_length(proof) for proof in proofs_in(files[PROOF])]
    old, new = (bytes([len(some)]) + b"".join(some) for some in (parts, parts[:-1]))
    output = files[OUTPUT][: -claim(files[PROOF])["output"]["bytes"]]
    return {OUTPUT: output, PROOF: replace_content(files[PROOF], old, new)}
