export {
  type Content,
  type FileVersion,
  Nexus,
  type ReadOptions,
  type WatchEvent,
  type WriteOptions,
} from "./client.js";
export { NexusError } from "./errors.js";
export type * as api from "./generated/types.js";
export type { Body, CallOptions } from "./request.js";
export type { NexusOptions } from "./transport.js";
