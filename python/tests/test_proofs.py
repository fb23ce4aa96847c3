"""`check` accepts and refuses the same proofs as the node."""

from __future__ import annotations

import base64
import hashlib
import json
import re
import tempfile
import unittest
from pathlib import Path
from typing import Any, Callable

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from support import ROOT, VECTORS, run_program

from compute_node import InvalidProof, check, proof, rules

# Order of the group of ed25519: a signature's scalar plus this number is a second form of it.
ORDER = 2**252 + 27742317777372353535851937790883648493
SECRET = bytes(range(32))
DONE, FAILED = ((VECTORS / f"proof-v2-{name}.proof").read_bytes() for name in ("done", "failed"))


def sign(fields: dict[str, Any], sign_message: Callable[[bytes], bytes] | None = None) -> bytes:
    """Signs any fields, as a dishonest node would."""
    key = Ed25519PrivateKey.from_private_bytes(SECRET)
    signer = fields.setdefault("signer", key.public_key().public_bytes_raw().hex())
    place = {"batch.salt": "00" * 16, "batch.size": 1, "batch.index": 0}
    part = proof.signed_part(fields)
    leaf = proof.digest(bytes(16) + part, "compute-host proof batch leaf v2")
    message = proof.signed_message(bytes.fromhex(signer), 1, leaf)
    signature = (sign_message or key.sign)(message)
    return proof.close(part + proof.write_table(proof.PLACE, place) + signature)


def changed(data: bytes, **changes: object) -> dict[str, Any]:
    fields = {name: value for name, value in proof.read_proof(data).items() if name != "signer"}
    names = {name.replace(".", "_"): name for name in fields}
    return {**fields, **{names[name]: value for name, value in changes.items()}}


def blob(data: bytes, length: int) -> dict[str, object]:
    return {"blake3": proof.digest(data).hex(), "bytes": length}


GIVEN = changed(DONE)["job.input"]
# Each breaks one rule, and none before it.
CONTRADICTIONS: dict[str, dict[str, Any]] = {
    "its slice id is invalid": changed(DONE, slice_id="a b"),
    "its outcome is unknown": changed(DONE, outcome={"code": "ended"}),
    "its workload is unknown": changed(DONE, job_workload="modules"),
    "its memory limit is more than WebAssembly can address": changed(
        DONE, job_limits_memory_bytes=2**32 + 1
    ),
    "a name in it is no file name": changed(DONE, job_world_output="file:/a//b"),
    "it names more assets than its job has": changed(DONE, job_world_asset_names=["a"]),
    "the digest and the length of its input contradict each other": changed(
        DONE, job_input=blob(b"a", 0)
    ),
    "the digest and the length of its output contradict each other": changed(
        DONE, output=blob(b"", 1)
    ),
    "its input and its output have the same digest but different lengths": changed(
        DONE, output={**GIVEN, "bytes": 1}
    ),
    "its outcome and its proof hash contradict each other": changed(DONE, proof=None),
    "it used more gas than its job allows": changed(DONE, gas=101),
    "its output is longer than its job allows": changed(DONE, output=blob(b"a", 1001)),
    "it ran out of gas, but has gas left": changed(
        DONE, outcome={"code": "out_of_gas"}, proof=None
    ),
    "it did not start for lack of memory, but used gas or memory, or has an output": changed(
        DONE, outcome={"code": "memory_limit"}, proof=None
    ),
    "it did not start for lack of memory, but its memory limit is the maximum": changed(
        DONE,
        outcome={"code": "memory_limit"},
        proof=None,
        gas=0,
        output=blob(b"", 0),
        observed_memory_bytes=0,
        job_limits_memory_bytes=2**32,
    ),
    "its guest was stopped, but its gas is not a whole number of quanta": changed(
        DONE, outcome={"code": "out_of_stack"}, proof=None, job_profile=rules.PROFILES[-1]
    ),
    "it used more memory than its job allows": changed(DONE, observed_memory_bytes=3 << 16),
    "its memory is not a whole number of pages": changed(DONE, observed_memory_bytes=7),
    "the name of its engine is too long, or not printable ASCII": changed(
        DONE, observed_engine="\x1b[2J"
    ),
}


