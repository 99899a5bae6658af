// File names that are safe at the receiver. The rules are those of `helio inbox`, in net/client/src/files/file_name.rs.

const NAME_BYTES_MAX = 200;
/** An extension up to this length survives when a name is shortened. */
const EXTENSION_BYTES_MAX = 16;
/** Control characters, characters that hide or reverse text, and those that some filesystem refuses. */
const UNSAFE = /[\p{Cc}\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffd:*?"<>|]/gu;

/** A name that cannot leave its folder or hide, is never empty, and has at most 200 bytes. */
export function safeName(name: string): string {
  const last = name.split(/[/\\]/).pop() ?? "";
  return trimmed(shortened(trimmed(last.replace(UNSAFE, "_")))) || "image";
}

/** A relative path whose parts are all safe names. A leading dot becomes `_`, so `.config` stays apart from `config`. */
export function safePath(path: string): string {
  return path.split("/").map((part) => safeName(part.replace(/^\.|\\/g, "_"))).join("/");
}

function trimmed(name: string): string {
  return name.replace(/^[.\p{White_Space}]+|[.\p{White_Space}]+$/gu, "");
}

function shortened(name: string): string {
  const encoder = new TextEncoder();
  if (encoder.encode(name).length <= NAME_BYTES_MAX) return name;
  const ending = /\.[^.]*$/.exec(name)?.[0] ?? "";
  const extension = encoder.encode(ending).length <= EXTENSION_BYTES_MAX ? ending : "";
  // This writes whole characters only.
  const { read } = encoder.encodeInto(name, new Uint8Array(NAME_BYTES_MAX - encoder.encode(extension).length));
  return name.slice(0, read) + extension;
}
