// Tools for the Vercel AI SDK: a shell over a directory of Nexus, search and undo.

import { jsonSchema, type Tool, tool } from "ai";
import type { Nexus } from "./client.js";
import { NexusShell, type ShellOptions } from "./just-bash.js";

export interface ToolOptions extends ShellOptions {
  /** Refuse to replace a file that the model's scripts have not read or written. The default is true. */
  mustRead?: boolean;
  /** The number of characters to which a tool cuts each output. The default is 30,000. */
  maxOutputChars?: number;
}

export type NexusTools = {
  bash: Tool<{ command: string }, { stdout: string; stderr: string; exitCode: number; changed: string }>;
  search: Tool<{ query: string }, string>;
  undo: Tool<Record<string, never>, string>;
};

/** Returns the tools for one conversation. Give the client a session, to review or undo all of the model's work. */
export function nexusTools(client: Nexus, { maxOutputChars = 30_000, ...options }: ToolOptions): NexusTools {
  const shell = new NexusShell(client, { ...options, mustRead: options.mustRead ?? true });
  const home = shell.pathOf(shell.root);
  const cut = (text: string) => shorten(text, maxOutputChars);
  const list = (paths: string[]) => cut(paths.map((it) => shell.pathOf(it)).join("\n"));
  return {
    bash: tool({
      description:
        `Run a bash script, with commands such as ls, cat, grep, find, sed, awk and jq. Files in ${home} are ` +
        "shared with others, and a script's changes to them are saved together when it ends. Read a file before " +
        "you replace it. Other directories are temporary. Variables and the working directory do not last " +
        "between calls.",
      inputSchema: strings<{ command: string }>({ command: "The script." }),
      async execute({ command }, { abortSignal }) {
        const { stdout, stderr, exitCode, changed } = await shell.exec(command, { signal: abortSignal });
        return { stdout: cut(stdout), stderr: cut(stderr), exitCode, changed: list(changed) };
      },
    }),
    search: tool({
      description: `Find the passages in ${home} that best match a query, also in documents such as PDFs.`,
      inputSchema: strings<{ query: string }>({ query: "Words or a question." }),
      async execute({ query }, { abortSignal }) {
        const args = { query, path: shell.root, limit: 10, wait_ms: 5000 };
        const { hits, missing } = await shell.client.search(args, { signal: abortSignal });
        const passages = hits.map((it) => `${shell.pathOf(it.path)}:${it.first_line}-${it.last_line}\n${it.text}`);
        const notes = missing.map((it) => `Note: ${it}`);
        return cut([...notes, ...(hits.length > 0 ? passages : ["Nothing matches."])].join("\n\n"));
      },
    }),
    undo: tool({
      description: "Undo your latest bash call that changed files. Call it again to go further back.",
      inputSchema: strings<Record<string, never>>({}),
      execute: async () => `Undone:\n${list(await shell.undo())}`,
    }),
  };
}

/** Returns the schema of an object of strings, from their descriptions. It needs no schema library. */
function strings<T>(fields: Record<string, string>) {
  const required = Object.keys(fields);
  const properties = Object.fromEntries(
    required.map((it) => [it, { type: "string", description: fields[it] } as const]),
  );
  return jsonSchema<T>(
    { type: "object", properties, required, additionalProperties: false },
    {
      validate(value) {
        const wrong = required.find((it) => typeof (value as Record<string, unknown> | null)?.[it] !== "string");
        if (wrong) return { success: false, error: new TypeError(`\`${wrong}\` must be a string`) };
        return { success: true, value: value as T };
      },
    },
  );
}

/** Keeps the start and the end, where errors are. */
function shorten(text: string, limit: number): string {
  if (text.length <= limit) return text;
  const half = Math.floor(limit / 2);
  // Providers refuse half of a surrogate pair.
  const start = text.slice(0, half).replace(/[\ud800-\udbff]$/, "");
  const end = text.slice(text.length - half).replace(/^[\udc00-\udfff]/, "");
  return `${start}\n[${text.length - start.length - end.length} characters are left out; ask for less]\n${end}`;
}
