// The review of an agent's proposal.

import { post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { actorName, capitalised, count, printable } from "../lib/format.js";
import { identity } from "../lib/login.js";
import { go, href } from "../lib/router.js";
import { choicesFor } from "../review/merge-plan.js";
import { MergeReview } from "../review/merge-review.js";
import { reportRevertible, revertButton } from "../review/outcome.js";
import { announce, ask, report } from "../ui/overlays.js";
import { button, pageHead, time, who } from "../ui/parts.js";
import { empty, notice } from "../ui/states.js";
import { h } from "../vendor/core.js";
import { stateOf, titleOf } from "./proposal-summary.js";

const VERDICTS = {
  accepted: "accepted it",
  partly_accepted: "accepted a part",
  rejected: "rejected it",
  returned: "sent it back",
};

/** @type {(id: string) => import("../review/merge-plan.js").Source} */
const sourceOf = (id) => ({
  id,
  sides: ["the shared version", "the proposal"],
  review: (fields) => post("proposals/review", { id, ...fields }),
});

/** @type {(id: string, reviewed: import("../review/merge-review.js").Reviewed) => Promise<void>} */
async function accept(id, reviewed) {
  const { proposal, decision } = await post("proposals/accept", { id, ...reviewed });
  if (!reviewed.only || proposal.state === "empty") go(href("inbox"));
  const done = `Accepted ${count(decision.files, "change")}.`;
  const revisions = decision.revision ? [decision.revision] : [];
  // A warning may name the branch that keeps a commit, so it stays until it is dismissed.
  if (proposal.warnings.length)
    announce("warn", printable([done, ...proposal.warnings].join(" ")), revertButton([{ path: undefined, revisions }]));
  else reportRevertible(done, revisions);
}

/** @param {Api["Proposal"]} proposal */
const askToReject = ({ id, version }) =>
  ask("Reject this proposal?", {
    text: "All its changes are dropped. The shared files stay as they are.",
    submit: "Reject",
    isDangerous: true,
    fields: { comment: { label: "Comment (optional)", type: "lines", optional: true } },
    async action({ comment }) {
      await post("proposals/reject", { id, version, comment: comment || undefined });
      choicesFor(sourceOf(id)).clear();
      go(href("inbox"));
      report("Rejected the proposal.");
    },
  });

/** @param {Api["Proposal"]} proposal */
const askToReturn = ({ id }) =>
  ask("Send this proposal back", {
    text: "The changes stay in the proposal, and the agent can read your comment.",
    submit: "Send back",
    fields: { comment: { label: "Comment", type: "lines" } },
    async action({ comment }) {
      await post("proposals/return", { id, comment });
      go(href("inbox"));
      report("Sent the proposal back.");
    },
  });

/** @param {Api["ProposalDecision"]} decision */
const decisionView = ({ by, verdict, comment, time: at }) =>
  notice("info", [
    `${printable(actorName(by))} ${VERDICTS[verdict]} `,
    time(at),
    ".",
    comment && el("p.passage", { dir: "auto" }, comment),
  ]);

/**
 * A decision concerns the proposal that is shown, but the state and the warnings are the latest.
 * @type {import("../review/merge-review.js").Props["head"]}
 */
function head({ proposal: shown }, latest, acceptButton) {
  if (!shown) return null;
  const proposal = latest?.proposal ?? shown;
  const { author, delegator, since, warnings, decisions } = proposal;
  return [
    pageHead(
      titleOf(shown),
      el("div.row", who(author), delegator && `for ${printable(actorName(delegator))}`, stateOf(proposal), time(since)),
      acceptButton && [
        !shown.hidden && button("Reject", () => askToReject(shown)),
        button("Send back", () => askToReturn(shown)),
        acceptButton,
      ],
    ),
    warnings.map((it) => notice("warn", capitalised(it))),
    decisions.map(decisionView),
  ];
}

const missing = () => [
  pageHead("Proposal", null),
  el(
    "div.card",
    empty(
      "Inbox",
      "This proposal no longer waits",
      "Another reviewer has decided, the agent has taken its changes back, or you may not read them.",
      button("Open the inbox", href("inbox")),
    ),
  ),
];

/** @param {PageProps} props */
export function ProposalPage({ query: { id = "" } }) {
  /** @type {import("../review/merge-review.js").Props} */
  const props = {
    source: sourceOf(id),
    verb: "Accept",
    isReadOnly: identity.value?.kind !== "user",
    merge: (reviewed) => accept(id, reviewed),
    head,
    ifMissing: missing(),
  };
  return h(MergeReview, { ...props, key: id });
}
