// The requests that the node has refused.

import { get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { go, here } from "../lib/router.js";
import { form } from "../ui/form.js";
import { pageHead, time, who } from "../ui/parts.js";
import { loadedTable } from "../ui/table.js";
import { POLL } from "./status.js";

const SHOWN_MAX = 200;

/** @param {PageProps} props */
export function RefusalsPage({ query: { actor } }) {
  const refusals = useLoad(() => get("refusals", { actor, limit: SHOWN_MAX }), [actor], POLL);
  return [
    pageHead("Refusals", `The latest ${SHOWN_MAX} requests that lacked a valid key or a permission.`),
    form({
      isInline: true,
      submit: "Filter",
      action: (fields) => go(here(fields)),
      fields: { actor: { label: "User or agent", value: actor, optional: true, placeholder: "agent:coder" } },
    }),
    el(
      "div.card",
      loadedTable(refusals, "Nothing was refused", {
        When: (it) => time(it.time),
        Who: (it) => (it.actor ? who(it.actor) : "Unknown"),
        Operation: (it) => el("code", it.operation),
        Reason: (it) => it.reason,
      }),
    ),
  ];
}
