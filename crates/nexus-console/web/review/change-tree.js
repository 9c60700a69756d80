// The tree of changed files beside the diffs of a review.

import { el, icon } from "../lib/dom.js";
import { foldersAbove, relativeTo } from "../lib/paths.js";
import { here } from "../lib/router.js";
import { LongList } from "../ui/long-list.js";
import { name } from "../ui/parts.js";
import { h, useMemo, useState } from "../vendor/core.js";

/** @typedef {{path: string, kind: string, old_path?: string | null}} Change */
/** @typedef {{chosen: Set<string>, choose: (paths: Set<string>) => void}} Selection */
/** @typedef {{label: string, depth: number, id: string, paths: string[], change?: Change}} Row */

/** @type {(changes: Change[], root: string, closed: Set<string>) => Row[]} */
function rowsOf(changes, root, closed) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  const folders = foldersAbove(changes);
  for (const change of changes) {
    const names = relativeTo(change.path, root).split("/");
    let id = "";
    for (const [depth, label] of names.entries()) {
      const isLast = depth === names.length - 1;
      id += isLast && !folders.has(change.path) ? label : `${label}/`;
      const row = rows.get(id) ?? { label: label || "/", depth, id, paths: [], change: isLast ? change : undefined };
      row.paths.push(change.path);
      rows.set(id, row);
      if (closed.has(id)) break;
    }
  }
  return [...rows.values()];
}

/** @type {(set: Set<string>, items: string[]) => Set<string>} */
function toggled(set, items) {
  const result = new Set(set);
  const hasAll = items.every((item) => set.has(item));
  for (const item of items) result[hasAll ? "delete" : "add"](item);
  return result;
}

/** @type {(label: string, paths: string[], selection: Selection) => View} */
export function selector(label, paths, { chosen, choose }) {
  const checked = paths.length > 0 && paths.every((path) => chosen.has(path));
  const indeterminate = !checked && paths.some((path) => chosen.has(path));
  return el("input", {
    type: "checkbox",
    "aria-label": `Select ${label}`,
    checked,
    indeterminate,
    onChange: () => choose(toggled(chosen, paths)),
  });
}

/** @param {string} kind */
export const kindMark = (kind) =>
  el(
    `span.kind.${kind}`,
    { role: "img", "aria-label": kind, title: kind },
    kind === "removed" ? "D" : kind[0].toUpperCase(),
  );

/** @param {{changes: Change[], root: string, current?: string, selection?: Selection}} props */
export function ChangeTree({ changes, root, current, selection }) {
  const [closed, setClosed] = useState(new Set());
  const rows = useMemo(() => rowsOf(changes, root, closed), [changes, root, closed]);
  /** @param {number} index */
  const row = (index) => {
    const { label, depth, id, paths, change } = rows[index];
    return el(
      "div.tree-row",
      { style: { "--depth": String(depth) } },
      selection && selector(id, paths, selection),
      change && !id.endsWith("/")
        ? el(
            "a",
            { href: here({ file: change.path }), "aria-current": change.path === current },
            kindMark(change.kind),
            name(label),
          )
        : el(
            "button",
            { "aria-expanded": !closed.has(id), onClick: () => setClosed(toggled(closed, [id])) },
            icon(closed.has(id) ? "ChevronRight" : "ChevronDown"),
            change && kindMark(change.kind),
            name(label),
          ),
    );
  };
  return h(LongList, { label: "Changed files", length: rows.length, rowHeight: 30, row });
}
