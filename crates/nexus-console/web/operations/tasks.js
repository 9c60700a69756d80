// Work queues and their tasks.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad, usePages } from "../lib/load.js";
import { canWrite } from "../lib/login.js";
import { here, href } from "../lib/router.js";
import { act, openDialog } from "../ui/overlays.js";
import { button, name, pageHead, tabs, time } from "../ui/parts.js";
import { snippet } from "../ui/snippet.js";
import { show } from "../ui/states.js";
import { loadedTable } from "../ui/table.js";
import { h } from "../vendor/core.js";
import { POLL, stateBadge } from "./status.js";

/** @type {Api["Task"]["state"][]} */
const STATES = ["waiting", "running", "done", "failed", "cancelled"];
const PREVIEW_LENGTH = 80;

/** @param {Api["Task"]} task */
const showDetails = ({ id, priority, capabilities, payload, result }) =>
  openDialog(
    `Task ${id}`,
    el("p.muted", `Priority ${priority}. Needs ${capabilities.join(", ") || "no capabilities"}.`),
    snippet("Payload", JSON.stringify(payload, null, 2)),
    result !== undefined && snippet("Result", JSON.stringify(result, null, 2)),
  );

/** @param {Api["Task"]} task */
function actions(task) {
  const { queue, id, state, ended } = task;
  return [
    button("Details", () => showDetails(task)),
    canWrite() && !ended && button("Cancel", () => act(() => post("tasks/cancel", { queue, id }))),
    canWrite() && ended && state !== "done" && button("Retry", () => act(() => post("tasks/retry", { queue, id }))),
  ];
}

/** @param {{queue: string, state?: Api["Task"]["state"]}} props */
function Queue({ queue, state }) {
  const summary = useLoad(() => get("tasks", { queue, state: "running", limit: 1 }), [queue], POLL);
  const tasks = usePages(
    (cursor) => get("tasks", { queue, state, cursor, limit: 50 }),
    (page) => page.tasks,
    [queue, state],
    POLL,
  );
  /** @type {(title: string, shown?: string) => [string, string, boolean]} */
  const tab = (title, shown) => [title, here({ state: shown }), shown === state];
  return [
    pageHead("Tasks", name(queue), button("All queues", href("tasks"))),
    show(summary, (page) => [
      tabs("States", [tab("All tasks"), ...STATES.map((it) => tab(`${page.queue[it]} ${it}`, it))]),
      el(
        "div.card",
        loadedTable(tasks, "No tasks that you may see", {
          Task: (it) => name(JSON.stringify(it.payload).slice(0, PREVIEW_LENGTH)),
          State: (it) => stateBadge(it.state, it.state === "done" ? undefined : it.error),
          Submitter: (it) => name(it.submitter),
          Worker: (it) => it.worker && name(it.worker),
          Attempts: (it) => `${it.attempts} of ${it.max_attempts}`,
          Time: (it) => [
            it.due ? "Due " : it.expires ? "Lease ends " : "Ended ",
            time(it.due ?? it.expires ?? it.ended),
          ],
          Actions: actions,
        }),
      ),
    ]),
  ];
}

function Queues() {
  const queues = usePages(
    (cursor) => get("queues", { cursor }),
    (page) => page.queues,
    [],
    POLL,
  );
  return [
    pageHead("Tasks", "Work queues, from which agents take their next task."),
    el(
      "div.card",
      loadedTable(queues, "No queues. Start one with `nexus tasks submit`.", {
        Queue: (it) => el("a", { href: here({ queue: it.path }) }, name(it.path)),
        Waiting: (it) => String(it.waiting),
        Running: (it) => String(it.running),
        Done: (it) => String(it.done),
        Failed: (it) => String(it.failed),
        Submitters: (it) => name([it.creator, ...it.submitters].join(", ")),
        Workers: (it) => name([it.creator, ...it.workers].join(", ")),
      }),
    ),
  ];
}

/** @param {PageProps} props */
export const TasksPage = ({ query }) =>
  query.queue ? h(Queue, { queue: query.queue, state: STATES.find((it) => it === query.state) }) : h(Queues, {});
