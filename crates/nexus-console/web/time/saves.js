// The saves of a file, whichever way its programs wrote them.

import { get, isKind } from "../lib/api.js";
import { size } from "../lib/format.js";
import { usePages } from "../lib/load.js";
import { href } from "../lib/router.js";
import { badge, button, card, name, time, who } from "../ui/parts.js";
import { loadedTable } from "../ui/table.js";

const PAGE = 5;
const LATER_PAGE = 100;

/** @type {(path: string, cursor?: string) => Promise<{saves: Api["Save"][], next?: string}>} */
async function loadPage(path, cursor) {
  const length = cursor ? LATER_PAGE : PAGE;
  const saves = await get("saves", { path, limit: length + 1, before: cursor ? Number(cursor) : undefined });
  return { saves: saves.slice(0, length), next: saves.length > length ? `${saves[length - 1].revision}` : undefined };
}

/** @param {{path: string}} props */
export function Saves({ path }) {
  const saves = usePages(
    (cursor) => loadPage(path, cursor),
    (page) => page.saves,
    [path],
    { watch: path },
  );
  // The page can show the past of a path that has no file now.
  if (isKind(saves.error, "not_found", "wrong_type")) return null;
  return card(
    "Saves",
    loadedTable(saves, "No save is known", {
      By: (it) => who(it.author),
      When: (it) => time(it.created),
      Program: (it) => it.program && name(it.program),
      Size: (it) => size(it.size),
      Actions: (it) =>
        it.current ? badge("Current", "good") : it.path && button("Show", href("files", it.path, { at: it.revision })),
    }),
  );
}
