// API keys.

import { del, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { now } from "../lib/format.js";
import { usePages } from "../lib/load.js";
import { identity } from "../lib/login.js";
import { href } from "../lib/router.js";
import { PROPOSE, rightsOf } from "../sharing/connect.js";
import { EXPIRY, expiryTime } from "../ui/form.js";
import { ask, confirmButton } from "../ui/overlays.js";
import { button, fileLink, pageHead, time, who } from "../ui/parts.js";
import { showSecret } from "../ui/snippet.js";
import { loadedTable } from "../ui/table.js";
import { stateBadge } from "./status.js";

export const RIGHTS = {
  label: "Rights",
  options: { "read-write": "Read and write", "read-only": "Read only", admin: "Administrator" },
};

const askForKey = () =>
  ask("Create a key", {
    submit: "Create key",
    fields: {
      id: { label: "For", hint: "The name that the history will show." },
      kind: { label: "Kind", options: { user: "A person", agent: "An agent" } },
      name: { label: "Purpose", placeholder: "laptop" },
      rights: { ...RIGHTS, options: { ...RIGHTS.options, ...PROPOSE } },
      prefix: { label: "Only in the folder (optional)", optional: true },
      expiry: EXPIRY,
    },
    async action({ id, rights, prefix, expiry, ...fields }) {
      const { secret } = await post("keys", {
        ...fields,
        ...rightsOf(rights),
        id: id.trim(),
        prefix: prefix.trim() || undefined,
        expires: expiryTime(expiry),
      });
      showSecret("The key is ready", { Key: secret });
    },
  });

/** @typedef {Api["Key"] & {proposes: boolean}} Key */

/** @type {(load: (cursor?: string) => Promise<Api["KeyPage"]>, kind?: string) => import("../lib/load.js").Paged<Key>} */
export const useKeys = (load, kind) =>
  usePages(
    async (cursor) => ({ ...(await load(cursor)), proposing: (await get("proposing-keys")).key_ids }),
    ({ keys, proposing }) =>
      keys.filter((it) => !kind || it.kind === kind).map((it) => ({ ...it, proposes: proposing.includes(it.key_id) })),
    [],
  );

/** @type {(keys: import("../lib/load.js").Paged<Key>, ifEmpty: string) => View[]} */
export const keyTable = (keys, ifEmpty) =>
  loadedTable(keys, ifEmpty, {
    For: (it) => el("a", { href: href("", "", { actor: `${it.kind}:${it.id}` }) }, who(`${it.kind}:${it.id}`)),
    Key: (it) => [it.name, el("p.small.muted.mono", it.key_id)],
    Rights: (it) => (it.proposes ? PROPOSE.propose : RIGHTS.options[it.rights]),
    Folders: (it) =>
      it.prefix ? [it.prefix, ...(it.other_prefixes ?? [])].map((path) => el("p", fileLink(path))) : "All",
    State: (it) =>
      stateBadge(it.revoked ? "revoked" : it.expires && Date.parse(it.expires) < now() ? "expired" : "active"),
    Expires: (it) => time(it.expires) ?? "Never",
    Actions({ key_id, id, revoked }) {
      const effect =
        key_id === identity.value?.key_id
          ? "You are signed in with this key, and will be signed out."
          : "It stops working at once. This cannot be undone.";
      return !revoked && confirmButton("Revoke", `this key of ${id}`, effect, () => del("keys/{key_id}", { key_id }));
    },
  });

export function KeysPage() {
  const keys = useKeys((cursor) => get("keys", { cursor }));
  return [
    pageHead(
      "Keys",
      "Every request is made with a key, which names its author.",
      button("Create a key", askForKey, { icon: "Plus", style: "primary" }),
    ),
    el("div.card", keyTable(keys, "No keys")),
  ];
}
