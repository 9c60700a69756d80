// Draws zones and stores as boxes, with an arrow for each mount.

import { el } from "../lib/dom.js";
import { printable } from "../lib/format.js";
import { h } from "../vendor/core.js";

/** @typedef {{from: string, to: string, path: string, source: string, kind: "zone" | "store", read_only: boolean, problem?: string | null}} Mount */

const [BOX_WIDTH, BOX_HEIGHT, COLUMN, ROW] = [180, 40, 400, 64];

/** @param {string} text */
const short = (text) => printable([...text].length > 22 ? `…${[...text].slice(-21).join("")}` : text);

/**
 * Puts each box to the right of all zones that mount it. The bounded rounds also end on a cycle.
 * @type {(names: string[], mounts: Mount[]) => Map<string, {x: number, y: number}>}
 */
function place(names, mounts) {
  const columns = new Map(names.map((name) => [name, 0]));
  for (let round = 0; round < 6; round++) {
    for (const { from, to } of mounts) columns.set(to, Math.max(columns.get(to) ?? 0, (columns.get(from) ?? 0) + 1));
  }
  const groups = [...Map.groupBy(columns, ([, column]) => column)].sort(([one], [other]) => one - other);
  return new Map(
    groups.flatMap(([, group], column) =>
      group.map(([name], row) => [name, { x: 1 + column * COLUMN, y: 1 + row * ROW }]),
    ),
  );
}

/** @type {(zones: string[], mounts: Mount[]) => View} */
export function mountGraph(zones, mounts) {
  const between = mounts.filter((it) => it.from !== it.to);
  const places = place(zones, between);
  const arrows = [...Map.groupBy(between, (it) => `${it.from} ${it.to}`).values()].map((same) => {
    const [start, end] = [places.get(same[0].from), places.get(same[0].to)];
    if (!start || !end) return null;
    const [x1, y1, x2, y2] = [start.x + BOX_WIDTH, start.y + BOX_HEIGHT / 2, end.x, end.y + BOX_HEIGHT / 2];
    const middle = (x1 + x2) / 2;
    return h(
      "g",
      { class: same.some((it) => it.problem) ? "arrow broken" : "arrow" },
      h("path", { d: `M${x1} ${y1} C${middle} ${y1} ${middle} ${y2} ${x2} ${y2} m-8 -5 l8 5 l-8 5` }),
      h("text", { x: middle, y: (y1 + y2) / 2 }, short(same.map((it) => it.path).join(", "))),
    );
  });
  const boxes = [...places].map(([name, { x, y }]) =>
    h(
      "g",
      { class: mounts.find((it) => it.to === name)?.kind ?? "zone" },
      h("title", {}, name),
      h("rect", { x, y, width: BOX_WIDTH, height: BOX_HEIGHT, rx: 8 }),
      h("text", { x: x + BOX_WIDTH / 2, y: y + BOX_HEIGHT / 2 }, short(name)),
    ),
  );
  const extent = (/** @type {"x" | "y"} */ axis) => Math.max(...[...places.values()].map((it) => it[axis])) + 1;
  const frame = { width: extent("x") + BOX_WIDTH, height: extent("y") + BOX_HEIGHT };
  return el(
    "div.scroll.pad",
    { tabIndex: 0 },
    h(
      "svg",
      {
        ...frame,
        viewBox: `0 0 ${frame.width} ${frame.height}`,
        class: "graph",
        role: "img",
        "aria-label": "Graph of the mounts, which the table below lists",
      },
      arrows,
      boxes,
    ),
  );
}
