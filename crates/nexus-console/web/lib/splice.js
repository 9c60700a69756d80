// The difference between two texts, as one replaced range.

/** @typedef {{from: number, to: number, insert: string}} Splice */

/** @type {(old: string, text: string) => Splice} */
export function spliceOf(old, text) {
  const shorter = Math.min(old.length, text.length);
  let [from, tail] = [0, 0];
  while (from < shorter && old.codePointAt(from) === text.codePointAt(from)) from++;
  while (from + tail < shorter && old.at(-1 - tail) === text.at(-1 - tail)) tail++;
  return { from, to: old.length - tail, insert: text.slice(from, text.length - tail) };
}

/** @type {(old: string, splice: Splice) => string} */
export const spliced = (old, { from, to, insert }) => old.slice(0, from) + insert + old.slice(to);
