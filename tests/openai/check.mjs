// Runs stored models through the package `openai` for JavaScript. `check.py` starts it.
import assert from "node:assert/strict";
import OpenAI from "openai";

const client = new OpenAI({ maxRetries: 0 });
const messages = [{ role: "user", content: "What is the capital of France?" }];

const answer = await client.chat.completions.create({ model: "chat", messages });
assert.equal(answer.choices[0].message.content, "The capital of France is Paris.");

let words = "";
for await (const part of await client.chat.completions.create({ model: "chat", messages, stream: true })) {
    words += part.choices[0]?.delta.content ?? "";
}
assert.equal(words, answer.choices[0].message.content);

const { data } = await client.embeddings.create({ model: "embeddings", input: "A cat sits on the mat." });
assert.equal(data[0].embedding.length, 384);

await assert.rejects(client.chat.completions.create({ model: "other", messages }), (error) => {
    assert(error instanceof OpenAI.NotFoundError);
    assert.deepEqual([error.code, error.param], ["model_not_found", "model"]);
    return true;
});
console.log("the package for JavaScript gets answers");
