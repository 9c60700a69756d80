// Webhooks and their deliveries.

import { del, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad, usePages } from "../lib/load.js";
import { here } from "../lib/router.js";
import { act, ask, confirmButton } from "../ui/overlays.js";
import { button, card, fileLink, pageHead, time } from "../ui/parts.js";
import { showSecret } from "../ui/snippet.js";
import { loadedTable } from "../ui/table.js";
import { h } from "../vendor/core.js";
import { POLL, stateBadge } from "./status.js";

const askForWebhook = () =>
  ask("Add a webhook", {
    submit: "Add",
    fields: { name: { label: "Name" }, url: { label: "URL" }, pattern: { label: "Paths", value: "/**" } },
    async action({ pattern, ...fields }) {
      const { secret } = await post("webhooks", { ...fields, paths: [pattern] });
      showSecret("The webhook is ready", { "Signing secret": secret ?? "" });
    },
  });

/** @param {{name: string}} props */
function Deliveries({ name }) {
  const deliveries = usePages(
    (cursor) => get("webhooks/{name}/deliveries", { name, cursor, limit: 50 }),
    (page) => page.deliveries,
    [name],
    POLL,
  );
  return card(
    `Deliveries of ${name}`,
    loadedTable(deliveries, "No deliveries", {
      Event: (it) => it.kind,
      Path: (it) => fileLink(it.path),
      State: (it) => stateBadge(it.state),
      Attempts: (it) => it.attempts.length,
      "Last response": (it) => [it.attempts.at(-1)?.status, el("p.small.muted", it.attempts.at(-1)?.answer)],
      Sent: (it) => time(it.attempts.at(-1)?.time),
      "Next attempt": (it) => time(it.next),
    }),
    button("Send the dead ones again", () =>
      act(() => post("webhooks/{name}/replay", { name, dead: true }), "They will be sent again."),
    ),
  );
}

/** @param {PageProps} props */
export function WebhooksPage({ query }) {
  const webhooks = useLoad(() => get("webhooks"), [], POLL);
  const shown = webhooks.data?.find((it) => it.name === query.name) ?? webhooks.data?.[0];
  return [
    pageHead(
      "Webhooks",
      "Changes that are sent to other services.",
      button("Add a webhook", askForWebhook, { icon: "Plus", style: "primary" }),
    ),
    el(
      "div.card",
      loadedTable(webhooks, "No webhooks", {
        Name: ({ name }) => el("a", { href: here({ name }) }, name),
        URL: (it) => it.url,
        Paths: (it) => it.paths.join(", ") || "All",
        State: (it) => stateBadge(it.problem ? "halted" : it.retrying ? "retrying" : "active", it.problem),
        Actions: ({ name }) =>
          confirmButton("Remove", name, "Its waiting deliveries will not be sent.", () =>
            del("webhooks/{name}", { name }),
          ),
      }),
    ),
    shown && h(Deliveries, { name: shown.name }),
  ];
}
