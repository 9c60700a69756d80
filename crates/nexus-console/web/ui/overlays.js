// Dialogs, and the messages that report the outcome of an action.

import { el } from "../lib/dom.js";
import { refresh } from "../lib/load.js";
import { route } from "../lib/router.js";
import { Store, useStore } from "../lib/store.js";
import { h, useLayoutEffect, useRef } from "../vendor/core.js";
import { form } from "./form.js";
import { button } from "./parts.js";
import { notice, problem } from "./states.js";

const MESSAGE_MS = 12_000;
/** A message with a button stays longer, because it takes a while to reach by keyboard. */
const OFFER_MS = 60_000;
const dialog = new Store(/** @type {{title: string, content: View} | undefined} */ (undefined));
const message = new Store(/** @type {View} */ (undefined));
const dismiss = () => button("Dismiss", () => message.set(undefined), { icon: "X", iconOnly: true, style: "quiet" });

/** @type {(title: string, ...content: View[]) => void} */
export const openDialog = (title, ...content) => dialog.set({ title, content });
export const closeDialog = () => dialog.set(undefined);
export const isDialogOpen = () => dialog.value !== undefined;
route.subscribe(closeDialog);

/** @type {(text: string, ...actions: View[]) => void} */
export function report(text, ...actions) {
  const shown = notice("good", text, actions, dismiss());
  message.set(shown);
  setTimeout(() => message.value === shown && message.set(undefined), actions.some(Boolean) ? OFFER_MS : MESSAGE_MS);
}

/**
 * Shows a message until it is dismissed or replaced.
 * @type {(tone: import("./parts.js").Tone, text: View, ...actions: View[]) => void}
 */
export const announce = (tone, text, ...actions) => message.set(notice(tone, text, actions, dismiss()));

/**
 * Runs an action that needs no dialog, and reports its outcome.
 * @type {(action: () => Promise<unknown>, done?: string) => Promise<void>}
 */
export async function act(action, done) {
  try {
    await action();
    if (done) report(done);
  } catch (error) {
    message.set(problem(error, dismiss()));
  }
  refresh();
}

/**
 * Returns a form that closes its dialog after its action, unless the action has opened another.
 * @type {typeof form}
 */
export const dialogForm = (props) =>
  form({
    ...props,
    beside: button("Cancel", closeDialog),
    async action(values) {
      const own = dialog.value;
      await props.action(values);
      if (dialog.value === own) closeDialog();
      refresh();
    },
  });

/** @type {<F extends Record<string, import("./form.js").Field>>(title: string, props: import("./form.js").FormProps<F> & {text?: string}) => void} */
export const ask = (title, props) => openDialog(title, props.text && el("p.muted", props.text), dialogForm(props));

/** @type {(submit: string, what: string, text: string, action: () => Promise<unknown>) => import("preact").VNode} */
export const confirmButton = (submit, what, text, action) =>
  button(submit, () => ask(`${submit} ${what}?`, { text, submit, isDangerous: true, action }));

/** @param {{title: string, onClose: () => void, children?: View}} props */
export function Dialog({ title, onClose, children }) {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const element = ref.current;
    element?.showModal();
    // Closing returns the focus to where it was.
    return () => element?.close();
  }, []);
  return h(
    "dialog",
    { ref, onCancel: onClose, "aria-label": title },
    el("div.stack", el("h2", title), children),
    button("Close", onClose, { icon: "X", iconOnly: true, style: "quiet" }),
  );
}

export function Overlays() {
  const shown = useStore(dialog);
  return [
    shown && h(Dialog, { title: shown.title, key: shown.title, onClose: closeDialog }, shown.content),
    el("div.message", { "aria-live": "polite" }, useStore(message)),
  ];
}
