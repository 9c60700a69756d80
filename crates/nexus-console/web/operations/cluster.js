// The members of a cluster, and the leader of each zone.

import { allow, get } from "../lib/api.js";
import { el } from "../lib/dom.js";
import { count, number, size } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { badge, card, pageHead } from "../ui/parts.js";
import { empty, notice, problem, show } from "../ui/states.js";
import { moreButton, table } from "../ui/table.js";
import { useState } from "../vendor/core.js";
import { bar, POLL, stateBadge } from "./status.js";

const ZONES_AT_ONCE = 100;
const load = () =>
  Promise.all([get("cluster").catch(allow("unsupported")), get("cluster/placement").catch(allow("unsupported"))]);

export function ClusterPage() {
  const loaded = useLoad(load, [], POLL);
  const [shown, setShown] = useState(ZONES_AT_ONCE);
  return [
    pageHead("Cluster", "The nodes, and the zones that each stores and leads."),
    !!loaded.error &&
      el(
        "p.muted",
        "Without a quorum, run ",
        el("code", "nexus-node cluster status"),
        " on a member to see who answers.",
      ),
    // An outdated table would show dead members as up.
    problem(loaded.error) ??
      show(loaded, ([cluster, placement]) => [
        !cluster &&
          !placement &&
          el(
            "div.card",
            empty(
              "Server",
              "This node runs alone",
              "It serves all zones itself. The command “nexus-node cluster init” starts a cluster.",
            ),
          ),
        cluster?.members.some((it) => !it.answers) &&
          notice("warn", "A member is down. A zone stops when it loses the majority of its members."),
        placement?.warnings.map((warning) => notice("warn", warning)),
        cluster &&
          card(
            "Members",
            table(cluster.members, "No members", {
              Node: (it) => [el("code", it.id), " ", it.id === cluster.leader && badge("leads the root zone", "info")],
              Address: (it) => it.address,
              Role: (it) => it.role,
              State: (it) => stateBadge(it.answers ? (it.drained ? "drained" : "up") : "down"),
              Behind: (it) => it.behind != null && count(it.behind, "commit"),
              "Damaged zones": (it) =>
                it.damaged_zones.length ? it.damaged_zones.map((zone) => badge(zone, "bad")) : "None",
            }),
          ),
        placement && [
          card(
            "Load, without the root zone",
            table(placement.nodes, "No nodes", {
              Node: (it) => el("code", it.id),
              State: (it) => stateBadge(it.state),
              Domain: (it) => it.domain,
              Version: (it) => it.version,
              Zones: (it) => [
                `Leads ${it.leads}, stores ${it.replicas}`,
                bar([it.leads, it.replicas - it.leads], placement.zones.length),
              ],
              Size: (it) => size(it.bytes),
              "Requests/s": (it) => number(it.requests_per_second),
            }),
          ),
          card("Leaders", [
            table(placement.zones.slice(0, shown), "There is only the root zone", {
              Zone: (it) => it.name,
              Leader: (it) => (it.leader ? el("code", it.leader) : "None"),
              Replicas: (it) =>
                el("code", it.replicas.join(", "), it.moving_to.length > 0 && ` → ${it.moving_to.join(", ")}`),
              Size: (it) => size(it.bytes),
              "Requests/s": (it) => number(it.requests_per_second),
            }),
            moreButton(placement.zones.length > shown && (() => setShown(shown + ZONES_AT_ONCE))),
          ]),
        ],
      ]),
  ];
}
