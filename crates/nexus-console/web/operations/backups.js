// The backups of the node.

import { get, post } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, duration, moment, size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { go, here } from "../lib/router.js";
import { form } from "../ui/form.js";
import { ask, report } from "../ui/overlays.js";
import { button, card, pageHead, time } from "../ui/parts.js";
import { notice, problem, show } from "../ui/states.js";
import { loadedTable } from "../ui/table.js";
import { POLL, stateBadge } from "./status.js";

/** @type {(value: string | undefined, hasOwnBucket: boolean) => void} */
const askForBackup = (value, hasOwnBucket) =>
  ask("Back up all zones", {
    submit: "Back up",
    fields: {
      destination: {
        label: "Bucket",
        value,
        optional: hasOwnBucket,
        hint: `Such as s3://BUCKET/PREFIX.${hasOwnBucket ? " Leave it empty for the node's own bucket." : ""}`,
      },
    },
    async action({ destination }) {
      const backup = await post("backups", { destination: destination.trim() || undefined });
      go(here({ destination: destination.trim() }));
      report(`Backed up ${count(backup.zones, "zone")}.`);
    },
  });

/** @param {Api["CheckBackup"]} backup */
const askToCheck = (backup) =>
  ask(`Check backup ${backup.id}?`, {
    text: "This reads the whole backup, which can take a while.",
    submit: "Check",
    async action() {
      const problems = (await post("backups/check", backup)).flatMap((it) =>
        it.problems.map((problem) => `${it.zone}: ${problem}`),
      );
      if (problems.length) throw new Error(problems.join("; "));
      report("The backup is intact.");
    },
  });

/** @param {PageProps} props */
export function BackupsPage({ query }) {
  const status = useLoad(() => get("backups/status"), [], POLL);
  const last = status.data?.last;
  const destination = query.destination ?? (last?.destination.includes("://") ? last.destination : undefined);
  const backups = useLoad(async () => (destination ? get("backups", { destination }) : []), [destination, last?.id]);
  return [
    pageHead(
      "Backups",
      ["The node backs up to buckets. For a folder, run ", el("code", "nexus backup FOLDER"), "."],
      button("Back up now", () => askForBackup(destination, !!status.data?.every_seconds), {
        icon: "Archive",
        style: "primary",
      }),
    ),
    show(status, ({ error, every_seconds }) => [
      problem(error),
      notice(last ? "info" : "warn", [
        last
          ? [
              `The last backup, of ${count(last.zones, "zone")}, was made `,
              time(last.created),
              `, in ${last.destination}. `,
            ]
          : "No backup has been recorded. ",
        every_seconds ? `One is made every ${duration(every_seconds * 1000)}.` : "None is scheduled.",
      ]),
    ]),
    form({
      isInline: true,
      submit: "List",
      action: (fields) => go(here(fields)),
      fields: {
        destination: { label: "Backups in the bucket", placeholder: "s3://BUCKET/PREFIX", value: destination },
      },
    }),
    destination &&
      card(
        "Stored backups",
        loadedTable(backups, "No backups", {
          Number: (it) => it.id,
          Made: (it) => moment(it.created),
          Contents: (it) => [count(it.zones, "zone"), it.metadata_only && ", metadata only"],
          Added: (it) => size(it.added_bytes),
          State: (it) => stateBadge(it.problems.length ? "failed" : "succeeded", it.problems.join("; ")),
          Actions: ({ id }) => button("Check", () => askToCheck({ id, destination })),
        }),
      ),
  ];
}
