// The first page: who is working, and what each session has done.

import { el, icon } from "../lib/dom.js";
import { printable } from "../lib/format.js";
import { home } from "../lib/login.js";
import { relativeTo } from "../lib/paths.js";
import { href } from "../lib/router.js";
import { askToConnect } from "../sharing/connect.js";
import { avatar, badge, button, card, name, pageHead } from "../ui/parts.js";
import { snippet } from "../ui/snippet.js";
import { empty, notice, show } from "../ui/states.js";
import { moreButton } from "../ui/table.js";
import { useActivity } from "./feed.js";
import { addressOf, isWorking, sentence, tallies, titleOf, undoneBadge } from "./story.js";
import { timeline } from "./timeline.js";

/** @import {Summary} from "./story.js" */

/** @param {Summary} it */
const story = (it) =>
  el(
    "li.story",
    { key: addressOf(it) },
    avatar(it.actor),
    el(
      "div.grow",
      el("div.row", el("a.story-title", { href: addressOf(it) }, name(titleOf(it))), undoneBadge(it)),
      el("p.muted", sentence(it)),
      el(
        "div.chips",
        it.paths.map((path) => el("code", name(relativeTo(path, it.directory)))),
      ),
    ),
    el("div.row.tallies", tallies(it)),
    icon("ChevronRight"),
  );

const firstSteps = () =>
  card(
    "Nothing has happened here yet",
    el(
      "ol.steps",
      el(
        "li",
        el("h3", "Add some files"),
        el("p.muted", "Drop a folder on the Files page. Every change from then on is kept, with its author."),
        button("Open Files", href("files", home()), { icon: "Folder" }),
      ),
      el(
        "li",
        el("h3", "Connect an agent"),
        el("p.muted", "It gets its own key for one folder, and you get the configuration to paste."),
        button("Create its key", askToConnect, { icon: "Bot" }),
      ),
      el(
        "li",
        el("h3", "Watch, review and undo"),
        el("p.muted", "Each session appears on this page as it happens."),
        snippet("Try it in a terminal", "echo hello | nexus write /hello.txt"),
      ),
    ),
  );

/** @param {PageProps} props */
export function ActivityPage({ query: { actor, path } }) {
  const activity = useActivity(path ?? "/", actor);
  const filter = [actor && `by ${actor}`, path && `in ${path}`].filter(Boolean).join(" ");
  return [
    pageHead(
      "Activity",
      "What people and agents have changed. Open a session to review it or take it back.",
      button("Connect an agent", askToConnect, { icon: "Plus", style: "primary" }),
    ),
    filter && notice("info", `Only sessions ${filter} are shown.`, button("Show all", href(""))),
    activity.data?.warnings.map((warning) => notice("warn", warning)),
    show(activity, ({ sessions, awaited, hasMore }) => {
      if (!sessions.length) return filter || hasMore ? empty("Activity", "No recent sessions") : firstSteps();
      const working = new Set(sessions.filter(isWorking).map((it) => it.actor)).size;
      const days = Map.groupBy(sessions, (it) =>
        new Date(it.ended).toLocaleDateString(undefined, { dateStyle: "full" }),
      );
      return [
        card(
          "Timeline",
          timeline(sessions),
          awaited.length > 0 && badge(`Waiting for ${printable(awaited.join(", "))}`),
          el("span.muted", working ? `${working} working now` : "Nobody is working now"),
        ),
        [...days].map(([day, sessions]) => card(day, el("ul.items", sessions.map(story)))),
      ];
    }),
    moreButton(activity.data?.hasMore && activity.more),
  ];
}
