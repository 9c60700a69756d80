// Builds elements. Strings always become text nodes, because no module parses HTML.

import { h } from "../vendor/core.js";
import * as icons from "../vendor/icons.js";

/** @typedef {import("preact").AllHTMLAttributes<HTMLInputElement> & Record<`data-${string}`, string | undefined>} Attributes */
/** @typedef {import("preact").VNode<any> | string | number | boolean | null | undefined | View[]} Child */

/**
 * Creates an element from a tag with classes, such as `div.card.wide`.
 * @param {string} selector
 * @param {Attributes | Child} [first] The attributes, or the first child.
 * @param {View[]} children
 */
export function el(selector, first, ...children) {
  const [tag, ...classes] = selector.split(".");
  const isAttributes = first?.constructor === Object;
  const attributes = { class: classes.join(" ") || undefined, ...(isAttributes && Object(first)) };
  return h(tag, attributes, isAttributes ? null : first, ...children);
}

/** @param {IconName} name */
export function icon(name) {
  // biome-ignore lint/performance/noDynamicNamespaceImportAccess: the bundle has only the icons in use.
  const shapes = icons[name].map(([tag, attributes]) => h(tag, attributes));
  return h("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": true }, shapes);
}
