// Lints the source, and checks its types against the API that the node describes.

import { execSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import openapiTypes, { astToString } from "openapi-typescript";
import { Node } from "./support/node.js";

const node = await new Node().start();
const types = await openapiTypes(await node.call("GET", "openapi.json"), { defaultNonNullable: false });
writeFileSync("types/openapi.d.ts", astToString(types));
execSync("node_modules/.bin/biome ci --error-on-warnings && node_modules/.bin/tsc", { stdio: "inherit" });
