// The types that all modules use. openapi.d.ts is generated from the description that a node serves.

import type { components, paths } from "./openapi.js";

type Json<T> = T extends { content: { "application/json": infer Body } } ? Body : unknown;
type Present<T> = [NonNullable<T>] extends [never] ? unknown : NonNullable<T>;
type Field<T, K> = K extends keyof T ? Present<T[K]> : unknown;
type Operation<M, R extends string> = Field<Field<paths, `/api/v2/${R}`>, M>;

declare global {
  type Api = components["schemas"];
  type View = import("preact").ComponentChildren;
  type IconName = keyof typeof import("../libraries/icons.js");
  type Query = Record<string, string | number | boolean | null | undefined>;
  /** The parts of the address that a page receives. */
  type PageProps = { path: string; query: Record<string, string | undefined> };

  type Route<M extends string> = {
    [P in keyof paths]: paths[P] extends Record<M, object> ? (P extends `/api/v2/${infer R}` ? R : never) : never;
  }[keyof paths];
  type RequestOf<M, R extends string> = Field<Field<Operation<M, R>, "parameters">, "query"> &
    Field<Field<Operation<M, R>, "parameters">, "path"> &
    Json<Field<Operation<M, R>, "requestBody">>;
  type ResponseOf<M, R extends string> = Json<Field<Field<Operation<M, R>, "responses">, 200>>;

  interface Window {
    trustedTypes?: { createPolicy<Rules>(name: string, rules: Rules): Rules };
  }
}
