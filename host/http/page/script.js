"use strict";

// Script of the web UI, which can be read without it. The script refreshes the parts, uploads and
// removes modules, and copies and saves proofs. It sends requests to the page's own node only, and
// none while the page is hidden.
(() => {
    const REPORT_CHARS_MAX = 100_000;
    const FILES_AT_ONCE = 3;

    // The node's own address, which is below a path of some proxies. This script is in `page/`
    // there.
    const root = new URL("../", document.currentScript.src);

    // Returns the address of a path of the node, without the user name and password that the page's
    // own address may have. Browsers refuse requests to an address that has them.
    const at = (path) => root.origin + root.pathname + path.slice(1);

    const byId = (id) => document.getElementById(id);

    // Escapes control characters and those that change the direction of writing, as the node does.
    const printable = (text) =>
        String(text).replace(
            /[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu,
            (c) => `\\u{${c.codePointAt(0).toString(16)}}`,
        );

    function element(name, properties, ...children) {
        const created = Object.assign(document.createElement(name), properties);
        created.append(...children);
        return created;
    }

    // Shows a message. Screen readers announce each change, so an equal text is not set again.
    function announce(id, text) {
        const status = byId(id);
        if (status && status.textContent !== text) {
            status.textContent = text;
        }
    }

    // ---- Refresh

    const keyOf = (node) => node.dataset?.key;

    // Changes `old` into `fresh`. Equal nodes are not touched, so that focus, selection and scroll
    // position stay.
    function morph(old, fresh) {
        for (const { name } of [...old.attributes]) {
            if (!fresh.hasAttribute(name)) {
                old.removeAttribute(name);
            }
        }
        for (const { name, value } of fresh.attributes) {
            if (old.getAttribute(name) !== value) {
                old.setAttribute(name, value);
            }
        }
        morphChildren(old, fresh);
    }

    function morphChildren(old, fresh) {
        const freshKeys = new Set([...fresh.children].map(keyOf).filter(Boolean));
        const keyed = new Map();
        for (const child of [...old.children]) {
            const key = keyOf(child);
            if (key && !freshKeys.has(key)) {
                child.remove();
            } else if (key) {
                keyed.set(key, child);
            }
        }
        let at = old.firstChild;
        for (const next of fresh.childNodes) {
            const key = keyOf(next);
            const found = key ? keyed.get(key) : at && !keyOf(at) ? at : null;
            if (!found || found.nodeName !== next.nodeName) {
                old.insertBefore(document.importNode(next, true), at);
                continue;
            }
            if (found === at) {
                at = at.nextSibling;
            } else {
                old.insertBefore(found, at);
            }
            if (next.nodeType === Node.ELEMENT_NODE) {
                morph(found, next);
            } else if (found.data !== next.data) {
                found.data = next.data;
            }
        }
        while (at) {
            const surplus = at;
            at = at.nextSibling;
            surplus.remove();
        }
    }

    // Names of the parts whose last refresh failed, and the last text of each part.
    const failing = new Set();
    const lastTexts = new Map();

    async function refresh(part) {
        const name = part.dataset.part;
        try {
            const options = { cache: "no-store", redirect: "error" };
            const response = await fetch(at(`/page/${name}`), options);
            if (response.status === 401) {
                throw new Error("the node requires a token; reload the page");
            }
            if (!response.ok) {
                throw new Error("the node is busy");
            }
            const text = await response.text();
            if (lastTexts.get(name) !== text) {
                lastTexts.set(name, text);
                morphChildren(part, new DOMParser().parseFromString(text, "text/html").body);
            }
            failing.delete(name);
        } catch (error) {
            failing.add(name);
            const reason = reasonOf(error);
            announce("freshness", `Not up to date: ${reason}.`);
        }
        if (failing.size === 0) {
            announce("freshness", "");
        }
    }

    const wait = (seconds) => new Promise((done) => setTimeout(done, 1000 * seconds));

    const untilVisible = () =>
        new Promise((done) => {
            const check = () => {
                if (document.visibilityState === "visible") {
                    document.removeEventListener("visibilitychange", check);
                    done();
                }
            };
            document.addEventListener("visibilitychange", check);
            check();
        });

    async function keepFresh(part) {
        // The end of a task is its last change.
        while (!part.querySelector("[data-final]")) {
            await wait(Number(part.dataset.seconds));
            await untilVisible();
            await refresh(part);
        }
    }

    const refreshModules = () =>
        Promise.all([...document.querySelectorAll('[data-part="modules"]')].map(refresh));

    // ---- Modules

    const bytes = (number) =>
        number < 1024 ? `${number} B` : `${Math.ceil(number / 1024)} KiB`;

    function showReport(file, problem) {
        const container = byId("upload-report");
        container.replaceChildren();
        const { report } = problem;
        if (!report) {
            return;
        }
        const refusals = report.refusals.map((refusal) =>
            element(
                "li",
                {},
                printable(refusal.message),
                ". ",
                element("span", { className: "note" }, printable(refusal.hint), " "),
                element("code", {}, refusal.code),
            ),
        );
        const whole = printable(JSON.stringify(report, null, 2)).slice(0, REPORT_CHARS_MAX);
        const label = "The gate's report as JSON";
        const pre = element("pre", { tabIndex: 0, ariaLabel: label }, whole);
        pre.setAttribute("role", "region");
        container.append(
            element("h3", {}, `The gate's report on ${printable(file.name)}`),
            element("ol", {}, ...refusals),
            element("details", {}, element("summary", {}, "The whole report"), pre),
        );
    }

    async function upload(file) {
        const [button, name] = [byId("upload-choose"), byId("upload-name")];
        const fileName = printable(file.name);
        button.disabled = true;
        byId("upload-report").replaceChildren();
        announce("upload-status", `Uploading ${fileName} (${bytes(file.size)})…`);
        try {
            const query = name.value.trim() ? `?name=${encodeURIComponent(name.value.trim())}` : "";
            const response = await fetch(at(`/v1/modules${query}`), {
                method: "POST",
                headers: { "content-type": "application/octet-stream" },
                body: file,
            });
            const answer = await response.json();
            if (response.ok) {
                const result = answer.new ? "is added" : "was stored already";
                const names = answer.names.length > 0 ? ` as ${answer.names.join(", ")}` : "";
                const details = `${answer.digest.slice(0, 16)}…, ${bytes(answer.bytes)}`;
                announce("upload-status", `${fileName} ${result}${names}: ${details}.`);
                name.value = "";
                await refreshModules();
            } else {
                const broken = answer.report?.refusals.length;
                const rules = broken === 1 ? "a rule" : `${broken} rules`;
                const reason = broken ? `the module breaks ${rules}` : answer.detail;
                announce("upload-status", `${fileName} is not added: ${printable(reason)}.`);
                showReport(file, answer);
            }
        } catch {
            const reason = "the node does not respond, or the file cannot be read";
            announce("upload-status", `${fileName} is not added: ${reason}.`);
        } finally {
            button.disabled = false;
            // The button lost the focus when it was disabled.
            if (document.activeElement === document.body) {
                button.focus();
            }
        }
    }

    async function remove(button) {
        const { remove: address, name } = button.dataset;
        if (!confirm(`Remove the module ${name}? Its proofs stay valid.`)) {
            return;
        }
        button.disabled = true;
        try {
            const response = await fetch(at(address), { method: "DELETE" });
            const answer = await response.json();
            const reason = response.ok ? "" : `: ${printable(answer.detail)}`;
            const result = response.ok ? "is removed" : "is not removed";
            announce("upload-status", `${name} ${result}${reason}.`);
            await refreshModules();
        } catch {
            announce("upload-status", `${name} is not removed: the node does not respond.`);
        } finally {
            button.disabled = false;
        }
        if (!button.isConnected) {
            byId("modules-title").focus();
        }
    }

    // ---- Runs

    async function cancel(button) {
        button.disabled = true;
        try {
            const response = await fetch(at(button.dataset.cancel), { method: "POST" });
            const answer = await response.json();
            const reason = response.ok ? "The task has ended." : printable(answer.detail);
            announce("cancel-status", reason);
        } catch {
            announce("cancel-status", "The task is not cancelled: the node does not respond.");
            button.disabled = false;
        }
    }

    // Submits a failed task once more, and shows the new one.
    async function retry(button) {
        button.disabled = true;
        try {
            const response = await fetch(at(button.dataset.retry), { method: "POST" });
            const answer = await response.json();
            if (response.ok) {
                location.assign(at(`/runs/${answer.task}`));
                return;
            }
            announce("retry-status", printable(answer.detail));
        } catch {
            announce("retry-status", "The task is not submitted: the node does not respond.");
        }
        button.disabled = false;
    }

    // Passes the files that are dropped on an area to `use`.
    function acceptDrops(drop, use) {
        const hasFile = (event) => [...event.dataTransfer.types].includes("Files");
        // Without this, a file that is dropped outside of the area would replace the page.
        for (const type of ["dragover", "drop"]) {
            document.addEventListener(type, (event) => hasFile(event) && event.preventDefault());
        }
        drop.addEventListener("dragover", () => drop.classList.add("over"));
        drop.addEventListener("dragleave", () => drop.classList.remove("over"));
        drop.addEventListener("drop", (event) => {
            drop.classList.remove("over");
            const files = [...event.dataTransfer.files];
            if (files.length > 0) {
                use(files);
            }
        });
    }

    // Passes the files that are chosen in the form `name`, or dropped on it, to `use`.
    function acceptFiles(name, use) {
        const chosen = byId(`${name}-files`);
        byId(`${name}-choose`).addEventListener("click", () => chosen.click());
        chosen.addEventListener("change", () => {
            if (chosen.files.length > 0) {
                use([...chosen.files]);
            }
            // Without this, a second choice of the same files would be no change.
            chosen.value = "";
        });
        acceptDrops(byId(`${name}-drop`), use);
    }

    // Returns the message for a failed request. `fetch` throws a TypeError if the node is offline.
    function reasonOf(error) {
        return error instanceof TypeError ? "the node does not respond" : error.message;
    }

    // Works on files, some at once. `work` returns whether it succeeded. The status of the form
    // `name` shows the failures, and the `summary` of the numbers of successes and failures.
    async function workOnAll(name, files, work, summary) {
        const waiting = [...files];
        let [done, failed] = [0, 0];
        const report = () => {
            const failures = failed > 0 ? `, ${failed} failed` : "";
            announce(`${name}-status`, `${summary(done, failed)}${failures}.`);
        };
        const next = async () => {
            while (waiting.length > 0) {
                if (await work(waiting.shift())) {
                    done += 1;
                } else {
                    failed += 1;
                }
                report();
            }
        };
        report();
        await Promise.all(Array.from({ length: FILES_AT_ONCE }, next));
    }

    function uploadDropped(files) {
        if (files.length === 1) {
            upload(files[0]);
        } else {
            announce("upload-status", "Only one module can be added at a time.");
        }
    }

    // ---- Proofs

    async function copy(button) {
        const source = byId(button.dataset.copy);
        try {
            await navigator.clipboard.writeText(source.textContent);
            announce("proof-status", "The JSON is copied.");
        } catch {
            // Browsers give access to the clipboard only to pages over TLS or from this machine.
            getSelection().selectAllChildren(source);
            source.focus();
            const reason = "The browser does not allow the page to copy.";
            announce("proof-status", `${reason} The JSON is selected: press Ctrl+C.`);
        }
    }

    function save(blob, file) {
        const href = URL.createObjectURL(blob);
        element("a", { href, download: file }).click();
        setTimeout(() => URL.revokeObjectURL(href), 10_000);
        announce("proof-status", `${file} is saved.`);
    }

    async function download(button) {
        const { download: address, accept, file } = button.dataset;
        try {
            const response = await fetch(at(address), { headers: { accept } });
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            save(await response.blob(), file);
        } catch (error) {
            announce("proof-status", `${file} cannot be saved: ${printable(error.message)}.`);
        }
    }

    // Saves a page for a buyer, to which the node has added all that it has. The original is added
    // here.
    async function savePage(input) {
        const { page, bytes: expected, file } = input.dataset;
        const [original] = input.files;
        if (!original) {
            return;
        }
        if (original.size !== Number(expected)) {
            announce("proof-status", `${printable(original.name)} is not the file that was read.`);
            return;
        }
        try {
            const response = await fetch(at(page));
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            const place = "<!-- original -->";
            const [before, after] = (await response.text()).split(place);
            const reader = new FileReader();
            const read = new Promise((done) => reader.addEventListener("load", done));
            reader.readAsDataURL(original);
            await read;
            const part = element("script", { type: "text/plain" }, reader.result.split(",")[1]);
            part.dataset.name = original.name;
            save(new Blob([before, part.outerHTML, after], { type: "text/html" }), file);
        } catch (error) {
            announce("proof-status", `${file} cannot be saved: ${printable(error.message)}.`);
        }
    }

    // ---- Event listeners

    document.documentElement.classList.add("runs-scripts");
    document.querySelectorAll("[data-part]").forEach(keepFresh);
    document.addEventListener("click", (event) => {
        const button = event.target.closest("button");
        if (button?.dataset.remove) {
            remove(button);
        } else if (button?.dataset.cancel) {
            cancel(button);
        } else if (button?.dataset.retry) {
            retry(button);
        } else if (button?.dataset.copy) {
            copy(button);
        } else if (button?.dataset.download) {
            download(button);
        }
    });
    document.addEventListener("change", (event) => {
        if (event.target.dataset.page) {
            savePage(event.target);
        }
    });
    const [file, drop] = [byId("upload-file"), byId("drop")];
    if (file && drop) {
        byId("upload-choose").addEventListener("click", () => file.click());
        file.addEventListener("change", () => {
            const [chosen] = file.files;
            if (chosen) {
                upload(chosen);
            }
            // Without this, a second choice of the same file would be no change.
            file.value = "";
        });
        acceptDrops(drop, uploadDropped);
    }

    // What can be done with files, for the place that takes any: a title, whether a file can be
    // taken, and the work.
    const offers = [];
    if (file && drop) {
        offers.push({ title: "Add as a module", takes: ({ name }) => /\.wa[st]m?$/u.test(name), use: uploadDropped });
    }

    // For the other scripts of the page.
    globalThis.page = {
        acceptDrops,
        acceptFiles,
        announce,
        at,
        byId,
        bytes,
        element,
        offers,
        printable,
        reasonOf,
        workOnAll,
    };
})();
