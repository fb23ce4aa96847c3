"use strict";

// ONNX inference. The node runs the model in its sandbox, and proves the outputs.
(() => {
    // Older outputs are removed.
    const SHOWN_MAX = 60;
    const ELEMENTS_SHOWN = 8;

    const { acceptDrops, announce, at, byId, element, offers, printable, reasonOf } =
        globalThis.page;

    const cell = (text, name = "td") => element(name, {}, printable(text));

    // Returns the rows of an output: classes with their scores, or outputs with their first
    // elements.
    function rows(output) {
        if (output.startsWith("[")) {
            const classes = output.trim().split("\n").flatMap((line) => JSON.parse(line));
            return classes.map(({ label, score }) => [label, score?.toFixed(3) ?? "?"]);
        }
        return JSON.parse(output).outputs.map(({ name, shape, data }) => {
            const more = data.length > ELEMENTS_SHOWN ? " …" : "";
            return [`${name} ${shape.join("x")}`, data.slice(0, ELEMENTS_SHOWN).join(" ") + more];
        });
    }

    function show(item) {
        const outputs = byId("model-outputs");
        outputs.prepend(item);
        while (outputs.children.length > SHOWN_MAX) {
            outputs.lastElementChild.remove();
        }
    }

    // Runs the model on one file, and returns whether there is an output.
    async function infer(model, file) {
        try {
            const form = new FormData();
            form.append("asset", model);
            form.append("slice", file);
            const typed = byId("model-args").value.split(",").map((arg) => arg.trim());
            const args = ["output=json", ...typed.filter(Boolean)].map((arg) => ["arg", arg]);
            const query = new URLSearchParams([["workload", "onnx"], ["fail", "true"], ...args]);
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
            const reason = reasonOf(error);
            show(element("li", { className: "bad" }, printable(`${file.name}: ${reason}`)));
            return false;
        }
    }

    async function inferAll(files) {
        const [model] = byId("model-file").files;
        if (!model) {
            announce("model-status", "Choose a model first.");
            return;
        }
        let [done, failed] = [0, 0];
        for (const file of files) {
            if (await infer(model, file)) {
                done += 1;
            } else {
                failed += 1;
            }
            const failures = failed > 0 ? `, ${failed} failed` : "";
            announce("model-status", `${done} of ${files.length} done${failures}.`);
        }
    }

    const [inputs, drop] = [byId("model-inputs"), byId("model-drop")];
    if (inputs && drop) {
        inputs.addEventListener("change", async () => {
            await inferAll([...inputs.files]);
            // Without this, a second choice of the same files would be no change.
            inputs.value = "";
        });
        acceptDrops(drop, inferAll);
        offers.push({
            title: "Run the chosen ONNX model",
            takes: ({ name, type }) =>
                byId("model-file").files.length > 0 && (type.startsWith("image/") || /\.np[yz]$/u.test(name)),
            use: inferAll,
        });
    }
})();
