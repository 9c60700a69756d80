// The small parts from which pages are made.

import { el, icon } from "../lib/dom.js";
import { actorName, ago, moment, printable } from "../lib/format.js";
import { href } from "../lib/router.js";
import { h, useEffect } from "../vendor/core.js";

/** @typedef {"plain" | "good" | "bad" | "warn" | "info"} Tone */
/** @typedef {{icon?: IconName, style?: "primary" | "danger" | "quiet", disabled?: boolean, iconOnly?: boolean}} ButtonOptions */

/** @type {(label: string, target: string | (() => unknown), options?: ButtonOptions) => import("preact").VNode} */
export function button(label, target, { icon: name, style, disabled, iconOnly } = {}) {
  const classes = ["button", style, iconOnly && "square"].filter(Boolean).join(".");
  const named = iconOnly ? { "aria-label": label, title: label } : {};
  const content = [name && icon(name), !iconOnly && label];
  if (typeof target === "string") return el(`a.${classes}`, { ...named, href: target }, content);
  return el(`button.${classes}`, { ...named, type: "button", disabled, onClick: () => target() }, content);
}

/** @type {(text: string, tone?: Tone) => import("preact").VNode} */
export const badge = (text, tone = "plain") => el(`span.badge.${tone}`, text);

/** @param {string | null | undefined} at */
export const time = (at) => at && el("time", { dateTime: at, title: moment(at) }, ago(at));

/** @param {string} text */
export const name = (text) => el("bdi.name", { title: printable(text) }, printable(text));

/** @type {(path: string, query?: Query) => import("preact").VNode} */
export const fileLink = (path, query) => el("a", { href: href("files", path, query) }, name(path));

/**
 * Returns the style that gives an actor the same colour everywhere. It is never red, which marks errors.
 * @param {string} actor
 */
export const colourOf = (actor) => ({
  "--hue": String(60 + [...actorName(actor)].reduce((hue, it) => (hue * 31 + it.charCodeAt(0)) % 283, 0)),
});

/** @param {string} actor */
export function avatar(actor) {
  const shape = actor.startsWith("agent:") ? "Bot" : actor.startsWith("user:") ? "User" : "Users";
  return el("span.avatar", { style: colourOf(actor) }, icon(shape));
}

/** @param {string} actor */
export const who = (actor) => el("span.who", { title: actor }, avatar(actor), el("bdi.name", actorName(actor)));

/** @param {{title: string}} props */
export function Title({ title }) {
  useEffect(() => {
    document.title = `${title} · Nexus`;
  }, [title]);
  return el("h1", name(title));
}

/** @type {(title: string, about: View, ...actions: View[]) => import("preact").VNode} */
export const pageHead = (title, about, ...actions) =>
  el("header.page-head", el("div.grow", h(Title, { title }), el("div.muted", {}, about)), el("div.row", actions));

/** @type {(title: string, content: View, ...actions: View[]) => import("preact").VNode} */
export const card = (title, content, ...actions) =>
  el("section.card", el("header", el("h2.grow", title), actions), content);

/** @type {(label: string, links: ([text: string, address: string, isCurrent: boolean] | false)[]) => import("preact").VNode} */
export const tabs = (label, links) =>
  el(
    "nav.tabs",
    { "aria-label": label },
    links
      .filter((it) => it !== false)
      .map(([text, href, isCurrent]) => el("a", { href, "aria-current": isCurrent && "page" }, text)),
  );

/** @type {(label: string, checked: boolean, set: (checked: boolean) => void) => import("preact").VNode} */
export const checkbox = (label, checked, set) =>
  el("label.choice", el("input", { type: "checkbox", checked, onChange: () => set(!checked) }), label);

/** @type {<T extends string>(legend: string, options: Record<T, string>, chosen: T | undefined, set: (value: T) => void) => import("preact").VNode} */
export const choices = (legend, options, chosen, set) =>
  el(
    "fieldset",
    el("legend", legend),
    /** @type {(keyof typeof options)[]} */ (Object.keys(options)).map((value) =>
      el(
        "label.choice",
        el("input", { type: "radio", name: legend, checked: value === chosen, onChange: () => set(value) }),
        options[value],
      ),
    ),
  );
