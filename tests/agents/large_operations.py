"""Prints statistics of a table with many ties, as lines of JSON. Usage: large_operations.py ROWS GROUP..."""

import importlib
import json
import sys
import warnings
from types import SimpleNamespace

import numpy as np
import pandas as pd

# A comment has the note or the error that the sandbox must give.
GROUPS = {
    "known": """\
table.a.rank()
table[["a", "gaps"]].rank(pct=True)
table.groupby("rare").a.rank()
table[["a", "b", "gaps"]].corr("spearman")
pd.DataFrame({"q": pd.qcut(table.x, 4, labels=False), "f": table.a.factorize()[0]}).select_dtypes("int64")
spatial.KDTree(points).count_neighbors(spatial.KDTree(points), [2, 99])
table.assign(bin=np.digitize(x, [2])).select_dtypes("int64")  # ['bin'] are int32
table[:70_000].assign(key=0).pipe(lambda it: it.merge(it, on="key"))  # at least 4,900,000,000 rows
""",
    "ranks": """\
[table.a[:150_000].astype(kind).rank() for kind in [*"bhiqBHIQfdO", "Int64", "category", "str", "M8[s]"]]
[table.gaps.rank(method=method, na_option="top", pct=True) for method in ("average", "min", "max", "first", "dense")]
table[["a", "b"]].T.rank(axis=1, ascending=False)
table.groupby("u").gaps.rank(pct=True, na_option="bottom")
""",
    "pandas": """\
table.a[:150_000].rolling(100_000).rank(), table.u[:150_000].expanding().rank(pct=True)
table[["a", "gaps"]].corr("kendall"), table.a.corr(table.b, "spearman")
table[["a", "gaps"]].corr(), table[["a", "gaps"]].cov(), table.a.autocorr()
table[["a", "gaps"]].agg(["sum", "var", "sem", "skew", "kurt", "median", "nunique"]), table.a.mode()
table.a.astype("Int64").agg(["sum", "var", "sem", "skew", "kurt"])
table.groupby("u").a.agg(["sum", "var", "sem", "skew", "kurt", "median", "quantile", "nunique", "idxmax"])
table.a.expanding(100).agg(["sum", "var", "sem", "skew", "kurt"]), table.a.ewm(span=1e5).var()
table.a.rolling(100_000).corr(table.b)
table.a.value_counts() ** 2, table.groupby("u").size() ** 2, table.count() ** 2, table.isna().sum() ** 2
table.a.astype("category").value_counts() ** 2, table.groupby("u").a.value_counts() ** 2
table.groupby("u").cumcount() ** 2, table.groupby("i").ngroup() ** 2, table.groupby("u").i.nunique() ** 2
table.a.value_counts(bins=2) ** 2, table.groupby("u").a.transform("size") ** 2, table.a.count() ** 2
table.a.argsort(kind="stable") ** 2, pd.factorize(i)[0] ** 2, pd.cut(i, 100_000, labels=False) ** 2
table.index.get_indexer(i) ** 2  # overflowed
pd.crosstab(a, b) ** 2
table.groupby(["i", "j", "a"]).x.sum().reset_index()
table.duplicated(["i", "j"]), table.merge(table, on=["i", "j"]).x_y.sum()
table[:150_000].set_index(["i", "j", "x", "u"]).a.unstack().reset_index()
table[:150_000].set_index(["i", "j", "x", "u", "v"]).a.unstack(["u", "v"]).count()
table[:150_000].set_index(["i", "j", "x"]).sort_index().a
table.a.set_axis(pd.date_range("2026", periods=len(a), freq="min")).resample("YE").size() ** 2
np.histogram(x, 3)[0], np.histogram2d(a, b, 3)[0], np.quantile(x, [0.1, 0.9]), np.nanvar(gaps), masked.var()
""",
    "scipy": """\
stats.rankdata(a), stats.tiecorrect(a), stats.mode(a), stats.percentileofscore(a, 3)
[stats.qmc.discrepancy(points[:99] / 5, method=method) for method in ("CD", "WD", "MD")]
stats.kendalltau(a, c), stats.kendalltau(a, b, variant="c")
stats.spearmanr(gaps, c, nan_policy="omit")
stats.pearsonr(a, c), stats.pointbiserialr(u, c), stats.linregress(a, c)
stats.weightedtau(a[:70_000], b[:70_000], rank=False).statistic
stats.somersd(counts).statistic
stats.chatterjeexi(x, a)
stats.mannwhitneyu(a, c)
stats.wilcoxon(a, c, zero_method="pratt")
stats.kruskal(a, c)
stats.ranksums(a, c)
stats.brunnermunzel(a, c)
stats.friedmanchisquare(a, c, c[::-1])
stats.ansari(a, c)
stats.mood(a, c)
stats.fligner(a, c)
stats.median_test(a, b), stats.levene(a, c), stats.bartlett(x, a), stats.f_oneway(a, c), stats.ttest_ind(a, c)
stats.ks_2samp(a, c[1:]), stats.kstest(x, "norm").statistic
stats.anderson_ksamp([a, c]).statistic
stats.anderson_ksamp([a, c], variant="right").statistic
stats.anderson_ksamp([x[::2], x[1::2]], variant="continuous").statistic
stats.cramervonmises_2samp(a, c).statistic
stats.shapiro(a).statistic, stats.normaltest(a), stats.jarque_bera(a), stats.describe(a), stats.kstat(a, 4)
stats.describe(gaps, nan_policy="omit", bias=False)
stats.wasserstein_distance(a, c), stats.quantile_test(a, q=3).statistic
stats.ecdf(a).cdf.confidence_interval().low.probabilities
stats.logrank(a[:50_000], c[:50_000]).statistic
stats.chi2_contingency(counts), stats.contingency.association(counts), stats.contingency.crosstab(u, v).count ** 2
stats.chi2_contingency([np.bincount(u), np.bincount(v)]), stats.chisquare(np.bincount(a))
stats.fisher_exact([np.bincount(u), np.bincount(c > 2)]), stats.binomtest(np.count_nonzero(u), len(u), 0.6).pvalue
stats.contingency.odds_ratio(square, kind="sample").statistic
stats.hypergeom.stats(len(a), *np.bincount(u)), stats.binom.stats(np.count_nonzero(u), 0.5)
stats.binned_statistic(a, x, "std", 3).statistic, stats.cumfreq(a).cumcount
stats.mstats.mannwhitneyu(masked, c)
stats.mstats.kruskal(a, c)
stats.mstats.skewtest(masked), stats.mstats.kurtosistest(masked), stats.mstats.ttest_ind(masked, c)
stats.mstats.kurtosis(np.ma.stack([masked] * 2), axis=1, bias=False), stats.mstats.normaltest(masked[:, None])
[spatial.distance.pdist([u, v], metric) for metric in ("dice", "jaccard", "hamming", "rogerstanimoto", "sokalsneath")]
spatial.distance.pdist([u, v], "yule"), spatial.distance.cdist([u] * 5, [v] * 5, "yule"), spatial.distance.yule(u, v)
spatial.cKDTree(points).count_neighbors(spatial.cKDTree(points), [0.5, 99], cumulative=False)
spatial.cKDTree(points).count_neighbors(spatial.cKDTree(points), 99)
(matrix := sparse.csr_array((a, (i, j)))).mean(), matrix.sum(0), matrix.argmax(), matrix.count_nonzero()
ndimage.center_of_mass(u), ndimage.variance(x, a, [1, 2])
""",
    "sklearn": """\
metrics.pair_confusion_matrix(a, b), metrics.adjusted_rand_score(a, b), metrics.fowlkes_mallows_score(a, b)
metrics.adjusted_mutual_info_score(u, v), metrics.v_measure_score(a, b)
metrics.mutual_info_score(None, None, contingency=[np.bincount(u), np.bincount(v)])
metrics.roc_auc_score(u, b), metrics.average_precision_score(u, b)
metrics.matthews_corrcoef(u, v), metrics.cohen_kappa_score(a, b, weights="quadratic")
metrics.precision_recall_fscore_support(u, v), metrics.class_likelihood_ratios(u, v)
metrics.multilabel_confusion_matrix(u, v) ** 2, metrics.confusion_matrix(u, v) ** 2
metrics.ndcg_score([a], [b]), metrics.label_ranking_loss([u], [b])
metrics.calinski_harabasz_score(X, u), metrics.davies_bouldin_score(X, u)
feature_selection.chi2(X, u), feature_selection.f_classif(X, u), feature_selection.f_regression(X, x)
model_selection.train_test_split(a, stratify=u, random_state=0)
next(model_selection.StratifiedKFold().split(X, u)), utils.class_weight.compute_sample_weight("balanced", u)
utils.resample(a, stratify=u, n_samples=100_000, random_state=0)
preprocessing.LabelEncoder().fit_transform(i) ** 2, preprocessing.LabelEncoder().fit(i).transform(i) ** 2
preprocessing.StandardScaler().partial_fit(X).partial_fit(X + 1).var_
preprocessing.TargetEncoder().fit(X, x).encodings_
decomposition.IncrementalPCA(1, batch_size=100_000).fit(X).explained_variance_
naive_bayes.GaussianNB().partial_fit(X, u, [0, 1]).partial_fit(X + 1, u).var_
discriminant_analysis.LinearDiscriminantAnalysis().fit(X, u).coef_, covariance.ledoit_wolf(X)
tree.DecisionTreeRegressor(max_depth=2, random_state=0).fit(X, x).tree_.value
ensemble.HistGradientBoostingRegressor(max_iter=2, early_stopping=False, random_state=0).fit(X, x).predict(X[:9])
isotonic.IsotonicRegression().fit(a, x).y_thresholds_, calibration.calibration_curve(u, b / 5)
neighbors.KDTree(points).two_point_correlation(points, [99], dualtree=True)
neighbors.BallTree(points).two_point_correlation(points, 99)
""",
    "statsmodels": """\
sm.OLS(x, X).fit(cov_type="cluster", cov_kwds={"groups": c}).bse
sm.stats.Table(counts).test_ordinal_association().zscore, sm.stats.Table2x2(square).oddsratio_confint()
sm.stats.StratifiedTable([square, square.T]).test_null_odds().statistic, sm.stats.mcnemar(square, False).statistic
sm.stats.cochrans_q(np.c_[u, v]).statistic, sm.stats.cohens_kappa(counts).kappa
sm.stats.runstest_1samp(a)
nonparametric.rank_compare_2indep(a, c).statistic
sm.stats.proportions_ztest(np.bincount(u[v]), np.bincount(u)), sm.stats.proportion_confint(u.sum(), len(u))
sm.stats.multipletests(b / 10, method="fdr_bh")[1]
sm.tsa.acf(a, nlags=2, qstat=True), sm.stats.durbin_watson(x)
(curve := sm.SurvfuncRight(a, v)).surv_prob, curve.surv_prob_se
survfunc.CumIncidenceRight(a, c % 3).cinc_se, survfunc.survdiff(a, v, c > 2)
multicomp.tiecorrect(a)
multicomp.MultiComparison(x, u).tukeyhsd().std_pairs
nonparametric.jonckheere_terpstra([a, c]).pvalue
""",
}

