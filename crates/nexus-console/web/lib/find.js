// Finds files by a part of their name.

import { apiUrl, stream } from "./api.js";
import { sleep } from "./load.js";

const TYPING_PAUSE_MS = 120;

/** @type {(text: string, path: string, options: {limit: number, at?: string, signal: AbortSignal}) => Promise<Api["DirEntry"][]>} */
export async function findByName(text, path, { limit, at, signal }) {
  await sleep(TYPING_PAUSE_MS);
  const literal = text
    .replace(/[\\?[\]{}]/g, "\\$&")
    .replace(/\*+/g, "*")
    .replace(/^\*|\*$/g, "");
  const anyCase = literal.replace(/\p{LC}/gu, (it) => `{${it.toLowerCase()},${it.toUpperCase()}}`);
  const found = [];
  for await (const entry of stream(apiUrl("glob", { path, at, pattern: `**/*${anyCase}*` }), signal)) {
    if (found.push(entry) === limit) break;
  }
  return found;
}
