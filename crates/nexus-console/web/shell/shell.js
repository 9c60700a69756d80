// The frame around every page: the menu, and the state of the login and the connection.

import { Uploads } from "../files/uploads.js";
import { followInbox, inboxVersion, waitingCount } from "../inbox/waiting.js";
import { hasLoginEnded } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { capitalised } from "../lib/format.js";
import { connection, followChanges } from "../lib/live.js";
import { identity, signOut } from "../lib/login.js";
import { href, ROOT, route } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { switchTheme } from "../lib/theme.js";
import { act, Dialog, isDialogOpen, Overlays } from "../ui/overlays.js";
import { button, pageHead, who } from "../ui/parts.js";
import { notice, problem } from "../ui/states.js";
import { h, useEffect, useErrorBoundary, useLayoutEffect, useState } from "../vendor/core.js";
import { GROUPS, menuItems, PAGES } from "./pages.js";
import { openPalette } from "./palette.js";
import { logo, SignIn } from "./sign-in.js";

const focusPage = () => document.querySelector("main")?.focus();

/** @param {KeyboardEvent} event */
function onShortcut(event) {
  if (event.key !== "k" || !(event.ctrlKey || event.metaKey) || isDialogOpen()) return;
  event.preventDefault();
  openPalette();
}

function InboxCount() {
  useStore(inboxVersion);
  const count = waitingCount();
  return count && el("span.badge.count", count, el("span.unseen", " waiting"));
}

/** @param {{current?: string}} props */
function Menu({ current }) {
  const byGroup = Map.groupBy(menuItems(), (it) => it.group);
  /** @param {ReturnType<typeof menuItems>} items */
  const links = (items) =>
    items.map((it) =>
      el(
        "a",
        { href: it.address, "aria-current": it.id === current && "page" },
        icon(it.icon),
        it.title,
        it.id === "inbox" && h(InboxCount, {}),
      ),
    );
  const groups = GROUPS.map((group) => {
    const items = byGroup.get(group);
    const open = items?.some((it) => it.id === current);
    return items && el("details", { open }, el("summary", icon("ChevronRight"), group), links(items));
  });
  return [links(byGroup.get(undefined) ?? []), groups];
}

/** @param {{current?: string}} props */
function Sidebar({ current }) {
  const [isOpen, setOpen] = useState(false);
  const state = useStore(connection);
  const { kind, id = "", zone } = identity.value ?? {};
  useEffect(() => route.subscribe(() => setOpen(false)), []);
  return el(
    isOpen ? "header.sidebar.open" : "header.sidebar",
    el("button.button.skip", { onClick: focusPage }, "Skip to the content"),
    el(
      "div.row",
      el("a.grow", { href: href("") }, logo()),
      el(`span.status.${state}`, capitalised(state)),
      el(
        "button.button.square.menu-button",
        { "aria-label": "Menu", "aria-expanded": isOpen, onClick: () => setOpen(!isOpen) },
        icon("Menu"),
      ),
    ),
    el(
      "nav",
      { "aria-label": "Pages" },
      el(
        "button.button",
        { onClick: openPalette },
        icon("Search"),
        el("span.grow", "Go to…"),
        el("kbd", /Mac/.test(navigator.userAgent) ? "⌘ K" : "Ctrl K"),
      ),
      zone !== "root" && el("p", `Zone ${zone}`),
      id.endsWith("@root") && el("a", { href: `${ROOT}/console/zones` }, icon("Undo2"), "Back to the root zone"),
      h(Menu, { current }),
    ),
    el(
      "div.account",
      el("span.grow", who(`${kind}:${id}`)),
      button("Switch theme", switchTheme, { icon: "SunMoon", iconOnly: true, style: "quiet" }),
      button("Sign out", () => act(signOut), { icon: "LogOut", iconOnly: true, style: "quiet" }),
    ),
  );
}

/** The page stays as it is behind this dialog, so nothing that was typed is lost. */
function EndedLogin() {
  const [isOpen, setOpen] = useState(true);
  if (!isOpen)
    return notice(
      "warn",
      "Your login has ended.",
      button("Sign in", () => setOpen(true)),
    );
  return h(
    Dialog,
    { title: "Your login has ended", onClose: () => setOpen(false) },
    el("p.muted", "It has expired or was revoked. Sign in again to continue. What you have typed is still here."),
    h(SignIn, {}),
  );
}

function Warnings() {
  return [
    useStore(connection) === "offline" &&
      notice(
        "warn",
        "The node is unreachable or cannot serve. This page may be outdated, and will reconnect by itself.",
      ),
    useStore(hasLoginEnded) && h(EndedLogin, {}),
  ];
}

/** @param {PageProps & {page?: import("./pages.js").Page}} props */
function Content({ page, ...props }) {
  const [error, retry] = useErrorBoundary();
  if (!page) return pageHead("There is no such page", "Check the address, or choose a page from the menu.");
  return problem(error, button("Try again", retry)) ?? h(page.view, props);
}

export function Shell() {
  const { page: id, ...props } = useStore(route);
  const page = PAGES.find((it) => it.id === id);
  useLayoutEffect(() => {
    followChanges();
    followInbox();
    addEventListener("keydown", onShortcut);
  }, []);
  useLayoutEffect(focusPage, [id]);
  return [
    h(Sidebar, { current: page?.under ?? id }),
    el("main", { tabIndex: -1, key: id }, h(Warnings, {}), h(Content, { page, ...props })),
    h(Uploads, {}),
    h(Overlays, {}),
  ];
}
