// Asks the reference filesystem server what is in filesystem.json and writes down its answers, and how it
// describes its tools. By hand, in an empty folder outside of this one:
//
//   npm install @modelcontextprotocol/server-filesystem && node /PATH/TO/tests/reference/record.mjs
//
// `an_agent_made_for_the_filesystem_server_is_answered_the_same` compares Nexus with that.
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const here = dirname(fileURLToPath(import.meta.url));
const story = join(here, 'filesystem.json');
const described = join(here, '../../crates/nexus-mcp-engine/src/filesystem/tools.json');
const server = createRequire(join(process.cwd(), 'x.js')).resolve('@modelcontextprotocol/server-filesystem/dist/index.js');
const { version } = JSON.parse(readFileSync(join(dirname(server), '../package.json')));

// The story speaks of /project.
const folder = mkdtempSync(join(tmpdir(), 'reference-'));
const root = join(folder, 'project');
execFileSync('mkdir', [root]);
const there = (value) => JSON.parse(JSON.stringify(value).replaceAll('/project', root));
const back = (value) => JSON.parse(JSON.stringify(value).replaceAll(root, '/project').replaceAll(folder, ''));

const env = { ...process.env, TZ: 'UTC' };
const child = spawn(process.execPath, [server, root], { env, stdio: ['pipe', 'pipe', 'ignore'] });
const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
let id = 0;
const say = (message) => child.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', ...message })}\n`);
const ask = async (method, params) => {
  say({ id: ++id, method, params });
  return JSON.parse((await lines.next()).value).result;
};
const clientInfo = { name: 'record', version: '1' };
await ask('initialize', { protocolVersion: '2025-11-25', capabilities: {}, clientInfo });
say({ method: 'notifications/initialized' });

const { tools } = await ask('tools/list', {});
const rows = tools.map(({ execution, ...tool }) => JSON.stringify(tool));
writeFileSync(described, `[\n${rows.join(',\n')}\n]\n`);

const { calls } = JSON.parse(readFileSync(story));
const told = [];
for (const { name, arguments: given } of calls) {
  const answer = await ask('tools/call', { name, arguments: there(given) });
  told.push(`    ${JSON.stringify({ name, arguments: given, answer: back(answer) })}`);
}
const head = JSON.stringify(`@modelcontextprotocol/server-filesystem ${version}`);
writeFileSync(story, `{\n  "server": ${head},\n  "calls": [\n${told.join(',\n')}\n  ]\n}\n`);
child.kill();
rmSync(folder, { recursive: true });
