// Finds files by a part of their name.

import { apiUrl, stream } from "./api.js";
import { sleep } from "./load.js";

const TYPING_PAUSE_MS = 120;

/**
 * Returns a glob for a letter in either case, also in the decomposed form that macOS writes.
 * @param {string} letter
 */
function anyForm(letter) {
  const forms = [letter.toLowerCase(), letter.toUpperCase()].flatMap((it) => [it, it.normalize("NFD")]);
  return `{${[...new Set(forms)]}}`;
}

/** @type {(text: string, path: string, options: {limit: number, at?: string, signal: AbortSignal}) => Promise<Api["DirEntry"][]>} */
export async function findByName(text, path, { limit, at, signal }) {
  await sleep(TYPING_PAUSE_MS);
  const literal = text
    .replace(/[\\?[\]{}]/g, "\\$&")
    .replace(/\*+/g, "*")
    .replace(/^\*|\*$/g, "");
  const anyCase = literal.normalize().replace(/\p{L}/gu, anyForm);
  const found = [];
  for await (const entry of stream(apiUrl("glob", { path, at, pattern: `**/*${anyCase}*` }), signal)) {
    if (found.push(entry) === limit) break;
  }
  return found;
}
