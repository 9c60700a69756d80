// The editor. Saving merges with what others wrote meanwhile, and unsaved text outlives the page.

import { allow, fileUrl, get, isKind, post, request } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { size } from "../lib/format.js";
import { useAction, useLoad } from "../lib/load.js";
import { storageKey } from "../lib/login.js";
import { nameOf } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { spliced, spliceOf } from "../lib/splice.js";
import { Code } from "../preview/code.js";
import { readText, TEXT_BYTES_MAX } from "../preview/content.js";
import { conflictsIn, resolver } from "../review/conflicts.js";
import { confirmButton, report } from "../ui/overlays.js";
import { badge, button, name, pageHead } from "../ui/parts.js";
import { notice, problem, show } from "../ui/states.js";
import { h, useState } from "../vendor/core.js";

/**
 * `base` and `etag` belong to the version from which `text` was made. A new file has no etag.
 * @typedef {{text: string, base: string, etag?: string, markerLength?: number}} Draft
 */

/** @type {Map<string, Draft>} */
const drafts = new Map();
const unsaved = () => [...drafts].filter(([, draft]) => draft.text !== draft.base);

/** The storage holds about 5 MB, so a text is stored as its difference from the base. */
function storeDrafts() {
  for (const path of drafts.keys()) sessionStorage.removeItem(storageKey("draft", path));
  for (const [path, draft] of unsaved())
    sessionStorage.setItem(
      storageKey("draft", path),
      JSON.stringify({ ...draft, text: spliceOf(draft.base, draft.text) }),
    );
}

document.addEventListener("visibilitychange", storeDrafts);
addEventListener("beforeunload", (event) => {
  // The storage is small, and ends with the tab.
  if (unsaved().length) event.preventDefault();
});

/** @type {(path: string) => Promise<Draft>} */
async function readCurrent(path) {
  const file = await readText(path).catch(allow("not_found"));
  if (!file) return { text: "", base: "" };
  const { text = "", isExact, etag } = file;
  if (!isExact)
    throw new Error(
      `only UTF-8 text of up to ${size(TEXT_BYTES_MAX)} can be edited here; download the file to edit it`,
    );
  return { text, base: text, etag };
}

/** @param {string} path */
async function open(path) {
  const stored = JSON.parse(sessionStorage.getItem(storageKey("draft", path)) ?? "null");
  /** @type {Draft | null} */
  const earlier = drafts.get(path) ?? (stored && { ...stored, text: spliced(stored.base, stored.text) });
  const draft = earlier && earlier.text !== earlier.base ? earlier : await readCurrent(path);
  drafts.set(path, draft);
  return draft;
}

/**
 * Saves the draft unless it conflicts with the file, in which case the draft gets conflict markers.
 * @type {(path: string, draft: Draft) => Promise<void>}
 */
async function save(path, draft) {
  for (let hasMerged = false; ; hasMerged = true) {
    const { text, base, etag } = draft;
    const headers = Object.fromEntries([etag ? ["if-match", `"${etag}"`] : ["if-none-match", "*"]]);
    let current;
    try {
      const { stat } = await (
        await request(fileUrl(path, { parents: true }), { method: "PUT", body: text, headers })
      ).json();
      Object.assign(draft, { base: text, etag: stat.etag, markerLength: 0 });
      return report(hasMerged ? "Saved, and merged with the changes of others." : "Saved.");
    } catch (error) {
      current = isKind(error, "conflict", "already_exists", "not_found") && (await readCurrent(path));
      if (!current || current.etag === etag) throw error;
    }
    if (!current.etag) {
      draft.etag = undefined;
      throw new Error("the file was moved or deleted, or is no longer shared with you; save again to create it anew");
    }
    const merged = await post("merge/texts", { base, ours: text, theirs: current.text });
    // The result lacks anything that the person has typed meanwhile.
    if (draft.text !== text) continue;
    Object.assign(draft, current, { text: merged.text, markerLength: merged.conflicts && merged.marker_length });
    if (merged.conflicts) return;
  }
}

/** @param {{path: string, draft: Draft}} props */
function Editor({ path, draft }) {
  const [, render] = useState({});
  const { run, isBusy, error } = useAction();
  const latest = useLoad(() => get("stat", { path }), [path, draft.etag], { watch: path });
  const onChange = (/** @type {string} */ text) => {
    draft.text = text;
    render({});
  };
  const conflicts = conflictsIn(draft.text, draft.markerLength);
  const onSubmit = () => conflicts.length || run(() => save(path, draft));
  const discard = async () => {
    draft.text = draft.base;
    go(href("files", path));
  };
  return [
    pageHead(
      `Edit ${nameOf(path)}`,
      name(path),
      draft.text === draft.base
        ? button("Close", href("files", path))
        : [
            badge("Not saved", "warn"),
            confirmButton("Discard", "your changes", "The text that you have not saved will be lost.", discard),
          ],
      button("Save", onSubmit, { style: "primary", disabled: conflicts.length > 0 }),
    ),
    problem(error),
    !!error && el("p.muted", "Nothing was lost: your text stays in this tab until you save or discard it."),
    !isBusy &&
      latest.data &&
      latest.data.etag !== draft.etag &&
      notice("info", "Somebody else has changed this file. Saving merges their changes with yours."),
    resolver(draft.text, conflicts, ["Yours", "Theirs"], onChange),
    el(
      "div.card.pane.editor",
      h(Code, { path, text: draft.text, version: draft.etag, label: "Content", onChange, onSubmit }),
    ),
  ];
}

/** @param {PageProps} props */
export function EditPage({ path }) {
  return show(
    useLoad(() => open(path), [path], { once: true }),
    (draft) => h(Editor, { path, draft }),
  );
}
