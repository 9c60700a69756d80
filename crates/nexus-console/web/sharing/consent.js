// The OAuth consent page, on which a person gives an assistant access to a folder.

import { allow, get, hasLoginEnded, requestJson } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { printable } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { canWrite, home, identity, signOut } from "../lib/login.js";
import { parentOf, resolve } from "../lib/paths.js";
import { ZONE_PREFIX } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { SignIn } from "../shell/sign-in.js";
import { EXPIRY, expiryTime, form } from "../ui/form.js";
import { button } from "../ui/parts.js";
import { notice, problem, show } from "../ui/states.js";
import { h, useState } from "../vendor/core.js";
import { mcpUrl, PROPOSE, rightsOf } from "./connect.js";

/**
 * The node's description of the request. `return_to` tells the client that it was refused.
 * `client_host` has published the client's description, unless the client has registered itself.
 * @typedef {{client_name: string, client_host?: string, is_document_unreachable?: boolean, zone: string,
 *   may_write: boolean, return_to: string}} Authorization
 */

const { never: _, ...LIFETIMES } = EXPIRY.options;

/** @param {"authorize" | "consent"} route */
async function describe(route) {
  const url = `${ZONE_PREFIX}/oauth/${route}${location.search}`;
  const body = await (await fetch(url, { headers: { accept: "application/json" } })).json();
  if (body.error?.message) throw new Error(body.error.message);
  return body;
}

/**
 * The node fetches a client's metadata document only for a person who has signed in to its zone.
 * @param {string | undefined} zone The zone of the login.
 * @returns {Promise<Authorization | {zone: string, needs_login: true} | {error_description: string, return_to?: string}>}
 */
async function loadRequest(zone) {
  const request = await describe("authorize");
  return request.needs_login && request.zone === zone ? describe("consent") : request;
}

/**
 * Returns where the browser takes the code. A program's own scheme is shown, because it selects the program.
 * @param {string} address
 */
function destination(address) {
  const { protocol, hostname } = new URL(address);
  if (protocol === "http:" || protocol === "https:")
    return { isLocal: protocol === "http:", isProgram: false, shown: hostname };
  return { isLocal: true, isProgram: true, shown: hostname ? `${protocol}//${hostname}` : protocol };
}

export function Consent() {
  const [login, hasEnded] = [useStore(identity), useStore(hasLoginEnded)];
  const [returnTo, setReturnTo] = useState("");
  const zone = hasEnded ? undefined : login?.zone;
  const loaded = useLoad(() => loadRequest(zone), [zone], { once: true });
  /** @param {string} address */
  const leave = (address) => {
    // This page stays open, and the browser may need another click to start the program.
    if (destination(address).isProgram) setReturnTo(address);
    location.replace(address);
  };
  if (returnTo)
    return [
      el("p", "Your choice was sent to the assistant. You can close this tab once it has opened."),
      button(`Open ${destination(returnTo).shown}`, returnTo),
    ];
  return show(loaded, (request) => {
    if ("error_description" in request)
      return [
        problem(request.error_description),
        request.return_to && button(`Return to ${destination(request.return_to).shown}`, request.return_to),
      ];
    if (!login || hasEnded) return [el("p", "Sign in to choose what the assistant may use."), h(SignIn, {})];
    const obstacle = obstacleFor(login, request);
    return [
      obstacle
        ? notice("warn", obstacle)
        : "client_name" in request && [introduction(request), h(Choice, { request, leave })],
      el(
        "div.row",
        el("span.grow.small.muted", `Signed in as ${login.id}`, login.zone !== "root" && ` in ${login.zone}`),
        button("Sign out", signOut, { style: "quiet" }),
      ),
    ];
  });
}

/** @type {(login: Api["Identity"], request: {zone: string}) => string | undefined} */
function obstacleFor(login, { zone }) {
  if (login.zone !== zone)
    return `Your files are in the zone ${login.zone}. Give the assistant this address instead: ${mcpUrl()}`;
  if (zone !== "root" && login.id.endsWith("@root"))
    return `An administrator of the root zone cannot delegate here. Sign out, and sign in with an account or key of the zone ${zone}.`;
}

/**
 * The client chooses its own name, so only hosts identify it.
 * @param {Authorization} request
 */
function introduction({ client_name, client_host, is_document_unreachable, return_to }) {
  const { isLocal, shown } = destination(return_to);
  return el(
    "div.stack",
    el(
      "p",
      el("strong", el("bdi", printable(client_name))),
      " asks to use your files. Its changes are recorded and can be undone, and you can revoke its access under Agents.",
    ),
    notice("warn", [
      is_document_unreachable && "Nexus could not fetch the description of this assistant. ",
      client_host && ["The name above comes from ", el("strong", client_host), ". "],
      isLocal ? "Access goes to a program on this computer, at " : "Access goes to ",
      el("strong", shown),
      client_host && isLocal ? ". Any program here could use that name." : ". Nexus cannot verify the name above.",
      " Continue only if you have just started this connection yourself.",
    ]),
  );
}

/**
 * The name includes the host, so that a hosted client cannot pass for another one.
 * @param {Authorization} request
 */
function agentName({ client_name, return_to }) {
  const words = client_name.toLowerCase().match(/[a-z0-9]+/g) ?? ["assistant"];
  const { isProgram, shown } = destination(return_to);
  return `${words.join("-")}@${isProgram ? "localhost" : shown}`;
}

/** @param {{request: Authorization, leave: (address: string) => void}} props */
function Choice({ request, leave }) {
  const [parent, setParent] = useState(home());
  const listing = useLoad(() => get("list", { path: parent, limit: 1000 }), [parent]);
  const folders = listing.data?.entries.filter((it) => it.kind === "directory").map((it) => it.path) ?? [];
  /** @param {Event} event */
  const onInput = ({ target }) => {
    if (target instanceof HTMLInputElement && target.name === "folder")
      setParent(resolve("/", parentOf(`/${target.value}`)));
  };
  const choice = form({
    submit: "Allow",
    beside: button("Deny", () => leave(request.return_to)),
    fields: {
      // The field starts empty, so that no single click gives access.
      folder: {
        label: "Folder",
        placeholder: "Choose or type a folder",
        suggestions: [parent, ...folders],
        hint: `The assistant sees nothing outside this folder. Use ${home()} for all your files.`,
      },
      rights: {
        label: "Access",
        options: {
          "read-only": "Read only",
          ...(request.may_write && canWrite() && { ...PROPOSE, "read-write": "Read and write" }),
        },
      },
      expiry: { ...EXPIRY, options: LIFETIMES },
      agent: {
        label: "Name in the history",
        value: agentName(request),
        hint: "Your agents with the same name share their memories.",
      },
    },
    async action({ folder, rights, expiry, agent }) {
      const path = resolve("/", folder.trim());
      const found = folder.trim() && (await get("list", { path, limit: 1 }).catch(allow("not_found", "wrong_type")));
      if (!found) throw new Error("there is no such folder; choose one from the list");
      const access = { agent: agent.trim(), path, ...rightsOf(rights), until: expiryTime(expiry) };
      leave((await requestJson("POST", `${ZONE_PREFIX}/oauth/consent${location.search}`, access)).return_to);
    },
  });
  return el("div", { onInput }, choice);
}
