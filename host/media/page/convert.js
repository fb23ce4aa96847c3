"use strict";

// Converter of images and audio. The node converts each file in its sandbox and proves it. The new
// files are shown as images or audio only, whatever their bytes are.
(() => {
    // Older images are removed, because each uses memory.
    const SHOWN_MAX = 60;

    const {
        acceptFiles, at, byId, bytes, element, offers, printable, reasonOf, workOnAll,
    } = globalThis.page;

    function show(item) {
        const results = byId("image-results");
        results.prepend(item);
        while (results.children.length > SHOWN_MAX) {
            const oldest = results.lastElementChild;
            URL.revokeObjectURL(oldest.querySelector("img, audio")?.src);
            oldest.remove();
        }
    }

    const AUDIO_FILES = ["wav", "flac", "opus"];
    const EXTENSIONS = { "image/jpeg": "jpg", "audio/ogg": "opus" };

    // Returns the name of the new file: that of the old one with another extension.
    const newName = (file, type) =>
        `${file.name.replace(/\.[^.]*$/u, "")}.${EXTENSIONS[type] ?? type.split("/")[1]}`;

    function result(file, converted, proof) {
        const name = newName(file, converted.type);
        const src = URL.createObjectURL(converted);
        const sizes = `${bytes(file.size)} → ${bytes(converted.size)}`;
        const save = element("a", { href: src, download: name }, `Save ${printable(name)}`);
        const details = element("p", {}, save, ` (${sizes}) `);
        if (proof) {
            details.append(element("a", { href: proof }, "Proof"));
        }
        const shown = converted.type.startsWith("audio/")
            ? element("audio", { src, controls: true, ariaLabel: printable(name) })
            : element("img", { src, alt: printable(name) });
        return element("li", {}, shown, details);
    }

    // Converts a file, and returns whether that succeeded.
    async function convert(file, to) {
        try {
            // `to` begins with a format, or with a name that ends in one.
            const isAudio = AUDIO_FILES.includes(to.trim().split(/\s/u)[0].split(".").pop().toLowerCase());
            const query = new URLSearchParams({ workload: isAudio ? "audio" : "image", arg: to });
            const response = await fetch(at(`/v1/slices?${query}`), {
                method: "POST",
                headers: {
                    accept: isAudio ? "audio/*" : "image/*",
                    "content-type": "application/octet-stream",
                },
                body: file,
            });
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            const id = response.headers.get("slice-id");
            const proof = id && at(`/runs/${encodeURIComponent(id)}`);
            show(result(file, await response.blob(), proof));
            return true;
        } catch (error) {
            const reason = reasonOf(error);
            show(element("li", { className: "bad" }, printable(`${file.name}: ${reason}`)));
            return false;
        }
    }

    async function convertAll(files) {
        const to = byId("image-to").value;
        const summary = (done) => `${done} of ${files.length} converted`;
        await workOnAll("image", files, (file) => convert(file, to), summary);
    }

    if (byId("image-drop")) {
        acceptFiles("image", convertAll);
        for (const [type, to] of [["image/", "webp 800"], ["audio/", "opus"]]) {
            const convertTo = (files) => {
                byId("image-to").value = to;
                return convertAll(files);
            };
            offers.push({ title: `Convert to ${to}`, takes: (file) => file.type.startsWith(type), use: convertTo });
        }
    }
})();
