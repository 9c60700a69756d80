// Converts between bytes and the encodings of just-bash, without Node.js's `Buffer`.

import type { BufferEncoding, FileContent } from "just-bash";

export type Encoding = BufferEncoding | { encoding?: BufferEncoding | null } | undefined;

const nameOf = (encoding: Encoding) => (typeof encoding === "string" ? encoding : encoding?.encoding);

export function toBytes(content: FileContent, encoding: Encoding): Uint8Array {
  if (typeof content !== "string") return new Uint8Array(content);
  switch (nameOf(encoding)) {
    case "base64":
      return toBytes(atob(content), "binary");
    case "hex":
      return Uint8Array.from(content.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
    case "binary":
    case "latin1":
      return new Uint8Array(content.length).map((_, index) => content.charCodeAt(index));
    default:
      return new TextEncoder().encode(content);
  }
}

export function fromBytes(bytes: Uint8Array, encoding: Encoding): string {
  switch (nameOf(encoding)) {
    case "base64":
      return btoa(fromBytes(bytes, "binary"));
    case "hex":
      return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
    case "binary":
    case "latin1": {
      let text = "";
      for (let at = 0; at < bytes.length; at += 8192) text += String.fromCharCode(...bytes.subarray(at, at + 8192));
      return text;
    }
    default:
      return new TextDecoder().decode(bytes);
  }
}
