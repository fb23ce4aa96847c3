"use strict";

// Adds, runs and removes modules, and does the work of the buttons on the page of a run.
(() => {
    const REPORT_CHARS_MAX = 100_000;
    const PREVIEW_CHARS_MAX = 600;

    const {
        actions, at, byId, download, element, offers, post, printable, refreshPage, request, save,
        savePack, signedRun, verifyBadge,
    } = globalThis.page;

    // ---- Modules

    const region = (label, text) =>
        element("pre", { tabIndex: 0, role: "group", ariaLabel: label }, printable(text));

    function showReport(card, report) {
        const refusal = ({ message, hint, code }) =>
            element("li", {}, `${printable(message)}; ${printable(hint)} `, element("code", {}, code));
        const whole = region("The gate's report", JSON.stringify(report, null, 2).slice(0, REPORT_CHARS_MAX));
        card.fail(
            "The gate refuses this module:",
            element("ol", {}, ...report.refusals.map(refusal)),
            element("details", {}, element("summary", {}, "The whole report"), whole),
        );
    }

    offers.upload = {
        async each(file, { name }, card, files) {
            if (name.trim() && files.filter((other) => /\.(wasm|wat)$/iu.test(other.name)).length > 1) {
                throw new Error("a name is for one module; add them one at a time, or without a name");
            }
            const query = name.trim() && `?${new URLSearchParams({ name: name.trim() })}`;
            try {
                const module = await (await post(`/v1/modules${query}`, file)).json();
                const names = module.names.length > 0 ? ` as ${module.names.join(", ")}` : "";
                const text = `The module ${module.new ? "is added" : "was stored already"}${names}. `;
                card.show(element("p", {}, text, element("a", { href: at("/modules") }, "All modules")));
                const choice = document.querySelector("[name=guest]");
                const key = module.names[0] ?? module.digest;
                if (choice && ![...choice.options].some(({ value }) => value === `module=${key}`)) {
                    choice.prepend(new Option(key.slice(0, 16), `module=${key}`, false, true));
                }
                return true;
            } catch (error) {
                if (!error.problem?.report) {
                    throw error;
                }
                showReport(card, error.problem.report);
                return false;
            }
        },
    };

    offers.run = {
        async each(file, { guest, args }, card) {
            const query = new URLSearchParams(guest);
            args.split(" ").filter(Boolean).forEach((arg) => query.append("arg", arg));
            const response = await post(`/v1/slices?${query}`, file);
            const { outcome, output, slice_id: id } = await response.json();
            const line = signedRun(response, [file], id);
            if (outcome.code !== "done") {
                card.fail(`The guest ended with ${outcome.code}.`, line);
                return false;
            }
            if (output.bytes === 0) {
                card.show(element("p", { className: "note" }, "The output is empty."), line);
                return true;
            }
            const path = `/runs/${encodeURIComponent(id)}/output`;
            const headers = { range: `bytes=0-${PREVIEW_CHARS_MAX}` };
            const text = await request(path, { headers }).then((part) => part.text(), () => "");
            const isText = text && !/[\0\ufffd]/u.test(text.slice(0, -3));
            const link = element("a", { href: at(path), download: `${file.name}.output` }, "Save the output");
            card.show(isText ? region("Beginning of the output", text) : "", element("p", {}, link), line);
            return true;
        },
    };

    // The page of a run links to the drop area with the name of its module.
    const wanted = new URLSearchParams(location.search).get("module");
    for (const option of document.querySelectorAll("[name=guest] option")) {
        option.selected ||= option.text === wanted;
    }

    actions.remove = async ({ remove: path, name }) => {
        if (!confirm(`Remove the module ${name}? Its proofs stay valid.`)) {
            return "";
        }
        await request(path, { method: "DELETE" });
        await refreshPage();
        return `${name} is removed.`;
    };

    // ---- The page of a run

    actions.cancel = async ({ cancel: path }, button) => {
        await request(path, { method: "POST" });
        button.remove();
        return "The task has ended.";
    };

    actions.retry = async ({ retry: path }) => {
        const { task } = await (await request(path, { method: "POST" })).json();
        location.assign(at(`/runs/${task}`));
    };

    actions.copy = async ({ copy: id }) => {
        const source = byId(id);
        try {
            await navigator.clipboard.writeText(source.textContent);
            return "The JSON is copied.";
        } catch {
            // Browsers give access to the clipboard only to pages over TLS or from this machine.
            source.closest("details").open = true;
            getSelection().selectAllChildren(source);
            source.focus();
            return "The browser does not allow the page to copy. The JSON is selected: press Ctrl+C.";
        }
    };

    actions.download = async ({ download: path, accept, file }) =>
        save(await (await request(path, { headers: { accept } })).blob(), file);

    // Returns the chosen files of the run, beginning with its input.
    function originals() {
        const { files, dataset } = byId("original");
        if (files[0] && files[0].size !== Number(dataset.bytes)) {
            throw new Error(`${files[0].name} is not the input, which has ${dataset.bytes} bytes`);
        }
        return [...files, ...(byId("other-files")?.files ?? [])];
    }

    actions.verify = ({ verify: path }) => {
        const files = originals();
        return verifyBadge(byId("trust"), async () => [await download(path, "run.html"), ...files]);
    };

    actions.pack = ({ pack: path, name }) =>
        savePack(`${path}?with_env=${byId("with-env")?.checked ?? false}`, originals(), name);

    // Saves a page for a buyer, to which the node has added all that it has. The chosen files are added here.
    actions.page = async ({ page: path, file }) => {
        const files = originals();
        const [before, ...after] = (await (await request(path)).text()).split("<!-- original -->");
        for (const original of files) {
            const reader = new FileReader();
            await new Promise((onload, onerror) => Object.assign(reader, { onload, onerror }).readAsDataURL(original));
            const part = element("script", { type: "text/plain" }, reader.result.split(",")[1]);
            part.dataset.name = original.name;
            after.unshift(part.outerHTML);
        }
        return save(new Blob([before, ...after], { type: "text/html" }), file);
    };
})();
