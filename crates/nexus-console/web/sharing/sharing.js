// Who can see a file or a folder, and why.

import { PathBar } from "../files/path-bar.js";
import { allow, del, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { actorName } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { isAdmin } from "../lib/login.js";
import { isWithin } from "../lib/paths.js";
import { useRole } from "../lib/roles.js";
import { go, here, href, NODE_URL } from "../lib/router.js";
import { EXPIRY, expiryTime, form } from "../ui/form.js";
import { ask, confirmButton } from "../ui/overlays.js";
import { badge, button, card, fileLink, name, pageHead, time, who } from "../ui/parts.js";
import { showSecret } from "../ui/snippet.js";
import { notice, show } from "../ui/states.js";
import { loadedTable, table } from "../ui/table.js";
import { h } from "../vendor/core.js";

const ROLES = { viewer: "Viewer: can read", editor: "Editor: can read and change", owner: "Owner: can also share" };

/** @type {(path: string, suggestions: string[]) => void} */
const askToShare = (path, suggestions) =>
  ask("Give a role", {
    submit: "Share",
    fields: {
      subject: {
        label: "With",
        suggestions,
        hint: "A name such as user:ada, agent:coder or group:finance, or everyone.",
      },
      role: { label: "Role", options: { ...ROLES, denied: "Denied: has no access" } },
      expiry: { ...EXPIRY, value: "never" },
    },
    action: ({ subject, role, expiry }) =>
      post("shares", { path, with: subject.trim(), role, until: expiryTime(expiry) }),
  });

/** @param {string} path */
const askForLink = (path) =>
  ask("Create a public link", {
    text: `Anybody who has the link can read ${path} without signing in.`,
    submit: "Create link",
    fields: {
      expiry: { ...EXPIRY, value: "7d" },
      password: { label: "Password (optional)", type: "password", autocomplete: "new-password", optional: true },
    },
    async action({ expiry, password }) {
      const { address, warnings } = await post("public-links", {
        path,
        until: expiryTime(expiry),
        password: password || undefined,
      });
      showSecret(
        "The link is ready",
        { Link: address?.startsWith("/") ? NODE_URL + address : (address ?? "") },
        warnings?.map((it) => notice("warn", it)),
      );
    },
  });

/** @type {(sharing: Api["Sharing"], stat: Api["Stat"]) => View} */
function restrictButton({ path, restricted_at }, { kind }) {
  const lift = restricted_at === path;
  const effect = lift
    ? "Everybody who can see the folder above will see this one too."
    : "Only you, administrators and those with a role on this folder will see it.";
  return (
    kind === "directory" &&
    confirmButton(lift ? "Unrestrict" : "Restrict", path, effect, () => post("shares/restrict", { path, lift }))
  );
}

/** @type {(sharing: Api["Sharing"], toggle: View, mounts?: Api["ZoneMount"][]) => View} */
function restriction(sharing, toggle, mounts) {
  const at = sharing.restricted_at;
  if (!at)
    return notice(
      "info",
      "This is not restricted. Everybody in the zone has the access that their key allows, unless they are denied below.",
      toggle,
    );
  // To a guest, a mounted folder always looks restricted.
  if (mounts?.some((it) => it.path === at))
    return notice(
      "warn",
      [
        name(at),
        " is a mounted zone. People from outside it need a role below. Its own users may have access without one.",
      ],
      at !== sharing.path && toggle,
    );
  return notice("info", [name(at), " is restricted. Only administrators and those listed below have access."], toggle);
}

/** @type {(grants: Api["Grant"][], path: string, groups?: Api["Group"][], isOwner?: boolean) => View} */
const roleTable = (grants, path, groups, isOwner) =>
  table(grants, "Nobody has a role here", {
    Who: (it) => [
      it.subject.startsWith("link:") ? badge("Anybody with a public link", "warn") : who(it.subject),
      el(
        "p.small.muted",
        groups
          ?.find((group) => actorName(group.name) === actorName(it.subject) && it.subject.startsWith("group:"))
          ?.members.map(actorName)
          .join(", "),
      ),
    ],
    Role: (it) => badge(it.role, it.role === "denied" ? "bad" : "plain"),
    Why: (it) =>
      it.path === path
        ? "Given here"
        : ["Inherited from ", el("a.underlined", { href: href("sharing", it.path) }, name(it.path))],
    Expires: (it) => time(it.until) ?? "Never",
    Actions: (it) =>
      it.path === path &&
      isOwner &&
      confirmButton("Remove", `the role of ${it.subject}`, "This applies from their next request.", () =>
        del("shares", { path, with: it.subject }),
      ),
  });

/** @param {PageProps & {suggestions: string[]}} props */
function AccessCheck({ path, query, suggestions }) {
  const subject = query.subject?.trim();
  const role = /** @type {keyof ROLES} */ (query.role ?? "viewer");
  const verdict = useLoad(
    async () => (subject ? get("shares/why", { path, subject, role }) : null),
    [path, subject, role],
  );
  return el(
    "div.pad.stack",
    form({
      isInline: true,
      submit: "Check",
      action: (fields) => go(here(fields)),
      fields: {
        subject: { label: "User or agent", value: subject, suggestions, placeholder: "user:ada" },
        role: { label: "Access", value: role, options: ROLES },
      },
    }),
    show(
      verdict,
      (it) =>
        it &&
        notice(it.allowed ? "good" : "warn", [
          el("strong", `${subject} ${it.allowed ? "has" : "does not have"} this access.`),
          it.reasons.map((reason) => el("p", reason)),
        ]),
    ),
  );
}

/** @param {PageProps} props */
export function SharingPage({ path, query }) {
  const access = useLoad(
    () =>
      Promise.all([
        get("shares", { path }),
        get("stat", { path }),
        get("mounts", { path: "/" }).catch(allow("permission_denied")),
      ]),
    [path],
  );
  const links = useLoad(
    async () => (await get("public-links")).filter((it) => isWithin(path, it.path) || isWithin(it.path, path)),
    [path],
  );
  const [users = [], groups = []] =
    useLoad(async () => (isAdmin() ? Promise.all([get("users"), get("groups")]) : null), []).data ?? [];
  const isOwner = useRole([path], "owner");
  const people = users.map((it) => `user:${it.name}`);
  const share = () => askToShare(path, [...people, ...groups.map((it) => `group:${actorName(it.name)}`), "everyone"]);
  return [
    pageHead("Who can see this", h(PathBar, { page: "sharing", path }), button("Open in Files", href("files", path))),
    show(access, ([sharing, stat, mounts]) => [
      restriction(sharing, isOwner && restrictButton(sharing, stat), mounts),
      card(
        "Roles",
        roleTable(sharing.grants, sharing.path, groups, isOwner),
        isOwner && button("Give a role", share, { icon: "Plus" }),
      ),
      sharing.hard_links?.map((link) =>
        card(
          `Through the hard link ${link.path ?? "that you cannot see"}`,
          roleTable(link.grants, "", groups),
          !link.restricted && badge("Not restricted", "warn"),
        ),
      ),
      card("Check somebody's access", h(AccessCheck, { path, query, suggestions: people })),
      !mounts?.some((it) => isWithin(path, it.path)) &&
        card(
          isAdmin() ? "Public links" : "Your public links",
          loadedTable(links, "No public links", {
            To: (it) => [fileLink(it.path), " ", it.has_password && badge("password")],
            By: (it) => who(it.maker),
            Expires: (it) => time(it.until) ?? "Never",
            Actions: ({ id }) =>
              confirmButton("Revoke", "this link", "It stops working at once.", () => del("public-links/{id}", { id })),
          }),
          isOwner && button("Create a link", () => askForLink(path), { icon: "Link" }),
        ),
    ]),
  ];
}
