// Fills a node with the morning's work of a small team, so that every view has something to show.

import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";

export const sample = (name) => readFileSync(new URL(`../../../../tests/samples/documents/${name}`, import.meta.url));
export const SETTINGS = { NEXUS_OUTBOUND_HOSTS: "127.0.0.1", NEXUS_MOUNTABLE: `file:${tmpdir()}` };

const CHARGE = `import time

from shop.payments import gateway
from shop.orders import Order

TIMEOUT_SECONDS = 5


def charge(order: Order) -> str:
    """Charges the customer, and returns the receipt."""
    receipt = gateway.charge(order.total, timeout=TIMEOUT_SECONDS)
    order.mark_paid(receipt, at=time.time())
    return receipt
`;
const RETRY = `from collections.abc import Callable


def retry[T](call: Callable[[], T], attempts: int = 3) -> T:
    for _ in range(attempts - 1):
        try:
            return call()
        except TimeoutError:
            continue
    return call()
`;
const README = `# Shop

The online shop, with **orders**, payments and refunds.

## Refunds

A refund reaches the customer within five days. See the [contract](docs/contract.pdf).

| Service | Owner |
| --- | --- |
| Orders | Ada |
| Payments | Ben |

\`\`\`
make test
\`\`\`
`;

async function setUpAutomation(node) {
  const receiver = createServer((_, response) => response.end("thanks")).listen(0, "127.0.0.1");
  await once(receiver.unref(), "listening");
  receiver.on("connection", (socket) => socket.unref());
  const url = `http://127.0.0.1:${receiver.address().port}/hooks/docs`;
  await node.post("webhooks", { name: "publish-docs", url, paths: ["/shop/docs/**"] });
  const path = "/finance/.nexus/workflows/index.yaml";
  await node.write({
    [path]: `description: Lists each new report.
on: { files: { paths: "*.csv" } }
steps: [write: { path: index.md, append: true, content: "- {{ event.path }}\\n" }]`,
  });
  await node.post("workflows/enable", { path });
}

async function setUpZones(node) {
  const quota = { bytes: 2 << 20, files: 1000 };
  await node.post("zones", { name: "research", description: "Papers and experiments", at: "/research", quota });
  await node.post("zones", { name: "support", description: "Tickets and answers", at: "/support" });
  await node.write({ "/research/survey.txt": "Customers like quick refunds.\n".repeat(2000) });
  mkdirSync(`${node.folder}/archive`);
  await node.post("stores", { path: "/archive", store: `file:${node.folder}/archive` });
  await node.call("PATCH", "quotas", { path: "/shop", bytes: 256 << 10 });
}

async function addProposals(node, ada, until) {
  const access = { agent: "editor", path: "/shop", rights: "read-only", propose: true, until };
  const editor = node.withKey((await ada.post("delegations", access)).secret);
  await editor.write({
    "/shop/docs/refunds.md": "# Refund policy\n\nWe pay a refund for any order within 60 days.\n",
    "/shop/docs/shipping.md": "# Shipping\n\nA parcel arrives within a week.\n",
  });
  await editor.post("proposals/submit", { title: "Allow more time for returns" });
  await ada.write({
    "/drafts/invoices/SKILL.md": "---\nname: invoices\ndescription: Checks invoices.\n---\nCompare the totals first.\n",
  });
  await ada.post("skills/proposals", { name: "/drafts/invoices", comment: "We do this every month." });
}

