// Formats an error of a worker's function as the failure reason that the cluster stores.

const REASON_BYTES_MAX = 512;
/** The rest is for the worker's name, which the cluster appends. */
const FAILURE_BYTES_MAX = 436;
const MESSAGE_BYTES_MAX = 256;
/** A line of a stack in V8, or in Firefox and Safari. */
const FRAME = /^\s+at |@.*:\d+$/;

const encoder = new TextEncoder();

export function reasonOfRejection(error: Error): string {
  return shortened(textOf(error), REASON_BYTES_MAX);
}

/** As many inner frames as fit, the innermost last, and then the error's type and message. */
export function reasonOfFailure(error: unknown): string {
  const { stack, cause } = Object(error) as Partial<Error>;
  const text = textOf(error);
  const lines = typeof stack === "string" ? stack.replace(text, "").split("\n") : [];
  const [innermost, ...outer] = lines.filter((line) => FRAME.test(line)).map((line) => line.trim());
  let reason = shortened(cause === undefined ? text : `${text} (${textOf(cause)})`, MESSAGE_BYTES_MAX);
  const bytesLeft = (): number => FAILURE_BYTES_MAX - encoder.encode(reason).length - 1;
  if (innermost) reason = `${shortened(innermost, bytesLeft())}\n${reason}`;
  for (const frame of outer) {
    if (encoder.encode(frame).length > bytesLeft()) break;
    reason = `${frame}\n${reason}`;
  }
  return reason;
}

/** Anything can be thrown. */
function textOf(error: unknown): string {
  try {
    const text = String(error);
    return text === "[object Object]" ? String(JSON.stringify(error)) : text;
  } catch {
    return "an object that cannot be shown as text";
  }
}

function shortened(text: string, bytesMax: number): string {
  if (encoder.encode(text).length <= bytesMax) return text;
  return `${text.slice(0, encoder.encodeInto(text, new Uint8Array(bytesMax - 3)).read)}...`;
}
