// Workflows and their executions.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { duration } from "../lib/format.js";
import { useLoad, usePages } from "../lib/load.js";
import { here, href, NODE_URL } from "../lib/router.js";
import { readText } from "../preview/content.js";
import { act, dialogForm, openDialog } from "../ui/overlays.js";
import { button, card, fileLink, name, pageHead, tabs, time } from "../ui/parts.js";
import { snippet } from "../ui/snippet.js";
import { problem, show } from "../ui/states.js";
import { loadedTable, table } from "../ui/table.js";
import { h } from "../vendor/core.js";
import { POLL, stateBadge } from "./status.js";

/** @param {Api["Workflow"]} workflow */
const showTrigger = ({ address, signing_secret }) =>
  address &&
  openDialog(
    "The workflow's trigger",
    el("p.muted", "Copy this now. It is not shown again."),
    snippet("URL", NODE_URL + address),
    signing_secret && snippet("Signing secret", signing_secret),
  );

/**
 * A workflow runs with the rights of the person who enables it, so they enable exactly the text shown.
 * @param {string} path
 */
async function askToEnable(path) {
  const { text = "", etag } = await readText(path);
  openDialog(
    "Enable this workflow?",
    el("p.muted", "It will act with your rights."),
    snippet(path, text),
    dialogForm({
      submit: "Enable",
      action: async () => showTrigger(await post("workflows/enable", { path, if_match: etag })),
    }),
  );
}

/** @param {Api["WorkflowRun"]} run */
const runActions = ({ id, state, ended, approval }) => [
  approval && button("Decide", href("inbox")),
  !ended && button("Cancel", () => act(() => post("workflows/cancel", { id }))),
  state === "failed" && button("Retry", () => act(() => post("workflows/retry", { id }))),
];

/** @param {{id: number}} props */
function Run({ id }) {
  const loaded = useLoad(() => get("workflows/runs/{id}", { id }), [id], POLL);
  return show(loaded, (run) => [
    pageHead(
      `Execution ${id}`,
      [name(run.workflow), " ", stateBadge(run.state, run.reason)],
      runActions(run),
      button("All executions", href("workflows")),
    ),
    run.failures.map((it) => problem(`step ${it.step}: ${it.error}`)),
    card(
      "Steps",
      table(run.steps, "No step has ended", {
        Step: (it) => it.name,
        State: (it) => stateBadge(it.state),
        Ended: (it) => time(it.ended),
        Output: (it) => el("pre", JSON.stringify(it.output, null, 2)),
      }),
    ),
    snippet("Event and inputs", JSON.stringify({ event: run.event, inputs: run.inputs }, null, 2)),
  ]);
}

/** @param {{state?: "failed"}} props */
function Overview({ state }) {
  const workflows = useLoad(() => get("workflows"), []);
  const runs = usePages(
    (cursor) => get("workflows/runs", { cursor, state, limit: 50 }),
    (page) => page.runs,
    [state],
    POLL,
  );
  return [
    pageHead("Workflows", "Steps that run when files change, or on a schedule."),
    card(
      "Definitions",
      loadedTable(workflows, "No workflows. They are YAML files in .nexus/workflows.", {
        Workflow: (it) => [fileLink(it.path), el("p.small.muted", it.description)],
        Triggers: (it) => it.triggers.join(", "),
        State: (it) => stateBadge(it.state, it.problem),
        "Next execution": (it) => time(it.next),
        Actions: ({ path, state }) =>
          state === "enabled"
            ? button("Disable", () => act(() => post("workflows/disable", { workflow: path })))
            : button("Enable", () => act(() => askToEnable(path))),
      }),
    ),
    tabs("Executions", [
      ["All executions", here({ state: undefined }), !state],
      ["Failed", here({ state: "failed" }), !!state],
    ]),
    el(
      "div.card",
      loadedTable(runs, "No executions", {
        Execution: (it) => el("a", { href: here({ run: it.id }) }, `Execution ${it.id}`),
        Workflow: (it) => name(it.workflow),
        State: (it) => stateBadge(it.state, it.reason),
        Started: (it) => time(it.created),
        Took: (it) => it.ended && duration(Date.parse(it.ended) - Date.parse(it.created)),
        Actions: runActions,
      }),
    ),
  ];
}

/** @param {PageProps} props */
export const WorkflowsPage = ({ query }) =>
  query.run ? h(Run, { id: Number(query.run) }) : h(Overview, query.state === "failed" ? { state: query.state } : {});
