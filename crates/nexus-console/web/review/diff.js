// Shows a unified diff.

import { el } from "../lib/dom.js";
import { count, printable } from "../lib/format.js";
import { spliceOf } from "../lib/splice.js";
import { LongList } from "../ui/long-list.js";
import { h, useMemo } from "../vendor/core.js";

/** A shorter diff is rendered whole, so that its lines wrap and the browser's search finds them. */
const WHOLE_LINES_MAX = 600;
const LINE_CHARACTERS_MAX = 2000;
const LINE_HEIGHT = 20;

/** @typedef {{kind: "same" | "added" | "removed" | "note", text: string, old?: number, new?: number, counterpart?: string}} Line */

/** @param {string} diff */
function parse(diff) {
  /** @type {Line[]} */
  const lines = [];
  let [oldNumber, newNumber, unpaired] = [0, 0, 0];
  for (const raw of diff.split("\n")) {
    const [sign, text] = [raw[0], raw.slice(1)];
    const hunk = sign === "@" && raw.match(/^@@ -(\d+)\S* \+(\d+)/);
    if (hunk) {
      [oldNumber, newNumber] = [Number(hunk[1]), Number(hunk[2])];
      unpaired = lines.push({ kind: "note", text: raw });
    } else if (!lines.length) continue;
    else if (sign === " ") unpaired = lines.push({ kind: "same", text, old: oldNumber++, new: newNumber++ });
    else if (sign === "-") lines.push({ kind: "removed", text, old: oldNumber++ });
    else if (sign === "\\") lines.push({ kind: "note", text });
    else if (sign === "+") {
      const replaced = lines[unpaired]?.kind === "removed" ? lines[unpaired++] : undefined;
      if (replaced) replaced.counterpart = text;
      lines.push({ kind: "added", text, new: newNumber++, counterpart: replaced?.text });
    }
  }
  return lines;
}

/**
 * Returns the range of `text` that lies between its common beginning and end with `other`.
 * @type {(text: string, other: string) => [number, number]}
 */
function changedRange(text, other) {
  const { from, to } = spliceOf(text, other);
  return to - from > (text.length * 2) / 3 ? [0, 0] : [from, to];
}

/**
 * Shows a line, and marks where it differs from its counterpart.
 * @type {(text: string, counterpart?: string) => View}
 */
export function lineText(text, counterpart) {
  const [start, end] = counterpart === undefined ? [0, 0] : changedRange(text, counterpart);
  // An enormous line is shown around its first difference.
  const first = text.length > LINE_CHARACTERS_MAX ? Math.max(0, start - 80) : 0;
  const last = Math.min(text.length, first + LINE_CHARACTERS_MAX);
  const omitted = (/** @type {number} */ length) => length > 0 && el("em", ` [${count(length, "character")}] `);
  return el(
    "code",
    omitted(first),
    printable(text.slice(first, start).replace(/\r$/, "")),
    end > start && el("mark", printable(text.slice(start, Math.min(end, last)))),
    printable(text.slice(end, last).replace(/\r$/, "")),
    omitted(text.length - last),
  );
}

/** @param {Line} line */
const lineView = ({ kind, text, counterpart, ...numbers }) =>
  el(
    `div.line.${kind}`,
    el("span.number", { "aria-hidden": true }, numbers.old),
    el("span.number", { "aria-hidden": true }, numbers.new),
    el("span.sign", { added: "+", removed: "−", same: "", note: "" }[kind]),
    lineText(text, counterpart),
  );

/** @type {<T>(label: string, lines: T[], view: (line: T) => View) => import("preact").VNode} */
export function lineList(label, lines, view) {
  if (lines.length <= WHOLE_LINES_MAX) return el("div.diff", lines.map(view));
  const row = (/** @type {number} */ index) => view(lines[index]);
  return el("div.diff", h(LongList, { label, length: lines.length, rowHeight: LINE_HEIGHT, row }));
}

/** @param {{diff: string}} props */
export const Diff = ({ diff }) => useMemo(() => lineList("Changed lines", parse(diff), lineView), [diff]);