/** `pass(minutes)` is called wherever time passes in the story. */
export async function addTeam(node, pass = () => {}) {
  for (const name of ["ada", "ben", "chen"]) node.cli(`users add ${name} --email ${name}@example.org`);
  await node.post("groups", { name: "finance", add: ["user:ada", "user:chen"] });
  await setUpAutomation(node);
  const ada = await node.newKey("user", "ada");
  await ada.inSession("import-shop").write({
    "/shop/README.md": README,
    "/shop/logo.svg": readFileSync(new URL("../../web/icon.svg", import.meta.url)),
    "/shop/settings.toml": "[payments]\ncurrency = 'EUR'\nattempts = 1\n",
    "/shop/src/orders.py": "class Order:\n    total: int\n",
    "/shop/src/payments/charge.py": CHARGE,
    "/shop/src/payments/legacy.py": "def charge_twice(order):\n    raise NotImplementedError\n",
    "/shop/docs/contract.pdf": sample("contract.pdf"),
    "/shop/docs/handbook.docx": sample("handbook.docx"),
  });
  await setUpZones(node);
  const analyst = (await node.newKey("agent", "analyst")).inSession("quarterly-report");
  await node.post("shares/restrict", { path: "/finance" });
  for (const subject of ["group:finance", "agent:analyst"])
    await node.post("shares", { path: "/finance", with: subject, role: "editor" });
  await node.post("public-links", { path: "/finance" });
  await node.post("snapshots", { name: "release-1.4", path: "/shop", description: "Before the agents began" });
  await ada.post("forks", { from: "/shop", to: "/shop-dollars" });
  await ada.write({ "/shop-dollars/settings.toml": "[payments]\ncurrency = 'USD'\nattempts = 2\n" });

  const until = new Date(Date.now() + 7 * 86_400_000).toISOString();
  const delegation = await ada.post("delegations", { agent: "coder", path: "/shop", rights: "read-write", until });
  const coder = node.withKey(delegation.secret).inSession("retry-failed-payments");
  const writer = (await node.newKey("agent", "writer")).inSession("update-refund-policy");
  pass(6);
  await analyst.write({ "/finance/sales.csv": "Region;Orders;Revenue\nNorth;1204;48160\nSouth;987;39480\n" });
  pass(12);
  await writer.write({ "/shop/docs/refunds.md": "# Refund policy\n\nWe pay a refund for any order within 30 days.\n" });
  pass(7);
  await analyst.write({ "/finance/summary.md": "# Third quarter\n\nRevenue rose by 12 %, and refunds fell.\n" });
  await analyst.post("memories", { text: "The financial year begins in April.", scope: "zone", tags: ["finance"] });
  await analyst.post("memories", { text: "Chen wants reports as tables, not charts.", scope: "zone", pending: true });
  pass(9);
  await coder.write({ "/shop/src/payments/retry.py": RETRY, "/shop/tests/test_retry.py": "def test_retry(): ...\n" });
  await coder.remove("/shop/src/payments/legacy.py");
  await coder.write({ "/finance/bonus.txt": "" }).catch(() => "refused, as intended");
  pass(5);
  await writer.write({ "/shop/README.md": README.replace("five", "three") });
  pass(14);
  await coder.write({
    "/shop/settings.toml": "[payments]\ncurrency = 'EUR'\nattempts = 3\n",
    "/shop/src/payments/charge.py": CHARGE.replace("= 5", "= 30")
      .replace("import gateway", "import gateway, retry")
      .replace(/gateway.charge.*/, "retry(lambda: $&)"),
  });
  await addProposals(node, ada, until);
  const workflow = "/finance/.nexus/workflows/publish.yaml";
  await node.write({ [workflow]: "on: {manual: true}\nsteps: [approval: {message: 'Publish the quarterly report?'}]" });
  await node.post("workflows/enable", { path: workflow });
  await node.post("workflows/runs", { workflow });
  await node.indexed();
  await node.post("tasks", { queue: "/finance", payload: { summarise: "sales.csv" }, capabilities: ["csv"] });
  await node.post("jobs", { kind: "verify" });
  node.cli(`backup ${node.folder}/backups`);
}

/** Every view: its name, its address, a text that it shows, and optionally the button that opens it. */
export const VIEWS = [
  ["activity", "", "retry-failed-payments"],
  ["palette", "", "Switch theme", /^Go to…/],
  ["session", "session?name=retry-failed-payments", "TIMEOUT_SECONDS"],
  ["undo", "session?name=retry-failed-payments", "How the files will change", "Undo all"],
  ["folder", "files/", "Attached store"],
  ["code", "files/shop/src/payments/charge.py", "mark_paid"],
  ["markdown", "files/shop/README.md", /^orders$/],
  ["image", "files/shop/logo.svg", "Show text"],
  ["pdf", "files/shop/docs/contract.pdf", "Page 1 of"],
  ["office", "files/shop/docs/handbook.docx", "Show text"],
  ["table", "files/finance/sales.csv", /^48160$/],
  ["edit", "edit/shop/src/payments/retry.py", "TimeoutError"],
  ["history", "files/shop?at=now", "revision"],
  ["saves", "files/shop/src/payments/charge.py?at=now", /^Show$/],
  ["blame", "files/shop/src/payments/charge.py?blame=true", "by 2 authors"],
  ["documents", "session?name=import-shop", "handbook.docx"],
  ["deleted", "deleted/shop", "legacy.py"],
  ["compare", "compare/shop?from=release-1.4", "three"],
  ["snapshots", "snapshots", "Before the agents began"],
  ["merge", "merge/shop-dollars", "1 to resolve"],
  ["combine", "merge/shop-dollars", "Both sides changed", "Combine…"],
  ["conflicts", "conflicts/", "There are no conflicts"],
  ["inbox", "inbox", "Allow more time for returns"],
  ["approvals", "approvals", "Publish the quarterly report?"],
  ["proposal", "inbox", "within 60 days", "Allow more time for returns"],
  ["skill", "inbox", "Compare the totals first", "invoices"],
  ["search", "search?q=refund&path=/shop", "within 30 days"],
  ["memory", "memory", "begins in April"],
  ["sharing", "sharing/finance?subject=user:chen", "has this access"],
  ["agents", "agents", "analyst"],
  ["connect", "agents", "sees nothing outside", "Connect an agent"],
  ["accounts", "accounts", "No connected accounts"],
  ["users", "users", "ben@example.org"],
  ["keys", "keys", "laptop"],
  ["zones", "zones", "Papers and experiments"],
  ["usage", "usage/shop", "of 256 KiB"],
  ["cluster", "cluster", "runs alone"],
  ["jobs", "jobs", "verify"],
  ["queues", "tasks", "/finance"],
  ["tasks", "tasks?queue=/finance", "summarise"],
  ["task", "tasks?queue=/finance", "summarise", "Details"],
  ["backups", "backups", "3 zones"],
  ["workflows", "workflows", "succeeded"],
  ["workflow-run", "workflows?run=1", "sales.csv"],
  ["webhooks", "webhooks", "delivered"],
  ["refusals", "refusals", "coder"],
  ["sql", "sql", "agent:analyst", "Run query"],
];

export async function showView(page, [, address, text, button]) {
  await page.visit(address);
  if (button instanceof RegExp) await page.keyboard.press("Control+k");
  else if (button) await page.use(button);
  await page.see(text);
  await page.settle();
}
