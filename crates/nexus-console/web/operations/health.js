// The problems that the zone, the node and its cluster report.

import { get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { badge, pageHead } from "../ui/parts.js";
import { problem } from "../ui/states.js";
import { loadedTable } from "../ui/table.js";
import { POLL } from "./status.js";

export function HealthPage() {
  const problems = useLoad(() => get("problems"), [], POLL);
  return [
    pageHead("Health", "What is wrong now. The command “nexus doctor” also checks settings and closed zones."),
    // An outdated table would show a failed node as healthy.
    problem(problems.error) ??
      el(
        "div.card",
        loadedTable(problems, "No problems", {
          Component: (it) => badge(it.component, "bad"),
          Where: (it) => it.zone ?? it.node,
          Problem: (it) => it.problem,
          Fix: (it) => it.fix,
        }),
      ),
  ];
}
