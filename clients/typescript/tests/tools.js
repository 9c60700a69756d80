import assert from "node:assert/strict";
import { test } from "node:test";
import { generateText, stepCountIs } from "ai";
import { nexusTools } from "nexus-filesystem/ai";
import { scriptedModel } from "./model.js";

export default ({ nx, directory, tree }) => {
  test("a model searches, edits and undoes in the AI SDK's loop", async () => {
    const root = await directory({ "fees.md": "The yearly fee is 100.\n" });
    await directory({ "other.md": "Another yearly fee.\n" });
    const model = scriptedModel([
      ["search", { query: "yearly fee" }],
      ["bash", { command: "echo blind > fees.md" }],
      ["bash", { command: "sed -i s/100/200/ fees.md; seq 1000" }],
      ["bash", { command: "rm fees.md" }],
      ["undo", {}],
      ["bash", { script: "ls" }],
    ]);
    const tools = nexusTools(nx, { root, maxOutputChars: 300 });
    const { steps } = await generateText({ model, tools, prompt: "Raise the fee.", stopWhen: stepCountIs(10) });
    const [found, blind, edited, , undone] = steps.map((step) => step.toolResults[0]?.output);
    assert.equal(found.trim(), `${root}/fees.md:1-1\nThe yearly fee is 100.`);
    assert.match(blind.stderr, /has not been read/);
    assert.match(edited.stdout, /^1\n2\n.*\[3593 characters.*1000\n$/s);
    assert.deepEqual([edited.changed, undone], [`${root}/fees.md`, `Undone:\n${root}/fees.md`]);
    assert.equal(steps[5].content.at(-1).type, "tool-error");
    assert.deepEqual(await tree(root), { "fees.md": "file 0644 The yearly fee is 200.\n" });
  });
};
