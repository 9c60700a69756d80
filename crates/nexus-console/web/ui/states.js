// What a page shows while it loads, when it has nothing to show, and after an error.

import { ApiError, isKind } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { capitalised, printable } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { h } from "../vendor/core.js";
import { button } from "./parts.js";

export const spinner = () => el("div.loading", { role: "status", "aria-label": "Loading" });

/** @type {(shape: IconName, title: string, text?: string, ...actions: View[]) => import("preact").VNode} */
export const empty = (shape, title, text, ...actions) =>
  el("div.empty", icon(shape), el("strong", title), text && el("p.muted", text), actions);

/** @type {(tone: import("./parts.js").Tone, text: View, ...actions: View[]) => import("preact").VNode} */
export function notice(tone, text, ...actions) {
  const shape = tone === "good" ? "Check" : tone === "info" ? "Info" : "CircleAlert";
  return el(
    `div.notice.${tone}`,
    { role: tone === "bad" ? "alert" : "status" },
    icon(shape),
    el("div.grow", {}, text),
    actions,
  );
}

/** @type {(error: unknown, ...actions: View[]) => import("preact").VNode | null} */
export function problem(error, ...actions) {
  if (!error) return null;
  const facts = Object.entries(error instanceof ApiError ? error.context : {});
  const message = error instanceof Error ? error.message : String(error);
  return notice(
    "bad",
    [
      capitalised(message),
      facts.map(([name, value]) => el("div.small", `${capitalised(name.replaceAll("_", " "))}: ${printable(value)}`)),
    ],
    actions,
  );
}

/** @type {<T>(loaded: import("../lib/load.js").Loaded<T>, view: (data: T) => View) => View[]} */
export function show({ data, error, reload }, view) {
  if (data !== undefined) return [view(data)];
  if (error instanceof ApiError && isKind(error, "permission_denied", "unsupported"))
    return [empty("Ban", "This is not available to you", capitalised(error.message))];
  return [problem(error, button("Try again", reload)) ?? spinner()];
}

/**
 * Returns a component whose module is fetched when it is first shown.
 * @type {<P extends object>(load: () => Promise<(props: P) => View>) => (props: P) => View}
 */
export const lazy = (load) =>
  function Lazy(props) {
    const loaded = useLoad(load, [], { once: true });
    // A browser does not fetch a module again after a failure.
    if (loaded.error)
      return problem(
        "this part of the console could not be loaded",
        button("Reload", () => location.reload()),
      );
    return show(loaded, (Component) => h(Component, props));
  };
