// How the inbox and the review name a proposal.

import { actorName } from "../lib/format.js";
import { badge } from "../ui/parts.js";

/** @type {Record<Api["Proposal"]["state"], [string, import("../ui/parts.js").Tone]>} */
const STATES = {
  submitted: ["Ready for review", "good"],
  open: ["Not yet submitted", "plain"],
  returned: ["Sent back", "info"],
  empty: ["Nothing waits", "plain"],
};

/** @param {Api["Proposal"]} proposal */
export const titleOf = ({ title, author }) => title || `Changes by ${actorName(author)}`;

/** @param {Api["Proposal"]} proposal */
export const stateOf = ({ state }) => badge(...STATES[state]);
