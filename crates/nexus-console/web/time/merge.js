// The review and the merge of a fork.

import { post } from "../lib/api.js";
import { count } from "../lib/format.js";
import { nameOf } from "../lib/paths.js";
import { go, href } from "../lib/router.js";
import { MergeReview } from "../review/merge-review.js";
import { reportRevertible } from "../review/outcome.js";
import { name, pageHead } from "../ui/parts.js";
import { h } from "../vendor/core.js";

/** @type {(fork: string, reviewed: import("../review/merge-review.js").Reviewed) => Promise<void>} */
async function merge(fork, reviewed) {
  const report = await post("merge", { fork, ...reviewed });
  const { applied, into, changes, revision, backups, copied_links: links = [] } = report;
  if (!applied) throw new Error("there are new conflicts, so nothing was merged; reload the page to resolve them");
  if (!reviewed.only) go(href("files", into));
  const left = backups.length ? ` Left ${count(backups.length, "backup")} unchanged.` : "";
  const copied = links.length ? ` Copied ${count(links.length, "hard link")} as separate files.` : "";
  const opened = report.new_readers?.length;
  const readers = opened ? ` More people can now read ${count(opened, "path")}.` : "";
  const route = report.other_route
    ? " Other merges also connect these directories, so a deletion or a revert may have been missed. Compare them."
    : "";
  const text = `Merged ${count(changes.length, "change")}.${left}${copied}${readers}${route}`;
  reportRevertible(text, revision ? [revision] : [], into);
}

/** @param {PageProps} props */
export function MergePage({ path: fork }) {
  /** @type {import("../review/merge-review.js").Props} */
  const props = {
    source: {
      id: fork,
      sides: ["the target", "the fork"],
      review: async (fields) => ({ review: await post("merge/review", { fork, ...fields }) }),
    },
    verb: "Merge",
    merge: (reviewed) => merge(fork, reviewed),
    head: ({ result }, _, mergeButton) =>
      pageHead(
        `Merge ${nameOf(fork)}`,
        ["This is how ", name(result.into), " changes when ", name(fork), " is merged into it."],
        mergeButton,
      ),
  };
  return h(MergeReview, { ...props, key: fork });
}
