"use strict";

// The drop area: finds the kind of each file, shows the offers that fit, and gives each result a
// card. A result is "signed" when it arrives, and "verified" after this browser has run it again.
(() => {
    const FILES_AT_ONCE = 3;
    // Older cards are removed, because each uses memory.
    const CARDS_MAX = 60;

    // Kinds by a file's name, and else by its media type.
    const KINDS = [
        ["proof", /\.proof(( ?\(\d+\))?\.zip)?$|^proof-.*\.(json|html)$/iu],
        ["module", /\.(wasm|wat)$/iu],
        ["tensor", /\.(onnx|npy|npz)$/iu],
        ["text", /\.(csv|tsv|json|jsonl|md|txt)$/iu],
        ["video", /\.(mkv|mts|m2ts|ts|avi)$/iu],
        ["audio", /\.(opus|flac|wma|ac3)$/iu],
        ["image", /\.(avif|heic)$/iu],
    ];

    const {
        announce, at, byId, bytes, costOf, element, estimate, perform, printable, request, save, showEstimates,
        wait,
    } = globalThis.page;

    // The work of each offer, by its name. `each` gets a file, the form's fields, the file's card,
    // and all chosen files. `all` gets only these, `takes` can reject a file, and `fits` all.
    const offers = {};

    const kindOf = ({ name, type }) =>
        KINDS.find(([, names]) => names.test(name))?.[0] ?? /^(image|audio|video|text)/u.exec(type)?.[0] ?? "other";

    // Lets the verifier page run a proof again, in a new tab. Returns whether the run of these
    // very files `agrees`, and any `caveat`.
    async function verify(readFiles) {
        // Browsers open a tab only directly after a click.
        const tab = window.open(at("/verify"));
        if (!tab) {
            throw new Error("the browser blocks a new tab; allow pop-ups for this page");
        }
        const until = async (isTrue) => {
            while (!tab.closed && !isTrue()) {
                await wait(0.1);
            }
            return !tab.closed;
        };
        const files = await readFiles().catch((error) => {
            tab.close();
            throw error;
        });
        let verdict;
        if (await until(() => tab.verifyFiles)) {
            const { verifyFiles } = tab;
            verifyFiles(files).then((found) => {
                verdict = { ...found };
            });
            // A reload of the tab ends its check.
            await until(() => verdict || tab.verifyFiles !== verifyFiles);
        }
        return verdict ?? { agrees: false };
    }

    // Verifies a result, and changes its badge.
    async function verifyBadge(badge, readFiles) {
        if (!(await verify(readFiles)).agrees) {
            return "The result is not verified; the other tab has the reason.";
        }
        badge.textContent = "verified";
        badge.classList.add("good");
        return "The result is verified: this browser ran the job again.";
    }

    const download = async (path, name) => new File([await (await request(path)).blob()], name);

    // Saves the pack of a run. `files` are those that the node does not keep.
    async function savePack(path, files, name) {
        const form = new FormData();
        files.forEach((file) => form.append("file", file));
        const response = await request(path, { method: "POST", body: files.length > 0 ? form : null });
        return save(await response.blob(), `${name}.proof.zip`);
    }

    function packButton(id, files) {
        const button = element("button", { type: "button", className: "pack" }, "Save a pack");
        const work = () => savePack(`/runs/${encodeURIComponent(id)}/pack`, files, files[0]?.name ?? "run");
        button.addEventListener("click", () => perform(button, work));
        return button;
    }

    // Returns the line below a result: its badge, its cost, a link to its proof, and a button that
    // verifies it with the files of `readFiles`.
    function signed(link, readFiles, cost) {
        const badge = element("span", { className: "badge" }, "signed");
        const line = element("p", { className: "actions" }, badge, link, ...costOf(cost));
        if (readFiles) {
            const button = element("button", { type: "button" }, "Verify");
            button.addEventListener("click", () => perform(button, () => verifyBadge(badge, readFiles)));
            line.append(button);
        }
        return line;
    }

    // Returns that line for the response to a run. `files` are those that the node does not keep.
    function signedRun({ headers }, files, id = headers.get("slice-id"), cost = headers.get("slice-cost")) {
        const path = `/runs/${encodeURIComponent(id)}`;
        const readFiles = files && (async () => [await download(`${path}/page`, "run.html"), ...files]);
        const line = signed(element("a", { href: at(path) }, "Details"), readFiles, cost);
        line.append(files ? packButton(id, files) : "");
        return line;
    }

    // Adds a card, and returns the functions that replace what it shows below its title.
    function addCard(title) {
        const [results, body] = [byId("results"), element("div", {})];
        const item = element("li", { className: "panel" }, element("strong", {}, printable(title)), body);
        results.prepend(item);
        while (results.children.length > CARDS_MAX) {
            for (const { src } of results.lastElementChild.querySelectorAll("[src]")) {
                URL.revokeObjectURL(src);
            }
            results.lastElementChild.remove();
        }
        const show = (...content) => body.replaceChildren(...content);
        const fail = (reason, ...more) => show(element("p", { className: "bad" }, printable(reason)), ...more);
        return { item, show, fail };
    }

    // Works on files, some at once. `each` throws an error, or returns false if its card has one.
    async function workOn(files, each) {
        const waiting = [...files];
        let [done, failed] = [0, 0];
        const report = () =>
            announce("progress", `${done} of ${files.length} done${failed > 0 ? `, ${failed} failed` : ""}.`);
        const next = async () => {
            for (let file = waiting.shift(); file; file = waiting.shift()) {
                const card = addCard(file.name);
                card.show(element("progress", { ariaLabel: `Progress of ${printable(file.name)}` }));
                const isDone = await each(file, card).catch((error) => card.fail(error.message) ?? false);
                [done, failed] = isDone === false ? [done, failed + 1] : [done + 1, failed];
                report();
            }
        };
        report();
        const workers = Array.from({ length: FILES_AT_ONCE }, next);
        byId("progress").scrollIntoView({ block: "center" });
        await Promise.all(workers);
        byId("save-all").hidden = savable().length < 2;
        showCosts();
    }

    const savable = () => [...byId("results").querySelectorAll("a.result")];

    globalThis.page.actions.saveAll = async () => {
        const links = savable();
        for (const link of links) {
            link.click();
            // Browsers drop downloads that follow each other at once.
            await wait(0.2);
        }
        return `${links.length} files are saved.`;
    };

    const showCosts = () =>
        showEstimates((form) => estimate(form.querySelector("select[name=model]")?.value ?? form.dataset.offer, fitting(form)));

    let chosen = [];

    function fitting({ dataset }) {
        const kinds = dataset.kinds.split(" ");
        const { fits = () => true } = offers[dataset.offer];
        const isOfKind = (file) => kinds.includes("any") || kinds.includes(kindOf(file));
        return fits(chosen.map(kindOf)) ? chosen.filter(isOfKind) : [];
    }

    function choose(files) {
        chosen = files;
        const forms = [...byId("offers").children];
        for (const form of forms) {
            const { length } = fitting(form);
            const isPart = length < files.length && !offers[form.dataset.offer].all;
            form.hidden = length === 0;
            form.querySelector(".share").textContent = isPart ? ` (${length} of ${files.length} files)` : "";
        }
        showCosts();
        const best = forms.find((form) => !form.hidden);
        forms.forEach((form) => form.querySelector("button").classList.toggle("primary", form === best));
        const size = bytes(files.reduce((sum, file) => sum + file.size, 0));
        const names = `${files.length === 1 ? printable(files[0].name) : `${files.length} files`} (${size})`;
        announce("chosen", best ? `${names}: choose what to do.` : `${names}: nothing here fits, with your token.`);
    }

    function accept(event) {
        event.preventDefault();
        const form = event.target;
        const { each, all, takes = () => true } = offers[form.dataset.offer];
        const [files, fields] = [chosen, Object.fromEntries(new FormData(form))];
        const taken = fitting(form).filter(takes);
        perform(form.querySelector("button"), async () => {
            if (taken.length === 0) {
                throw new Error("there is no input; drop it together with the model");
            }
            // A long conversion must not block the button.
            return all ? all(files) : void workOn(taken, (file, card) => each(file, fields, card, files));
        });
    }

    offers.proof = {
        all: async (files) => {
            const { agrees, caveat } = await verify(async () => files);
            return agrees
                ? `${caveat ? `${caveat}. ` : ""}The proof is verified: this browser ran the job again.`
                : "The proof is not verified; the other tab has the reason.";
        },
    };

    const [drop, input] = [byId("drop"), byId("files")];
    if (drop) {
        byId("choose").addEventListener("click", () => input.click());
        input.addEventListener("change", () => {
            if (input.files.length > 0) {
                choose([...input.files]);
            }
            // Without this, a second choice of the same files would be no change.
            input.value = "";
        });
        // The whole page takes files, except for a field that has its own.
        for (const type of ["dragover", "dragleave", "drop"]) {
            document.addEventListener(type, (event) => {
                const { types, files } = event.dataTransfer;
                const isForPage = types.includes("Files") && event.target.type !== "file";
                drop.classList.toggle("over", isForPage && type === "dragover");
                if (isForPage) {
                    event.preventDefault();
                }
                if (isForPage && type === "drop" && files.length > 0) {
                    choose([...files]);
                }
            });
        }
        byId("offers").addEventListener("submit", accept);
        byId("offers").addEventListener("change", showCosts);
    }

    Object.assign(globalThis.page, { addCard, download, offers, packButton, savePack, signed, signedRun, verifyBadge });
})();
