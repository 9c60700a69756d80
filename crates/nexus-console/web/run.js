// The page of `nexus run review`, which shows a local run and needs no node.

import { credentials, requestJson } from "./lib/api.js";
import { el } from "./lib/dom.js";
import { count } from "./lib/format.js";
import { refresh, useLoad } from "./lib/load.js";
import { encodeQuery } from "./lib/paths.js";
import { go, here, route, takeFragment } from "./lib/router.js";
import { useStore } from "./lib/store.js";
import { switchTheme } from "./lib/theme.js";
import { review, useSelection } from "./review/review.js";
import { pathList } from "./review/undo.js";
import { act, ask, dialogForm, Overlays, openDialog, report } from "./ui/overlays.js";
import { badge, button, checkbox, choices, pageHead } from "./ui/parts.js";
import { empty, notice, show } from "./ui/states.js";
import { h, render, useState } from "./vendor/core.js";

/** @import {Change} from "./review/change-tree.js" */
/** @type {(all: boolean) => Promise<{name: string, folder: string, running: boolean, files: Change[], commits: string[], notes: string[]}>} */
const loadRun = (all) => requestJson("GET", `/run/changes${encodeQuery({ all })}`);

/** @type {(request: {paths: string[], on_conflict: string, dry_run: boolean}) => Promise<{files: number, conflicts: {path: string, reason: string}[]}>} */
const keep = (request) => requestJson("POST", "/run/keep", request);

async function signIn() {
  const token = takeFragment().get("login");
  // Unlike a cookie, this storage is not shared with the other ports of the host.
  if (token) sessionStorage.setItem("secret", (await requestJson("POST", "/run/login", { token })).secret);
  credentials.authorization = `Bearer ${sessionStorage.getItem("secret")}`;
  return true;
}

/** @param {Change} change */
async function load({ path }) {
  const { binary, old_mode, new_mode, ...lines } = await requestJson("GET", `/run/diff${encodeQuery({ path })}`);
  const mode = old_mode && new_mode && old_mode !== new_mode && `The mode changed from ${old_mode} to ${new_mode}. `;
  const note = `${mode || ""}${binary ? "This file is binary, or too large to compare by lines." : ""}`;
  return { ...lines, note: note || (!lines.diff && "No line has changed.") };
}

/** @param {{paths: string[]}} props */
function KeepPreview({ paths }) {
  const [choice, setChoice] = useState(/** @type {"skip" | "overwrite"} */ ("skip"));
  const planned = useLoad(() => keep({ paths, on_conflict: "stop", dry_run: true }), [], { once: true });
  const action = async () => {
    const { files, conflicts } = await keep({ paths, on_conflict: choice, dry_run: false });
    report(
      `Kept ${count(files, "file")}.${conflicts.length ? ` ${count(conflicts.length, "file")} had conflicts.` : ""}`,
    );
  };
  return show(planned, ({ conflicts }) => [
    el(
      "p.muted",
      "The changes are merged into your real files. ",
      el("code", "nexus run undo"),
      " reverts the most recent keep.",
    ),
    pathList(
      "Conflicts",
      conflicts.map((it) => [it.path, badge(it.reason, "warn")]),
    ),
    conflicts.length > 0 &&
      choices(
        "Files with conflicts",
        { skip: "Leave them in the run", overwrite: "Replace mine with the run's version" },
        choice,
        setChoice,
      ),
    dialogForm({ submit: "Keep", action }),
  ]);
}

/** @type {(paths: string[], what?: string) => void} */
const askToKeep = (paths, what = count(paths.length, "file")) => openDialog(`Keep ${what}?`, h(KeepPreview, { paths }));

/** @param {string[]} paths */
const askToDrop = (paths) =>
  ask(`Drop the changes to ${count(paths.length, "file")}?`, {
    text: "The run discards these changes. Your real files stay as they are.",
    submit: "Drop",
    isDangerous: true,
    action: async () => report(`Dropped ${count((await requestJson("POST", "/run/drop", { paths })).files, "file")}.`),
  });

function RunPage() {
  const all = useStore(route).query.all === "true";
  const [isFinished, setFinished] = useState(false);
  const run = useLoad(() => loadRun(all), [all]);
  const selection = useSelection(run.data?.files);
  if (isFinished)
    return empty(
      "Check",
      "The review has ended",
      "What you neither kept nor dropped stays in the run. You can close this tab.",
    );
  return show(run, ({ name, folder, running, files, commits, notes }) => {
    const paths = selection.paths.length ? selection.paths : files.map((it) => it.path);
    const disabled = running || !paths.length;
    return [
      pageHead(
        `Run ${name}`,
        `${count(files.length, "file")} changed in ${folder}`,
        checkbox("Show ignored and outside files", all, (all) => go(here({ all }))),
        button("Switch theme", switchTheme, { icon: "SunMoon", iconOnly: true }),
        button("End review", () => act(() => requestJson("POST", "/run/finish", {}).then(() => setFinished(true)))),
        button(`Drop ${selection.label}`, () => askToDrop(paths), { icon: "Trash2", disabled }),
        button(`Keep ${selection.label}`, () => askToKeep(paths), { icon: "Check", style: "primary", disabled }),
      ),
      running &&
        notice(
          "warn",
          "A command is still running. Files can be kept or dropped when it has ended.",
          button("Refresh", refresh),
        ),
      commits.length > 0 &&
        notice(
          "info",
          [
            `The run made ${count(commits.length, "commit")}. Keeping or dropping files does not change them.`,
            commits.slice(0, 10).map((commit) => el("p.mono", commit)),
          ],
          button("Keep with the commits", () => askToKeep(["."], "all files and commits"), { disabled: running }),
        ),
      notes.length > 0 &&
        el(
          "details",
          el("summary", count(notes.length, "note")),
          notes.map((note) => el("p.muted", note)),
        ),
      review({
        changes: files,
        root: folder,
        load,
        selection,
        actions: ({ path }) => [
          button("Drop", () => askToDrop([path]), { disabled }),
          button("Keep", () => askToKeep([path]), { disabled }),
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
