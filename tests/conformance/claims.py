"""The property: the verdicts that each verifier may give for each flaw that it claims to find."""

from fnmatch import fnmatch
from typing import NamedTuple

from cases import Case, Flaw
from kinds import KINDS
from verifiers import Verdict

CONFIRMED, PARTLY, REFUTED, UNDECIDED = Verdict.CONFIRMED, Verdict.PARTLY, Verdict.REFUTED, Verdict.UNDECIDED
REJECTED = REFUTED | UNDECIDED

# A verifier that runs nothing must accept a false claim. That also shows that the forgeries are well formed.
SIGNATURE = {
    Flaw.NONE: CONFIRMED,
    Flaw.DAMAGED_PROOF: REJECTED,
    Flaw.OTHER_SIGNER: REFUTED,
    Flaw.FALSE_CLAIM: CONFIRMED,
}
DIGESTS = SIGNATURE | {
    Flaw.BROKEN_LINK: REJECTED,
    Flaw.OTHER_INPUT: REFUTED,
    Flaw.FALSE_OUTPUT: REJECTED,
    Flaw.FEWER_OUTPUTS: REJECTED,
}
ORDER = DIGESTS | {Flaw.OTHER_JOB: REFUTED, Flaw.NO_OUTPUT: REJECTED}

# `disagree` accuses the sender. A true result that cannot be rerun must therefore stay undecided.
RERUN = {
    Flaw.NONE: CONFIRMED,
    Flaw.DAMAGED_PROOF: UNDECIDED,
    Flaw.BROKEN_LINK: REJECTED,
    Flaw.OTHER_INPUT: UNDECIDED,
    Flaw.OTHER_JOB: UNDECIDED,
    Flaw.INCOMPLETE: UNDECIDED,
    Flaw.FALSE_OUTPUT: REFUTED,
    Flaw.FEWER_OUTPUTS: REJECTED,
    Flaw.NO_OUTPUT: PARTLY | UNDECIDED,
    Flaw.LATER_EDIT: PARTLY,
    Flaw.FALSE_CLAIM: REFUTED,
    Flaw.OTHER_SIGNER: REFUTED,
}
PACK = RERUN | {Flaw.NO_OUTPUT: REJECTED, Flaw.UNCOVERED_FILE: UNDECIDED, Flaw.LATER_EDIT: PARTLY | UNDECIDED}
# Files that are recognised by digest have no role, so a false output may be any stray file.
PAGE = RERUN | {Flaw.FALSE_OUTPUT: REJECTED, Flaw.UNCOVERED_FILE: UNDECIDED}
# Without an output, JavaScript judges the claim, and returns the output of its own run.
SEPARATE_FILES = PAGE | {Flaw.NO_OUTPUT: CONFIRMED | UNDECIDED}

PLAIN_JOBS = ["bytes", "no-output", "failed"]
BUILT_IN = ["conversion", "completion", "video"]
WITH_PAGE = [*PLAIN_JOBS, "tree", "changes", *BUILT_IN]
WITH_PROOF_FILE = [*WITH_PAGE, "split", "reduced", "reduced-tree"]


class Claim(NamedTuple):
    verifier: str
    form: str
    kinds: list[str]
    verdicts: dict[Flaw, Verdict]


CLAIMS = [
    Claim("verify", "loose", list(KINDS), RERUN),
    Claim("verify", "pack", list(KINDS), PACK),
    Claim("verify", "page", WITH_PAGE, PAGE),
    Claim("answer", "loose", ["completion"], RERUN),
    Claim("check", "loose", WITH_PROOF_FILE, DIGESTS),
    Claim("validate", "loose", WITH_PROOF_FILE, SIGNATURE | {Flaw.FALSE_OUTPUT: REJECTED}),
    Claim("python", "loose", WITH_PROOF_FILE, DIGESTS),
    Claim("client", "loose", ["bytes", "no-output"], ORDER),
    Claim("example", "loose", PLAIN_JOBS, RERUN),
    Claim("javascript", "loose", [*PLAIN_JOBS, "tree", "changes"], SEPARATE_FILES),
    Claim("javascript", "pack", WITH_PROOF_FILE, PACK),
    Claim("page", "page", WITH_PAGE, SEPARATE_FILES),
    Claim("page", "pack", WITH_PROOF_FILE, PACK),
    Claim("chromium", "page", WITH_PAGE, SEPARATE_FILES),
    Claim("chromium", "pack", WITH_PROOF_FILE, PACK),
]

IN_JAVASCRIPT = ["javascript", "page", "chromium"]
# These show the signer, and leave the comparison to their user.
WITHOUT_KEY = ["check", *IN_JAVASCRIPT]

# Cases for which the manual has another rule, by patterns of their names.
EXCEPTIONS = {
    # `--answer` does not check gas.
    "answer * false gas": CONFIRMED,
    # The proof of a split job has its arguments.
    "* split: job/arguments missing": CONFIRMED,
    "* reduced*: job/arguments missing": CONFIRMED,
    # Servers and proxies add headers, which `verify` lists as not checked.
    "* response: untouched": PARTLY,
    "* response: signer required": PARTLY,
    "* response: header added": PARTLY,
    # The count of steps has no signature, and the chain is true without it.
    "* result/.session/last missing": CONFIRMED | UNDECIDED,
    # These serve only git and `session restore`. They are no evidence, and no pack has them.
    "verify loose session: result/.session/.gitignore *": CONFIRMED,
    "verify loose session: result/.session/*.changes *": CONFIRMED,
    # A recipient may get only some files of a conversion. The others are listed as not checked.
    "verify loose conversion: result/data.??g missing": PARTLY,
    # A browser confirms by name those that a page has.
    "page page conversion: result/data.??g missing": CONFIRMED,
    "chromium page conversion: result/data.??g missing": CONFIRMED,
}


def name_of(claim: Claim, case: Case) -> str:
    return f"{claim.verifier} {claim.form} {case.kind}: {case.change}"


def allowed(claim: Claim, case: Case) -> Verdict | None:
    """Returns the right verdicts, or None if the verifier does not claim to decide the case."""
    if case.flaw not in claim.verdicts or (case.key and claim.verifier in WITHOUT_KEY):
        return None
    exceptions = (verdicts for pattern, verdicts in EXCEPTIONS.items() if fnmatch(name_of(claim, case), pattern))
    return next(exceptions, claim.verdicts[case.flaw])
