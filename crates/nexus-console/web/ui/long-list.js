// A list of any length, which has elements only for the rows near the visible ones.

import { el } from "../lib/dom.js";
import { h, useEffect, useState } from "../vendor/core.js";

/** The rendered range moves by this many rows at a time. */
const STEP = 20;

/**
 * @typedef {object} Props
 * @property {string} label
 * @property {number} length
 * @property {number} rowHeight In pixels.
 * @property {(index: number) => View} row
 * @property {(start: number, end: number) => void} [onRange]
 */

/** @param {KeyboardEvent} event */
function moveFocus(event) {
  const row = event.target instanceof Element ? event.target.closest("li") : null;
  const next = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key];
  const target = next?.querySelector("a") ?? next?.querySelector("button");
  if (!target) return;
  event.preventDefault();
  target.focus();
}

/** @param {Props} props */
export function LongList({ label, length, rowHeight, row, onRange }) {
  const [step, setStep] = useState(0);
  const shown = Math.ceil(Math.max(innerHeight, screen.height) / rowHeight) + 3 * STEP;
  const start = Math.max(0, Math.min((step - 1) * STEP, length - shown));
  const end = Math.min(length, start + shown);
  useEffect(() => onRange?.(start, end), [start, end, length]);
  const rows = Array.from({ length: end - start }, (_, offset) => {
    const index = start + offset;
    return h(
      "li",
      { key: index, style: { height: `${rowHeight}px` }, "aria-setsize": length, "aria-posinset": index + 1 },
      row(index),
    );
  });
  return el(
    "div.long-list",
    {
      tabIndex: 0,
      onKeyDown: moveFocus,
      onScroll: (event) => setStep(Math.floor(event.currentTarget.scrollTop / rowHeight / STEP)),
    },
    el(
      "ul",
      { "aria-label": label, style: { height: `${length * rowHeight}px`, paddingTop: `${start * rowHeight}px` } },
      rows,
    ),
  );
}
