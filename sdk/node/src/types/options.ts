const warned = new Set<string>();
const MAX_WARNED = 1000; // names may come from a user's input

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/**
 * Returns a function that warns about each option that is not in `names`, once per name, and once about options that
 * aren't an object. `owner` has the options.
 */
export function optionChecker(owner: string, names: readonly string[]): (options: object) => void {
  const known = new Set(names);
  const warnOfType = warnOnce("unknown-option");
  const wrongType = `the options of ${owner} must be an object, as in take(policy, key, { cost: 50 }), ` +
    `so this value can't be used; options: ${names.join(", ")}`;
  return (options) => {
    if (options !== undefined && !isObject(options)) return warnOfType(wrongType);
    for (const name in options) {
      if (known.has(name) || warned.has(name) || warned.size >= MAX_WARNED) continue;
      warned.add(name);
      const message = `${owner} has no option ${JSON.stringify(name)} and ignores it; options: ${names.join(", ")}`;
      process.emitWarning(message, { type: "RlstoreWarning", code: "unknown-option" });
    }
  };
}

/** Returns a function that emits each message once, as a process warning. */
export function warnOnce(code: string): (message: string) => void {
  const seen = new Set<string>();
  return (message) => {
    if (!seen.has(message)) process.emitWarning(message, { type: "RlstoreWarning", code });
    seen.add(message);
  };
}
