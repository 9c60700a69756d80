// Loads and describes the difference between two states of a file on a node.

import { allow, fileUrl, get, isKind, isTemporary } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, size } from "../lib/format.js";
import { isImage } from "../preview/content.js";

/** @import {Details} from "./review.js" */
/** @typedef {RequestOf<"get", "diff">} Sides */

export const TOO_LARGE = "This file is too large to compare.";

/**
 * A handler for `catch` that turns the refusal of a large file into `undefined`.
 * @type {(error: unknown) => undefined}
 */
export const ifTooLarge = (error) => {
  if (!isKind(error, "limit_exceeded") || isTemporary(error)) throw error;
};

/** @type {(diff: Api["FileDiff"], sides: Sides) => View} */
function pictures({ old, new: current }, sides) {
  /** @type {(label: string, stat: typeof old, path: string, at?: string | null) => View} */
  const side = (label, stat, path, at) =>
    stat &&
    el(
      "figure",
      el("figcaption", `${label}: ${size(stat.size)}`),
      isImage(path, stat) && el("img", { src: fileUrl(path, { at }), alt: "" }),
    );
  return el(
    "div.sides",
    {},
    side("Before", old, sides.path, sides.from),
    side("After", current, sides.to_path ?? sides.path, sides.to),
  );
}

/**
 * With `sides`, the two versions of an image are shown.
 * @type {(fileDiff: Api["FileDiff"], sides?: Sides) => Details}
 */
export function describeDiff(fileDiff, sides) {
  const { binary, readable, old, new: current } = fileDiff;
  const { diff, added, removed } = readable ?? fileDiff;
  const notes = [...(readable?.notes ?? [])];
  if (old && current && old.mode !== current.mode) notes.push(`The mode changed from ${old.mode} to ${current.mode}.`);
  if (binary && !readable) notes.push("This file is not text, or is too large to compare by lines.");
  else if (added || removed) return { diff, added, removed, notes };
  if (!notes.length) notes.push(old && current ? "No line has changed." : "An empty file.");
  return { notes, note: binary && sides && pictures(fileDiff, sides) };
}

/** @type {(sides: Sides, kind?: string) => Promise<Details>} */
export async function loadDiff(sides, kind = "file") {
  if (kind === "directory") {
    const usage =
      (await get("usage", { path: sides.to_path ?? sides.path, at: sides.to ?? undefined }).catch(
        allow("not_found"),
      )) ?? (await get("usage", { path: sides.path, at: sides.from }));
    return { note: el("strong", `A whole folder, with ${count(usage.files, "file")} of ${size(usage.bytes)} in all.`) };
  }
  if (kind !== "file") return { note: "A symbolic link." };
  const diff = await get("diff", sides).catch(ifTooLarge);
  return diff ? describeDiff(diff, sides) : { note: TOO_LARGE };
}
