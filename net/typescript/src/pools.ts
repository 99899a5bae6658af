// The routes and rules of pools.

/** The rules of a pool. One that is left out stays as it is, and 0 removes it. */
export interface Rules {
  maxImages?: number;
  maxBytes?: number;
  dropsOldest?: boolean;
  keepForMs?: number;
  attempts?: number;
  retryAfterMs?: number;
  leaseMs?: number;
  attemptTimeMs?: number;
  /** "origin", or the name of a label: the images of each key are worked on in order, by one worker. It cannot change later. */
  orderBy?: string;
  /** Whether an image that fails for good stops its key. By default it is set aside. */
  stopsKey?: boolean;
}

export type Query = Record<string, string | number | boolean>;

export function poolPath(name: string, rest: string, query: Query): string {
  const pairs = Object.entries(query).map(([key, value]): [string, string] => [key, String(value)]);
  return `/v1/pools/${encodeURIComponent(name)}${rest}?${new URLSearchParams(pairs).toString()}`;
}

export function queryOf(rules: Rules): Query {
  const given = Object.entries(rules as Partial<Query>).filter((pair): pair is [string, Query[string]] => pair[1] !== undefined);
  return Object.fromEntries(given.map(([key, value]) => [key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value]));
}
