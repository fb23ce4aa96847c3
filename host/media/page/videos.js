"use strict";

// Video converter. The node continues when this page is closed, and the page lists the videos
// again.
(() => {
    const SHOWN_MAX = 20;
    const POLL_MS = 1000;
    const IMAGES = ["avif", "jpg", "png", "webp"];

    const {
        acceptFiles, announce, at, byId, bytes, element, offers, printable, reasonOf, workOnAll,
    } = globalThis.page;

    async function request(path, options) {
        const response = await fetch(at(path), options);
        if (!response.ok) {
            throw new Error((await response.json()).detail);
        }
        return response.status === 204 ? null : response.json();
    }

    // Shows a video under its file name, or under its output options.
    function addItem(name) {
        const item = element("li", {}, printable(name));
        const results = byId("video-results");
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

    // Returns a button that deletes the video from the node.
    function removal(item, video) {
        const button = element("button", { type: "button" }, "Delete");
        button.addEventListener("click", async () => {
            try {
                await request(video.status, { method: "DELETE" });
                item.remove();
                announce("video-status", "The video is deleted.");
                byId("video-choose").focus();
            } catch (error) {
                announce("video-status", `The video is not deleted: ${printable(reasonOf(error))}.`);
            }
        });
        return button;
    }

    function showProgress(item, name, video) {
        const { frames, frames_done: done = 0, frames_per_second: rate } = video;
        const label = `Progress of ${printable(name)}`;
        const bar = element("progress", { ariaLabel: label, ...(frames && { max: frames, value: done }) });
        const speed = rate ? `, ${rate.toFixed(1)} fps` : "";
        const text = frames ? `${done} of ${frames} frames${speed}` : video.state;
        const details = element("p", {}, bar, ` ${text} `);
        // The button stays as it is, so that it keeps the focus.
        const button = item.querySelector("button") ?? removal(item, video);
        if (button.isConnected) {
            item.querySelector("p").replaceWith(details);
        } else {
            item.replaceChildren(printable(name), details, button);
        }
    }

    function showEnd(item, name, video) {
        if (video.state === "failed") {
            showFailure(item, name, video.error.message);
            item.append(" ", removal(item, video));
            return;
        }
        const format = video.to.trim().split(/\s/u)[0].split(".").pop().toLowerCase();
        const [src, label] = [at(video.output), printable(name)];
        const isImage = IMAGES.includes(format);
        const shown = isImage
            ? element("img", { src, alt: label })
            : element("video", { src, controls: true, preload: "metadata", ariaLabel: label });
        const file = `${name.replace(/\.[^.]*$/u, "")}.${format}`;
        const save = element("a", { href: src, download: file }, `Save ${printable(file)}`);
        const proof = element("a", { href: at(video.proof), download: `${file}.proof` }, "Proof");
        const sizes = ` (${bytes(video.source_bytes)} → ${bytes(video.output_bytes)}) `;
        const details = element("p", {}, save, sizes, proof, " ");
        details.append(removal(item, video));
        const notes = (video.notes ?? []).map((note) => element("p", { className: "note" }, printable(note)));
        item.replaceChildren(shown, details, ...notes);
    }

    // Shows a video until its end, and returns whether it was converted.
    async function follow(item, name, first) {
        let video = first;
        while (video.state === "waiting" || video.state === "running") {
            showProgress(item, name, video);
            await new Promise((done) => setTimeout(done, POLL_MS));
            if (!item.isConnected) {
                return false;
            }
            video = await request(video.status);
        }
        showEnd(item, name, video);
        return video.state === "done";
    }

    async function convert(file, to) {
        const item = addItem(`Sending ${file.name} (${bytes(file.size)})…`);
        try {
            const video = await request(`/v1/videos?${new URLSearchParams({ to })}`, {
                method: "POST",
                headers: { "content-type": "application/octet-stream" },
                body: file,
            });
            return await follow(item, file.name, video);
        } catch (error) {
            showFailure(item, file.name, reasonOf(error));
            return false;
        }
    }

    async function convertAll(files) {
        const to = byId("video-to").value;
        const summary = (done) => `${done} of ${files.length} converted`;
        await workOnAll("video", files, (file) => convert(file, to), summary);
    }

    // Shows the videos that were sent before, the newest first.
    async function showFormer() {
        try {
            const { videos } = await request(`/v1/videos?max=${SHOWN_MAX}`);
            for (const video of videos.reverse()) {
                const name = `video to ${video.to}`;
                const item = addItem(name);
                follow(item, name, video).catch((error) => showFailure(item, name, reasonOf(error)));
            }
        } catch (error) {
            announce("video-status", `Earlier videos are not shown: ${printable(reasonOf(error))}.`);
        }
    }

    if (byId("video-drop")) {
        acceptFiles("video", convertAll);
        const isVideo = ({ name, type }) => type.startsWith("video/") || /\.mkv$/iu.test(name);
        const toWebm = (files) => {
            byId("video-to").value = "webm 720";
            return convertAll(files);
        };
        offers.push({ title: "Convert to webm 720", takes: isVideo, use: toWebm });
        showFormer();
    }
})();
