// The agents that have access.

import { get, post } from "../lib/api.js";
import { useLoad } from "../lib/load.js";
import { canWrite, isAdmin } from "../lib/login.js";
import { keyTable, useKeys } from "../operations/keys.js";
import { POLL, stateBadge } from "../operations/status.js";
import { act } from "../ui/overlays.js";
import { button, card, pageHead, time, who } from "../ui/parts.js";
import { snippet } from "../ui/snippet.js";
import { loadedTable } from "../ui/table.js";
import { askToConnect, mcpUrl } from "./connect.js";

export function AgentsPage() {
  const keys = useKeys((cursor) => (isAdmin() ? get("keys", { cursor }) : get("delegations")), "agent");
  const agents = useLoad(() => get("agents"), [], POLL);
  return [
    pageHead(
      "Agents",
      "Each agent has its own key, which you can revoke at any time.",
      button("Connect an agent", askToConnect, { icon: "Plus", style: "primary" }),
    ),
    snippet("An assistant that can sign in needs only this MCP address", mcpUrl()),
    card("Keys of agents", keyTable(keys, "No agent is connected")),
    !!agents.data?.length &&
      card(
        "Registered agents",
        loadedTable(agents, "", {
          Agent: (it) => who(`agent:${it.name}`),
          Description: (it) => it.description,
          Owner: (it) => it.owner,
          State: (it) => stateBadge(it.state),
          "Last seen": (it) => time(it.seen),
          Actions: ({ name, state }) =>
            canWrite() &&
            button(state === "suspended" ? "Resume" : "Suspend", () =>
              act(() => post("agents/{name}/suspend", { name, lift: state === "suspended" })),
            ),
        }),
      ),
  ];
}
