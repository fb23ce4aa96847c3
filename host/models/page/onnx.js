"use strict";

// Questions for a model. The node runs the model in its sandbox, and proves the answers.
(() => {
    // Older answers are removed.
    const SHOWN_MAX = 60;
    const NUMBERS_SHOWN = 8;

    const { acceptDrops, announce, at, byId, element, offers, printable } = globalThis.page;

    const cell = (text, name = "td") => element(name, {}, printable(text));

    // Returns the rows of an answer: classes with their scores, or outputs with their first numbers.
    function rows(answer) {
        if (answer.startsWith("[")) {
            const classes = answer.trim().split("\n").flatMap((line) => JSON.parse(line));
            return classes.map(({ label, score }) => [label, score?.toFixed(3) ?? "?"]);
        }
        return JSON.parse(answer).outputs.map(({ name, shape, data }) => {
            const more = data.length > NUMBERS_SHOWN ? " …" : "";
            return [`${name} ${shape.join("x")}`, data.slice(0, NUMBERS_SHOWN).join(" ") + more];
        });
    }

    function show(item) {
        const answers = byId("model-answers");
        answers.prepend(item);
        while (answers.children.length > SHOWN_MAX) {
            answers.lastElementChild.remove();
        }
    }

    // Asks about one file, and returns whether there is an answer.
    async function ask(model, file) {
        try {
            const form = new FormData();
            form.append("asset", model);
            form.append("slice", file);
            const words = byId("model-words").value.split(",").map((word) => word.trim());
            const statements = ["output=json", ...words.filter(Boolean)].map((word) => ["arg", word]);
            const query = new URLSearchParams([["workload", "onnx"], ["fail", "true"], ...statements]);
            const response = await fetch(at(`/v1/slices?${query}`), {
                method: "POST",
                headers: { accept: "application/octet-stream" },
                body: form,
            });
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            const id = response.headers.get("slice-id");
            const proof = element("a", { href: at(`/runs/${encodeURIComponent(id)}`) }, "Proof");
            const lines = rows(await response.text());
            const table = element(
                "table",
                {},
                element("caption", {}, printable(file.name), " ", proof),
                element("tbody", {}, ...lines.map((line) => element("tr", {}, ...line.map((text) => cell(text))))),
            );
            show(element("li", {}, table));
            return true;
        } catch (error) {
            const isOffline = error instanceof TypeError;
            const reason = isOffline ? "the node does not answer" : error.message;
            show(element("li", { className: "bad" }, printable(`${file.name}: ${reason}`)));
            return false;
        }
    }

    async function askAll(files) {
        const [model] = byId("model-file").files;
        if (!model) {
            announce("model-status", "Choose a model first.");
            return;
        }
        let [answered, failed] = [0, 0];
        for (const file of files) {
            if (await ask(model, file)) {
                answered += 1;
            } else {
                failed += 1;
            }
            const failures = failed > 0 ? `, ${failed} failed` : "";
            announce("model-status", `${answered} of ${files.length} answered${failures}.`);
        }
    }

    const [questions, drop] = [byId("model-questions"), byId("model-drop")];
    if (questions && drop) {
        questions.addEventListener("change", async () => {
            await askAll([...questions.files]);
            // Without this, a second choice of the same files would be no change.
            questions.value = "";
        });
        acceptDrops(drop, askAll);
        offers.push({
            title: "Ask the chosen ONNX model",
            takes: ({ name, type }) =>
                byId("model-file").files.length > 0 && (type.startsWith("image/") || /\.np[yz]$/u.test(name)),
            use: askAll,
        });
    }
})();
