// Everything that waits for this person's decision.

import { memoryView } from "../knowledge/memory.js";
import { el } from "../lib/dom.js";
import { capitalised, count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { POLL } from "../operations/status.js";
import { conflictTable } from "../time/site-conflicts.js";
import { badge, button, card, name, pageHead, time, who } from "../ui/parts.js";
import { empty, notice, problem, spinner } from "../ui/states.js";
import { table } from "../ui/table.js";
import { useEffect } from "../vendor/core.js";
import { approvalTable } from "./approvals.js";
import { stateOf, titleOf } from "./proposal-summary.js";
import { inbox, inboxVersion } from "./waiting.js";

const ORDER = ["submitted", "open", "returned"];

/** @param {Api["Proposal"][]} proposals */
const proposalTable = (proposals) =>
  table(
    proposals.toSorted((one, other) => ORDER.indexOf(one.state) - ORDER.indexOf(other.state)),
    "",
    {
      Proposal: (it) => [
        el("a", { href: href("proposal", "", { id: it.id }) }, name(titleOf(it))),
        it.warnings.map((warning) => el("p.small.muted", capitalised(warning))),
      ],
      By: (it) => who(it.author),
      Changes: (it) => [it.files + it.hidden, " ", it.conflicts > 0 && badge(count(it.conflicts, "conflict"), "warn")],
      State: stateOf,
      Since: (it) => time(it.since),
      Actions: ({ id }) => button("Review", href("proposal", "", { id })),
    },
  );

/** @param {Api["SkillProposal"][]} skills */
const skillTable = (skills) =>
  table(skills, "", {
    Skill: (it) => [
      el("a", { href: href("skill", "", { id: it.id }) }, name(it.name)),
      el("p.small.muted", it.comment),
    ],
    By: (it) => who(it.by),
    Actions: ({ id }) => button("Review", href("skill", "", { id })),
  });

/** @type {<T>(title: string, loaded: import("../lib/load.js").Loaded<import("./waiting.js").List<T>>, view: (items: T[]) => View) => View} */
function section(title, { data, error }, view) {
  if (!data) return !!error && card(title, problem(error));
  const { items, hasMore, warnings = [] } = data;
  if (!items.length && !hasMore && !warnings.length) return null;
  return card(title, [
    warnings.map((text) => notice("warn", text)),
    items.length > 0 && view(items),
    hasMore && notice("info", "More appear as you decide these."),
  ]);
}

export function InboxPage() {
  useStore(inboxVersion);
  const lists = Object.values(inbox);
  useEffect(() => {
    const reload = () => {
      if (!document.hidden) for (const list of lists) list.reload();
    };
    reload();
    const timer = setInterval(reload, POLL.everyMs);
    return () => clearInterval(timer);
  }, []);
  const sections = [
    section("Proposals", inbox.proposals, proposalTable),
    section("Workflow approvals", inbox.approvals, approvalTable),
    section("Skills", inbox.skills, skillTable),
    section("Memories", inbox.memories, (items) => el("ul.items", items.map(memoryView))),
    section("Conflicts between sites", inbox.conflicts, conflictTable),
  ];
  return [
    pageHead("Inbox", "Proposals, approvals, skills, memories and conflicts that wait for your decision."),
    sections,
    lists.some((it) => !it.data && !it.error)
      ? spinner()
      : !sections.some(Boolean) && el("div.card", empty("Inbox", "Nothing is waiting for you")),
  ];
}
