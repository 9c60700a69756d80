// Sends one file. A large one goes in parts, with the tus protocol, and continues where it stopped.

import { allow, apiUrl, fileUrl, request } from "../lib/api.js";
import { storageKey } from "../lib/login.js";
import { nameOf } from "../lib/paths.js";

const PART_BYTES = 4 << 20;

/** @typedef {{path: string, file?: File}} Item An item without a file is an empty folder. */

/** @type {(item: Item, session: string, signal: AbortSignal, onProgress: (bytes: number) => void) => Promise<unknown>} */
export async function send({ path, file }, session, signal, onProgress) {
  /** @type {(method: string, url: string, headers?: object, body?: BodyInit) => Promise<Headers>} */
  const call = async (method, url, headers, body) =>
    (await request(url, { method, body, signal, headers: { "x-nexus-session": session, ...headers } })).headers;
  if (!file)
    return call(
      "POST",
      apiUrl("mkdir"),
      {},
      new Blob([JSON.stringify({ path, parents: true, exist_ok: true })], { type: "application/json" }),
    );
  // Bytes are read before they are sent, or an unreadable file would look like a lost connection.
  if (file.size <= PART_BYTES) return call("PUT", fileUrl(path, { parents: true }), {}, await file.arrayBuffer());

  const tus = { "tus-resumable": "1.0.0" };
  const key = storageKey("upload", path, file.size, file.lastModified);
  let id = localStorage.getItem(key);
  const known = id
    ? await call("HEAD", apiUrl(`uploads/${id}`), tus).catch(allow("not_found", "permission_denied"))
    : undefined;
  if (!known) {
    const metadata = `path ${btoa(String.fromCharCode(...new TextEncoder().encode(path)))},parents`;
    const created = await call("POST", apiUrl("uploads"), {
      ...tus,
      "upload-length": file.size,
      "upload-metadata": metadata,
    });
    id = nameOf(created.get("location") ?? "");
    localStorage.setItem(key, id);
  }
  for (let offset = Number(known?.get("upload-offset") ?? 0); offset < file.size; ) {
    onProgress(offset);
    const headers = { ...tus, "upload-offset": offset, "content-type": "application/offset+octet-stream" };
    const sent = await call(
      "PATCH",
      apiUrl(`uploads/${id}`),
      headers,
      await file.slice(offset, offset + PART_BYTES).arrayBuffer(),
    );
    offset = Number(sent.get("upload-offset"));
  }
  localStorage.removeItem(key);
}
