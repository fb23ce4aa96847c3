"""Prints the results of operations on seeded data as JSON. Usage: operations.py EVERY_NTH"""

import importlib
import io
import json
import sys

import numpy as np
import pandas as pd

OPERATIONS = """\
x.sum()
x.cumsum()
np.var(X, axis=0)
np.percentile(x, [1, 50, 99])
np.exp(x)
np.log1p(np.abs(x))
np.sin(x * 1e6)
np.arctan2(x, y)
np.tanh(x)
np.abs(x) ** 1.5
np.round(x, 2)
np.float32(x) * np.float32(y)
np.float16(x).astype(float)
np.argsort(k, kind="stable")
np.unique(k, return_counts=True)[1]
np.histogram(x, 10)[0]
X.T @ X
np.einsum("ij,ik->jk", X, X)
np.linalg.inv(S)
np.linalg.det(S)
np.linalg.eigvalsh(S)
np.linalg.svd(X)[1]
np.linalg.lstsq(X, y)[0]
np.linalg.cholesky(S)
np.abs(np.fft.fft(x))
np.polyfit(x, y, 3)
np.convolve(x, y[:9])
np.corrcoef(X.T)
np.interp(x, np.sort(y), x)
np.random.default_rng(1).normal(size=50)
np.random.RandomState(1).gamma(2, size=50)
np.random.default_rng(1).permutation(50)
str(np.datetime64("2024-02-28") + np.timedelta64(400, "D"))
np.array([1]).itemsize
np.arange(100_000).sum()
np.finfo(np.longdouble).eps
np.arange(100_000, dtype="int64").sum()
table[["x", "y", "k"]].describe()
table.groupby("k").x.mean()
table.groupby("name").y.agg(["sum", "std", "median"])
table.groupby("k").x.transform("rank")
table.pivot_table("x", "k", "name", "sum", fill_value=0)
pd.crosstab(table.k, table.name)
table.merge(table, on="k").x_x.sum()
table.sort_values(["name", "x"]).y
table.x.rolling(7).mean().dropna()
table.x.rolling(7).std().dropna()
table.x.ewm(span=5).mean()
table.x.pct_change().dropna()
table.x.where(table.k > 2).interpolate().dropna()
table.set_index("day").x.resample("W").sum()
table.day.dt.dayofweek
str(table.day.dt.tz_localize("UTC").dt.tz_convert("Europe/Berlin").iloc[150])
table.name.str.upper().str.cat()
table.name.value_counts().sort_index().to_json()
pd.cut(table.x, 5, labels=False)
pd.qcut(table.y, 4, labels=False)
table[["x", "y", "k"]].corr("spearman")
table.query("x > 0 and k < 3").y
table.drop_duplicates("k").x
table.melt("name", ["x", "y"]).value
pd.get_dummies(table.name).sum()
table.to_csv()
pd.read_csv(io.StringIO(table.to_csv())).x
pd.read_json(io.StringIO(table[["x"]].to_json())).x
pd.Series(range(100_000)).sum()
stats.norm.cdf(x)
stats.t.ppf([0.1, 0.975], 7)
stats.ttest_ind(x, y).pvalue
stats.mannwhitneyu(x, y).pvalue
stats.ks_2samp(x, y).pvalue
stats.pearsonr(x, y).statistic
stats.shapiro(x).statistic
stats.chi2_contingency(pd.crosstab(table.k, table.name)).pvalue
stats.linregress(x, y).slope
stats.gaussian_kde(x)(y[:9])
special.gammaln(np.abs(x))
special.erf(x)
special.jv(2, x)
linalg.expm(S / 500)
linalg.lu(S)[2]
linalg.solve(S, x[:5])
optimize.brentq(lambda t: np.cos(t) - t, 0, 1)
optimize.minimize(optimize.rosen, [0, 0], jac=optimize.rosen_der, tol=1e-12).x
optimize.linprog([-1, -2], [[1, 1], [1, 3]], [4, 6]).x
integrate.quad(lambda t: np.exp(-t * t), 0, 3)[0]
integrate.solve_ivp(lambda t, v: -v, [0, 2], [1], t_eval=[1, 2]).y
interpolate.CubicSpline(np.arange(200), x)(np.linspace(0, 199, 31))
signal.filtfilt(*signal.butter(3, 0.2), x)
signal.find_peaks(x)[0]
ndimage.gaussian_filter(X, 2)
spatial.KDTree(X).query(X[:5], 3)[1]
spatial.ConvexHull(X[:, :2]).volume
(sparse.csr_array(X * (X > 1)).T @ sparse.csr_array(X)).toarray()
linear_model.LinearRegression().fit(X, y).coef_
linear_model.Ridge().fit(X, y).coef_
linear_model.Lasso(0.05).fit(X, y).coef_
linear_model.LogisticRegression().fit(X, y > 0).predict_proba(X[:5])
svm.SVC().fit(X, y > 0).predict(X)
tree.DecisionTreeClassifier(max_depth=3, random_state=0).fit(X, y > 0).predict(X)
ensemble.RandomForestRegressor(10, random_state=0).fit(X, y).predict(X[:5])
neighbors.KNeighborsRegressor().fit(X, y).predict(X[:9])
cluster.KMeans(3, n_init=2, random_state=0).fit(X).inertia_
cluster.DBSCAN(1.2).fit_predict(X)
decomposition.PCA(3).fit(X).explained_variance_
preprocessing.StandardScaler().fit_transform(X)
metrics.roc_auc_score(y > 0, x)
model_selection.cross_val_score(linear_model.Ridge(), X, y)
"""

MODULES = {
    "scipy": "integrate interpolate linalg ndimage optimize signal sparse spatial special stats",
    "sklearn": "cluster decomposition ensemble linear_model metrics model_selection neighbors preprocessing svm tree",
}

random = np.random.default_rng(0)
X, k = random.uniform(-2, 2, (200, 5)), random.integers(0, 6, 200, dtype="int64")
x, y = X[:, 0].copy(), X[:, 0] + 2 * X[:, 1] + random.uniform(-1, 1, 200)
days = pd.date_range("2026-01-01", periods=200)
table = pd.DataFrame({"x": x, "y": y, "k": k, "name": [f"n{it % 4}" for it in range(200)], "day": days})
names = {"np": np, "pd": pd, "io": io, "X": X, "S": X.T @ X, "x": x, "y": y, "k": k, "table": table}
for package, modules in MODULES.items():
    names |= {name: importlib.import_module(f"{package}.{name}") for name in modules.split()}


def result_of(operation: str) -> object:
    value = eval(operation, names)
    return value if isinstance(value, str) else np.asarray(value, float).ravel().tolist()


print(json.dumps({operation: result_of(operation) for operation in OPERATIONS.splitlines()[:: int(sys.argv[1])]}))
