"use strict";

// Base script of the web UI: requests, messages, and the refresh of live parts. The page sends
// requests to its own node only, and refreshes nothing while it is hidden.
(() => {
    const RETRIES_MAX = 5;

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

    const bytes = (number) => (number < 1024 ? `${number} B` : `${Math.ceil(number / 1024)} KiB`);

    const wait = (seconds) => new Promise((done) => setTimeout(done, 1000 * seconds));

    // ---- Requests

    // Returns the response, or throws an error with the reason. `problem` is the node's own.
    async function request(path, options) {
        // With this header, the browser does not ask for a password.
        const headers = { "x-requested-with": "fetch", ...options?.headers };
        const response = await fetch(at(path), { ...options, headers }).catch(() => {
            throw Object.assign(new Error("the node does not respond"), { isLost: true });
        });
        if (response.ok) {
            return response;
        }
        const problem = await response.json().catch(() => ({}));
        const reason = problem.detail ?? `the response has the status ${response.status}`;
        // Without a code, a proxy has responded.
        throw Object.assign(new Error(reason), { problem, isLost: !problem.code && response.status >= 500 });
    }

    const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

    // Sends a file, a form, or else JSON. A customer's request is repeated if its response is lost,
    // because the node charges one key once.
    async function post(path, content, accept = "application/json", { key = newKey(), signal } = {}) {
        const isFile = content instanceof Blob;
        const isJson = !isFile && !(content instanceof FormData);
        const type = isFile ? "application/octet-stream" : isJson && "application/json";
        const headers = { accept, "idempotency-key": key, ...(type && { "content-type": type }) };
        const body = isJson ? JSON.stringify(content) : content;
        for (let left = document.body.dataset.unit ? RETRIES_MAX : 0; ; left -= 1) {
            try {
                return await request(path, { method: "POST", headers, body, signal });
            } catch (error) {
                if (!error.isLost || left === 0 || signal?.aborted) {
                    throw error;
                }
            }
            await wait(1);
        }
    }

    function save(blob, file) {
        const href = URL.createObjectURL(blob);
        element("a", { href, download: file }).click();
        wait(10).then(() => URL.revokeObjectURL(href));
        return `${file} is saved.`;
    }

    // Does the work of a button, once at a time, and shows the text that it returns or its error.
    async function perform(button, work) {
        if (button.ariaDisabled) {
            return;
        }
        // Unlike `disabled`, this keeps the focus.
        button.ariaDisabled = "true";
        try {
            announce("outcome", printable((await work()) ?? ""));
        } catch (error) {
            announce("outcome", `That failed: ${printable(error.message)}.`);
        }
        button.ariaDisabled = null;
        if (!button.isConnected && document.activeElement === document.body) {
            byId("main").focus({ preventScroll: true });
        }
    }

    // The work of each button with `data-NAME`, by that name.
    const actions = {};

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

    const parse = (text) => new DOMParser().parseFromString(text, "text/html");

    async function refresh(part) {
        const name = part.dataset.part;
        try {
            const text = await (await request(`/page/${name}`, { redirect: "error" })).text();
            if (lastTexts.get(name) !== text) {
                lastTexts.set(name, text);
                morphChildren(part, parse(text).body);
            }
            failing.delete(name);
        } catch (error) {
            failing.add(name);
            announce("freshness", `Not up to date: ${printable(error.message)}.`);
        }
        if (failing.size === 0) {
            announce("freshness", "");
        }
    }

    // Refreshes the content of a page that has no live part.
    async function refreshPage() {
        const response = await request(location.pathname.slice(root.pathname.length - 1) + location.search);
        morphChildren(byId("main"), parse(await response.text()).getElementById("main"));
    }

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

    // ---- Start

    document.documentElement.classList.add("runs-scripts");
    document.querySelectorAll("[data-part]").forEach(keepFresh);
    document.addEventListener("click", (event) => {
        announce("outcome", "");
        const button = event.target.closest("button");
        const name = Object.keys(button?.dataset ?? {}).find((key) => key in actions);
        if (name) {
            perform(button, () => actions[name](button.dataset, button));
        }
    });
    // A bookmark such as `/#modules` names a page.
    const links = [...document.querySelectorAll("nav a:not([aria-current])")];
    const named = links.find(({ href }) => href.endsWith(`/${location.hash.slice(1)}`));
    if (location.hash && named) {
        location.replace(named.href);
    }

    // For the other scripts.
    globalThis.page = {
        actions, announce, at, byId, bytes, element, newKey, parse, perform, post, printable,
        refreshPage, request, save, wait,
    };
})();
