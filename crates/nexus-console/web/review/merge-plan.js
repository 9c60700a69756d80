// Loads the result of a merge, with the person's choices for its conflicts.

/**
 * What is merged: a fork or a proposal.
 * @typedef {object} Source
 * @property {string} id
 * @property {[target: string, changed: string]} sides Their names in a sentence.
 * @property {(fields: Fields) => Promise<Page>} review
 */
/** @typedef {Pick<Api["ReviewMerge"], "cursor" | "diffs" | "limit" | "paths" | "resolutions" | "strategy">} Fields */
/** @typedef {{review: Api["MergeReview"], proposal?: Api["Proposal"]}} Page */

/**
 * `between` identifies the two versions between which the person chose.
 * @typedef {Api["MergeResolution"] & {between?: string, isSettled: boolean}} Choice
 */

/**
 * @typedef {object} Plan
 * @property {Api["MergeReview"]} result What a merge with `resolutions` commits.
 * @property {Api["MergeResolution"][]} resolutions
 * @property {Api["MergeReview"]} plain The result without any choice.
 * @property {Api["MergeEntry"][]} taken The conflicting entries as they would be if the changed side won.
 * @property {Api["Proposal"]} [proposal]
 */

const PAGE = 1000;

/**
 * The person's choices for each source, which last while they look at other pages.
 * @type {Map<string, Map<string, Choice>>}
 */
const choicesBySource = new Map();
addEventListener("beforeunload", (event) => {
  if ([...choicesBySource.values()].some((choices) => choices.size)) event.preventDefault();
});

/** @type {(source: Source) => Map<string, Choice>} */
export function choicesFor({ id }) {
  const choices = choicesBySource.get(id) ?? new Map();
  choicesBySource.set(id, choices);
  return choices;
}

/** @type {(entries: Api["MergeEntry"][], path: string) => Api["MergeEntry"] | undefined} */
export const conflictAt = (entries, path) => entries.find((entry) => entry.conflicts.some((it) => it.path === path));

/** @type {(taken: Api["MergeEntry"][], path: string) => string | undefined} */
export const versionsAt = (taken, path) => conflictAt(taken, path)?.digest;

/** @type {(source: Source, fields: Fields, pages?: number) => Promise<Page>} */
export async function loadPages(source, fields, pages = Number.POSITIVE_INFINITY) {
  const first = await source.review({ ...fields, limit: PAGE });
  const { review } = first;
  for (let loaded = 1; loaded < pages && review.next; loaded++) {
    const { entries, next } = (await source.review({ ...fields, limit: PAGE, cursor: review.next })).review;
    [review.entries, review.next] = [[...review.entries, ...entries], next];
  }
  return first;
}

/** @type {(source: Source, plain: Api["MergeReview"], diffs: boolean) => Promise<Api["MergeEntry"][]>} */
async function loadTaken(source, plain, diffs) {
  const paths = plain.entries.filter((it) => it.conflicts.length).map((it) => it.path);
  return paths.length ? (await loadPages(source, { paths, diffs, strategy: "theirs" })).review.entries : [];
}

/** @type {(source: Source, pages: number) => Promise<Plan>} */
export async function loadPlan(source, pages) {
  const { review: plain, proposal } = await loadPages(source, { diffs: true }, pages);
  const taken = await loadTaken(source, plain, true);
  const resolutions = [...choicesFor(source).values()]
    .filter((it) => it.isSettled && conflictAt(plain.entries, it.path) && it.between === versionsAt(taken, it.path))
    .map(({ path, take, content }) => ({ path, take, content }));
  const result = resolutions.length ? (await loadPages(source, { diffs: true, resolutions }, pages)).review : plain;
  return { result, resolutions, plain, taken, proposal };
}

/**
 * A choice hides the side that loses, so the result stays the same when that side changes.
 * @type {(source: Source, plan: Plan) => Promise<boolean>}
 */
export async function areChoicesCurrent(source, { plain, taken, resolutions }) {
  const now = resolutions.length ? await loadTaken(source, plain, false) : [];
  return resolutions.every(({ path }) => versionsAt(now, path) === versionsAt(taken, path));
}

/** @type {(shown: Api["MergeReview"], latest: Api["MergeReview"]) => boolean} */
export const isOutdated = (shown, latest) =>
  shown.total !== latest.total ||
  shown.hidden !== latest.hidden ||
  latest.entries.slice(0, shown.entries.length).some((it, index) => it.digest !== shown.entries[index].digest);

/** @type {(earlier: Api["MergeReview"], later: Api["MergeReview"]) => string[]} */
export function pathsChangedBetween(earlier, later) {
  const known = new Set(earlier.entries.map((it) => it.digest));
  const comparable = earlier.next ? later.entries.slice(0, earlier.entries.length) : later.entries;
  return comparable.filter((it) => !known.has(it.digest)).map((it) => it.path);
}

/**
 * Returns the chosen entries, and those without which they cannot be merged.
 * @type {(entries: Api["MergeEntry"][], chosen: Set<string>) => Api["MergeEntry"][]}
 */
export function withNeeds(entries, chosen) {
  const [byPath, paths] = [Map.groupBy(entries, (it) => it.path), new Set(chosen)];
  for (const path of paths) for (const needed of byPath.get(path)?.flatMap((it) => it.needs) ?? []) paths.add(needed);
  return entries.filter((it) => paths.has(it.path));
}
