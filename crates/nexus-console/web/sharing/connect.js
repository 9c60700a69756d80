// Gives an agent a key, and shows the configuration that uses it.

import { post } from "../lib/api.js";
import { canWrite, home, identity, isAdmin } from "../lib/login.js";
import { resolve } from "../lib/paths.js";
import { NODE_URL } from "../lib/router.js";
import { EXPIRY, expiryTime } from "../ui/form.js";
import { ask } from "../ui/overlays.js";
import { time } from "../ui/parts.js";
import { showSecret } from "../ui/snippet.js";
import { notice } from "../ui/states.js";

export const PROPOSE = { propose: "Propose changes" };

/**
 * A key that proposes is a read-only key with one more attribute.
 * @type {(choice: Api["Key"]["rights"] | "propose") => {rights: Api["Key"]["rights"], propose?: boolean}}
 */
export const rightsOf = (choice) =>
  choice === "propose" ? { rights: "read-only", propose: true } : { rights: choice };

/** Returns the URL at which an assistant connects to the login's zone with OAuth. */
export const mcpUrl = () => `${NODE_URL}${identity.value?.zone === "root" ? "" : `/zone:${identity.value?.zone}`}/mcp`;

/** @type {(agent: string, key: Api["NewKey"]) => void} */
function showConfiguration(agent, { key, secret }) {
  const url = `${NODE_URL}/mcp`;
  const nexus = { type: "http", url, headers: { Authorization: `Bearer ${secret}` } };
  showSecret(
    `${agent} can connect now`,
    {
      "Claude Code": `claude mcp add --transport http nexus '${url}' --header 'Authorization: Bearer ${secret}'`,
      "Cursor and other MCP clients": JSON.stringify({ mcpServers: { nexus } }, null, 2),
      "Command line": `export NEXUS_URL='${NODE_URL}'\nexport NEXUS_API_KEY=${secret}`,
    },
    key.expires && notice("info", ["The key expires ", time(key.expires), "."]),
  );
}

export const askToConnect = () =>
  ask("Connect an agent", {
    text: isAdmin()
      ? "The agent gets its own key, so each of its changes can be traced and undone."
      : "The agent acts for you, with at most your rights, for at most 12 hours. An administrator can create a key that lasts longer.",
    submit: "Create key",
    fields: {
      name: { label: "Name", placeholder: "coder" },
      folder: { label: "Folder", value: home(), hint: "The agent sees nothing outside this folder." },
      rights: {
        label: "Access",
        options: { ...(canWrite() && { "read-write": "Read and write", ...PROPOSE }), "read-only": "Read only" },
        hint: canWrite() ? "Proposed changes wait in the inbox until a person accepts them." : undefined,
      },
      expiry: /** @type {import("../ui/form.js").Field} */ (
        isAdmin() ? EXPIRY : { label: "Expires", options: { "1d": "Within 12 hours" } }
      ),
    },
    async action({ name, folder, rights, expiry }) {
      const [agent, path, expires] = [name.trim(), resolve("/", folder.trim()), expiryTime(expiry)];
      if (isAdmin() || !expires)
        return showConfiguration(
          agent,
          await post("keys", {
            id: agent,
            name: agent,
            kind: "agent",
            ...rightsOf(rights),
            expires,
            prefix: path === "/" ? undefined : path,
          }),
        );
      showConfiguration(agent, await post("delegations", { agent, path, ...rightsOf(rights), until: expires }));
    },
  });
