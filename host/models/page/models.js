"use strict";

// Chat, questions about a text, transcription, and ONNX inference. Streamed text is unsigned until
// its stream ends.
(() => {
    const ELEMENTS_SHOWN = 8;

    const { byId, element, offers, perform, post, printable, signedRun } = globalThis.page;

    // Streams the text of a response into the place that `show` fills, and returns the text.
    // `textOf` returns the text in an event.
    async function stream(response, textOf, show, files) {
        const output = element("p", { className: "text" });
        show(output, element("p", { className: "note" }, "not signed yet"));
        const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
        let [text, rest, hasEnded] = ["", "", false];
        for (let part = await reader.read(); !part.done; part = await reader.read()) {
            const events = (rest + part.value).split("\n\n");
            rest = events.pop();
            for (const [, data] of events.map((event) => /^data: (.*)/mu.exec(event)).filter(Boolean)) {
                const chunk = data === "[DONE]" ? {} : JSON.parse(data);
                if (chunk.error) {
                    throw new Error(chunk.error.message);
                }
                hasEnded ||= data === "[DONE]";
                text += textOf(chunk) ?? "";
                output.textContent = printable(text);
            }
        }
        if (!hasEnded) {
            throw new Error("the response broke off");
        }
        show(output, signedRun(response, files));
        return text;
    }

    async function complete(model, messages, show) {
        const response = await post("/v1/chat/completions", { model, messages, stream: true }, "*/*");
        return stream(response, (chunk) => chunk.choices?.[0]?.delta.content, show);
    }

    const formOf = (fields) => {
        const form = new FormData();
        Object.entries(fields).forEach(([name, value]) => form.append(name, value));
        return form;
    };

    offers.ask = {
        each: async (file, { model, question }, card) =>
            complete(model, [{ role: "user", content: `${await file.text()}\n\n${question}` }], card.show),
    };

    offers.transcribe = {
        async each(file, { model }, card) {
            const response = await post("/v1/audio/transcriptions", formOf({ model, stream: true, file }), "*/*");
            await stream(response, (chunk) => chunk.delta, card.show);
        },
    };

    // Returns the rows of an output: classes with their scores, or outputs with their first elements.
    function rows(output) {
        if (output.startsWith("[")) {
            const classes = output.trim().split("\n").flatMap((line) => JSON.parse(line));
            return classes.map(({ label, score }) => [label, score?.toFixed(3) ?? "?"]);
        }
        return JSON.parse(output).outputs.map(({ name, shape, data }) => {
            const more = data.length > ELEMENTS_SHOWN ? " …" : "";
            return [`${name} ${shape.join("x")}`, data.slice(0, ELEMENTS_SHOWN).join(" ") + more];
        });
    }

    const isModel = ({ name }) => /\.onnx$/iu.test(name);

    offers.onnx = {
        takes: (file) => !isModel(file),
        async each(slice, { model, args }, card, files) {
            const asset = files.find(isModel) ?? model;
            if (!asset.name) {
                throw new Error("choose a model first");
            }
            const query = new URLSearchParams({ workload: "onnx", fail: true, arg: "output=json" });
            args.split(",").map((arg) => arg.trim()).filter(Boolean).forEach((arg) => query.append("arg", arg));
            const response = await post(`/v1/slices?${query}`, formOf({ asset, slice }), "application/octet-stream");
            const row = (cells) => element("tr", {}, ...cells.map((text) => element("td", {}, printable(text))));
            const body = element("tbody", {}, ...rows(await response.text()).map(row));
            card.show(element("table", {}, body), signedRun(response, [slice, asset]));
        },
    };

    // ---- Chat

    const chat = byId("chat");
    if (!chat) {
        return;
    }
    let conversation = [];

    function addMessage(className, ...content) {
        const item = element("li", { className }, ...content);
        byId("messages").append(item);
        chat.scrollIntoView({ block: "nearest" });
        return item;
    }

    async function send() {
        // A new chat may begin while this one gets its response.
        const [messages, { model, prompt }] = [conversation, chat.elements];
        const message = { role: "user", content: prompt.value };
        prompt.value = "";
        addMessage("user", element("p", { className: "text" }, printable(message.content)));
        const item = addMessage("panel", element("progress", { ariaLabel: "Waiting for the model" }));
        const show = (...parts) => item.replaceChildren(...parts);
        item.ariaBusy = "true";
        try {
            const content = await complete(model.value, [...messages, message], show);
            messages.push(message, { role: "assistant", content });
        } catch (error) {
            show(element("p", { className: "bad" }, printable(error.message)));
            prompt.value ||= message.content;
        }
        item.ariaBusy = null;
        chat.scrollIntoView({ block: "nearest" });
    }

    chat.addEventListener("submit", (event) => {
        event.preventDefault();
        perform(chat.querySelector("[type=submit]"), send);
    });
    chat.addEventListener("reset", (event) => {
        // The choice of the model stays.
        event.preventDefault();
        conversation = [];
        byId("messages").replaceChildren();
        chat.elements.prompt.focus();
    });
    chat.elements.prompt.addEventListener("keydown", (event) => {
        if (event.key === "Enter" && !event.shiftKey && !event.isComposing) {
            event.preventDefault();
            chat.requestSubmit();
        }
    });
})();
