/** Every override, decision, grant, usage row and settlement has one of these fields. */
const RESULT_FIELDS = ["revision", "remaining", "used", "committed"];

/** The options of express-rate-limit that have another name here. */
const ALIASES = new Map([
  ["keyGenerator", "key"],
  ["handler", "onDenied"],
  ["skipFailedRequests", "refundIf"],
  ["skipSuccessfulRequests", "refundIf"],
]);

const stemOf = (name: string) => name.toLowerCase().replace(/[_-]|(ms|seconds|s)$/g, "");

/**
 * Returns a function that throws a `TypeError` if the options of `owner` aren't an object, or include one that is not
 * in `names`. The result of another call, such as a stored override, may have surplus fields.
 */
export function optionChecker(owner: string, names: readonly string[]): (options: object) => void {
  const known = new Set(names);
  const list = `its options are ${names.join(", ")}`;
  return (options) => {
    const isRecord = Object.prototype.toString.call(options) === "[object Object]"; // unlike a Date or a promise
    if (!isRecord && options !== undefined) throw new TypeError(`${owner} needs an object with options; ${list}`);
    for (const name in options) {
      if (known.has(name)) continue;
      const meant = names.find((each) => each === ALIASES.get(name) || stemOf(each) === stemOf(name));
      if (!meant && RESULT_FIELDS.some((field) => field in options)) continue;
      throw new TypeError(`${owner} has no option ${JSON.stringify(name)}; ${meant ? `use ${meant}` : list}`);
    }
  };
}

/** A number in place of a call's options is its cost. */
export function costOptions<T>(options: T | number): T | { cost: number } {
  return typeof options === "number" ? { cost: options } : options;
}

/** Returns a function that emits each message once, as a process warning. */
export function warnOnce(code: string): (message: string) => void {
  const seen = new Set<string>();
  return (message) => {
    if (!seen.has(message)) process.emitWarning(message, { type: "RlstoreWarning", code });
    seen.add(message);
  };
}
