// Forms that are described by their fields.

import { el } from "../lib/dom.js";
import { DAY_MS, now } from "../lib/format.js";
import { useAction } from "../lib/load.js";
import { h, useId } from "../vendor/core.js";
import { problem } from "./states.js";

/**
 * @typedef {object} Field
 * @property {string} label
 * @property {string | null} [value]
 * @property {"text" | "password" | "number" | "search" | "lines"} [type]
 * @property {Record<string, string>} [options] The labels of the allowed values.
 * @property {string[]} [suggestions]
 * @property {string} [hint]
 * @property {string} [placeholder]
 * @property {string} [autocomplete]
 * @property {boolean} [optional]
 */

/**
 * @template {Record<string, Field>} F
 * @typedef {{[K in keyof F]: F[K] extends {options: infer O} ? keyof O & string : string}} Values
 */

/**
 * @template {Record<string, Field>} F
 * @typedef {{fields?: F, submit: string, isDangerous?: boolean, isInline?: boolean, beside?: View, action: (values: Values<F>) => unknown}} FormProps
 */

export const EXPIRY = {
  label: "Expires",
  value: "30d",
  options: { "1d": "In a day", "7d": "In a week", "30d": "In 30 days", "365d": "In a year", never: "Never" },
};

/** @param {string} chosen A value of `EXPIRY`. */
export const expiryTime = (chosen) =>
  chosen === "never" ? undefined : new Date(now() + Number.parseInt(chosen, 10) * DAY_MS).toISOString();

/** @param {Field & {name: string}} props */
function Input({ name, label, value, type, options, suggestions, hint, placeholder, autocomplete = "off", optional }) {
  const id = useId();
  const common = { id, name, required: !optional, "aria-describedby": hint && `${id}-hint` };
  const text = {
    ...common,
    defaultValue: value ?? "",
    placeholder,
    autocomplete,
    autocapitalize: /** @type {const} */ ("off"),
    spellcheck: false,
  };
  return el(
    "div.field",
    el("label", { for: id }, label),
    options
      ? el(
          "select",
          common,
          Object.entries(options).map(([option, text]) =>
            h("option", { value: option, selected: option === value }, text),
          ),
        )
      : type === "lines"
        ? el("textarea", { ...text, rows: 5 })
        : el("input", { ...text, type, step: "any", min: 0, list: suggestions && `${id}-list` }),
    suggestions &&
      el(
        "datalist",
        { id: `${id}-list` },
        suggestions.map((value) => el("option", { value })),
      ),
    hint && el("span.small.muted", { id: `${id}-hint` }, hint),
  );
}

/** @param {FormProps<any>} props */
function Form({ fields = {}, submit, isDangerous, isInline, beside, action }) {
  const { isBusy, error, run } = useAction();
  /** @param {Event} event */
  const onSubmit = (event) => {
    event.preventDefault();
    const values = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
    run(() => action(Object.fromEntries(values.map(([name, value]) => [name, String(value)]))));
  };
  return el(
    isInline ? "form.inline" : "form.stack",
    { onSubmit },
    Object.entries(fields).map(([name, field]) => h(Input, { ...field, name, key: `${name} ${field.value}` })),
    problem(error),
    el(
      "div.row.end",
      {},
      beside,
      el(`button.button.${isDangerous ? "danger" : "primary"}`, { "aria-busy": isBusy }, submit),
    ),
  );
}

/**
 * What the person has typed stays in the form if `action` fails.
 * @type {<F extends Record<string, Field>>(props: FormProps<F>) => import("preact").VNode<any>}
 */
export const form = (props) => h(Form, /** @type {FormProps<any>} */ (props));
