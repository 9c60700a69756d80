// Resolves the conflict markers in a text, one after another.

import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { button, card } from "../ui/parts.js";

/** @type {(text: string, markerLength?: number) => RegExpExecArray[]} */
export function conflictsIn(text, markerLength) {
  if (!markerLength) return [];
  const marker = (/** @type {string} */ sign) => `^[${sign}]{${markerLength}}(?: \\w+)?\\r?$\\n?`;
  return [
    ...text.matchAll(new RegExp(`${marker("<")}(.*?)(?:${marker("|")}.*?)?${marker("=")}(.*?)${marker(">")}`, "gms")),
  ];
}

/** @type {(text: string, conflicts: RegExpExecArray[], sides: [string, string], onChange: (text: string) => void) => View} */
export function resolver(text, conflicts, sides, onChange) {
  if (!conflicts.length) return null;
  const [whole, ...versions] = conflicts[0];
  const before = text.slice(0, conflicts[0].index);
  const use = (/** @type {string} */ lines) => () =>
    onChange(before + lines + text.slice(before.length + whole.length));
  return card(
    `Both sides changed line ${before.split("\n").length}`,
    el(
      "div.sides.pad",
      sides.map((side, index) =>
        el(
          "figure.snippet",
          el("figcaption.row", el("span.grow", side), button(`Use ${side.toLowerCase()}`, use(versions[index]))),
          el("pre", { tabIndex: 0 }, versions[index] || el("em", "No lines")),
        ),
      ),
    ),
    el("span.badge.warn", { role: "alert" }, `${count(conflicts.length, "conflict")} to resolve`),
    button("Use both", use(versions.join(""))),
  );
}
