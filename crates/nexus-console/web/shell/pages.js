// The pages of the console. Only the first is loaded at the start.

import { ActivityPage } from "../activity/activity.js";
import { canWrite, home, identity, isAdmin } from "../lib/login.js";
import { href } from "../lib/router.js";
import { lazy } from "../ui/states.js";

/**
 * @typedef {object} Page
 * @property {string} id The first part of the address.
 * @property {(props: PageProps) => View} view
 * @property {[title: string, icon: IconName, group?: (typeof GROUPS)[number]]} [menu]
 * @property {string} [under] The page that the menu marks instead.
 * @property {boolean} [hasPath]
 * @property {boolean} [isForWriters]
 * @property {"zone" | "node"} [administers]
 */

export const GROUPS = /** @type {const} */ (["Agents and tasks", "Access", "Automation", "Operations"]);

const InboxPage = lazy(async () => (await import("../inbox/inbox.js")).InboxPage);

/** @type {Page[]} */
export const PAGES = [
  { id: "", menu: ["Activity", "Activity"], view: ActivityPage },
  { id: "inbox", menu: ["Inbox", "Inbox"], isForWriters: true, view: InboxPage },
  { id: "approvals", under: "inbox", view: InboxPage },
  { id: "proposal", under: "inbox", view: lazy(async () => (await import("../inbox/proposal.js")).ProposalPage) },
  { id: "skill", under: "inbox", view: lazy(async () => (await import("../inbox/skill.js")).SkillPage) },
  { id: "session", under: "", view: lazy(async () => (await import("../activity/session.js")).SessionPage) },
  {
    id: "files",
    menu: ["Files", "Folder"],
    hasPath: true,
    view: lazy(async () => (await import("../files/files.js")).FilesPage),
  },
  { id: "edit", under: "files", view: lazy(async () => (await import("../files/edit.js")).EditPage) },
  { id: "deleted", under: "files", view: lazy(async () => (await import("../time/deleted.js")).DeletedPage) },
  { id: "compare", under: "files", view: lazy(async () => (await import("../time/compare.js")).ComparePage) },
  {
    id: "snapshots",
    menu: ["Snapshots and forks", "GitFork"],
    view: lazy(async () => (await import("../time/snapshots.js")).SnapshotsPage),
  },
  { id: "merge", under: "snapshots", view: lazy(async () => (await import("../time/merge.js")).MergePage) },
  {
    id: "conflicts",
    under: "inbox",
    view: lazy(async () => (await import("../time/site-conflicts.js")).ConflictsPage),
  },
  {
    id: "search",
    menu: ["Search", "Search"],
    view: lazy(async () => (await import("../knowledge/search.js")).SearchPage),
  },
  {
    id: "agents",
    menu: ["Agents", "Bot", "Agents and tasks"],
    view: lazy(async () => (await import("../sharing/agents.js")).AgentsPage),
  },
  {
    id: "memory",
    menu: ["Memory", "Brain", "Agents and tasks"],
    view: lazy(async () => (await import("../knowledge/memory.js")).MemoryPage),
  },
  {
    id: "sharing",
    menu: ["Sharing", "Share2", "Access"],
    hasPath: true,
    view: lazy(async () => (await import("../sharing/sharing.js")).SharingPage),
  },
  {
    id: "accounts",
    menu: ["Connected accounts", "Cloud", "Access"],
    view: lazy(async () => (await import("../sharing/accounts.js")).AccountsPage),
  },
  {
    id: "tasks",
    menu: ["Tasks", "ListChecks", "Agents and tasks"],
    view: lazy(async () => (await import("../operations/tasks.js")).TasksPage),
  },
  {
    id: "users",
    menu: ["Users and groups", "Users", "Access"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/users.js")).UsersPage),
  },
  {
    id: "keys",
    menu: ["Keys", "KeyRound", "Access"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/keys.js")).KeysPage),
  },
  {
    id: "zones",
    menu: ["Zones", "Network", "Operations"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/zones.js")).ZonesPage),
  },
  {
    id: "usage",
    menu: ["Usage", "ChartPie", "Operations"],
    administers: "zone",
    hasPath: true,
    view: lazy(async () => (await import("../operations/usage.js")).UsagePage),
  },
  {
    id: "health",
    menu: ["Health", "CircleAlert", "Operations"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/health.js")).HealthPage),
  },
  {
    id: "cluster",
    menu: ["Cluster", "Server", "Operations"],
    administers: "node",
    view: lazy(async () => (await import("../operations/cluster.js")).ClusterPage),
  },
  {
    id: "jobs",
    menu: ["Jobs", "Activity", "Operations"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/jobs.js")).JobsPage),
  },
  {
    id: "backups",
    menu: ["Backups", "Archive", "Operations"],
    administers: "node",
    view: lazy(async () => (await import("../operations/backups.js")).BackupsPage),
  },
  {
    id: "workflows",
    menu: ["Workflows", "Workflow", "Automation"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/workflows.js")).WorkflowsPage),
  },
  {
    id: "webhooks",
    menu: ["Webhooks", "Webhook", "Automation"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/webhooks.js")).WebhooksPage),
  },
  {
    id: "refusals",
    menu: ["Refusals", "Ban", "Access"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/refusals.js")).RefusalsPage),
  },
  {
    id: "sql",
    menu: ["SQL", "Database", "Operations"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/sql.js")).SqlPage),
  },
];

/** Returns the pages that the login has a use for. The node decides what each may show. */
export const menuItems = () =>
  PAGES.flatMap(({ id, menu, hasPath, isForWriters, administers }) => {
    const isAllowed = !administers || (isAdmin() && (administers === "zone" || identity.value?.zone === "root"));
    return menu && isAllowed && (!isForWriters || canWrite())
      ? { id, title: menu[0], icon: menu[1], group: menu[2], address: href(id, hasPath ? home() : "") }
      : [];
  });
