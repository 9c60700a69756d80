// Reads the content of a file for display or editing.

import { fileUrl, get, request } from "../lib/api.js";
import { extensionOf } from "../lib/paths.js";

/** The node merges texts up to this size. Of a larger text, only the beginning is shown. */
export const TEXT_BYTES_MAX = 4 << 20;
export const MEDIA_BYTES_MAX = 64 << 20;
const IMAGES = ["avif", "bmp", "gif", "ico", "jpeg", "jpg", "png", "svg", "webp"];

/** @type {(path: string, stat: Api["Stat"]) => boolean} */
export const isImage = (path, stat) => IMAGES.includes(extensionOf(path)) && stat.size <= MEDIA_BYTES_MAX;

/**
 * `text` is absent for a binary file. `isExact` means that saving the text would write the same bytes.
 * @type {(path: string, at?: string) => Promise<{text?: string, isExact: boolean, etag?: string}>}
 */
export async function readText(path, at) {
  const isCut = (await get("stat", { path, at })).size > TEXT_BYTES_MAX;
  const response = await request(
    fileUrl(path, { at }),
    isCut ? { headers: { range: `bytes=0-${TEXT_BYTES_MAX - 1}` } } : {},
  );
  const bytes = new Uint8Array(await response.arrayBuffer());
  const etag = response.headers.get("etag")?.split('"')[1];
  const utf16 = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.subarray(0, 2).join()];
  if (!utf16 && bytes.subarray(0, 8192).includes(0)) return { isExact: false, etag };
  try {
    return {
      text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut }),
      isExact: !isCut,
      etag,
    };
  } catch {
    return { text: new TextDecoder(utf16 ?? "windows-1252").decode(bytes), isExact: false, etag };
  }
}
