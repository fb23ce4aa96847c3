"""A script for python-data: each BLAS and LAPACK routine whose products the host computes.

The factors are small integers, so each product is exact and equals that of numpy's integer loop.
"""

import numpy as np
from scipy.linalg import blas

random = np.random.default_rng(1)


def integers(*shape: int) -> np.ndarray:
    return random.integers(-9, 10, shape)


# Sizes around those of a pair, a register, a tile, OpenBLAS's blocks, and the least product for the host.
SHAPES = [(2, 70, 40), (3, 15, 22), (3, 16, 22), (7, 129, 13), (65, 17, 1), (128, 1, 120), (257, 131, 5), (17, 9, 241)]
for m, n, k in [*SHAPES, (9, 8195, 8)]:
    a = integers(m, k)
    b = integers(k, n)
    c = integers(m, n)
    exact = a @ b
    for trans_a, trans_b in np.ndindex(2, 2):
        found = blas.dgemm(-0.5, a.T if trans_a else a, b.T if trans_b else b, 3, c, trans_a, trans_b)
        assert (found == 3 * c - 0.5 * exact).all(), (m, n, k, trans_a, trans_b)
    framed = np.zeros((m + 2, n + 2))
    np.matmul(np.pad(a * 1.0, 1)[1:-1, 1:-1], b * 1.0, out=framed[1:-1, 1:-1])
    assert (framed == np.pad(exact, 1)).all(), (m, n, k)

a = integers(141, 37)
b = integers(141, 37)
gram = a @ a.T
for lower, triangle in enumerate([np.triu, np.tril]):
    assert (blas.dsyrk(1, a, lower=lower) == triangle(gram)).all()
    assert (blas.dsyr2k(1, a, b, lower=lower) == triangle(a @ b.T + b @ a.T)).all()
    assert (blas.dsymm(1, gram, b, lower=lower) == gram @ b).all()
    assert (blas.dtrmm(1, gram, b, lower=lower) == triangle(gram) @ b).all()
definite = gram + np.eye(141)
assert np.allclose(definite @ np.linalg.solve(definite, b), b)
factor = np.linalg.cholesky(definite)
assert np.allclose(factor @ factor.T, definite)

missing = a * 1.0
missing[5, 7] = np.nan
assert np.isnan(missing @ b.T).sum() == 141

# The guest's own kernel would need more than the default gas.
large = np.ones((2048, 2048))
assert (large @ large == 2048).all()
print("exact")
