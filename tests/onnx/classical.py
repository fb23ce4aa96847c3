"""Models of scikit-learn, exported as their users do it. The outputs must be those of onnxruntime."""

import json
from pathlib import Path

import numpy as np
import onnxruntime  # type: ignore[import-untyped]
from harness import Node
from onnx import save
from skl2onnx import to_onnx  # type: ignore[import-untyped]
from sklearn import ensemble, impute, linear_model, naive_bayes, neighbors, preprocessing, svm  # type: ignore[import-untyped]
from sklearn.datasets import load_diabetes, load_iris  # type: ignore[import-untyped]
from sklearn.pipeline import make_pipeline  # type: ignore[import-untyped]

CLASSIFIERS = {
    "bayes": naive_bayes.GaussianNB(),
    "boosting": ensemble.GradientBoostingClassifier(n_estimators=10, random_state=0),
    "forest": ensemble.RandomForestClassifier(20, random_state=0),
    "imputer": make_pipeline(impute.SimpleImputer(), linear_model.LogisticRegression(max_iter=500)),
    "normalizer": make_pipeline(preprocessing.Normalizer(), linear_model.LogisticRegression()),
    "scaler": make_pipeline(preprocessing.StandardScaler(), linear_model.LogisticRegression()),
    "svm": svm.SVC(),
}
REGRESSORS = {
    "forest": ensemble.RandomForestRegressor(10, random_state=0),
    "linear": linear_model.LinearRegression(),
    "neighbors": neighbors.KNeighborsRegressor(3),
    "svm": svm.SVR(),
}


def export(folder: Path) -> list[str]:
    """Trains the models: classifiers of three and of two classes with string labels, and regressors."""
    flowers, numbers = load_iris(), load_diabetes()
    kinds = flowers.target_names[flowers.target]
    rows = flowers.data.astype(np.float32)
    datasets = [(name, model, rows, kinds) for name, model in CLASSIFIERS.items()]
    datasets += [(f"{name}-of-two", model, rows[50:], kinds[50:]) for name, model in CLASSIFIERS.items()]
    table = numbers.data.astype(np.float32)
    datasets += [(f"{name}-number", model, table, numbers.target) for name, model in REGRESSORS.items()]
    for name, model, data, target in datasets:
        exported = to_onnx(model.fit(data, target), data[:1], target_opset={"": 18, "ai.onnx.ml": 3})
        save(exported, folder / f"{name}.onnx")
        np.save(folder / f"{name}.npy", data[::9])
    return [name for name, *_ in datasets]


def check(node: Node) -> None:
    work, expect = node.work, node.expect
    folder = work / "classical"
    folder.mkdir()
    names = export(folder)
    for name in names:
        model, file = folder / f"{name}.onnx", folder / f"{name}.npy"
        ran = node.run("compute", "infer", model, file, "--json")
        expect(ran.returncode == 0, f"{name} does not run:\n{ran.stderr}")
        if ran.returncode != 0:
            continue
        outputs = json.loads(ran.stdout)["answer"]["outputs"]
        ours = {output["name"]: output["data"] for output in outputs}
        session = onnxruntime.InferenceSession(model, providers=["CPUExecutionProvider"])
        for output, theirs in zip(session.get_outputs(), session.run(None, {"X": np.load(file)}), strict=True):
            if isinstance(theirs, list):  # dictionaries of probabilities
                theirs = np.array([list(row.values()) for row in theirs])
            mine = np.array(ours[output.name])
            same = np.array_equal if mine.dtype.kind == "U" else lambda a, b: np.allclose(a, b, 1e-4, 1e-5)
            expect(mine.size == theirs.size and same(mine, theirs.ravel()), f"{name}: `{output.name}` differs")
    print(f"{len(names)} models of scikit-learn ran", flush=True)
