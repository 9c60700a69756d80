import { MockLanguageModelV4 } from "ai/test";

/** Returns a model that makes these tool calls, one in each step, and then ends. */
export function scriptedModel(calls) {
  const usage = { inputTokens: {}, outputTokens: {} };
  const step = (unified, part) => ({ content: [part], finishReason: { unified }, usage, warnings: [] });
  const steps = calls.map(([toolName, input], index) =>
    step("tool-calls", { type: "tool-call", toolCallId: `call-${index}`, toolName, input: JSON.stringify(input) }),
  );
  return new MockLanguageModelV4({
    doGenerate: async () => steps.shift() ?? step("stop", { type: "text", text: "Done." }),
  });
}
