#!/usr/bin/env python3
"""Checks that no verifier confirms a false result, and that none refutes a true one.

    tests/conformance/check.py NODE [--kinds K...] [--verifiers V...] [--forms F...] [--match TEXT] [--keep DIR]

Requirements: Node.js, ffmpeg, curl, and the Python packages of CI.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random

sys.path += [
    str(Path(__file__).resolve().parents[2] / directory)
    for directory in ["tests/support", "tests/openai", "tests/page", "python", "examples/verifier"]
]
from cases import Case, Flaw, generate
from claims import BUILT_IN, CLAIMS, IN_JAVASCRIPT, PLAIN_JOBS, Claim, allowed, name_of
from files import MODULE, Files, read
from forgery import claim as claim_of
from forgery import proofs_in
from forms import FORMS, Loose, Pack, Page
from harness import Node, node_under_test, require, size
from kinds import KINDS, Order
from verifiers import Answer, Delivery, Verdict, Verifiers

# Characters of a verifier's answer that a failure shows.
ANSWER_CHARS_MAX = 300


def parse_arguments() -> argparse.Namespace:
    verifiers = list(dict.fromkeys(claim.verifier for claim in CLAIMS))
    usual = [name for name in verifiers if name != "chromium"]
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("node")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("--verifiers", nargs="+", choices=verifiers, default=usual, help="default: all but chromium")
    parser.add_argument("--forms", nargs="+", choices=FORMS, default=FORMS)
    parser.add_argument("--match", metavar="TEXT", help="run all cases with this text in their name, and no other")
    parser.add_argument("--seed", type=int, default=1, help="chooses the changed bytes and the sample")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="save the files of each failed case here")
    return parser.parse_args()


@dataclass
class Trial:
    claim: Claim
    case: Case
    form: Loose | Pack | Page
    failure: str | None = None
    seconds: float = 0

    def run(self, verifiers: Verifiers, keep: Path | None) -> None:
        began = time.monotonic()
        name, right = name_of(self.claim, self.case), allowed(self.claim, self.case)
        with tempfile.TemporaryDirectory() as directory:
            delivery = Delivery(self.case, self.claim.form, self.form.entries(self.case.files), Path(directory))
            self.form.write(delivery.directory, delivery.entries)
            try:
                answer = getattr(verifiers, self.claim.verifier)(delivery)
            except Exception as error:
                answer = Answer(Verdict.CRASHED, repr(error))
            if answer.verdict not in right:
                text = " ".join(answer.text.replace(f"{directory}/", "").split())[:ANSWER_CHARS_MAX]
                self.failure = f"{name}: {answer.verdict.name} instead of {right.name}\n    {text}"
                if keep:
                    shutil.copytree(directory, keep / name.replace("/", " "), dirs_exist_ok=True)
        self.seconds = time.monotonic() - began


def make(kind: str, order: Order) -> Files:
    """Runs a true job in a new directory, in which the seller then stays."""
    order.seller.work = order.buyer.work / kind / order.colour
    order.seller.work.mkdir(parents=True)
    KINDS[kind].make(order)
    files = read(order.seller.work)
    return {name: data for name, data in files.items() if name.startswith(("input/", "job/", "result/"))}


def sample(claim: Claim, cases: list[Case], seed: int) -> list[Case]:
    """Returns all cases where they are cheap, and otherwise one of each flaw."""
    shuffled = Random(f"{seed} {name_of(claim, cases[0])}").sample(cases, len(cases))
    by_flaw = {case.flaw: case for case in shuffled}
    some = list(by_flaw.values())
    is_built_in = cases[0].kind in BUILT_IN
    if claim.verifier == "chromium":
        return some
    if is_built_in and claim.verifier in IN_JAVASCRIPT:
        # JavaScript meters a built-in module again for each case, which takes seconds.
        fewest = [by_flaw[Flaw.NONE], by_flaw[Flaw.FALSE_OUTPUT]]
        return size(fewest if claim.verifier == "javascript" else [], some)
    # The package starts a thread for each case. A page has megabytes, and so has a pack with a built-in module.
    is_slow = claim.verifier == "javascript" or claim.form == "page" or (claim.form == "pack" and is_built_in)
    # The kinds `reduced` and `tree` have most cases of their combination.
    return size(some, cases) if is_slow or cases[0].kind == "reduced-tree" else cases


def trials_of(kind: str, seller: Node, buyer: Node, options: argparse.Namespace) -> Iterator[Trial]:
    claims = [it for it in CLAIMS if kind in it.kinds and it.verifier in options.verifiers and it.form in options.forms]
    if not claims:
        return
    other = make(kind, Order(seller, buyer, "blue"))
    true = make(kind, Order(seller, buyer, "pink"))
    if kind in PLAIN_JOBS:
        seller.output("module", "export", "--metered", MODULE, buyer.work / f"{kind}.metered")
    signer = claim_of(next(filter(proofs_in, true.values())))["signer"]
    generated = list(generate(kind, true, other, signer, options.seed))
    forms = {name: FORMS[name](seller, KINDS[kind], true) for name in {claim.form for claim in claims}}
    for claim in claims:
        form = forms[claim.form]
        cases = [case for case in generated if allowed(claim, case)]
        # A form may lack the changed file: the pack of a split job needs no file of arguments.
        cases = [case for case in cases if case.flaw == Flaw.NONE or form.entries(case.files) != form.entries(true)]
        if options.match is None:
            cases = sample(claim, cases, options.seed)
        else:
            cases = [case for case in cases if options.match in name_of(claim, case)]
        yield from (Trial(claim, case, form) for case in cases)


def main() -> None:
    options = parse_arguments()
    require("node", "ffmpeg", "curl")
    with node_under_test() as buyer, node_under_test() as seller, Verifiers(buyer) as verifiers:
        trials = [trial for kind in options.kinds for trial in trials_of(kind, seller, buyer, options)]
        # In a mixed order, few threads wait for the same verifier.
        mixed = Random(options.seed).sample(trials, len(trials))
        with ThreadPoolExecutor(os.cpu_count() + 1) as pool:
            list(pool.map(lambda trial: trial.run(verifiers, options.keep), mixed))
        buyer.expect(trials, "the options select no case")
        for trial in trials:
            buyer.expect(trial.failure is None, trial.failure)
        for claim in CLAIMS:
            if own := [trial for trial in trials if trial.claim is claim]:
                failed = sum(trial.failure is not None for trial in own)
                seconds = sum(trial.seconds for trial in own)
                print(f"{claim.verifier:10} {claim.form:5} {len(own):4} cases, {failed:3} failed, {seconds:3.0f} s")


if __name__ == "__main__":
    main()
