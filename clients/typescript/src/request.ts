// Builds requests. This module does no I/O.

import { NexusError } from "./errors.js";

/** Whether a request may be sent again after its response was lost. */
export type Retry = "always" | "with_key" | "never";

export type Body = string | Uint8Array | Blob | ReadableStream<Uint8Array>;

export interface CallOptions {
  /** Ends the call and its retries. A change that was already sent may still be applied. */
  signal?: AbortSignal;
}

export interface Request extends CallOptions {
  method: string;
  route: string;
  retry: Retry;
  query?: object;
  headers?: Record<string, string | undefined>;
  body?: Body;
}

/** Builds the request of a generated operation. */
export function request(
  [method, pattern, retry, body]: [string, string, Retry, "body"?],
  args: object,
  { signal }: CallOptions = {},
): Request {
  const rest: Record<string, unknown> = { ...args };
  const route = pattern.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = String(rest[name] ?? "");
    delete rest[name];
    return pattern === "files/{path}" ? encodePath(value) : encodeSegment(value, { [name]: value });
  });
  if (!body) return { method, route, retry, signal, query: rest };
  return { method, route, retry, signal, body: JSON.stringify(rest), headers: { "content-type": "application/json" } };
}

/** Encodes an absolute path for the route `files/{path}`. */
export function encodePath(path: string): string {
  const names = path.split("/").filter(Boolean);
  if (!path.startsWith("/") || names.length === 0) {
    throw new NexusError("invalid_argument", "a file's path must begin with / and have a name", { path });
  }
  return names.map((name) => encodeSegment(name, { path })).join("/");
}

/** `fetch` resolves `.` and `..`, even if they are encoded, and would then call another route. */
function encodeSegment(name: string, context: Record<string, string>): string {
  if (["", ".", ".."].includes(name))
    throw new NexusError("invalid_argument", `"${name}" is not a valid name`, context);
  return encodeURIComponent(name);
}

export function target({ route, query = {} }: Request): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== null);
  const text = given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
  return `/api/v2/${route}${text && "?"}${text}`;
}

/** Returns 32 random hexadecimal digits. Browsers offer `randomUUID` only on secure pages. */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (it) => it.toString(16).padStart(2, "0")).join("");
}
