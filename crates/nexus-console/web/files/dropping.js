// Collects the files that a person drops on the page or picks in a dialog.

import { resolve } from "../lib/paths.js";
import { act } from "../ui/overlays.js";
import { useLayoutEffect, useState } from "../vendor/core.js";
import { upload } from "./uploads.js";

/** @type {(entry: FileSystemEntry, parent: string) => Promise<import("./sending.js").Item[]>} */
async function walk(entry, parent) {
  const path = resolve(parent, entry.name);
  if (entry.isFile)
    return [
      { path, file: await new Promise((done, fail) => /** @type {FileSystemFileEntry} */ (entry).file(done, fail)) },
    ];
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  const found = [];
  // A browser returns the entries of a folder in batches.
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((done, fail) => reader.readEntries(done, fail));
    if (!batch.length) return found.length ? found.flat() : [{ path }];
    found.push(...(await Promise.all(batch.map((child) => walk(child, path)))));
  }
}

/**
 * Uploads what is dropped on the window into `folder`, or into the folder on whose name it lands.
 * Returns whether files are being dragged over it.
 * @param {string | false} folder
 */
export function useDrop(folder) {
  const [isOver, setOver] = useState(false);
  useLayoutEffect(() => {
    const ended = new AbortController();
    /** @param {DragEvent} event */
    const listener = (event) => {
      if (!folder || !event.dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      setOver(event.type === "dragover");
      if (event.type !== "drop") return;
      const entries = [...event.dataTransfer.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
      const row = event.target instanceof Element ? event.target.closest("[data-folder]") : null;
      const target = row?.getAttribute("data-folder") ?? folder;
      act(async () => upload((await Promise.all(entries.map((entry) => walk(entry, target)))).flat()));
    };
    for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"]))
      addEventListener(type, listener, { signal: ended.signal });
    return () => ended.abort();
  }, [folder]);
  return isOver;
}

/** @type {(folder: string, webkitdirectory: boolean) => void} */
export function pickFiles(folder, webkitdirectory) {
  const input = Object.assign(document.createElement("input"), { type: "file", multiple: true, webkitdirectory });
  input.onchange = () =>
    upload(
      [...(input.files ?? [])].map((file) => ({ file, path: resolve(folder, file.webkitRelativePath || file.name) })),
    );
  input.click();
}
