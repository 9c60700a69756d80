// Shows comma-, semicolon- or tab-separated values as a table.

import { el } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { grid, moreButton } from "../ui/table.js";
import { useMemo, useState } from "../vendor/core.js";
import { dsvFormat } from "../vendor/csv.js";

const ROWS_AT_ONCE = 200;
const COLUMNS_MAX = 100;

/** @param {string} text */
function parse(text) {
  // Excel may begin the file with a byte order mark and a line that names the separator.
  const [skipped = "", named] = text.match(/^\ufeff?(?:sep=([,;|\t])\r?\n)?/) ?? [];
  const width = (/** @type {string} */ separator) =>
    text
      .split("\n", 1)[0]
      .replace(/"[^"]*"/g, "")
      .split(separator).length;
  const [likeliest] = [",", ";", "\t"].sort((one, other) => width(other) - width(one));
  return dsvFormat(named ?? likeliest).parseRows(text.slice(skipped.length));
}

/** @param {{text: string}} props */
export function Csv({ text }) {
  const [shown, setShown] = useState(ROWS_AT_ONCE);
  const all = useMemo(() => parse(text), [text]);
  const [head = [], ...rows] = all.slice(0, shown + 1).map((row) => row.slice(0, COLUMNS_MAX));
  const cut = all[0]?.length > COLUMNS_MAX ? `, of which the first ${COLUMNS_MAX} columns are shown` : "";
  return [
    grid(head, rows),
    el("p.pad.small.muted", count(Math.max(0, all.length - 1), "row"), cut),
    moreButton(all.length > shown + 1 && (() => setShown(shown + ROWS_AT_ONCE))),
  ];
}
