// How the pages for administrators show states and amounts.

import { el } from "../lib/dom.js";
import { badge } from "../ui/parts.js";

/** The state of the node is not in the change feed, so these pages poll. */
export const POLL = { everyMs: 3000 };

/** @type {[import("../ui/parts.js").Tone, string[]][]} */
const TONES = [
  ["good", ["active", "delivered", "done", "enabled", "succeeded", "up"]],
  ["info", ["busy", "leader", "queued", "running", "waiting"]],
  ["warn", ["drained", "edited", "full", "leaving", "paused", "pausing", "retrying", "suspended"]],
  ["bad", ["dead", "down", "failed", "halted", "refused", "revoked"]],
];

/** @type {(state: string, reason?: string | null) => View} */
export const stateBadge = (state, reason) => [
  badge(state, TONES.find(([, states]) => states.includes(state))?.[0]),
  reason && el("p.small.muted", reason),
];

/**
 * Draws amounts as the parts of a bar. The same figures must stand beside it as text.
 * @type {(amounts: number[], whole: number) => import("preact").VNode}
 */
export const bar = (amounts, whole) =>
  el(
    "div.meter",
    { "aria-hidden": true },
    amounts.map((amount, index) =>
      el(`span.series-${index}`, { style: { width: `${(100 * amount) / (whole || 1)}%` } }),
    ),
  );

/** @type {(used: number, limit: number | null | undefined, format: (amount: number) => string) => View} */
export const gauge = (used, limit, format) =>
  limit
    ? el(used >= limit * 0.9 ? "div.nearly-full" : "div", `${format(used)} of ${format(limit)}`, bar([used], limit))
    : format(used);
