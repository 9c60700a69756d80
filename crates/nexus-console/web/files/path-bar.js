// The path of a page, as links to its folders or as a field to type in.

import { el } from "../lib/dom.js";
import { resolve } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { button, name } from "../ui/parts.js";
import { useLayoutEffect, useRef, useState } from "../vendor/core.js";

/** @param {{page: string, path: string, query?: Query}} props */
export function PathBar({ page, path, query }) {
  const [isTyping, setTyping] = useState(false);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useLayoutEffect(() => {
    input.current?.focus();
    input.current?.select();
  }, [isTyping]);
  if (isTyping) {
    return el("input.path-bar", {
      ref: input,
      "aria-label": "Path",
      defaultValue: path,
      spellcheck: false,
      onBlur: () => setTyping(false),
      onKeyDown({ key, isComposing, currentTarget }) {
        if (isComposing || (key !== "Enter" && key !== "Escape")) return;
        if (key === "Enter") go(href(page, resolve(path, currentTarget.value.trim()), query));
        setTyping(false);
      },
    });
  }
  const names = path.split("/").filter(Boolean);
  return el(
    "nav.path-bar",
    { "aria-label": "Folders of the path" },
    el("a", { href: href(page, "/", query) }, "All files"),
    names.map((it, index) => [
      "/",
      el("a", { href: href(page, `/${names.slice(0, index + 1).join("/")}`, query) }, name(it)),
    ]),
    button("Type a path", () => setTyping(true), { icon: "Pencil", iconOnly: true, style: "quiet" }),
  );
}
