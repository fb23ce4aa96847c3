"use strict";

// Converter of films. The node goes on when this page is closed, and the page shows the films again.
(() => {
    const SHOWN_MAX = 20;
    const POLL_MS = 1000;
    const PICTURES = ["avif", "jpg", "png", "webp"];

    const { acceptDrops, announce, at, byId, bytes, element, offers, printable, workOnAll } =
        globalThis.page;

    async function ask(path, options) {
        const response = await fetch(at(path), options);
        if (!response.ok) {
            throw new Error((await response.json()).detail);
        }
        return response.status === 204 ? null : response.json();
    }

    const reasonOf = (error) =>
        error instanceof TypeError ? "the node does not answer" : error.message;

    // Shows a film whose name is that of its file, or the words for the new one.
    function addItem(name) {
        const item = element("li", {}, printable(name));
        const results = byId("film-results");
        results.prepend(item);
        while (results.children.length > SHOWN_MAX) {
            results.lastElementChild.remove();
        }
        return item;
    }

    function showFailure(item, name, reason) {
        item.className = "bad";
        item.replaceChildren(printable(`${name}: ${reason}`));
    }

    // Returns a button that deletes the film from the node.
    function removal(item, film) {
        const button = element("button", { type: "button" }, "Delete");
        button.addEventListener("click", async () => {
            try {
                await ask(film.status, { method: "DELETE" });
                item.remove();
                announce("film-status", "The film is deleted.");
                byId("film-choose").focus();
            } catch (error) {
                announce("film-status", `The film is not deleted: ${printable(reasonOf(error))}.`);
            }
        });
        return button;
    }

    function showProgress(item, name, film) {
        const { frames, frames_done: done = 0, frames_per_second: rate } = film;
        const label = `Progress of ${printable(name)}`;
        const bar = element("progress", { ariaLabel: label, ...(frames && { max: frames, value: done }) });
        const speed = rate ? `, ${rate.toFixed(1)} a second` : "";
        const text = frames ? `${done} of ${frames} frames${speed}` : film.state;
        const details = element("p", {}, bar, ` ${text} `);
        // The button stays as it is, so that it keeps the focus.
        const button = item.querySelector("button") ?? removal(item, film);
        if (button.isConnected) {
            item.querySelector("p").replaceWith(details);
        } else {
            item.replaceChildren(printable(name), details, button);
        }
    }

    function showEnd(item, name, film) {
        if (film.state === "failed") {
            showFailure(item, name, film.error.message);
            item.append(" ", removal(item, film));
            return;
        }
        const format = film.to.trim().split(/\s/u)[0].split(".").pop().toLowerCase();
        const [src, label] = [at(film.output), printable(name)];
        const isPicture = PICTURES.includes(format);
        const shown = isPicture
            ? element("img", { src, alt: label })
            : element("video", { src, controls: true, preload: "metadata", ariaLabel: label });
        const file = `${name.replace(/\.[^.]*$/u, "")}.${format}`;
        const save = element("a", { href: src, download: file }, `Save ${printable(file)}`);
        const proof = element("a", { href: at(film.proof), download: `${file}.proof` }, "Proof");
        const sizes = ` (${bytes(film.source_bytes)} → ${bytes(film.output_bytes)}) `;
        const details = element("p", {}, save, sizes, proof, " ");
        details.append(removal(item, film));
        const notes = (film.notes ?? []).map((note) => element("p", { className: "note" }, printable(note)));
        item.replaceChildren(shown, details, ...notes);
    }

    // Shows a film until its end, and returns whether it was converted.
    async function follow(item, name, first) {
        let film = first;
        while (film.state === "waiting" || film.state === "running") {
            showProgress(item, name, film);
            await new Promise((done) => setTimeout(done, POLL_MS));
            if (!item.isConnected) {
                return false;
            }
            film = await ask(film.status);
        }
        showEnd(item, name, film);
        return film.state === "done";
    }

    async function convert(file, to) {
        const item = addItem(`Sending ${file.name} (${bytes(file.size)})…`);
        try {
            const film = await ask(`/v1/films?${new URLSearchParams({ to })}`, {
                method: "POST",
                headers: { "content-type": "application/octet-stream" },
                body: file,
            });
            return await follow(item, file.name, film);
        } catch (error) {
            showFailure(item, file.name, reasonOf(error));
            return false;
        }
    }

    async function convertAll(files) {
        const to = byId("film-to").value;
        const report = (done, failed) => {
            const failures = failed > 0 ? `, ${failed} failed` : "";
            announce("film-status", `${done} of ${files.length} converted${failures}.`);
        };
        await workOnAll(files, (file) => convert(file, to), report);
    }

    // Shows the films that were sent before, the newest first.
    async function showFormer() {
        try {
            const { films } = await ask(`/v1/films?max=${SHOWN_MAX}`);
            for (const film of films.reverse()) {
                const name = `film to ${film.to}`;
                const item = addItem(name);
                follow(item, name, film).catch((error) => showFailure(item, name, reasonOf(error)));
            }
        } catch (error) {
            announce("film-status", `Earlier films are not shown: ${printable(reasonOf(error))}.`);
        }
    }

    const [chosen, drop] = [byId("film-files"), byId("film-drop")];
    if (chosen && drop) {
        byId("film-choose").addEventListener("click", () => chosen.click());
        chosen.addEventListener("change", () => {
            convertAll([...chosen.files]);
            // Without this, a second choice of the same files would be no change.
            chosen.value = "";
        });
        acceptDrops(drop, convertAll);
        const isFilm = ({ name, type }) => type.startsWith("video/") || /\.mkv$/iu.test(name);
        const toWebm = (files) => {
            byId("film-to").value = "webm 720";
            return convertAll(files);
        };
        offers.push({ title: "Convert to webm 720", takes: isFilm, use: toWebm });
        showFormer();
    }
})();
