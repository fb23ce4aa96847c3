"use strict";

// Converts images, audio and video. The new files are shown only as media, whatever their bytes are.
// The node continues a video when this page is closed, and the page lists the videos again.
(() => {
    const FORMER_VIDEOS_MAX = 20;
    const POLL_SECONDS = 1;
    const IMAGES = ["avif", "jpg", "png", "webp"];

    const {
        addCard, announce, at, byId, bytes, download, element, offers, perform, post, printable, request,
        packButton, signed, signedRun, wait,
    } = globalThis.page;

    // Options begin with a format, or with a name that ends in one.
    const formatOf = (to) => to.trim().split(/\s/u)[0].split(".").pop().toLowerCase();

    // Returns the player or the image, and the link that saves it.
    function preview(tag, src, source, to, [before, after]) {
        const file = `${source.replace(/\.[^.]*$/u, "")}.${formatOf(to)}`;
        const label = printable(file);
        const more = tag === "img" ? { alt: label } : { controls: true, preload: "metadata", ariaLabel: label };
        const link = element("a", { href: src, download: file, className: "result" }, `Save ${label}`);
        const sizes = element("span", { className: "note" }, ` ${bytes(before)} → ${bytes(after)}`);
        return [element(tag, { src, ...more }), element("p", {}, link, sizes)];
    }

    // Returns the media, the link that saves it, and the line with its proof.
    async function convert(workload, tag, file, to) {
        const query = new URLSearchParams({ workload, arg: to });
        const response = await post(`/v1/slices?${query}`, file, `${workload}/*`);
        const output = await response.blob();
        const shown = preview(tag, URL.createObjectURL(output), file.name, to, [file.size, output.size]);
        return [...shown, signedRun(response, [file, new File([output], `${file.name}.output`)])];
    }

    offers.audio = { each: async (file, { to }, card) => card.show(...(await convert("audio", "audio", file, to))) };

    offers.image = {
        async each(file, { format, width, quality, more }, card) {
            const to = [format, width, quality && `quality=${quality}`, more].filter(Boolean).join(" ");
            const [after, ...rest] = await convert("image", "img", file, to);
            // The user's own file never becomes a document of this origin.
            const src = URL.createObjectURL(new Blob([file], { type: "application/octet-stream" }));
            const before = element("img", { src, alt: printable(file.name) });
            // Not every browser shows HEIC or TIFF.
            before.addEventListener("error", () => before.parentElement.remove());
            const figure = (image, caption) => element("figure", {}, element("figcaption", {}, caption), image);
            card.show(element("div", { className: "pair" }, figure(before, "Before"), figure(after, "After")), ...rest);
        },
    };

    byId("offers")?.querySelector("[data-offer=image]")?.addEventListener("input", ({ currentTarget: form }) => {
        const { format, quality } = form.elements;
        quality.disabled = format.value === "png";
        form.querySelector("label b").textContent = quality.disabled ? "lossless" : quality.value;
    });

    // Shows a video until its end, and returns whether it was converted. `file` may be absent.
    async function follow(card, first, file) {
        let video = first;
        const removal = element("button", { type: "button" }, "Delete");
        removal.addEventListener("click", () =>
            perform(removal, async () => {
                await request(video.status, { method: "DELETE" });
                card.item.remove();
                return "The video is deleted.";
            }),
        );
        const [bar, state] = [element("progress", { ariaLabel: "Converted frames" }), element("p", {})];
        card.show(bar, state, removal);
        while (video.state === "waiting" || video.state === "running") {
            const { frames, frames_done: done = 0, frames_per_second: rate } = video;
            Object.assign(bar, frames && { max: frames, value: done });
            const speed = rate ? `, ${rate.toFixed(1)} fps` : "";
            state.textContent = frames ? `${done} of ${frames} frames${speed}` : printable(video.reason ?? video.state);
            await wait(POLL_SECONDS);
            if (!card.item.isConnected) {
                return false;
            }
            video = await (await request(video.status)).json();
        }
        if (video.state === "failed") {
            card.fail(video.error.message, removal);
            return false;
        }
        const tag = IMAGES.includes(formatOf(video.to)) ? "img" : "video";
        const [name, sizes] = [file?.name ?? "video", [video.source_bytes, video.output_bytes]];
        const readFiles = async () =>
            [await download(video.proof, "video.proof"), await download(video.output, `${name}.output`), file];
        const link = element("a", { href: at(video.proof), download: `${name}.proof` }, "Proof");
        const line = signed(link, file && readFiles, video.cost);
        line.append(file ? packButton(video.status.split("/").pop(), [file]) : "", removal);
        const notes = (video.notes ?? []).map((note) => element("p", { className: "note" }, printable(note)));
        card.show(...preview(tag, at(video.output), name, video.to, sizes), ...notes, line);
        return true;
    }

    offers.video = {
        each: async (file, { to }, card) =>
            follow(card, await (await post(`/v1/videos?${new URLSearchParams({ to })}`, file)).json(), file),
    };

    async function showFormerVideos() {
        const { videos } = await (await request(`/v1/videos?max=${FORMER_VIDEOS_MAX}`)).json();
        for (const video of videos.reverse()) {
            const card = addCard(`Video to ${video.to}`);
            follow(card, video).catch((error) => card.fail(error.message));
        }
    }

    if (byId("offers")?.querySelector("[data-offer=video]")) {
        showFormerVideos().catch((error) =>
            announce("progress", `Earlier videos are not shown: ${printable(error.message)}.`),
        );
    }
})();
