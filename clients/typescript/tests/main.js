// Runs the tests of the compiled package, which share one node.

import client from "./client.js";
import sameScripts from "./same-scripts.js";
import shell from "./shell.js";
import { startNode } from "./support.js";
import tools from "./tools.js";

const node = await startNode();
for (const register of [client, sameScripts, shell, tools]) register(node);
