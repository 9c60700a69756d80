// The steps of workflows that wait for this person's approval.

import { allow, get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { dialogForm, openDialog } from "../ui/overlays.js";
import { badge, button, fileLink, time } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { h } from "../vendor/core.js";

/** @param {Api["ApprovalFile"]} file */
function CoveredFile({ path, etag }) {
  const load = async () => !!etag && (await get("stat", { path }).catch(allow("not_found")))?.etag !== etag;
  const hasChanged = useLoad(load, [path, etag], { watch: path }).data;
  return el("div.row", fileLink(path), hasChanged && badge("Changed since the request", "warn"));
}

/** @param {Api["Approval"]} approval */
const requestView = ({ message, files }) => [
  el("p.passage", { dir: "auto" }, message),
  files.map((file) => h(CoveredFile, { ...file, key: file.path })),
];

/** @type {(submit: "Approve" | "Reject", approval: Api["Approval"]) => View} */
const decisionButton = (submit, approval) =>
  button(submit, () =>
    openDialog(
      `${submit} request ${approval.id}?`,
      el("div", requestView(approval)),
      dialogForm({
        submit,
        isDangerous: submit === "Reject",
        fields: { comment: { label: "Comment (optional)", optional: true } },
        action: ({ comment }) =>
          post("workflows/approvals/decide", { id: approval.id, approve: submit === "Approve", comment }),
      }),
    ),
  );

/** @param {Api["Approval"][]} approvals */
export const approvalTable = (approvals) =>
  table(approvals, "", {
    Request: (it) => [requestView(it), el("p.small.muted", it.id)],
    Workflow: (it) => fileLink(it.workflow),
    Asked: (it) => time(it.requested),
    Expires: (it) => time(it.expires),
    Actions: (it) => [decisionButton("Approve", it), decisionButton("Reject", it)],
  });
