// Loads the difference between two states of a file on a node.

import { allow, fileUrl, get, isKind, isTemporary } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, size } from "../lib/format.js";
import { isImage } from "../preview/content.js";

/** @type {(sides: RequestOf<"get", "diff">, kind?: string) => Promise<import("./review.js").Details>} */
export async function loadDiff(sides, kind = "file") {
  if (kind === "directory") {
    const usage =
      (await get("usage", { path: sides.to_path ?? sides.path, at: sides.to ?? undefined }).catch(
        allow("not_found"),
      )) ?? (await get("usage", { path: sides.path, at: sides.from }));
    return { note: el("strong", `A whole folder, with ${count(usage.files, "file")} of ${size(usage.bytes)} in all.`) };
  }
  if (kind !== "file") return { note: "A symbolic link." };
  const diff = await get("diff", sides).catch((error) => {
    if (!isKind(error, "limit_exceeded") || isTemporary(error)) throw error;
  });
  if (!diff) return { note: "This file is too large to compare." };
  const { binary, old, new: current, ...lines } = diff;
  if (binary) {
    /** @type {(label: string, stat: typeof old, path: string, at?: string | null) => View} */
    const side = (label, stat, path, at) =>
      stat &&
      el(
        "figure",
        el("figcaption", `${label}: ${size(stat.size)}`),
        isImage(path, stat) && el("img", { src: fileUrl(path, { at }), alt: "" }),
      );
    const both = el(
      "div.sides",
      {},
      side("Before", old, sides.path, sides.from),
      side("After", current, sides.to_path ?? sides.path, sides.to),
    );
    return { note: ["This file is not UTF-8 text, or is too large to compare by lines.", both] };
  }
  if (old && current && old.mode !== current.mode)
    return { ...lines, note: `The mode changed from ${old.mode} to ${current.mode}.` };
  if (lines.added || lines.removed) return lines;
  return { note: old && current ? "No line has changed." : "An empty file." };
}
