// The review of a skill that was proposed for everybody.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { useLoad } from "../lib/load.js";
import { useRole } from "../lib/roles.js";
import { go, href } from "../lib/router.js";
import { readText } from "../preview/content.js";
import { review } from "../review/review.js";
import { announce, ask } from "../ui/overlays.js";
import { badge, button, pageHead, who } from "../ui/parts.js";
import { notice, show } from "../ui/states.js";

/**
 * All files are shown as of one revision.
 * @param {string} id
 */
async function loadSkill(id) {
  const skill = (await get("skills/proposals")).proposals.find((it) => it.id === id);
  if (!skill) throw new Error("there is no such proposed skill; choose one in the inbox");
  const at = `${(await get("revision")).revision}`;
  const { entries, next } = await get("list", { path: skill.path, at, recursive: true, limit: 5000 });
  if (next) throw new Error("this skill has too many files to review here; use `nexus skills`");
  const files = entries.filter((it) => it.kind !== "directory").map(({ path }) => ({ path, at, kind: "added" }));
  return { skill, at, files };
}

/** @type {(file: {path: string, at: string}) => Promise<import("../review/review.js").Details>} */
async function load({ path, at }) {
  const { text, isExact } = await readText(path, at);
  const lines = text ? text.replace(/\n$/, "").split("\n") : [];
  return {
    diff: lines.length ? `@@ -0,0 +1,${lines.length} @@\n+${lines.join("\n+")}` : undefined,
    added: lines.length,
    note: !isExact && "This file is not UTF-8 text, or is too large to show whole.",
    status: !isExact && badge("Not fully shown", "warn"),
  };
}

/** @type {(submit: "Approve" | "Reject", skill: Api["SkillProposal"], at: string) => View} */
function decisionButton(submit, { id, path }, at) {
  const approve = submit === "Approve";
  const decide = () =>
    ask(`${submit} this skill?`, {
      text: approve ? "It is installed for everybody, and replaces a shared skill of the same name." : undefined,
      submit,
      isDangerous: !approve,
      fields: { reason: { label: "Comment (optional)", optional: true } },
      async action({ reason }) {
        // The node checks that the files are the proposed ones now, but they may have differed when they were shown.
        if (approve && (await get("diff/tree", { path, from: at, limit: 1 })).changes.length)
          throw new Error("the files have changed since they were shown, so nothing was done; reload the page");
        const { status, warnings = [] } = await post("skills/proposals/{id}", {
          id,
          approve,
          reason: reason || undefined,
        });
        go(href("inbox"));
        announce(warnings.length ? "warn" : "good", [`The skill was ${status}.`, warnings.map((it) => el("p", it))]);
      },
    });
  return button(submit, decide, approve ? { icon: "Check", style: "primary" } : {});
}

/** @param {PageProps} props */
export function SkillPage({ query: { id = "" } }) {
  const loaded = useLoad(() => loadSkill(id), [id], { once: true });
  const canDecide = useRole(["/skills/shared"]);
  return show(loaded, ({ skill, at, files }) => [
    pageHead(
      `Skill ${skill.name}`,
      el("div.row", who(skill.by), "proposes it for everybody"),
      skill.status === "pending"
        ? canDecide && [decisionButton("Reject", skill, at), decisionButton("Approve", skill, at)]
        : badge(skill.status),
    ),
    skill.comment && notice("info", el("p.passage", { dir: "auto" }, skill.comment)),
    review({ changes: files, root: skill.path, load }),
  ]);
}
