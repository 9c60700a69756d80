// The page of `nexus run review`, which shows a local run and needs no node.

import { credentials, requestJson } from "./lib/api.js";
import { el } from "./lib/dom.js";
import { count } from "./lib/format.js";
import { refresh, useLoad } from "./lib/load.js";
import { encodeQuery } from "./lib/paths.js";
import { go, here, route, takeFragment } from "./lib/router.js";
import { useStore } from "./lib/store.js";
import { switchTheme } from "./lib/theme.js";
import { askToDrop, askToKeep, PROJECT } from "./review/keep.js";
import { review, useSelection } from "./review/review.js";
import { act, Overlays } from "./ui/overlays.js";
import { button, checkbox, pageHead } from "./ui/parts.js";
import { empty, notice, show } from "./ui/states.js";
import { h, render, useState } from "./vendor/core.js";

/** @import {Change} from "./review/change-tree.js" */
/** @type {(all: boolean) => Promise<import("./review/keep.js").Run>} */
const loadRun = (all) => requestJson("GET", `/run/changes${encodeQuery({ all })}`);

async function signIn() {
  const token = takeFragment().get("login");
  // Unlike a cookie, this storage is not shared with the other ports of the host.
  if (token) sessionStorage.setItem("secret", (await requestJson("POST", "/run/login", { token })).secret);
  credentials.authorization = `Bearer ${sessionStorage.getItem("secret")}`;
  return true;
}

/** @param {Change} change */
async function load({ path }) {
  const details = await requestJson("GET", `/run/diff${encodeQuery({ path })}`);
  const { binary, old_mode, new_mode, notes = [], ...lines } = details;
  if (old_mode && new_mode && old_mode !== new_mode) notes.push(`The mode changed from ${old_mode} to ${new_mode}.`);
  if (binary && !details.notes) notes.push("This file is not text, or is too large to compare by lines.");
  return { ...lines, notes, note: !notes.length && !lines.diff && "No line has changed." };
}

function RunPage() {
  const all = useStore(route).query.all === "true";
  const [isFinished, setFinished] = useState(false);
  const loaded = useLoad(() => loadRun(all), [all]);
  const selection = useSelection(loaded.data?.files);
  if (isFinished)
    return empty(
      "Check",
      "The review has ended",
      "What you neither kept nor dropped stays in the run. You can close this tab.",
    );
  return show(loaded, (run) => {
    const { name, folder, running, files, commits, notes } = run;
    const everything = [...(run.changes_project || commits.length ? [PROJECT] : []), ...files.map((it) => it.path)];
    const paths = selection.paths.length ? selection.paths : everything;
    const disabled = !paths.length;
    return [
      pageHead(
        `Run ${name}`,
        `${count(files.length, "file")} changed in ${folder}`,
        checkbox("Show ignored and outside files", all, (all) => go(here({ all }))),
        button("Switch theme", switchTheme, { icon: "SunMoon", iconOnly: true }),
        button("End review", () => act(() => requestJson("POST", "/run/finish", {}).then(() => setFinished(true)))),
        button(`Drop ${selection.label}`, () => askToDrop(run, paths), { icon: "Trash2", disabled }),
        button(`Keep ${selection.label}`, () => askToKeep(run, paths), { icon: "Check", style: "primary", disabled }),
      ),
      running && notice("info", "A command is still running, and may change more.", button("Refresh", refresh)),
      commits.length > 0 &&
        notice("info", [
          `The run made ${count(commits.length, "commit")}. Only “Keep all” keeps commits.`,
          commits.slice(0, 10).map((commit) => el("p.mono", commit)),
        ]),
      notes.length > 0 &&
        el(
          "details",
          { open: notes.length <= 5 },
          el("summary", count(notes.length, "note")),
          notes.map((note) => el("p.muted", note)),
        ),
      review({
        changes: files,
        root: folder,
        load,
        selection,
        actions: ({ path }) => [
          button("Drop", () => askToDrop(run, [path]), { disabled }),
          button("Keep", () => askToKeep(run, [path]), { disabled }),
        ],
      }),
    ];
  });
}

function App() {
  return [
    el(
      "main",
      show(useLoad(signIn, [], { once: true }), () => h(RunPage, {})),
    ),
    h(Overlays, {}),
  ];
}

addEventListener("focus", () => refresh());
render(h(App, {}), document.body);
