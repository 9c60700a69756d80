// Long-running maintenance work.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { number, size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { act, ask } from "../ui/overlays.js";
import { button, pageHead, time, who } from "../ui/parts.js";
import { loadedTable } from "../ui/table.js";
import { POLL, stateBadge } from "./status.js";

const askForJob = () =>
  ask("Start a job", {
    submit: "Start",
    action: (fields) => post("jobs", fields),
    fields: {
      kind: {
        label: "Task",
        options: { verify: "Verify all stored data", gc: "Collect garbage", rebuild_records: "Rebuild the SQL tables" },
      },
    },
  });

/** @param {Api["Job"]} job */
const progressOf = ({ progress }) =>
  Object.entries(progress)
    .map(([name, value]) => `${name.replaceAll("_", " ")}: ${(name.endsWith("bytes") ? size : number)(value)}`)
    .join(", ");

export function JobsPage() {
  const jobs = useLoad(() => get("jobs"), [], POLL);
  return [
    pageHead(
      "Jobs",
      "Maintenance that continues after a restart.",
      button("Start a job", askForJob, { icon: "Plus", style: "primary" }),
    ),
    el(
      "div.card",
      loadedTable(jobs, "No job has run yet", {
        Task: (it) => [it.task, it.dry_run && " (dry run)", el("p.small.muted", it.path ?? it.zone)],
        State: (it) => stateBadge(it.state, it.error),
        Progress: (it) => [
          el("p.small.muted", progressOf(it)),
          it.problems.map((problem) => el("p.tally.removed", problem)),
        ],
        By: (it) => (it.automatic ? "Automatic" : who(it.started_by)),
        Started: (it) => time(it.started),
        Actions: ({ id, state, ended }) => [
          state === "running" && button("Pause", () => act(() => post("jobs/{id}/pause", { id }))),
          state === "paused" && button("Resume", () => act(() => post("jobs/{id}/resume", { id }))),
          !ended && button("Cancel", () => act(() => post("jobs/{id}/cancel", { id }))),
        ],
      }),
    ),
  ];
}
