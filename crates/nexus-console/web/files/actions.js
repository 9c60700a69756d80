// The buttons that change a file or a folder.

import { apiUrl, fileUrl, newSession, post, request } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { nameOf, parentOf, resolve } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { askToUndo } from "../review/undo.js";
import { ask, report } from "../ui/overlays.js";
import { button } from "../ui/parts.js";
import { pickFiles } from "./dropping.js";

/** @type {(path: string, isFolder: boolean, at?: string) => View} */
export const downloadButton = (path, isFolder, at) =>
  el(
    "a.button",
    isFolder
      ? { href: apiUrl("zip", { path, at }), download: "" }
      : { href: fileUrl(path, { at }), download: nameOf(path) },
    icon("Download"),
    "Download",
  );

/** @param {string} path */
export function moveAndDelete(path) {
  const move = () =>
    ask("Rename or move", {
      fields: { target: { label: "New path", value: path } },
      submit: "Move",
      async action({ target }) {
        const to = resolve(parentOf(path), target.trim());
        await post("rename", { from: path, to, parents: true, replace: "refuse" });
        go(href("files", to));
      },
    });
  const remove = () =>
    ask(`Delete ${nameOf(path)}?`, {
      text: "It stays in the history, from which you can restore it.",
      submit: "Delete",
      isDangerous: true,
      async action() {
        // In an attached store, each file is deleted by a commit of its own.
        const session = newSession("delete");
        await request(fileUrl(path, { recursive: true }), {
          method: "DELETE",
          headers: { "x-nexus-session": session },
        });
        go(href("files", parentOf(path)));
        report(
          `Deleted ${nameOf(path)}.`,
          button("Undo", () => askToUndo({ session, path_prefix: parentOf(path) })),
        );
      },
    });
  return [button("Rename", move), button("Delete", remove, { icon: "Trash2", iconOnly: true })];
}

/** @param {string} folder */
export function addButtons(folder) {
  /** @type {(title: string, create: (path: string) => unknown) => () => void} */
  const named = (title, create) => () =>
    ask(title, {
      fields: { name: { label: "Name" } },
      submit: "Create",
      action: ({ name }) => create(resolve(folder, name.trim())),
    });
  return [
    button(
      "New file",
      named("New file", (path) => go(href("edit", path))),
      { icon: "FilePlus", iconOnly: true },
    ),
    button(
      "New folder",
      named("New folder", (path) => post("mkdir", { path, parents: true })),
      { icon: "FolderPlus", iconOnly: true },
    ),
    button("Upload a folder", () => pickFiles(folder, true), { icon: "FolderUp", iconOnly: true }),
    button("Upload files", () => pickFiles(folder, false), { icon: "Upload" }),
  ];
}
