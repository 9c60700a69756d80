// Numbers, times and names as people read them.

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const moments = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
export const DAY_MS = 86_400_000;
let clockOffset = 0;

/**
 * Ages and expiry times follow the node's clock, which may differ from the browser's.
 * @param {string} time
 */
export function setClock(time) {
  clockOffset = Date.parse(time) - Date.now();
}

export const now = () => Date.now() + clockOffset;
export const number = numbers.format;

/** @type {(amount: number, noun: string) => string} */
export const count = (amount, noun) => `${number(amount)} ${noun}${amount === 1 ? "" : "s"}`;

/** @param {number} bytes */
export function size(bytes) {
  const unit = Math.min(5, Math.floor(Math.log2(bytes || 1) / 10));
  return `${number(bytes / 1024 ** unit)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][unit]}`;
}

/** @param {string | number} time */
export const moment = (time) => moments.format(new Date(time));

/** @param {number} ms */
export function duration(ms) {
  if (ms < 60_000) return `${Math.ceil(ms / 1000) || 1} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min`;
  return ms < DAY_MS ? `${Math.round(ms / 3_600_000)} h` : count(Math.round(ms / DAY_MS), "day");
}

/** @param {string} time */
export function ago(time) {
  const age = now() - Date.parse(time);
  if (Math.abs(age) < 60_000) return "just now";
  return age > 0 ? `${duration(age)} ago` : `in ${duration(-age)}`;
}

/**
 * Shows the characters with which a name could hide or reverse a part of itself.
 * @param {string} text
 */
export const printable = (text) =>
  text.replace(/(?!\t)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);

/**
 * Returns `coder` for `agent:coder` and for a delegate's `agent:coder~KEY`.
 * @param {string} actor
 */
export const actorName = (actor) => actor.replace(/^\w+:|~\w+$/g, "");

/** @param {string} text */
export const capitalised = (text) => text.charAt(0).toUpperCase() + text.slice(1);
