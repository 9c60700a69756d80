// Draws sessions along an axis of time, with a lane for each actor.

import { el } from "../lib/dom.js";
import { duration, moment, now } from "../lib/format.js";
import { go, here } from "../lib/router.js";
import { colourOf, who } from "../ui/parts.js";
import { addressOf, isWorking, titleOf } from "./story.js";

/** The lengths of the axis. A quarter of each is a round number. */
const SPANS_MS = [4, 20, 60, 240, 480, 720, 1440, 5760, 40_320].map((minutes) => minutes * 60_000);
const LANES_MAX = 8;

/** @param {Api["SessionSummary"][]} sessions */
export function timeline(sessions) {
  const end = now();
  const age = end - Math.min(...sessions.map((it) => Date.parse(it.started)));
  const span = SPANS_MS.find((span) => span >= age) ?? age;
  const percent = (/** @type {number} */ ms) => `${(100 * Math.max(0, ms)) / span}%`;
  // The list below the timeline offers the same sessions to keyboards and screen readers.
  /** @param {Api["SessionSummary"]} it */
  const bar = (it) =>
    el("span.bar", {
      title: `${titleOf(it)}, ${moment(it.started)}`,
      onClick: () => go(addressOf(it)),
      style: {
        right: percent(end - Date.parse(it.ended)),
        width: percent(Date.parse(it.ended) - Date.parse(it.started)),
      },
    });
  const lanes = [...Map.groupBy(sessions, (it) => it.actor)].filter(
    ([, own], index) => index < LANES_MAX || own.some(isWorking),
  );
  return el(
    "div.timeline",
    lanes.map(([actor, own]) => [
      el(
        "div.lane-name",
        el("a", { href: here({ actor }) }, who(actor)),
        own.some(isWorking) && el("span.status.live", "Working"),
      ),
      el("div.lane", { "aria-hidden": true, style: colourOf(actor) }, own.map(bar)),
    ]),
    el(
      "div.axis",
      { "aria-hidden": true },
      [4, 3, 2, 1].map((quarters) => el("span", `${duration((span * quarters) / 4)} ago`)),
      el("span", "now"),
    ),
  );
}
