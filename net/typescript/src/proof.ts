// Says which images were seen at the places that a request names. A restored cluster has other images there.

/** The proof of each `Image`, if its gateway gave one. */
export const proofs = new WeakMap<object, string | undefined>();

/** The proof as the last parameters of a query. */
export function proofQuery(...all: (string | undefined)[]): string {
  const given = all.filter((proof) => proof !== undefined);
  return given.length ? `&proof=${given.join()}` : "";
}
