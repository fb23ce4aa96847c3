"use strict";

// Chat with stored models. The tokens are streamed, and a link to the proof follows. Also offers
// actions for any dropped file.
(() => {
    // Older completions are removed.
    const SHOWN_MAX = 50;

    const { acceptFiles, announce, at, byId, element, offers, printable, reasonOf } =
        globalThis.page;

    // Calls `use` with the data of each event of a stream.
    async function readEvents(response, use) {
        const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
        let text = "";
        for (;;) {
            const { done, value } = await reader.read();
            if (done) {
                return;
            }
            const events = (text + value).split("\n\n");
            text = events.pop();
            for (const event of events) {
                const data = event.startsWith("data: ") ? event.slice("data: ".length) : "[DONE]";
                if (data !== "[DONE]") {
                    use(JSON.parse(data));
                }
            }
        }
    }

    // Shows a streamed completion. `send` returns the response, and `textOf` the text in an event.
    async function showCompletion(title, send, textOf) {
        const text = element("p", { className: "streaming" });
        const state = element("p", { className: "note" }, "not proven yet");
        const item = element("li", {}, element("p", { className: "prompt" }, printable(title)), text, state);
        const completions = byId("chat-completions");
        completions.prepend(item);
        while (completions.children.length > SHOWN_MAX) {
            completions.lastElementChild.remove();
        }
        try {
            const response = await send();
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            await readEvents(response, (chunk) => {
                if (chunk.error) {
                    throw new Error(chunk.error.message);
                }
                text.textContent += textOf(chunk) ?? "";
            });
            const id = response.headers.get("slice-id");
            state.replaceChildren(element("a", { href: at(`/runs/${encodeURIComponent(id)}`) }, "Proof"));
            text.classList.remove("streaming");
            return true;
        } catch (error) {
            const reason = reasonOf(error);
            state.replaceChildren(element("span", { className: "bad" }, printable(reason)));
            return false;
        }
    }

    async function complete(model, prompt) {
        const body = { model, messages: [{ role: "user", content: prompt }], stream: true };
        const send = () =>
            fetch(at("/v1/chat/completions"), {
                method: "POST",
                headers: { "content-type": "application/json" },
                body: JSON.stringify(body),
            });
        announce("chat-status", "Generating…");
        const isDone = await showCompletion(prompt, send, (chunk) => chunk.choices?.[0]?.delta.content);
        announce("chat-status", isDone ? "The completion is proven." : "There is no completion.");
    }

    async function transcribe(model, file) {
        const form = new FormData();
        form.append("model", model);
        form.append("stream", "true");
        form.append("file", file);
        const send = () => fetch(at("/v1/audio/transcriptions"), { method: "POST", body: form });
        await showCompletion(file.name, send, (chunk) => chunk.delta);
    }

    const chat = byId("chat");
    chat?.addEventListener("submit", async (event) => {
        event.preventDefault();
        const [prompt, button] = [byId("chat-prompt"), chat.querySelector("button")];
        button.disabled = true;
        const text = prompt.value;
        prompt.value = "";
        await complete(byId("chat-model").value, text);
        button.disabled = false;
        prompt.focus();
    });

    // ---- Any files

    const ofType = (...types) => (file) => types.some((type) => file.type.startsWith(type));
    for (const { value: model } of byId("speech-model")?.options ?? []) {
        offers.push({
            title: `Transcribe (${model})`,
            takes: ofType("audio/", "video/"),
            use: async (files) => {
                for (const file of files) {
                    await transcribe(model, file);
                }
            },
        });
    }
    for (const { value: model } of byId("chat-model")?.options ?? []) {
        offers.push({
            title: `Send this text to ${model}`,
            takes: ofType("text/"),
            use: async (files) => {
                for (const file of files) {
                    await complete(model, await file.text());
                }
            },
        });
    }

    function offerFor(files) {
        const possible = offers.filter(({ takes }) => files.every(takes));
        const names = files.length === 1 ? printable(files[0].name) : `${files.length} files`;
        announce("any-status", possible.length > 0 ? `With ${names}, you can:` : `Nothing takes ${names}.`);
        const button = ({ title, use }) => {
            const made = element("button", { type: "button" }, printable(title));
            made.addEventListener("click", () => use(files));
            return made;
        };
        byId("any-offers").replaceChildren(...possible.flatMap((offer) => [button(offer), " "]));
    }

    if (byId("any-drop")) {
        acceptFiles("any", offerFor);
    }
})();
