"use strict";

// Runs a module on files. Each result is a link to the page of its run, which shows the output.
(() => {
    const SHOWN_MAX = 50;

    const { acceptFiles, at, byId, element, offers, printable, reasonOf, workOnAll } =
        globalThis.page;

    function show(...content) {
        const results = byId("guest-results");
        results.prepend(element("li", {}, ...content));
        while (results.children.length > SHOWN_MAX) {
            results.lastElementChild.remove();
        }
    }

    // Runs the module on a file, and returns whether its guest succeeded.
    async function run(file, query) {
        const name = printable(file.name);
        try {
            const response = await fetch(at(`/v1/slices?${query}`), {
                method: "POST",
                headers: { accept: "application/json", "content-type": "application/octet-stream" },
                body: file,
            });
            const answer = await response.json();
            if (!response.ok) {
                throw new Error(answer.detail);
            }
            const code = answer.outcome.code ?? answer.outcome;
            const isDone = code === "done";
            const href = at(`/runs/${encodeURIComponent(answer.slice_id)}`);
            const outcome = element("span", { className: isDone ? "good" : "bad" }, printable(code));
            show(element("a", { href }, name), " ", outcome);
            return isDone;
        } catch (error) {
            const reason = reasonOf(error);
            show(element("span", { className: "bad" }, `${name}: ${printable(reason)}`));
            return false;
        }
    }

    async function runAll(files) {
        const query = new URLSearchParams(byId("guest-module").value);
        for (const arg of byId("guest-args").value.split(" ").filter(Boolean)) {
            query.append("arg", arg);
        }
        const summary = (done, failed) => `${done + failed} of ${files.length} have ended`;
        await workOnAll("guest", files, (file) => run(file, query), summary);
    }

    const drop = byId("guest-drop");
    if (drop) {
        // The page of a run links here with the name of its module.
        const wanted = new URLSearchParams(location.search).get("module");
        const options = [...byId("guest-module").options];
        const option = options.find(({ text }) => text === wanted);
        if (option) {
            option.selected = true;
            drop.scrollIntoView();
        }
        acceptFiles("guest", runAll);
        offers.push({ title: "Run the chosen module", takes: () => true, use: runAll });
    }
})();