class ProofTest(unittest.TestCase):
    def assert_refused(self, data: bytes | dict[str, Any] | str, message: str = "") -> None:
        with self.assertRaisesRegex(InvalidProof, re.escape(message)):
            check(data)

    def test_all_forms_of_a_proof_are_equal(self) -> None:
        for name, data in {"done": DONE, "failed": FAILED}.items():
            text = (VECTORS / f"proof-v2-{name}.json").read_text()
            checked = check(data)
            self.assertEqual(checked.fields, json.loads(text))
            response = {**json.loads(text), "file": "a", "source": "run", "log": "a line\n"}
            header = base64.b64encode(data).decode()
            forms = [VECTORS / f"proof-v2-{name}.json", text.encode(), text.encode("utf-16")]
            for form in [*forms, text.encode("utf-8-sig"), response, header, header.encode()]:
                self.assertEqual(check(form), checked)

    def test_files_and_signer_are_compared_with_the_proof(self) -> None:
        data = sign(changed(DONE, job_input=blob(b"given", 5), output=blob(b"taken", 5)))
        signer = check(data).signer
        checked = check(data, input=b"given", output=b"taken", signer=signer)
        self.assertTrue(checked)
        self.assertEqual((checked.input, checked.output, checked.is_by_signer), (True, True, True))
        self.assertFalse(check(data, input=b"other"))
        self.assertFalse(check(data, output=b"other"))
        self.assertFalse(check(data, signer="00" * 32))
        self.assertIsNone(check(data).input)

    def test_each_changed_byte_is_noticed(self) -> None:
        for position in range(len(DONE)):
            damaged = bytearray(DONE)
            damaged[position] ^= 1
            self.assert_refused(bytes(damaged))
            if position < len(DONE) - 32:
                self.assert_refused(proof.close(bytes(damaged[:-32])))

    def test_json_has_one_form_of_each_value(self) -> None:
        text = (VECTORS / "proof-v2-done.json").read_text()
        for old, new in [
            ('"gas": 77', '"gas": 77.0'),
            ('"size": 1', '"size": true'),
            ('"gas": 77', '"gas": 77, "gas": 77'),
            ('"gas": 77', '"gas": 77, "price": 1'),
            ('"gas": 77,', ""),
            ('"ea4a6c63', '"EA4A6C63'),
            ('"version": 2', '"version": 3'),
            ('"path": []', '"path": {}'),
            ('"job": {', '"job": 7, "other": {'),
        ]:
            self.assertIn(old, text)
            self.assert_refused(text.replace(old, new).encode())
        for data in [
            b"",
            b"{",
            b"{}",
            b"[]",
            b'"README.md"',
            b"{" * 100_000,
            b'{"a":' * 100_000,
            b"a" * 600_000,
        ]:
            self.assert_refused(data)

    def test_signatures_have_one_form_and_no_key_of_small_order(self) -> None:
        fields = changed(DONE)
        self.assertTrue(check(sign(dict(fields))))

        def second_form(message: bytes) -> bytes:
            signature = Ed25519PrivateKey.from_private_bytes(SECRET).sign(message)
            scalar = int.from_bytes(signature[32:], "little") + ORDER
            return signature[:32] + scalar.to_bytes(32, "little")

        # RFC 8032, section 5.1.5.
        secret = int.from_bytes(hashlib.sha512(SECRET).digest()[:32], "little")
        secret = secret & (2**254 - 8) | 2**254
        public = Ed25519PrivateKey.from_private_bytes(SECRET).public_key().public_bytes_raw()
        # The neutral point, and two other forms of it.
        neutral = [y.to_bytes(32, "little") for y in (1, 1 + 2**255, 2**255 - 18)]

        def small_commitment(message: bytes) -> bytes:
            """Signs with the neutral point as the commitment, which the equation permits."""
            hashed = hashlib.sha512(neutral[0] + public + message).digest()
            scalar = int.from_bytes(hashed, "little") * secret % ORDER
            return neutral[0] + scalar.to_bytes(32, "little")

        def for_neutral_key(_: bytes) -> bytes:
            """Returns a signature that fits any message, if the key is the neutral point."""
            return public + (secret % ORDER).to_bytes(32, "little")

        forgeries = [sign(dict(fields), second_form), sign(dict(fields), small_commitment)]
        forgeries += [sign({**fields, "signer": key.hex()}, for_neutral_key) for key in neutral]
        for data in forgeries:
            self.assert_refused(data, "its signer has not signed the proof")
        self.compare_with_node(forgeries, ["damaged", "not_signed"])

    def test_each_contradiction_is_named_as_by_the_node(self) -> None:
        data = [sign(fields) for fields in CONTRADICTIONS.values()]
        for rule, forged in zip(CONTRADICTIONS, data):
            self.assert_refused(forged, f"the proof is damaged: {rule}")
        messages = self.compare_with_node(data, ["damaged"])
        for rule, message in list(zip(CONTRADICTIONS, messages))[2:]:
            self.assertEqual(message, f"a damaged slice proof: {rule}")

    def compare_with_node(self, forged: list[bytes], codes: list[str]) -> list[str]:
        """Checks that the node refuses the proofs too, and returns its messages."""
        with tempfile.TemporaryDirectory() as folder:
            files = [Path(folder, f"{index}.proof") for index in range(len(forged))]
            for file, data in zip(files, forged):
                file.write_bytes(data)
            ran = run_program(Path(folder), "compute", "proof", "validate", "--json", *files)
        responses = [json.loads(line) for line in ran.stdout.splitlines()]
        self.assertEqual(len(responses), len(forged), ran.stderr)
        for response in responses:
            self.assertIn(response.get("code"), codes, response)
        return [response["message"] for response in responses]

    def test_outcomes_and_rules_are_those_of_the_documents(self) -> None:
        table = (ROOT / "docs/outcomes.md").read_text().split("## Errors")[0]
        outcomes = re.findall(r"^\| `(\w+)` \|", table, re.MULTILINE)
        self.assertEqual({*rules.OUTCOMES, "failed"}, set(outcomes))
        profiles = VECTORS.glob("execution-profile*.json")
        digests = {json.loads(profile.read_text())["digest"] for profile in profiles}
        self.assertEqual({*rules.PROFILES}, digests)
