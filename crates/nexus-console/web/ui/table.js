// Tables of records.

import { el } from "../lib/dom.js";
import { button } from "./parts.js";
import { empty, show } from "./states.js";

/** @type {(head: View[], rows: View[][], selector?: string) => import("preact").VNode} */
export const grid = (head, rows, selector = "table") =>
  el(
    "div.scroll",
    { tabIndex: 0 },
    el(
      selector,
      el(
        "thead",
        el(
          "tr",
          head.map((cell) => el("th", { scope: "col" }, cell)),
        ),
      ),
      el(
        "tbody",
        rows.map((row) =>
          el(
            "tr",
            row.map((cell) => el("td", {}, cell)),
          ),
        ),
      ),
    ),
  );

/**
 * The keys of `columns` are the headings. The column `Actions` holds buttons.
 * @type {<T>(rows: T[], ifEmpty: string, columns: Record<string, (row: T) => View>) => import("preact").VNode}
 */
export function table(rows, ifEmpty, columns) {
  if (!rows.length) return empty("Inbox", ifEmpty);
  const all = Object.entries(columns);
  return grid(
    all.map(([title]) => (title === "Actions" ? el("span.unseen", title) : title)),
    rows.map((row) =>
      all.map(([title, cell]) =>
        title === "Actions"
          ? el("div.actions", {}, cell(row))
          : [el("span.cell-title", title), el("div", {}, cell(row))],
      ),
    ),
    "table.records",
  );
}

/** @param {(() => void) | undefined | false} more */
export const moreButton = (more) => more && el("div.more", button("Show more", more));

/** @type {<T>(loaded: import("../lib/load.js").Paged<T>, ifEmpty: string, columns: Record<string, (row: T) => View>) => View[]} */
export const loadedTable = (loaded, ifEmpty, columns) =>
  show(loaded, (rows) => [table(rows, ifEmpty, columns), moreButton(loaded.more)]);
