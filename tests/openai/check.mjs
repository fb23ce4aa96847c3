// Runs stored models through the packages `openai` and `ai` for JavaScript. `check.py` starts it.
import assert from "node:assert/strict";
import { openai } from "@ai-sdk/openai";
import { generateText, Output, stepCountIs, streamText, tool } from "ai";
import OpenAI from "openai";
import { z } from "zod";

const client = new OpenAI({ maxRetries: 0 });
const messages = [{ role: "user", content: "What is the capital of France?" }];

const answer = await client.chat.completions.create({ model: "chat", messages });
assert.equal(answer.choices[0].message.content, "The capital of France is Paris.");

let words = "";
for await (const part of await client.chat.completions.create({ model: "chat", messages, stream: true })) {
    words += part.choices[0]?.delta.content ?? "";
}
assert.equal(words, answer.choices[0].message.content);

const city = z.object({ name: z.enum(["Paris", "Rome"]) });
for (const model of [openai, openai.chat]) {
    const settings = { model: model("chat"), messages, maxRetries: 0 };
    assert.equal(await streamText(settings).text, words);
    const { output } = await generateText({ ...settings, output: Output.object({ schema: city }) });
    assert.deepEqual(output, { name: "Paris" });
    const steps = await streamText({
        ...settings,
        model: model("tools"),
        tools: { City: tool({ inputSchema: city, execute: () => "Paris" }) },
        prepareStep: ({ stepNumber }) => ({ toolChoice: stepNumber ? "none" : { type: "tool", toolName: "City" } }),
        stopWhen: stepCountIs(2),
        maxOutputTokens: 80,
    }).steps;
    assert.deepEqual([steps.length, steps[0].toolResults[0].output], [2, "Paris"]);
}

const { data } = await client.embeddings.create({ model: "embeddings", input: "A cat sits on the mat." });
assert.equal(data[0].embedding.length, 384);

await assert.rejects(client.chat.completions.create({ model: "other", messages }), (error) => {
    assert(error instanceof OpenAI.NotFoundError);
    assert.deepEqual([error.code, error.param], ["model_not_found", "model"]);
    return true;
});
console.log("the packages for JavaScript get answers");
