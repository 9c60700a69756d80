// Text that a person copies elsewhere.

import { el } from "../lib/dom.js";
import { h, useRef, useState } from "../vendor/core.js";
import { openDialog } from "./overlays.js";
import { button } from "./parts.js";

/** @param {{label: string, text: string}} props */
function Snippet({ label, text }) {
  const [isCopied, setCopied] = useState(false);
  const ref = useRef(/** @type {HTMLPreElement | null} */ (null));
  const copy = () => {
    // `navigator.clipboard` exists only with TLS or on loopback.
    if (ref.current) getSelection()?.selectAllChildren(ref.current);
    setCopied(document.execCommand("copy"));
  };
  return el(
    "figure.snippet",
    { "aria-label": label },
    el(
      "figcaption.row",
      el("span.grow", label),
      button(isCopied ? "Copied" : "Copy", copy, { icon: isCopied ? "Check" : "Copy", style: "quiet" }),
    ),
    h("pre", { ref }, text),
  );
}

/** @type {(label: string, text: string) => import("preact").VNode<any>} */
export const snippet = (label, text) => h(Snippet, { label, text });

/** @type {(title: string, snippets: Record<string, string>, ...more: View[]) => void} */
export const showSecret = (title, snippets, ...more) =>
  openDialog(
    title,
    el("p.muted", "Copy this now. It cannot be shown again."),
    Object.entries(snippets).map(([label, text]) => snippet(label, text)),
    more,
  );
