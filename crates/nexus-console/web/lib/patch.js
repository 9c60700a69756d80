// Applies a unified diff.

/**
 * Returns the text after the hunks, which must have been made from `text`.
 * @type {(text: string, hunks: string) => string}
 */
export function patched(text, hunks) {
  const old = text.split(/(?<=\n)/);
  const lines = hunks.split(/(?<=\n)/);
  let [result, used] = ["", 0];
  for (const [index, line] of lines.entries()) {
    const hunk = line.match(/^@@ -(\d+)(,0)?/);
    // An empty range names the line before it.
    const end = hunk ? Number(hunk[1]) - (hunk[2] ? 0 : 1) : used + Number(line[0] === " " || line[0] === "-");
    if (line[0] !== "-") result += old.slice(used, end).join("");
    if (line[0] === "+") result += line.slice(1, lines[index + 1]?.[0] === "\\" ? -1 : undefined);
    used = end;
  }
  return result + old.slice(used).join("");
}
