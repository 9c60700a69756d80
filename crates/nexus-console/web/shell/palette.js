// The command palette, which leads to any page or file from the keyboard.

import { addressOf, titleOf } from "../activity/story.js";
import { get } from "../lib/api.js";
import { el, icon } from "../lib/dom.js";
import { findByName } from "../lib/find.js";
import { ago } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { home, signOut } from "../lib/login.js";
import { resolve } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { switchTheme } from "../lib/theme.js";
import { askToConnect } from "../sharing/connect.js";
import { act, closeDialog, openDialog } from "../ui/overlays.js";
import { name } from "../ui/parts.js";
import { problem } from "../ui/states.js";
import { h, useEffect, useState } from "../vendor/core.js";
import { menuItems } from "./pages.js";

/** @typedef {{title: string, icon: IconName, address?: string, run?: () => void}} Command */

/** @type {Command[]} */
const ACTIONS = [
  { title: "Connect an agent", icon: "Plus", run: askToConnect },
  { title: "Switch theme", icon: "SunMoon", run: switchTheme },
  { title: "Sign out", icon: "LogOut", run: () => act(signOut) },
];

/** @type {(text: string, files: Api["DirEntry"][], sessions: Api["SessionSummary"][]) => Command[]} */
function commandsFor(text, files, sessions) {
  if (text.startsWith("/"))
    return [{ title: `Open ${text}`, icon: "Folder", address: href("files", resolve("/", text)) }];
  /** @type {Command[]} */
  const stories = sessions.map((it) => ({
    title: `${titleOf(it)} (${it.actor}, ${ago(it.ended)})`,
    icon: "Activity",
    address: addressOf(it),
  }));
  const commands = [...menuItems(), ...ACTIONS, ...(text ? stories : [])].filter((it) =>
    it.title.toLowerCase().includes(text.toLowerCase()),
  );
  for (const { path, kind } of files)
    commands.push({ title: path, icon: kind === "directory" ? "Folder" : "File", address: href("files", path) });
  if (text)
    commands.push({
      title: `Search the contents for “${text}”`,
      icon: "Search",
      address: href("search", "", { q: text }),
    });
  return commands;
}

/** @param {Command} command */
function perform({ address, run }) {
  closeDialog();
  if (address) go(address);
  run?.();
}

function Palette() {
  const [{ text, active }, set] = useState({ text: "", active: 0 });
  const files = useLoad(
    async (signal) => (/^[^/]/.test(text) ? findByName(text, home(), { limit: 12, signal }) : []),
    [text],
  );
  const recent = useLoad(() => get("activity", { since: 0 }), [], { once: true });
  const commands = commandsFor(text, files.data ?? [], recent.data?.sessions ?? []);
  useEffect(() => {
    document.getElementById(`command-${active}`)?.scrollIntoView({ block: "nearest" });
  }, [active]);
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: commands.length - 1, Enter: 0 }[event.key];
    if (step === undefined || event.isComposing) return;
    event.preventDefault();
    if (event.key === "Enter") perform(commands[active]);
    else set({ text, active: (active + step) % commands.length });
  };
  return [
    el("input", {
      role: "combobox",
      "aria-label": "Page, file or command",
      placeholder: "A page, a session, a file's name, a /path or a command",
      "aria-expanded": true,
      "aria-controls": "commands",
      "aria-activedescendant": `command-${active}`,
      onKeyDown,
      onInput: (event) => set({ text: event.currentTarget.value.trim(), active: 0 }),
    }),
    el(
      "ul.commands",
      { id: "commands", role: "listbox", "aria-label": "Results" },
      commands.map((command, index) =>
        el(
          "li",
          {
            id: `command-${index}`,
            role: "option",
            "aria-selected": index === active,
            onClick: () => perform(command),
          },
          icon(command.icon),
          name(command.title),
        ),
      ),
    ),
    problem(files.error),
  ];
}

export const openPalette = () => openDialog("Go to", h(Palette, {}));