MODULES = {
    "scipy": "ndimage sparse spatial stats",
    "sklearn": """calibration covariance decomposition discriminant_analysis ensemble feature_selection isotonic metrics
        model_selection naive_bayes neighbors preprocessing tree utils""",
    "statsmodels": "duration.survfunc sandbox.stats.multicomp stats.nonparametric",
}
PATHS = {name.split(".")[-1]: f"{package}.{name}" for package, names in MODULES.items() for name in names.split()}
PATHS["sm"] = "statsmodels.api"

# A longer array is reduced to this many weighted sums.
SUMS = 32


def data(rows: int) -> dict:
    """`a`, `b` and `c` are ratings, of which `c` is independent. `i` and `j` are keys with many values."""
    random = np.random.default_rng(0)
    a, c = random.choice(np.arange(5), (2, rows), p=[0.1, 0.1, 0.2, 0.1, 0.5])
    b = np.clip(a + random.integers(-2, 3, rows), 0, 4)
    i, j = random.integers(0, rows // 2, (2, rows))
    columns = {"a": a, "b": b, "c": c, "i": i, "j": j, "u": a > 2, "v": b > 2, "rare": i % 50 == 0}
    columns |= {"x": a + random.random(rows), "gaps": np.where(j % 10, a, np.nan)}
    return columns | {
        "table": pd.DataFrame(columns),
        "X": np.c_[a, b].astype(float),
        "points": columns["x"][:70_000, None],
        "masked": np.ma.masked_invalid(columns["gaps"]),
        "counts": np.bincount(a * 5 + b).reshape(5, 5),
        "square": np.bincount((a > 2) * 2 + (b > 2)).reshape(2, 2),
    }


def numbers(value: object) -> list[float]:
    if isinstance(value, tuple | list):
        return [number for part in value for number in numbers(part)]
    array = np.asarray(value, float).ravel()
    if len(array) > SUMS:
        return [float(np.nansum(part * np.arange(1.0, len(part) + 1))) for part in np.array_split(array, SUMS)]
    return array.tolist()


def main(rows: str, *groups: str) -> None:
    names = data(int(rows)) | {"np": np, "pd": pd}
    notes = sys.modules.get("node_runtime.notes", SimpleNamespace(given=set())).given
    # The other operations must go on after an overflow.
    if failure := sys.modules.get("node_runtime.failure"):
        failure.fail = lambda message, _frame=None: notes.add(message)
    for operation in "".join(GROUPS[group] for group in groups).splitlines():
        names |= {name: importlib.import_module(path) for name, path in PATHS.items() if f"{name}." in operation}
        notes.clear()
        try:
            with warnings.catch_warnings(action="ignore"):
                # Natively, the join would fill the machine's memory.
                is_skipped = "# " in operation and sys.platform != "wasi"
                result = [] if is_skipped else numbers(eval(operation, names))
        except Exception as error:
            result = repr(error)
        print(json.dumps({"operation": operation, "result": result, "notes": sorted(notes)}), flush=True)


main(*sys.argv[1:])
