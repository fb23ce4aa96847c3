"use strict";

// Questions to stored models. The words appear as the model writes them, and have a link to their
// proof when it is there. Also offers what can be done with any file.
(() => {
    // Older answers are removed.
    const SHOWN_MAX = 50;

    const { acceptDrops, announce, at, byId, element, offers, printable } = globalThis.page;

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

    // Shows an answer that grows. `send` returns the response with its parts, and `words` those in
    // a part.
    async function showAnswer(title, send, words) {
        const text = element("p", { className: "growing" });
        const state = element("p", { className: "note" }, "not proven yet");
        const item = element("li", {}, element("p", { className: "asked" }, printable(title)), text, state);
        const answers = byId("talk-answers");
        answers.prepend(item);
        while (answers.children.length > SHOWN_MAX) {
            answers.lastElementChild.remove();
        }
        try {
            const response = await send();
            if (!response.ok) {
                throw new Error((await response.json()).detail);
            }
            await readEvents(response, (part) => {
                if (part.error) {
                    throw new Error(part.error.message);
                }
                text.textContent += words(part) ?? "";
            });
            const id = response.headers.get("slice-id");
            state.replaceChildren(element("a", { href: at(`/runs/${encodeURIComponent(id)}`) }, "Proof"));
            text.classList.remove("growing");
            return true;
        } catch (error) {
            const isOffline = error instanceof TypeError;
            const reason = isOffline ? "the node does not answer" : error.message;
            state.replaceChildren(element("span", { className: "bad" }, printable(reason)));
            return false;
        }
    }

    async function ask(model, question) {
        const body = { model, messages: [{ role: "user", content: question }], stream: true };
        const send = () =>
            fetch(at("/v1/chat/completions"), {
                method: "POST",
                headers: { "content-type": "application/json" },
                body: JSON.stringify(body),
            });
        announce("talk-status", "The model writes…");
        const isDone = await showAnswer(question, send, (part) => part.choices?.[0]?.delta.content);
        announce("talk-status", isDone ? "The answer is proven." : "There is no answer.");
    }

    async function writeDown(model, file) {
        const form = new FormData();
        form.append("model", model);
        form.append("stream", "true");
        form.append("file", file);
        const send = () => fetch(at("/v1/audio/transcriptions"), { method: "POST", body: form });
        await showAnswer(file.name, send, (part) => part.delta);
    }

    const talk = byId("talk");
    talk?.addEventListener("submit", async (event) => {
        event.preventDefault();
        const [question, button] = [byId("talk-question"), talk.querySelector("button")];
        button.disabled = true;
        const text = question.value;
        question.value = "";
        await ask(byId("talk-model").value, text);
        button.disabled = false;
        question.focus();
    });

    // ---- Any files

    const ofType = (...types) => (file) => types.some((type) => file.type.startsWith(type));
    for (const { value: model } of byId("speech-model")?.options ?? []) {
        offers.push({
            title: `Write down the speech (${model})`,
            takes: ofType("audio/", "video/"),
            use: async (files) => {
                for (const file of files) {
                    await writeDown(model, file);
                }
            },
        });
    }
    for (const { value: model } of byId("talk-model")?.options ?? []) {
        offers.push({
            title: `Ask ${model} with this text`,
            takes: ofType("text/"),
            use: async (files) => {
                for (const file of files) {
                    await ask(model, await file.text());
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

    const [chosen, drop] = [byId("any-files"), byId("any-drop")];
    if (chosen && drop) {
        byId("any-choose").addEventListener("click", () => chosen.click());
        chosen.addEventListener("change", () => {
            if (chosen.files.length > 0) {
                offerFor([...chosen.files]);
            }
            // Without this, a second choice of the same files would be no change.
            chosen.value = "";
        });
        acceptDrops(drop, offerFor);
    }
})();
