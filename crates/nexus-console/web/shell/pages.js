// The pages of the console. Only the first is loaded at the start.

import { ActivityPage } from "../activity/activity.js";
import { home, identity, isAdmin } from "../lib/login.js";
import { href } from "../lib/router.js";
import { lazy } from "../ui/states.js";

/**
 * @typedef {object} Page
 * @property {string} id The first part of the address.
 * @property {(props: PageProps) => View} view
 * @property {[title: string, icon: IconName]} [menu]
 * @property {string} [under] The page that the menu marks instead.
 * @property {boolean} [hasPath]
 * @property {"zone" | "node"} [administers]
 */

/** @type {Page[]} */
export const PAGES = [
  { id: "", menu: ["Activity", "Activity"], view: ActivityPage },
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
    menu: ["Conflicts", "GitMerge"],
    hasPath: true,
    view: lazy(async () => (await import("../time/site-conflicts.js")).ConflictsPage),
  },
  {
    id: "approvals",
    menu: ["Approvals", "Check"],
    view: lazy(async () => (await import("../operations/approvals.js")).ApprovalsPage),
  },
  {
    id: "search",
    menu: ["Search", "Search"],
    view: lazy(async () => (await import("../knowledge/search.js")).SearchPage),
  },
  {
    id: "memory",
    menu: ["Memory", "Brain"],
    view: lazy(async () => (await import("../knowledge/memory.js")).MemoryPage),
  },
  {
    id: "sharing",
    menu: ["Sharing", "Share2"],
    hasPath: true,
    view: lazy(async () => (await import("../sharing/sharing.js")).SharingPage),
  },
  { id: "agents", menu: ["Agents", "Bot"], view: lazy(async () => (await import("../sharing/agents.js")).AgentsPage) },
  {
    id: "accounts",
    menu: ["Connected accounts", "Cloud"],
    view: lazy(async () => (await import("../sharing/accounts.js")).AccountsPage),
  },
  {
    id: "tasks",
    menu: ["Tasks", "Inbox"],
    view: lazy(async () => (await import("../operations/tasks.js")).TasksPage),
  },
  {
    id: "users",
    menu: ["Users and groups", "Users"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/users.js")).UsersPage),
  },
  {
    id: "keys",
    menu: ["Keys", "KeyRound"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/keys.js")).KeysPage),
  },
  {
    id: "zones",
    menu: ["Zones", "Network"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/zones.js")).ZonesPage),
  },
  {
    id: "usage",
    menu: ["Usage", "ChartPie"],
    administers: "zone",
    hasPath: true,
    view: lazy(async () => (await import("../operations/usage.js")).UsagePage),
  },
  {
    id: "health",
    menu: ["Health", "CircleAlert"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/health.js")).HealthPage),
  },
  {
    id: "cluster",
    menu: ["Cluster", "Server"],
    administers: "node",
    view: lazy(async () => (await import("../operations/cluster.js")).ClusterPage),
  },
  {
    id: "jobs",
    menu: ["Jobs", "ListChecks"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/jobs.js")).JobsPage),
  },
  {
    id: "backups",
    menu: ["Backups", "Archive"],
    administers: "node",
    view: lazy(async () => (await import("../operations/backups.js")).BackupsPage),
  },
  {
    id: "workflows",
    menu: ["Workflows", "Workflow"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/workflows.js")).WorkflowsPage),
  },
  {
    id: "webhooks",
    menu: ["Webhooks", "Webhook"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/webhooks.js")).WebhooksPage),
  },
  {
    id: "refusals",
    menu: ["Refusals", "Ban"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/refusals.js")).RefusalsPage),
  },
  {
    id: "sql",
    menu: ["SQL", "Database"],
    administers: "zone",
    view: lazy(async () => (await import("../operations/sql.js")).SqlPage),
  },
];

/** Returns the pages that the login has a use for. The node decides what each may show. */
export const menuItems = () =>
  PAGES.flatMap(({ id, menu, hasPath, administers }) => {
    const isAllowed = !administers || (isAdmin() && (administers === "zone" || identity.value?.zone === "root"));
    return menu && isAllowed
      ? { id, administers, title: menu[0], icon: menu[1], address: href(id, hasPath ? home() : "") }
      : [];
  });
